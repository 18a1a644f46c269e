//! The rows that a continuous query writes: any piece has those of its `SELECT` over all time, and only differences are
//! written.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};

use meridian_influxql::{
    ContinuousQuery, ContinuousRun, ContinuousTask, InfluxqlQuery, Pending, SourceDelete, TaskOutcome, TaskRunner,
};
use meridian_language::{FoundRow, QueryHandle};
use meridian_query::Selection;
use meridian_types::{Failure, TimeRange, Timestamp};
use proptest::prelude::*;
use proptest::sample::select;

use super::script::{WAYS, now};
use super::world::{Way, World};

/// The rows lie before this second.
const END: i64 = 400;
/// The columns and the rest of a `SELECT`. `@` stands for the measurement.
const SELECTS: [(&str, &str); 30] = [
    ("mean(v), count(w)", "@ GROUP BY time(10s), *"),
    ("sum(*)", "@ GROUP BY time(10s), b"),
    ("max(v), w", "@ WHERE a != 'x' GROUP BY time(10s, 3s)"),
    ("median(v), last(w)", "@ GROUP BY time(10s), a fill(7)"),
    ("stddev(v), percentile(w, 30)", "@ GROUP BY time(10s), a fill(previous)"),
    ("difference(min(v))", "@ GROUP BY time(10s), a, b tz('Europe/Berlin')"),
    ("sum(x)", "(SELECT max(v) AS x FROM @ GROUP BY time(5s), *) GROUP BY time(10s), a"),
    ("integral(v), mean(w)", "@ GROUP BY time(10s), * fill(linear)"),
    ("integral(*)", "@ GROUP BY time(10s), a"),
    ("integral(v), count(w)", "@ GROUP BY time(10s), * fill(previous)"),
    ("non_negative_difference(last(v)), max(w)", "@ GROUP BY time(10s), a fill(previous)"),
    ("non_negative_derivative(max(*), 1s)", "@ GROUP BY time(5s)"),
    ("mean(*)", "@ GROUP BY time(10s), * fill(previous)"),
    ("elapsed(count(v), 1s)", "@ WHERE v > 4 GROUP BY time(10s), *"),
    ("moving_average(mean(v), 3)", "@ GROUP BY time(10s), *"),
    ("moving_average(non_negative_difference(max(v)), 2)", "@ GROUP BY time(10s), a"),
    ("difference(max(v) + max(w))", "@ GROUP BY time(10s), b"),
    ("difference(sum(v))", "@ GROUP BY time(10s), a fill(0)"),
    ("moving_average(sum(v), 3)", "@ GROUP BY time(10s), a fill(linear)"),
    ("difference(sum(v)), count(w)", "@ WHERE time >= 95s AND time < 305s GROUP BY time(10s), a"),
    ("sum(v)", "@ WHERE time >= 95s GROUP BY time(10s), a fill(0)"),
    ("sum(d)", "(SELECT difference(v) AS d FROM @ GROUP BY *) GROUP BY time(10s), a"),
    ("sum(d)", "(SELECT difference(v) AS d FROM @ GROUP BY a) WHERE time >= 100s GROUP BY time(10s), *"),
    ("max(d)", "(SELECT moving_average(v, 3) AS d FROM @ GROUP BY *) GROUP BY time(10s)"),
    ("sum(d)", "(SELECT derivative(last(v)) AS d FROM @ GROUP BY time(5s), a) GROUP BY time(10s), * fill(0)"),
    ("sum(e)", "(SELECT integral(v) AS e FROM @ GROUP BY *) GROUP BY time(10s)"),
    ("integral(p)", "(SELECT v * w AS p FROM @ GROUP BY *) GROUP BY time(10s), *"),
    ("difference(sum(x))", "(SELECT last(v) AS x FROM @ GROUP BY * fill(previous)) GROUP BY time(10s)"),
    ("mean(x)", "(SELECT max(v) AS x FROM @ GROUP BY time(5s), * fill(linear)) GROUP BY time(10s), b"),
    ("difference(max(d))", "(SELECT difference(v) AS d FROM @ GROUP BY *) WHERE d > 0 GROUP BY time(10s)"),
];

/// Runs the tasks of a query on rows in memory.
#[derive(Debug)]
struct Runner {
    query: ContinuousQuery,
    world: World,
    way: Way,
    written: OnceLock<BTreeSet<String>>,
}

impl TaskRunner for Runner {
    fn run(&self, task: ContinuousTask) -> Pending<'_, TaskOutcome> {
        let run = self.query.start(task, Arc::new(self.world.clone()), now(), QueryHandle::default());
        let mut text = Vec::new();
        let ended = self.world.parts(run, self.way, &mut |part| text.extend(part));
        let lines = written_lines(&String::from_utf8_lossy(&text));
        assert!(lines.is_empty() || self.written.set(lines).is_ok(), "only one task writes");
        let outcome = ended.map(|mut run| TaskOutcome { found: run.take_found(), rows_written: run.rows_written() });
        Box::pin(std::future::ready(outcome))
    }
}

