//! Fuzzes the reader of Avro. The first byte picks a mapping and a schema. With the last one, the input begins with the
//! types of a record's fields, up to a line break.
#![no_main]

use meridian_connect::avro::AvroSchema;
use meridian_tabular::{FieldMapping, MessageDecoder, MessageMapping, MessagePath, MessageZone, TimeMapping};
use meridian_types::{FieldType, SeriesKey, Timestamp};

const SCHEMAS: [&str; 3] = [
    r#"{"type": "record", "name": "All", "fields": [
        {"name": "t", "type": ["null", "long", "string", {"type": "int", "logicalType": "date"}]},
        {"name": "g", "type": {"type": "enum", "name": "Kind", "symbols": ["A", "B"]}},
        {"name": "v", "type": ["boolean", "float", "double", {"type": "long", "logicalType": "local-timestamp-micros"},
            {"type": "bytes", "logicalType": "decimal", "precision": 60, "scale": 3},
            {"type": "fixed", "name": "Id", "size": 16, "logicalType": "uuid"}]},
        {"name": "n", "type": {"type": "array", "items": ["null", "All", {"type": "map", "values": "string"},
            {"type": "bytes", "logicalType": "big-decimal"}]}}]}"#,
    r#"{"type": "array", "items": {"type": "array", "items": {"type": "record", "name": "Empty", "fields": []}}}"#,
    r#"["string", {"type": "record", "name": "Endless", "fields": [{"name": "n", "type": "Endless"}]}]"#,
];

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Some((choice, rest)) = bytes.split_first() else { return };
    let (schema, message) = match SCHEMAS.get(usize::from(choice & 3)) {
        Some(text) => (AvroSchema::parse(text, &[]).expect("a schema"), rest),
        None => {
            let (types, message) = rest.split_at(rest.iter().position(|byte| *byte == b'\n').unwrap_or(rest.len()));
            let types = String::from_utf8_lossy(types);
            let text = format!(r#"{{"type": "record", "name": "R", "fields": [{{"name": "v", "type": {types}}}]}}"#);
            let Ok(schema) = AvroSchema::parse(&text, &[]) else { return };
            (schema, message.get(1..).unwrap_or_default())
        }
    };
    let path = |text: &str| MessagePath::parse(text).expect("a path");
    let zone = Some(MessageZone::parse("Europe/Berlin").expect("a zone"));
    let field_type = FieldType::ALL[usize::from(choice >> 5) % FieldType::ALL.len()];
    let decoder = MessageDecoder::new(MessageMapping {
        rows: (choice & 4 != 0).then(|| path("n")),
        time: Some(TimeMapping { path: path("t"), unit_nanos: Some(1_000_000), format: None, zone }),
        tags: vec![("g".into(), path("g"))],
        fields: vec![FieldMapping { converts: choice & 8 != 0, ..FieldMapping::new("value", path("v"), field_type) }],
        fields_from: (choice & 16 != 0).then(|| path("")).into_iter().collect(),
        ..MessageMapping::default()
    });
    let Ok(root) = schema.root(message) else { return };
    decoder.decode(message, root, Timestamp::default(), |element| {
        assert!(element.span.start <= element.span.end && element.span.end <= message.len());
        assert!(element.row.iter().all(|row| SeriesKey::check_bytes(row.key.as_bytes()).is_ok()));
    });
});
