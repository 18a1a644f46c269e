//! Checks and times the queries of panels. Only answers that equal those of Prometheus are timed. The generated panels
//! are ten queries of the forms that are most common in dashboards, each over a short and a long range.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use meridian_env::Env;
use meridian_trial::bars::Figure;
use meridian_trial::http::{HttpRequest, KeptConnection, path};
use serde_json::Value;

use super::version;
use crate::bars::cluster::ClusterResult;
use crate::compare::figures::median;
use crate::servers::{Product, Server};

const QUERIES: [&str; 10] = [
    "sum by (mode) (rate(node_cpu_seconds_total[5m]))",
    r#"100 * (1 - avg by (instance) (rate(node_cpu_seconds_total{mode="idle"}[5m])))"#,
    r#"irate(node_network_receive_bytes_total{instance="h7"}[1m]) * 8"#,
    "node_memory_MemAvailable_bytes / node_memory_MemTotal_bytes",
    r#"sum by (code) (increase(http_requests_total{job="api"}[1h]))"#,
    r#"sum(rate(http_requests_total{code=~"5.."}[5m])) / sum(rate(http_requests_total[5m]))"#,
    "topk(5, sum by (instance) (rate(http_requests_total[5m])))",
    "histogram_quantile(0.99, sum by (le, job) (rate(http_request_duration_seconds_bucket[5m])))",
    "max_over_time(node_load1[1h])",
    "count by (job) (up == 0)",
];
/// Relative difference up to which two values are equal.
const TOLERANCE: f64 = 1e-12;
/// Of more panels, a table shows an even sample, from the worst ratio down.
const TABLE_LINES_MAX: usize = 20;

/// Values of an answer, by labels and milliseconds.
type Matrix = BTreeMap<(String, i64), f64>;

/// A query over a range.
pub(super) struct Panel {
    query: String,
    range_minutes: i64,
    step_seconds: i64,
    end_seconds: i64,
    /// The answer of Meridian that was checked.
    answer: Bytes,
}

/// Returns the generated panels, or fails if an answer is empty or not that of the oracle.
pub(super) async fn generated_panels(
    env: &Env,
    servers: [&Server; 2],
    end_seconds: i64,
    long_hours: usize,
) -> ClusterResult<Vec<Panel>> {
    let ranges = [(60, 15), (60 * long_hours as i64, 300)];
    let of_range = |(minutes, step)| QUERIES.map(|query| Panel::new(query.to_owned(), minutes, step, end_seconds));
    let panels = checked(env, servers, ranges.into_iter().flat_map(of_range).collect()).await?;
    if panels.len() < ranges.len() * QUERIES.len() {
        return Err("Prometheus has no values for some of the queries".into());
    }
    Ok(panels)
}

/// Returns the panels that have values. Fails unless the first server gives the answers of the second one.
pub(super) async fn checked(env: &Env, [ours, oracle]: [&Server; 2], all: Vec<Panel>) -> ClusterResult<Vec<Panel>> {
    let mut panels = Vec::new();
    let mut our_connection = KeptConnection::open(env, &ours.place.http).await?;
    let mut oracle_connection = KeptConnection::open(env, &oracle.place.http).await?;
    for panel in all {
        let (expected, _) = panel.ask(env, oracle, &mut oracle_connection).await?;
        let (answer, _) = panel.ask(env, ours, &mut our_connection).await?;
        if compare(&answer, &expected).map_err(|why| format!("{panel}: {why}"))? > 0 {
            panels.push(Panel { answer, ..panel });
        }
    }
    Ok(panels)
}

/// Times each panel on Meridian and on its peer. The keys are those of the mean ratio and of the worst.
pub(super) async fn figures(
    env: &Env,
    servers: [&Server; 2],
    panels: &[Panel],
    executions: usize,
    [mean_key, worst_key]: [&'static str; 2],
) -> ClusterResult<[Figure; 2]> {
    let mut timed = Vec::new();
    for panel in panels {
        let Some([ours, theirs]) = panel.median_ms(env, servers, executions).await? else { continue };
        timed.push((ours / theirs, ours, theirs, panel));
    }
    timed.sort_by(|a, b| b.0.total_cmp(&a.0));
    let mean = (timed.iter().map(|(ratio, ..)| ratio.ln()).sum::<f64>() / timed.len() as f64).exp();
    let mut table = format!("geometric, of {} medians of {executions}; {}", timed.len(), version(servers[1]));
    table += &format!("; left out for another number of values: {}", panels.len() - timed.len());
    table += "\n   ours ms theirs ms  ratio";
    for (ratio, ours, theirs, panel) in timed.iter().step_by(timed.len().div_ceil(TABLE_LINES_MAX).max(1)) {
        table += &format!("\n{ours:>10.2}{theirs:>10.2}{ratio:>7.2}  {panel}");
    }
    let (worst, .., panel) = timed.first().ok_or("there is no query")?;
    Ok([Figure::new(mean_key, mean, table), Figure::new(worst_key, *worst, panel.to_string())])
}

impl fmt::Display for Panel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} min: {}", self.range_minutes, Vec::from_iter(self.query.split_whitespace()).join(" "))
    }
}

