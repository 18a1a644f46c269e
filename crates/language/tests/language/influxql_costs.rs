//! The cost of InfluxQL statements in memory, rows and requests, by count.

use std::sync::{Arc, Weak, mpsc};

use meridian_influxql::InfluxqlQuery;
use meridian_language::{Leaf, MemoryPool, QueryHandle, QueryRun, RunRequest};
use meridian_query::RowBatch;
use meridian_types::{Failure, limits};

use super::script::{WAYS, answer_of, influxql, now};
use super::world::{Way, World};

#[derive(Clone, Copy, Default, Debug)]
struct QueryCost {
    rows: usize,
    names: usize,
    listings: usize,
    open_scans: usize,
    reserved_bytes: usize,
}

/// Counts what a query asks for, and reports that at its end.
struct CountedRun {
    run: Box<dyn QueryRun>,
    pool: Arc<MemoryPool>,
    scans: Vec<Weak<Leaf>>,
    cost: QueryCost,
    report: mpsc::Sender<QueryCost>,
}

impl QueryRun for CountedRun {
    fn next(&mut self) -> Result<RunRequest, Failure> {
        let request = self.run.next()?;
        self.cost.reserved_bytes = self.cost.reserved_bytes.max(self.pool.reserved());
        match &request {
            RunRequest::Rows(leaf) => {
                // The world has one clone of each.
                self.scans.retain(|scan| scan.strong_count() > 1 && scan.as_ptr() != Arc::as_ptr(leaf));
                self.scans.push(Arc::downgrade(leaf));
                self.cost.open_scans = self.cost.open_scans.max(self.scans.len());
            }
            RunRequest::End => self.report.send(self.cost).expect("the test waits"),
            _ => {}
        }
        Ok(request)
    }

    fn rows(&mut self, rows: RowBatch, is_last: bool) -> Result<(), Failure> {
        self.cost.rows += rows.len();
        self.run.rows(rows, is_last)
    }

    fn names(&mut self, names: Vec<Vec<String>>) -> Result<(), Failure> {
        self.cost.listings += 1;
        self.cost.names += names.iter().map(Vec::len).sum::<usize>();
        self.run.names(names)
    }
}

fn cost(world: &Arc<World>, text: &str, way: Way) -> QueryCost {
    let pool = Arc::new(MemoryPool::new(0));
    let query =
        InfluxqlQuery { text: text.into(), database: "answers".into(), is_plain: way.is_plain, ..Default::default() };
    let run = query.start(Arc::<World>::clone(world), now(), QueryHandle::new(Arc::clone(&pool))).expect("valid");
    let (report, reported) = mpsc::channel();
    let counted = CountedRun { run, pool, scans: Vec::new(), cost: QueryCost::default(), report };
    let answer = world.answer(Box::new(counted), way).expect("answered");
    assert!(answer.contains("\"values\"") && !answer.contains("\"error\""), "{text}: {answer}");
    reported.try_recv().expect("the query has ended")
}

/// Returns rows of four hosts, each of which has one a second.
fn hosts(rows: usize) -> Arc<World> {
    let lines: Vec<_> = (0..rows).map(|row| format!("m,host={} a={} {}", row % 4, row % 7, row / 4)).collect();
    Arc::new(World::load(&lines.join("\n")))
}

#[test]
fn only_a_sort_holds_the_rows() {
    let world = hosts(40_000);
    for text in [
        "SELECT last(a), host FROM m",
        "SELECT top(a, 10) FROM m",
        "SELECT count(distinct(a)), stddev(a), mode(a), integral(a), median(a) FROM m",
        "SELECT percentile(a, 95), host FROM m GROUP BY time(5m) fill(none)",
        "SELECT max(d) FROM (SELECT moving_average(a, 5) AS d FROM m)",
        "SELECT sum(a) FROM (SELECT a FROM m GROUP BY host), m GROUP BY time(1h) fill(none)",
        "SELECT mean(a) FROM m WHERE time < 1d GROUP BY time(2s) fill(previous)",
    ] {
        assert_eq!(cost(&world, text, WAYS[2]).reserved_bytes, 0, "{text}");
    }
    assert!(cost(&world, "SELECT a FROM (SELECT a FROM m GROUP BY host) LIMIT 1", WAYS[2]).reserved_bytes > 0);
}

#[test]
fn shards_send_only_what_a_function_could_take() {
    let world = hosts(400);
    for (columns, rows_max) in [
        ("last(a), host", 4),
        ("max(a), host", 4),
        ("top(a, host, 3)", 4),
        ("bottom(a, 2)", 8),
        ("count(DISTINCT a)", 28),
        ("stddev(a)", 1),
    ] {
        let text = format!("SELECT {columns} FROM m");
        assert!(cost(&world, &text, WAYS[0]).rows <= rows_max, "{text}");
        assert_eq!(cost(&world, &text, WAYS[2]).rows, 400, "{text}");
    }
}

