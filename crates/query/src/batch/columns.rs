//! The columns of a batch of raw rows, in both layouts of [`super`].

use std::sync::Arc;

use meridian_types::{FieldType, Value};

use crate::cell::put_value;
use crate::rows::column_of_type;
use crate::wire::{DecodeError, Reader, put_bytes};
use crate::{Column, Values};

const WHAT: &str = "a batch's column";

/// A value that travels as one word. Words of values that are close to each other are close, too.
pub(super) trait Word: Copy + Default {
    fn word(self) -> u64;
    fn of_word(word: u64) -> Self;
}

macro_rules! word {
    ($($type:ty: $to:expr, $from:expr;)*) => {
        $(impl Word for $type {
            fn word(self) -> u64 {
                $to(self)
            }

            fn of_word(word: u64) -> Self {
                $from(word)
            }
        })*
    };
}

word! {
    u64: |value| value, |word| word;
    i64: |value: i64| (value ^ i64::MIN).cast_unsigned(), |word: u64| word.cast_signed() ^ i64::MIN;
    f64: f64::to_bits, f64::from_bits;
    bool: u64::from, |word| word != 0;
}

/// Appends values as `words`.
pub(super) fn put_words<T: Word>(out: &mut Vec<u8>, values: &[T]) {
    fn put<const WIDTH: usize>(out: &mut Vec<u8>, words: impl ExactSizeIterator<Item = u64>) {
        out.push(WIDTH as u8);
        let start = out.len();
        out.resize(start + WIDTH * words.len(), 0);
        for (bytes, word) in out[start..].as_chunks_mut::<WIDTH>().0.iter_mut().zip(words) {
            bytes.copy_from_slice(&word.to_le_bytes()[..WIDTH]);
        }
    }
    let words = values.iter().map(|value| value.word());
    let (base, max) = words.clone().fold((u64::MAX, 0), |(min, max), word| (min.min(word), max.max(word)));
    out.extend_from_slice(&base.to_le_bytes());
    let words = words.map(|word| word - base);
    match max.saturating_sub(base) {
        0..0x100 => put::<1>(out, words),
        0x100..0x1_0000 => put::<2>(out, words),
        0x1_0000..0x1_0000_0000 => put::<4>(out, words),
        _ => put::<8>(out, words),
    }
}

/// Reads `count` values that [`put_words`] wrote.
pub(super) fn take_words<T: Word>(reader: &mut Reader<'_>, count: usize) -> Result<Vec<T>, DecodeError> {
    fn take<const WIDTH: usize, T: Word>(bytes: &[u8], base: u64) -> Vec<T> {
        let value = |bytes: &[u8; WIDTH]| {
            let mut word = [0; 8];
            word[..WIDTH].copy_from_slice(bytes);
            T::of_word(base.wrapping_add(u64::from_le_bytes(word)))
        };
        bytes.as_chunks().0.iter().map(value).collect()
    }
    let (base, width) = (reader.u64(WHAT)?, reader.u8(WHAT)?);
    let bytes = reader.take(usize::from(width) * count, WHAT)?;
    match width {
        1 => Ok(take::<1, T>(bytes, base)),
        2 => Ok(take::<2, T>(bytes, base)),
        4 => Ok(take::<4, T>(bytes, base)),
        8 => Ok(take::<8, T>(bytes, base)),
        _ => Err(reader.malformed(WHAT)),
    }
}

/// Appends a whole column.
pub(super) fn put_column(out: &mut Vec<u8>, column: &Column) {
    fn put<T: Clone>(out: &mut Vec<u8>, values: &Values<T>, put_all: impl Fn(&mut Vec<u8>, &[T])) {
        out.push(values.as_dense().is_none().into());
        if let Some(all) = values.as_dense() {
            return put_all(out, all);
        }
        out.extend((0..values.len()).map(|row| u8::from(values.has(row))));
        put_all(out, &values.iter().cloned().collect::<Vec<_>>());
    }
    match column {
        Column::F64(values) => put(out, values, put_words),
        Column::I64(values) => put(out, values, put_words),
        Column::U64(values) => put(out, values, put_words),
        Column::Bool(values) => put(out, values, put_words),
        Column::Str(values) => put(out, values, |out, all| all.iter().for_each(|text| put_bytes(out, text.as_bytes()))),
    }
}

/// Reads a column of `rows` rows that [`put_column`] wrote.
pub(super) fn take_column(reader: &mut Reader<'_>, field_type: FieldType, rows: usize) -> Result<Column, DecodeError> {
    fn take<'a, T: Default>(
        reader: &mut Reader<'a>,
        rows: usize,
        take_all: impl Fn(&mut Reader<'a>, usize) -> Result<Vec<T>, DecodeError>,
    ) -> Result<Values<T>, DecodeError> {
        if !reader.flag(WHAT)? {
            return take_all(reader, rows).map(Values::dense);
        }
        let present = reader.take(rows, WHAT)?.iter().map(|flag| *flag != 0);
        let mut values = take_all(reader, present.clone().filter(|is| *is).count())?.into_iter();
        Ok(present.map(|is| if is { values.next() } else { None }).collect())
    }
    let texts = |reader: &mut Reader<'_>, count| (0..count).map(|_| reader.str(WHAT).map(Arc::from)).collect();
    Ok(match field_type {
        FieldType::F64 => Column::F64(take(reader, rows, take_words)?),
        FieldType::I64 => Column::I64(take(reader, rows, take_words)?),
        FieldType::U64 => Column::U64(take(reader, rows, take_words)?),
        FieldType::Bool => Column::Bool(take(reader, rows, take_words)?),
        FieldType::Str => Column::Str(take(reader, rows, texts)?),
    })
}

/// Appends one cell of a column, for the layout by rows.
pub(super) fn put_cell(out: &mut Vec<u8>, column: &Column, row: usize) {
    let value = column.value(row);
    out.push(value.is_some().into());
    value.iter().for_each(|value| put_value(out, value));
}

/// Makes a column of cells that were read one by one.
pub(crate) fn column_of(field_type: FieldType, cells: Vec<Option<Value>>) -> Column {
    macro_rules! values {
        ($variant:ident) => {{
            let typed = |cell| if let Some(Value::$variant(value)) = cell { Some(From::from(value)) } else { None };
            cells.into_iter().map(typed).collect()
        }};
    }
    column_of_type!(field_type, values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_take_the_bytes_that_their_differences_need() {
        let cases = [(255, 1), (256, 2), (65_535, 2), (65_536, 4), ((1 << 32) - 1, 4), (1 << 32, 8), (i64::MAX, 8)];
        for (first, (difference, width)) in [i64::MIN, -1, 0].into_iter().flat_map(|at| cases.map(|case| (at, case))) {
            let (values, mut bytes) = ([first + difference, first, first + 1], vec![1]);
            put_words(&mut bytes, &values);
            assert_eq!(bytes.len(), 1 + 9 + 3 * width);
            assert_eq!(take_words(&mut Reader::new(&bytes, 1).expect("its version"), 3), Ok(values.to_vec()));
        }
    }
}
