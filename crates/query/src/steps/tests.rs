//! Compares functions of series with their definitions, however the samples are spread.

mod borders;

use std::collections::{BTreeMap, btree_map};
use std::sync::Arc;

use meridian_types::metrics::STALE_MARKER as STALE;
use meridian_types::{FieldType, SeriesKey, Timestamp, limits};
use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::{Column, MatchOp, Matcher, Plan, SeriesRows, Values};

const SECOND: i64 = 1_000_000_000;

type Key = (usize, Vec<(&'static str, &'static str)>);
/// Samples of each series, by seconds.
type Data = BTreeMap<Key, BTreeMap<i64, f64>>;

fn plan(grid: Grid, function: SeriesFunction, across: Option<Across>) -> StepQuery {
    let source = |field: &str| {
        let plan = Plan::builder("m", grid.range()).fields([(field.to_owned(), FieldType::F64)]).build();
        Arc::new(plan.expect("valid"))
    };
    StepQuery {
        sources: vec![source("a"), source("b")],
        grid,
        function,
        ahead: 60.0,
        across,
        group_by: Vec::new(),
        without: false,
        by_source: false,
        order: Vec::new(),
        epochs: Vec::new(),
    }
}

/// Returns the rows of a series as the engine reads them, in parts.
fn parts(plan: &StepQuery, (_, tags): &Key, samples: &BTreeMap<i64, f64>, rows_max: usize) -> Vec<SeriesRows> {
    let range = plan.grid.range();
    let is_inside = |time: &i64| Timestamp::new(*time).is_ok_and(|time| range.contains(time));
    let samples = samples.iter().map(|(second, value)| (second * SECOND, *value)).filter(|(time, _)| is_inside(time));
    let samples: Vec<_> = samples.collect();
    let rows = |part: &[(i64, f64)]| SeriesRows {
        key: SeriesKey::from_tags(&mut tags.clone()).expect("valid"),
        times: part.iter().map(|(time, _)| *time).collect(),
        columns: vec![Some(Column::F64(Values::dense(part.iter().map(|(_, value)| *value).collect())))],
        known: Vec::new(),
    };
    samples.chunks(rows_max).map(rows).collect()
}

/// Runs a query on shards that hold the data of each, and merges their answers as a router does.
fn run(query: &StepQuery, shards: &[Data], rows_max: usize) -> Vec<StepSeries> {
    run_inspected(query, shards, rows_max, |_, _| {})
}

