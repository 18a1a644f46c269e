//! Turns the frames of a shard into write events, a bounded part at a time. Pure: the caller asks the shard for the
//! names of the series that frames give by number.

use std::collections::BTreeSet;

use meridian_frame::{Frame, SeriesRef};
use meridian_proto::v1;
use meridian_types::{Code, DatabaseId, Failure, Map, MapHasher, SeriesKey, ShardId, metrics};

use super::events::{CountedRows, EncodedSeries, OpenEvents, TableIndex};

/// Bytes of the events of one step, about.
const STEP_BYTES: usize = 1 << 20;
/// Series for which one call asks.
const ASKED_SERIES_MAX: usize = 4_096;
/// Bytes that a known series counts beside its names.
const SERIES_OVERHEAD_BYTES: usize = 96;

/// Decoder of one feed, with the series that it has met.
#[derive(Debug)]
pub(super) struct RowDecoder {
    database: DatabaseId,
    /// The only measurement of the feed, if it has one.
    measurement: Option<String>,
    /// `None` for a series whose rows are left out: it is gone, or of another measurement.
    known: Map<(ShardId, u32), Option<EncodedSeries>>,
    known_bytes: usize,
    pub(super) known_bytes_max: usize,
    event_count: u64,
    /// True once a series of metrics was met.
    pub(super) has_metrics: bool,
}

/// Checked frames of one shard, and the place up to which they are decoded.
#[derive(Debug)]
pub(super) struct PendingFrames {
    shard: ShardId,
    frames: Vec<Frame>,
    /// All runs of all frames, in their order.
    runs: Vec<PendingRun>,
    /// The next run, and the number of its rows that are done.
    next: (usize, usize),
}

#[derive(Clone, Copy, Debug)]
struct PendingRun {
    table: TableIndex,
    run: u32,
    series: u32,
}

/// The reason why a step of decoding has ended.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum DecodeEnd {
    Done,
    Full,
    /// The names of these series are needed, at least that of the first.
    Unknown(Vec<u32>),
}

impl PendingFrames {
    pub(super) fn check(shard: ShardId, written: Vec<v1::NumberedFrame>) -> Result<Self, Failure> {
        let (mut frames, mut runs) = (Vec::new(), Vec::new());
        for (frame, write) in (0..).zip(written) {
            let checked = Frame::check_shared(write.frame).map_err(|error| malformed(shard, error))?;
            let mut keyed = write.series.into_iter();
            for (table, of_table) in (0..).zip(checked.tables()) {
                for (run, of_run) in (0..).zip(of_table.runs()) {
                    let series = of_run.series.number().map(|number| number.0).or_else(|| keyed.next());
                    let series = series.ok_or_else(|| malformed(shard, "a series has no number"))?;
                    runs.push(PendingRun { table: TableIndex { frame, table }, run, series });
                }
            }
            frames.push(checked);
        }
        Ok(Self { shard, frames, runs, next: (0, 0) })
    }
}

impl RowDecoder {
    pub(super) fn new(database: DatabaseId, measurement: Option<String>, hasher: MapHasher) -> Self {
        let (known, known_bytes_max) = (Map::with_hasher(hasher), usize::MAX);
        Self { database, measurement, known, known_bytes: 0, known_bytes_max, event_count: 0, has_metrics: false }
    }

    /// Takes the answer of a shard for the first of the `asked` series.
    pub(super) fn learn(&mut self, shard: ShardId, asked: &[u32], reply: v1::SeriesKeysReply) -> Result<(), Failure> {
        if reply.series.is_empty() {
            return Err(malformed(shard, "it names no series"));
        }
        self.forget_if_many();
        for (number, named) in asked.iter().zip(reply.series) {
            let key = SeriesKey::from_bytes(&named.key).map_err(|error| malformed(shard, error))?;
            self.remember((shard, *number), named.measurement.as_deref(), &key);
        }
        Ok(())
    }

    /// Decodes the next rows. Values get the types that their fields have in `map`.
    pub(super) fn step(
        &mut self,
        map: &meridian_client::Map,
        pending: &mut PendingFrames,
    ) -> (Vec<CountedRows>, DecodeEnd) {
        let (database, mut events) = (self.database, OpenEvents::new(&pending.frames, self.event_count));
        let end = loop {
            let Some(&at) = pending.runs.get(pending.next.0) else { break DecodeEnd::Done };
            if events.bytes >= STEP_BYTES {
                break DecodeEnd::Full;
            }
            let (table, id) = (at.table.get(&pending.frames), (pending.shard, at.series));
            let run = &table.runs()[at.run as usize];
            if let SeriesRef::Key(key) = &run.series
                && !self.known.contains_key(&id)
            {
                self.forget_if_many();
                self.remember(id, Some(table.measurement()), key);
            }
            let Some(known) = self.known.get_mut(&id) else { break DecodeEnd::Unknown(self.unknown_series(pending)) };
            let mut rows = run.rows.start + pending.next.1..run.rows.end;
            if let Some(series) = known {
                rows.end = events.add(series, at.table, rows.clone(), |name| map.fields(database, name));
            }
            let is_done = rows.end == run.rows.end;
            pending.next = if is_done { (pending.next.0 + 1, 0) } else { (pending.next.0, rows.end - run.rows.start) };
        };
        let events = events.finish();
        self.event_count += events.len() as u64;
        (events, end)
    }

