//! Tests the reader against the writer of `apache-avro`, and with any bytes.

use apache_avro::types::Value as Avro;
use apache_avro::writer::datum::GenericDatumWriter;
use meridian_tabular::{MessageDecoder, MessageMapping, MessagePath, MessageRow, MessageZone, TimeMapping};
use meridian_types::{Timestamp, Value};
use proptest::prelude::*;

use super::*;

const ALL_TYPES: &str = r#"{"type": "record", "name": "All", "namespace": "plant", "fields": [
    {"name": "t", "type": {"type": "long", "logicalType": "timestamp-micros"}},
    {"name": "b", "type": "boolean"},
    {"name": "i", "type": "int"},
    {"name": "l", "type": ["null", "long"]},
    {"name": "f", "type": "float"},
    {"name": "s", "type": "string"},
    {"name": "e", "type": {"type": "enum", "name": "Kind", "symbols": ["A", "B"]}},
    {"name": "d", "type": {"type": "bytes", "logicalType": "decimal", "precision": 20, "scale": 2}},
    {"name": "a", "type": {"type": "array", "items": "double"}},
    {"name": "m", "type": {"type": "map", "values": "Kind"}},
    {"name": "next", "type": ["null", "All"]}]}"#;

/// Returns the rows of a message, whose time is `t` and whose other keys are fields.
fn rows(schema: &AvroSchema, message: &[u8]) -> Vec<Result<MessageRow, String>> {
    let (path, zone) = (MessagePath::parse("t").expect("a path"), MessageZone::parse("Europe/Berlin").ok());
    let time = Some(TimeMapping { path, zone, ..TimeMapping::default() });
    let mapping = MessageMapping { time, fields_from: vec![MessagePath::default()], ..MessageMapping::default() };
    let mut rows = Vec::new();
    match schema.root(message) {
        Ok(root) => MessageDecoder::new(mapping).decode(message, root, Timestamp::default(), |one| rows.push(one.row)),
        Err(reason) => rows.push(Err(reason)),
    }
    rows
}

