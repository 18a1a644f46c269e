//! Tells a column that has numbers for some things and words for others, such as the `state` of thermometers and
//! switches, from one of numbers with stray words. Another column, which names the things, shows the difference.

use meridian_types::Map;

use super::record::{CellKind, Record};
use super::units::split_unit;
use crate::DecimalMark;
use crate::series_times::hash_cells;
use crate::value::{is_error_word, is_missing, normalize_number};

/// Most things that a column may name.
const THINGS_MAX: usize = 10_000;
/// So many things are few, however short the table is.
const FEW_THINGS: u64 = 8;

/// Counts of the numbers and words of one column, by the cell of another.
pub(super) struct MixedCensus {
    /// The column of the values.
    pub(super) values: usize,
    names: usize,
    /// The numbers and the words of each thing, by the hash of its name.
    things: Map<u64, (u64, u64)>,
}

impl MixedCensus {
    pub(super) fn new(values: usize, names: usize) -> Self {
        Self { values, names, things: Map::default() }
    }

    pub(super) fn observe(&mut self, record: &Record) {
        let Some((text, kind)) = record.value(self.values).filter(|cell| !is_missing(cell.0.trim())) else { return };
        let is_state =
            text.chars().filter(|letter| letter.is_alphabetic()).nth(1).is_some() && !is_error_word(text.trim());
        if (is_state || is_number(text, kind)) && self.things.len() <= THINGS_MAX && !record.get(self.names).is_empty()
        {
            let (numbers, words) = self.things.entry(hash_cells([record.get(self.names)])).or_default();
            *(if is_number(text, kind) { numbers } else { words }) += 1;
        }
    }

    /// True if a good part of the words belongs to things that never have a number.
    pub(super) fn is_mixed(&self) -> bool {
        let sum = |count: fn(&(u64, u64)) -> u64| self.things.values().map(count).sum::<u64>();
        let (numbers, words) = (sum(|thing| thing.0), sum(|thing| thing.1));
        let words_apart = sum(|thing| if thing.0 == 0 { thing.1 } else { 0 });
        let things = self.things.len() as u64;
        let are_few = self.things.len() <= THINGS_MAX && (things <= FEW_THINGS || 2 * things <= numbers + words);
        are_few && numbers > 0 && words_apart > 0 && 4 * words_apart >= words
    }
}

fn is_number(text: &str, kind: CellKind) -> bool {
    let has_unit = kind != CellKind::Literal && split_unit(text).is_some();
    !has_unit
        && [DecimalMark::Point, DecimalMark::Comma].iter().any(|mark| normalize_number(text.trim(), *mark).is_some())
}
