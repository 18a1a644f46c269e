//! Random InfluxQL: the answer must not depend on what the shards do themselves, on their number, or on the size of
//! batches. The floats do not add exactly, and values and times have ties.

use proptest::prelude::*;
use proptest::sample::select;
use serde_json::Value as Json;

use super::script::{WAYS, answer_of, influxql};
use super::world::World;

const FLOATS: &[&str] = &["0.1", "0.2", "0.7", "1e16", "-1e16", "1", "-0.0", "0.0", "-3.3"];
const INTEGERS: &[&str] = &["1", "-7", "3", "9007199254740993"];

/// Columns that can stand beside each other.
const CALLS: &[&str] = &[
    "count(f)",
    "sum(f)",
    "mean(f)",
    "stddev(f)",
    "spread(f)",
    "min(f)",
    "max(f)",
    "first(f)",
    "last(f)",
    "sum(n)",
    "mean(n)",
    "stddev(n)",
    "last(s)",
    "median(f)",
    "mode(n)",
    "percentile(f, 60)",
    "count(distinct(f))",
    "integral(f)",
    "mean(nothing)",
    "max(f::integer)",
];
const OTHER_COLUMNS: &[&str] = &[
    "*",
    "f",
    "f + n, host",
    "max(f), host, n",
    "min(f), s",
    "last(n), *",
    "first(s), dc",
    "top(f, 3), host",
    "bottom(f, 2)",
    "top(f, dc, 2), n",
    "bottom(n, s, 2)",
    "distinct(f)",
    "sample(f, 2), host",
    "percentile(n, 50), host",
    "difference(f), cumulative_sum(n)",
    "moving_average(f, 3)",
    "derivative(mean(f))",
    "sum(f), difference(sum(n))",
    "cumulative_sum(count(s))",
];
const SOURCES: &[&str] = &[
    "m",
    "m",
    "m",
    "m, k",
    "m, m",
    "(SELECT * FROM m)",
    "(SELECT f, n FROM m GROUP BY host LIMIT 3)",
    "(SELECT sum(f) AS f, max(n) AS n FROM /./ GROUP BY time(40s), host)",
    "(SELECT f FROM m), k, (SELECT n FROM m, k)",
    "(SELECT last(f) AS f, n FROM m GROUP BY * SLIMIT 2)",
];

fn rows() -> impl Strategy<Value = String> {
    let series = select(vec!["m,host=a,dc=y", "m,host=ab,dc=x", "m,host=b,dc=x", "m,host=c", "k,host=a"]);
    let field = prop_oneof![
        3 => select(FLOATS).prop_map(|value| format!("f={value}")),
        2 => select(INTEGERS).prop_map(|value| format!("n={value}i")),
        1 => select(vec!["p", "q"]).prop_map(|value| format!("s={value:?}")),
    ];
    let line = (series, field, 0..14).prop_map(|(series, field, step)| format!("{series} {field} {}\n", step * 20));
    prop::collection::vec(line, 1..70).prop_map(|lines| lines.concat())
}

pub(crate) fn statement() -> impl Strategy<Value = String> {
    let calls = prop::collection::vec(select(CALLS), 1..3).prop_map(|calls| calls.join(", "));
    let clauses = [
        select(vec!["", "AND time >= 30s", "AND time >= 0s AND f > 0", "AND abs(f) < 5", "AND host != 'b'"]),
        select(vec![
            "",
            "GROUP BY host",
            "GROUP BY *",
            "GROUP BY dc fill(4)",
            "GROUP BY time(1m)",
            "GROUP BY time(50s), dc",
            "GROUP BY time(30s) fill(linear)",
            "GROUP BY time(1m, 7s), host fill(previous)",
            "GROUP BY time(1m), dc fill(none)",
        ]),
        select(vec!["", "ORDER BY time DESC"]),
        select(vec!["", "", "LIMIT 2", "LIMIT 2 OFFSET 1", "SLIMIT 1", "LIMIT 1 SLIMIT 2 SOFFSET 1"]),
        select(vec!["", "tz('Asia/Tokyo')"]),
    ];
    (prop_oneof![calls, select(OTHER_COLUMNS).prop_map(str::to_owned)], select(SOURCES), clauses).prop_map(
        |(columns, source, rest)| format!("SELECT {columns} FROM {source} WHERE time < 250s {}", rest.join(" ")),
    )
}

/// Returns the values of the first column, without nulls.
fn first_column(world: &World, text: &str) -> Vec<Json> {
    let answer: Json = serde_json::from_str(&answer_of(influxql, world, text, WAYS[1])).expect("JSON");
    assert!(answer["results"][0]["error"].is_null(), "{text}: {answer}");
    let rows = answer["results"][0]["series"][0]["values"].as_array().into_iter().flatten();
    rows.map(|row| row[1].clone()).filter(|value| !value.is_null()).collect()
}

proptest! {
    #[test]
    fn push_down_changes_no_answer(rows in rows(), statements in prop::collection::vec(statement(), 1..8)) {
        let world = World::load(&rows);
        for text in statements {
            let first = influxql(&world, &text, WAYS[0]).expect("valid syntax");
            for way in &WAYS[1..] {
                prop_assert_eq!(first.trim(), answer_of(influxql, &world, &text, *way), "{} {:?}", &text, way);
            }
        }
    }

    #[test]
    fn a_function_depends_on_neither_its_neighbour_nor_the_order(rows in rows(), call in select(CALLS)) {
        let world = World::load(&rows);
        let rest = "WHERE time >= 0s AND time < 5m GROUP BY time(100s)";
        let alone = first_column(&world, &format!("SELECT {call} FROM m {rest}"));
        prop_assert_eq!(&alone, &first_column(&world, &format!("SELECT {call}, median(n) FROM m {rest}")));
        prop_assert_eq!(&alone, &first_column(&world, &format!("SELECT {call} FROM (SELECT * FROM m) {rest}")));
        let mut reversed = first_column(&world, &format!("SELECT {call} FROM m {rest} ORDER BY time DESC"));
        reversed.reverse();
        prop_assert_eq!(alone, reversed);
    }
}