/// Shows the outcome of a record with one field.
fn show(name: &str, kind: &str, message: &[u8]) -> String {
    let text = format!(r#"{{"type": "record", "name": "R", "fields": [{{"name": "{name}", "type": {kind}}}]}}"#);
    match rows(&AvroSchema::parse(&text, &[]).expect("a schema"), message).remove(0) {
        Ok(MessageRow { time: Some(time), .. }) => time.to_string(),
        Ok(row) => format!("{:?}", row.fields),
        Err(reason) => reason,
    }
}

#[test]
fn blocks_and_logical_types_are_read() {
    let ints = r#"{"type": "array", "items": "int"}"#;
    assert_eq!(show("v", ints, &[3, 4, 2, 4, 2, 6, 0]), r#"[("v_0", I64(1)), ("v_1", I64(2)), ("v_2", I64(3))]"#);
    let uuid = r#"{"type": "fixed", "name": "Id", "size": 16, "logicalType": "uuid"}"#;
    assert_eq!(show("v", uuid, &[0xab; 16]), r#"[("v", Str("abababab-abab-abab-abab-abababababab"))]"#);
    assert_eq!(
        show("v", r#"{"type": "bytes", "logicalType": "big-decimal"}"#, &[6, 2, 0xe7, 2]),
        r#"[("v", F64(-2.5))]"#
    );
    assert_eq!(show("v", r#""bytes""#, &[2, 0xff]), r#"[("v", Str("/w=="))]"#);
    assert_eq!(show("v", r#""float""#, &f32::NAN.to_le_bytes()), "[]");
    assert_eq!(show("t", r#"{"type": "int", "logicalType": "date"}"#, &[2]), "1970-01-01T23:00:00Z");
    assert_eq!(show("t", r#"{"type": "long", "logicalType": "local-timestamp-millis"}"#, &[0]), "1969-12-31T23:00:00Z");
}

#[test]
fn a_malformed_message_is_refused_with_its_cause() {
    let huge = [0xfe, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f];
    for (kind, message, cause) in [
        (r#""long""#, &[0x80][..], "ends inside a value"),
        (r#""long""#, &[0xff; 11], "more than 64 bits"),
        (r#""long""#, &[2, 2], "1 bytes follow"),
        (r#""string""#, &[1], "-1 is not a length"),
        (r#""string""#, &huge, "ends inside a value"),
        (r#""string""#, &[2, 0xff], "not UTF-8"),
        (r#""boolean""#, &[2], "2 is not a boolean"),
        (r#"["null", "long"]"#, &[4], "2 is not a branch"),
        (r#"{"type": "array", "items": "null"}"#, &huge, "too many values"),
        (r#""R""#, &[], "nested deeper than the limit of 64"),
    ] {
        let found = show("v", kind, message);
        assert!(found.contains(cause), "{kind}: {found}");
    }
}

#[test]
fn references_define_names_and_defaults_do_not_matter() {
    let unit = r#"{"type": "enum", "name": "plant.Unit", "symbols": ["C", "K"]}"#.to_owned();
    let text = r#"{"type": "record", "name": "plant.R", "fields": [{"name": "u", "type": "Unit", "default": 7}]}"#;
    assert!(AvroSchema::parse(text, &[]).is_err_and(|why| why.contains("plant.Unit")));
    let row = rows(&AvroSchema::parse(text, &[unit]).expect("a schema"), &[2]).remove(0).expect("a row");
    assert_eq!(row.fields, [("u".into(), Value::Str("K".into()))]);
}

#[test]
fn any_name_is_accepted_and_kept() {
    let text = r#"{"type": "error", "name": "1st value", "namespace": "my-server.public.1", "aliases": ["a-b"],
        "fields": [
        {"name": "a.b-ü", "type": {"type": "enum", "name": "on/off", "symbols": ["n/a", ""]}, "aliases": ["?"]},
        {"name": "_hex_41", "type": "my-server.public.1.on/off"},
        {"name": "default", "type": ["null", "1st value", "on/off"]}]}"#;
    let row = rows(&AvroSchema::parse(text, &[]).expect("a schema"), &[0, 2, 4, 0]).remove(0).expect("a row");
    let expected = [("a.b-ü", "n/a"), ("_hex_41", ""), ("default", "n/a")];
    assert_eq!(row.fields, expected.map(|(name, value)| (name.into(), Value::Str(value.into()))));
}

#[test]
fn ids_are_found_in_front_of_a_value_and_in_headers() {
    assert_eq!(SchemaId::split(&[0, 0, 0, 1, 2, 9]), Some((SchemaId::Number(258), &[9][..])));
    assert_eq!(SchemaId::split(b"{\"a\":1}"), None);
    for (name, value, id) in [
        ("__value_schema_id", &[1; 17][..], Some(SchemaId::Guid([1; 16]))),
        ("__value_schema_id", &[1; 16], None),
        ("__key_schema_id", &[1; 17], None),
        ("apicurio.value.globalId", &7_i64.to_be_bytes(), Some(SchemaId::Global(7))),
        ("apicurio.value.contentId", &7_i64.to_be_bytes(), Some(SchemaId::Content(7))),
    ] {
        assert_eq!(SchemaId::of_header("value", name, value), id);
    }
}

fn written(t: i32, (b, i, l, f): (bool, i32, i64, f32), s: &str, d: i64) -> Vec<u8> {
    let fields = [
        ("t", Avro::TimestampMicros(t.into())),
        ("b", Avro::Boolean(b)),
        ("i", Avro::Int(i)),
        ("l", Avro::Union(1, Avro::Long(l).into())),
        ("f", Avro::Float(f)),
        ("s", Avro::String(s.to_owned())),
        ("e", Avro::Enum(1, "B".to_owned())),
        ("d", Avro::Decimal(apache_avro::Decimal::new(d.to_be_bytes()).unwrap())),
        ("a", Avro::Array(vec![Avro::Double(0.5), Avro::Double(-1e300)])),
        ("m", Avro::Map([("k".to_owned(), Avro::Enum(0, "A".to_owned()))].into())),
        ("next", Avro::Union(0, Avro::Null.into())),
    ];
    let schema = apache_avro::Schema::parse_str(ALL_TYPES).expect("a schema");
    let record = Avro::Record(fields.map(|(name, value)| (name.to_owned(), value)).into());
    GenericDatumWriter::builder(&schema).build().and_then(|writer| writer.write_value_to_vec(record)).expect("it fits")
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn values_that_the_library_writes_arrive_exactly(t: i32, plain: (bool, i32, i64, f32), s: String, d: i64) {
        prop_assume!(plain.3.is_finite());
        let schema = AvroSchema::parse(ALL_TYPES, &[]).expect("a schema");
        let row = rows(&schema, &written(t, plain, &s, d)).remove(0).expect("a row");
        prop_assert_eq!(row.time.map(Timestamp::nanos), Some(i64::from(t) * 1_000));
        let expected = [
            ("b", Value::Bool(plain.0)),
            ("i", Value::I64(plain.1.into())),
            ("l", Value::I64(plain.2)),
            ("f", Value::F64(plain.3.into())),
            ("s", Value::Str(s)),
            ("e", Value::Str("B".into())),
            ("d", Value::F64(format!("{d}e-2").parse().expect("a number"))),
            ("a_0", Value::F64(0.5)),
            ("a_1", Value::F64(-1e300)),
            ("m_k", Value::Str("A".into())),
        ];
        prop_assert_eq!(row.fields, expected.map(|(name, value)| (name.into(), value)));
    }

    #[test]
    fn any_bytes_give_a_row_or_a_refusal(edits: Vec<(prop::sample::Index, u8)>, noise: Vec<u8>) {
        let schema = AvroSchema::parse(ALL_TYPES, &[]).expect("a schema");
        let intact = written(1, (true, 2, 3, 4.0), "five", 6);
        let damaged = edits.iter().map(|(at, byte)| {
            let mut message = intact.clone();
            *at.get_mut(&mut message) = *byte;
            message
        });
        for message in damaged.chain([noise]) {
            prop_assert_eq!(rows(&schema, &message).len(), 1);
        }
        for end in 0..intact.len() {
            prop_assert!(rows(&schema, &intact[..end])[0].is_err());
        }
    }
}
