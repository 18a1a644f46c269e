//! The answers that requests allow. A marker appears once and may be deleted once, so its life has three stages. An
//! answer may show no stage that has not begun, nor one before that which its staleness or its session demands. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::rows::{Marker, MarkerKind};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) enum MarkerStage {
    #[default]
    Unwritten,
    Written,
    Deleted,
}

/// Stages that a client has written or read.
pub(super) type KnownStages = BTreeMap<Marker, MarkerStage>;

/// Times are those of the clients' one clock, since the start.
#[derive(Default)]
pub(super) struct StalenessModel {
    /// Last stage of each marker for which a request was sent.
    begun: KnownStages,
    /// First time at which a stage was acknowledged, or seen by a linearizable read.
    confirmed: BTreeMap<(Marker, MarkerStage), Duration>,
}

/// The promise of one answer.
pub(super) struct ReadPromise<'a> {
    pub(super) kinds: &'a [MarkerKind],
    /// The answer has all that was confirmed before this time.
    pub(super) horizon: Duration,
    pub(super) session: &'a KnownStages,
}

impl StalenessModel {
    pub(super) fn begin(&mut self, stages: &KnownStages) {
        self.begun.extend(stages);
    }

    pub(super) fn confirm(&mut self, stages: &KnownStages, now: Duration) {
        for (marker, stage) in stages {
            self.confirmed.entry((*marker, *stage)).or_insert(now);
        }
    }

    /// Checks the markers of an answer, and returns the stages that it proves.
    pub(super) fn check(&self, promise: &ReadPromise<'_>, shown: &BTreeSet<Marker>) -> Result<KnownStages, String> {
        if let Some(marker) = shown.iter().find(|marker| !self.begun.contains_key(marker)) {
            return Err(format!("it has {marker}, which nobody wrote"));
        }
        let mut proven = KnownStages::new();
        for (marker, earliest, latest) in self.allowed_stages(promise) {
            let stage = match (shown.contains(&marker), earliest) {
                (true, _) => MarkerStage::Written,
                (false, MarkerStage::Unwritten) => continue,
                (false, _) => MarkerStage::Deleted,
            };
            if !(earliest..=latest).contains(&stage) {
                return Err(match self.confirmed_before(marker, earliest, promise.horizon) {
                    Some(by) => format!("it is staler than that: {marker} was {earliest:?} {by:?} earlier"),
                    None => format!("it is older than its session, which knows {marker} as {earliest:?}"),
                });
            }
            proven.insert(marker, stage);
        }
        Ok(proven)
    }

    /// Checks an answer that only counts its markers.
    pub(super) fn check_count(&self, promise: &ReadPromise<'_>, count: usize) -> Result<(), String> {
        let mut least = 0;
        let mut most = 0;
        for (_, earliest, latest) in self.allowed_stages(promise) {
            least += usize::from(earliest == MarkerStage::Written && latest == MarkerStage::Written);
            most += usize::from(earliest != MarkerStage::Deleted);
        }
        if (least..=most).contains(&count) { Ok(()) } else { Err(format!("it counts {count}, not {least} to {most}")) }
    }

    /// Returns the markers that an answer covers, each with its earliest and its latest stage.
    fn allowed_stages(&self, promise: &ReadPromise<'_>) -> impl Iterator<Item = (Marker, MarkerStage, MarkerStage)> {
        self.begun.iter().filter(|(marker, _)| promise.kinds.contains(&marker.0)).map(|(marker, latest)| {
            let mut stages = [MarkerStage::Deleted, MarkerStage::Written].into_iter();
            let confirmed = stages.find(|stage| self.confirmed_before(*marker, *stage, promise.horizon).is_some());
            (*marker, confirmed.max(promise.session.get(marker).copied()).unwrap_or_default(), *latest)
        })
    }

    /// Returns the time by which the confirmation of a stage came before the horizon, if it did.
    fn confirmed_before(&self, marker: Marker, stage: MarkerStage, horizon: Duration) -> Option<Duration> {
        horizon.checked_sub(*self.confirmed.get(&(marker, stage))?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: Marker = Marker(MarkerKind::Row, 1);

    /// Returns a model whose row reaches these stages, one every ten seconds.
    fn model_after(stages: &[MarkerStage]) -> StalenessModel {
        let mut model = StalenessModel::default();
        for (stage, step) in stages.iter().zip(1..) {
            model.begin(&[(ROW, *stage)].into());
            model.confirm(&[(ROW, *stage)].into(), Duration::from_secs(10 * step));
        }
        model
    }

    /// Returns the numbers of rows that an answer may have.
    fn allowed(model: &StalenessModel, horizon_seconds: u64, known: MarkerStage) -> Vec<usize> {
        let horizon = Duration::from_secs(horizon_seconds);
        let promise = ReadPromise { kinds: &[MarkerKind::Row], horizon, session: &[(ROW, known)].into() };
        let answers = ["", "cpu,row_1,host_1"].map(|text| Marker::find_all(text, promise.kinds));
        let counts = Vec::from_iter((0..2).filter(|rows| model.check(&promise, &answers[*rows]).is_ok()));
        assert_eq!(counts, Vec::from_iter((0..3).filter(|rows| model.check_count(&promise, *rows).is_ok())));
        counts
    }

    #[test]
    fn a_write_is_due_by_time_or_by_session() {
        assert_eq!(allowed(&model_after(&[]), 9, MarkerStage::Unwritten), [0]);
        let model = model_after(&[MarkerStage::Written]);
        assert_eq!(allowed(&model, 9, MarkerStage::Unwritten), [0, 1]);
        assert_eq!(allowed(&model, 11, MarkerStage::Unwritten), [1]);
        assert_eq!(allowed(&model, 9, MarkerStage::Written), [1]);
    }

    #[test]
    fn a_delete_is_due_by_time_or_by_session() {
        let model = model_after(&[MarkerStage::Written, MarkerStage::Deleted]);
        assert_eq!(allowed(&model, 19, MarkerStage::Written), [0, 1]);
        assert_eq!(allowed(&model, 21, MarkerStage::Written), [0]);
        assert_eq!(allowed(&model, 9, MarkerStage::Deleted), [0]);
    }
}
