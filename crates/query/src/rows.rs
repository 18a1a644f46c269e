//! Rows as the engine returns them: one series at a time, with one column for each field. There is never more than one
//! series in memory.

use std::ops::Range;
use std::sync::Arc;

use meridian_types::metrics::is_marker;
use meridian_types::{FieldType, SeriesKey, Value};

use crate::RowStatistics;

macro_rules! each {
    ($column:expr, $values:ident => $do:expr) => {
        match $column {
            Column::F64($values) => $do,
            Column::I64($values) => $do,
            Column::U64($values) => $do,
            Column::Bool($values) => $do,
            Column::Str($values) => $do,
        }
    };
}

/// Makes a column of a field type. `$values` is a macro that gives the values, for the name of the variant.
macro_rules! column_of_type {
    ($field_type:expr, $values:ident) => {
        match $field_type {
            FieldType::F64 => Column::F64($values!(F64)),
            FieldType::I64 => Column::I64($values!(I64)),
            FieldType::U64 => Column::U64($values!(U64)),
            FieldType::Bool => Column::Bool($values!(Bool)),
            FieldType::Str => Column::Str($values!(Str)),
        }
    };
}
pub(crate) use column_of_type;

/// Rows of one series inside a plan's range: sorted by time, one row a timestamp.
#[derive(Clone, PartialEq, Debug)]
pub struct SeriesRows {
    /// Key of the series.
    pub key: SeriesKey,
    /// Time of each row in nanoseconds, strictly ascending, inside the plan's range.
    pub times: Vec<i64>,
    /// One column for each of [`crate::Plan::read_fields`], as long as `times` and of the field's type. `None` if no
    /// row has a value of that field.
    pub columns: Vec<Option<Column>>,
    /// Other rows, given by their statistics only. Used for aggregates without conditions, if the statistics are enough
    /// for all of them. Each item lies inside one window, and no other row lies between its first and last time or at
    /// one of them.
    pub known: Vec<RowStatistics>,
}

impl SeriesRows {
    /// Removes the markers of stale series and of histograms, and the rows that have no other value.
    pub fn drop_stale_markers(&mut self) {
        let mut has_dropped = false;
        for column in &mut self.columns {
            // Without an early exit, the search is vectorized.
            if let Some(Column::F64(floats)) = column
                && floats.values.iter().fold(false, |found, value| found | is_marker(*value))
            {
                *floats = (0..floats.len()).map(|row| floats.get(row).copied().filter(|v| !is_marker(*v))).collect();
                column.take_if(|column| !column.has_any(0..column.len()));
                has_dropped = true;
            }
        }
        if has_dropped {
            let kept: Vec<bool> = (0..self.times.len()).map(|row| self.has_value(row..row + 1)).collect();
            self.keep(&kept);
        }
    }

    /// True if any field has a value in any of these rows.
    pub(crate) fn has_value(&self, rows: Range<usize>) -> bool {
        self.columns.iter().flatten().any(|column| column.has_any(rows.clone()))
    }

    /// Keeps only the rows marked in `kept`, and frees the memory of the others.
    pub(crate) fn keep(&mut self, kept: &[bool]) {
        if kept.iter().all(|kept| *kept) {
            return;
        }
        keep(&mut self.times, kept);
        self.columns.iter_mut().flatten().for_each(|column| each!(column, values => values.keep(kept)));
    }

    /// Panics unless the rows keep the engine's contract, so that later code can rely on it. `read` are the fields of
    /// the columns.
    pub(crate) fn assert_fits(&self, read: &[(String, FieldType)]) {
        let columns = std::iter::once(self.columns.len()).chain(self.known.iter().map(|rows| rows.columns.len()));
        for columns in columns {
            assert_eq!(columns, read.len(), "series {:?} has a column for each field", self.key);
        }
        for (column, (name, field_type)) in self.columns.iter().zip(read) {
            let Some(column) = column else { continue };
            assert_eq!(column.len(), self.times.len(), "series {:?}, field {name:?}: one value a row", self.key);
            assert_eq!(column.field_type(), *field_type, "series {:?}, field {name:?}: of its type", self.key);
        }
    }
}

/// Values of one field, at most one a row.
#[derive(Clone, PartialEq, Debug)]
pub enum Column {
    /// Of type float.
    F64(Values<f64>),
    /// Of type integer.
    I64(Values<i64>),
    /// Of type unsigned.
    U64(Values<u64>),
    /// Of type boolean.
    Bool(Values<bool>),
    /// Of type string.
    Str(Values<Arc<str>>),
}

impl Column {
    /// Returns the number of rows.
    pub fn len(&self) -> usize {
        each!(self, values => values.len())
    }

    /// True if there are no rows.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the type of the values.
    pub fn field_type(&self) -> FieldType {
        match self {
            Self::F64(_) => FieldType::F64,
            Self::I64(_) => FieldType::I64,
            Self::U64(_) => FieldType::U64,
            Self::Bool(_) => FieldType::Bool,
            Self::Str(_) => FieldType::Str,
        }
    }

    /// Returns the value of a row; `row` must be below [`Column::len`].
    pub fn value(&self, row: usize) -> Option<Value> {
        match self {
            Self::F64(values) => values.get(row).copied().map(Value::F64),
            Self::I64(values) => values.get(row).copied().map(Value::I64),
            Self::U64(values) => values.get(row).copied().map(Value::U64),
            Self::Bool(values) => values.get(row).copied().map(Value::Bool),
            Self::Str(values) => values.get(row).map(|text| Value::Str((**text).to_owned())),
        }
    }

