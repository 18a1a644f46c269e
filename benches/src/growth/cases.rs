//! The queries of `growth`, each with the number of rows that its answer must have.

use meridian_env::Env;

use super::GrowthResult;
use crate::servers::{DATABASE, Talk, path};

pub(super) const HOSTS: u64 = 1_000;
pub(super) const REGIONS: u64 = 10;
/// Number of different values of the field `a`.
pub(super) const VALUES: u64 = 97;
/// Time of the first row, a midnight. Each host has a row every ten seconds.
pub(super) const START_SECONDS: u64 = 1_700_006_400;

/// One query.
#[derive(Clone, Copy, Debug)]
pub(super) struct GrowthCase {
    pub(super) name: &'static str,
    /// InfluxQL, where `$range` covers all rows, or Flux, where `both`, `a` and `b` are the rows of these fields.
    text: &'static str,
    /// Returns the rows of the answer, for the rows of a host.
    answer_rows: fn(u64) -> u64,
    /// False if it needs all values at once.
    pub(super) streams: bool,
}

const fn case(name: &'static str, text: &'static str, answer_rows: fn(u64) -> u64) -> GrowthCase {
    GrowthCase { name, text, answer_rows, streams: true }
}

pub(super) const CASES: [GrowthCase; 22] = [
    case("last", "SELECT last(a), host FROM cpu", |_| 1),
    case("max", "SELECT max(a), host FROM cpu", |_| 1),
    case("top", "SELECT top(a, host, 10) FROM cpu", |_| 10),
    case("distinct", "SELECT count(distinct(a)) FROM cpu", |_| 1),
    case("percentile", "SELECT percentile(a, 95) FROM cpu WHERE $range GROUP BY time(5m)", |rows| rows.div_ceil(30)),
    case("stddev", "SELECT stddev(a) FROM cpu", |_| 1),
    GrowthCase { streams: false, ..case("median", "SELECT median(a), median(b) FROM cpu", |_| 1) },
    case("slimit", "SELECT a FROM cpu GROUP BY host SLIMIT 1", |rows| rows),
    case("derivative", "SELECT derivative(mean(a)) FROM cpu WHERE $range GROUP BY time(1m), host", |rows| {
        HOSTS * (rows.div_ceil(6) - 1)
    }),
    case("raw", "SELECT * FROM cpu", |rows| HOSTS * rows),
    case("flux-raw", "both", |rows| 2 * HOSTS * rows),
    case("flux-pivot", r#"both |> pivot(rowKey: ["_time"], columnKey: ["_field"], valueColumn: "_value")"#, |rows| {
        HOSTS * rows
    }),
    case("flux-sort-limit", "both |> group() |> sort(desc: true) |> limit(n: 10)", |_| 10),
    case("flux-limit", "both |> group() |> limit(n: 10)", |_| 10),
    case("flux-max", "a |> group() |> max()", |_| 1),
    GrowthCase { streams: false, ..case("flux-quantile", "a |> group() |> quantile(q: 0.95)", |_| 1) },
    case("flux-distinct", "a |> group() |> distinct()", |_| VALUES),
    case("flux-window-max", r#"a |> group(columns: ["region"]) |> aggregateWindow(every: 5m, fn: max)"#, |rows| {
        REGIONS * rows.div_ceil(30)
    }),
    case("flux-map", "both |> map(fn: (r) => ({r with _value: r._value * 2.0})) |> mean()", |_| 2 * HOSTS),
    case("flux-join", r#"join(tables: {a: a, b: b}, on: ["_time", "host"]) |> count(column: "_value_a")"#, |_| HOSTS),
    case("flux-median", "a |> median()", |_| HOSTS),
    case("flux-derivative", "a |> derivative()", |rows| HOSTS * (rows - 1)),
];

impl GrowthCase {
    pub(super) fn is_influxql(&self) -> bool {
        self.text.starts_with("SELECT")
    }

    /// Runs the query over so many rows of each host. Fails unless the answer has all its rows.
    pub(super) async fn check(&self, env: &Env, talk: &mut Talk, rows: u64) -> GrowthResult<()> {
        let (path, body) = self.request(START_SECONDS + 10 * rows);
        let row_start: &[u8] = if self.is_influxql() { b"\ncpu," } else { b"\n,_result," };
        let mut found = 0;
        let mut unread = Vec::new();
        talk.post(env, &path, body, |part| {
            unread.extend_from_slice(&part);
            found += memchr::memmem::find_iter(&unread, row_start).count() as u64;
            unread.drain(..unread.len().saturating_sub(row_start.len() - 1));
        })
        .await?;
        let expected = (self.answer_rows)(rows);
        if found == expected { Ok(()) } else { Err(format!("{}: {found} rows came, not {expected}", self.name).into()) }
    }

    /// Returns path and body.
    fn request(&self, end_seconds: u64) -> (String, String) {
        if self.is_influxql() {
            let text = self.text.replace("$range", &format!("time >= {START_SECONDS}s AND time < {end_seconds}s"));
            return (path("/query", &[("db", DATABASE), ("chunked", "true"), ("q", &text)]), String::new());
        }
        let program = format!(
            r#"both = from(bucket: "{DATABASE}") |> range(start: {START_SECONDS}, stop: {end_seconds})
               a = both |> filter(fn: (r) => r._field == "a")
               b = both |> filter(fn: (r) => r._field == "b")
               {}"#,
            self.text
        );
        ("/api/v2/query".to_owned(), program)
    }
}