impl Runner {
    fn new(select: (&str, &str), lines: &str, way: Way) -> Self {
        // All fields exist from the start, as the router sees to it that a new one has all windows computed.
        let world = World::load(&format!("m,gone=1 v=1,w=1 0\n{lines}")).without_series_of("gone");
        Self { query: query(select), world, way, written: OnceLock::new() }
    }

    fn work(&self) -> ContinuousRun<'_> {
        ContinuousRun { query: &self.query, runner: self }
    }

    /// Returns the rounded lines that `SELECT … INTO` writes over all time.
    fn selected(&self, select: (&str, &str)) -> BTreeSet<String> {
        let query = InfluxqlQuery { text: text(select), may_change: true, is_strict: true, ..<_>::default() };
        let end = windows(&self.query, 0, END + 50).end().saturating_add(-1);
        let run = query.start(Arc::new(self.world.clone()), end, QueryHandle::default()).expect("valid");
        rounded(&written_lines(&self.world.answer(run, self.way).expect("an answer")))
    }
}

fn written_lines(answer: &str) -> BTreeSet<String> {
    answer.lines().filter(|line| line.starts_with('t')).map(|line| format!("{line}\n")).collect()
}

/// The last digits of a moving average depend on where its series begins.
fn rounded(lines: &BTreeSet<String>) -> BTreeSet<String> {
    let round = |line: &String| {
        let (head, rest) = line.split_once("moving_average=")?;
        let (value, time) = rest.split_once(' ')?;
        Some(format!("{head}moving_average={:.7} {time}", value.parse::<f64>().ok()? + 1e-11))
    };
    lines.iter().map(|line| round(line).unwrap_or_else(|| line.clone())).collect()
}

fn text((columns, rest): (&str, &str)) -> String {
    format!("SELECT {columns} INTO answers.autogen.t FROM {}", rest.replace('@', "answers.autogen.m"))
}

fn query(select: (&str, &str)) -> ContinuousQuery {
    let text = format!("CREATE CONTINUOUS QUERY q ON answers BEGIN {} END", text(select));
    let query = ContinuousQuery::parse(&text).expect(&text);
    query.check().expect(&text);
    query
}

fn ready<T>(work: impl Future<Output = Result<T, Failure>>) -> T {
    let Poll::Ready(outcome) = pin!(work).poll(&mut Context::from_waker(Waker::noop())) else { panic!("it waits") };
    outcome.expect("an outcome")
}

fn at(second: i64) -> Timestamp {
    Timestamp::new(second * 1_000_000_000).expect("a valid time")
}

/// Returns the range between the starts of the windows around two seconds.
fn windows(query: &ContinuousQuery, start: i64, end: i64) -> TimeRange {
    TimeRange::new(query.window_around(at(start)).0, query.window_around(at(end)).0).expect("a range")
}

/// Returns the lines that a run on some windows writes.
fn refresh(select: (&str, &str), lines: &str, way: Way, start: i64, end: i64) -> BTreeSet<String> {
    let runner = Runner::new(select, lines, way);
    ready(runner.work().refresh(windows(&runner.query, start, end), &[]));
    runner.written.into_inner().unwrap_or_default()
}

fn second_of(line: &str) -> i64 {
    line.trim_end().rsplit(' ').next().and_then(|second| second.parse().ok()).expect("a time")
}

fn any_line() -> impl Strategy<Value = String> {
    let tags = select(&["", ",a=x", ",a=y", ",b=x", ",a=x,b=y"][..]);
    (tags, select(&["v=", "w=", "w=1,v="][..]), 0..9, prop_oneof![0..END, 90_i64..130])
        .prop_map(|(tags, fields, value, second)| format!("m{tags} {fields}{value} {second}\n"))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(90))]

    #[test]
    fn pieces_give_the_rows_of_the_select_and_a_second_run_writes_none(
        lines in prop::collection::vec(any_line(), 1..25),
        select in select(&SELECTS[..]),
        way in select(&WAYS[..]),
        border in prop_oneof![0..END, 90_i64..130],
    ) {
        let source = lines.concat();
        let pieces = [(-20, border), (border, border + 10), (border + 10, END + 50)];
        let written = pieces.into_iter().flat_map(|(start, end)| refresh(select, &source, way, start, end));
        let whole = BTreeSet::from_iter(written);
        prop_assert_eq!(rounded(&whole), Runner::new(select, &source, way).selected(select));
        // A series with a further tag is not the one that the query writes.
        let strangers = String::from_iter(whole.iter().map(|line| line.replacen(' ', ",z=1 ", 1)));
        let lost: BTreeSet<_> = whole.iter().step_by(3).cloned().collect();
        let kept = String::from_iter(&whole - &lost);
        prop_assert_eq!(refresh(select, &(source + &strangers + &kept), way, -20, END + 50), lost);
    }

    #[test]
    fn the_dependents_of_a_row_are_all_windows_that_change_with_it(
        lines in prop::collection::vec(any_line(), 1..25),
        row in any_line(),
        select in select(&SELECTS[..]),
        is_deleted in any::<bool>(),
    ) {
        let [without, with] = [lines.concat(), lines.concat() + &row].map(|all| Runner::new(select, &all, WAYS[0]));
        let after = if is_deleted { &without } else { &with };
        let window = after.query.window_around(at(second_of(&row)));
        let due = ready(after.work().dependents(TimeRange::new(window.0, window.1).unwrap(), is_deleted));
        // A delete of the last row of a series is a trim.
        let series = row.split(' ').next();
        let is_trim = is_deleted && lines.iter().all(|line| line.split(' ').next() != series);
        for line in without.selected(select).symmetric_difference(&with.selected(select)) {
            prop_assert!(is_trim || due.contains(at(second_of(line))), "{line} is not in {due:?}");
        }
    }
}

