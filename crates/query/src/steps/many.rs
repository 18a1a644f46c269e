//! Values that a group keeps one by one at a step, for aggregates that cannot do with a sum.

use std::collections::{BTreeMap, BTreeSet};

use super::Across;
use super::across::SeriesPlace;
use super::answer::VALUES_MAX;
use crate::wire::{DecodeError, Reader, put_len};

const WHAT: &str = "the values of a group";
/// Bytes of a value with its number of series, or with the position of its series.
const ITEM_BYTES: usize = 16;

/// See the module. The aggregate decides the variant.
#[derive(Clone, Debug)]
pub(super) enum Many {
    /// All values, for `quantile`.
    Values(Vec<f64>),
    /// Number of series by [`rising`] value, for `count_values`.
    Counts(BTreeMap<u64, u64>),
    /// The best series, for `top` and `bottom`. Sorted by [`rank`].
    Best(BTreeSet<(u64, SeriesPlace)>),
}

/// Maps values to numbers of the same order. NaN comes last.
fn rising(value: f64) -> u64 {
    let bits = value.to_bits();
    match value.is_nan() {
        true => u64::MAX,
        false if value.is_sign_negative() => !bits,
        false => bits | 1 << 63,
    }
}

/// Returns the value that [`rising`] mapped.
fn of_rising(number: u64) -> f64 {
    match number {
        u64::MAX => f64::NAN,
        _ if number >> 63 == 1 => f64::from_bits(number & !(1 << 63)),
        _ => f64::from_bits(!number),
    }
}

/// Maps values to their order in `top` or `bottom`. NaN comes last in both.
#[inline]
pub(super) fn rank(across: Across, value: f64) -> u64 {
    if matches!(across, Across::Top(_)) && !value.is_nan() { !rising(value) } else { rising(value) }
}

pub(super) fn of_rank(across: Across, rank: u64) -> f64 {
    if matches!(across, Across::Top(_)) && rank != u64::MAX { of_rising(!rank) } else { of_rising(rank) }
}

impl Many {
    /// Returns the state of a group without series.
    pub(super) fn new(across: Across) -> Self {
        match across {
            Across::Top(_) | Across::Bottom(_) => Self::Best(BTreeSet::new()),
            Across::CountValues => Self::Counts(BTreeMap::new()),
            _ => Self::Values(Vec::new()),
        }
    }

    /// Adds a series.
    pub(super) fn add(&mut self, across: Across, series: &SeriesPlace, value: f64) {
        match self {
            Self::Values(values) => values.push(value),
            Self::Counts(counts) => *counts.entry(rising(value)).or_default() += 1,
            Self::Best(best) => {
                let (Across::Top(limit) | Across::Bottom(limit)) = across else { return };
                let rank = rank(across, value);
                let is_full = best.len() >= limit as usize;
                if is_full && best.last().is_none_or(|(last, other)| (*last, other) <= (rank, series)) {
                    return;
                }
                best.insert((rank, series.clone()));
                if is_full {
                    best.pop_last();
                }
            }
        }
    }

    /// Adds the series of another state.
    pub(super) fn join(&mut self, across: Across, other: Self) {
        match (self, other) {
            (Self::Values(values), Self::Values(other)) => values.extend(other),
            (Self::Counts(counts), Self::Counts(other)) => {
                for (value, count) in other {
                    let known = counts.entry(value).or_default();
                    // Saturating, because a peer can send anything.
                    *known = known.saturating_add(count);
                }
            }
            (Self::Best(best), Self::Best(other)) => {
                best.extend(other);
                let (Across::Top(limit) | Across::Bottom(limit)) = across else { return };
                while best.len() > limit as usize {
                    best.pop_last();
                }
            }
            (state, other) => unreachable!("states of one aggregate are of one kind: {state:?}, {other:?}"),
        }
    }

