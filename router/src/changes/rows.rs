//! Turns the frames of a shard into write events, a bounded part at a time. Pure: the caller asks the shard for the
//! names of the series that frames give by number.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use meridian_frame::{Field, Frame, SeriesRef, Table};
use meridian_proto::v1;
use meridian_types::{Code, DatabaseId, Failure, FieldType, Map, MapHasher, SeriesKey, ShardId, ValueRef, metrics};
use smol_str::SmolStr;

/// Bytes of the events of one step, about.
const STEP_BYTES: usize = 1 << 20;
/// Values that are added between two looks at the size.
const PIECE_CELLS: usize = 1 << 13;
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
    known: Map<(ShardId, u32), Option<(SmolStr, SeriesKey)>>,
    known_bytes: usize,
    pub(super) known_bytes_max: usize,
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
    frame: u32,
    table: u32,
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
                    runs.push(PendingRun { frame, table, run, series });
                }
            }
            frames.push(checked);
        }
        Ok(Self { shard, frames, runs, next: (0, 0) })
    }

    fn table(&self, run: PendingRun) -> &Table {
        &self.frames[run.frame as usize].tables()[run.table as usize]
    }
}

impl RowDecoder {
    pub(super) fn new(database: DatabaseId, measurement: Option<String>, hasher: MapHasher) -> Self {
        let known = Map::with_hasher(hasher);
        Self { database, measurement, known, known_bytes: 0, known_bytes_max: usize::MAX, has_metrics: false }
    }

    /// Takes the answer of a shard for the first of the `asked` series.
    pub(super) fn learn(&mut self, shard: ShardId, asked: &[u32], reply: v1::SeriesKeysReply) -> Result<(), Failure> {
        if reply.series.is_empty() {
            return Err(malformed(shard, "it names no series"));
        }
        self.forget_if_many();
        for (number, named) in asked.iter().zip(reply.series) {
            let key = SeriesKey::from_bytes(&named.key).map_err(|error| malformed(shard, error))?;
            self.remember((shard, *number), named.measurement.as_deref(), key);
        }
        Ok(())
    }

    /// Decodes the next rows. Values get the types that their fields have in `map`.
    pub(super) fn step(
        &mut self,
        map: &meridian_client::Map,
        pending: &mut PendingFrames,
    ) -> (Vec<v1::ChangedRows>, DecodeEnd) {
        let mut events = OpenEvents::default();
        while let Some(&at) = pending.runs.get(pending.next.0) {
            if events.bytes >= STEP_BYTES {
                return (events.finish(), DecodeEnd::Full);
            }
            let (table, id) = (pending.table(at), (pending.shard, at.series));
            let run = &table.runs()[at.run as usize];
            if let SeriesRef::Key(key) = &run.series
                && !self.known.contains_key(&id)
            {
                self.forget_if_many();
                self.remember(id, Some(table.measurement()), key.clone());
            }
            let Some(known) = self.known.get(&id) else {
                return (events.finish(), DecodeEnd::Unknown(self.unknown_series(pending)));
            };
            let mut rows = run.rows.start + pending.next.1..run.rows.end;
            if let Some((measurement, key)) = known {
                let types = || map.fields(self.database, measurement);
                rows.end = events.add((measurement, key), at, table, rows.clone(), types);
            }
            let is_done = rows.end == run.rows.end;
            pending.next = if is_done { (pending.next.0 + 1, 0) } else { (pending.next.0, rows.end - run.rows.start) };
        }
        (events.finish(), DecodeEnd::Done)
    }

    /// Returns the next series that are given by number and not known, the first of them first.
    fn unknown_series(&self, pending: &PendingFrames) -> Vec<u32> {
        let mut seen = BTreeSet::new();
        let by_number = pending.runs[pending.next.0..]
            .iter()
            .filter(|at| pending.table(**at).runs()[at.run as usize].series.number().is_some());
        let unknown =
            by_number.map(|at| at.series).filter(|series| !self.known.contains_key(&(pending.shard, *series)));
        unknown.filter(|series| seen.insert(*series)).take(ASKED_SERIES_MAX).collect()
    }

    fn remember(&mut self, id: (ShardId, u32), measurement: Option<&str>, key: SeriesKey) {
        let measurement = measurement.filter(|name| self.measurement.as_ref().is_none_or(|read| read == name));
        self.has_metrics |= measurement == Some(metrics::MEASUREMENT);
        self.known_bytes += SERIES_OVERHEAD_BYTES + measurement.map_or(0, |name| name.len() + key.as_bytes().len());
        self.known.insert(id, measurement.map(|name| (name.into(), key)));
    }

    fn forget_if_many(&mut self) {
        if self.known_bytes > self.known_bytes_max {
            self.known.clear();
            self.known_bytes = 0;
        }
    }
}

/// The events of one step. Rows join the last event of their measurement if it has their fields.
#[derive(Default)]
struct OpenEvents {
    events: Vec<OpenEvent>,
    last_of_measurement: BTreeMap<SmolStr, usize>,
    bytes: usize,
}