impl Panel {
    pub(super) fn new(query: String, range_minutes: i64, step_seconds: i64, end_seconds: i64) -> Self {
        Self { query, range_minutes, step_seconds, end_seconds, answer: Bytes::new() }
    }

    /// Asks both servers in turns. The first two executions only warm their caches. Returns `None` if the peer has
    /// another number of values, and so does other work.
    async fn median_ms(
        &self,
        env: &Env,
        [ours, peer]: [&Server; 2],
        executions: usize,
    ) -> ClusterResult<Option<[f64; 2]>> {
        const WARM_UPS: usize = 2;
        let mut our_connection = KeptConnection::open(env, &ours.place.http).await?;
        let mut peer_connection = KeptConnection::open(env, &peer.place.http).await?;
        let mut times = [Vec::new(), Vec::new()];
        for execution in 0..WARM_UPS + executions {
            let (answer, our_ms) = self.ask(env, ours, &mut our_connection).await?;
            if answer != self.answer {
                return Err(format!("{self}: the answer has changed since it was checked").into());
            }
            let (theirs, their_ms) = self.ask(env, peer, &mut peer_connection).await?;
            // The rates of VictoriaMetrics differ from those of Prometheus, and it leaves out NaN.
            if execution == 0 && count_numbers(&theirs) != count_numbers(&answer) {
                return Ok(None);
            }
            times[0].push(our_ms);
            times[1].push(their_ms);
        }
        Ok(Some(times.map(|times| median(&times[WARM_UPS..]))))
    }

    /// Returns the answer, and the milliseconds until its last byte.
    async fn ask(&self, env: &Env, server: &Server, connection: &mut KeptConnection) -> ClusterResult<(Bytes, f64)> {
        let start_seconds = self.end_seconds - 60 * self.range_minutes;
        let [start, end, step] = [start_seconds, self.end_seconds, self.step_seconds].map(|number| number.to_string());
        let mut parameters = vec![("query", self.query.as_str()), ("start", &start), ("end", &end), ("step", &step)];
        parameters.extend((server.product == Product::VictoriaMetrics).then_some(("nocache", "1")));
        let path = path(&server.prometheus_path("query_range"), &parameters);
        connection.reopen_if_closed(env).await?;
        let began = env.clock.now();
        let response = connection.send(env, &HttpRequest::get(&path)).await?;
        if !response.is_success() {
            return Err(format!("{self}: {} answers {response}", server.product.name()).into());
        }
        Ok((response.body, (env.clock.now() - began).as_secs_f64() * 1e3))
    }
}

/// Returns the number of values, if both answers have the same.
fn compare(found: &[u8], expected: &[u8]) -> Result<usize, String> {
    let found = matrix(found).ok_or("Meridian's answer is no matrix")?;
    let expected = matrix(expected).ok_or("the answer of Prometheus is no matrix")?;
    for key in expected.keys().chain(found.keys()) {
        match (found.get(key), expected.get(key)) {
            (Some(ours), Some(theirs)) if (ours - theirs).abs() <= TOLERANCE * theirs.abs() => {}
            (Some(ours), Some(theirs)) if ours.total_cmp(theirs).is_eq() => {}
            (ours, theirs) => return Err(format!("{} at {} is {ours:?}, and {theirs:?} in Prometheus", key.0, key.1)),
        }
    }
    Ok(found.len())
}

fn count_numbers(answer: &[u8]) -> Option<usize> {
    Some(matrix(answer)?.values().filter(|value| !value.is_nan()).count())
}

/// Reads the answer to a range query. Returns `None` if it is malformed, or has a value twice.
fn matrix(answer: &[u8]) -> Option<Matrix> {
    let answer: Value = serde_json::from_slice(answer).ok()?;
    let mut values = Matrix::new();
    for series in answer["data"]["result"].as_array()? {
        let labels: BTreeMap<String, String> = serde_json::from_value(series["metric"].clone()).ok()?;
        let labels = format!("{labels:?}");
        for point in series["values"].as_array()? {
            let time_ms = (point[0].as_f64()? * 1e3).round() as i64;
            if values.insert((labels.clone(), time_ms), point[1].as_str()?.parse().ok()?).is_some() {
                return None;
            }
        }
    }
    Some(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(job: &str, values: &str) -> Vec<u8> {
        format!(r#"{{"data":{{"result":[{{"metric":{{"job":"{job}"}},"values":[{values}]}}]}}}}"#).into_bytes()
    }

    #[test]
    fn only_the_last_digits_may_differ() {
        let expected = answer("a", r#"[1,"2"]"#);
        assert_eq!(compare(&answer("a", r#"[1.0,"2.0000000000001"]"#), &expected), Ok(1));
        for values in ["", r#"[1,"2.0000001"]"#, r#"[1,"NaN"]"#, r#"[1,"2"],[2,"2"]"#, r#"[1,"2"],[1,"2"]"#] {
            assert!(compare(&answer("a", values), &expected).is_err(), "{values}");
        }
        assert!(compare(&answer("b", r#"[1,"2"]"#), &expected).is_err());
        assert_eq!(compare(&answer("a", ""), &answer("a", "")), Ok(0));
        assert_eq!(compare(&answer("a", r#"[1,"NaN"]"#), &answer("a", r#"[1,"NaN"]"#)), Ok(1));
    }
}