/// Like [`run`], and calls `inspect` after each round of batches.
fn run_inspected(
    query: &StepQuery,
    shards: &[Data],
    rows_max: usize,
    mut inspect: impl FnMut(&[NodeRun<'_>], &StepMerge),
) -> Vec<StepSeries> {
    let plan = StepPlan::new(query.clone()).expect("valid");
    // An odd `rows_max` also chooses the formats of 0.2.
    let plan = Arc::new(plan.clone().downgraded().filter(|_| rows_max % 2 == 1).unwrap_or(plan));
    assert_eq!(StepPlan::decode(&plan.encode()).as_ref(), Ok(&*plan));
    // Two shards share a node.
    let mut nodes: Vec<_> = shards.chunks(2).map(|shards| NodeRun::new(&plan, shards, rows_max)).collect();
    let (mut merge, mut series) = (StepMerge::new(Arc::clone(&plan), nodes.len()), Vec::new());
    while !merge.done() {
        for input in merge.wanted() {
            let batch = StepBatch::decode(&plan, &nodes[input].next_batch()).expect("what was encoded");
            merge.push(input, batch);
            if nodes[input].answer.is_done() {
                merge.finish_input(input);
            }
        }
        series.extend(merge.take().expect("in order"));
        inspect(&nodes, &merge);
    }
    series
}

type UnreadSeries<'a> = btree_map::Iter<'a, Key, BTreeMap<i64, f64>>;

/// The shards of a node, which compute their slices when these are due.
struct NodeRun<'a> {
    plan: Arc<StepPlan>,
    /// Each shard that is not finished, with its unread series.
    shards: BTreeMap<usize, (StepExecution, UnreadSeries<'a>)>,
    rows_max: usize,
    answer: StepAnswer,
}

impl<'a> NodeRun<'a> {
    fn new(plan: &Arc<StepPlan>, shards: &'a [Data], rows_max: usize) -> Self {
        let runs = shards.iter().map(|data| (StepExecution::new(Arc::clone(plan)), data.iter()));
        let answer = StepAnswer::new(Arc::clone(plan));
        let mut node = Self { plan: Arc::clone(plan), shards: runs.enumerate().collect(), rows_max, answer };
        (0..shards.len()).for_each(|input| node.add_slice(input));
        node
    }

    fn next_batch(&mut self) -> Vec<u8> {
        if let Some(input) = self.answer.take_due() {
            self.add_slice(input);
        }
        self.answer.next_batch()
    }

    /// `rows_max` also chooses the size of a slice. Its series are not read in the order of their keys.
    fn add_slice(&mut self, input: usize) {
        let (mut execution, mut unread) = self.shards.remove(&input).expect("not finished");
        while unread.len() > 0 {
            let mut next: Vec<_> = unread.by_ref().take(1 + self.rows_max % 3).collect();
            next.reverse();
            for (key, samples) in next {
                for part in parts(&self.plan, key, samples, self.rows_max) {
                    execution.push(key.0, part).expect("small");
                }
            }
            if execution.close_series().expect("small") > 16 * self.rows_max {
                self.answer.add_slice(input, execution.take_slice());
                self.shards.insert(input, (execution, unread));
                return;
            }
        }
        self.answer.join(execution.finish().expect("small"));
    }
}

/// Returns the value that PromQL defines, computed from its definition.
fn reference(function: SeriesFunction, span: &[(f64, f64)], (time, reach): (f64, f64)) -> Option<f64> {
    use SeriesFunction as F;
    let is_newest = matches!(function, F::Newest | F::Timestamp);
    let span: Vec<_> = span.iter().copied().filter(|(_, v)| is_newest || v.to_bits() != STALE.to_bits()).collect();
    let values: Vec<f64> = span.iter().map(|(_, value)| *value).collect();
    let (first, last, count) = (*span.first()?, *span.last()?, values.len() as f64);
    let pairs = || values.windows(2).map(|pair| (pair[0], pair[1]));
    let (sum, numbers) = (values.iter().sum::<f64>(), || values.iter().copied().filter(|value| !value.is_nan()));
    let variance = || values.iter().map(|value| (value - sum / count).powi(2)).sum::<f64>() / count;
    let increase = |is_counter: bool| {
        let resets: f64 = pairs().filter(|(a, b)| is_counter && b < a).map(|(a, _)| a).sum();
        let (difference, covered) = (last.1 - first.1 + resets, last.0 - first.0);
        let distance = covered / (count - 1.0);
        let (mut before, mut after) = (first.0 - (time - reach), time - last.0);
        before = if before >= distance * 1.1 { distance / 2.0 } else { before };
        after = if after >= distance * 1.1 { distance / 2.0 } else { after };
        if is_counter && difference > 0.0 && first.1 >= 0.0 {
            before = before.min(covered * first.1 / difference);
        }
        (count > 1.0).then(|| difference * (covered + before + after) / covered)
    };
    let line = || {
        let (x, y) = (span.iter().map(|(t, _)| t - time).sum::<f64>() / count, sum / count);
        let covariance: f64 = span.iter().map(|(t, v)| (t - time - x) * (v - y)).sum();
        let slope = covariance / span.iter().map(|(t, _)| (t - time - x).powi(2)).sum::<f64>();
        (count > 1.0).then_some((slope, y - slope * x))
    };
    Some(match function {
        F::Newest => Some(last.1).filter(|value| value.to_bits() != STALE.to_bits())?,
        F::Timestamp => (last.1.to_bits() != STALE.to_bits()).then_some(last.0)?,
        F::RateOfDeltas | F::InstantRateOfDeltas => unreachable!("no plan has them"),
        F::Last => last.1,
        F::First => first.1,
        F::Count => count,
        F::Present => 1.0,
        F::Sum => sum,
        F::Mean => sum / count,
        F::Min => numbers().reduce(f64::min).unwrap_or(f64::NAN),
        F::Max => numbers().reduce(f64::max).unwrap_or(f64::NAN),
        F::StdVar => variance(),
        F::StdDev => variance().sqrt(),
        F::Rate => increase(true)? / reach,
        F::Increase => increase(true)?,
        F::Delta => increase(false)?,
        F::InstantRate | F::InstantDelta => {
            let (from, to) = (span[span.len().checked_sub(2)?], last);
            let is_reset = function == F::InstantRate && to.1 < from.1;
            let difference = if is_reset { to.1 } else { to.1 - from.1 };
            if function == F::InstantRate { difference / (to.0 - from.0) } else { difference }
        }
        F::Changes => pairs().filter(|(a, b)| a != b && !(a.is_nan() && b.is_nan())).count() as f64,
        F::Resets => pairs().filter(|(a, b)| b < a).count() as f64,
        F::Slope => line()?.0,
        F::Prediction => line().map(|(slope, value)| value + slope * 60.0)?,
    })
}

fn series_data() -> impl Strategy<Value = Data> {
    let value = prop_oneof![
        20 => (0..50_i32).prop_map(f64::from),
        5 => -1e3..1e3_f64,
        1 => select(vec![f64::NAN, f64::INFINITY, f64::NEG_INFINITY, -0.0]),
        1 => Just(STALE),
    ];
    let key = (0..2_usize, select(vec!["a", "b"]), select(vec!["x", "y", "z"]));
    let key = key.prop_map(|(source, host, job)| (source, vec![("host", host), ("job", job)]));
    prop::collection::btree_map(key, prop::collection::btree_map(0..100_i64, value, 0..40), 0..6)
}

fn step_query() -> impl Strategy<Value = StepQuery> {
    let grid = (0..60_i64, 1..30_i64, 1..20_usize, 1..60_i64).prop_map(|(first, every, count, reach)| Grid {
        first: first * SECOND,
        every: every * SECOND,
        count,
        reach: reach * SECOND,
    });
    let across = prop::option::of((1..=12_u8, 0..4_u32, 0.0..1.0_f64).prop_map(|(number, count, share)| {
        let argument = match number {
            9 => share,
            10 | 11 => count.into(),
            _ => 0.0,
        };
        Across::from_sent(number, argument).expect("all numbers are known")
    }));
    let tags = || prop::collection::btree_set(select(vec!["host", "job", "none"]), 0..3);
    let rest = (tags(), tags(), any::<bool>(), any::<bool>());
    (grid, select(SeriesFunction::ALL.to_vec()), across, rest).prop_map(|(grid, function, across, rest)| {
        let (group_by, order, without, by_source) = rest;
        let names = |tags: std::collections::BTreeSet<&str>| tags.into_iter().map(str::to_owned).collect();
        StepQuery { group_by: names(group_by), order: names(order), without, by_source, ..plan(grid, function, across) }
    })
}

/// Returns bits, so that NaN equals itself.
fn bits(series: &[StepSeries]) -> Vec<(usize, Vec<String>, Vec<Option<u64>>)> {
    let value = |value: &Option<f64>| value.map(|value| if value.is_nan() { u64::MAX } else { value.to_bits() });
    let values = |one: &StepSeries| [&one.counted].into_iter().chain(&one.values).map(value).collect();
    series.iter().map(|one| (one.source, one.tags.to_vec(), values(one))).collect()
}

fn is_near(a: Option<f64>, b: Option<f64>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) if !a.is_finite() || !b.is_finite() => a == b || a.is_nan() && b.is_nan(),
        (Some(a), Some(b)) => (a - b).abs() <= 1e-6 * (1.0 + a.abs().max(b.abs())),
        (a, b) => a.is_none() && b.is_none(),
    }
}

