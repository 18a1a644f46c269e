//! Fuzzes the decoder of JSON messages. The first byte picks the reading of times and a start of the message, and the
//! second one the shape of the mapping.
#![no_main]

use meridian_tabular::{FieldMapping, MessageDecoder, MessageMapping, MessagePath, MessageZone, TimeMapping};
use meridian_types::{FieldType, SeriesKey, Timestamp};

const STARTS: [&str; 8] = [
    "",
    r#"[{"f":1},"#,
    r#"{"i":"#,
    r#"{"s":""#,
    r#"{"f":1,"t":"#,
    r#"{"f":1,"t":""#,
    r#"{"f":1,"g":"#,
    r#"{"n":[{"v":"#,
];

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let [choice, shape, rest @ ..] = bytes else { return };
    let has = |bit: u8| shape >> bit & 1 == 1;
    let rows = has(0).then(|| MessagePath::parse("/n").expect("a path"));
    let path = |text: &str| MessagePath::parse_in_rows(text, rows.as_ref().unwrap_or(&MessagePath::default()));
    let paths = |texts: &[&str]| texts.iter().filter_map(|text| path(text).ok()).collect::<Vec<_>>();
    let path = |text: &str| path(text).expect("a path");
    let places = [if has(1) { "" } else { "f" }, "i", "/n/0/v", "b", "s"];
    let fields = places.into_iter().zip(FieldType::ALL).map(|(place, field_type)| FieldMapping {
        name: format!("field {place}").into(),
        path: path(place),
        field_type: Some(field_type).filter(|_| !has(2)),
        converts: has(3),
        scale: has(4).then_some(2),
    });
    let decoder = MessageDecoder::new(MessageMapping {
        rows: rows.clone(),
        time: Some(TimeMapping {
            path: path("t"),
            unit_nanos: [None, Some(1), Some(1_000_000), Some(1_000_000_000)][usize::from(choice >> 3 & 3)],
            format: (choice & 32 != 0).then(|| "%d.%m.%Y %H:%M%z".into()),
            zone: has(5).then(|| MessageZone::parse("Europe/Berlin").expect("a zone")),
        }),
        tags: vec![("g".into(), path("g")), ("h".into(), path("/n/1"))],
        fields: fields.collect(),
        tags_from: paths(if has(6) { &["o"] } else { &[] }),
        fields_from: paths(if has(7) { &["", ".."] } else { &[] }),
        probes: paths(&["/s/p", "../g"]),
        ..MessageMapping::default()
    });
    let message = [STARTS[usize::from(choice % 8)].as_bytes(), rest].concat();
    decoder.decode_json(&message, Timestamp::default(), |element| {
        assert!(element.span.start <= element.span.end && element.span.end <= message.len());
        let Ok(row) = element.row else { return };
        assert!(SeriesKey::check_bytes(row.key.as_bytes()).is_ok());
        // A rejected element is republished alone, so it must mean the same there, unless it needs the rest.
        if !has(0) && !has(1) {
            let part = &message[element.span];
            decoder.decode_json(part, Timestamp::default(), |alone| assert_eq!(alone.row.as_ref(), Ok(&row)));
        }
    });
});
