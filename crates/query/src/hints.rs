//! Hints: what a caller tells the shards about the rows that it will not use. Shards may return these all the same, as
//! those of 0.2 do, so the caller computes its answer as if it had given no hints.
//!
//! ```text
//! candidates:[field:u32 rule:u8 count:u32] has_window:u8 (every:i64 offset:i64)? borders:[i64] groups_max:limit
//! ```

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::hash::Hash;
use std::ops::Range;

use meridian_types::{Map, limits};

use crate::plan::between;
use crate::plan_bytes::{put_window, read_window};
use crate::wire::{DecodeError, Reader, put_len};
use crate::{BORDERS_MAX, Borders, Column, Plan, SeriesRows, Values, Window};

/// Limit on the candidate rules of one plan.
const RULES_MAX: usize = 4 * limits::FIELDS_MAX;

/// See the module.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct PlanHints {
    /// For raw rows without limits: rules by the numbers of their fields. If there are any, only rows that one of them
    /// selects in their series and window are needed. They come whole, with their tags and all fields of the plan.
    pub candidates: Vec<(usize, CandidateRule)>,
    /// Windows of the candidates; `None` is one over the whole range.
    pub window: Option<Window>,
    /// Windows of unequal length, in place of `window`.
    pub borders: Borders,
    /// Only so many groups with rows are needed. Groups behind them may be missing or incomplete.
    pub groups_max: Option<u64>,
}

/// Selects some of the rows that have a value of a field. Languages differ about NaN, so it displaces no other value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CandidateRule {
    /// The first value.
    First,
    /// The last value.
    Last,
    /// So many of the greatest values; of equal ones the earliest. `-0.0` equals `0.0`.
    Greatest(u32),
    /// So many of the least values, likewise.
    Least(u32),
    /// The first row of each value, in the plan's order.
    Distinct,
}

impl PlanHints {
    /// True if the hints can be followed for a plan.
    pub(crate) fn suit(&self, plan: &Plan) -> bool {
        let has_all_rows = plan.is_raw() && plan.limit.is_none() && plan.group_limit.is_none();
        (self.candidates.is_empty() || has_all_rows)
            && self.candidates.len() <= RULES_MAX
            && self.candidates.iter().all(|(field, _)| *field < plan.fields.len())
            && self.window.is_none_or(|window| window.every.nanos() > 0 && self.borders.is_empty())
            && self.borders.len() != 1
            && self.borders.len() <= BORDERS_MAX
            && self.borders.is_sorted_by(|a, b| a < b)
    }

    /// Drops the rows of a series that are no candidates.
    pub(crate) fn prune(&self, mut series: SeriesRows, descending: bool) -> SeriesRows {
        if self.candidates.is_empty() {
            return series;
        }
        let mut kept = vec![false; series.times.len()];
        let mut start = 0;
        while start < kept.len() {
            let window_end = self.window_end(series.times[start]);
            let end = start + series.times[start..].partition_point(|time| *time < window_end).max(1);
            for (field, rule) in &self.candidates {
                let mut window = CandidateWindow { rows: start..end, kept: &mut kept, descending };
                match &series.columns[*field] {
                    Some(Column::F64(values)) => window.mark(*rule, values, |value| float_key(*value, *rule)),
                    Some(Column::I64(values)) => window.mark(*rule, values, |value| Some(*value)),
                    Some(Column::U64(values)) => window.mark(*rule, values, |value| Some(*value)),
                    Some(Column::Bool(values)) => window.mark(*rule, values, |value| Some(*value)),
                    Some(Column::Str(values)) => window.mark(*rule, values, Some),
                    None => {}
                }
            }
            start = end;
        }
        series.keep(&kept);
        series
    }

    fn window_end(&self, time: i64) -> i64 {
        match self.window {
            Some(window) => window.around(time).1,
            None if self.borders.is_empty() => i64::MAX,
            // Rows behind the last border belong to the last window.
            None if time >= self.borders[self.borders.len() - 2] => i64::MAX,
            None => between(&self.borders, time).1,
        }
    }

