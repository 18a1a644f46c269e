//! Fuzzes the decoder of Sparkplug B with several messages in a row. Each begins with a byte that picks its topic, and
//! one with its length.
#![no_main]

use meridian_connect::sparkplug::SparkplugDecoder;
use meridian_types::{Value, limits, name_is_valid};

const TOPICS: [&str; 6] = [
    "spBv1.0/g/NBIRTH/n",
    "spBv1.0/g/NDATA/n",
    "spBv1.0/g/DBIRTH/n/d",
    "spBv1.0/g/DDATA/n/d",
    "spBv1.0/g/NDEATH/n",
    "spBv1.0/g/DDATA/n",
];

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let (mut decoder, mut bytes) = (SparkplugDecoder::new(vec!["x".to_owned()]), bytes);
    while let [choice, length, rest @ ..] = bytes {
        // The highest length takes all that is left.
        let length = if *length == u8::MAX { rest.len() } else { rest.len().min(usize::from(*length)) };
        let reading = decoder.decode(TOPICS[usize::from(*choice) % TOPICS.len()], &rest[..length]);
        assert!(reading.rebirth_topic.is_none() || reading.fault.is_some());
        for row in reading.rows {
            assert!((1..=limits::FIELDS_MAX).contains(&row.fields.len()));
            assert!(row.fields.is_sorted_by(|one, two| one.0 < two.0));
            for (name, value) in row.fields {
                assert!(name_is_valid(&name) && !matches!(value, Value::F64(value) if !value.is_finite()));
            }
        }
        bytes = &rest[length..];
    }
});
