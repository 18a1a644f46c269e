//! The reference database: it keeps all rows in a sorted map, and looks at each of them for every answer.

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::{FieldType, SeriesKey, Timestamp, Value, metrics};

use crate::data::{Delete, Row, Step};
use crate::number;
use crate::question::{Aggregate, Compare, Question, ValueTest};

/// Content of one database.
#[derive(Clone, Default, Debug)]
pub struct Database {
    /// Values of each row by field. Rows are keyed by measurement, series and time.
    rows: BTreeMap<(String, SeriesKey, i64), BTreeMap<String, Value>>,
    /// Rows before it are gone, even if they are written later.
    cutoff: Option<Timestamp>,
}

/// One row of an answer.
#[derive(Clone, PartialEq, Debug)]
pub struct AnswerRow {
    /// Time of the row, or start of its window.
    pub time: i64,
    /// All tags of the series, or those of the group, empty where the series have none.
    pub tags: Vec<(String, String)>,
    /// One value for each field, or for each aggregate of each field.
    pub values: Vec<Option<Value>>,
}

/// Error: a sum in the answer does not fit its type. Holds the name of the column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Overflow(pub String);

/// A row that a question asks about.
struct Found<'a> {
    time: i64,
    key: &'a SeriesKey,
    values: &'a BTreeMap<String, Value>,
}

impl Database {
    /// Applies one request.
    pub fn apply(&mut self, step: &Step) {
        match step {
            Step::Write(rows) => rows.iter().for_each(|row| self.write(row)),
            Step::Delete(delete) => self.delete(delete),
        }
    }

    /// Writes a row. The new values replace those of the same fields.
    pub fn write(&mut self, row: &Row) {
        let place = (row.measurement.clone(), row.key.clone(), row.time);
        self.rows.entry(place).or_default().extend(row.fields.iter().cloned());
    }

    /// Deletes rows.
    pub fn delete(&mut self, delete: &Delete) {
        self.rows.retain(|(measurement, key, time), _| {
            let is_covered = delete.measurement.as_ref().is_none_or(|only| only == measurement)
                && delete.tags.iter().all(|test| test.matches(key))
                && (delete.range.start().nanos()..delete.range.end().nanos()).contains(time);
            !is_covered
        });
    }

    /// Removes the rows before `cutoff`, now and in future.
    pub fn cut_off(&mut self, cutoff: Timestamp) {
        self.cutoff = self.cutoff.max(Some(cutoff));
    }

    /// Removes all samples of a metric's series but the first of each interval, unless they are deltas. An interval
    /// that begins before `cutoff` keeps none. `start_of` gives the start of the interval of a time.
    pub fn thin(&mut self, start_of: impl Fn(i64) -> i64, cutoff: Option<Timestamp>) {
        let mut taken = BTreeSet::new();
        self.rows.retain(|(measurement, key, time), _| {
            let is_whole = cutoff.is_none_or(|cutoff| start_of(*time) >= cutoff.nanos());
            let is_thinned = measurement == metrics::MEASUREMENT && key.tag(metrics::TEMPORALITY_TAG) != metrics::DELTA;
            !is_thinned || is_whole && taken.insert((key.clone(), start_of(*time)))
        });
    }

    /// Returns all rows, also those before the cutoff.
    pub fn stored_rows(&self) -> impl Iterator<Item = Row> {
        self.rows.iter().map(|((measurement, key, time), values)| Row {
            measurement: measurement.clone(),
            key: key.clone(),
            time: *time,
            fields: values.clone().into_iter().collect(),
        })
    }

    /// Returns the number of rows.
    pub fn rows(&self) -> usize {
        self.rows.len()
    }

    /// True if there is a row of the measurement.
    pub fn has_measurement(&self, measurement: &str) -> bool {
        self.rows.keys().any(|(name, ..)| name == measurement)
    }

    /// True if a row of the measurement has this tag.
    pub fn has_tag(&self, measurement: &str, tag: &str) -> bool {
        self.rows.keys().any(|(name, key, _)| name == measurement && !key.tag(tag).is_empty())
    }

    /// True if a row of the measurement has this field.
    pub fn has_field(&self, measurement: &str, field: &str) -> bool {
        self.rows.iter().any(|((name, ..), values)| name == measurement && values.contains_key(field))
    }

    /// Returns the answer to a question.
    pub fn answer(&self, question: &Question) -> Result<Vec<AnswerRow>, Overflow> {
        let found = self.found(question);
        // A raw row stands alone; with aggregates, all rows of a window stand together. The keys sort in the answer's
        // order.
        let mut lines: BTreeMap<_, Vec<&Found<'_>>> = BTreeMap::new();
        for row in &found {
            let group: Vec<&str> = question.group_by.iter().map(|tag| row.key.tag(tag)).collect();
            let is_raw = question.aggregates.is_empty();
            let time = if is_raw { row.time } else { label(question, row.time) };
            let order = if question.descending { -time } else { time };
            lines.entry((group, order, is_raw.then_some(row.key))).or_default().push(row);
        }
        let mut answer = Vec::new();
        let mut taken: BTreeMap<Vec<&str>, u64> = BTreeMap::new();
        for ((group, order, key), rows) in lines {
            let of_group = taken.entry(group.clone()).or_default();
            if question.group_limit.is_some_and(|limit| *of_group >= limit) {
                continue;
            }
            if question.limit.is_some_and(|limit| answer.len() as u64 >= limit) {
                break;
            }
            *of_group += 1;
            let pair = |(tag, value): (&str, &str)| (tag.to_owned(), value.to_owned());
            answer.push(AnswerRow {
                time: if question.descending { -order } else { order },
                tags: match key {
                    Some(key) => key.tags().map(pair).collect(),
                    None => question.group_by.iter().map(String::as_str).zip(group).map(pair).collect(),
                },
                values: values(question, &rows)?,
            });
        }
        Ok(answer)
    }

