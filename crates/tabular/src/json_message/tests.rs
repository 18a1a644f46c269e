//! Tests the decoder by the cases of `testdata/json_messages.txt`, against serde_json's own values, and with any bytes.

use proptest::prelude::*;
use serde_json::json;

use super::*;

fn path(text: &str) -> JsonPath {
    JsonPath::parse(text).expect("a path")
}

fn mapping() -> JsonMapping {
    let names = ["f", "i", "u", "b", "s"];
    let fields = names.into_iter().zip(FieldType::ALL).map(|(name, field_type)| (name.into(), path(name), field_type));
    JsonMapping {
        time: Some(path("t")),
        time_unit_nanos: Some(1_000_000),
        time_format: None,
        tags: vec![("city".into(), path("city")), ("id".into(), path("/device/a~1b"))],
        fields: fields.chain([("second".into(), path("/list/1/v"), FieldType::F64)]).collect(),
    }
}

fn decode(mapping: JsonMapping, message: &[u8]) -> Vec<DecodedElement> {
    let mut elements = Vec::new();
    JsonDecoder::new(mapping).decode(message, |element| elements.push(element));
    elements
}

fn show(mapping: JsonMapping, message: &[u8]) -> String {
    let lines = decode(mapping, message).into_iter().map(|element| match element.row {
        Ok(MessageRow { key, time, fields }) => {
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
        let mapping = JsonMapping { time_unit_nanos: unit, time_format: format.map(str::to_owned), ..mapping() };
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

proptest! {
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
        let mut message = br#"[{"t":"2026-01-01T00:00:00Z","f":1.5e3,"i":-2,"city":"a\n","list":[0,{"v":1}]}]"#.to_vec();
        for (at, byte) in edits.into_iter().take(count) {
            *at.get_mut(&mut message) = byte;
        }
        for element in decode(mapping(), &message).into_iter().filter(|element| element.row.is_ok()) {
            prop_assert!(serde_json::from_slice::<&RawValue>(&message[element.span]).is_ok());
        }
    }
}
