//! Tests that dense columns come back bit for bit, that they are small for the kinds of values that instruments give,
//! and that any bytes are values or `None`.

use meridian_env::Rng;
use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

const KINDS: [NumberKind; 2] = [NumberKind::Integer, NumberKind::Float];

fn encoded(kind: NumberKind, values: &[i64]) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(kind, values, &mut bytes);
    assert_eq!(kind.decode(&bytes, values.len()).as_deref(), Some(values));
    bytes
}

fn bits(value: f64) -> i64 {
    value.to_bits().cast_signed()
}

/// Returns a full column that walks by up to 7 in each direction, which takes about four bits a value.
fn walk() -> Vec<i64> {
    let rng = Rng::from_seed(1);
    let mut value = 20_000;
    let step = |_| {
        value += (rng.u64() % 15).cast_signed() - 7;
        value
    };
    (0..CHUNK_ROWS_MAX).map(step).collect()
}

fn bits_a_value(kind: NumberKind, values: impl IntoIterator<Item = i64>) -> f64 {
    let values = Vec::from_iter(values);
    (8 * encoded(kind, &values).len()) as f64 / values.len() as f64
}

/// Draws values of one kind, and a few of any other.
fn any_column() -> impl Strategy<Value = Vec<i64>> {
    let odd = prop_oneof![
        any::<i64>(),
        prop::sample::select([f64::NAN, f64::INFINITY, -0.0, 5e-324, f64::MAX, 3.5e38].map(bits).to_vec()),
        prop::sample::select(vec![i64::MIN, i64::MAX, 0, -1, 0x7ff0_0000_0000_0002]),
    ];
    let rows = prop_oneof![vec((any::<i64>(), 1..3_usize), 1..600), vec((any::<i64>(), 1..40_usize), 1..60)];
    (0..9_u8, 0..64_u32, rows, vec((any::<usize>(), odd), 0..4)).prop_map(|(shape, shift, rows, odd)| {
        let steps = rows.into_iter().flat_map(|(seed, repeats)| std::iter::repeat_n(seed >> shift, repeats));
        let mut sum = 0_i64;
        let value = |(step, at): (i64, i64)| {
            sum = sum.wrapping_add(step);
            match shape {
                0 => step,
                1 => sum,
                2 => sum.wrapping_mul(1_000),
                3 => (at * 15_000).wrapping_add(step),
                4 => bits(sum as f64 / 100.0),
                5 => bits(step as f64 * 0.1),
                6 => bits(((step as f64 / 1e3) as f32).into()),
                7 => bits((step as f32).sqrt().into()),
                _ => bits(step as f64 / 30.0),
            }
        };
        let mut values = Vec::from_iter(steps.zip(0..).take(CHUNK_ROWS_MAX).map(value));
        let count = values.len();
        odd.into_iter().for_each(|(at, value)| values[at % count] = value);
        values
    })
}

proptest! {
    #[test]
    fn values_come_back(values in any_column()) {
        for kind in KINDS {
            encoded(kind, &values);
        }
    }

    /// The states must be shared out for any frequencies, also for many classes that are nearly rare.
    #[test]
    fn each_class_gets_a_state(counts in vec(0..9_usize, 2..252), common in 0..900_usize) {
        let class = |at: usize| (2 + at as i64 % 2) << (at / 4).min(61) ^ -(at as i64 / 2 % 2);
        let values = counts.iter().enumerate().flat_map(|(at, count)| std::iter::repeat_n(class(at), *count));
        let values = Vec::from_iter(std::iter::repeat_n(0, common + 1).chain(values).take(CHUNK_ROWS_MAX));
        let (mut bytes, mut decoded) = (Vec::new(), vec![0; values.len()]);
        entropy::encode(&values, &mut bytes);
        let rest = &mut &bytes[..];
        prop_assert_eq!(entropy::decode(rest, &mut decoded), Some(()));
        prop_assert_eq!((decoded, rest.len()), (values, 0));
    }

    #[test]
    fn changed_bytes_are_values_or_none(values in any_column(), changes in vec((0..64_usize, any::<u8>()), 1..4)) {
        for kind in KINDS {
            let mut bytes = encoded(kind, &values);
            let length = bytes.len();
            prop_assert_eq!(kind.decode(&bytes[..length - 1], values.len()), None);
            changes.iter().for_each(|(at, byte)| bytes[at % length] = *byte);
            prop_assert!(kind.decode(&bytes, values.len()).is_none_or(|decoded| decoded.len() == values.len()));
        }
    }
}

