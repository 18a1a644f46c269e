//! Encodes rows into frames. Series whose numbers are known go into one frame for each shard, all others into one frame
//! for each epoch, which names them by key. Pure.
//!
//! Never sends, and never decides when rows are late: a frame is closed when it is full or when its owner asks for it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use meridian_frame::{Frame, FrameBuilder, Place, PushError};
use meridian_proto::v1;
use meridian_types::{Map, SeriesKey, SeriesNumber, ShardId, Timestamp, ValueRef, limits};

use super::borders::{EpochBorders, EpochShards, ReportedBorders};
use super::series::Series;
use crate::conflicts::{Extent as _, Times};

/// Limits at which a frame is full.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bounds {
    /// Maximum size. A row with which the frame could be larger goes into the next one. Each row that is no larger than
    /// [`limits::PROPOSAL_BYTES_MAX`] fits when it is the first.
    pub bytes: usize,
    /// Maximum number of rows, at least one.
    pub rows: usize,
}

/// A frame that is ready to be sent, with a description of its content.
#[derive(Clone, Debug)]
pub struct Made {
    /// The only shard that the frame is for, if it names series by that shard's numbers. `None` if it names them by
    /// key.
    pub shard: Option<ShardId>,
    /// The encoded frame.
    pub bytes: Bytes,
    /// Numbers of the rows, as the encoder counted them, in the frame's order.
    pub rows: Vec<u64>,
    /// Runs of the frame, in its order.
    runs: Vec<Run>,
    /// Leads back to the encoder.
    reported: Arc<ReportedBorders>,
}

/// The rows of one series in a frame.
#[derive(Clone, Debug)]
struct Run {
    series: Arc<Series>,
    number: Option<SeriesNumber>,
    times: Times,
}

/// A row that fits into no frame by key, and the reason.
pub(super) type Misfit = (u64, PushError);

impl Made {
    /// Records the numbers that shards reported for the series named by key. There are none if the frame was stored
    /// before. Also records the borders between which numbers hold.
    pub(super) fn learn(&self, reply: &v1::FrameReply) {
        self.reported.set(&reply.borders);
        let keyed = self.runs.iter().filter(|run| run.number.is_none());
        for (run, (shard, number)) in keyed.zip(reply.series_shards.iter().zip(&reply.series_numbers)) {
            run.series.learn(ShardId(*shard), SeriesNumber(*number));
        }
    }

    /// Forgets the series numbers in this frame, because its shard does not know them or means other series by them.
    pub(super) fn forget(&self) {
        let Some(shard) = self.shard else { return };
        let numbers = self.runs.iter().filter_map(|run| Some((&run.series, run.number?)));
        numbers.for_each(|(series, number)| series.forget(shard, number));
    }

    /// Returns the times that the frame writes for each of its series.
    pub(super) fn writes(&self) -> Vec<(u64, Times)> {
        self.runs.iter().map(|run| (run.series.hash(), run.times)).collect()
    }

    /// Encodes the same rows again with series by key, in frames of at most `rows_max` rows.
    pub(super) fn by_keys(&self, rows_max: usize) -> Vec<Result<Self, Misfit>> {
        let bounds = Bounds { bytes: limits::PROPOSAL_BYTES_MAX, rows: rows_max };
        let mut encoder = Encoder { by_number: false, reported: Arc::clone(&self.reported), ..Encoder::new(bounds) };
        let frame = Frame::check(self.bytes.clone()).expect("an encoder made it");
        let runs = frame.tables().iter().flat_map(|table| table.runs().iter().map(move |run| (table, run)));
        let (mut rows, mut parts) = (self.rows.iter().copied(), Vec::new());
        for ((table, run), Run { series, .. }) in runs.zip(&self.runs) {
            for (at, row) in run.rows.clone().zip(rows.by_ref()) {
                let fields = table.fields().iter();
                let fields: Vec<_> = fields.filter_map(|field| Some((&*field.name, field.get(at)?))).collect();
                let time = Timestamp::new(table.times()[at]).expect("the frame was checked");
                match encoder.push_as(row, series, time, &fields) {
                    Ok(full) => parts.extend(full.map(Ok)),
                    Err(error) => parts.push(Err((row, error))),
                }
            }
        }
        parts.extend(std::iter::from_fn(|| encoder.close()).map(Ok));
        parts
    }
}

