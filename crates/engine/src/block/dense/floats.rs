//! Dense floats, bit for bit. Each is the nearest point of a grid, such as hundredths, and a correction: the distance
//! of its bits from those of that point. Both are columns of integers.
//!
//! So `51.846000000000004` is 51846 thousandths and one unit in the last place. Any float has a correction, also NaN,
//! so a grid that does not fit only costs space.

use super::bits::bit_length;
use super::integers;
use crate::block::varint::zigzag;

/// Values by which a grid is chosen, about.
const SAMPLE_VALUES: usize = 24;
/// Decimal places of the finest grid. Its divisor is exact, also when tripled, so that a division rounds only once.
const PLACES_MAX: u8 = 21;
/// 1.5 * 2^52. Adding a number of up to 2^51 to it rounds that to an integer, which the lower bits of the sum spell.
const ROUNDING: f64 = 6_755_399_441_055_744.0;
const WHOLE_MAX: f64 = (1_u64 << 51) as f64;
/// Costs are counted in such parts of a bit.
const BIT: i64 = 16;
/// The cost of a decimal place, and of a factor of three.
const PLACE_COST: i64 = 53;
const THIRDS_COST: i64 = 25;

/// The kind of a grid. The numbers are stored: never renumber.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum GridKind {
    /// Integers over a power of ten.
    Decimals = 0,
    /// Integers over three times a power of ten: the means of 3, 6, 12 or 60 decimals.
    Thirds = 1,
    /// Decimals that were rounded to 32 bits, and widened again.
    NarrowedDecimals = 2,
    /// All floats of 32 bits.
    Singles = 3,
    /// All floats.
    Doubles = 4,
}

/// Floats that have a number, in order.
#[derive(Clone, Copy, Debug)]
struct Grid {
    kind: GridKind,
    places: u8,
    divisor: f64,
}

impl Grid {
    fn new(kind: GridKind, places: u8) -> Self {
        let divisor = (0..places).fold(if kind == GridKind::Thirds { 3.0 } else { 1.0 }, |divisor, _| divisor * 10.0);
        Self { kind, places, divisor }
    }

    fn from_stored(byte: u8) -> Option<Self> {
        use GridKind::{Decimals, Doubles, NarrowedDecimals, Singles, Thirds};
        let kind = *[Decimals, Thirds, NarrowedDecimals, Singles, Doubles].get(usize::from(byte >> 5))?;
        (byte & 31 <= PLACES_MAX).then(|| Self::new(kind, byte & 31))
    }

    /// Returns the number of the nearest point, or `None` if the value is outside the grid.
    #[inline(always)]
    fn nearest(self, bits: i64) -> Option<i64> {
        let value = f64::from_bits(bits.cast_unsigned());
        match self.kind {
            GridKind::Doubles => Some(in_order(bits)),
            GridKind::Singles => {
                let single = (value as f32).to_bits().cast_signed();
                (!value.is_nan()).then_some((single ^ (single >> 31 & i32::MAX)).into())
            }
            _ => {
                let scaled = value * self.divisor;
                let whole = (scaled + ROUNDING).to_bits().wrapping_sub(ROUNDING.to_bits());
                (scaled.abs() < WHOLE_MAX).then_some(whole.cast_signed())
            }
        }
    }

    /// Returns the bits of a point. The encoder names no point that is NaN, whose bits would depend on the processor.
    #[inline(always)]
    fn point(self, number: i64) -> i64 {
        let value = match self.kind {
            GridKind::Doubles => return in_order(number),
            GridKind::Singles => {
                let single = number as i32; // the encoder has no others
                f32::from_bits((single ^ (single >> 31 & i32::MAX)).cast_unsigned()).into()
            }
            GridKind::NarrowedDecimals => ((number as f64 / self.divisor) as f32).into(),
            GridKind::Decimals | GridKind::Thirds => number as f64 / self.divisor,
        };
        value.to_bits().cast_signed()
    }

