//! Prints each figure as soon as it is measured, and keeps it for the verdict.

use std::io::{self, Write as _};

use super::measure::Measure;
use super::table::{self, Figure, stolen_mark};
use super::targets::BARS;
use crate::cpu::MachineTime;

/// The figures of one run of `bars`.
pub(crate) struct BarReport {
    pub(super) figures: Vec<Figure>,
    /// True if standard output is kept for JSON.
    uses_stderr: bool,
    /// The machine's times at the last figure that took time to measure.
    machine: Option<MachineTime>,
}

impl BarReport {
    /// Prints the heading.
    pub(super) fn begin(uses_stderr: bool) -> Self {
        let report = Self { figures: Vec::new(), uses_stderr, machine: MachineTime::now().ok() };
        report.print(&table::heading());
        report
    }

    /// Prints the figures of one measurement, which has begun after the last one.
    pub(super) fn add(&mut self, figures: impl IntoIterator<Item = Figure>) {
        let before = std::mem::replace(&mut self.machine, MachineTime::now().ok());
        let stolen = self.machine.zip(before).map_or(0.0, |(now, before)| now.since(before).stolen);
        // In front, because details may end with the mark of their last turn.
        let mark = format!("{} ", stolen_mark(stolen)).trim_start().to_owned();
        for mut figure in figures {
            figure.detail.insert_str(0, &mark);
            self.print(&table::row(&figure));
            self.figures.push(figure);
        }
    }

    /// Prints the bars that a failed measurement has left without a figure.
    pub(super) fn fail(&mut self, measure: Measure, why: &str) {
        let bars = BARS.iter().filter(|bar| bar.measure == measure);
        let open = bars.filter(|bar| self.figures.iter().all(|figure| figure.key != bar.key));
        self.add(open.map(|bar| Figure::missing(bar.key, why)).collect::<Vec<_>>());
    }

    /// A closed output shows at the end, when the verdict cannot be written either.
    fn print(&self, text: &str) {
        let printed = if self.uses_stderr { write!(io::stderr(), "{text}") } else { write!(io::stdout(), "{text}") };
        printed.unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_measurement_that_fails_keeps_its_figures_and_leaves_its_other_bars_unknown() {
        let mut report = BarReport::begin(true);
        report.add([Figure::new("lines_100_cpu_ratio", 0.05, String::new())]);
        report.fail(Measure::Agents, "it broke");
        let values: Vec<_> = report.figures.iter().map(|figure| figure.value.clone()).collect();
        assert_eq!(values, [Ok(0.05), Err("it broke".into()), Err("it broke".into())]);
    }
}
