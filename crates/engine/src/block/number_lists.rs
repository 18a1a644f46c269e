//! The encoding of texts that are lists of numbers, as native histograms are. The numbers at one position of all texts
//! form a dense column. Layout: `docs/internals/formats/dense.md`. Pure and total: any bytes give texts or `None`.

use std::fmt::Write as _;

use meridian_frame::codec::{Span, Texts};

use super::dense::{self, NumberKind};
use super::varint;

/// Fewer texts save less than the headers of their columns cost.
const TEXTS_MIN: usize = 4;
/// Limit on the numbers of all texts. It bounds the memory that a few bytes can ask of a reader.
const NUMBERS_MAX: usize = 1 << 20;

/// Returns `None` unless each text is a list of numbers that [`put_number`] writes exactly as they are.
pub(super) fn encode<'a>(texts: impl ExactSizeIterator<Item = &'a str>) -> Option<Vec<u8>> {
    (texts.len() >= TEXTS_MIN).then_some(())?;
    let (mut columns, mut lengths, mut total) = (Vec::<Vec<f64>>::new(), Vec::new(), 0);
    let mut scratch = String::new();
    for text in texts {
        let before = total;
        for (position, word) in text.split(' ').enumerate() {
            let number = number_of(word, &mut scratch).filter(|_| total < NUMBERS_MAX)?;
            columns.resize_with(columns.len().max(position + 1), Vec::new);
            columns[position].push(number);
            total += 1;
        }
        lengths.push((total - before) as i64); // at most NUMBERS_MAX
    }
    let mut out = Vec::new();
    put_column(NumberKind::Integer, &lengths, &mut out);
    for column in columns {
        match column.iter().map(|number| whole(*number)).collect::<Option<Vec<_>>>() {
            Some(integers) => put_column(NumberKind::Integer, &integers, &mut out),
            None => {
                let bits = Vec::from_iter(column.iter().map(|number| number.to_bits().cast_signed()));
                put_column(NumberKind::Float, &bits, &mut out);
            }
        }
    }
    Some(out)
}

/// Appends `count` texts, which must take all of `bytes`.
pub(super) fn decode(mut bytes: &[u8], count: usize, out: &mut Texts) -> Option<()> {
    let lengths = take_column(&mut bytes, count).filter(|(kind, _)| *kind == NumberKind::Integer)?.1;
    let lengths =
        lengths.into_iter().map(|length| usize::try_from(length).ok().filter(|n| (1..=NUMBERS_MAX).contains(n)));
    let lengths = lengths.collect::<Option<Vec<_>>>().filter(|all| all.iter().sum::<usize>() <= NUMBERS_MAX)?;
    let mut sorted = lengths.clone();
    sorted.sort_unstable();
    let mut columns = Vec::new();
    for position in 0..*sorted.last()? {
        let (kind, values) = take_column(&mut bytes, count - sorted.partition_point(|length| *length <= position))?;
        columns.push((kind, values.into_iter()));
    }
    bytes.is_empty().then_some(())?;
    for length in lengths {
        let start = out.text.len();
        for (kind, values) in &mut columns[..length] {
            match (kind, values.next()?) {
                (NumberKind::Integer, integer) => put_integer(integer, &mut out.text),
                (NumberKind::Float, bits) => put_number(f64::from_bits(bits.cast_unsigned()), &mut out.text),
            }
            out.text.push(' ');
        }
        out.text.pop();
        let (start, end) = (u32::try_from(start).ok()?, u32::try_from(out.text.len()).ok()?);
        out.spans.push(Span { start, len: end - start });
    }
    Some(())
}

fn put_column(kind: NumberKind, values: &[i64], out: &mut Vec<u8>) {
    let mut bytes = Vec::new();
    dense::encode(kind, values, &mut bytes);
    varint::put((bytes.len() as u64) << 1 | u64::from(kind == NumberKind::Float), out);
    out.extend(bytes);
}

fn take_column(bytes: &mut &[u8], count: usize) -> Option<(NumberKind, Vec<i64>)> {
    let header: usize = varint::take_as(bytes)?;
    let kind = if header & 1 == 1 { NumberKind::Float } else { NumberKind::Integer };
    Some((kind, kind.decode(bytes.split_off(..header >> 1)?, count)?))
}

fn number_of(word: &str, scratch: &mut String) -> Option<f64> {
    let number = word.parse().ok()?;
    scratch.clear();
    put_number(number, scratch);
    (scratch == word).then_some(number)
}

/// Returns the integer that has exactly this value. Negative zero has none.
fn whole(number: f64) -> Option<i64> {
    Some(number as i64).filter(|integer| (*integer as f64).to_bits() == number.to_bits() && *integer < i64::MAX)
}

/// Writes the shortest digits that read back as the number. They are stored: the golden bytes guard them.
fn put_number(number: f64, text: &mut String) {
    match whole(number) {
        Some(integer) => put_integer(integer, text),
        None => write!(text, "{number:?}").expect("a String takes everything"),
    }
}

#[inline]
fn put_integer(integer: i64, text: &mut String) {
    text.push_str(itoa::Buffer::new().format(integer));
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn decoded(bytes: &[u8], count: usize) -> Option<Vec<String>> {
        let mut texts = Texts::default();
        decode(bytes, count, &mut texts).map(|()| texts.iter().map(str::to_owned).collect())
    }

    #[test]
    fn the_stored_form_stays() {
        let texts = ["0 0.1 7", "0 1e-7 8 -0.0", "0 1e21 9", "0 NaN", "0 -inf 10 3", "0 12345.678 11"];
        let bytes = encode(texts.into_iter()).unwrap();
        let hex = String::from_iter(bytes.iter().map(|byte| format!("{byte:02x}")));
        let golden = [
            "14000160007f0221f2fb070a01010000009b01008002c0e6cc99b3e6cc99f70ffeffffffffffff1704040119f0f0f0f0",
            "f0f0f0010f0f0f0f0f0f0f125011c6ac00a5ceed6f1a6c4d0032e19117c21d0bd191b2514eb9a5c64b3729e35f0f0000",
            "0e0002e0010280003f000009006002800001f0ffffffffffffffff1fffffffffffffffffff018000",
        ];
        assert_eq!(hex, golden.concat());
        assert_eq!(decoded(&bytes, texts.len()).unwrap(), texts);
    }

    #[test]
    fn texts_that_would_come_back_differently_are_left_alone() {
        for text in ["", "1 ", "1  2", "01", "+1", "1.0", "1e3", "nan", "9007199254740993", "1 a"] {
            assert_eq!(encode(["1", "2", "3", text].into_iter()), None, "{text:?}");
        }
    }

    proptest! {
        #[test]
        fn lists_come_back_and_damage_gives_texts_or_none(
            lists in prop::collection::vec(
                prop::collection::vec(prop_oneof![any::<f64>(), (-9..99).prop_map(f64::from)], 1..6), 4..40,
            ),
            (place, byte) in any::<(prop::sample::Index, u8)>(),
        ) {
            let word = |number: &f64| { let mut word = String::new(); put_number(*number, &mut word); word };
            let texts = Vec::from_iter(lists.iter().map(|list| Vec::from_iter(list.iter().map(word)).join(" ")));
            let mut bytes = encode(texts.iter().map(String::as_str)).unwrap();
            prop_assert_eq!(decoded(&bytes, texts.len()).unwrap(), &texts[..]);
            *place.get_mut(&mut bytes) = byte;
            prop_assert!(decoded(&bytes, texts.len()).is_none_or(|other| other.len() == texts.len()));
        }
    }
}
