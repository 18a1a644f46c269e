//! Compares the samples that were read of each day with those that the cluster has, and reports the copy.

use std::fmt::Write as _;

use meridian_promql::LabelSelector;
use meridian_proto::{metric_settings_from_wire, v1};
use meridian_query::MatchOp;
use meridian_types::{Code, Failure, TimeRange, metrics};
use serde::Serialize;

use super::copy::{CopyProgress, HistoryCopy};
use super::time;
use crate::failure::CliError;
use crate::terminal::output::{counted, grouped};

/// Days that the text names.
const SHOWN_DAYS_MAX: usize = 10;

/// The outcome of a copy. `--json` prints it.
#[derive(Default, Debug, Serialize)]
pub(super) struct HistorySummary {
    /// Samples that this run has stored.
    pub(super) copied: u64,
    pub(super) seconds: f64,
    /// Samples of all runs: in the source, and in the cluster. The second includes those of other writers.
    pub(super) in_source: u64,
    pub(super) in_cluster: u64,
    pub(super) refused: u64,
    pub(super) reasons: Vec<String>,
    /// Days that may have fewer samples in the cluster, because of its thinning or retention.
    pub(super) days_not_compared: u64,
    /// The start of each day of which the cluster lacks samples, with their number.
    pub(super) missing: Vec<(String, u64)>,
}

/// Completes the summary of a run.
pub(super) async fn compare(
    copy: &HistoryCopy<'_>,
    progress: &CopyProgress,
    mut summary: HistorySummary,
) -> Result<HistorySummary, CliError> {
    let (server, target) = (copy.server, copy.target);
    let (mut data, mut matchers) = (server.data().await?, matchers(copy));
    let (_, settings) = metric_settings_from_wire(target.settings.clone());
    for (start, read) in progress.days.iter().filter(|(_, read)| **read > 0) {
        let day = copy.day_from(*start);
        let range = TimeRange::new(time(day.start), time(day.end)).ok().map(Into::into);
        let stored = loop {
            let (database, measurement) = (target.name.clone(), metrics::MEASUREMENT.into());
            let request =
                v1::CountRequest { database, measurement, matchers: matchers.clone(), range, ..<_>::default() };
            match server.ask(data.count(server.timed(request))).await {
                // A count refuses a label that no series has. The selector's last matchers may be on such.
                Err(failure)
                    if matches!(failure.code, Code::BadRequest | Code::BadQuery) && matchers.pop().is_some() => {}
                reply => break reply?.into_inner().rows,
            }
        };
        summary.in_source += read;
        summary.in_cluster += stored;
        let now = server.env.clock.wall();
        let is_thinned =
            settings.thinned_at(now).lengths(time(day.start).nanos(), time(day.end).nanos()).any(|length| length > 0);
        match read.saturating_sub(stored) {
            0 => {}
            _ if is_thinned || day.start < target.expired_before_ms(now) => summary.days_not_compared += 1,
            missing => summary.missing.push((time(day.start).to_string(), missing)),
        }
    }
    summary.in_source += progress.refused;
    Ok(HistorySummary { refused: progress.refused, reasons: progress.reasons.iter().cloned().collect(), ..summary })
}

/// Returns the conditions that the copied series fulfil in the cluster.
fn matchers(copy: &HistoryCopy<'_>) -> Vec<v1::Matcher> {
    let added = copy.labels.iter().map(|(name, value)| (name.as_str(), MatchOp::Eq, value.as_str()));
    let selected = copy.source.selector.iter().flat_map(LabelSelector::matchers);
    let selected = selected.map(|(matcher, _)| (matcher.tag(), matcher.op(), matcher.value()));
    let selected = selected.filter(|(name, ..)| copy.labels.iter().all(|(added, _)| added != name));
    let kept = added
        .chain(selected)
        .filter(|(name, ..)| copy.target.settings.replica_labels.iter().all(|dropped| dropped != name));
    let matchers = kept.map(|(tag, op, value)| {
        let op = match op {
            MatchOp::Eq => v1::MatchOp::Eq,
            MatchOp::NotEq => v1::MatchOp::NotEq,
            MatchOp::Re => v1::MatchOp::Re,
            MatchOp::NotRe => v1::MatchOp::NotRe,
        };
        v1::Matcher { tag: tag.to_owned(), op: op.into(), value: value.to_owned() }
    });
    matchers.collect()
}

impl HistorySummary {
    pub(super) fn text(&self) -> String {
        let mut text = format!("copied {} in {:.1} s\n", counted(self.copied, "sample"), self.seconds);
        _ = writeln!(text, "the source has {}, and the database {}", grouped(self.in_source), grouped(self.in_cluster));
        if self.days_not_compared > 0 {
            _ = writeln!(text, "it has thinned or expired samples of {}", counted(self.days_not_compared, "day"));
        }
        if self.in_cluster > self.in_source {
            text.push_str("the others are from other writers\n");
        }
        for (day, samples) in self.missing.iter().take(SHOWN_DAYS_MAX) {
            _ = writeln!(text, "missing from {day} on: {}", counted(*samples, "sample"));
        }
        self.reasons.iter().for_each(|reason| _ = writeln!(text, "refused: {reason}"));
        text
    }

    pub(super) fn verdict(&self) -> Result<(), CliError> {
        let missing: u64 = self.missing.iter().map(|(_, samples)| samples).sum();
        let help = match (self.refused, missing) {
            (0, 0) => return Ok(()),
            (0, _) => "series that differ only in a replica label count once; otherwise run the command again",
            _ => "remove the cause that the summary names, and run the command again",
        };
        let text = format!("{} refused, and {} missing", counted(self.refused, "sample"), grouped(missing));
        Err(CliError::with_help(Failure::new(Code::PartlyRefused, text), help))
    }
}