    /// Appends the hints for [`PlanHints::take`].
    pub(crate) fn put(&self, out: &mut Vec<u8>) {
        put_len(out, self.candidates.len());
        for (field, rule) in &self.candidates {
            let (number, count) = match *rule {
                CandidateRule::First => (1, 0),
                CandidateRule::Last => (2, 0),
                CandidateRule::Greatest(count) => (3, count),
                CandidateRule::Least(count) => (4, count),
                CandidateRule::Distinct => (5, 0),
            };
            put_len(out, *field);
            out.push(number);
            out.extend_from_slice(&count.to_le_bytes());
        }
        put_window(out, self.window);
        put_len(out, self.borders.len());
        out.extend(self.borders.iter().flat_map(|border| border.to_le_bytes()));
        out.push(self.groups_max.is_some().into());
        out.extend(self.groups_max.iter().flat_map(|limit| limit.to_le_bytes()));
    }

    /// Reads what [`PlanHints::put`] wrote.
    pub(crate) fn take(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            candidates: reader.list("the candidates", RULES_MAX, take_rule)?,
            window: read_window(reader)?,
            borders: reader.list("the windows", BORDERS_MAX, |reader| reader.i64("a window"))?.into(),
            groups_max: if reader.flag("a limit")? { Some(reader.u64("a limit")?) } else { None },
        })
    }
}

fn take_rule(reader: &mut Reader<'_>) -> Result<(usize, CandidateRule), DecodeError> {
    const WHAT: &str = "a candidate rule";
    let field = reader.u32(WHAT)? as usize;
    let rule = match (reader.u8(WHAT)?, reader.u32(WHAT)?) {
        (1, 0) => CandidateRule::First,
        (2, 0) => CandidateRule::Last,
        (3, count) => CandidateRule::Greatest(count),
        (4, count) => CandidateRule::Least(count),
        (5, 0) => CandidateRule::Distinct,
        _ => return Err(reader.malformed(WHAT)),
    };
    Ok((field, rule))
}

/// Returns a number that orders floats as the rule does, or `None` for NaN.
fn float_key(value: f64, rule: CandidateRule) -> Option<i64> {
    // Adding zero turns -0.0 into 0.0.
    let bits = if rule == CandidateRule::Distinct { value } else { value + 0.0 }.to_bits().cast_signed();
    (!value.is_nan()).then_some(if bits < 0 { bits ^ i64::MAX } else { bits })
}

/// The rows of one series in one window, and the marks of those that are candidates.
struct CandidateWindow<'a> {
    rows: Range<usize>,
    kept: &'a mut [bool],
    descending: bool,
}

impl CandidateWindow<'_> {
    /// Marks the rows that a rule selects. Values without a `key` are marked if they could be selected.
    fn mark<'v, T, K: Ord + Hash>(
        &mut self,
        rule: CandidateRule,
        values: &'v Values<T>,
        key: impl Fn(&'v T) -> Option<K>,
    ) {
        let mut keys = self.rows.clone().filter_map(|row| {
            let key = key(values.get(row)?);
            if key.is_none() {
                self.kept[row] = true;
            }
            Some((key?, row))
        });
        let selected = match rule {
            CandidateRule::First => keys.next(),
            CandidateRule::Last => keys.next_back(),
            CandidateRule::Greatest(1) => keys.reduce(|best, next| if next.0 > best.0 { next } else { best }),
            CandidateRule::Least(1) => keys.reduce(|best, next| if next.0 < best.0 { next } else { best }),
            CandidateRule::Greatest(count) => {
                return mark_all(least(keys.map(|(key, row)| (Reverse(key), row)), count), self.kept);
            }
            CandidateRule::Least(count) => return mark_all(least(keys, count), self.kept),
            CandidateRule::Distinct if self.descending => return mark_all(distinct(keys.rev()), self.kept),
            CandidateRule::Distinct => return mark_all(distinct(keys), self.kept),
        };
        mark_all(selected.map(|(_, row)| row), self.kept);
    }
}

fn mark_all(rows: impl IntoIterator<Item = usize>, kept: &mut [bool]) {
    rows.into_iter().for_each(|row| kept[row] = true);
}

fn least<K: Ord>(mut keys: impl Iterator<Item = (K, usize)>, count: u32) -> Vec<usize> {
    let mut best: BinaryHeap<_> = keys.by_ref().take(count as usize).collect();
    for key in keys {
        if let Some(mut worst) = best.peek_mut().filter(|worst| key < **worst) {
            *worst = key;
        }
    }
    best.into_iter().map(|(_, row)| row).collect()
}

fn distinct<K: Eq + Hash>(keys: impl Iterator<Item = (K, usize)>) -> Vec<usize> {
    let mut seen = Map::default();
    keys.filter_map(|(key, row)| seen.insert(key, ()).is_none().then_some(row)).collect()
}

#[cfg(test)]
mod tests;
