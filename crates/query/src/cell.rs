//! One cell of an answer while it is computed: the state of an aggregate. A state takes rows and merges with the
//! states of other shards. Merging is exact, so its order never affects the result.

use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use meridian_types::{FieldType, Mutant, SeriesKey, Value};

use crate::kernels::{ExactSum, Moments, whole_mean};
use crate::rows::Values;
use crate::wire::{DecodeError, Reader, put_bytes};
use crate::{Aggregate, Column, FieldStatistics, RowStatistics, SeriesRows};

/// Describes a value column of a plan.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ValueColumn {
    /// Index into the plan's fields.
    pub(crate) field: usize,
    pub(crate) field_type: FieldType,
    /// `None` for raw values.
    pub(crate) aggregate: Option<Aggregate>,
}

/// State of one cell. The aggregate of its column decides the variant.
#[derive(Clone, Debug)]
pub(crate) enum Cell {
    /// `count`.
    Count(u64),
    /// `sum` and `mean` of integers. 2^63 values of 2^64 fit.
    IntegerSum { sum: i128, count: u64 },
    /// `sum` and `mean` of floats. The count leaves out NaN.
    FloatSum { sum: ExactSum, count: u64 },
    /// Standard deviations.
    Deviation(Box<Moments>),
    /// `min` and `max`.
    Extreme(Option<Value>),
    /// `first` and `last`, and the times of these and of `min` and `max`.
    Edge(Option<Edge>),
}

/// A value, and its position in the order that `first` and `last` follow.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Edge {
    time: i64,
    key: Arc<SeriesKey>,
    value: Value,
}

impl Edge {
    /// True if the aggregate takes this value rather than `other`.
    fn is_before(&self, other: &Self, aggregate: Option<Aggregate>) -> bool {
        let by_time = (self.time, &self.key).cmp(&(other.time, &other.key));
        let order = match aggregate {
            Some(Aggregate::First | Aggregate::FirstTime) => by_time,
            Some(Aggregate::MinTime) => compare(&self.value, &other.value).then(by_time),
            Some(Aggregate::MaxTime) => compare(&other.value, &self.value).then(by_time),
            Some(Aggregate::FirstGreatest) => {
                self.time.cmp(&other.time).then(compare(&other.value, &self.value)).then(by_time)
            }
            Some(Aggregate::LastGreatest) => {
                other.time.cmp(&self.time).then(compare(&other.value, &self.value)).then(by_time)
            }
            _ => by_time.reverse(),
        };
        order == Ordering::Less
    }
}

impl ValueColumn {
    /// Returns the type of the column in the answer.
    pub(crate) fn result_type(&self) -> FieldType {
        match self.aggregate {
            _ if self.gives_time() => FieldType::I64,
            Some(Aggregate::Count) => FieldType::U64,
            Some(Aggregate::Mean | Aggregate::SampleDeviation | Aggregate::PopulationDeviation) => FieldType::F64,
            _ => self.field_type,
        }
    }

    /// True if the keys of two series decide between their values of one time. For all other aggregates, values that
    /// only their keys tell apart give the same result.
    pub(crate) fn is_decided_by_keys(&self) -> bool {
        matches!(self.aggregate, Some(Aggregate::First | Aggregate::Last))
    }

    /// True for the time of a value in place of the value.
    pub(crate) fn gives_time(&self) -> bool {
        use Aggregate::{FirstTime, LastTime, MaxTime, MinTime};
        matches!(self.aggregate, Some(FirstTime | LastTime | MinTime | MaxTime))
    }
}

/// Rows of one series in one window.
#[derive(Debug)]
pub(crate) enum WindowRows<'a> {
    Rows(&'a SeriesRows, Range<usize>),
    /// Statistics of the rows, without their values.
    Known(&'a RowStatistics),
}

impl WindowRows<'_> {
    /// True if any field has a value in any of the rows.
    pub(crate) fn has_value(&self) -> bool {
        match self {
            Self::Rows(series, rows) => series.has_value(rows.clone()),
            Self::Known(rows) => rows.columns.iter().any(Option::is_some),
        }
    }
}

