//! Fuzzes OTLP in both encodings: the bytes as a whole request, and as one data point of each type.
#![no_main]

mod samples;

use meridian_dialect::otlp::{OtlpEncoding, decode};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    check(OtlpEncoding::Protobuf, bytes.into());
    check(OtlpEncoding::Json, bytes.into());
    for (name, number) in [("sum", 7), ("histogram", 9), ("summary", 11)] {
        let cumulative = vec![0x10, 2];
        let metric = [field(1, b"m"), field(number, &[cumulative, field(1, bytes)].concat())].concat();
        check(OtlpEncoding::Protobuf, field(1, &field(2, &field(2, &metric))));
        let before = r#"{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"name":"m","#;
        let before = format!(r#"{before}"{name}":{{"aggregationTemporality":2,"dataPoints":[{{"timeUnixNano":1,"#);
        check(OtlpEncoding::Json, [before.as_bytes(), bytes, b"}]}}]}]}]}"].concat());
    }
});

fn check(encoding: OtlpEncoding, body: Vec<u8>) {
    decode(encoding, &body.into(), &mut |_| Ok(())).iter().for_each(samples::check);
}

/// Encodes a length-delimited field of less than 16 KiB.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, bytes.len() as u8 | 0x80, (bytes.len() >> 7) as u8], bytes].concat()
}
