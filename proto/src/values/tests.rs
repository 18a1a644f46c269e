//! Compares the codec of `Values` with the one that prost generates.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

#[derive(Message)]
struct GeneratedValues {
    #[prost(double, repeated, tag = "1")]
    f64: Vec<f64>,
    #[prost(sint64, repeated, tag = "2")]
    i64: Vec<i64>,
    #[prost(uint64, repeated, tag = "3")]
    u64: Vec<u64>,
    #[prost(bool, repeated, tag = "4")]
    boolean: Vec<bool>,
    #[prost(string, repeated, tag = "5")]
    text: Vec<String>,
    #[prost(uint32, repeated, tag = "6")]
    absent: Vec<u32>,
}

/// Words of every length, or only of one and two bytes.
fn words() -> impl Strategy<Value = Vec<u64>> {
    let from = |shift_min: u32| vec((any::<u64>(), shift_min..64).prop_map(|(word, shift)| word >> shift), 0..150);
    prop_oneof![from(0), from(49), from(50), from(51), Just(vec![127, 128, 16_383]), Just(vec![16_384, u64::MAX])]
}

fn generated() -> impl Strategy<Value = GeneratedValues> {
    let signed = |word: u64| (word >> 1).cast_signed() ^ -(word & 1).cast_signed();
    let numbers = (vec(any::<u64>().prop_map(f64::from_bits), 0..150), words(), words());
    (numbers, any::<(Vec<bool>, [String; 2], Vec<u32>)>()).prop_map(move |(numbers, (boolean, text, absent))| {
        let (f64, i64, u64) = numbers;
        GeneratedValues { f64, i64: i64.into_iter().map(signed).collect(), u64, boolean, text: text.into(), absent }
    })
}

/// Checks that both codecs refuse these bytes, or read the same values and write the same bytes for them.
fn assert_alike(bytes: &[u8]) {
    let ours = Values::decode(bytes).ok().map(|values| {
        let (len, bytes) = (values.encoded_len(), values.encode_to_vec());
        let Values { f64, i64, u64, boolean, text, absent } = values;
        (len, bytes, GeneratedValues { f64, i64, u64, boolean, text, absent }.encode_to_vec())
    });
    let theirs = GeneratedValues::decode(bytes).ok().map(|values| values.encode_to_vec());
    assert_eq!(ours, theirs.map(|bytes| (bytes.len(), bytes.clone(), bytes)));
}

#[test]
fn an_error_names_its_field() {
    for tag in F64..=ABSENT {
        let cut_short = &[(tag << 3 | WireType::LengthDelimited as u32) as u8, 8][..];
        let ours = Values::decode(cut_short).expect_err("eight bytes are missing").to_string();
        let theirs = GeneratedValues::decode(cut_short).expect_err("eight bytes are missing").to_string();
        assert_eq!(ours, theirs.replace("GeneratedValues", "Values"));
    }
}

proptest! {
    #[test]
    fn whole_damaged_and_cut_messages_are_read_alike(
        values in generated(),
        (at, byte) in any::<(prop::sample::Index, u8)>(),
    ) {
        let mut bytes = values.encode_to_vec().repeat(2);
        assert_alike(&bytes);
        let at = at.index(bytes.len());
        assert_alike(&bytes[..at]);
        bytes[at] = byte;
        assert_alike(&bytes);
    }

    #[test]
    fn any_content_of_a_list_is_read_alike(tag in 1..8_u32, content in vec(any::<u8>(), 0..24)) {
        let mut bytes = Vec::new();
        encoding::bytes::encode(tag, &content, &mut bytes);
        assert_alike(&bytes);
    }

    #[test]
    fn numbers_need_not_be_packed(values in generated()) {
        let mut bytes = Vec::new();
        encoding::double::encode_repeated(F64, &values.f64, &mut bytes);
        encoding::sint64::encode_repeated(I64, &values.i64, &mut bytes);
        encoding::uint64::encode_repeated(U64, &values.u64, &mut bytes);
        assert_alike(&bytes);
    }
}

#[test]
fn no_values_take_no_bytes() {
    assert_alike(&[]);
}

#[test]
fn the_schema_has_these_fields_and_no_others() {
    let schema = include_str!("../../meridian/v1/data.proto");
    let fields = schema.lines().skip_while(|line| *line != "message Values {").skip(1).take_while(|line| *line != "}");
    let fields: Vec<_> = fields.map(str::trim).filter(|line| !line.starts_with("//")).collect();
    let expected = [
        ("double f64", F64),
        ("sint64 i64", I64),
        ("uint64 u64", U64),
        ("bool boolean", BOOLEAN),
        ("string text", TEXT),
        ("uint32 absent", ABSENT),
    ];
    assert_eq!(fields, expected.map(|(field, number)| format!("repeated {field} = {number};")));
}