    /// Returns the next series that are given by number and not known, the first of them first.
    fn unknown_series(&self, pending: &PendingFrames) -> Vec<u32> {
        let mut seen = BTreeSet::new();
        let by_number = pending.runs[pending.next.0..]
            .iter()
            .filter(|at| at.table.get(&pending.frames).runs()[at.run as usize].series.number().is_some());
        let unknown =
            by_number.map(|at| at.series).filter(|series| !self.known.contains_key(&(pending.shard, *series)));
        unknown.filter(|series| seen.insert(*series)).take(ASKED_SERIES_MAX).collect()
    }

    fn remember(&mut self, id: (ShardId, u32), measurement: Option<&str>, key: &SeriesKey) {
        let measurement = measurement.filter(|name| self.measurement.as_ref().is_none_or(|read| read == name));
        self.has_metrics |= measurement == Some(metrics::MEASUREMENT);
        let series = measurement.map(|name| EncodedSeries::new(name, key));
        self.known_bytes += SERIES_OVERHEAD_BYTES + series.as_ref().map_or(0, EncodedSeries::bytes);
        self.known.insert(id, series);
    }

    fn forget_if_many(&mut self) {
        if self.known_bytes > self.known_bytes_max {
            self.known.clear();
            self.known_bytes = 0;
        }
    }
}

/// Makes the failure for a reply of a node that cannot be read.
pub(super) fn malformed(shard: ShardId, error: impl std::fmt::Display) -> Failure {
    Failure::new(Code::Internal, format!("the changes of {shard} cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use meridian_client::WrittenRows;
    use meridian_frame::FrameBuilder;
    use meridian_types::{SeriesNumber, Timestamp, ValueRef};
    use prost::Message;

    use super::*;

    const S1: ShardId = ShardId(1);

    fn key(host: u32) -> SeriesKey {
        SeriesKey::from_tags(&mut [("host", &format!("h{host}"))]).unwrap()
    }

    /// Decodes frames of a shard in which series 0 is gone, odd ones are of `cpu`, and the others of `mem`. The shard
    /// names two series at a time, and the decoder keeps no more. Only `cpu` has floats in the catalogue.
    fn decode(measurement: Option<&str>, written: Vec<v1::NumberedFrame>) -> Vec<v1::ChangedRows> {
        let field = v1::FieldEntry {
            database: 1,
            measurement: "cpu".into(),
            field: "v".into(),
            r#type: v1::FieldType::Float.into(),
        };
        let fields = Some(v1::FieldList { replace: true, fields: vec![field] });
        let map =
            meridian_client::Map::default().updated(v1::CatalogueUpdate { fields, ..Default::default() }).unwrap();
        let mut decoder = RowDecoder::new(DatabaseId(1), measurement.map(str::to_owned), MapHasher::default());
        decoder.known_bytes_max = 0;
        let (mut pending, mut all) = (PendingFrames::check(S1, written).unwrap(), Vec::new());
        loop {
            let (events, end) = decoder.step(&map, &mut pending);
            all.extend(events.into_iter().map(|(event, _)| event));
            match end {
                DecodeEnd::Done => return all,
                DecodeEnd::Full => {}
                DecodeEnd::Unknown(asked) => {
                    let series = asked.iter().take(2).map(|number| v1::NamedSeries {
                        measurement: (*number > 0).then(|| ["mem", "cpu"][*number as usize % 2].into()),
                        key: key(*number).as_bytes().to_vec().into(),
                    });
                    decoder.learn(S1, &asked, v1::SeriesKeysReply { series: series.collect() }).unwrap();
                }
            }
        }
    }

    fn lines(events: Vec<v1::ChangedRows>) -> Vec<String> {
        let events: Vec<WrittenRows> = events.into_iter().map(|event| event.try_into().unwrap()).collect();
        let rows = events.iter().flat_map(|event| event.iter().map(move |row| (event.measurement(), row)));
        let mut lines: Vec<_> = rows
            .map(|(name, row)| format!("{name} {} {:?}", row.tags()[0].value, row.fields().collect::<Vec<_>>()))
            .collect();
        lines.sort();
        lines
    }

    #[test]
    fn rows_of_shared_tables_get_their_measurements_tags_and_types() {
        let mut builder = FrameBuilder::new();
        for number in 0..4 {
            let place = builder.by_number_shared(1, "any", SeriesNumber(number), 0);
            builder.push_at(place, Timestamp::default(), &[("v", ValueRef::I64(number.into()))]).unwrap();
        }
        builder.push("cpu", &key(5), Timestamp::default(), &[("w", ValueRef::Str("x"))]).unwrap();
        let written = vec![v1::NumberedFrame { frame: builder.finish(), series: vec![5] }];
        let of_cpu = [r#"cpu h1 [("v", F64(1.0))]"#, r#"cpu h3 [("v", F64(3.0))]"#, r#"cpu h5 [("w", Str("x"))]"#];
        assert_eq!(lines(decode(Some("cpu"), written.clone())), of_cpu);
        assert_eq!(lines(decode(None, written))[3..], [r#"mem h2 [("v", I64(2))]"#]);
    }

    #[test]
    fn a_large_frame_becomes_events_of_bounded_size_in_its_order() {
        let mut builder = FrameBuilder::new();
        let place = builder.by_number("mem", SeriesNumber(2), 0).unwrap();
        for time in 0..200_000 {
            builder.push_at(place, Timestamp::new(time).unwrap(), &[("v", ValueRef::F64(0.5))]).unwrap();
        }
        let events = decode(None, vec![v1::NumberedFrame { frame: builder.finish(), series: Vec::new() }]);
        assert!(events.iter().all(|event| event.encoded_len() < 2 * STEP_BYTES));
        assert!(events.into_iter().flat_map(|event| event.decode_rows().unwrap().times).eq(0..200_000));
    }
}
