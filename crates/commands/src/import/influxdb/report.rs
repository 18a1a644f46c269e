//! Output of a copy: the plan of a dry run, the progress, and the comparison of counts with its verdict.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_env::Clock;
use meridian_types::{Code, Failure};
use serde::Serialize;
use serde_json::json;

use super::measurement::SourceMeasurement;
use super::target::PolicyPlan;
use crate::failure::CliError;
use crate::import::policies::kept_for;
use crate::terminal::output::{self, counted, grouped};
use crate::terminal::progress::ProgressLine;
use crate::terminal::table;

pub(super) fn warn(text: &str) {
    output::say(&format!("warning: {text}"));
}

pub(super) fn plan_text(plans: &[PolicyPlan]) -> String {
    let mut text = String::new();
    for plan @ PolicyPlan { source, measurements, .. } in plans {
        let default = if source.is_default { " (default)" } else { "" };
        let retention = kept_for(source.retention.nanos());
        let count = counted(measurements.len() as u64, "measurement");
        text += &format!("{}{default} keeps rows {retention}: {count}\n", plan.target().escape_debug());
        for measurement in measurements {
            let fields: Vec<_> = field_types(measurement).iter().map(|(name, of)| format!("{name} ({of})")).collect();
            text += &format!("  {}: {}\n", measurement.name.escape_debug(), fields.join(", ").escape_debug());
        }
    }
    text
}

pub(super) fn plan_json(plans: &[PolicyPlan]) -> String {
    let policies = plans.iter().map(|PolicyPlan { source, database, measurements }| {
        json!({
            "database": database,
            "policy": source.name,
            "default": source.is_default,
            "retention": (source.retention.nanos() > 0).then(|| source.retention.to_string()),
            "measurements": measurements.iter().map(|one| (&one.name, field_types(one))).collect::<BTreeMap<_, _>>(),
        })
    });
    output::json_line(&json!({ "policies": policies.collect::<Vec<_>>() }))
}

fn field_types(measurement: &SourceMeasurement) -> BTreeMap<&str, &str> {
    measurement.columns.iter().map(|column| (&*column.name, column.field_type.name())).collect()
}

/// Shows the measurement under way. There is no bar, because the size of the source is unknown until it is read.
pub(super) struct CopyProgress {
    clock: Arc<dyn Clock>,
    line: ProgressLine,
    activity: String,
    /// Field values that this run has stored.
    pub(super) copied: u64,
}

impl CopyProgress {
    pub(super) fn new(clock: &Arc<dyn Clock>) -> Self {
        Self { clock: Arc::clone(clock), line: ProgressLine::new(clock.now()), activity: String::new(), copied: 0 }
    }

    pub(super) fn begin(&mut self, verb: &str, plan: &PolicyPlan, measurement: &SourceMeasurement) {
        self.activity = format!("{verb} {:.24} {:.20}", plan.target(), measurement.name).escape_debug().to_string();
        self.show(0);
    }

    pub(super) fn show(&mut self, values_under_way: u64) {
        let points = self.copied + values_under_way;
        self.line.show(self.clock.now(), points, None, |_| format!("{}, {}", counted(points, "point"), self.activity));
    }

    pub(super) fn warn(&mut self, text: &str) {
        self.line.clear();
        warn(text);
    }
}

/// Numbers of points (field values) of one measurement on both sides. InfluxQL cannot count rows.
#[derive(Debug, Default, Serialize)]
pub(super) struct CountComparison {
    database: String,
    policy: String,
    measurement: String,
    influxdb: u64,
    meridian: u64,
    missing: u64,
    extra: u64,
    unreadable_fields: Vec<String>,
    /// The reason for the first refused row.
    pub(super) refusal: Option<String>,
}

impl CountComparison {
    pub(super) fn new(plan: &PolicyPlan, measurement: &SourceMeasurement) -> Self {
        Self {
            database: plan.database.clone(),
            policy: plan.source.name.clone(),
            measurement: measurement.name.clone(),
            unreadable_fields: measurement.unreadable.clone(),
            ..Self::default()
        }
    }

    /// Adds a slice: our count of each field, and InfluxDB's before and after. While InfluxDB is being written, it has
    /// had every count between the two.
    pub(super) fn add(&mut self, before: &[u64], ours: &[u64], after: &[u64]) {
        for ((&before, &ours), &after) in before.iter().zip(ours).zip(after) {
            let theirs = ours.clamp(before.min(after), before.max(after));
            self.influxdb = self.influxdb.saturating_add(theirs);
            self.missing = self.missing.saturating_add(theirs.saturating_sub(ours));
            self.meridian += ours;
            self.extra += ours.saturating_sub(theirs);
        }
    }

    fn is_equal(&self) -> bool {
        self.is_complete() && self.extra == 0
    }

    fn is_complete(&self) -> bool {
        self.missing == 0 && self.unreadable_fields.is_empty()
    }

    fn row(&self) -> Vec<String> {
        let findings = [
            self.is_equal().then(|| "equal".to_owned()),
            (self.missing > 0).then(|| format!("{} missing", grouped(self.missing))),
            (self.extra > 0).then(|| format!("{} extra", grouped(self.extra))),
            (!self.unreadable_fields.is_empty()).then(|| format!("cannot read {}", self.unreadable_fields.join(", "))),
            self.refusal.clone(),
        ];
        vec![
            format!("{}/{}", self.database, self.policy),
            self.measurement.clone(),
            grouped(self.influxdb),
            grouped(self.meridian),
            findings.into_iter().flatten().collect::<Vec<_>>().join("; "),
        ]
    }
}

/// The result of a run that has reached its end.
#[derive(Debug)]
pub(super) struct CopySummary {
    /// Field values that this run has stored.
    pub(super) points: u64,
    pub(super) seconds: f64,
    pub(super) measurements: Vec<CountComparison>,
}

impl CopySummary {
    pub(super) fn text(&self) -> String {
        let headings = [
            table::text("policy"),
            table::text("measurement"),
            table::number("points in InfluxDB"),
            table::number("in Meridian"),
            table::text("counts"),
        ];
        let table = table::render(&headings, self.measurements.iter().map(CountComparison::row));
        format!("{table}copied {} in {:.1} s\n", counted(self.points, "point"), self.seconds)
    }

    pub(super) fn json(&self) -> String {
        let Self { points, seconds, measurements } = self;
        let equal = self.verdict().is_ok();
        output::json_line(
            &json!({ "equal": equal, "points": points, "seconds": seconds, "measurements": measurements }),
        )
    }

    pub(super) fn verdict(&self) -> Result<(), CliError> {
        let differing = self.measurements.iter().filter(|one| !one.is_equal()).count();
        if differing == 0 {
            return Ok(());
        }
        let help = match self.measurements.iter().all(CountComparison::is_complete) {
            true => "the extra points are from other writers, or were deleted in InfluxDB; no count is too low",
            false => "fix the problem shown in the summary, and run the command again: it copies what is missing",
        };
        let text =
            format!("counts differ in {differing} of {}", counted(self.measurements.len() as u64, "measurement"));
        Err(CliError::with_help(Failure::new(Code::PartlyRefused, text), help))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_during_the_count_are_no_difference_and_fields_do_not_cancel_out() {
        let mut comparison = CountComparison::default();
        comparison.add(&[10], &[12], &[15]);
        assert!(comparison.is_equal());
        comparison.add(&[10, 10], &[9, 11], &[15, 10]);
        assert_eq!(comparison.row()[2..], ["32", "32", "1 missing; 1 extra"]);
    }
}
