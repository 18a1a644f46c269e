//! Builds write events from rows of frames. Pure. The tags of a series are encoded once, and values are copied a column
//! at a time.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use meridian_frame::{Column, Field, Frame, Table};
use meridian_proto::v1;
use meridian_types::{FieldType, SeriesKey, ValueRef};
use prost::Message;
use smol_str::SmolStr;

/// Values that are added between two looks at the size.
const PIECE_CELLS: usize = 1 << 13;

/// A write event, and the number of its rows.
pub(super) type CountedRows = (v1::ChangedRows, usize);

/// A series as events name it.
#[derive(Debug)]
pub(super) struct EncodedSeries {
    pub(super) measurement: SmolStr,
    /// A `ResultRows` that has only this tag set. Appended to another, it adds the set to that one's.
    tags: Box<[u8]>,
    /// Number of the last event that has the tags, and their index in it.
    last_use: Option<(u64, u32)>,
}

impl EncodedSeries {
    pub(super) fn new(measurement: &str, key: &SeriesKey) -> Self {
        let tags = key.tags().map(|(key, value)| v1::Tag { key: key.to_owned(), value: value.to_owned() });
        let rows = v1::ResultRows { tag_sets: vec![v1::TagSet { tags: tags.collect() }], ..Default::default() };
        Self { measurement: measurement.into(), tags: rows.encode_to_vec().into(), last_use: None }
    }

    /// Returns the bytes of its names.
    pub(super) fn bytes(&self) -> usize {
        self.measurement.len() + self.tags.len()
    }
}

/// Indexes of a frame, and of a table in it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct TableIndex {
    pub(super) frame: u32,
    pub(super) table: u32,
}

impl TableIndex {
    pub(super) fn get(self, frames: &[Frame]) -> &Table {
        &frames[self.frame as usize].tables()[self.table as usize]
    }
}

/// The events of one step. Rows join the last event of their measurement if it has their fields.
pub(super) struct OpenEvents<'f> {
    frames: &'f [Frame],
    /// Number of the first event among all of the feed.
    first: u64,
    events: Vec<OpenEvent>,
    last_of_measurement: BTreeMap<SmolStr, usize>,
    /// Size of the events, about.
    pub(super) bytes: usize,
}

struct OpenEvent {
    measurement: SmolStr,
    /// Name of each column, its type in the frames, and its type in the event.
    fields: Vec<(SmolStr, FieldType, FieldType)>,
    has_text: bool,
    /// The rows, which are still in their frames.
    pieces: Vec<(TableIndex, Range<usize>)>,
    /// Index of the tag set of each row.
    tags: Vec<u32>,
    tag_sets: Vec<u8>,
    tag_set_count: u32,
}

impl<'f> OpenEvents<'f> {
    pub(super) fn new(frames: &'f [Frame], first: u64) -> Self {
        Self { frames, first, events: Vec::new(), last_of_measurement: BTreeMap::new(), bytes: 0 }
    }

    /// Adds the first of some rows of a series, and returns the end of those.
    pub(super) fn add<'m>(
        &mut self,
        series: &mut EncodedSeries,
        at: TableIndex,
        rows: Range<usize>,
        types: impl FnOnce(&str) -> Option<&'m Arc<BTreeMap<String, FieldType>>>,
    ) -> usize {
        let (measurement, fields) = (&series.measurement, at.get(self.frames).fields());
        let last = self.last_of_measurement.get(measurement).copied();
        let index = last.filter(|last| self.events[*last].takes(at, fields)).unwrap_or_else(|| {
            self.bytes += measurement.len() + fields.iter().map(|field| 64 + field.name.len()).sum::<usize>();
            self.last_of_measurement.insert(measurement.clone(), self.events.len());
            self.events.push(OpenEvent::new(measurement, fields, types(measurement).map(|types| &**types)));
            self.events.len() - 1
        });
        let (event, number) = (&mut self.events[index], self.first + index as u64);
        let tags = match series.last_use {
            Some((used, tags)) if used == number => tags,
            _ => {
                self.bytes += series.tags.len();
                event.tag_sets.extend_from_slice(&series.tags);
                event.tag_set_count += 1;
                series.last_use.insert((number, event.tag_set_count - 1)).1
            }
        };
        let count = if event.has_text || rows.len() == 1 { 1 } else { (PIECE_CELLS / fields.len()).max(1) };
        let rows = rows.start..rows.end.min(rows.start + count);
        self.bytes += 10 * rows.len() * (1 + fields.len());
        if event.has_text {
            self.bytes += fields.iter().map(|field| text_bytes(field, rows.start)).sum::<usize>();
        }
        event.tags.resize(event.tags.len() + rows.len(), tags);
        match event.pieces.last_mut() {
            Some((table, piece)) if *table == at && piece.end == rows.start => piece.end = rows.end,
            _ => event.pieces.push((at, rows.clone())),
        }
        rows.end
    }

    pub(super) fn finish(self) -> Vec<CountedRows> {
        self.events.into_iter().map(|event| event.finish(self.frames)).collect()
    }
}