#[test]
fn only_the_fields_that_differ_are_written_and_integers_equal_their_floats() {
    let lines = "m v=1,w=1 1\nm v=3,w=1 11\nt mean=1,count=1 0\nt mean=2,count=1 10\n";
    assert_eq!(Vec::from_iter(refresh(SELECTS[0], lines, WAYS[0], 0, 20)), ["t mean=3 10\n"]);
}

#[test]
fn a_piece_ends_with_the_window_of_the_last_row() {
    let runner = Runner::new(SELECTS[0], "m,a=x v=1 5\nm,a=y v=1 25\nm w=1 50\nt mean=1 40\n", WAYS[0]);
    let last = |start, end, has_deletes| ready(runner.work().last_due(windows(&runner.query, start, end), has_deletes));
    assert_eq!([last(0, 50, false), last(10, 20, false), last(0, 50, true)], [Some(at(30)), None, Some(at(50))]);
}

#[test]
fn a_comparison_writes_nothing_and_finds_the_values_that_would_change() {
    let runner = Runner::new(SELECTS[0], "m v=1 1\nm v=3 11\nm v=5 21\nt mean=1 0\nt mean=2 10\n", WAYS[0]);
    let found = ready(runner.work().compare(windows(&runner.query, 0, 30)));
    assert_eq!((Vec::from_iter(found.iter().map(|row| row.time)), runner.written.get()), (vec![at(10)], None));
}

#[test]
fn values_without_rows_are_removed_after_a_delete_unless_they_may_be_history() {
    let source = "m,a=x v=1 1\nm,a=y v=1 1\nm,a=x v=1 41\n";
    let points = ["x", "y", "old"].map(|a| format!("t,a={a} mean=1 10\nt,a={a} mean=1 20\n")).concat();
    let runner = Runner::new(SELECTS[0], &format!("{source}{points}t,a=x mean=1,count=1,own=5 40\n"), WAYS[0]);
    let removal = |deletes: &[SourceDelete]| {
        let stale = ready(runner.work().refresh(windows(&runner.query, 10, 50), deletes)).stale;
        let removal = ready(runner.work().removal(&stale));
        let deleted = removal.deletes.iter().map(|one| (one.range.start(), one.matchers[0].texts().unwrap().join(" ")));
        let rewritten = removal.rewritten.iter().flat_map(|row| &row.fields).map(|(name, _)| name.to_string());
        (Vec::from_iter(deleted), Vec::from_iter(rewritten).join(" "))
    };
    assert_eq!(removal(&[]), (vec![(at(40), "x".into())], "mean own".into()));
    let selection = Selection::builder(windows(&runner.query, 10, 30)).build().unwrap();
    let (deleted, _) = removal(&[SourceDelete { selection, is_removal: false }]);
    assert_eq!(deleted, [(at(10), "y".into()), (at(10), "x".into())]);
}

#[test]
fn a_trimmed_series_protects_its_group_from_the_oldest_window_on() {
    let row = |tags: &[(&str, &str)], second: i64| {
        let tags = tags.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        FoundRow::new(&"m".into(), tags.collect(), at(second).nanos())
    };
    let query = query(SELECTS[1]);
    let first_rows = [row(&[("a", "x"), ("b", "x")], 0), row(&[("a", "y"), ("b", "x")], 45), row(&[("b", "y")], 0)];
    let starts = query.series_starts(&first_rows, now());
    assert_eq!(Vec::from_iter(starts.iter().map(|one| one.range)), [windows(&query, 30, 40), windows(&query, 40, 50)]);
    assert_eq!(query.trimmed_points("m", &starts[1], &[row(&[("b", "y")], 40)]), None);
    let cut = query.trimmed_points("m", &starts[1], &[row(&[("b", "x")], 40)]).unwrap();
    assert_eq!(cut.range, windows(&query, 0, 50));
    let series = Selection::decode(&cut.series).unwrap();
    assert_eq!([series.matches("t", |_| "x"), series.matches("t", |_| "y")], [true, false]);
}
