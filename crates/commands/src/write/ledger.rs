//! Maps the writer's outcomes to lines: counts, the first refusals, and runs of lines that share an outcome. Pure. A
//! line counts as stored only if a reply says so.

use std::collections::BTreeMap;

use meridian_client::{BatchParts, PartOutcome};
use meridian_proto::v1;
use meridian_types::{Code, Failure};

use crate::terminal::output::counted;
use crate::write::batch::Batch;

/// Most refused lines that are named; the others are only counted.
pub(crate) const REFUSED_NAMED_MAX: usize = 10;

/// Known outcome of a run of lines.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fate {
    /// A request with them is under way.
    UnderWay,
    /// Good lines are stored, bad ones refused.
    Settled,
    /// Good lines may or may not be stored.
    Unknown,
    /// None of them is stored.
    NotStored,
}

/// A run of consecutive lines, both ends included.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Lines {
    pub(super) first: usize,
    pub(super) last: usize,
}

/// Outcome of one batch.
#[derive(PartialEq, Debug, Default)]
pub(crate) struct BatchOutcome {
    /// Refused lines in their order, each with the reason.
    pub(crate) refused: Vec<(usize, String)>,
    /// Number of other refused lines, which the reply does not name.
    pub(crate) unnamed: u64,
    /// Failure because of which a part of the batch is not stored, or may not be.
    pub(super) failure: Option<Failure>,
}

/// Outcomes of all lines that were taken in.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Ledger {
    /// Lines of points, good or bad. Comments and blank lines do not count.
    pub(crate) lines: u64,
    /// Field values stored, without those that are replaced.
    pub(crate) points: u64,
    /// Field values that a later line of the same request has replaced.
    pub(crate) replaced: u64,
    /// Lines that came without a time.
    pub(super) timeless: u64,
    /// Lines refused.
    pub(crate) refused: u64,
    /// Those of them that the cluster has refused.
    pub(crate) rejected: u64,
    /// Good lines that may or may not be stored.
    pub(crate) unknown: u64,
    /// Good lines that are not stored.
    pub(crate) not_stored: u64,
    /// The first refused lines with their reasons.
    pub(crate) first_refused: BTreeMap<usize, String>,
    /// First failure that left the outcome of lines unknown.
    pub(crate) doubt: Option<Failure>,
    /// Runs of lines by first line and offset. Each has its last line, the number of its good lines, and their outcome.
    runs: BTreeMap<(usize, usize), (usize, u64, Fate)>,
}

impl Ledger {
    /// Notes that a batch is sent.
    pub(super) fn begin(&mut self, batch: &Batch) {
        let (first, last) = batch.span();
        self.lines += batch.lines() as u64;
        self.timeless += batch.timeless() as u64;
        self.runs.insert((first, batch.offset), (last, batch.rows() as u64, Fate::UnderWay));
    }

    /// Notes the outcome of a batch, given by its parts in their order.
    pub(super) fn settle(&mut self, mut batch: Batch, parts: BatchParts) -> BatchOutcome {
        let mut settled = BatchOutcome::default();
        // The run of the whole batch begins with the same line as its first part, which therefore replaces it.
        for (rows, outcome) in parts {
            let rest = batch.split_off(rows);
            let ((first, last), rows) = (batch.span(), rows as u64);
            settled.refused.extend(batch.take_refused());
            let (fate, failure) = match outcome {
                PartOutcome::Answered(reply) => {
                    self.answered(&batch, *reply, &mut settled);
                    (Fate::Settled, None)
                }
                PartOutcome::Unknown(failure) => {
                    self.unknown += rows;
                    self.doubt.get_or_insert(failure.clone());
                    (Fate::Unknown, Some(failure))
                }
                PartOutcome::NotStored(failure) => (Fate::NotStored, Some(failure)),
                PartOutcome::NotSent => (Fate::NotStored, None),
            };
            if fate == Fate::NotStored {
                self.not_stored += rows;
            }
            settled.failure = settled.failure.or(failure);
            self.runs.insert((first, batch.offset), (last, rows, fate));
            batch = rest;
        }
        settled.refused.sort_by_key(|(number, _)| *number);
        self.refused += settled.refused.len() as u64 + settled.unnamed;
        for (number, reason) in settled.refused.iter().take(REFUSED_NAMED_MAX) {
            self.first_refused.insert(*number, reason.clone());
        }
        while self.first_refused.len() > REFUSED_NAMED_MAX {
            self.first_refused.pop_last();
        }
        self.join_runs();
        settled
    }

    /// Notes the outcome of a batch that was sent in one part, or had nothing to send.
    pub(super) fn settle_whole(&mut self, batch: Batch, outcome: PartOutcome) -> BatchOutcome {
        let rows = batch.rows();
        self.settle(batch, vec![(rows, outcome)])
    }

    fn answered(&mut self, batch: &Batch, reply: v1::FrameReply, settled: &mut BatchOutcome) {
        self.points += reply.points.saturating_sub(reply.replaced);
        self.replaced += reply.replaced;
        self.rejected += reply.rejected_total;
        let named = reply.rejected.len() as u64;
        settled.unnamed += reply.rejected_total.saturating_sub(named);
        let line = |rejection: v1::Rejection| (batch.line_of(rejection.row).unwrap_or(0), rejection.text);
        settled.refused.extend(reply.rejected.into_iter().map(line));
    }

    /// Joins neighbouring runs with the same outcome, so that their number is bounded by the requests under way.
    fn join_runs(&mut self) {
        let mut joined: BTreeMap<(usize, usize), (usize, u64, Fate)> = BTreeMap::new();
        for (first, (last, rows, fate)) in std::mem::take(&mut self.runs) {
            match joined.last_entry() {
                Some(mut before) if before.get().2 == fate && fate != Fate::UnderWay => {
                    let (to, sum, _) = before.get_mut();
                    (*to, *sum) = (last, *sum + rows);
                }
                _ => drop(joined.insert(first, (last, rows, fate))),
            }
        }
        self.runs = joined;
    }

    /// Marks the lines under way as unknown: their answers are no longer waited for, and they may or may not be stored.
    pub(super) fn abandon(&mut self) {
        for (_, rows, fate) in self.runs.values_mut().filter(|run| run.2 == Fate::UnderWay) {
            self.unknown += *rows;
            *fate = Fate::Unknown;
        }
        self.join_runs();
    }

    /// Returns the runs of lines with this outcome, in their order.
    pub(super) fn runs(&self, fate: Fate) -> Vec<Lines> {
        let runs = self.runs.iter().filter(|(_, run)| run.2 == fate);
        runs.map(|((first, _), (last, ..))| Lines { first: *first, last: *last }).collect()
    }

    /// Returns the failure that stands for the refused lines, if there are any.
    pub(super) fn refusal(&self) -> Option<Failure> {
        let Self { lines, refused, .. } = self;
        match refused {
            0 => None,
            refused if refused >= lines => {
                Some(Failure::new(Code::BadRequest, format!("{} rejected", counted(*lines, "line"))))
            }
            refused => {
                let text = format!("{} of {} rejected; the others are stored", counted(*refused, "line"), lines);
                Some(Failure::new(Code::PartlyRefused, text))
            }
        }
    }
}

#[cfg(test)]
mod tests;
