//! The writes and deletes that may have taken effect, and the answers that they allow. Pure. Knows nothing of series
//! numbers, files or shards: forgetting and resizing must change no answer.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use meridian_trial::ClientOutcome;

use super::{Pod, PodRow, QueryKind, RowScope};

/// The moments at which a request was sent and answered. Moments are counts of events, and no times.
type RequestSpan = Range<u64>;
/// End of a request whose outcome is unknown. It may take effect at any later moment.
const UNANSWERED: u64 = u64::MAX;

#[derive(Clone, Default)]
pub(crate) struct PodModel {
    moment: u64,
    /// The writes of each pod and time.
    writes: BTreeMap<(Pod, i64), Vec<RowWrite>>,
    deletes: Vec<(RowScope, RequestSpan)>,
}

#[derive(Clone)]
struct RowWrite {
    row: PodRow,
    span: RequestSpan,
}

/// A query, and the answer that it has just got.
pub(crate) struct AnsweredQuery {
    pub(crate) kind: QueryKind,
    pub(crate) scope: RowScope,
    pub(crate) sent: u64,
    /// Rows before this time may have expired.
    pub(crate) cutoff: i64,
    pub(crate) lines: Vec<String>,
}

impl PodModel {
    /// Returns a moment after all earlier ones.
    pub(crate) fn now(&mut self) -> u64 {
        self.moment += 1;
        self.moment
    }

    pub(crate) fn begin_write(&mut self, rows: &[PodRow]) {
        let sent = self.now();
        for row in rows {
            self.writes.entry((row.pod, row.time)).or_default().push(RowWrite { row: *row, span: sent..UNANSWERED });
        }
    }

    pub(crate) fn end_write(&mut self, row: PodRow, outcome: ClientOutcome) {
        let now = self.now();
        let writes = self.writes.entry((row.pod, row.time)).or_default();
        let at = writes.iter().position(|write| write.row == row).expect("it was sent");
        match outcome {
            ClientOutcome::Acked => writes[at].span.end = writes[at].span.end.min(now),
            ClientOutcome::Refused => drop(writes.remove(at)),
            ClientOutcome::Unknown => {}
        }
    }

    /// Returns the number by which the delete is acknowledged.
    pub(crate) fn begin_delete(&mut self, scope: RowScope) -> usize {
        let sent = self.now();
        self.deletes.push((scope, sent..UNANSWERED));
        self.deletes.len() - 1
    }

    pub(crate) fn acknowledge_delete(&mut self, number: usize) {
        self.deletes[number].1.end = self.now();
    }

    /// Takes the rows of a checked answer as stored. A write takes effect once, so from now on a second application
    /// shows even if its client is still repeating it.
    pub(crate) fn observe(&mut self, lines: &[String]) {
        let now = self.now();
        for write in self.writes.values_mut().flatten().filter(|write| write.span.end == UNANSWERED) {
            if lines.contains(&QueryKind::Rows.lines(write.row)[0]) {
                write.span.end = now;
            }
        }
    }

    /// Takes a checked answer with all rows as the outcome of all requests. From then on, only one answer is allowed.
    /// Returns the pods that have rows.
    pub(crate) fn settle(&mut self, lines: &[String]) -> BTreeSet<Pod> {
        self.deletes.clear();
        for writes in self.writes.values_mut() {
            writes.retain(|write| lines.contains(&QueryKind::Rows.lines(write.row)[0]));
            writes.iter_mut().for_each(|write| write.span = 0..0);
        }
        self.writes.values().flatten().map(|write| write.row.pod).collect()
    }

