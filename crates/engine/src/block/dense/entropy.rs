//! An entropy coder for integers that are mostly near zero.
//!
//! Each integer is split into a *class*, which has its sign, its magnitude and its second bit, and the bits below that,
//! which are noise and stay as they are. Classes are coded with tabled asymmetric numeral systems (tANS), so that a
//! frequent one takes a fraction of a bit. Their frequencies take four bits each, because a column has only a thousand
//! values to pay for its table.

use super::bits::{BitReader, BitWriter, bit_length, mask};
use crate::block::CHUNK_ROWS_MAX;

const CLASSES: usize = 256;
/// The class of 0. That of -1 is the one below.
const ZERO_CLASS: u8 = 128;
/// Classes on each side of zero. The magnitude of an integer has at most 63 bits.
const SIDE_CLASSES: u8 = 126;
const STATE_BITS_MAX: u32 = 10;
const STATES_MAX: usize = 1 << STATE_BITS_MAX;
/// States that take turns, so that the processor looks up several at once.
const LANES: usize = 2;
/// The count of a class that each level stands for. Level 0 is a gap of classes that do not occur.
const LEVEL_COUNTS: [u32; 16] = [0, 1, 2, 4, 7, 11, 17, 27, 43, 68, 108, 171, 271, 430, 682, 1_000];
const LEVEL_BITS: u32 = 4;

/// Appends `values`, of which there are 1 to [`CHUNK_ROWS_MAX`].
pub(super) fn encode(values: &[i64], out: &mut Vec<u8>) {
    // The last turn of the lanes is filled with the last class.
    let mut classes = [class_of(values[values.len() - 1]); CHUNK_ROWS_MAX];
    let classes = &mut classes[..values.len().next_multiple_of(LANES)];
    let mut counts = [0; CLASSES];
    for (class, value) in classes.iter_mut().zip(values) {
        *class = class_of(*value);
        counts[usize::from(*class)] += 1;
    }
    let occurring = (0..=u8::MAX).zip(counts).filter(|(_, count)| *count > 0);
    let levels = Vec::from_iter(occurring.map(|(class, count)| (class, level_of(count))));
    let mut bits = BitWriter::new(out);
    put_levels(&levels, &mut bits);
    if levels.len() > 1 {
        StateTable::new(&levels, values.len()).put_classes(classes, &mut bits);
    }
    let noisy = if levels.iter().any(|(class, _)| CLASS_STARTS[usize::from(*class)].1 > 0) { values } else { &[] };
    for (value, class) in noisy.iter().zip(classes) {
        let (start, width) = CLASS_STARTS[usize::from(*class)];
        bits.put((value ^ start).cast_unsigned(), width);
    }
    bits.finish();
}

/// Fills `values`, of which there are 1 to [`CHUNK_ROWS_MAX`], from the front of `bytes`.
pub(super) fn decode(bytes: &mut &[u8], values: &mut [i64]) -> Option<()> {
    let mut bits = BitReader::new(bytes);
    let levels = take_levels(&mut bits, values.len())?;
    let mut classes = [levels[0].0; CHUNK_ROWS_MAX];
    if levels.len() > 1 {
        let classes = &mut classes[..values.len().next_multiple_of(LANES)];
        StateTable::new(&levels, values.len()).take_classes(&mut bits, classes);
    }
    for (value, class) in values.iter_mut().zip(classes) {
        let (start, width) = CLASS_STARTS[usize::from(class)];
        // Negative numbers have their bits inverted, and so count downwards from their start.
        *value = start ^ bits.take_wide(width).cast_signed();
    }
    *bytes = bits.rest()?;
    Some(())
}

#[inline(always)]
fn class_of(value: i64) -> u8 {
    let magnitude = (value ^ value >> 63).cast_unsigned();
    let width = bit_length(magnitude | 3) - 2;
    let rank = 2 * width as u8 + (magnitude >> width) as u8; // below SIDE_CLASSES
    (ZERO_CLASS + rank) ^ (value >> 63) as u8
}