    /// Returns the number of values that are held.
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Values(values) => values.len(),
            Self::Counts(counts) => counts.len(),
            Self::Best(best) => best.len(),
        }
    }

    /// Returns the value of an aggregate that needs all values.
    pub(super) fn value(self, across: Across) -> f64 {
        if let Self::Values(mut values) = self { across.evaluate(&mut values) } else { f64::NAN }
    }

    /// Returns the best series with their values.
    pub(super) fn best(self, across: Across) -> impl Iterator<Item = (SeriesPlace, f64)> {
        let best = if let Self::Best(best) = self { best } else { BTreeSet::new() };
        best.into_iter().map(move |(rank, series)| (series, of_rank(across, rank)))
    }

    /// Returns the values, ascending, and how many series have each.
    pub(super) fn counts(self) -> impl Iterator<Item = (f64, u64)> {
        let counts = if let Self::Counts(counts) = self { counts } else { BTreeMap::new() };
        counts.into_iter().map(|(value, count)| (of_rising(value), count))
    }

    /// Removes about as many bytes of values as `room` has, and takes them off there.
    pub(super) fn take_part(&mut self, room: &mut usize) -> Self {
        let mut fits = |bytes: usize| {
            let fits = *room > 0;
            *room = room.saturating_sub(bytes);
            fits
        };
        match self {
            Self::Values(values) => {
                let count = values.iter().take_while(|_| fits(ITEM_BYTES)).count();
                Self::Values(values.split_off(values.len() - count))
            }
            Self::Counts(counts) => {
                let next = || if fits(ITEM_BYTES) { counts.pop_first() } else { None };
                Self::Counts(std::iter::from_fn(next).collect())
            }
            Self::Best(best) => {
                let mut part = BTreeSet::new();
                while let Some((_, (_, tags))) = best.first()
                    && fits(ITEM_BYTES + tags.iter().map(|text| 4 + text.len()).sum::<usize>())
                {
                    part.extend(best.pop_first());
                }
                Self::Best(part)
            }
        }
    }

    /// Returns the series that the state names.
    pub(super) fn series(&self) -> impl Iterator<Item = &SeriesPlace> {
        let best = if let Self::Best(best) = self { Some(best) } else { None };
        best.into_iter().flatten().map(|(_, series)| series)
    }

    /// Appends the state for [`Many::take`]. `known` are all its series, sorted.
    pub(super) fn put(&self, known: &[SeriesPlace], out: &mut Vec<u8>) {
        put_len(out, self.len());
        match self {
            Self::Values(values) => out.extend(values.iter().flat_map(|value| value.to_le_bytes())),
            Self::Counts(counts) => {
                out.extend(counts.iter().flat_map(|(value, count)| [*value, *count]).flat_map(u64::to_le_bytes));
            }
            Self::Best(best) => {
                for (rank, series) in best {
                    out.extend_from_slice(&rank.to_le_bytes());
                    put_len(out, known.binary_search(series).expect("all series of the state are known"));
                }
            }
        }
    }

    /// Reads the state of this aggregate that [`Many::put`] wrote.
    pub(super) fn take(across: Across, known: &[SeriesPlace], reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(match across {
            Across::Top(_) | Across::Bottom(_) => {
                let best = |reader: &mut Reader<'_>| {
                    let (rank, at) = (reader.u64(WHAT)?, reader.u32(WHAT)?);
                    Ok((rank, reader.check(known.get(at as usize), WHAT)?.clone()))
                };
                Self::Best(reader.list(WHAT, VALUES_MAX, best)?.into_iter().collect())
            }
            Across::CountValues => {
                let counts = reader.list(WHAT, VALUES_MAX, |reader| Ok((reader.u64(WHAT)?, reader.u64(WHAT)?)))?;
                Self::Counts(counts.into_iter().collect())
            }
            _ => Self::Values(reader.list(WHAT, VALUES_MAX, |reader| reader.f64(WHAT))?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_order() {
        let values = [f64::NEG_INFINITY, -1.5, -0.0, 0.0, 1e-300, 2.0, f64::INFINITY, f64::NAN];
        assert!(values.is_sorted_by_key(|value| rising(*value)));
        for value in values {
            assert_eq!(of_rising(rising(value)).to_bits(), value.to_bits());
            for across in [Across::Top(1), Across::Bottom(1)] {
                assert_eq!(of_rank(across, rank(across, value)).to_bits(), value.to_bits());
            }
        }
        assert!(rank(Across::Top(1), 2.0) < rank(Across::Top(1), 1.0), "the greatest comes first");
        assert!(rank(Across::Top(1), f64::NEG_INFINITY) < rank(Across::Top(1), f64::NAN), "NaN comes last");
    }

    #[test]
    fn quantiles_are_interpolated() {
        let quantile = |share, values: &[f64]| Many::Values(values.to_vec()).value(Across::Quantile(share));
        assert_eq!(quantile(0.5, &[3.0, 1.0, 2.0]), 2.0);
        assert_eq!(quantile(0.75, &[1.0, 2.0]), 1.75);
        assert_eq!(quantile(1.0, &[1.0, 2.0]), 2.0);
        assert_eq!(quantile(1.0, &[f64::NAN, 2.0]), 2.0, "NaN is the least value");
        assert_eq!((quantile(-0.1, &[1.0]), quantile(1.1, &[1.0])), (f64::NEG_INFINITY, f64::INFINITY));
    }
}