impl OpenEvent {
    fn new(measurement: &SmolStr, fields: &[Field], types: Option<&BTreeMap<String, FieldType>>) -> Self {
        let typed = fields.iter().map(|field| {
            let is_float = types.and_then(|types| types.get(&*field.name)) == Some(&FieldType::F64);
            let given = field.field_type();
            (field.name.clone(), given, if is_float && given.is_whole() { FieldType::F64 } else { given })
        });
        Self {
            measurement: measurement.clone(),
            fields: typed.collect(),
            has_text: fields.iter().any(|field| field.field_type() == FieldType::Str),
            pieces: Vec::new(),
            tags: Vec::new(),
            tag_sets: Vec::new(),
            tag_set_count: 0,
        }
    }

    fn takes(&self, at: TableIndex, fields: &[Field]) -> bool {
        let own = self.fields.iter().map(|(name, given, _)| (name, *given));
        self.pieces.last().is_some_and(|(last, _)| *last == at)
            || own.eq(fields.iter().map(|field| (&field.name, field.field_type())))
    }

    fn finish(self, frames: &[Frame]) -> CountedRows {
        let count = self.tags.len();
        let mut rows = v1::ResultRows {
            times: Vec::with_capacity(count),
            tags: self.tags,
            tag_sets: Vec::new(),
            columns: vec![v1::Values::default(); self.fields.len()],
        };
        for (at, piece) in self.pieces {
            let (table, first) = (at.get(frames), rows.times.len() as u32);
            rows.times.extend(&table.times()[piece.clone()]);
            for ((values, field), (.., sent)) in rows.columns.iter_mut().zip(table.fields()).zip(&self.fields) {
                let is_dense = field.values.points() == table.times().len();
                match &field.values {
                    Column::F64(all) if is_dense => values.f64.extend(&all.present()[piece.clone()]),
                    Column::I64(all) if is_dense && *sent == FieldType::I64 => {
                        values.i64.extend(&all.present()[piece.clone()]);
                    }
                    _ => copy_cells(values, first, piece.clone().map(|row| Some(field.get(row)?.stored_as(*sent)))),
                }
            }
        }
        let mut encoded = self.tag_sets;
        encoded.reserve(10 * count * (1 + self.fields.len()));
        rows.encode_raw(&mut encoded);
        let columns = self
            .fields
            .into_iter()
            .map(|(name, _, sent)| v1::Column { name: name.to_string(), r#type: v1::FieldType::from(sent).into() });
        let measurement = self.measurement.to_string();
        (v1::ChangedRows { measurement, columns: columns.collect(), rows: encoded.into() }, count)
    }
}

/// Appends the cells of the rows from number `first` on.
fn copy_cells<'a>(values: &mut v1::Values, first: u32, cells: impl Iterator<Item = Option<ValueRef<'a>>>) {
    for (row, cell) in (first..).zip(cells) {
        match cell {
            None => values.absent.push(row),
            Some(ValueRef::F64(value)) => values.f64.push(value),
            Some(ValueRef::I64(value)) => values.i64.push(value),
            Some(ValueRef::U64(value)) => values.u64.push(value),
            Some(ValueRef::Bool(value)) => values.boolean.push(value),
            Some(ValueRef::Str(text)) => values.text.push(text.to_owned()),
        }
    }
}

fn text_bytes(field: &Field, row: usize) -> usize {
    if let Some(ValueRef::Str(text)) = field.get(row) { text.len() } else { 0 }
}
