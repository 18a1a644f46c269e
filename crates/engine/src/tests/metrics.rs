//! A metric answers as a measurement of its name would, in which each stale marker has deleted its row.

use meridian_query::{Aggregate, CompareOp, Condition, PlanBuilder, Predicate, Selection, Window};
use meridian_types::Duration;
use meridian_types::metrics::{MEASUREMENT, NAME_TAG, STALE_MARKER, VALUE_FIELD, is_stale};

use super::statistics::{answer, delete, freeze, open, run};
use super::*;
use crate::NamesOf;

/// This host writes to the measurement `up`, and all others to the metric.
const MEASUREMENT_HOST: u8 = 2;

#[derive(Clone, Debug)]
enum Step {
    /// Host, first time and values.
    Write(u8, i64, Vec<f64>),
    Delete(Option<u8>, i64, i64),
    Flush,
    Compact,
    Evict,
}

/// An engine with metrics in files, and one with only the measurement `up` in memory.
struct EnginePair {
    metrics: Engine,
    plain: Engine,
    index: u64,
}

impl EnginePair {
    fn new() -> Self {
        let mut pair = Self { metrics: open(), plain: Engine::new(5), index: 0 };
        pair.metrics.page_series(true);
        for engine in [&mut pair.metrics, &mut pair.plain] {
            // With this, `value` has different column numbers in the two measurements.
            engine.write(D1, &frame(&[("up", "h2", -9, &[("other", ValueRef::I64(1))])])).unwrap();
        }
        write(&mut pair.metrics, MEASUREMENT, &metric_key("down", "h0"), 0, &[7.0; 500]);
        pair
    }

    fn take(&mut self, step: &Step) {
        self.index += 1;
        let Self { metrics, plain, index } = self;
        match step {
            Step::Write(number, start, values) => {
                let host = format!("h{number}");
                write(plain, "up", &key(&host), *start, values);
                if *number == MEASUREMENT_HOST {
                    return write(metrics, "up", &key(&host), *start, values);
                }
                write(metrics, MEASUREMENT, &metric_key("up", &host), *start, values);
                for (time, _) in (*start..).zip(values).filter(|(_, value)| is_stale(**value)) {
                    plain.delete(*index, D1, delete(Some(*number), time, time + 1));
                }
            }
            Step::Delete(host, start, end) => {
                let mut selection = delete(*host, *start, *end);
                selection.measurement = Some("up".into());
                plain.delete(*index, D1, selection.clone());
                selection.includes_metric = true;
                metrics.delete(*index, D1, Selection::decode(&selection.encode()).unwrap());
            }
            Step::Flush => {
                let task = freeze(metrics, *index);
                run(metrics, task);
            }
            Step::Compact => {
                let task = metrics.upkeep(|_| 100_000);
                run(metrics, task);
            }
            Step::Evict => {
                (0..3).for_each(|_| assert!(metrics.age_series()));
                let mut rebuilt = metrics.begin_eviction().run();
                metrics.finish_eviction(&mut rebuilt);
            }
        }
    }
}

fn metric_key(name: &str, host: &str) -> SeriesKey {
    SeriesKey::from_tags(&mut [(NAME_TAG, name), ("host", host), ("region", "eu")]).unwrap()
}

fn write(engine: &mut Engine, measurement: &str, key: &SeriesKey, start: i64, values: &[f64]) {
    let mut builder = FrameBuilder::new();
    for (time, value) in (start..).zip(values) {
        builder.push(measurement, key, at(time), &[(VALUE_FIELD, ValueRef::F64(*value))]).unwrap();
    }
    engine.write(D1, &Frame::check(builder.finish()).unwrap()).unwrap();
}

fn values_of(name: &str) -> PlanBuilder {
    Plan::builder(name, TimeRange::ALL).fields([(VALUE_FIELD.to_owned(), FieldType::F64)]).include_metric(true)
}

fn plans() -> Vec<Plan> {
    let not_one = Condition { field: VALUE_FIELD.into(), op: CompareOp::NotEq, value: Value::F64(1.0) };
    let window = Window { every: Duration::from_nanos(130).unwrap(), offset: Duration::default() };
    let nameless = Matcher::new(NAME_TAG, MatchOp::Eq, "").unwrap();
    let up = values_of("up");
    let all = [
        up.clone().fields([("other".to_owned(), FieldType::I64)]),
        up.clone().limit(Some(3)),
        up.clone().without(true).descending(true).group_limit(Some(1)),
        up.clone().without(true).aggregates([Aggregate::Count, Aggregate::Max]),
        up.clone().without(true).aggregates([Aggregate::Last]),
        up.clone().aggregates([Aggregate::First]).matchers(Matcher::new("host", MatchOp::NotEq, "h0")),
        up.clone().aggregates([Aggregate::Count]).window(Some(window)).descending(true).limit(Some(2)),
        up.clone().aggregates([Aggregate::Count]).conditions([(not_one, FieldType::F64)]),
        up.clone().aggregates([Aggregate::Min]).matchers([nameless.clone()]).predicate(Some(Predicate::Tag(nameless))),
        up.matchers(Matcher::new(NAME_TAG, MatchOp::Eq, "up")),
    ];
    all.map(|plan| plan.build().unwrap()).into()
}