/// An integer sum that does not fit its type.
#[derive(Debug)]
pub(crate) struct Overflow;

impl Cell {
    /// Returns the state before any row. Panics for a column of raw values.
    pub(crate) fn empty(kind: ValueColumn) -> Self {
        match kind.aggregate {
            None => unreachable!("raw values have no state"),
            Some(Aggregate::Count) => Self::Count(0),
            Some(Aggregate::Sum | Aggregate::Mean) if kind.field_type == FieldType::F64 => {
                Self::FloatSum { sum: ExactSum::default(), count: 0 }
            }
            Some(Aggregate::Sum | Aggregate::Mean) => Self::IntegerSum { sum: 0, count: 0 },
            Some(Aggregate::SampleDeviation | Aggregate::PopulationDeviation) => Self::Deviation(Box::default()),
            Some(Aggregate::Min | Aggregate::Max) => Self::Extreme(None),
            Some(Aggregate::First | Aggregate::Last | Aggregate::FirstTime | Aggregate::LastTime) => Self::Edge(None),
            Some(Aggregate::MinTime | Aggregate::MaxTime) => Self::Edge(None),
            Some(Aggregate::FirstGreatest | Aggregate::LastGreatest) => Self::Edge(None),
        }
    }

    /// Adds some rows of the series with this key.
    pub(crate) fn absorb(&mut self, kind: ValueColumn, key: &Arc<SeriesKey>, run: &WindowRows<'_>) {
        match run {
            WindowRows::Rows(series, rows) => self.absorb_rows(kind, key, series, rows.clone()),
            WindowRows::Known(rows) => {
                if let Some(known) = &rows.columns[kind.field] {
                    self.merge(kind, Self::of_known(kind, key, rows, known));
                }
            }
        }
    }

    /// Returns the state for rows of which only statistics are known. These must be enough for the aggregate.
    fn of_known(kind: ValueColumn, key: &Arc<SeriesKey>, rows: &RowStatistics, known: &FieldStatistics) -> Self {
        let edge = |time, value: &Value| Edge { time, key: Arc::clone(key), value: value.clone() };
        let has_numbers = known.numbers > 0;
        match (kind.aggregate, known.sum, &known.ends) {
            (Some(Aggregate::Count), ..) => Self::Count(known.count),
            (Some(Aggregate::Sum | Aggregate::Mean), Some(sum), _) => Self::IntegerSum { sum, count: known.numbers },
            (Some(Aggregate::Min), ..) => Self::Extreme(has_numbers.then(|| known.min.clone())),
            (Some(Aggregate::Max), ..) => Self::Extreme(has_numbers.then(|| known.max.clone())),
            (Some(Aggregate::First | Aggregate::FirstTime | Aggregate::FirstGreatest), _, Some((first, _))) => {
                Self::Edge(Some(edge(rows.first, first)))
            }
            (Some(Aggregate::Last | Aggregate::LastTime | Aggregate::LastGreatest), _, Some((_, last))) => {
                Self::Edge(Some(edge(rows.last, last)))
            }
            _ => unreachable!("not known is what {kind:?} takes: {known:?}"),
        }
    }

