//! Questions with extreme times, lengths and numbers. Each ends with an answer or an error.

use proptest::prelude::*;
use proptest::sample::select;

use super::script::{WAYS, flux, influxql};
use super::world::World;

/// Rows at the ends of time and of numbers.
const ROWS: &str = "
m,host=a f=1.5,i=9223372036854775807i,s=\"ä\",b=true 1767225600
m,host=a f=-1e308,i=-9223372036854775808i,s=\"\",b=false 1767225601
m,host=b f=1e308,i=0i -9214560000
m,host=b f=0,i=-1i 9214646399";

const COLUMNS: &[&str] = &[
    "f",
    "i",
    "*",
    "i - 1",
    "i * i",
    "-i",
    "abs(i)",
    "i % 0",
    "i / 0",
    "f % 0",
    "i::float",
    "f::integer",
    "s, b",
    "mean(i)",
    "sum(f)",
    "spread(i)",
    "max(*)",
    "median(f)",
    "stddev(f)",
    "percentile(f, 1e300)",
    "top(i, 9999999)",
    "bottom(f, host, 1)",
    "integral(f, 1ns)",
    "derivative(i, 1ns)",
    "difference(i)",
    "elapsed(f, 1ns)",
    "cumulative_sum(f)",
    "moving_average(f, 9223372036854775807)",
    "count(distinct(s))",
    "difference(last(i))",
    "derivative(mean(f), 1w)",
    "moving_average(sum(f), 2)",
    "holt_winters(max(f), 2, 9223372036854775807)",
    "pow(f, f)",
    "log(f, 0)",
];

fn influxql_piece() -> impl Strategy<Value = String> {
    let times = select(vec![
        "",
        "WHERE time > 0",
        "WHERE time < -9223372036854775807",
        "WHERE time >= now() - 9223372036s",
        "WHERE time >= '1677-09-22' AND time < '2262-04-11'",
        "WHERE time >= '2026-01-01' AND time < '2026-01-02'",
        "WHERE time = 1767225600s OR f > 1",
        "WHERE time > now() + 300y",
        "WHERE i * i > 5",
    ]);
    let groups = select(vec![
        "",
        "GROUP BY host",
        "GROUP BY *",
        "GROUP BY time(1h)",
        "GROUP BY time(1ns)",
        "GROUP BY time(9223372036s)",
        "GROUP BY time(1d, -9223372036s)",
        "GROUP BY time(1mo), host",
        "GROUP BY time(290y)",
        "GROUP BY time(7d, 3d)",
    ]);
    let ends = select(vec![
        "",
        "fill(none)",
        "fill(0)",
        "fill(previous)",
        "fill(linear)",
        "fill(-1e300)",
        "ORDER BY time DESC",
        "ORDER BY time DESC LIMIT 1",
        "LIMIT 9223372036854775807 OFFSET 9223372036854775807",
        "SLIMIT 1 SOFFSET 1",
        "tz('Pacific/Apia')",
    ]);
    (select(COLUMNS), times, groups, ends)
        .prop_map(|(columns, times, groups, end)| format!("SELECT {columns} FROM m {times} {groups} {end}"))
}

const STEPS: &[&str] = &[
    "count()",
    "sum()",
    "mean()",
    "spread()",
    "median()",
    "stddev()",
    "skew()",
    "cumulativeSum()",
    "difference()",
    "derivative(unit: 1ns)",
    "elapsed(unit: 1ns)",
    "integral(unit: 1ns)",
    "increase()",
    "covariance(columns: [\"_value\", \"_value\"], pearsonr: true)",
    "holtWinters(n: 2, interval: 290y, withFit: true)",
    "sort(desc: true)",
    "limit(n: 9223372036854775807, offset: 9223372036854775807)",
    "tail(n: 0)",
    "top(n: -1)",
    "group()",
    "aggregateWindow(every: 1h, fn: mean)",
    "aggregateWindow(every: 1ns, fn: last)",
    "window(every: 290y)",
    "aggregateWindow(every: 1mo, fn: max, createEmpty: false)",
    "window(every: 1d, offset: -9223372036s)",
    "movingAverage(n: 9223372036854775807)",
    "timeShift(duration: 9223372036s)",
    "truncateTimeColumn(unit: 290y)",
    "map(fn: (r) => ({r with _value: r._value * r._value}))",
    "map(fn: (r) => ({r with _value: r._value / 0}))",
    "filter(fn: (r) => r._field == \"i\")",
    "filter(fn: (r) => r._field == \"f\")",
    "exponentialMovingAverage(n: 1)",
    "histogram(bins: [-1e308, 1e308])",
    "quantile(q: 2.0)",
    "fill(usePrevious: true)",
    "stateCount(fn: (r) => true)",
    "chandeMomentumOscillator(n: 1)",
    "relativeStrengthIndex(n: 1)",
    "kaufmansER(n: 1)",
    "tripleEMA(n: 1)",
];

fn flux_piece() -> impl Strategy<Value = String> {
    let ranges = select(vec![
        "start: 0",
        "start: -9223372036s",
        "start: -290y",
        "start: 2026-01-01T00:00:00Z, stop: 2026-01-01T01:00:00Z",
        "start: 1677-09-22T00:00:00Z, stop: 2262-04-11T00:00:00Z",
        "start: -1mo, stop: 300y",
    ]);
    (ranges, prop::collection::vec(select(STEPS), 0..5)).prop_map(|(range, steps)| {
        let steps: String = steps.iter().map(|step| format!(" |> {step}")).collect();
        format!("from(bucket: \"answers\") |> range({range}){steps}")
    })
}

proptest! {
    #[test]
    fn influxql_ends(text in influxql_piece(), way in select(&WAYS[..])) {
        drop(influxql(&World::load(ROWS), &text, way));
    }

    #[test]
    fn flux_ends(text in flux_piece(), way in select(&WAYS[..])) {
        drop(flux(&World::load(ROWS), &text, way));
    }
}
