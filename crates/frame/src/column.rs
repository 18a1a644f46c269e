//! Columns: the values of one field over the rows of a table. Only values that exist take memory.
//!
//! Storage is never dense over rows: a frame with many fields that are absent in most rows must stay as small in memory
//! as it is on the wire.

use meridian_types::{FieldType, ValueRef};
use smallvec::SmallVec;

/// A list that needs no allocation for one item. A frame may have thousands of tables with one row each.
pub(crate) type List<T> = SmallVec<T, 1>;

/// Values of one field, stored in the type of the field.
#[derive(Clone, Debug)]
pub enum Column {
    /// IEEE 754 doubles, bit for bit as they were pushed.
    F64(Values<f64>),
    /// Signed integers.
    I64(Values<i64>),
    /// Unsigned integers.
    U64(Values<u64>),
    /// Truth values.
    Bool(Values<bool>),
    /// UTF-8 texts.
    Str(Strings),
}

impl Column {
    /// A column of this type without values.
    pub(crate) fn new(field_type: FieldType) -> Self {
        match field_type {
            FieldType::F64 => Self::F64(Values::default()),
            FieldType::I64 => Self::I64(Values::default()),
            FieldType::U64 => Self::U64(Values::default()),
            FieldType::Bool => Self::Bool(Values::default()),
            FieldType::Str => Self::Str(Strings::default()),
        }
    }

    /// The type of the values.
    pub fn field_type(&self) -> FieldType {
        match self {
            Self::F64(_) => FieldType::F64,
            Self::I64(_) => FieldType::I64,
            Self::U64(_) => FieldType::U64,
            Self::Bool(_) => FieldType::Bool,
            Self::Str(_) => FieldType::Str,
        }
    }

    /// Returns the value of a row, or `None` if the row has none.
    pub fn get(&self, row: usize) -> Option<ValueRef<'_>> {
        match self {
            Self::F64(values) => values.get(row).map(ValueRef::F64),
            Self::I64(values) => values.get(row).map(ValueRef::I64),
            Self::U64(values) => values.get(row).map(ValueRef::U64),
            Self::Bool(values) => values.get(row).map(ValueRef::Bool),
            Self::Str(values) => values.get(row).map(ValueRef::Str),
        }
    }

    /// Returns the number of rows that have a value.
    pub fn points(&self) -> usize {
        self.presence().count
    }

    pub(crate) fn presence(&self) -> &Presence {
        match self {
            Self::F64(values) => &values.presence,
            Self::I64(values) => &values.presence,
            Self::U64(values) => &values.presence,
            Self::Bool(values) => &values.presence,
            Self::Str(values) => &values.spans.presence,
        }
    }

    /// Adds the value of a row that comes after all rows with a value. Refuses a value of another type, and returns the
    /// type that it should have.
    #[inline]
    pub(crate) fn push(&mut self, row: usize, value: ValueRef<'_>) -> Result<(), FieldType> {
        match (&mut *self, value) {
            (Self::F64(values), ValueRef::F64(value)) => values.push(row, value),
            (Self::I64(values), ValueRef::I64(value)) => values.push(row, value),
            (Self::U64(values), ValueRef::U64(value)) => values.push(row, value),
            (Self::Bool(values), ValueRef::Bool(value)) => values.push(row, value),
            (Self::Str(values), ValueRef::Str(value)) => values.push(row, value),
            _ => return Err(self.field_type()),
        }
        Ok(())
    }
}

/// Values of one fixed size, for some rows of a table.
#[derive(Clone, Debug)]
pub struct Values<T> {
    presence: Presence,
    present: List<T>,
}

impl<T: Copy> Values<T> {
    /// Makes a column of the values `present`, one for each row in `presence`.
    pub(crate) fn new(presence: Presence, present: List<T>) -> Self {
        assert_eq!(presence.count, present.len(), "each present row has one value");
        Self { presence, present }
    }

    /// Returns the value of a row, or `None` if the row has none.
    pub fn get(&self, row: usize) -> Option<T> {
        Some(self.present[self.presence.index(row)?])
    }

    /// Returns the values that exist, in the order of their rows. If every row has a value, there are as many as rows.
    pub fn present(&self) -> &[T] {
        &self.present
    }

    #[inline]
    fn push(&mut self, row: usize, value: T) {
        self.presence.push(row);
        if self.present.len() == self.present.capacity() {
            self.grow();
        }
        self.present.push(value);
    }

    /// Grows fourfold. Columns of a frame have a thousand values more often than ten, and each step costs a copy and
    /// fresh memory.
    #[cold]
    fn grow(&mut self) {
        self.present.reserve_exact(3 * self.present.len().max(4));
    }
}

