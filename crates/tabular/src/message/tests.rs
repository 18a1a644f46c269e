//! Tests the decoder by the cases of `testdata/json_messages.txt`, against serde_json's own values, and with any bytes.

use proptest::prelude::*;
use serde_json::json;
use serde_json::value::RawValue;

use super::*;

/// Pattern of the pieces that messages are made of.
const PIECE: &str = r#"[\[\]{},:"]|"(t|n|f|o)":|\{"n":\[|-?[0-9.e]{1,4}|nan|ON|"\{\\"f\\":1\}"|\PC"#;

fn path(text: &str) -> MessagePath {
    MessagePath::parse(text).expect("a path")
}

fn timed(unit_nanos: Option<i64>, format: Option<&str>) -> Option<TimeMapping> {
    Some(TimeMapping { path: path("t"), unit_nanos, format: format.map(str::to_owned), zone: None })
}

fn mapping() -> MessageMapping {
    let names = ["f", "i", "u", "b", "s"];
    let fields = names.into_iter().zip(FieldType::ALL).map(|(name, kind)| FieldMapping::new(name, path(name), kind));
    MessageMapping {
        time: timed(Some(1_000_000), None),
        tags: vec![("city".into(), path("city")), ("id".into(), path("/device/a~1b"))],
        fields: fields.chain([FieldMapping::new("second", path("/list/1/v"), FieldType::F64)]).collect(),
        ..MessageMapping::default()
    }
}

fn decode(mapping: MessageMapping, message: &[u8]) -> Vec<DecodedElement> {
    let mut elements = Vec::new();
    MessageDecoder::new(mapping).decode_json(message, Timestamp::default(), |element| elements.push(element));
    elements
}

fn show(mapping: MessageMapping, message: &[u8]) -> String {
    let no_field = MessageDecoder::new(mapping.clone()).no_field_reason();
    let lines = decode(mapping, message).into_iter().map(|element| match element.row {
        Ok(MessageRow { fields, .. }) if fields.is_empty() => format!("rejected: {no_field}\n"),
        Ok(MessageRow { key, time, fields, .. }) => {
            format!("{key:?} {fields:?} {}\n", time.map_or("no time".to_owned(), |time| time.to_string()))
        }
        Err(reason) => format!("rejected: {reason}\n"),
    });
    lines.collect()
}

#[test]
fn messages_give_their_rows_or_a_reason() {
    let expected = include_str!("../../testdata/json_messages.txt");
    let messages = expected.lines().filter_map(|line| line.strip_prefix("> "));
    let found: String =
        messages.map(|message| format!("> {message}\n{}", show(mapping(), message.as_bytes()))).collect();
    assert!(found == expected, "{found}");
}

#[test]
fn times_follow_the_unit_and_the_format() {
    let time = |unit, format: Option<&str>, value: &str| {
        let mapping = MessageMapping { time: timed(unit, format), ..mapping() };
        show(mapping, format!("{{\"f\":1,\"t\":{value}}}").as_bytes())
    };
    assert!(time(None, None, "1767225600").contains("set time_unit"));
    assert!(time(None, None, "\"1767225600\"").contains("set time_unit"));
    assert!(time(Some(1), None, "1767225600000000001").ends_with("2026-01-01T00:00:00.000000001Z\n"));
    assert!(time(Some(1_000_000_000), None, "1767225600.123456789").ends_with("00:00.123456789Z\n"));
    assert!(time(None, Some("%d.%m.%Y %H:%M"), "\"03.04.2026 10:30\"").ends_with("2026-04-03T10:30:00Z\n"));
    assert!(time(None, Some("%Y%m%d"), "20260403").ends_with("2026-04-03T00:00:00Z\n"));
}

#[test]
fn encodings_sizes_and_depth_are_named_or_harmless() {
    assert_eq!(show(mapping(), b"\xef\xbb\xbf [{\"f\":1}]\r\n"), show(mapping(), b"{\"f\":1}"));
    assert_eq!(show(mapping(), b"{\"s\":\"\xe9\"}"), "rejected: the message is not UTF-8 at byte 7\n");
    let long = json!({ "s": "x".repeat(65_537) }).to_string();
    assert!(show(mapping(), long.as_bytes()).contains("65537 bytes, over the limit of 65536"));
    let deep = format!("{{\"f\":1,\"list\":{}{}}}", "[".repeat(100_000), "]".repeat(100_000));
    assert_eq!(show(mapping(), deep.as_bytes()), show(mapping(), b"{\"f\":1}"));
}

#[test]
fn a_local_time_with_two_readings_is_the_one_nearer_to_its_arrival() {
    let read = |local: &str, received: &str| {
        let zone = Some(MessageZone::parse("Europe/Berlin").expect("a zone"));
        let received = meridian_types::parse_time(received, Timestamp::default()).expect("a time");
        TimeMapping { zone, ..TimeMapping::default() }.read(&Datum::Text(local.into()), received).map(|t| t.to_string())
    };
    assert_eq!(read("2026-10-25T02:30:00", "2026-10-25T00:30:02Z").as_deref(), Ok("2026-10-25T00:30:00Z"));
    assert_eq!(read("2026-10-25T02:30:00", "2026-10-25T01:29:58Z").as_deref(), Ok("2026-10-25T01:30:00Z"));
    assert_eq!(read("2026-03-29T02:00:01", "2026-03-29T01:00:02Z").as_deref(), Ok("2026-03-29T01:00:01Z"));
    assert_eq!(read("2026-07-01T12:00:00-04:00", "2026-01-01T00:00:00Z").as_deref(), Ok("2026-07-01T16:00:00Z"));
}