    /// Estimates the mean cost of the corrections of a sample.
    fn correction_cost(self, sample: &[i64]) -> i64 {
        let cost = |bits: &i64| match self.nearest(*bits).map(|number| bits.wrapping_sub(self.point(number))) {
            Some(0) => 0,
            Some(correction) => i64::from(bit_length(zigzag(correction))) + 1,
            None => 64,
        };
        BIT * sample.iter().map(cost).sum::<i64>() / sample.len() as i64
    }

    /// Chooses the grid with the fewest bits below the units, with those of the corrections.
    fn choose(values: &[i64]) -> Self {
        let sample = values.iter().copied().step_by((values.len() / SAMPLE_VALUES) | 1);
        // Zeros are on every grid, and values that are not finite on none.
        let exponent = |bits: &i64| (bits >> 52 & 0x7ff) - 1_023;
        let mut sample = Vec::from_iter(sample.filter(|bits| (-1_022..=1_023).contains(&exponent(bits))));
        if sample.is_empty() {
            sample.extend(values.iter().filter(|bits| **bits != 0).take(SAMPLE_VALUES));
        }
        let Some(mean) = (BIT * sample.iter().map(exponent).sum::<i64>()).checked_div(sample.len() as i64) else {
            return Self::new(GridKind::Decimals, 0);
        };
        let mut best = (Self::new(GridKind::Doubles, 0), 52 * BIT - mean);
        let mut consider = |kind, places, cost: i64| {
            if cost < best.1 {
                let grid = Self::new(kind, places);
                let cost = cost + grid.correction_cost(&sample);
                best = if cost < best.1 { (grid, cost) } else { best };
            }
        };
        for places in 0..=PLACES_MAX {
            let cost = PLACE_COST * i64::from(places);
            consider(GridKind::Decimals, places, cost);
            consider(GridKind::NarrowedDecimals, places, cost);
            consider(GridKind::Thirds, places, cost + THIRDS_COST);
        }
        // Decimals that are exact win a tie: they keep the steps of a counter equal beyond a power of two.
        if best.0.kind == GridKind::Doubles || best.0.correction_cost(&sample) > 0 {
            let singles = Self::new(GridKind::Singles, 0);
            if 23 * BIT - mean + singles.correction_cost(&sample) < best.1 {
                return singles;
            }
        }
        best.0
    }
}

/// Turns the bits of a float into an integer that has its order, and back.
#[inline(always)]
pub(super) fn in_order(bits: i64) -> i64 {
    bits ^ (bits >> 63 & i64::MAX)
}

/// Appends the floats with these bits, of which there is at least one.
pub(super) fn encode(values: &[i64], out: &mut Vec<u8>) {
    let grid = Grid::choose(values);
    // A value outside the grid takes the number of its neighbour, which disturbs the prediction least.
    let mut number = values.iter().find_map(|bits| grid.nearest(*bits)).unwrap_or(0);
    let numbers = Vec::from_iter(values.iter().map(|bits| {
        number = grid.nearest(*bits).unwrap_or(number);
        number
    }));
    let corrections = values.iter().zip(&numbers).map(|(bits, number)| bits.wrapping_sub(grid.point(*number)));
    out.push((grid.kind as u8) << 5 | grid.places);
    integers::encode(&numbers, out);
    integers::encode(&Vec::from_iter(corrections), out);
}

/// Fills `values`, of which there is at least one, with the bits of floats from the front of `bytes`.
pub(super) fn decode(bytes: &mut &[u8], values: &mut [i64]) -> Option<()> {
    let grid = Grid::from_stored(*bytes.split_off_first()?)?;
    let mut corrections = vec![0; values.len()];
    integers::decode(bytes, values)?;
    integers::decode(bytes, &mut corrections)?;
    values.iter_mut().zip(corrections).for_each(|(value, by)| *value = grid.point(*value).wrapping_add(by));
    Some(())
}
