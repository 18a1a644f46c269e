//! Fuzzes the decoder of JSON messages. The first byte picks the reading of times and a start of the message.
#![no_main]

use meridian_tabular::{JsonDecoder, JsonMapping, JsonPath};
use meridian_types::{FieldType, SeriesKey};

const STARTS: [&str; 8] =
    ["", "[{\"f\":1},", "{\"i\":", "{\"s\":\"", "{\"f\":1,\"t\":", "{\"f\":1,\"t\":\"", "{\"f\":1,\"g\":", "{\"n\":[{\"v\":"];

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Some((choice, rest)) = bytes.split_first() else { return };
    let path = |text: &str| JsonPath::parse(text).expect("a path");
    let fields = ["f", "i", "/n/0/v", "b", "s"].into_iter().zip(FieldType::ALL);
    let decoder = JsonDecoder::new(JsonMapping {
        time: Some(path("t")),
        time_unit_nanos: [None, Some(1), Some(1_000_000), Some(1_000_000_000)][usize::from(choice >> 3 & 3)],
        time_format: (choice & 32 != 0).then(|| "%d.%m.%Y %H:%M%z".into()),
        tags: vec![("g".into(), path("g")), ("h".into(), path("/n/1"))],
        fields: fields.map(|(name, field_type)| (name.into(), path(name), field_type)).collect(),
    });
    let message = [STARTS[usize::from(choice % 8)].as_bytes(), rest].concat();
    let mut end = 0;
    decoder.decode(&message, |element| {
        assert!(end <= element.span.start && element.span.end <= message.len());
        end = element.span.end;
        let Ok(row) = element.row else { return };
        assert!(!row.fields.is_empty() && SeriesKey::check_bytes(row.key.as_bytes()).is_ok());
        // A rejected element is republished alone, so it must mean the same there.
        decoder.decode(&message[element.span], |alone| assert_eq!(alone.row.as_ref(), Ok(&row)));
    });
});
