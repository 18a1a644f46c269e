//! Requests whose data points collide, against a store in which the last sample of a series and time stays.

use std::collections::{BTreeMap, BTreeSet};

use meridian_histogram::NativeHistogram;

use super::*;
use crate::labels::series_key;

/// Names that become one series, or a series of another's histogram.
const NAMES: [&str; 6] = ["a.b", "a_b", "a.b.total", "a.b.count", "a.b.sum", "a.b.bucket"];
const KINDS: [&str; 5] = ["gauge", "sum", "histogram", "exponentialHistogram", "summary"];
const KEYS: [&str; 9] =
    ["job", "exported_job", "instance", "le", "quantile", "__name__", TEMPORALITY_TAG, "otel_resource_hash", "x.y"];
const RESOURCES: [&[(&str, &str)]; 4] = [
    &[],
    &[("service.name", "api")],
    &[("service.instance.id", "i"), ("service.name", "api"), ("host", "a")],
    &[("service.instance.id", "i"), ("service.name", "api"), ("host", "b")],
];

/// A data point in a resource, scope and metric of its own.
#[derive(Clone, Debug)]
struct SentPoint {
    resource: usize,
    scope: bool,
    name: &'static str,
    kind: &'static str,
    is_delta: bool,
    attributes: BTreeMap<&'static str, &'static str>,
    time_ns: u64,
    bound: u8,
}

/// Counts by series, time and the nanoseconds before it.
type StoredCounts = BTreeMap<(Vec<(String, String)>, i64, u32), u64>;

fn any_point() -> impl Strategy<Value = SentPoint> {
    use prop::sample::select;
    let metric = (select(&NAMES[..]), select(&KINDS[..]), any::<bool>());
    let attributes = prop::collection::btree_map(select(&KEYS[..]), select(&["1", "2"][..]), 0..3);
    let attributes = prop_oneof![Just(BTreeMap::new()), attributes];
    (0..RESOURCES.len(), any::<bool>(), metric, attributes, 1..3_000_000_u64, 1..3_u8).prop_map(
        |(resource, scope, (name, kind, is_delta), attributes, time_ns, bound)| {
            let is_delta = is_delta && !matches!(kind, "gauge" | "summary");
            SentPoint { resource, scope, name, kind, is_delta, attributes, time_ns, bound }
        },
    )
}

/// Returns points that mostly differ from the first in one way, so that they collide often.
fn similar_points() -> impl Strategy<Value = Vec<SentPoint>> {
    (any_point(), prop::collection::vec((any_point(), 0..7), 1..20)).prop_map(|(first, others)| {
        let varied = others.into_iter().map(|(other, part)| match (part, first.clone()) {
            (0, first) => SentPoint { resource: other.resource, ..first },
            (1, first) => SentPoint { scope: other.scope, name: other.name, ..first },
            (2, first) => SentPoint { kind: other.kind, is_delta: other.is_delta, name: other.name, ..first },
            (3, first) => SentPoint { attributes: other.attributes, ..first },
            (4, first) => SentPoint { time_ns: other.time_ns, ..first },
            (5, first) => SentPoint { bound: other.bound, ..first },
            _ => other,
        });
        varied.collect()
    })
}

/// Returns a `ResourceMetrics` in which all samples of the point have this count.
fn resource_metrics(sent: &SentPoint, count: u64) -> Value {
    let counts = if sent.kind == "histogram" { json!([count, 0]) } else { json!([]) };
    let point = json!({
        "timeUnixNano": sent.time_ns, "attributes": attributes(&Vec::from_iter(sent.attributes.clone())),
        "asInt": count, "count": count, "sum": count, "explicitBounds": [sent.bound], "bucketCounts": counts,
        "scale": sent.bound, "positive": {"bucketCounts": [count]}, "quantileValues": [{"quantile": 1, "value": count}],
    });
    let temporality = if sent.is_delta { 1 } else { 2 };
    let data = json!({"dataPoints": [point], "aggregationTemporality": temporality, "isMonotonic": sent.bound == 1});
    let scope = json!({"scope": {"name": sent.scope.to_string()}, "metrics": [{"name": sent.name, sent.kind: data}]});
    json!({"resource": {"attributes": attributes(RESOURCES[sent.resource])}, "scopeMetrics": [scope]})
}

/// Stores a request, and returns the number of rejected points.
fn store(rules: &OtlpRules, resources: &[Value], stored: &mut StoredCounts) -> u64 {
    let body = json!({"resourceMetrics": resources}).to_string();
    let batch = rules.decode(OtlpEncoding::Json, &body.into(), &mut |_| Ok(())).unwrap();
    assert_eq!(batch.rejected > 0, batch.rejections().next().is_some());
    for series in batch.series().filter(|series| Some(series.number(0)) != batch.target_info) {
        let key = series_key(series.labels).unwrap();
        let labels = Vec::from_iter(key.tags().map(|(name, value)| (name.to_owned(), value.to_owned())));
        let native = series.histogram(0).map(|text| NativeHistogram::from_stored(text).unwrap());
        assert!(native.iter().all(|native| native.check_total().is_ok() && native.sum == native.count));
        let count = native.map_or(series.samples[0].value, |native| native.count);
        stored.insert((labels, series.samples[0].time_ms, series.early_ns), count as u64);
    }
    batch.rejected
}

