//! Reports the progress of an import: the share of the input that is read, and the counts of the ledger.

use meridian_env::Instant;

use crate::terminal::input::Meter;
use crate::terminal::output::{self, counted};
use crate::terminal::progress::ProgressLine;
use crate::write::ledger::{BatchOutcome, Ledger};
use crate::write::upload::WriteReporter;

/// Shows an import's progress until it is dropped.
#[derive(Debug)]
pub(crate) struct Progress {
    meter: Meter,
    line: ProgressLine,
}

impl Progress {
    /// Begins to show the progress of an import.
    pub(crate) fn new(meter: Meter, now: Instant) -> Self {
        Self { meter, line: ProgressLine::new(now) }
    }
}

impl WriteReporter for Progress {
    fn settled(&mut self, _settled: &BatchOutcome) {}

    fn look(&mut self, now: Instant, ledger: &Ledger) -> Option<Instant> {
        let meter = &self.meter;
        Some(self.line.show(now, meter.read(), meter.total(), |seconds| figures(meter, ledger, seconds)))
    }

    fn stopping(&mut self, under_way: usize) {
        self.line.clear();
        output::say(&stopping(under_way));
    }
}

/// Returns the message for the first ctrl-C.
pub(super) fn stopping(under_way: usize) -> String {
    let requests = counted(under_way as u64, "request");
    format!("interrupted: waiting for {requests} in progress; a second Ctrl-C leaves their outcome unknown")
}

fn figures(meter: &Meter, ledger: &Ledger, seconds: f64) -> String {
    let Ledger { lines, points, refused, .. } = *ledger;
    let read = if meter.total().is_none() { format!("{} MiB read: ", meter.read() >> 20) } else { String::new() };
    let rate = if seconds > 0.0 { (points as f64 / seconds).round() as u64 } else { 0 };
    let refused = if refused > 0 { format!(", {} rejected", counted(refused, "line")) } else { String::new() };
    format!("{read}{}, {}, {}/s{refused}", counted(lines, "line"), counted(points, "point"), counted(rate, "point"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_reads_well() {
        let mut ledger = Ledger::default();
        assert_eq!(figures(&Meter::new(Some(1_000)), &ledger, 0.0), "0 lines, 0 points, 0 points/s");
        (ledger.lines, ledger.points, ledger.refused) = (10, 8, 2);
        let piped = Meter::new(None);
        piped.set(5 << 20);
        assert_eq!(figures(&piped, &ledger, 2.0), "5 MiB read: 10 lines, 8 points, 4 points/s, 2 lines rejected");
    }
}