impl<T> Default for Values<T> {
    fn default() -> Self {
        Self { presence: Presence::default(), present: List::new() }
    }
}

/// Texts for some rows of a table, in one buffer.
#[derive(Clone, Debug, Default)]
pub struct Strings {
    spans: Values<Span>,
    text: String,
}

impl Strings {
    /// Makes a column of the texts that stand one after another in `text` and have these lengths in bytes. Returns
    /// `None` unless they end between characters and fill `text`.
    pub(crate) fn new(presence: Presence, lengths: impl Iterator<Item = u32>, text: String) -> Option<Self> {
        let mut spans = Vec::with_capacity(presence.count);
        let mut start = 0_u32;
        for length in lengths {
            let end = start.checked_add(length)?;
            text.is_char_boundary(end as usize).then_some(())?;
            spans.push(Span { start, end });
            start = end;
        }
        (start as usize == text.len()).then(|| Self { spans: Values::new(presence, spans.into()), text })
    }

    /// Returns the text of a row, or `None` if the row has none.
    pub fn get(&self, row: usize) -> Option<&str> {
        let span = self.spans.get(row)?;
        Some(&self.text[span.start as usize..span.end as usize])
    }

    fn push(&mut self, row: usize, value: &str) {
        let start = self.text.len();
        self.text.push_str(value);
        let place = |at: usize| u32::try_from(at).expect("a frame is far below 4 GiB");
        self.spans.push(row, Span { start: place(start), end: place(self.text.len()) });
    }
}

/// Position of a text in its buffer, in bytes.
#[derive(Clone, Copy, Debug)]
struct Span {
    start: u32,
    end: u32,
}

/// Rows that have a value, and the index of the value of each. No bitmap is needed if these are the first rows.
#[derive(Clone, Debug, Default)]
pub(crate) struct Presence {
    /// Number of rows that have a value. Without a bitmap they are the first ones.
    pub(crate) count: usize,
    bitmap: Option<Box<Bitmap>>,
}

#[derive(Clone, Debug, Default)]
struct Bitmap {
    /// Bit `row % 64` of word `row / 64` is set if the row has a value. Rows beyond the last word have none.
    words: Vec<u64>,
    /// Number of values before each word.
    before: Vec<u32>,
}

impl Presence {
    /// Makes the presence of the first `rows` rows.
    pub(crate) fn first(rows: usize) -> Self {
        Self { count: rows, bitmap: None }
    }

    /// Makes the presence of the rows whose bits are set, least significant bit first.
    pub(crate) fn from_bitmap(bitmap: &[u8]) -> Self {
        let mut presence = Self::default();
        for chunk in bitmap.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            presence.push_word(u64::from_le_bytes(word));
        }
        presence
    }

    /// Returns the index of a row's value among those that exist.
    #[inline]
    pub(crate) fn index(&self, row: usize) -> Option<usize> {
        let Some(bitmap) = &self.bitmap else { return (row < self.count).then_some(row) };
        let (word, bit) = (*bitmap.words.get(row / 64)?, 1_u64 << (row % 64));
        (word & bit != 0).then(|| bitmap.before[row / 64] as usize + (word & (bit - 1)).count_ones() as usize)
    }

    /// True if the first `rows` rows have a value and no other does, and no bitmap is needed to say so.
    pub(crate) fn is_first(&self, rows: usize) -> bool {
        self.bitmap.is_none() && self.count == rows
    }

    /// Returns the bitmap, or `None` if the first rows have a value and no other does.
    pub(crate) fn words(&self) -> Option<&[u64]> {
        Some(&self.bitmap.as_ref()?.words)
    }

    #[inline]
    fn push(&mut self, row: usize) {
        if self.is_first(row) { self.count += 1 } else { self.push_bit(row) }
    }

    fn push_bit(&mut self, row: usize) {
        if self.bitmap.is_none() {
            let first = std::mem::take(&mut self.count);
            for start in (0..first).step_by(64) {
                self.push_word(u64::MAX >> (64 - (first - start).min(64)));
            }
        }
        while self.words().map_or(0, <[u64]>::len) <= row / 64 {
            self.push_word(0);
        }
        self.bitmap.get_or_insert_default().words[row / 64] |= 1 << (row % 64);
        self.count += 1;
    }

    fn push_word(&mut self, word: u64) {
        let bitmap = self.bitmap.get_or_insert_default();
        bitmap.before.push(u32::try_from(self.count).expect("a frame has far fewer than 2^32 points"));
        bitmap.words.push(word);
        self.count += word.count_ones() as usize;
    }
}