struct OpenEvent {
    measurement: SmolStr,
    /// Name of each column, its type in the frames, and its type in the event.
    fields: Vec<(SmolStr, FieldType, FieldType)>,
    /// The last frame and table that had these fields.
    table: (u32, u32),
    /// Index of the tags of each series, by its number.
    tag_sets: Map<u32, u32>,
    rows: v1::ResultRows,
}

impl OpenEvents {
    /// Adds the first of some rows of a series, and returns the end of those.
    fn add<'m>(
        &mut self,
        (measurement, key): (&SmolStr, &SeriesKey),
        at: PendingRun,
        table: &Table,
        rows: Range<usize>,
        types: impl FnOnce() -> Option<&'m Arc<BTreeMap<String, FieldType>>>,
    ) -> usize {
        let last = self.last_of_measurement.get(measurement).copied();
        let last = last.filter(|last| self.events[*last].takes(at, table.fields()));
        let index = last.unwrap_or_else(|| {
            self.bytes += measurement.len() + table.fields().iter().map(|field| 64 + field.name.len()).sum::<usize>();
            self.last_of_measurement.insert(measurement.clone(), self.events.len());
            self.events.push(OpenEvent::new(measurement, table.fields(), types().map(|types| &**types)));
            self.events.len() - 1
        });
        let event = &mut self.events[index];
        event.table = (at.frame, at.table);
        let tags = *event.tag_sets.entry(at.series).or_insert_with(|| {
            self.bytes += 2 * key.as_bytes().len();
            let tags = key.tags().map(|(key, value)| v1::Tag { key: key.to_owned(), value: value.to_owned() });
            event.rows.tag_sets.push(v1::TagSet { tags: tags.collect() });
            event.rows.tag_sets.len() as u32 - 1
        });
        let has_text = event.fields.iter().any(|(_, given, _)| *given == FieldType::Str);
        let count = if has_text { 1 } else { (PIECE_CELLS / event.fields.len()).max(1) };
        let rows = rows.start..rows.end.min(rows.start + count);
        self.bytes += event.push(table, rows.clone(), tags);
        rows.end
    }

    fn finish(self) -> Vec<v1::ChangedRows> {
        let events = self.events.into_iter().map(|event| {
            let columns = event
                .fields
                .into_iter()
                .map(|(name, _, sent)| v1::Column { name: name.to_string(), r#type: v1::FieldType::from(sent).into() });
            let measurement = event.measurement.to_string();
            v1::ChangedRows { measurement, columns: columns.collect(), rows: Some(event.rows) }
        });
        events.collect()
    }
}

impl OpenEvent {
    fn new(measurement: &SmolStr, fields: &[Field], types: Option<&BTreeMap<String, FieldType>>) -> Self {
        let fields = fields.iter().map(|field| {
            let is_float = types.and_then(|types| types.get(&*field.name)) == Some(&FieldType::F64);
            let given = field.field_type();
            (field.name.clone(), given, if is_float && given.is_whole() { FieldType::F64 } else { given })
        });
        let rows = v1::ResultRows { columns: vec![v1::Values::default(); fields.len()], ..Default::default() };
        Self {
            measurement: measurement.clone(),
            fields: fields.collect(),
            table: (0, 0),
            tag_sets: Map::default(),
            rows,
        }
    }

    fn takes(&self, at: PendingRun, fields: &[Field]) -> bool {
        let own = self.fields.iter().map(|(name, given, _)| (name, *given));
        self.table == (at.frame, at.table) || own.eq(fields.iter().map(|field| (&field.name, field.field_type())))
    }

    /// Adds rows of one series, and returns their bytes.
    fn push(&mut self, table: &Table, rows: Range<usize>, tags: u32) -> usize {
        let first = self.rows.times.len() as u32;
        let mut bytes = 10 * rows.len() * (1 + self.fields.len());
        self.rows.times.extend(&table.times()[rows.clone()]);
        self.rows.tags.resize(self.rows.times.len(), tags);
        for ((values, field), (.., sent)) in self.rows.columns.iter_mut().zip(table.fields()).zip(&self.fields) {
            for (place, row) in (first..).zip(rows.clone()) {
                match field.get(row).map(|value| value.stored_as(*sent)) {
                    None => values.absent.push(place),
                    Some(ValueRef::F64(value)) => values.f64.push(value),
                    Some(ValueRef::I64(value)) => values.i64.push(value),
                    Some(ValueRef::U64(value)) => values.u64.push(value),
                    Some(ValueRef::Bool(value)) => values.boolean.push(value),
                    Some(ValueRef::Str(text)) => {
                        bytes += text.len();
                        values.text.push(text.to_owned());
                    }
                }
            }
        }
        bytes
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
    use meridian_types::{SeriesNumber, Timestamp};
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
            all.extend(events);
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
        assert!(events.iter().flat_map(|event| event.rows.as_ref().unwrap().times.iter().copied()).eq(0..200_000));
    }
}