/// Collects rows and encodes them into frames.
#[derive(Debug)]
pub struct Encoder {
    bounds: Bounds,
    by_number: bool,
    borders: EpochBorders,
    reported: Arc<ReportedBorders>,
    /// Open frames, by the position of their epoch and their shard.
    growing: BTreeMap<(usize, Option<ShardId>), ShardFrame>,
    /// Full frames that are not returned yet. There is seldom more than one.
    full: VecDeque<Made>,
    rows: u64,
}

impl Encoder {
    /// Starts without rows.
    pub fn new(bounds: Bounds) -> Self {
        Self {
            bounds,
            by_number: true,
            borders: EpochBorders::default(),
            reported: Arc::default(),
            growing: BTreeMap::new(),
            full: VecDeque::new(),
            rows: 0,
        }
    }

    /// Returns the number of rows so far, which is the number of the next row.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// Adds a row of a series, by number if it has one. Returns a full frame, if there is one. A row is never in a
    /// frame that is returned before the frame of an earlier row with the same series and time.
    pub fn push(
        &mut self,
        series: &Arc<Series>,
        time: Timestamp,
        fields: &[(&str, ValueRef<'_>)],
    ) -> Result<Option<Made>, PushError> {
        if let Some(borders) = self.reported.take_change() {
            // The open frames were filled by the old borders, and no later row may overtake theirs.
            self.full = std::iter::from_fn(|| self.close()).collect();
            self.borders = borders;
        }
        let full = self.push_as(self.rows, series, time, fields)?;
        self.rows += 1;
        Ok(full)
    }

    fn push_as(
        &mut self,
        row: u64,
        series: &Arc<Series>,
        time: Timestamp,
        fields: &[(&str, ValueRef<'_>)],
    ) -> Result<Option<Made>, PushError> {
        let epoch = self.borders.epoch_at(time);
        let (shard, number) = self.destination(series, &epoch);
        let bytes_max = self.bounds.bytes;
        let growing = self.growing.entry((epoch.position, shard)).or_insert_with(|| ShardFrame::new(bytes_max));
        match growing.push(row, series, number, time, fields) {
            Err(error) if is_between_rows(&error) && !growing.rows.is_empty() => {
                self.full
                    .push_back(std::mem::replace(growing, ShardFrame::new(bytes_max)).finish(shard, &self.reported));
                // The row may have been tied to that frame, and free to go into another one now.
                return self.push_as(row, series, time, fields);
            }
            pushed => pushed?,
        }
        if growing.rows.len() >= self.bounds.rows {
            self.full.push_back(std::mem::replace(growing, ShardFrame::new(bytes_max)).finish(shard, &self.reported));
        }
        Ok(self.full.pop_front())
    }

    /// Returns the shard and the number for the next row of a series. If these have changed since the series' last row,
    /// the open frame with that row is filled first: otherwise the new row could overtake it.
    fn destination(&self, series: &Arc<Series>, epoch: &EpochShards) -> (Option<ShardId>, Option<SeriesNumber>) {
        if !self.by_number {
            return (None, None);
        }
        let (number, is_as_before) = series.number_again(epoch);
        if !is_as_before {
            let mut of_epoch = self.growing.range((epoch.position, None)..(epoch.position + 1, None));
            if let Some(open) = of_epoch.find_map(|((_, shard), growing)| Some((*shard, growing.number_of(series)?))) {
                return open;
            }
            series.goes_by(epoch, number);
        }
        number.unzip()
    }

    /// Returns a frame that has rows, full or not, if there is one.
    pub fn close(&mut self) -> Option<Made> {
        if let Some(full) = self.full.pop_front() {
            return Some(full);
        }
        loop {
            let ((_, shard), growing) = self.growing.pop_first()?;
            if !growing.rows.is_empty() {
                return Some(growing.finish(shard, &self.reported));
            }
        }
    }
}

/// True if a row is refused because of other rows in the frame. The catalogue decides which of them is wrong.
fn is_between_rows(error: &PushError) -> bool {
    matches!(error, PushError::FrameFull { .. } | PushError::Type { .. } | PushError::TooManyFields { .. })
}

/// The next frame of one shard.
#[derive(Debug)]
struct ShardFrame {
    frame: FrameBuilder,
    /// Series of the frame, with the places of their rows.
    runs: Vec<(Place, Run)>,
    /// Index into `runs` by the address of a series. The frame holds its series, so no address is given to another one.
    by_address: Map<usize, usize>,
    /// Run and number of each row.
    rows: Vec<(usize, u64)>,
}

impl ShardFrame {
    fn new(bytes_max: usize) -> Self {
        let frame = FrameBuilder::bounded(bytes_max);
        Self { frame, runs: Vec::new(), by_address: Map::default(), rows: Vec::new() }
    }

    fn push(
        &mut self,
        row: u64,
        series: &Arc<Series>,
        number: Option<SeriesNumber>,
        time: Timestamp,
        fields: &[(&str, ValueRef<'_>)],
    ) -> Result<(), PushError> {
        let at = self.run(series, number, time)?;
        let (place, run) = &mut self.runs[at];
        self.frame.push_at(*place, time, fields)?;
        run.times = run.times.join(Times::at(time));
        self.rows.push((at, row));
        Ok(())
    }

    fn run(&mut self, series: &Arc<Series>, number: Option<SeriesNumber>, time: Timestamp) -> Result<usize, PushError> {
        let address = Arc::as_ptr(series).addr();
        // A series that has got another number in the meantime needs another place.
        let is_it = |at: &usize| self.runs[*at].1.number == number;
        if let Some(at) = self.by_address.get(&address).copied().filter(is_it) {
            return Ok(at);
        }
        let place = match number {
            Some(number) => self.frame.by_number(series.measurement(), number, series.check())?,
            None => self.frame.by_key(series.measurement(), SeriesKey::clone(series.key()))?,
        };
        self.by_address.insert(address, self.runs.len());
        self.runs.push((place, Run { series: Arc::clone(series), number, times: Times::at(time) }));
        Ok(self.runs.len() - 1)
    }

    /// Returns the number by which the frame names a series, if it has rows of that series.
    fn number_of(&self, series: &Arc<Series>) -> Option<Option<SeriesNumber>> {
        self.by_address.get(&Arc::as_ptr(series).addr()).map(|at| self.runs[*at].1.number)
    }

    fn finish(mut self, shard: Option<ShardId>, reported: &Arc<ReportedBorders>) -> Made {
        let mut by_place: Vec<usize> = (0..self.runs.len()).collect();
        by_place.sort_unstable_by_key(|at| self.runs[*at].0);
        let find = |place: Place| {
            let found = by_place.binary_search_by_key(&place, |at| self.runs[*at].0);
            by_place[found.expect("it gave this place")]
        };
        let runs: Vec<usize> = self.frame.places().into_iter().map(find).collect();
        let mut rank = vec![0; self.runs.len()];
        runs.iter().enumerate().for_each(|(run, at)| rank[*at] = run);
        // The sort is stable, so rows of one series keep their order.
        self.rows.sort_by_key(|(at, _)| rank[*at]);
        Made {
            shard,
            runs: runs.iter().map(|at| self.runs[*at].1.clone()).collect(),
            rows: self.rows.into_iter().map(|(_, row)| row).collect(),
            bytes: self.frame.finish(),
            reported: Arc::clone(reported),
        }
    }
}

#[cfg(test)]
mod tests;
