//! Events of the change feed, checked once so that they can be read without errors. Rows stay in their columns.

use meridian_proto::{ConvertError, v1};
use meridian_types::{FieldType, TimeRange, Timestamp, ValueRef};

/// One event of the change feed. Applied in their order, the events yield a copy of the database.
#[derive(Clone, PartialEq, Debug)]
pub enum Change {
    /// Rows that were written. They may have been delivered before.
    Write(WrittenRows),
    /// Rows that were deleted. Those that still match follow as writes, before the next position.
    Delete(DeletedRows),
    /// A place from which the feed can continue, once all events before it are applied.
    Position(String),
}

impl TryFrom<v1::ChangeEvent> for Change {
    type Error = ConvertError;

    fn try_from(event: v1::ChangeEvent) -> Result<Self, ConvertError> {
        Ok(match event.event.ok_or(ConvertError::Missing("the kind of a change event"))? {
            v1::change_event::Event::Write(rows) => Self::Write(rows.try_into()?),
            v1::change_event::Event::Delete(rows) => Self::Delete(rows.try_into()?),
            v1::change_event::Event::Position(position) => Self::Position(position),
        })
    }
}

/// Rows of one measurement. A series and time may come more than once: the later value of a field wins.
#[derive(Clone, PartialEq, Debug)]
pub struct WrittenRows {
    measurement: String,
    fields: Vec<(String, FieldType)>,
    rows: v1::ResultRows,
}

impl TryFrom<v1::ChangedRows> for WrittenRows {
    type Error = ConvertError;

    fn try_from(changed: v1::ChangedRows) -> Result<Self, ConvertError> {
        let rows = changed.decode_rows()?;
        let count = rows.times.len();
        if rows.tags.len() != count || rows.tags.iter().any(|set| *set as usize >= rows.tag_sets.len()) {
            return Err(ConvertError::Uneven("the tags of changed rows"));
        }
        rows.times.iter().try_for_each(|time| Timestamp::new(*time).map(drop))?;
        let mut fields = Vec::with_capacity(changed.columns.len());
        for column in changed.columns {
            let field_type = FieldType::try_from(column.r#type())?;
            fields.push((column.name, field_type));
        }
        let fit = rows.columns.len() == fields.len()
            && rows.columns.iter().zip(&fields).all(|(values, field)| has_rows(values, field.1, count));
        if !fit && count > 0 {
            return Err(ConvertError::Uneven("the values of changed rows"));
        }
        Ok(Self { measurement: changed.measurement, fields, rows })
    }
}

/// True if each of `rows` rows either has a value of this type, or is listed as absent.
fn has_rows(values: &v1::Values, field_type: FieldType, rows: usize) -> bool {
    let present = match field_type {
        FieldType::F64 => values.f64.len(),
        FieldType::I64 => values.i64.len(),
        FieldType::U64 => values.u64.len(),
        FieldType::Bool => values.boolean.len(),
        FieldType::Str => values.text.len(),
    };
    present + values.absent.len() == rows
        && values.absent.is_sorted_by(|a, b| a < b)
        && values.absent.last().is_none_or(|row| (*row as usize) < rows)
}

impl WrittenRows {
    /// Returns the measurement of all rows.
    pub fn measurement(&self) -> &str {
        &self.measurement
    }

    /// Returns the names and types of the fields that the rows may have.
    pub fn fields(&self) -> &[(String, FieldType)] {
        &self.fields
    }

    /// Returns the tags of the series, which [`WrittenRow::series`] indexes.
    pub fn series(&self) -> &[v1::TagSet] {
        &self.rows.tag_sets
    }

    /// Returns the number of rows.
    pub fn len(&self) -> usize {
        self.rows.times.len()
    }

    /// True if there are no rows.
    pub fn is_empty(&self) -> bool {
        self.rows.times.is_empty()
    }

