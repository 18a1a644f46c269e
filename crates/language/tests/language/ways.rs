//! Random Flux pipelines: the answer must not depend on what the shards do themselves, nor on their number.

mod large;

use proptest::prelude::*;

use super::script::{WAYS, answer_of, flux, tables};
use super::world::World;

/// Rows with series of unequal length, missing fields and all types. The floats do not add exactly.
const ROWS: &str = "
m,host=a,dc=x f=1e16,n=3i,s=\"p\",b=true 1767225600
m,host=a,dc=x f=2.1 1767225660
m,host=a,dc=x f=-1e16,n=7i,s=\"q\" 1767225725
m,host=b,dc=x f=0.1,n=1i,b=false 1767225600
m,host=b,dc=x f=4.7,u=9u 1767225790
m,host=c f=4.7,n=2i 1767225661
k,host=a f=16.3,n=5i 1767225600
k,host=a f=32 1767225840
";

/// Steps that a pipeline may have behind its range.
pub(crate) const STEPS: &[&str] = &[
    r#"filter(fn: (r) => r._measurement == "m")"#,
    r#"filter(fn: (r) => r._field == "f" or r._field == "n")"#,
    r#"filter(fn: (r) => r._field == "f")"#,
    r#"filter(fn: (r) => r.host != "b")"#,
    r#"filter(fn: (r) => exists r.dc)"#,
    r#"filter(fn: (r) => not exists r.dc or r.host =~ /a/)"#,
    r#"filter(fn: (r) => r._field != "s" and r._field != "b" and r._value > 2)"#,
    r#"filter(fn: (r) => r._time >= 2026-01-01T00:01:00Z)"#,
    r#"group()"#,
    r#"group(columns: ["host"])"#,
    r#"group(columns: ["dc", "_field"])"#,
    r#"group(columns: ["_measurement", "_field"])"#,
    r#"group(columns: ["_time"])"#,
    r#"sort(columns: ["_time"])"#,
    r#"sort(columns: ["_time"], desc: true)"#,
    r#"sort()"#,
    r#"limit(n: 2)"#,
    r#"limit(n: 1, offset: 1)"#,
    r#"tail(n: 1, offset: 1)"#,
    r#"count()"#,
    r#"sum()"#,
    r#"mean()"#,
    r#"min()"#,
    r#"max()"#,
    r#"first()"#,
    r#"last()"#,
    r#"spread()"#,
    r#"stddev()"#,
    r#"top(n: 2)"#,
    r#"distinct()"#,
    r#"aggregateWindow(every: 2m, fn: median)"#,
    r#"pivot(rowKey: ["_time"], columnKey: ["_field"], valueColumn: "_value")"#,
    r#"range(start: 2026-01-01T00:01:00Z, stop: 2026-01-01T00:03:00Z)"#,
    r#"aggregateWindow(every: 1m, fn: sum)"#,
    r#"aggregateWindow(every: 1m, fn: count)"#,
    r#"aggregateWindow(every: 90s, fn: mean, createEmpty: false)"#,
    r#"aggregateWindow(every: 1m, fn: max, createEmpty: false)"#,
    r#"aggregateWindow(every: 1m, fn: last, timeSrc: "_start")"#,
    r#"aggregateWindow(every: 1mo, fn: min)"#,
    r#"window(every: 1m)"#,
    r#"map(fn: (r) => ({r with _value: float(v: r._value)}))"#,
    r#"difference()"#,
    r#"drop(columns: ["host"])"#,
    r#"keep(columns: ["_time", "_value", "host"])"#,
    r#"yield(name: "between")"#,
];

/// Returns an answer with the columns of each table in the order of their names. Its values contain no commas.
pub(crate) fn by_name(csv: &str) -> String {
    let block = |block: &str| {
        let lines: Vec<Vec<&str>> = block.lines().map(|line| line.split(',').collect()).collect();
        let header = lines.iter().find(|line| line[0].is_empty()).expect("names of columns");
        let mut order: Vec<_> = (3..header.len()).collect();
        order.sort_by_key(|column| header[*column]);
        let ordered = |line: &Vec<&str>| {
            let cells = (0..3).chain(order.iter().copied()).map(|column| line[column]);
            cells.collect::<Vec<_>>().join(",")
        };
        lines.iter().map(ordered).collect::<Vec<_>>().join("\n")
    };
    csv.split("\n\n").filter(|text| !text.is_empty()).map(block).collect::<Vec<_>>().join("\n\n")
}

/// Asks a question in all ways. Returns the answers if two of them differ.
fn difference(steps: &[&str]) -> Option<String> {
    let text = format!(
        "from(bucket: \"answers\")\n  |> range(start: 2026-01-01T00:00:00Z, stop: 2026-01-01T00:04:30Z)\n  |> {}",
        steps.join("\n  |> ")
    );
    let world = World::load(ROWS);
    let [(first_way, first), others @ ..] = WAYS.map(|way| (way, answer_of(flux, &world, &text, way)));
    // The first of several mistakes may be another. A filter on the shards may spare a table two types.
    let is_same = |answer: &str| match (first.starts_with('!'), answer.starts_with('!')) {
        (_, true) if first.starts_with('!') || answer.contains("two types") => true,
        (false, false) => tables(&by_name(answer)) == tables(&by_name(&first)),
        _ => false,
    };
    let (way, other) = others.iter().find(|(_, answer)| !is_same(answer))?;
    Some(format!("{text}\n--- {first_way:?}\n{first}\n--- {way:?}\n{other}"))
}

#[test]
fn push_down_changes_no_answer_of_two_steps() {
    let single: Vec<_> = STEPS.iter().map(|step| vec![*step]).collect();
    let mut failed: Vec<Vec<&str>> = Vec::new();
    let mut texts = Vec::new();
    let pairs = STEPS.iter().flat_map(|first| STEPS.iter().map(|second| vec![*first, *second]));
    for steps in single.into_iter().chain(pairs) {
        let is_known = failed.iter().any(|known| known.iter().all(|step| steps.contains(step)));
        if !is_known && let Some(text) = difference(&steps) {
            failed.push(steps);
            texts.push(text);
        }
    }
    assert!(texts.is_empty(), "{}", texts.join("\n\n"));
}

proptest! {
    #[test]
    fn push_down_changes_no_answer(
        // Of one field only: the order of rows that group() joins depends on the order of the tables.
        field in prop::sample::select(vec!["f", "n"]),
        steps in prop::collection::vec(prop::sample::select(STEPS), 2..6),
    ) {
        let of_field = format!("filter(fn: (r) => r._field == {field:?})");
        let steps: Vec<_> = std::iter::once(&*of_field).chain(steps).collect();
        prop_assert!(difference(&steps).is_none(), "{}", difference(&steps).unwrap_or_default());
    }
}
