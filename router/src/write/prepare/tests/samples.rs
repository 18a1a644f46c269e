//! Samples of remote write to frames.

use meridian_dialect::labels;
use meridian_dialect::remote_write::{RemoteWriteVersion, decode};
use meridian_types::SeriesKey;
use meridian_types::metrics::STALE_MARKER;
use proptest::prelude::*;
use prost::encoding;

use super::*;

fn metrics_rules() -> Rules {
    let fields = [(metrics::MEASUREMENT, metrics::VALUE_FIELD, FieldType::F64)];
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
fn usual_requests_share_frames_and_travel_by_number() {
    let padding = "x".repeat(120);
    let texts: Vec<String> = (0..2_000).map(|name| format!("__name__=m{name},job={padding}")).collect();
    let source = request(texts.iter().map(|text| (&**text, 1, 1.0)));
    assert!(source.bytes() <= crate::write::combine::SMALL_BYTES_MAX);
    let cache = empty_cache();
    // With these in the cache, the heads of the others are packed.
    let first = request(texts[..100].iter().map(|text| (&**text, 2, 1.0)));
    let requests = [first, source].map(|source| (metrics_rules(), source));
    for expected in [2_000, 0] {
        let (frames, all) = prepare_together(&requests, &cache);
        assert_eq!(all.iter().flatten().map(Prepared::points_total).collect::<Vec<_>>(), [100, 2_000]);
        let mut by_key = 0;
        for (shard, frames) in frames {
            let count = Frame::check_shared(frames[0].bytes.clone()).expect("valid").keyed_series().count();
            frames[0].learn(shard, &(0..count as u32).map(SeriesNumber).collect::<Vec<_>>());
            by_key += count;
        }
        assert_eq!(by_key, expected);
    }
}

/// A shard that numbers its series, and keeps the last value for each time.
#[derive(Default)]
struct ModelShard {
    keys: Vec<Option<SeriesKey>>,
    values: BTreeMap<(String, i64), u64>,
}

impl ModelShard {
    fn write(&mut self, shard: ShardId, encoded: &EncodedFrame) {
        assert!(encoded.bytes.len() <= limits::PROPOSAL_BYTES_MAX);
        let frame = Frame::check(encoded.bytes.clone()).expect("valid");
        assert_eq!(frame.replaced() as u64, encoded.replaced);
        let table = &frame.tables()[0];
        let known = table.runs().iter().filter_map(|run| run.series.number()).map(|n| self.keys[n.0 as usize].as_ref());
        let Some(known) = known.collect::<Option<Vec<_>>>() else {
            return encoded.by_keys(shard).expect("it has numbers").iter().for_each(|again| self.write(shard, again));
        };
        let checks = known.into_iter().map(meridian_frame::series_check);
        assert_eq!(meridian_frame::series_check_of_all(checks), table.numbers_check());
        let mut numbers = Vec::new();
        for run in table.runs() {
            let number = match &run.series {
                meridian_frame::SeriesRef::Number(number) => number.0 as usize,
                meridian_frame::SeriesRef::Key(key) => {
                    let number = self.keys.iter().position(|one| one.as_ref() == Some(key)).unwrap_or(self.keys.len());
                    self.keys.extend((number == self.keys.len()).then(|| Some(key.clone())));
                    numbers.push(SeriesNumber(number as u32));
                    number
                }
            };
            for row in run.rows.clone() {
                let Some(ValueRef::F64(value)) = table.fields()[0].get(row) else { panic!("a float") };
                let name = self.keys[number].as_ref().expect("known").tag("a").to_owned();
                self.values.insert((name, table.times()[row] / 1_000_000), value.to_bits());
            }
        }
        encoded.learn(shard, &numbers);
    }
}

#[test]
fn many_samples_and_long_keys_are_cut_into_frames_in_order() {
    let padding = "x".repeat(4_000);
    let texts: Vec<String> = (0..1_500).map(|name| format!("__name__=m,a={name},job={padding}")).collect();
    let long_keys = texts.iter().chain(&texts).zip(0..).map(|(text, value)| (&**text, 1, f64::from(value)));
    let many = (0..100_000).map(|value| ("__name__=m,a=many", i64::from(value % 2), f64::from(value)));
    let (cache, source) = (empty_cache(), request(long_keys.chain(many)));
    let mut shards: BTreeMap<ShardId, ModelShard> = BTreeMap::new();
    for _by_key_then_by_number in 0..2 {
        let frames = super::super::prepare(&metrics_rules(), &cache, &source).expect("valid").frames;
        assert!(frames.values().any(|frames| frames.len() > 3));
        for (shard, frames) in frames {
            frames.iter().for_each(|frame| shards.entry(shard).or_default().write(shard, frame));
        }
        let stored: BTreeMap<_, _> = shards.values_mut().flat_map(|shard| std::mem::take(&mut shard.values)).collect();
        let value = |name: &str, time| f64::from_bits(stored[&(name.to_owned(), time)]);
        assert_eq!((stored.len(), value("7", 1), value("many", 0)), (1_502, 1_507.0, 99_998.0));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    /// Each series has two spellings, which learn their numbers at different times. Shards forget series.
    #[test]
    fn the_last_sample_for_a_time_wins_however_its_series_is_named(
        rounds in prop::collection::vec(
            (prop::collection::vec((0..6_usize, any::<bool>(), 0..3_i64), 1..12), 0..12_usize),
            1..12,
        ),
    ) {
        let (cache, mut shards) = (empty_cache(), BTreeMap::<ShardId, ModelShard>::new());
        let (mut sent, mut values) = (BTreeMap::new(), (0..).map(f64::from));
        for (samples, forgotten) in rounds {
            let samples = Vec::from_iter(samples.into_iter().zip(&mut values).map(|((name, is_sorted, time), value)| {
                sent.insert((name.to_string(), time), value.to_bits());
                (if is_sorted { format!("__name__=m,a={name}") } else { format!("a={name},__name__=m") }, time, value)
            }));
            let source = request(samples.iter().map(|(text, time, value)| (&**text, *time, *value)));
            for (shard, frames) in super::super::prepare(&metrics_rules(), &cache, &source).expect("valid").frames {
                frames.iter().for_each(|frame| shards.entry(shard).or_default().write(shard, frame));
            }
            prop_assert_eq!(&shards.values().flat_map(|shard| shard.values.clone()).collect::<BTreeMap<_, _>>(), &sent);
            for key in shards.values_mut().flat_map(|shard| &mut shard.keys) {
                key.take_if(|key| key.tag("a") == forgotten.to_string());
            }
        }
    }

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
