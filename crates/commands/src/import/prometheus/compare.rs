//! Compares the samples that the source has of each day with those that the cluster has, and reports the copy.

use std::fmt::Write as _;
use std::ops::Range;

use meridian_promql::LabelSelector;
use meridian_proto::v1::data_client::DataClient;
use meridian_proto::{metric_settings_from_wire, v1};
use meridian_query::MatchOp;
use meridian_types::{Code, Failure, metrics};
use serde::Serialize;

use super::copy::{CopyProgress, HistoryCopy};
use super::time;
use crate::failure::CliError;
use crate::import::counts::sum_columns;
use crate::server::{RouterChannel, until_settled};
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
    let data = server.data().await?;
    let matchers = known_matchers(copy, &data).await;
    let (_, settings) = metric_settings_from_wire(target.settings.clone());
    for (start, read) in progress.days.iter().filter(|(_, read)| **read > 0) {
        let day = copy.day_from(*start);
        let stored = match count(copy, &data, &matchers, &day).await {
            // Then no series has a label that the copied ones must have.
            Err(failure) if failure.code == Code::BadQuery => 0,
            stored => stored?,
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

/// Fails if the token may not read, so that this does not come to light only after the copy.
pub(super) async fn check_access(copy: &HistoryCopy<'_>) -> Result<(), CliError> {
    let instant = copy.range.start..copy.range.start + 1;
    match count(copy, &copy.server.data().await?, &[], &instant).await {
        Err(failure) if failure.code == Code::Forbidden => Err(failure.into()),
        _ => Ok(()),
    }
}

/// Returns the conditions of the copy, without those that a query refuses and every series fulfils.
async fn known_matchers(copy: &HistoryCopy<'_>, data: &DataClient<RouterChannel>) -> Vec<v1::Matcher> {
    let (mut known, instant) = (Vec::new(), copy.range.start..copy.range.start + 1);
    for (matcher, holds_without_label) in matchers(copy) {
        // A query refuses a label that no series has.
        let is_refused = |failure: Failure| failure.code == Code::BadQuery;
        if !holds_without_label
            || !count(copy, data, std::slice::from_ref(&matcher), &instant).await.is_err_and(is_refused)
        {
            known.push(matcher);
        }
    }
    known
}

/// Counts samples, including stale markers and native histograms.
async fn count(
    copy: &HistoryCopy<'_>,
    data: &DataClient<RouterChannel>,
    matchers: &[v1::Matcher],
    range: &Range<i64>,
) -> Result<u64, Failure> {
    let select = v1::Select {
        database: copy.target.name.clone(),
        measurement: metrics::MEASUREMENT.into(),
        fields: vec![metrics::VALUE_FIELD.into()],
        range: Some(v1::TimeRange { start: time(range.start).nanos(), end: time(range.end).nanos() }),
        matchers: matchers.to_vec(),
        aggregates: vec![v1::Aggregate::Count.into()],
        as_stored: true,
        ..v1::Select::default()
    };
    let server = copy.server;
    let counting = async || sum_columns(server, &mut data.clone(), select.clone()).await;
    let sums = until_settled(&server.env, server.deadline(), counting).await?;
    Ok(sums.iter().map(|(_, sum)| sum).sum())
}

/// Returns the conditions that the copied series fulfil in the cluster, each with true if a missing label does too.
fn matchers(copy: &HistoryCopy<'_>) -> Vec<(v1::Matcher, bool)> {
    let added = copy.labels.iter().map(|(name, value)| (name.as_str(), MatchOp::Eq, value.as_str(), false));
    let selected = copy.source.selector.iter().flat_map(LabelSelector::matchers);
    let selected =
        selected.map(|(matcher, _)| (matcher.tag(), matcher.op(), matcher.value(), matcher.matches_value("")));
    let selected = selected.filter(|(name, ..)| copy.labels.iter().all(|(added, _)| added != name));
    let matchers = added.chain(selected).map(|(tag, op, value, holds_without_label)| {
        let op = match op {
            MatchOp::Eq => v1::MatchOp::Eq,
            MatchOp::NotEq => v1::MatchOp::NotEq,
            MatchOp::Re => v1::MatchOp::Re,
            MatchOp::NotRe => v1::MatchOp::NotRe,
        };
        (v1::Matcher { tag: tag.to_owned(), op: op.into(), value: value.to_owned() }, holds_without_label)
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
        self.reasons.iter().for_each(|reason| _ = writeln!(text, "rejected: {reason}"));
        text
    }

    pub(super) fn verdict(&self) -> Result<(), CliError> {
        let missing: u64 = self.missing.iter().map(|(_, samples)| samples).sum();
        let help = match (self.refused, missing) {
            (0, 0) => return Ok(()),
            (0, _) => "run the command again",
            _ => "fix the problem shown in the summary, and run the command again",
        };
        let text = format!("{} rejected, and {} missing", counted(self.refused, "sample"), grouped(missing));
        Err(CliError::with_help(Failure::new(Code::PartlyRefused, text), help))
    }
}
