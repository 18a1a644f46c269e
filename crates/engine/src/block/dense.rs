//! The dense encoding of numbers in blocks. It takes several times as long as bit packing, and is for the values that
//! people really have, of which bit packing saves little. Layout: `docs/internals/formats/dense.md`.
//!
//! This module takes out repetition: runs of one value, and few distinct values. `floats` turns what is left into
//! `integers`, which are predicted, and `entropy` codes the errors. Pure and total: any bytes give values or `None`.

mod bits;
mod entropy;
mod floats;
mod integers;

use meridian_types::FieldType;

use super::{CHUNK_ROWS_MAX, varint};

/// Mean length from which runs are taken out. They save time rather than bytes: a step of zero takes few bits.
const RUN_VALUES_MIN: usize = 4;
/// Values that take fewer bits, or of which more are distinct, gain nothing from a dictionary.
const DICTIONARY_BITS_MIN: usize = 4;
const DISTINCT_PERCENT_MAX: usize = 70;

/// The first byte of a column. The numbers are stored: never renumber.
const EACH: u8 = 0;
const RUNS: u8 = 1;
const DICTIONARY: u8 = 2;

/// The meaning of the 64 bits of a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum NumberKind {
    Integer,
    Float,
}

/// Appends 1 to [`CHUNK_ROWS_MAX`] values.
pub(super) fn encode(kind: NumberKind, values: &[i64], out: &mut Vec<u8>) {
    assert!((1..=CHUNK_ROWS_MAX).contains(&values.len()), "{} values in one column", values.len());
    let runs = 1 + values.windows(2).filter(|pair| pair[0] != pair[1]).count();
    if runs * RUN_VALUES_MIN > values.len() {
        return kind.encode_without_runs(values, out);
    }
    let (firsts, lengths): (Vec<i64>, Vec<i64>) =
        values.chunk_by(|a, b| a == b).map(|run| (run[0], run.len() as i64)).unzip();
    out.push(RUNS);
    varint::put(runs as u64, out);
    if runs > 1 {
        integers::encode(&lengths[..runs - 1], out);
    }
    kind.encode_without_runs(&firsts, out);
}

impl NumberKind {
    /// Returns `None` for a type that has no numbers.
    pub(super) fn of(field_type: FieldType) -> Option<Self> {
        match field_type {
            FieldType::F64 => Some(Self::Float),
            FieldType::I64 | FieldType::U64 => Some(Self::Integer),
            FieldType::Bool | FieldType::Str => None,
        }
    }

    fn encode_without_runs(self, values: &[i64], out: &mut Vec<u8>) {
        let start = out.len();
        out.push(EACH);
        self.encode_each(values, out);
        let middle = out.len();
        if (middle - start) * 8 < values.len() * DICTIONARY_BITS_MIN {
            return;
        }
        let Some((distinct, positions)) = self.dictionary(values) else { return };
        out.push(DICTIONARY);
        varint::put(distinct.len() as u64, out);
        self.encode_each(&distinct, out);
        integers::encode(&positions, out);
        if out.len() - middle < middle - start {
            out.drain(start..middle);
        } else {
            out.truncate(middle);
        }
    }

    /// Returns the distinct values in order, and the position of each value among them, if values repeat.
    fn dictionary(self, values: &[i64]) -> Option<(Vec<i64>, Vec<i64>)> {
        const SLOTS: usize = 4 * CHUNK_ROWS_MAX;
        // Each slot has the number of a distinct value, counted from 1.
        let mut slots = [0_u16; SLOTS];
        let mut distinct: Vec<(i64, u16)> = Vec::with_capacity(values.len());
        let mut positions = Vec::with_capacity(values.len());
        let limit = values.len() * DISTINCT_PERCENT_MAX / 100;
        for value in values {
            let hash = (value ^ value >> 32).cast_unsigned().wrapping_mul(0x9e37_79b9_7f4a_7c15);
            let mut slot = (hash >> (u64::BITS - SLOTS.ilog2())) as usize;
            while slots[slot] != 0 && distinct[usize::from(slots[slot] - 1)].0 != *value {
                slot = (slot + 1) % SLOTS;
            }
            if slots[slot] == 0 {
                (distinct.len() < limit).then_some(())?;
                slots[slot] = distinct.len() as u16 + 1; // at most CHUNK_ROWS_MAX
                distinct.push((*value, slots[slot] - 1));
            }
            positions.push(i64::from(slots[slot] - 1));
        }
        distinct.sort_unstable_by_key(|(value, _)| if self == Self::Float { floats::in_order(*value) } else { *value });
        let mut ranks = [0; CHUNK_ROWS_MAX];
        distinct.iter().zip(0_u16..).for_each(|((_, number), rank)| ranks[usize::from(*number)] = rank);
        positions.iter_mut().for_each(|position| *position = ranks[*position as usize].into());
        Some((distinct.into_iter().map(|(value, _)| value).collect(), positions))
    }

    fn encode_each(self, values: &[i64], out: &mut Vec<u8>) {
        match self {
            Self::Integer => integers::encode(values, out),
            Self::Float => floats::encode(values, out),
        }
    }

    /// Decodes `count` values, which must take all of `bytes`.
    pub(super) fn decode(self, mut bytes: &[u8], count: usize) -> Option<Vec<i64>> {
        (1..=CHUNK_ROWS_MAX).contains(&count).then_some(())?;
        let values = match bytes.strip_prefix(&[RUNS]) {
            Some(rest) => {
                bytes = rest;
                self.decode_runs(&mut bytes, count)?
            }
            None => self.decode_without_runs(&mut bytes, count)?,
        };
        bytes.is_empty().then_some(values)
    }

    fn decode_runs(self, bytes: &mut &[u8], count: usize) -> Option<Vec<i64>> {
        let runs = take_count(bytes, count)?;
        let mut lengths = vec![0; runs - 1];
        if runs > 1 {
            integers::decode(bytes, &mut lengths)?;
        }
        let firsts = self.decode_without_runs(bytes, runs)?;
        let mut values = Vec::with_capacity(count);
        for (first, length) in firsts.iter().zip(lengths) {
            let length = usize::try_from(length).ok().filter(|length| (1..count - values.len()).contains(length))?;
            values.resize(values.len() + length, *first);
        }
        values.resize(count, firsts[runs - 1]);
        Some(values)
    }

    fn decode_without_runs(self, bytes: &mut &[u8], count: usize) -> Option<Vec<i64>> {
        let mut values = vec![0; count];
        match *bytes.split_off_first()? {
            EACH => self.decode_each(bytes, &mut values)?,
            DICTIONARY => {
                let mut distinct = vec![0; take_count(bytes, count)?];
                self.decode_each(bytes, &mut distinct)?;
                integers::decode(bytes, &mut values)?;
                for value in &mut values {
                    *value = *distinct.get(usize::try_from(*value).ok()?)?;
                }
            }
            _ => return None,
        }
        Some(values)
    }

    fn decode_each(self, bytes: &mut &[u8], values: &mut [i64]) -> Option<()> {
        match self {
            Self::Integer => integers::decode(bytes, values),
            Self::Float => floats::decode(bytes, values),
        }
    }
}

/// Reads a number from 1 to `count`.
fn take_count(bytes: &mut &[u8], count: usize) -> Option<usize> {
    varint::take_as(bytes).filter(|number| (1..=count).contains(number))
}

#[cfg(test)]
mod tests;
