//! Rows of pods, and queries whose answers are known. Unlike those of a feed, their series and times can be chosen.

use std::fmt::Write as _;
use std::ops::Range;
use std::time::Duration;

use meridian_env::Env;
use meridian_trial::http::{HttpRequest, KeptConnection, path};

use super::cluster::{CONCURRENCY, ClusterResult, MeasuredCluster};
use crate::lines::Connections;
use crate::pace::{Batch, Pace};
use crate::servers::DATABASE;

const ROWS_PER_BATCH: usize = 5_000;
/// Time of the first row of a history, a midnight.
const HISTORY_START_SECONDS: u64 = 1_700_006_400;

/// One row for each of these pods at each of these times. A pod is a series with three tags and the field `v`.
pub(super) struct PodRows {
    pub(super) pods: Range<u64>,
    pub(super) seconds: Vec<u64>,
}

impl PodRows {
    /// Makes evenly spaced rows in the past.
    pub(super) fn history(pods: u64, rows_per_pod: u64, interval_seconds: u64) -> Self {
        let seconds = (0..rows_per_pod).map(|row| HISTORY_START_SECONDS + row * interval_seconds).collect();
        Self { pods: 0..pods, seconds }
    }

    pub(super) fn count(&self) -> u64 {
        (self.pods.end - self.pods.start) * self.seconds.len() as u64
    }

    pub(super) fn sum(&self) -> u64 {
        self.rows().map(|(pod, second)| value(pod, second)).sum()
    }

    pub(super) async fn write(&self, cluster: &MeasuredCluster) -> ClusterResult<()> {
        let rows: Vec<_> = self.rows().collect();
        let batches: Vec<_> = rows.chunks(ROWS_PER_BATCH).map(encode).collect();
        let connections = Connections::open(&cluster.env, &cluster.http, DATABASE, CONCURRENCY).await?;
        connections.run(&cluster.env, &batches, Pace::new(cluster.env.clock.now(), None, None)).await?;
        Ok(())
    }

    /// Returns a query in Flux for which every row passes through the router.
    pub(super) fn heavy_query(&self) -> CheckedQuery {
        let text = format!(
            r#"from(bucket: "{DATABASE}") |> range(start: 0) |> filter(fn: (r) => r._measurement == "pod")
               |> map(fn: (r) => ({{r with _value: r._value * 2.0}})) |> sum()"#
        );
        CheckedQuery { path: "/api/v2/query".into(), body: text, column: "_value", total: 2 * self.sum() }
    }

    fn rows(&self) -> impl Iterator<Item = (u64, u64)> {
        self.seconds.iter().flat_map(|second| self.pods.clone().map(|pod| (pod, *second)))
    }
}

fn value(pod: u64, second: u64) -> u64 {
    (pod + second) % 97
}

fn encode(rows: &[(u64, u64)]) -> Batch {
    let mut body = String::new();
    for &(pod, second) in rows {
        let value = value(pod, second);
        writeln!(body, "pod,node=k{},ns=n{},pod=web-{pod} v={value} {second}000000000", pod % 200, pod % 50)
            .expect("a String takes everything");
    }
    let rows = rows.len() as u64;
    Batch { body: body.into(), rows, points: rows, points_before: 0, shard: None }
}

/// A query over HTTP, with the total that one column of its answer must have.
pub(super) struct CheckedQuery {
    path: String,
    body: String,
    column: &'static str,
    total: u64,
}

impl CheckedQuery {
    pub(super) fn influxql(text: &str, column: &'static str, total: u64) -> Self {
        Self::influxql_in(DATABASE, text, column, total)
    }

    pub(super) fn influxql_in(database: &str, text: &str, column: &'static str, total: u64) -> Self {
        Self { path: path("/query", &[("db", database), ("q", text)]), body: String::new(), column, total }
    }

    /// Runs the query on a new connection, and returns the seconds from the request to the last byte.
    pub(super) async fn run(&self, cluster: &MeasuredCluster) -> ClusterResult<f64> {
        self.run_on(&cluster.env, &mut KeptConnection::open(&cluster.env, &cluster.http).await?).await
    }

    /// Repeats the query on one connection for at least this long, and returns how often it has run.
    pub(super) async fn repeat(&self, cluster: &MeasuredCluster, span: Duration) -> ClusterResult<u64> {
        let mut connection = KeptConnection::open(&cluster.env, &cluster.http).await?;
        let (mut count, mut seconds) = (0, 0.0);
        while seconds < span.as_secs_f64() {
            seconds += self.run_on(&cluster.env, &mut connection).await?;
            count += 1;
        }
        Ok(count)
    }

    pub(super) async fn run_on(&self, env: &Env, connection: &mut KeptConnection) -> ClusterResult<f64> {
        let request = HttpRequest::post(&self.path, self.body.clone()).header("accept", "application/csv");
        let start = env.clock.now();
        let response = connection.demand(env, &request).await?;
        let seconds = (env.clock.now() - start).as_secs_f64();
        let answer = response.text();
        let Self { path, column, total, .. } = self;
        match column_total(&answer, column) {
            Some(found) if found == *total => Ok(seconds),
            Some(found) => Err(format!("{path}: the total of {column} is {found}, not {total}").into()),
            None => Err(format!("{path}: {column} is no column of whole numbers in: {answer:.300}").into()),
        }
    }
}

/// Adds up a column of CSV without quotes. The header may be repeated.
fn column_total(csv: &str, column: &str) -> Option<u64> {
    let mut lines = csv.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let header = lines.next()?;
    let index = header.split(',').position(|name| name == column)?;
    lines.filter(|line| *line != header).map(|line| line.split(',').nth(index)?.parse::<u64>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_with_an_error_has_no_total() {
        let answer = "#group,false\r\n,_value,pod\r\n,40,a\r\n\r\n,_value,pod\r\n,2,b\r\n";
        assert_eq!(column_total(answer, "_value"), Some(42));
        assert_eq!(column_total(&format!("{answer}\r\n,error,reference\r\n,timeout,\r\n"), "_value"), None);
        assert_eq!(column_total(answer, "count"), None);
        assert_eq!(column_total("", "count"), None);
    }
}