proptest! {
    #[test]
    fn series_have_the_values_that_promql_defines(
        data in series_data(),
        query in step_query(),
        rows_max in 1..50_usize,
    ) {
        let query = StepQuery { across: None, order: Vec::new(), ..query };
        let (grid, found) = (query.grid, run(&query, std::slice::from_ref(&data), rows_max));
        let mut expected = 0;
        for ((source, tags), samples) in &data {
            let value = |step| {
                let (time, reach) = (grid.time(step) / SECOND, grid.reach / SECOND);
                let span = samples.range(time - reach + 1..=time).map(|(time, value)| (*time as f64, *value));
                reference(query.function, &span.collect::<Vec<_>>(), (time as f64, reach as f64))
            };
            let values: Vec<_> = (0..grid.count).map(value).collect();
            let tags: Vec<_> = tags.iter().flat_map(|(tag, value)| [*tag, *value]).collect();
            let one = found.iter().find(|one| one.source == *source && one.tags.iter().eq(tags.iter().copied()));
            let none = vec![None; grid.count];
            let got = one.map_or(&none, |one| &one.values);
            let are_near = got.iter().zip(&values).all(|(a, b)| is_near(*a, *b));
            prop_assert!(are_near, "{:?}: {got:?} in place of {values:?}", query.function);
            expected += usize::from(values.iter().any(Option::is_some));
        }
        prop_assert_eq!(found.len(), expected);
    }

    #[test]
    fn routers_compute_what_shards_do(data in series_data(), query in step_query()) {
        let across = query.across.filter(|across| !across.gives_several()).unwrap_or(Across::Sum);
        let query = plan(query.grid, query.function, Some(across));
        let series: Vec<_> = data
            .values()
            .map(|samples| samples.iter().map(|(second, value)| (second * SECOND, *value)).collect::<Vec<_>>())
            .map(|samples| query.function.evaluate(query.ahead, &query.grid, &samples))
            .collect();
        let found = run(&query, &[data], 10);
        for step in 0..query.grid.count {
            let mut values: Vec<_> = series.iter().filter_map(|values| values[step]).collect();
            let expected = (!values.is_empty()).then(|| across.evaluate(&mut values).to_string());
            prop_assert_eq!(found.first().and_then(|one| one.values[step]).map(|value| value.to_string()), expected);
        }
    }

    #[test]
    fn any_bytes_are_an_answer_or_an_error(query in step_query(), bytes: Vec<u8>, at: usize, byte: u8) {
        let plan = StepPlan::new(query).expect("valid");
        drop(StepBatch::decode(&plan, &[&[2][..], &bytes].concat()));
        let mut bytes = plan.encode();
        let at = at % bytes.len();
        bytes[at] = byte;
        if let Ok(other) = StepPlan::decode(&bytes) {
            prop_assert_eq!(other.encode(), bytes, "what is read is canonical");
        }
    }
}