#[test]
fn all_keys_and_outer_keys_have_limits() {
    let all = || MessageMapping { fields_from: vec![path("")], ..MessageMapping::default() };
    let deep = format!("{}1{}", r#"{"a":"#.repeat(100_000), "}".repeat(100_000));
    assert!(show(all(), deep.as_bytes()).contains("nested deeper than the limit of 16"));
    let wide = json!({ "a": vec![1; 1_025] }).to_string();
    assert!(show(all(), wide.as_bytes()).contains("more fields than the limit of 1024"));
    let long = json!({ "k".repeat(255): [1] }).to_string();
    assert!(show(all(), long.as_bytes()).contains("a name has 1 to 256 bytes"));
    let id = MessagePath::parse_in_rows("../id", &path("data")).expect("a path");
    let rows = MessageMapping { rows: Some(path("data")), tags: vec![("id".into(), id)], ..all() };
    let copied = json!({ "id": "x".repeat(4_097), "data": [[1], [2]] }).to_string();
    assert!(show(rows, copied.as_bytes()).starts_with("rejected: the keys around the rows have 4097 bytes"));
}

proptest! {
    #[test]
    fn a_decimal_keeps_its_digits(unscaled: i64, scale in -3_i64..45, padding in 0_usize..30) {
        let bytes = [vec![if unscaled < 0 { 0xff } else { 0 }; padding], unscaled.to_be_bytes().to_vec()].concat();
        let expected: f64 = format!("{unscaled}e{}", -scale).parse().expect("a number");
        prop_assert_eq!(field::untyped(&Datum::decimal(&bytes, scale)), Ok(Some(Value::F64(expected))));
    }

    #[test]
    fn any_text_gives_elements_in_every_mode(pieces in prop::collection::vec(PIECE, 0..12), modes: [bool; 4]) {
        let place = path(if modes[1] { "" } else { "/o/f" });
        let field = FieldMapping { converts: modes[0], ..FieldMapping::new("v", place, FieldType::I64) };
        let mapping = MessageMapping {
            rows: modes[2].then(|| path("n")),
            fields: vec![field],
            fields_from: modes[3].then(|| path("")).into_iter().collect(),
            ..mapping()
        };
        let message = pieces.concat();
        for element in decode(mapping, message.as_bytes()) {
            prop_assert!(message.get(element.span).is_some());
            prop_assert!(element.row.is_ok() || element.row.is_err_and(|reason| !reason.is_empty()));
        }
    }

    #[test]
    fn values_that_serde_json_writes_arrive_exactly(f: f64, i: i64, u: u64, b: bool, s in any::<String>(), t: i32) {
        prop_assume!(f.is_finite());
        let object = json!({ "f": f, "i": i, "u": u, "b": b, "s": s, "t": t, "other": [{ "f": "no" }] });
        let message = format!("[ {object:#} , 1 ]");
        let [first, second] = <[_; 2]>::try_from(decode(mapping(), message.as_bytes())).expect("two elements");
        prop_assert_eq!((&message[first.span], &message[second.span]), (&*format!("{object:#}"), "1"));
        let row = first.row.expect("a row");
        let values: Vec<Value> = row.fields.into_iter().map(|field| field.1).collect();
        prop_assert_eq!(values, [Value::F64(f), Value::I64(i), Value::U64(u), Value::Bool(b), Value::Str(s)]);
        prop_assert_eq!(row.time.map(Timestamp::nanos), Some(i64::from(t) * 1_000_000));
    }

    #[test]
    fn a_point_and_an_exponent_change_no_digit(whole: i64, shift in 1_usize..19) {
        let digits = format!("{:020}", whole.unsigned_abs());
        let (before, behind) = digits.split_at(20 - shift);
        let text = format!("{}{before}.{behind}e{shift}", if whole < 0 { "-" } else { "" });
        prop_assert_eq!(number::scaled(&text, 0), Some(number::WholePart { whole: whole.into(), is_exact: true }));
    }

    #[test]
    fn a_damaged_message_gives_rows_only_if_it_is_json(edits: Vec<(prop::sample::Index, u8)>, count in 0_usize..4) {
        let mut message = br#"[{"t":"2026-01-01T00:00Z","f":1.5e3,"i":-2,"city":"a\n","list":[0,{"v":1}]}]"#.to_vec();
        for (at, byte) in edits.into_iter().take(count) {
            *at.get_mut(&mut message) = byte;
        }
        for element in decode(mapping(), &message).into_iter().filter(|element| element.row.is_ok()) {
            prop_assert!(serde_json::from_slice::<&RawValue>(&message[element.span]).is_ok());
        }
    }
}
