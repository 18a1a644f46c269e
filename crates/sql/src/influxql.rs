//! Makes one table of an answer of InfluxQL, as InfluxDB 3 has it: the measurement, the time, the tags of the groups,
//! and the columns. Reads the MessagePack that `crates/influxql` writes, because that keeps the types.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions, new_null_array};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::{Result, ScalarValue};

use crate::error::unsupported;
use crate::link::unexpected;
use crate::table::place_of;

const MEASUREMENT_COLUMN: &str = "iox::measurement";

/// A value of MessagePack.
#[derive(Debug)]
enum Packed {
    One(ScalarValue),
    List(Vec<Self>),
    Map(Vec<(String, Self)>),
}

#[derive(Default)]
struct Columns {
    names: Vec<String>,
    values: Vec<Vec<ScalarValue>>,
    rows: usize,
}

pub(crate) fn to_table(mut documents: &[u8]) -> Result<RecordBatch> {
    let mut columns = Columns::default();
    while !documents.is_empty() {
        for result in Packed::read(&mut documents).ok_or_else(unexpected)?.list("results") {
            if result.get("statement_id").is_some_and(|id| id.text() != "0") {
                return Err(unsupported("the text has several statements: send one at a time, or use /query"));
            }
            result.list("series").iter().for_each(|series| columns.add(series));
        }
    }
    let arrays = columns.values.into_iter().map(|values| to_array(values, columns.rows)).collect::<Result<Vec<_>>>()?;
    let fields =
        columns.names.iter().zip(&arrays).map(|(name, array)| Field::new(name, array.data_type().clone(), true));
    let (schema, options) =
        (Schema::new(fields.collect::<Vec<_>>()), RecordBatchOptions::new().with_row_count(Some(columns.rows)));
    Ok(RecordBatch::try_new_with_options(Arc::new(schema), arrays, &options)?)
}

impl Columns {
    fn add(&mut self, series: &Packed) {
        let mut constants = Vec::from_iter(series.get("name").map(|name| (self.place(MEASUREMENT_COLUMN), name)));
        let names: Vec<String> = series.list("columns").iter().map(Packed::text).collect();
        names.first().filter(|first| *first == "time").map(|time| self.place(time));
        if let Some(Packed::Map(tags)) = series.get("tags") {
            let tags = tags.iter().map(|(name, value)| (self.place(name), value));
            constants.extend(tags.filter(|(_, value)| !value.text().is_empty()));
        }
        let places: Vec<usize> = names.iter().map(|name| self.place(name)).collect();
        for row in series.list("values") {
            let Packed::List(row) = row else { continue };
            for (place, value) in constants.iter().copied().chain(places.iter().copied().zip(row)) {
                self.values[place].resize(self.rows, ScalarValue::Null);
                self.values[place].push(if let Packed::One(value) = value { value.clone() } else { ScalarValue::Null });
            }
            self.rows += 1;
        }
    }

    fn place(&mut self, name: &str) -> usize {
        let place = place_of(&mut self.names, name.to_owned());
        self.values.resize(self.names.len(), Vec::new());
        place
    }
}

/// Measurements may differ in the type of a column. Numbers then become floats, and anything else text.
fn to_array(mut values: Vec<ScalarValue>, rows: usize) -> Result<ArrayRef> {
    values.resize(rows, ScalarValue::Null);
    let types = values.iter().map(ScalarValue::data_type).filter(|one| !one.is_null());
    let common = types.reduce(|a, b| match (a, b) {
        (a, b) if a == b => a,
        // MessagePack has small numbers without their sign.
        (a, b) if a.is_integer() && b.is_integer() => DataType::UInt64,
        (a, b) if a.is_numeric() && b.is_numeric() => DataType::Float64,
        _ => DataType::Utf8,
    });
    let Some(common) = common else { return Ok(new_null_array(&DataType::Float64, rows)) };
    let values =
        values.into_iter().map(|value| if value.data_type() == common { Ok(value) } else { value.cast_to(&common) });
    ScalarValue::iter_to_array(values.collect::<Result<Vec<_>>>()?)
}

impl Packed {
    fn read(bytes: &mut &[u8]) -> Option<Self> {
        let number = |bytes: &mut &[u8], size: usize| {
            Some(bytes.split_off(..size)?.iter().fold(0, |all, byte| all << 8 | u64::from(*byte)))
        };
        let marker = *bytes.split_off_first()?;
        let length = match marker {
            0x80..=0x9f => u64::from(marker & 0x0f),
            0xa0..=0xbf => u64::from(marker & 0x1f),
            0xd9..=0xdb => number(bytes, 1 << (marker - 0xd9))?,
            0xdc..=0xdf => number(bytes, 2 << (marker & 1))?,
            _ => 0,
        };
        Some(Self::One(match marker {
            0x80..=0x8f | 0xde | 0xdf => {
                return (0..length)
                    .map(|_| Some((Self::read(bytes)?.text(), Self::read(bytes)?)))
                    .collect::<Option<_>>()
                    .map(Self::Map);
            }
            0x90..=0x9f | 0xdc | 0xdd => {
                return (0..length).map(|_| Self::read(bytes)).collect::<Option<_>>().map(Self::List);
            }
            0xa0..=0xbf | 0xd9..=0xdb => str::from_utf8(bytes.split_off(..length as usize)?).ok()?.into(),
            0x00..=0x7f | 0xe0..=0xff => i64::from(marker.cast_signed()).into(),
            0xc2 | 0xc3 => (marker == 0xc3).into(),
            0xcb => f64::from_bits(number(bytes, 8)?).into(),
            0xcc..=0xcf => number(bytes, 1 << (marker - 0xcc))?.into(),
            0xd0..=0xd3 => {
                let unused_bits = 64 - (8 << (marker - 0xd0));
                ((number(bytes, 1 << (marker - 0xd0))? << unused_bits).cast_signed() >> unused_bits).into()
            }
            0xc7 => {
                let (_, seconds, nanos) = (number(bytes, 2)?, number(bytes, 8)?.cast_signed(), number(bytes, 4)?);
                let time = i64::try_from(i128::from(seconds) * 1_000_000_000 + i128::from(nanos)).ok();
                ScalarValue::TimestampNanosecond(time, Some("UTC".into()))
            }
            _ => ScalarValue::Null,
        }))
    }

    fn get(&self, key: &str) -> Option<&Self> {
        let Self::Map(entries) = self else { return None };
        entries.iter().find(|(name, _)| name == key).map(|(_, value)| value)
    }

    fn list(&self, key: &str) -> &[Self] {
        if let Some(Self::List(items)) = self.get(key) { items } else { &[] }
    }

    fn text(&self) -> String {
        if let Self::One(value) = self { value.to_string() } else { String::new() }
    }
}