    /// True if the row has a value.
    pub(crate) fn has(&self, row: usize) -> bool {
        each!(self, values => values.has(row))
    }

    /// True if one of these rows has a value.
    pub(crate) fn has_any(&self, rows: Range<usize>) -> bool {
        each!(self, values => values.count(rows) > 0)
    }

    /// True if the row has a value that is not NaN.
    pub(crate) fn has_number(&self, row: usize) -> bool {
        if let Self::F64(values) = self { values.get(row).is_some_and(|v| !v.is_nan()) } else { self.has(row) }
    }

    /// True if some row has a value that is not NaN, so that `first` and `last` can take it.
    pub fn has_numbers(&self) -> bool {
        (0..self.len()).any(|row| self.has_number(row))
    }

    /// Returns the number of values in these rows, NaN included.
    pub(crate) fn count(&self, rows: Range<usize>) -> u64 {
        each!(self, values => values.count(rows) as u64)
    }

    /// Returns the bytes of a row's text; zero for other types.
    pub(crate) fn text_bytes(&self, row: usize) -> usize {
        if let Self::Str(values) = self { values.get(row).map_or(0, |text| text.len()) } else { 0 }
    }

    /// Keeps only these rows, and frees the memory of the others.
    pub(crate) fn retain(&mut self, rows: Range<usize>) {
        each!(self, values => values.retain(rows));
    }
}

/// Values of one type, at most one a row. Most columns have a value in every row, and then take no memory besides the
/// values.
#[derive(Clone, Debug)]
pub struct Values<T> {
    /// One value a row, without meaning where the row has none.
    values: Vec<T>,
    /// True for each row that has a value. `None` if all rows have one.
    present: Option<Vec<bool>>,
}

impl<T> Values<T> {
    /// Makes a column with a value in each row.
    pub fn dense(values: Vec<T>) -> Self {
        Self { values, present: None }
    }

    /// Returns the number of rows.
    pub fn len(&self) -> usize {
        self.values.len()
    }

    /// True if there are no rows.
    pub fn is_empty(&self) -> bool {
        self.values.is_empty()
    }

    /// Returns the value of a row; `row` must be below [`Values::len`].
    pub fn get(&self, row: usize) -> Option<&T> {
        self.has(row).then(|| &self.values[row])
    }

    /// Returns the values, if each row has one.
    pub fn as_dense(&self) -> Option<&[T]> {
        self.present.is_none().then_some(&self.values)
    }

    /// Returns the values that exist, in row order.
    pub fn iter(&self) -> impl Iterator<Item = &T> {
        (0..self.len()).filter_map(|row| self.get(row))
    }

    /// True if the row has a value.
    pub(crate) fn has(&self, row: usize) -> bool {
        self.present.as_ref().is_none_or(|present| present[row])
    }

    /// Returns the number of these rows that have a value.
    pub(crate) fn count(&self, rows: Range<usize>) -> usize {
        self.present.as_ref().map_or(rows.len(), |present| present[rows].iter().filter(|is| **is).count())
    }

    /// Folds the values of these rows. Columns without gaps have a loop of their own, inside of which nothing is looked
    /// up.
    pub(crate) fn fold<A>(&self, rows: Range<usize>, begin: A, mut take: impl FnMut(A, &T) -> A) -> A {
        let values = &self.values[rows.clone()];
        match &self.present {
            None => values.iter().fold(begin, take),
            Some(present) => {
                let there = values.iter().zip(&present[rows]).filter(|(_, is)| **is);
                there.fold(begin, |folded, (value, _)| take(folded, value))
            }
        }
    }

    /// Removes the rows from `kept` that have no value, or whose value does not pass `holds`.
    pub(crate) fn narrow(&self, kept: &mut [bool], holds: impl Fn(&T) -> bool) {
        kept.iter_mut().zip(&self.values).for_each(|(kept, value)| *kept &= holds(value));
        if let Some(present) = &self.present {
            kept.iter_mut().zip(present).for_each(|(kept, is)| *kept &= is);
        }
    }

    fn retain(&mut self, rows: Range<usize>) {
        fn cut<T>(values: &mut Vec<T>, rows: Range<usize>) {
            // An allocator may keep the whole block of a vector that shrinks in place.
            *values = values.drain(rows).collect();
        }
        cut(&mut self.values, rows.clone());
        self.present.iter_mut().for_each(|present| cut(present, rows.clone()));
    }

    /// Keeps only the rows marked in `kept`, and frees the memory of the others.
    fn keep(&mut self, kept: &[bool]) {
        keep(&mut self.values, kept);
        self.present.iter_mut().for_each(|present| keep(present, kept));
    }
}

impl<T: Default> FromIterator<Option<T>> for Values<T> {
    fn from_iter<I: IntoIterator<Item = Option<T>>>(rows: I) -> Self {
        let (mut values, mut present) = (Vec::new(), Vec::new());
        for value in rows {
            present.push(value.is_some());
            values.push(value.unwrap_or_default());
        }
        let is_dense = present.iter().all(|is| *is);
        Self { values, present: (!is_dense).then_some(present) }
    }
}

impl<T: PartialEq> PartialEq for Values<T> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && (0..self.len()).all(|row| self.get(row) == other.get(row))
    }
}

fn keep<T>(values: &mut Vec<T>, kept: &[bool]) {
    let mut kept = kept.iter();
    values.retain(|_| kept.next() == Some(&true));
    values.shrink_to_fit();
}
