//! Samples of remote write to frames.

use meridian_dialect::labels;
use meridian_dialect::remote_write::{RemoteWriteVersion, decode};
use meridian_types::metrics::STALE_MARKER;
use proptest::prelude::*;
use prost::encoding;

use super::*;

fn metrics_rules() -> Rules {
    let fields = [(metrics::MEASUREMENT, metrics::VALUE_FIELD, FieldType::F64), ("cpu", "v", FieldType::F64)];
    Rules { latest: time(1_000_000_000), ..rules_of(7, &fields) }
}

/// Makes a request of series, each with labels as `name=value,...`, a time and a value.
fn request<'a>(all: impl IntoIterator<Item = (&'a str, i64, f64)>) -> Source {
    let mut body = Vec::new();
    for (text, time_ms, value) in all {
        let mut series = Vec::new();
        for (name, value) in text.split(',').filter_map(|label| label.split_once('=')) {
            labels::put(name.as_bytes(), value.as_bytes(), &mut series);
        }
        let mut sample = Vec::new();
        encoding::double::encode(1, &value, &mut sample);
        encoding::int64::encode(2, &time_ms, &mut sample);
        encoding::bytes::encode(2, &sample, &mut series);
        encoding::bytes::encode(1, &series, &mut body);
    }
    Source::Samples(Arc::new(decode(RemoteWriteVersion::V1, &body.into(), &mut |_| Ok(())).expect("valid")))
}

#[test]
fn any_spelling_is_one_series_and_bad_samples_stay_out() {
    let source = request([
        ("__name__=up,a=1", 1, 1.0),
        ("a=1,a=2,__name__=up", 1, 2.0),
        ("a=1,b=,__name__=up", 1, 3.0),
        ("__name__=up", i64::MAX, 4.0),
        ("", 1, 5.0),
    ]);
    let prepared = prepare(&metrics_rules(), &source).expect("no failure of the whole");
    assert_eq!((prepared.points_total(), prepared.replaced), (2, 1));
    let starts = ["1 E0001 duplicate label", "3 E0005 timestamp 9223372036854775807 ms", "4 E0001 the series has no"];
    let refused = refused(&prepared);
    assert_eq!(refused.iter().zip(starts).filter(|(line, start)| line.starts_with(start)).count(), 3, "{refused:?}");
}

#[test]
fn usual_requests_share_frames_with_lines_and_travel_by_number() {
    let padding = "x".repeat(120);
    let texts: Vec<String> = (0..2_000).map(|name| format!("__name__=m{name},job={padding}")).collect();
    let source = request(texts.iter().map(|text| (&**text, 1, 1.0)));
    assert!(source.bytes() <= crate::write::combine::SMALL_BYTES_MAX);
    let cache = empty_cache();
    // With these in the cache, the heads of the others are packed.
    let first = request(texts[..100].iter().map(|text| (&**text, 2, 1.0)));
    let requests = [first, lines("cpu v=1 1"), source].map(|source| (metrics_rules(), source));
    for expected in [2_001, 0] {
        let (frames, all) = prepare_together(&requests, &cache);
        assert_eq!(all.iter().flatten().map(Prepared::points_total).collect::<Vec<_>>(), [100, 1, 2_000]);
        let mut by_key = 0;
        for (shard, frames) in frames {
            let count = Frame::check_shared(frames[0].bytes.clone()).expect("valid").keyed_series().count();
            frames[0].learn(shard, &(0..count as u32).map(SeriesNumber).collect::<Vec<_>>());
            by_key += count;
        }
        assert_eq!(by_key, expected);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn frames_keep_the_bits_of_every_value(
        values in prop::collection::vec(prop_oneof![
            1 => prop::sample::select(vec![STALE_MARKER, f64::NAN, -f64::NAN, f64::INFINITY, -0.0]),
            1 => any::<u64>().prop_map(f64::from_bits),
            8 => (0..1_000).prop_map(f64::from),
        ], 1..200),
    ) {
        let source = request(values.iter().zip(0..).map(|(value, time)| ("__name__=up", time, *value)));
        let frames = prepare(&metrics_rules(), &source).expect("no failure of the whole").frames;
        let frame = Frame::check(frames.into_values().flatten().next().expect("a frame").bytes).expect("valid");
        for (row, sent) in values.iter().enumerate() {
            let stored = frame.tables()[0].fields()[0].get(row);
            prop_assert!(matches!(stored, Some(ValueRef::F64(value)) if value.to_bits() == sent.to_bits()));
        }
    }
}