#[test]
fn a_scan_ends_at_the_limit() {
    for (text, rows) in [
        ("SELECT a FROM m GROUP BY host SLIMIT 1", 101),
        ("SELECT a FROM m GROUP BY host LIMIT 2 SLIMIT 1", 2),
        ("SELECT a FROM (SELECT a FROM m) WHERE abs(a) > 1 LIMIT 1", 3),
        ("SELECT median(a) FROM m WHERE time < 1h GROUP BY time(2s) LIMIT 1", 9),
    ] {
        assert_eq!(cost(&hosts(400), text, WAYS[5]).rows, rows, "{text}");
    }
}

#[test]
fn shards_send_only_the_windows_that_a_limit_takes() {
    for (clauses, rows) in [
        ("GROUP BY time(2s) ORDER BY time DESC LIMIT 5", 5),
        ("GROUP BY time(2s) fill(none) LIMIT 2 OFFSET 1", 3),
        ("GROUP BY time(2s), host fill(linear) LIMIT 2", 8),
    ] {
        let text = format!("SELECT max(a), count(a) FROM m WHERE time < 100s {clauses}");
        assert_eq!(cost(&hosts(400), &text, WAYS[0]).rows, rows, "{text}");
    }
}

#[test]
fn a_call_whose_first_result_lies_behind_the_limit_still_fills_its_windows() {
    let world = World::load("m,host=x a=1 0\nm,host=x a=2 1\nm,host=x a=3,b=1 2\nm,host=y a=4,b=1 0");
    let text = "SELECT max(a), count(b) FROM m WHERE time >= 0s AND time < 3s GROUP BY time(1s), host LIMIT 2";
    let expected = answer_of(influxql, &world, text, WAYS[2]);
    assert!(expected.contains("[[0,1,0],") && expected.contains("[[0,4,1],"), "{expected}");
    for way in WAYS {
        assert_eq!(answer_of(influxql, &world, text, way), expected, "{way:?}");
    }
}

#[test]
fn long_chains_of_tag_values_are_tested_by_shards() {
    for (comparison, between, rows) in [("=", " OR ", 30), ("!=", " AND ", 10)] {
        let chain: Vec<_> = (1..=5_000).map(|host| format!("host {comparison} '{host}'")).collect();
        let text = format!("SELECT a FROM m WHERE {} OR a > 100", chain.join(between));
        assert_eq!(cost(&hosts(40), &text, WAYS[0]).rows, rows, "{between}");
    }
}

#[test]
fn many_sources_stay_below_the_limit_of_open_scans() {
    let text = format!("SELECT sum(a) FROM {}", ["(SELECT a FROM m)"; 100].join(","));
    let cost = cost(&hosts(20), &text, WAYS[1]);
    assert!(cost.rows == 2_000 && cost.open_scans <= limits::QUERY_OPEN_SCANS_MAX, "{cost:?}");
}

#[test]
fn listings_ask_for_all_measurements_at_once() {
    let lines: Vec<_> = (0..500).map(|row| format!("m{},host={} a=1 0", row / 5, row % 5)).collect();
    let world = Arc::new(World::load(&lines.join("\n")));
    for (text, listings, names) in [
        ("SHOW TAG VALUES WITH KEY = host LIMIT 1 OFFSET 1", 1, 200),
        ("SHOW TAG VALUES WITH KEY =~ /h/", 2, 600),
        ("SHOW SERIES LIMIT 3", 1, 300),
        ("SHOW MEASUREMENTS WHERE host =~ /./", 1, 200),
        ("SELECT * FROM /./", 1, 100),
    ] {
        let cost = cost(&world, text, WAYS[0]);
        assert_eq!([cost.listings, cost.names], [listings, names], "{text}");
    }
}

#[test]
fn nested_subqueries_do_not_multiply() {
    for (columns, expected) in [("sum(a) AS a", "[[0,6]]"), ("sum(a) AS a, difference(sum(a))", "256 subqueries")] {
        let nested = (0..95).fold("m".to_owned(), |source, _| format!("(SELECT {columns} FROM {source})"));
        let text = format!("SELECT sum(a) FROM {nested} WHERE time < 1m GROUP BY time(1m)");
        let answer = answer_of(influxql, &hosts(4), &text, WAYS[0]);
        assert!(answer.contains(expected), "{answer}");
    }
}