#[test]
fn groups_are_summed_over_series_and_sources() {
    let samples = |values: &[f64]| values.iter().enumerate().map(|(at, value)| (at as i64, *value)).collect();
    let key = |source, host| (source, vec![("host", host), ("job", "x")]);
    let data = Data::from([
        (key(0, "a"), samples(&[1.0, 2.0, 3.0])),
        (key(0, "b"), samples(&[10.0, 20.0, 30.0])),
        (key(1, "a"), samples(&[0.1, 0.2])),
    ]);
    let grid = Grid { first: SECOND, every: SECOND, count: 3, reach: SECOND };
    let query = plan(grid, SeriesFunction::Newest, Some(Across::Sum));
    let text = |query: &StepQuery| {
        let found = run(query, std::slice::from_ref(&data), 10);
        found.iter().map(|one| format!("{} {:?} {:?}", one.source, one.tags, one.values)).collect::<Vec<_>>()
    };
    assert_eq!(text(&query), ["0 [] [Some(22.2), Some(33.0), None]"]);
    let by_host = StepQuery { group_by: vec!["host".into()], by_source: true, ..query };
    assert_eq!(
        text(&by_host),
        [
            r#"0 ["host", "a"] [Some(2.0), Some(3.0), None]"#,
            r#"1 ["host", "a"] [Some(0.2), None, None]"#,
            r#"0 ["host", "b"] [Some(20.0), Some(30.0), None]"#,
        ]
    );
}