    /// Adds the values of some rows.
    fn absorb_rows(&mut self, kind: ValueColumn, key: &Arc<SeriesKey>, series: &SeriesRows, rows: Range<usize>) {
        let Some(column) = &series.columns[kind.field] else { return };
        match (&mut *self, column) {
            (Self::Count(count), column) => {
                let twice = Mutant::CountTwice.is_planted() && rows.len() > 1;
                *count += column.count(rows) + u64::from(twice);
            }
            (Self::IntegerSum { sum, count }, Column::I64(values)) => add_whole(sum, count, values, rows),
            (Self::IntegerSum { sum, count }, Column::U64(values)) => add_whole(sum, count, values, rows),
            (Self::FloatSum { sum, count }, Column::F64(values)) => {
                values.fold(rows, (), |(), value| {
                    if !value.is_nan() {
                        sum.add(*value);
                        *count += 1;
                    }
                });
            }
            (Self::Deviation(moments), Column::F64(values)) => add_moments(moments, values, rows, |value| value),
            (Self::Deviation(moments), Column::I64(values)) => add_moments(moments, values, rows, |value| value as f64),
            (Self::Deviation(moments), Column::U64(values)) => add_moments(moments, values, rows, |value| value as f64),
            (Self::Extreme(_), column) => self.merge(kind, Self::Extreme(extreme(kind, column, rows))),
            (Self::Edge(_), column) => {
                let mut rows = rows;
                let found = |row: &usize| column.has_number(*row);
                let row = match kind.aggregate {
                    Some(Aggregate::First | Aggregate::FirstTime | Aggregate::FirstGreatest) => rows.find(found),
                    Some(Aggregate::MinTime | Aggregate::MaxTime) => {
                        let best = extreme(kind, column, rows.clone());
                        rows.find(|row| column.value(*row).is_some_and(|value| best.as_ref() == Some(&value)))
                    }
                    _ => rows.rfind(found),
                };
                let edge = row.and_then(|row| {
                    Some(Edge { time: series.times[row], key: Arc::clone(key), value: column.value(row)? })
                });
                self.merge(kind, Self::Edge(edge));
            }
            (cell, column) => unreachable!("a plan was built with {kind:?}: {cell:?} of {column:?}"),
        }
    }

    /// Adds everything that `other` has taken. Both must be of the same kind.
    pub(crate) fn merge(&mut self, kind: ValueColumn, other: Self) {
        match (self, other) {
            // Saturating, because a peer can send anything. True counts and sums stay far below.
            (Self::Count(mine), Self::Count(other)) => *mine = mine.saturating_add(other),
            (Self::IntegerSum { sum, count }, Self::IntegerSum { sum: more, count: other }) => {
                *sum = sum.saturating_add(more);
                *count = count.saturating_add(other);
            }
            (Self::FloatSum { sum, count }, Self::FloatSum { sum: more, count: other }) => {
                sum.merge(more);
                *count = count.saturating_add(other);
            }
            (Self::Deviation(mine), Self::Deviation(other)) => mine.join(*other),
            (Self::Extreme(mine), Self::Extreme(Some(other))) => {
                let better = if kind.aggregate == Some(Aggregate::Min) { Ordering::Less } else { Ordering::Greater };
                if mine.as_ref().is_none_or(|mine| compare(&other, mine) == better) {
                    *mine = Some(other);
                }
            }
            (Self::Edge(mine), Self::Edge(Some(other))) => {
                if mine.as_ref().is_none_or(|mine| other.is_before(mine, kind.aggregate)) {
                    *mine = Some(other);
                }
            }
            (Self::Extreme(_), Self::Extreme(None)) | (Self::Edge(_), Self::Edge(None)) => {}
            (mine, other) => unreachable!("cells of one column are of one kind, {kind:?}: {mine:?}, {other:?}"),
        }
    }

    /// Adds this as cell `number` to a window whose cells come in order, from one shard after the other.
    pub(crate) fn merge_into(self, cells: &mut Vec<Self>, number: usize, kinds: &[ValueColumn]) {
        match cells.get_mut(number) {
            Some(cell) => cell.merge(kinds[number], self),
            None => cells.push(self),
        }
    }