    /// Returns about the bytes that the rows take in memory, for callers that bound their batches.
    pub fn size_bytes(&self) -> usize {
        let tags = self.series().iter().flat_map(|set| &set.tags).flat_map(|tag| [&tag.key, &tag.value]);
        let names = self.fields.iter().map(|(name, _)| name).chain([&self.measurement]);
        let texts = self.rows.columns.iter().flat_map(|values| &values.text).chain(tags).chain(names);
        texts.map(|text| size_of::<String>() + text.len()).sum::<usize>() + self.len() * (12 + 8 * self.fields.len())
    }

    /// Returns the rows in their order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = WrittenRow<'_>> {
        (0..self.len()).map(|index| WrittenRow { of: self, index })
    }
}

/// One row of [`WrittenRows`].
#[derive(Clone, Copy, Debug)]
pub struct WrittenRow<'a> {
    of: &'a WrittenRows,
    index: usize,
}

impl<'a> WrittenRow<'a> {
    /// Returns the index of the row's series in [`WrittenRows::series`].
    pub fn series(self) -> usize {
        self.of.rows.tags[self.index] as usize
    }

    /// Returns the tags of the row's series.
    pub fn tags(self) -> &'a [v1::Tag] {
        &self.of.rows.tag_sets[self.series()].tags
    }

    /// Returns the time of the row.
    pub fn time(self) -> Timestamp {
        Timestamp::default().saturating_add(self.of.rows.times[self.index])
    }

    /// Returns a value for each of [`WrittenRows::fields`]. A field without one is unchanged.
    pub fn values(self) -> impl Iterator<Item = Option<ValueRef<'a>>> {
        self.of.rows.columns.iter().zip(&self.of.fields).map(move |(values, field)| {
            let at = self.index - values.absent.binary_search(&(self.index as u32)).err()?;
            Some(match field.1 {
                FieldType::F64 => ValueRef::F64(values.f64[at]),
                FieldType::I64 => ValueRef::I64(values.i64[at]),
                FieldType::U64 => ValueRef::U64(values.u64[at]),
                FieldType::Bool => ValueRef::Bool(values.boolean[at]),
                FieldType::Str => ValueRef::Str(&values.text[at]),
            })
        })
    }

    /// Returns the names and values of the fields that have a value.
    pub fn fields(self) -> impl Iterator<Item = (&'a str, ValueRef<'a>)> {
        self.of.fields.iter().zip(self.values()).filter_map(|(field, value)| Some((field.0.as_str(), value?)))
    }
}

/// Rows that are deleted with all of their fields.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DeletedRows {
    /// The measurement, or `None` for all of them.
    pub measurement: Option<String>,
    /// Conditions that must all hold.
    pub conditions: Vec<TagCondition>,
    /// The times. A dropped measurement has [`TimeRange::ALL`].
    pub range: TimeRange,
}

/// A condition of a delete. A tag that a series lacks counts as the empty string.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TagCondition {
    /// Name of the tag.
    pub tag: String,
    /// True for `=`, false for `!=`.
    pub is_equal: bool,
    /// The value to compare with.
    pub value: String,
}

impl TryFrom<v1::DeletedRows> for DeletedRows {
    type Error = ConvertError;

    fn try_from(deleted: v1::DeletedRows) -> Result<Self, ConvertError> {
        Ok(Self {
            measurement: deleted.measurement,
            conditions: deleted.matchers.into_iter().map(TagCondition::try_from).collect::<Result<_, _>>()?,
            range: deleted.range.ok_or(ConvertError::Missing("the range of a delete"))?.try_into()?,
        })
    }
}

impl TryFrom<v1::Matcher> for TagCondition {
    type Error = ConvertError;

    fn try_from(matcher: v1::Matcher) -> Result<Self, ConvertError> {
        let is_equal = match matcher.op() {
            v1::MatchOp::Eq => true,
            v1::MatchOp::NotEq => false,
            _ => return Err(ConvertError::Unknown("the operator of a delete", matcher.op.into())),
        };
        Ok(Self { tag: matcher.tag, is_equal, value: matcher.value })
    }
}

impl From<TagCondition> for v1::Matcher {
    fn from(condition: TagCondition) -> Self {
        let op = if condition.is_equal { v1::MatchOp::Eq } else { v1::MatchOp::NotEq };
        Self { tag: condition.tag, op: op.into(), value: condition.value }
    }
}