#[test]
fn aggregates_choose_series_and_count_values() {
    let key = |host| (0, vec![("host", host), ("job", "x")]);
    let samples = |values: [f64; 2]| BTreeMap::from([(1, values[0]), (2, values[1])]);
    let data = Data::from([
        (key("a"), samples([1.0, 2.0])),
        (key("b"), samples([3.0, 2.0])),
        (key("c"), samples([2.0, f64::NAN])),
    ]);
    let grid = Grid { first: SECOND, every: SECOND, count: 2, reach: SECOND };
    let text = |across| {
        let query = StepQuery { group_by: vec!["job".into()], ..plan(grid, SeriesFunction::Newest, Some(across)) };
        let found = run(&query, std::slice::from_ref(&data), 10);
        let text = |one: &StepSeries| format!("{:?} {:?} {:?}", one.tags, one.counted, one.values);
        found.iter().map(text).collect::<Vec<_>>()
    };
    assert_eq!(
        text(Across::Top(2)),
        [
            r#"["host", "a", "job", "x"] None [None, Some(2.0)]"#,
            r#"["host", "b", "job", "x"] None [Some(3.0), Some(2.0)]"#,
            r#"["host", "c", "job", "x"] None [Some(2.0), None]"#,
        ]
    );
    assert_eq!(text(Across::Bottom(1)), [r#"["host", "a", "job", "x"] None [Some(1.0), Some(2.0)]"#]);
    assert!(text(Across::Top(0)).is_empty());
    assert_eq!(text(Across::Quantile(0.75)), [r#"["job", "x"] None [Some(2.5), Some(2.0)]"#]);
    assert_eq!(
        text(Across::CountValues),
        [
            r#"["job", "x"] Some(1.0) [Some(1.0), None]"#,
            r#"["job", "x"] Some(2.0) [Some(1.0), Some(2.0)]"#,
            r#"["job", "x"] Some(3.0) [Some(1.0), None]"#,
            r#"["job", "x"] Some(NaN) [None, Some(1.0)]"#,
        ]
    );
}

/// The values of a group that keeps them one by one can need several messages.
#[test]
fn a_large_group_comes_in_parts() {
    let hosts: Vec<String> = (0..3_000).map(|host| format!("{host:0100}")).collect();
    let hosts: Vec<&'static str> = hosts.into_iter().map(|host| &*host.leak()).collect();
    let series = |(at, host): (usize, &&'static str)| {
        ((0, vec![("host", *host)]), (0..60).map(|second| (second, (at as i64 + second) as f64)).collect())
    };
    let data: Data = hosts.iter().enumerate().map(series).collect();
    let grid = Grid { first: 0, every: SECOND, count: 60, reach: SECOND };
    let run = |across| run(&plan(grid, SeriesFunction::Last, Some(across)), std::slice::from_ref(&data), 60);
    let middle = run(Across::Quantile(0.5));
    assert!(middle[0].values.iter().enumerate().all(|(at, value)| *value == Some(1499.5 + at as f64)));
    let top = run(Across::Top(2_000));
    assert!(top.iter().map(|one| &*one.tags[1]).eq(hosts[1_000..].iter().copied()));
    assert_eq!(run(Across::CountValues).len(), 3_059);
}

/// Groups with few values take little room in a batch, and much in memory.
#[test]
fn sparse_groups_come_in_several_batches() {
    let hosts = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l", "m", "n", "o", "p"];
    let series = |(at, host)| ((0, vec![("host", host)]), BTreeMap::from([(at as i64, 1.0)]));
    let data: Data = hosts.into_iter().enumerate().map(series).collect();
    let grid = Grid { first: 0, every: SECOND, count: 10_000, reach: SECOND };
    let found = run(&plan(grid, SeriesFunction::Last, None), std::slice::from_ref(&data), 10);
    assert!(found.iter().map(|one| &*one.tags[1]).eq(hosts));
    assert!(found.iter().enumerate().all(|(at, one)| one.values[at] == Some(1.0)));
}

#[test]
fn what_cannot_be_answered_is_refused() {
    let grid = Grid { first: 0, every: SECOND, count: 10, reach: SECOND };
    let query = plan(grid, SeriesFunction::Rate, None);
    assert!(StepPlan::new(query.clone()).is_ok());
    for grid in [
        Grid { count: 0, ..grid },
        Grid { count: limits::QUERY_STEPS_MAX + 1, ..grid },
        Grid { every: 0, ..grid },
        Grid { reach: 0, ..grid },
        Grid { every: i64::MAX, ..grid },
    ] {
        assert!(StepPlan::new(StepQuery { grid, ..query.clone() }).is_err(), "{grid:?}");
    }
    let many = StepQuery { sources: vec![Arc::clone(&query.sources[0]); 10_001], ..query.clone() };
    let error = StepPlan::new(many).expect_err("too many");
    assert_eq!(error.to_string(), "10001 fields are over the limit of 10000 per query: ask for fewer");
    let text = Plan::builder("m", grid.range()).fields([("s".to_owned(), FieldType::Str)]).build().expect("valid");
    let error = StepPlan::new(StepQuery { sources: vec![Arc::new(text)], ..query }).expect_err("text has no rate");
    assert_eq!(error.to_string(), "rate is for numbers, and field \"s\" has text: name another field");
}

#[test]
fn sources_share_their_matchers() {
    let grid = Grid { first: 0, every: SECOND, count: 10, reach: SECOND };
    let pattern = Matcher::new("host", MatchOp::Re, format!("{}.+", "a".repeat(2_000))).expect("valid");
    let sources = (0..limits::QUERY_STEP_SOURCES_MAX).map(|number| {
        let own = Matcher::new("job", MatchOp::Eq, (number % 3).to_string()).expect("valid");
        let plan = Plan::builder(format!("m{number}"), grid.range()).fields([("v".to_owned(), FieldType::F64)]);
        Arc::new(plan.matchers([own, pattern.clone()]).build().expect("valid"))
    });
    let query = StepQuery { sources: sources.collect(), ..plan(grid, SeriesFunction::Rate, Some(Across::Sum)) };
    let text = query.to_string();
    assert!(text.starts_with("sum(rate over 1s) at 10 steps of 1s; \"m0\": v") && text.ends_with("9997 more"));
    let plan = StepPlan::new(query).expect("valid");
    let bytes = plan.encode();
    assert!(bytes.len() < 1 << 20, "{}", bytes.len());
    assert!(StepPlan::decode(&bytes).is_ok_and(|read| read == plan));
    assert!(StepPlan::decode_inline(&bytes, &crate::PatternCache::default()).is_none() && plan.downgraded().is_none());
}

#[test]
fn timestamps_keep_their_milliseconds() {
    let grid = Grid { first: 1_800_000_000 * SECOND, every: 1_000_000, count: 12_000, reach: 1 };
    let samples: Vec<_> = (0..grid.count).map(|step| (grid.time(step), 1.0)).collect();
    for (step, found) in SeriesFunction::Timestamp.evaluate(0.0, &grid, &samples).into_iter().enumerate() {
        assert_eq!(found, format!("18000000{step:05}e-3").parse().ok());
    }
    let plan = StepPlan::new(plan(Grid { count: 1, ..grid }, SeriesFunction::Timestamp, None)).expect("valid");
    assert_eq!(plan.downgraded(), None);
}