    /// Returns the value that users see.
    pub(crate) fn finish(self, kind: ValueColumn) -> Result<Option<Value>, Overflow> {
        let mean = kind.aggregate == Some(Aggregate::Mean);
        Ok(match self {
            Self::Extreme(value) => value,
            Self::Deviation(moments) if moments.count() == 0 => None,
            Self::Deviation(moments) if kind.aggregate == Some(Aggregate::SampleDeviation) => {
                Some(Value::F64(moments.sample_variance().sqrt()))
            }
            Self::Deviation(moments) => Some(Value::F64(moments.variance().sqrt())),
            Self::Edge(edge) if kind.gives_time() => edge.map(|edge| Value::I64(edge.time)),
            Self::Edge(edge) => edge.map(|edge| edge.value),
            Self::Count(count) => Some(Value::U64(count)),
            Self::IntegerSum { count: 0, .. } | Self::FloatSum { count: 0, .. } => None,
            Self::FloatSum { sum, count } => Some(Value::F64(sum.divided_by(if mean { count } else { 1 }))),
            Self::IntegerSum { sum, count } if mean => Some(Value::F64(whole_mean(sum, count))),
            Self::IntegerSum { sum, .. } if kind.field_type == FieldType::U64 => {
                Some(Value::U64(u64::try_from(sum).map_err(|_| Overflow)?))
            }
            Self::IntegerSum { sum, .. } => Some(Value::I64(i64::try_from(sum).map_err(|_| Overflow)?)),
        })
    }

    /// Returns an upper bound on the bytes that [`Cell::put`] appends and adds to the table of keys.
    pub(crate) fn encoded_len(&self) -> usize {
        let value_len = |value: &Value| if let Value::Str(text) = value { 4 + text.len() } else { 8 };
        match self {
            Self::Extreme(value) => 1 + value.as_ref().map_or(0, value_len),
            Self::Count(_) => 8,
            Self::Deviation(moments) => moments.encoded_len(),
            Self::IntegerSum { .. } => 24,
            Self::FloatSum { sum, .. } => 8 + sum.encoded_len(),
            Self::Edge(edge) => {
                1 + edge.as_ref().map_or(0, |e| 8 + 4 + value_len(&e.value) + 4 + e.key.as_bytes().len())
            }
        }
    }

    /// Appends the state for [`Cell::take`]. `number` returns the index of a key in the batch.
    pub(crate) fn put(&self, out: &mut Vec<u8>, mut number: impl FnMut(&Arc<SeriesKey>) -> u32) {
        match self {
            Self::Extreme(value) => {
                out.push(value.is_some().into());
                value.iter().for_each(|value| put_value(out, value));
            }
            Self::Deviation(moments) => moments.put(out),
            Self::Count(count) => out.extend_from_slice(&count.to_le_bytes()),
            Self::IntegerSum { sum, count } => {
                out.extend_from_slice(&sum.to_le_bytes());
                out.extend_from_slice(&count.to_le_bytes());
            }
            Self::FloatSum { sum, count } => {
                sum.put(out);
                out.extend_from_slice(&count.to_le_bytes());
            }
            Self::Edge(edge) => {
                out.push(edge.is_some().into());
                if let Some(edge) = edge {
                    out.extend_from_slice(&edge.time.to_le_bytes());
                    out.extend_from_slice(&number(&edge.key).to_le_bytes());
                    put_value(out, &edge.value);
                }
            }
        }
    }

    /// Reads a cell of this kind that [`Cell::put`] wrote. `keys` are those of the batch.
    pub(crate) fn take(
        kind: ValueColumn,
        reader: &mut Reader<'_>,
        keys: &[Arc<SeriesKey>],
    ) -> Result<Self, DecodeError> {
        const WHAT: &str = "an aggregate";
        Ok(match Self::empty(kind) {
            Self::Extreme(_) => Self::Extreme(take_optional(kind.field_type, reader)?),
            Self::Deviation(_) => Self::Deviation(Box::new(Moments::take(reader)?)),
            Self::Count(_) => Self::Count(reader.u64(WHAT)?),
            Self::IntegerSum { .. } => Self::IntegerSum { sum: reader.i128(WHAT)?, count: reader.u64(WHAT)? },
            Self::FloatSum { .. } => Self::FloatSum { sum: ExactSum::take(reader)?, count: reader.u64(WHAT)? },
            Self::Edge(_) if !reader.flag(WHAT)? => Self::Edge(None),
            Self::Edge(_) => {
                let (time, key) = (reader.i64(WHAT)?, reader.u32(WHAT)? as usize);
                let key = Arc::clone(reader.check(keys.get(key), WHAT)?);
                Self::Edge(Some(Edge { time, key, value: take_value(kind.field_type, reader)? }))
            }
        })
    }
}