    /// Checks that an answer shows every row that must exist, and nothing but rows that may exist.
    pub(crate) fn check(&self, query: &AnsweredQuery) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        if let Some(line) = query.lines.iter().find(|line| !seen.insert(*line)) {
            return Err(format!("{line} is there twice"));
        }
        let mut unexplained = seen.clone();
        for writes in self.writes.values() {
            let covered = writes.iter().filter(|write| query.scope.covers(write.row));
            let mut shown = 0;
            for write in covered.clone().filter(|write| !self.is_gone(write, writes, query)) {
                let lines = query.kind.lines(write.row);
                shown += usize::from(lines.iter().all(|line| seen.contains(line)));
                for line in &lines {
                    unexplained.remove(line);
                }
            }
            if let Some(write) = covered.clone().rfind(|write| shown == 0 && self.is_certain(write, query)) {
                return Err(format!("the acknowledged {:?} is missing", write.row));
            }
            if shown > 1 && query.kind == QueryKind::Rows {
                return Err(format!("the time of {:?} has {shown} rows", writes[0].row));
            }
        }
        unexplained.first().map_or(Ok(()), |line| Err(format!("no row that may exist explains {line}")))
    }

    /// True if the query must see this row, or one that has replaced it.
    fn is_certain(&self, write: &RowWrite, query: &AnsweredQuery) -> bool {
        write.span.end < query.sent
            && write.row.time >= query.cutoff
            && self.deletes_of(write.row).all(|delete| delete.end < write.span.start)
    }

    /// True if the row was deleted or replaced before the query began.
    fn is_gone(&self, write: &RowWrite, rivals: &[RowWrite], query: &AnsweredQuery) -> bool {
        let mut deletes = self.deletes_of(write.row).filter(|delete| delete.end < query.sent);
        let mut rivals = rivals.iter().filter(|rival| rival.span.end < query.sent);
        deletes.any(|delete| write.span.end < delete.start) || rivals.any(|rival| write.precedes(rival))
    }

    fn deletes_of(&self, row: PodRow) -> impl Iterator<Item = &RequestSpan> {
        self.deletes.iter().filter(move |(scope, _)| scope.covers(row)).map(|(_, span)| span)
    }
}

impl RowWrite {
    fn precedes(&self, other: &Self) -> bool {
        let is_earlier_in_request = self.span.start == other.span.start && self.row.value < other.row.value;
        self.span.end < other.span.start || (is_earlier_in_request && self.span.end != UNANSWERED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLD: PodRow = PodRow { pod: Pod(1), time: 5, value: 1 };
    const NEW: PodRow = PodRow { value: 2, ..OLD };

    fn write(model: &mut PodModel, rows: &[PodRow], outcome: ClientOutcome) {
        model.begin_write(rows);
        rows.iter().for_each(|row| model.end_write(*row, outcome));
    }

    /// Tries the answers with no row, the old one, the new one, and both.
    fn allowed(model: &mut PodModel, kind: QueryKind, cutoff: i64) -> [bool; 4] {
        [&[][..], &[OLD], &[NEW], &[OLD, NEW]].map(|rows| {
            let lines = rows.iter().flat_map(|row| kind.lines(*row)).collect();
            let sent = model.now();
            model.check(&AnsweredQuery { kind, scope: RowScope::ALL, sent, cutoff, lines }).is_ok()
        })
    }

    #[test]
    fn an_overwrite_counts_by_its_outcome() {
        for (outcome, expected) in [
            (ClientOutcome::Acked, [false, false, true, false]),
            (ClientOutcome::Refused, [false, true, false, false]),
            (ClientOutcome::Unknown, [false, true, true, false]),
        ] {
            let mut model = PodModel::default();
            write(&mut model, &[OLD], ClientOutcome::Acked);
            write(&mut model, &[NEW], outcome);
            assert_eq!(allowed(&mut model, QueryKind::Rows, 0), expected, "{outcome:?}");
        }
    }

    #[test]
    fn an_unanswered_write_that_was_seen_cannot_return() {
        let mut model = PodModel::default();
        write(&mut model, &[OLD], ClientOutcome::Unknown);
        model.observe(&QueryKind::Rows.lines(OLD));
        write(&mut model, &[NEW], ClientOutcome::Acked);
        model.end_write(OLD, ClientOutcome::Acked);
        assert_eq!(allowed(&mut model, QueryKind::Rows, 0), [false, false, true, false]);
    }

    #[test]
    fn the_later_row_of_a_request_stays_until_it_expires() {
        let mut model = PodModel::default();
        write(&mut model, &[OLD, NEW], ClientOutcome::Acked);
        assert_eq!(allowed(&mut model, QueryKind::Rows, 5), [false, false, true, false]);
        assert_eq!(allowed(&mut model, QueryKind::Rows, 6), [true, false, true, false]);
    }

    #[test]
    fn a_series_is_listed_while_it_has_a_row() {
        let mut model = PodModel::default();
        write(&mut model, &[OLD], ClientOutcome::Acked);
        let delete = model.begin_delete(RowScope::ALL);
        assert_eq!(allowed(&mut model, QueryKind::Series, 0), [true, true, true, false]);
        model.acknowledge_delete(delete);
        assert_eq!(allowed(&mut model, QueryKind::Series, 0), [true, false, false, false]);
        write(&mut model, &[NEW], ClientOutcome::Acked);
        assert_eq!(allowed(&mut model, QueryKind::Series, 0), [false, true, true, false]);
    }
}