/// The value of each class that is nearest to zero, and the number of its noise bits.
const CLASS_STARTS: [(i64, u32); CLASSES] = {
    let mut starts = [(0, 0); CLASSES];
    let mut rank = 0;
    while rank < SIDE_CLASSES {
        let width = (rank / 2).saturating_sub(1);
        let start = ((rank - 2 * width) as i64) << width;
        starts[(ZERO_CLASS + rank) as usize] = (start, width as u32);
        starts[!(ZERO_CLASS + rank) as usize] = (!start, width as u32);
        rank += 1;
    }
    starts
};

/// Returns the level whose count is nearest by ratio.
fn level_of(count: u32) -> u8 {
    1 + LEVEL_COUNTS[1..].windows(2).take_while(|pair| pair[0] * pair[1] < count * count).count() as u8 // below 16
}

/// Appends the first class, the number of further ones, and the level of each.
fn put_levels(levels: &[(u8, u8)], bits: &mut BitWriter<'_>) {
    let mut next = u32::from(levels[0].0);
    bits.put(next.into(), 8);
    bits.put(levels.len() as u64 - 1, 8);
    for (class, level) in levels.iter().filter(|_| levels.len() > 1) {
        while next < u32::from(*class) {
            let gap = (u32::from(*class) - next).min(1 << LEVEL_BITS);
            bits.put(u64::from(gap - 1) << LEVEL_BITS, 2 * LEVEL_BITS);
            next += gap;
        }
        bits.put((*level).into(), LEVEL_BITS);
        next += 1;
    }
}

/// Returns the classes of `count` values with their levels, at least one.
fn take_levels(bits: &mut BitReader<'_>, count: usize) -> Option<Vec<(u8, u8)>> {
    let mut next = bits.take(8);
    let classes = Some(bits.take(8) as usize + 1).filter(|classes| *classes <= count)?;
    let mut levels = Vec::with_capacity(classes);
    while levels.len() < classes {
        let class = u8::try_from(next).ok()?;
        match if classes == 1 { 1 } else { bits.take(LEVEL_BITS) } {
            0 => next += bits.take(LEVEL_BITS),
            level => levels.push((class, level as u8)), // four bits
        }
        next += 1;
    }
    Some(levels)
}

/// The states of the coder. Each class has a share of them that is about its frequency.
struct StateTable {
    state_bits: u32,
    /// The number of states of each class.
    shares: [u16; CLASSES],
    /// The class of each state.
    classes: [u8; STATES_MAX],
}

impl StateTable {
    /// Makes the table for `count` values of at least two classes, and no more classes than values.
    fn new(levels: &[(u8, u8)], count: usize) -> Self {
        // With half as many states as values, the table is quick to build, and each class has one.
        let state_bits = bit_length((count / 2).max(2 * levels.len()) as u64 - 1).clamp(5, STATE_BITS_MAX);
        let states = 1_u32 << state_bits;
        let total: u32 = levels.iter().map(|(_, level)| LEVEL_COUNTS[usize::from(*level)]).sum();
        let is_rare = |level: u8| LEVEL_COUNTS[usize::from(level)] * states <= total;
        let common = levels.iter().filter(|(_, level)| !is_rare(*level));
        let mut weight_left: u32 = common.map(|(_, level)| LEVEL_COUNTS[usize::from(*level)]).sum();
        let mut states_left = states - levels.iter().filter(|(_, level)| is_rare(*level)).count() as u32;
        let mut classes_left = levels.iter().filter(|(_, level)| !is_rare(*level)).count() as u32;
        let mut table = Self { state_bits, shares: [0; CLASSES], classes: [0; STATES_MAX] };
        // The step is odd, so it visits each state once.
        let (mut state, step) = (0, states / 2 + states / 8 + 3);
        for (class, level) in levels {
            let weight = LEVEL_COUNTS[usize::from(*level)];
            let mut share = 1;
            if !is_rare(*level) {
                classes_left -= 1;
                share = ((weight * states_left + weight_left / 2) / weight_left).clamp(1, states_left - classes_left);
                weight_left -= weight;
                states_left -= share;
            }
            table.shares[usize::from(*class)] = share as u16; // at most STATES_MAX
            for _ in 0..share {
                table.classes[state as usize] = *class;
                state = (state + step) & (states - 1);
            }
        }
        assert_eq!(states_left, 0, "each state has a class");
        table
    }