fn add_whole<T: Copy + Into<i128>>(sum: &mut i128, count: &mut u64, values: &Values<T>, rows: Range<usize>) {
    *count += values.count(rows.clone()) as u64;
    *sum = values.fold(rows, *sum, |sum, value| sum + (*value).into());
}

fn add_moments<T: Copy>(moments: &mut Moments, values: &Values<T>, rows: Range<usize>, float: impl Fn(T) -> f64) {
    values.fold(rows, (), |(), value| {
        if !float(*value).is_nan() {
            moments.add(float(*value), true);
        }
    });
}

/// Returns the least or the greatest number in these rows.
fn extreme(kind: ValueColumn, column: &Column, rows: Range<usize>) -> Option<Value> {
    let least = matches!(kind.aggregate, Some(Aggregate::Min | Aggregate::MinTime));
    match column {
        Column::F64(values) => {
            let better = if least { Ordering::Less } else { Ordering::Greater };
            let best = values.fold(rows, None, |best: Option<f64>, value| match best {
                _ if value.is_nan() => best,
                Some(best) if value.total_cmp(&best) != better => Some(best),
                _ => Some(*value),
            });
            best.map(Value::F64)
        }
        Column::I64(values) => whole_extreme(least, values, rows, i64::MIN, i64::MAX).map(Value::I64),
        Column::U64(values) => whole_extreme(least, values, rows, u64::MIN, u64::MAX).map(Value::U64),
        Column::Bool(_) | Column::Str(_) => None,
    }
}

/// Same for integers of a type that reaches from `first` to `last`.
fn whole_extreme<T: Copy + Ord>(least: bool, values: &Values<T>, rows: Range<usize>, first: T, last: T) -> Option<T> {
    let best = |rows| match least {
        true => values.fold(rows, last, |best, value| best.min(*value)),
        false => values.fold(rows, first, |best, value| best.max(*value)),
    };
    (values.count(rows.clone()) > 0).then(|| best(rows))
}

/// Compares two values of the same type.
fn compare(a: &Value, b: &Value) -> Ordering {
    match (a, b) {
        (Value::F64(a), Value::F64(b)) => a.total_cmp(b),
        (Value::I64(a), Value::I64(b)) => a.cmp(b),
        (Value::U64(a), Value::U64(b)) => a.cmp(b),
        (Value::Bool(a), Value::Bool(b)) => a.cmp(b),
        (Value::Str(a), Value::Str(b)) => a.cmp(b),
        _ => Ordering::Equal,
    }
}

pub(crate) fn put_value(out: &mut Vec<u8>, value: &Value) {
    match value {
        Value::F64(v) => out.extend_from_slice(&v.to_le_bytes()),
        Value::I64(v) => out.extend_from_slice(&v.to_le_bytes()),
        Value::U64(v) => out.extend_from_slice(&v.to_le_bytes()),
        Value::Bool(v) => out.push((*v).into()),
        Value::Str(v) => put_bytes(out, v.as_bytes()),
    }
}

#[inline(always)]
pub(crate) fn take_value(field_type: FieldType, reader: &mut Reader<'_>) -> Result<Value, DecodeError> {
    const WHAT: &str = "a value";
    Ok(match field_type {
        FieldType::F64 => Value::F64(reader.f64(WHAT)?),
        FieldType::I64 => Value::I64(reader.i64(WHAT)?),
        FieldType::U64 => Value::U64(reader.u64(WHAT)?),
        FieldType::Bool => Value::Bool(reader.flag(WHAT)?),
        FieldType::Str => Value::Str(reader.str(WHAT)?.to_owned()),
    })
}

#[inline(always)]
pub(crate) fn take_optional(field_type: FieldType, reader: &mut Reader<'_>) -> Result<Option<Value>, DecodeError> {
    if reader.flag("a value")? { Ok(Some(take_value(field_type, reader)?)) } else { Ok(None) }
}
