//! Collects the rows of requests for one shard and encodes them as frames. Pure.

use hashbrown::HashTable;
use meridian_frame::{FrameBuilder, Place, PushError};
use meridian_types::{Map, SeriesNumber, ShardId, Timestamp, limits};
use smol_str::SmolStr;

use super::encoded_frame::{EncodedFrame, FrameSeries};
use super::schemas::Schema;
use super::series_cache::CachedSeries;
use super::source::{Row, Series};

/// The way in which frames name series whose numbers are known.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Naming {
    Keys,
    /// By number, in the table of their measurement.
    Numbers,
    /// By number, and measurements of one schema share a table.
    SharedTables,
}

/// Rows for one shard, encoded as they come.
#[derive(Debug)]
pub(super) struct ShardBatch {
    shard: ShardId,
    naming: Naming,
    full: Vec<EncodedFrame>,
    next: FrameBuilder,
    /// Time of the newest row in `next`.
    newest: Timestamp,
    /// Series of `next` in the order in which they came, each with its place in the frame.
    series: Vec<(Place, CachedSeries, Option<SeriesNumber>)>,
    /// Position in `series` by the id of the series, which is a hash already.
    by_id: HashTable<(u64, usize)>,
    /// Position in `series` of the next row's series, if the rows repeat the order of the first ones, as they mostly
    /// do.
    expected: usize,
    /// The first measurement of each schema. It keeps a table of its own, so that frames of one measurement have no
    /// shared table.
    first_of_schema: Map<Schema, SmolStr>,
    /// Field values of the present request.
    points: u64,
}

impl ShardBatch {
    pub(super) fn new(shard: ShardId, naming: Naming) -> Self {
        let next = FrameBuilder::bounded(limits::PROPOSAL_BYTES_MAX);
        Self {
            shard,
            naming,
            full: Vec::new(),
            next,
            newest: Timestamp::MIN,
            series: Vec::new(),
            by_id: HashTable::new(),
            expected: 0,
            first_of_schema: Map::default(),
            points: 0,
        }
    }

    /// Adds a row. `schema` is that of its measurement, if it is known.
    pub(super) fn push(&mut self, row: &Row<'_>, time: Timestamp, schema: Option<Schema>) -> Result<(), PushError> {
        match self.try_push(row, time, schema) {
            Err(PushError::FrameFull { .. }) if !self.next.is_empty() => {
                self.close();
                self.try_push(row, time, schema)?;
            }
            other => other?,
        }
        self.newest = self.newest.max(time);
        self.points += row.fields.len() as u64;
        Ok(())
    }

    /// Ends the rows of a request, and returns the number of their field values. Those of another one may follow.
    pub(super) fn end_request(&mut self) -> u64 {
        std::mem::take(&mut self.points)
    }

    fn try_push(&mut self, row: &Row<'_>, time: Timestamp, schema: Option<Schema>) -> Result<(), PushError> {
        match row.series {
            Series::Key(key) => self.next.push(row.measurement, key, time, row.fields),
            Series::Cached(series) => {
                let place = self.place(series, schema)?;
                // Each request numbers its shapes anew, so its first row is like none before.
                let shape = if self.points == 0 { 0 } else { row.shape };
                self.next.push_shaped(place, time, row.fields, shape)
            }
        }
    }

    /// Returns the place of a series. It has only one, whatever texts name it, so that its rows keep their order.
    fn place(&mut self, series: &CachedSeries, schema: Option<Schema>) -> Result<Place, PushError> {
        let is_it = |at: &usize| self.series.get(*at).is_some_and(|(_, one, _)| one.is_clone_of(series));
        let is_same = |(id, at): &(u64, usize)| *id == series.id && self.series[*at].1.is_same(series);
        let found = Some(self.expected).filter(is_it).or_else(|| Some(self.by_id.find(series.id, is_same)?.1));
        if let Some(at) = found {
            self.expected = if at + 1 == self.series.len() { 0 } else { at + 1 };
            return Ok(self.series[at].0);
        }
        let number = series.number_in(self.shard).filter(|_| self.naming != Naming::Keys);
        let is_shared = |schema: &Schema| {
            let first = self.first_of_schema.entry(*schema).or_insert_with(|| series.measurement().into());
            *first != series.measurement()
        };
        let shared = schema.filter(|_| self.naming == Naming::SharedTables).filter(is_shared);
        let place = match (number, shared) {
            (Some(number), Some(schema)) => {
                self.next.by_number_shared(schema.get(), series.measurement(), number, series.check)
            }
            (Some(number), None) => self.next.by_number(series.measurement(), number, series.check)?,
            (None, _) => self.next.by_key(series.measurement(), series.key())?,
        };
        self.by_id.insert_unique(series.id, (series.id, self.series.len()), |(id, _)| *id);
        self.series.push((place, series.clone(), number));
        Ok(place)
    }

    fn close(&mut self) {
        if self.next.is_empty() {
            return;
        }
        let builder = std::mem::replace(&mut self.next, FrameBuilder::bounded(limits::PROPOSAL_BYTES_MAX));
        self.by_id.clear();
        self.expected = 0;
        // Places are ordered by table and then by arrival, as the runs of a frame mostly are.
        self.series.sort_unstable_by_key(|(place, ..)| *place);
        let (places, mut left): (Vec<_>, Vec<_>) =
            self.series.drain(..).map(|(place, series, number)| (place, Some((series, number)))).unzip();
        let mut next = 0;
        let of_place = |place: Place| {
            let at = if places.get(next) == Some(&place) { next } else { places.binary_search(&place).ok()? };
            next = at + 1;
            left[at].take()
        };
        let series = FrameSeries::Runs(builder.places().into_iter().map_while(of_place).collect());
        let replaced = builder.replaced() as u64;
        let newest = Some(std::mem::replace(&mut self.newest, Timestamp::MIN));
        self.full.push(EncodedFrame { bytes: builder.finish(), replaced, newest, series });
    }

    /// Returns all frames.
    pub(super) fn finish(mut self) -> Vec<EncodedFrame> {
        self.close();
        self.full
    }
}
