//! Rows that the target refuses until somebody mends it, as for a type conflict.
//!
//! The rows stay in the source. The checkpoint keeps a position from before them and their measurements, while the
//! pipeline goes on. A few of them are sent again from time to time, to learn when the target takes them.

use std::collections::{BTreeMap, BTreeSet};

use meridian_client::{DeletedRows, WrittenRow, WrittenRows};
use meridian_env::{Backoff, Instant};
use meridian_types::{Failure, Timestamp};
use serde::{Deserialize, Serialize};

use super::selection::{is_deleted, only_rows};
use crate::context::{Outage, PipelineContext};
use crate::to::{Change, ChangeTarget, RefusedRow, row_name};

const BACKOFF: Backoff = Backoff::from_millis(1_000, 120_000);
/// Probes of one measurement. Each has other fields, because the conflicts of two fields may be mended apart.
const PROBES_MAX: usize = 8;

/// The place of refused rows in the feed. It is a part of the checkpoint.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct KeptRows {
    /// A position before all of them.
    pub(super) position: String,
    /// Time before which every change was delivered, or is reported as a gap.
    pub(super) complete_at: Timestamp,
    pub(super) measurements: BTreeSet<String>,
}

impl KeptRows {
    pub(super) fn after(position: &str, complete_at: Timestamp) -> Self {
        Self { position: position.to_owned(), complete_at, measurements: BTreeSet::new() }
    }

    pub(super) fn add(&mut self, measurement: &str) {
        if !self.measurements.contains(measurement) {
            self.measurements.insert(measurement.to_owned());
        }
    }
}

/// Refused rows that stand for the kept ones. They are not saved, so after a restart all kept rows are tried once.
pub(super) struct RefusalProbes {
    context: PipelineContext,
    /// Events of one row, by measurement.
    probes: BTreeMap<String, Vec<WrittenRows>>,
    outage: Outage,
    attempts: u32,
    due: Instant,
}

impl RefusalProbes {
    pub(super) fn new(context: &PipelineContext) -> Self {
        let (outage, due) = (Outage::new(context, "target"), context.env.clock.now());
        Self { context: context.clone(), probes: BTreeMap::new(), outage, attempts: 0, due }
    }

    /// Notes a refused row. Of the rows with the same fields, the newest is the probe: it stays in the source longest.
    pub(super) fn note(&mut self, refused: &RefusedRow<'_>) {
        let RefusedRow { rows, row, .. } = *refused;
        if !self.probes.contains_key(rows.measurement()) {
            self.report(refused);
        }
        let probes = self.probes.entry(rows.measurement().to_owned()).or_default();
        let is_full = probes.len() >= PROBES_MAX;
        match probes.iter_mut().find(|probe| have_same_fields(row_of(probe), row)) {
            Some(probe) if row_of(probe).time() < row.time() => *probe = only_rows(rows, &[row]),
            None if !is_full => probes.push(only_rows(rows, &[row])),
            _ => {}
        }
    }

    pub(super) fn is_due(&self) -> bool {
        self.context.env.clock.now() >= self.due
    }

    /// Sends the probes. Returns the measurements of which the target refuses all.
    pub(super) async fn send(&mut self, target: &mut impl ChangeTarget) -> Result<BTreeSet<String>, Failure> {
        let changes: Vec<Change> = self.probes.values().flatten().cloned().map(Change::Write).collect();
        let refused = if changes.is_empty() { Vec::new() } else { target.apply(&changes, None).await? };
        refused.iter().take(1).for_each(|first| self.report(first));
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        refused.iter().for_each(|one| *counts.entry(one.rows.measurement()).or_default() += 1);
        self.due = self.context.env.clock.now() + BACKOFF.pause(&self.context.env.rng, self.attempts);
        self.attempts = self.attempts.saturating_add(1);
        let unmended = self.probes.iter().filter(|(name, probes)| counts.get(name.as_str()) == Some(&probes.len()));
        Ok(unmended.map(|(name, _)| name.clone()).collect())
    }

    pub(super) fn forget(&mut self, measurement: &str) {
        self.probes.remove(measurement);
    }

    /// Forgets the probes that the source has deleted.
    pub(super) fn forget_deleted(&mut self, deleted: &DeletedRows) {
        self.forget_where(|probe| is_deleted(deleted, probe.measurement(), row_of(probe)));
    }

    /// Forgets the probes that have expired at the source.
    pub(super) fn forget_before(&mut self, kept_from: Timestamp) {
        self.forget_where(|probe| row_of(probe).time() < kept_from);
    }

    /// Notes that no rows are kept any more.
    pub(super) fn end(&mut self) {
        self.attempts = 0;
        self.outage.end();
    }

    fn forget_where(&mut self, is_gone: impl Fn(&WrittenRows) -> bool) {
        self.probes.retain(|_, probes| {
            probes.retain(|probe| !is_gone(probe));
            !probes.is_empty()
        });
    }

    fn report(&mut self, refused: &RefusedRow<'_>) {
        let (row, reason) = (row_name(refused.rows.measurement(), refused.row), &refused.reason);
        self.outage.note(format_args!(
            "rows such as {row} are kept until the target takes them: {reason}. Fix that, or set keep_refused = false"
        ));
    }
}

fn row_of(probe: &WrittenRows) -> WrittenRow<'_> {
    probe.iter().next().expect("a probe has one row")
}

fn have_same_fields(one: WrittenRow<'_>, other: WrittenRow<'_>) -> bool {
    let [one, other] = [one, other].map(|row| row.fields().map(|(name, value)| (name, value.field_type())));
    one.eq(other)
}