#[test]
fn the_spelling_of_a_reading_costs_little() {
    type Spelling = fn(f64) -> f64;
    let spellings: [(&str, Spelling, f64); 6] = [
        ("decimals", |steps| steps / 100.0, 4.3),
        ("a product", |steps| steps * 0.001, 5.0),
        ("a float of 32 bits", |steps| ((steps / 100.0) as f32).into(), 4.3),
        ("a mean of three", |steps| steps / 30.0, 4.3),
        ("the steps of a converter", |steps| (steps * 0.0671).mul_add(1e3, 0.5).floor() / 1e3, 5.5),
        ("a curve of 32 bits", |steps| (steps as f32).ln().into(), 5.5),
    ];
    for (name, spelling, most) in spellings {
        let found = bits_a_value(NumberKind::Float, walk().into_iter().map(|steps| bits(spelling(steps as f64))));
        assert!(found < most, "{name}: {found} bits");
    }
}

#[test]
fn counters_and_late_scrapes_cost_their_noise() {
    let mut total = 0;
    let counter = walk().into_iter().map(|rate| {
        total += rate;
        total
    });
    assert!(bits_a_value(NumberKind::Integer, counter) < 4.4);
    let rng = Rng::from_seed(2);
    let late_ms = |_| if rng.u64().is_multiple_of(10) { (rng.u64() % 8).cast_signed() } else { 0 };
    let times = (0..1_024).map(|at| (1_798_761_600_000 + 15_000 * at + late_ms(at)) * 1_000_000);
    assert!(bits_a_value(NumberKind::Integer, times) < 1.0);
}

#[test]
fn golden() {
    let floats = |spelling: fn(f64) -> f64| walk()[..40].iter().map(|steps| bits(spelling(*steps as f64))).collect();
    let columns: [(&str, NumberKind, Vec<i64>); 12] = [
        ("constant", NumberKind::Integer, vec![-3_000; 3]),
        ("level", NumberKind::Integer, (0..40).map(|at| at * 7 % 5 * 4_096).collect()),
        ("step", NumberKind::Integer, walk()[..40].to_vec()),
        ("trend", NumberKind::Integer, (0..40).map(|at| at * at * 50 + at % 2).collect()),
        ("line", NumberKind::Integer, (0..40).map(|at| at * 15_000 + i64::from(at % 7 == 3) * 4).collect()),
        ("runs", NumberKind::Integer, (0..40).map(|at| at * at / 500).collect()),
        ("decimals", NumberKind::Float, floats(|steps| steps * 0.001)),
        ("thirds", NumberKind::Float, floats(|steps| steps / 30.0)),
        ("narrowed", NumberKind::Float, floats(|steps| ((steps / 100.0) as f32).into())),
        ("singles", NumberKind::Float, floats(|steps| (steps as f32).sqrt().into())),
        ("doubles", NumberKind::Float, vec![bits(1e-30 / 7.0), bits(-1e-25 / 7.0), 0x7ff0_0000_0000_0002]),
        ("dictionary", NumberKind::Float, floats(|steps| (steps % 3.0 + 2.0).sqrt())),
    ];
    let line = |(name, kind, values): &(&str, NumberKind, Vec<i64>)| {
        format!("{name}: {}\n", String::from_iter(encoded(*kind, values).iter().map(|byte| format!("{byte:02x}"))))
    };
    let found = String::from_iter(columns.iter().map(line));
    assert_eq!(found, include_str!("../testdata/dense_v1.txt"), "the encoding changed: these bytes must still be read");
}