fn delta(resource: usize) -> SentPoint {
    let attributes = BTreeMap::new();
    SentPoint { resource, scope: true, name: "n", kind: "sum", is_delta: true, attributes, time_ns: 1, bound: 1 }
}

#[test]
fn deltas_of_two_requests_stay_apart_unless_one_repeats_the_other() {
    let separating = OtlpRules { separates_senders: true, ..Default::default() };
    for (rules, resource, total) in
        [(&separating, 0, 12), (&separating, 1, 12), (&separating, 2, 12), (&<_>::default(), 1, 7)]
    {
        let mut stored = StoredCounts::new();
        for count in [5, 5, 7, 5, 7] {
            store(rules, &[resource_metrics(&delta(resource), count)], &mut stored);
        }
        assert_eq!(stored.values().sum::<u64>(), total, "{rules:?} {resource}");
    }
}

#[test]
fn the_delta_of_an_instance_counts_once_however_a_collector_batches_its_copies() {
    let (rules, mut stored) = (OtlpRules { separates_senders: true, ..Default::default() }, StoredCounts::new());
    let [alone, other] = ["n", "m"].map(|name| resource_metrics(&SentPoint { name, ..delta(2) }, 5));
    let mut both = alone.clone();
    both["scopeMetrics"].as_array_mut().unwrap().push(other["scopeMetrics"][0].clone());
    [both, alone, other].into_iter().for_each(|request| _ = store(&rules, &[request], &mut stored));
    assert_eq!(stored.values().sum::<u64>(), 10);
}

#[test]
fn a_delta_without_a_value_adds_nothing() {
    let [stale, two] = [1, 0].map(|flags| json!({"timeUnixNano": "1", "asInt": "2", "flags": flags}));
    let sum = json!({"aggregationTemporality": 1, "dataPoints": [stale, two, stale, two]});
    let lines = from_both(&request(&[], json!([{"name": "s", "sum": sum}]))).lines();
    assert_eq!(lines[..4], ["stale", "2", "2", "4"].map(|value| format!("s,__temporality__=delta {value} @0")));
}

#[test]
fn a_displaced_attribute_takes_the_next_free_name() {
    let resource = [("service.name", "api"), ("service.instance.id", "1"), ("job", "host")];
    let lines = lines_of(<_>::default(), &resource, &[("job", "mail"), ("exported_job", "old"), ("instance", "1")]);
    let expected = [
        "g,exported_exported_job=mail,exported_job=old,instance=1,job=api 1 @1",
        "target_info,exported_job=host,instance=1,job=api 1 @1",
    ];
    assert_eq!(lines[..2], expected);
}

proptest! {
    /// Each point has a bit of its own as its count, so a stored count shows of which points it is the sum.
    #[test]
    fn each_point_is_stored_or_added_whole_or_else_counted(points in similar_points(), separates_senders: bool) {
        let rules = OtlpRules { separates_senders, ..Default::default() };
        let resources = Vec::from_iter(points.iter().zip(0..).map(|(sent, bit)| resource_metrics(sent, 1 << bit)));
        let mut stored = StoredCounts::new();
        let rejected = store(&rules, &resources, &mut stored);
        let (mut absent, mut earlier) = (0, BTreeSet::new());
        for (bit, (sent, resource)) in points.iter().zip(&resources).enumerate() {
            let mut alone = StoredCounts::new();
            prop_assert_eq!(store(&rules, std::slice::from_ref(resource), &mut alone), 0);
            let found = Vec::from_iter(stored.iter().filter(|(_, count)| *count & (1 << bit) != 0));
            if found.is_empty() {
                absent += 1;
                prop_assert!(alone.keys().any(|(labels, ..)| earlier.contains(labels)), "{sent:?} met no other");
                let is_alike = |one: &SentPoint| one.is_delta && one.kind == sent.kind && one.bound == sent.bound;
                prop_assert!(!points.iter().all(is_alike), "{sent:?} could be added");
                continue;
            }
            prop_assert!(found.iter().map(|(key, _)| *key).eq(alone.keys()), "{sent:?} is stored in part");
            for ((labels, ..), count) in found {
                prop_assert!(sent.is_delta || count.is_power_of_two(), "{sent:?} was added");
                let is_kept = |(key, value): (&&str, &&str)| {
                    labels.iter().any(|(name, own)| name.ends_with(&key.replace('.', "_")) && own == value)
                };
                prop_assert!(sent.attributes.iter().all(is_kept), "{sent:?} became {labels:?}");
                earlier.insert(labels.clone());
            }
        }
        prop_assert_eq!(rejected, absent);
        let once = stored.clone();
        store(&rules, &resources, &mut stored);
        prop_assert_eq!(stored, once, "a retry changes nothing");
    }
}
