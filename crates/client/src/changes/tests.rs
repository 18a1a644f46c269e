//! Tests the checks and the JSON of events.

mod reader; // against a scripted router

use meridian_proto::{ResultRow, v1};
use meridian_types::metrics::STALE_MARKER;
use meridian_types::{FieldType, TimeRange, Timestamp, Value};
use proptest::prelude::*;

use super::*;

const NEW_YEAR: i64 = 1_767_225_600_000_000_000;

fn row(time: i64, tags: &[(&str, &str)], values: &[Option<Value>]) -> ResultRow {
    let tags = tags.iter().map(|&(key, value)| v1::Tag { key: key.into(), value: value.into() }).collect();
    ResultRow { time, tags, values: values.to_vec() }
}

fn changed(fields: &[(&str, FieldType)], rows: impl IntoIterator<Item = ResultRow>) -> v1::ChangedRows {
    let columns =
        fields.iter().map(|&(name, of)| v1::Column { name: name.into(), r#type: v1::FieldType::from(of).into() });
    let mut changed =
        v1::ChangedRows { measurement: "sensors".into(), columns: columns.collect(), ..Default::default() };
    changed.set_rows(&rows.into_iter().collect());
    changed
}

fn lines(changed: v1::ChangedRows, style: JsonStyle) -> Vec<String> {
    let rows = WrittenRows::try_from(changed).expect("well formed");
    let mut json = RowJsonWriter::new(&rows, style);
    let lines = rows.iter().map(|row| {
        let mut line = Vec::new();
        json.write(row, &mut line);
        String::from_utf8(line).expect("JSON is UTF-8")
    });
    lines.collect()
}

fn oslo() -> v1::ChangedRows {
    changed(&[("value", FieldType::F64)], [row(NEW_YEAR, &[("city", "oslo")], &[Some(Value::F64(3.5))])])
}

#[test]
fn a_row_has_three_styles() {
    let rest =
        r#""measurement":"sensors","tags":{"city":"oslo"},"fields":{"value":3.5},"time":"2026-01-01T00:00:00Z"}"#;
    assert_eq!(lines(oslo(), JsonStyle::Bare), [format!("{{{rest}")]);
    assert_eq!(lines(oslo(), JsonStyle::Nested), [format!(r#"{{"event":"write",{rest}"#)]);
    let flat = r#"{"event":"write","measurement":"sensors","city":"oslo","value":3.5,"time":"2026-01-01T00:00:00Z"}"#;
    assert_eq!(lines(oslo(), JsonStyle::Flat), [flat]);
}

#[test]
fn values_and_times_stay_exact() {
    let cases = [
        (Value::F64(25.0), "25.0"),
        (Value::F64(-0.0), "-0.0"),
        (Value::F64(1e300), "1e+300"),
        (Value::F64(STALE_MARKER), r#""NaN""#),
        (Value::F64(f64::INFINITY), r#""+Inf""#),
        (Value::F64(f64::NEG_INFINITY), r#""-Inf""#),
        (Value::I64(i64::MIN), "-9223372036854775808"),
        (Value::U64(u64::MAX), "18446744073709551615"),
        (Value::Bool(false), "false"),
        (Value::Str("a\r\n\0\"é".into()), r#""a\r\n\u0000\"é""#),
    ];
    for (value, text) in cases {
        let fields = [("absent", FieldType::F64), ("v", value.field_type())];
        let found = lines(changed(&fields, [row(-1, &[], &[None, Some(value)])]), JsonStyle::Bare);
        let time = "1969-12-31T23:59:59.999999999Z";
        assert_eq!(
            found,
            [format!(r#"{{"measurement":"sensors","tags":{{}},"fields":{{"v":{text}}},"time":"{time}"}}"#)]
        );
    }
}

#[test]
fn a_field_gets_a_suffix_only_in_series_that_have_its_name_as_a_tag() {
    let values = [Some(Value::I64(1)), Some(Value::I64(2))];
    let rows = [row(0, &[("event", "e"), ("x", "a")], &values), row(0, &[], &values)];
    let found = lines(changed(&[("time", FieldType::I64), ("x", FieldType::I64)], rows), JsonStyle::Flat);
    let middles = [r#""event::tag":"e","x":"a","time::field":1,"x::field":2"#, r#""time::field":1,"x":2"#];
    let time = "1970-01-01T00:00:00Z";
    assert_eq!(
        found,
        middles.map(|keys| format!(r#"{{"event":"write","measurement":"sensors",{keys},"time":"{time}"}}"#))
    );
}

#[test]
fn a_delete_names_its_conditions_and_its_range() {
    let day = [NEW_YEAR, NEW_YEAR + 86_400_000_000_000].map(|nanos| Timestamp::new(nanos).expect("in range"));
    let mut deleted = DeletedRows {
        measurement: Some("sensors".into()),
        conditions: vec![TagCondition { tag: "city".into(), is_equal: true, value: "oslo".into() }],
        range: TimeRange::new(day[0], day[1]).expect("a day"),
    };
    let mut out = Vec::new();
    deleted.write_json(JsonStyle::Bare, &mut out);
    (deleted.measurement, deleted.range) = (None, TimeRange::ALL);
    deleted.conditions.push(TagCondition { tag: "a".into(), is_equal: false, value: String::new() });
    deleted.write_json(JsonStyle::Flat, &mut out);
    let expected = concat!(
        r#"{"measurement":"sensors","where":[{"tag":"city","op":"=","value":"oslo"}],"#,
        r#""start":"2026-01-01T00:00:00Z","end":"2026-01-02T00:00:00Z"}"#,
        r#"{"event":"delete","measurement":null,"where":[{"tag":"city","op":"=","value":"oslo"},"#,
        r#"{"tag":"a","op":"!=","value":""}],"start":"1678-01-01T00:00:00Z","end":"2262-01-01T00:00:00Z"}"#,
    );
    assert_eq!(String::from_utf8_lossy(&out), expected);
}

#[test]
fn events_that_do_not_fit_together_are_refused() {
    let spoil: [fn(&mut v1::ResultRows); 6] = [
        |rows| rows.tags[0] = 1,
        |rows| rows.tags.clear(),
        |rows| rows.times[0] = i64::MAX,
        |rows| rows.columns.clear(),
        |rows| rows.columns[0] = v1::Values { i64: vec![1], ..Default::default() },
        |rows| rows.columns[0] = v1::Values { absent: vec![1], ..Default::default() },
    ];
    for (at, spoil) in spoil.into_iter().enumerate() {
        let mut bad = oslo();
        let mut rows = bad.decode_rows().expect("it has rows");
        spoil(&mut rows);
        bad.set_rows(&rows);
        assert!(WrittenRows::try_from(bad).is_err(), "spoiled in way {at}");
    }
    let pattern = v1::Matcher { op: v1::MatchOp::Re.into(), ..Default::default() };
    let deleted = v1::DeletedRows { measurement: None, matchers: vec![pattern], range: Some(TimeRange::ALL.into()) };
    assert!(DeletedRows::try_from(deleted).is_err());
    assert!(DeletedRows::try_from(v1::DeletedRows::default()).is_err(), "no range is not all time");
}

fn clashing_names() -> impl Strategy<Value = std::collections::BTreeSet<String>> {
    prop::collection::btree_set("(x|time|event|measurement)(::tag|::field){0,2}", 1..10)
}

proptest! {
    #[test]
    fn a_flat_row_has_a_key_for_every_tag_and_field(tags in clashing_names(), fields in clashing_names()) {
        let tags: Vec<_> = tags.iter().map(|name| (name.as_str(), "a")).collect();
        let fields: Vec<_> = fields.iter().map(|name| (name.as_str(), FieldType::Bool)).collect();
        let values = vec![Some(Value::Bool(true)); fields.len()];
        let line = lines(changed(&fields, [row(0, &tags, &values)]), JsonStyle::Flat).remove(0);
        let object: serde_json::Map<_, _> = serde_json::from_str(&line).expect("JSON");
        prop_assert_eq!(object.len(), 3 + tags.len() + fields.len(), "{}", line);
    }

    #[test]
    fn sparse_columns_give_each_row_its_value(values in prop::collection::vec(any::<Option<i64>>(), 0..40)) {
        let values: Vec<_> = values.into_iter().map(|value| value.map(Value::I64)).collect();
        let rows = values.iter().map(|value| row(0, &[], std::slice::from_ref(value)));
        let rows = WrittenRows::try_from(changed(&[("v", FieldType::I64)], rows)).expect("well formed");
        let found: Vec<_> = rows.iter().flat_map(WrittenRow::values).map(|value| Some(value?.to_value())).collect();
        prop_assert_eq!(found, values);
    }
}