fn step() -> impl Strategy<Value = Step> {
    let value = prop::sample::select(vec![STALE_MARKER, STALE_MARKER, f64::NAN, 1.0, 2.5, -4.0]);
    let runs = prop::collection::vec((value, prop_oneof![1..3_usize, 60..140_usize]), 1..4);
    let values = runs.prop_map(|runs| runs.into_iter().flat_map(|(value, count)| vec![value; count]).collect());
    prop_oneof![
        6 => (0..3_u8, 0..5_i64, values).prop_map(|(host, start, values)| Step::Write(host, 130 * start, values)),
        1 => (prop::option::of(0..3_u8), 0..600_i64).prop_map(|(host, start)| Step::Delete(host, start, start + 90)),
        4 => Just(Step::Flush),
        1 => Just(Step::Compact),
        2 => Just(Step::Evict),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_metric_answers_like_a_measurement(steps in prop::collection::vec(step(), 1..16)) {
        let mut pair = EnginePair::new();
        for step in &steps {
            pair.take(step);
            for plan in &plans() {
                prop_assert_eq!(answer(&pair.metrics, plan), answer(&pair.plain, plan), "{}", plan);
            }
        }
        let down = values_of("down").build().unwrap();
        prop_assert_eq!(points(&down, pair.metrics.view(D1, &down)).len(), 500);
    }
}

#[test]
fn stale_markers_keep_their_bits_in_memory_and_in_files() {
    let plan = values_of("up").keep_stale_markers().build().unwrap();
    for pattern in [&[STALE_MARKER][..], &[1.0, STALE_MARKER, f64::NAN], &[0.1, 0.7, 1e300, STALE_MARKER]] {
        let mut pair = EnginePair::new();
        let mut written = Vec::new();
        for values in [1, 100, 1, 2, 70, 1, 1, 1, 1].map(|count| pattern.repeat(count)) {
            let start = written.len() as i64;
            written.extend(values.iter().map(|value| value.to_bits()));
            for step in [Step::Write(0, start, values), Step::Flush, Step::Compact] {
                pair.take(&step);
                let found = points(&plan, pair.metrics.view(D1, &plan)).into_values();
                let bits = found.map(|value| if let Value::F64(value) = value { value.to_bits() } else { 0 });
                assert_eq!(bits.collect::<Vec<_>>(), written, "{step:?}");
            }
        }
        assert!(pair.metrics.sources(D1, TimeRange::ALL).blocks() < 9, "some blocks were compacted");
    }
}

#[test]
fn only_chunks_with_a_nan_are_decoded_for_a_count() {
    let mut pair = EnginePair::new();
    for (host, last) in [(0, 1.0), (1, STALE_MARKER)] {
        pair.take(&Step::Write(host, 0, [vec![1.0; 63], vec![last]].concat()));
    }
    let plan = values_of("up").aggregates([Aggregate::Count]).build().unwrap();
    pair.take(&Step::Flush);
    let needed = NeededRange::of(&plan);
    let series = pair.metrics.view(D1, &plan).series(&needed).map(Result::unwrap);
    assert_eq!(series.map(|rows| (rows.known.len(), rows.times.len())).collect::<Vec<_>>(), [(1, 0), (0, 63)]);
}

#[test]
fn listings_and_counts_cover_hot_and_cold_series_of_both() {
    let mut pair = EnginePair::new();
    (0..3).for_each(|host| pair.take(&Step::Write(host, 0, vec![1.0; 4])));
    for step in [Step::Flush, Step::Evict] {
        pair.take(&step);
        for plan in &plans() {
            for of in [NamesOf::Tags, NamesOf::Series, NamesOf::Values("host".into()), NamesOf::Values(NAME_TAG.into())]
            {
                assert_eq!(tags::names(&pair.metrics, plan, of.clone()), tags::names(&pair.plain, plan, of), "{plan}");
            }
        }
        let counted = pair.metrics.uncounted(D1, "up", &[], TimeRange::ALL).count(|| true).unwrap().unwrap();
        assert_eq!((counted.series, counted.rows), (3, 13));
    }
    assert_eq!(pair.metrics.cold.len(), 4);
}