    /// Returns the rows that the question asks about, in the order of time and, within one time, of series.
    fn found(&self, question: &Question) -> Vec<Found<'_>> {
        let mut found: Vec<Found<'_>> = Vec::new();
        for ((measurement, key, time), values) in &self.rows {
            let is_found = *measurement == question.measurement
                && (question.range.start().nanos()..question.range.end().nanos()).contains(time)
                && self.cutoff.is_none_or(|cutoff| *time >= cutoff.nanos())
                && question.tags.iter().all(|test| test.matches(key))
                && question.values.iter().all(|test| holds(test, values.get(&test.field)))
                && question.fields.iter().any(|(field, _)| values.contains_key(field));
            if is_found {
                found.push(Found { time: *time, key, values });
            }
        }
        found.sort_by_key(|row| (row.time, row.key));
        found
    }
}

/// Returns the start of the window that contains a time.
fn label(question: &Question, time: i64) -> i64 {
    let Some(window) = question.window else { return question.range.start().nanos() };
    let since = (i128::from(time) - i128::from(window.offset)).rem_euclid(window.every.into());
    let start = i128::from(time) - since;
    i64::try_from(start).unwrap_or(i64::MIN).max(Timestamp::MIN.nanos())
}

/// True if a value fulfils a condition. A missing value fulfils none.
fn holds(test: &ValueTest, value: Option<&Value>) -> bool {
    let Some(value) = value else { return false };
    let order = number::order(value, &test.value);
    match test.compare {
        Compare::Less => order.is_some_and(|order| order.is_lt()),
        Compare::AtMost => order.is_some_and(|order| order.is_le()),
        Compare::Greater => order.is_some_and(|order| order.is_gt()),
        Compare::AtLeast => order.is_some_and(|order| order.is_ge()),
        Compare::Equal => order.is_some_and(|order| order.is_eq()),
        Compare::Unequal => order.is_none_or(|order| order.is_ne()),
    }
}

/// Returns the values of one row of the answer.
fn values(question: &Question, rows: &[&Found<'_>]) -> Result<Vec<Option<Value>>, Overflow> {
    let mut columns = Vec::new();
    for (field, field_type) in &question.fields {
        let values: Vec<&Value> = rows.iter().filter_map(|row| row.values.get(field)).collect();
        if question.aggregates.is_empty() {
            columns.push(values.first().copied().cloned());
        }
        for aggregate in &question.aggregates {
            let made = made(*aggregate, *field_type, &values);
            columns.push(made.ok_or_else(|| Overflow(format!("{}({field})", aggregate.name())))?);
        }
    }
    Ok(columns)
}

/// Computes an aggregate of values in the order of time. Returns `None` if it does not fit its type.
fn made(aggregate: Aggregate, field_type: FieldType, values: &[&Value]) -> Option<Option<Value>> {
    let is_number = |value: &&&Value| !matches!(value, Value::F64(v) if v.is_nan());
    let numbers: Vec<&Value> = values.iter().filter(is_number).copied().collect();
    if aggregate == Aggregate::Count {
        return Some(Some(Value::U64(values.len() as u64)));
    }
    if numbers.is_empty() {
        return Some(None);
    }
    // Unlike conditions, `min` and `max` distinguish -0.0 from 0.0.
    let order = |a: &&&Value, b: &&&Value| match (a, b) {
        (Value::F64(a), Value::F64(b)) => a.total_cmp(b),
        _ => number::order(a, b).expect("whole numbers have an order"),
    };
    Some(match (aggregate, field_type) {
        (Aggregate::First, _) => numbers.first().copied().cloned(),
        (Aggregate::Last, _) => numbers.last().copied().cloned(),
        (Aggregate::Min, _) => numbers.iter().min_by(order).map(|value| Value::clone(value)),
        (Aggregate::Max, _) => numbers.iter().max_by(order).map(|value| Value::clone(value)),
        (Aggregate::Sum, FieldType::F64) => Some(Value::F64(number::float_sum_over(&numbers, 1))),
        (Aggregate::Sum, FieldType::I64) => Some(Value::I64(i64::try_from(number::sum(&numbers)).ok()?)),
        (Aggregate::Sum, _) => Some(Value::U64(u64::try_from(number::sum(&numbers)).ok()?)),
        (_, FieldType::F64) => Some(Value::F64(number::float_sum_over(&numbers, numbers.len()))),
        _ => Some(Value::F64(number::mean(&numbers))),
    })
}

/// Replaces every NaN in sums and means by the same one: the sign of the NaN that infinities add up to depends on the
/// processor.
pub fn with_plain_nan(question: &Question, mut rows: Vec<AnswerRow>) -> Vec<AnswerRow> {
    let columns = question.aggregates.len();
    for row in &mut rows {
        for (at, value) in row.values.iter_mut().enumerate() {
            let is_added = columns > 0 && matches!(question.aggregates[at % columns], Aggregate::Sum | Aggregate::Mean);
            if is_added && matches!(value, Some(Value::F64(v)) if v.is_nan()) {
                *value = Some(Value::F64(f64::NAN));
            }
        }
    }
    rows
}

#[cfg(test)]
mod tests;