    /// Appends `classes`, whose number is a multiple of [`LANES`].
    fn put_classes(&self, classes: &[u8], bits: &mut BitWriter<'_>) {
        let states: u16 = 1 << self.state_bits;
        // For each class: the most bits that a step to it writes, the least state for which it writes that many, and
        // the place of its states in `by_class`, less its share.
        let (mut rules, mut next, mut start) = ([(0, 0, 0); CLASSES], [0; CLASSES], 0);
        for ((rule, next), share) in rules.iter_mut().zip(&mut next).zip(self.shares).filter(|(_, share)| *share > 0) {
            let width = self.state_bits - share.ilog2();
            *rule = (width, u32::from(share) << width, u32::from(start).wrapping_sub(share.into()));
            *next = start;
            start += share;
        }
        let mut by_class = [0; STATES_MAX];
        for (state, class) in (states..2 * states).zip(self.classes) {
            by_class[usize::from(next[usize::from(class)])] = state;
            next[usize::from(class)] += 1;
        }
        // The decoder undoes the steps of the encoder, so these go from the last class to the first.
        let mut lanes: [u32; LANES] = [states.into(); LANES];
        let mut turns = [(0, 0); CHUNK_ROWS_MAX / LANES];
        let turns = &mut turns[..classes.len() / LANES];
        for ((word, word_bits), classes) in turns.iter_mut().zip(classes.as_chunks::<LANES>().0).rev() {
            for (state, class) in lanes.iter_mut().zip(classes) {
                let (most, least_state, start) = rules[usize::from(*class)];
                let width = most - u32::from(*state < least_state);
                *word |= (*state & ((1 << width) - 1)) << *word_bits;
                *word_bits += width;
                *state = by_class[start.wrapping_add(*state >> width) as usize % STATES_MAX].into();
            }
        }
        lanes.iter().for_each(|state| bits.put((state - u32::from(states)).into(), self.state_bits));
        turns.iter().for_each(|(word, word_bits)| bits.put((*word).into(), *word_bits));
    }

    /// Fills `classes`, whose number is a multiple of [`LANES`].
    fn take_classes(&self, bits: &mut BitReader<'_>, classes: &mut [u8]) {
        let states: u16 = 1 << self.state_bits;
        // For each state: the first of the states that follow it, the bits that choose one of these, and its class.
        let mut steps = [(0_u16, 0_u8, 0_u8); STATES_MAX];
        let mut next = self.shares;
        for (step, class) in steps[..states.into()].iter_mut().zip(self.classes) {
            let rank = next[usize::from(class)];
            next[usize::from(class)] += 1;
            let width = rank.leading_zeros() - states.leading_zeros();
            *step = ((rank << width) - states, width as u8, class); // at most STATE_BITS_MAX
        }
        let mut lanes = [(); LANES].map(|()| bits.take(self.state_bits) as usize);
        for turn in classes.as_chunks_mut::<LANES>().0 {
            let (word, mut used) = (bits.peek(), 0);
            for (state, class) in lanes.iter_mut().zip(turn) {
                let (first, width, own) = steps[*state % STATES_MAX];
                *class = own;
                *state = usize::from(first) + (word >> used & mask(width.into())) as usize;
                used += u32::from(width);
            }
            bits.skip(used);
        }
    }
}
