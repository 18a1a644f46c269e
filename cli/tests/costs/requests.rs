//! The requests of the workloads, and a client that checks their answers.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::Full;
use meridian_dialect::history::HistoryWriter;
use meridian_env::sim::START_NANOS;
use meridian_env::{Env, HttpPool, ProxySettings};
use meridian_trial::DATABASE;
use serde_json::json;

/// Rows of a small write, each of another series.
pub(crate) const SMALL_ROWS: u32 = 10;
/// Samples of a request of remote write, each of another series.
pub(crate) const SAMPLES_PER_REQUEST: u32 = 2_000;
/// Rows that a short query reads and returns: an hour of one host.
pub(crate) const QUERY_ROWS: u32 = 360;

/// Time of the first rows, two hours before the simulation begins.
const FIRST_SECOND: i64 = START_NANOS / 1_000_000_000 - 7_200;

pub(crate) type HttpRequest = Request<Full<Bytes>>;

/// Keeps its connections to the router, as agents and dashboards do.
pub(crate) struct Client(HttpPool<Full<Bytes>>);

impl Client {
    pub(crate) fn new(env: &Env) -> Self {
        Self(HttpPool::new(env.clone(), None, ProxySettings::default(), Duration::from_secs(10)))
    }

    /// Sends a write, which must be stored whole.
    pub(crate) async fn write(&self, request: HttpRequest) {
        self.send(request, StatusCode::NO_CONTENT).await;
    }

    /// Sends a short query, which must return all of its rows.
    pub(crate) async fn query(&self, request: HttpRequest) {
        let answer = self.send(request, StatusCode::OK).await;
        assert_eq!(answer.matches(".5").count(), QUERY_ROWS as usize, "{answer}");
    }

    /// Sends a query whose answer must have this text in it.
    pub(crate) async fn expect(&self, request: HttpRequest, text: &str) {
        let answer = self.send(request, StatusCode::OK).await;
        assert!(answer.contains(text), "{answer}");
    }

    async fn send(&self, request: HttpRequest, expected: StatusCode) -> String {
        let response = self.0.send(request).await.expect("the router answers");
        let status = response.status();
        let body = response.into_body().beginning(usize::MAX).await;
        assert_eq!(status, expected, "{body}");
        body
    }
}

/// Returns the lines that one sender has in a round.
pub(crate) fn small_write(sender: u32, round: u32) -> HttpRequest {
    let line = |row: u32| {
        let host = sender * SMALL_ROWS + row;
        let fields = Vec::from_iter((0..10).map(|field| format!("f{field}={}i", (host + field * round) % 100)));
        format!("cpu,host=h{host},rack=r{} {} {}\n", host % 7, fields.join(","), FIRST_SECOND + i64::from(10 * round))
    };
    write_lines(DATABASE, (0..SMALL_ROWS).map(line).collect())
}

/// Returns an hour of ten hosts. Each value ends in `.5`.
pub(crate) fn queried_rows(database: &str) -> HttpRequest {
    let line = |row: u32| format!("load,host=h{} level={}.5 {}\n", row % 10, row % 97, FIRST_SECOND + i64::from(row));
    write_lines(database, (0..10 * QUERY_ROWS).map(line).collect())
}

/// The text is valid in InfluxQL and in SQL. The path chooses the language.
pub(crate) fn short_query(path: &str, database: &str) -> HttpRequest {
    query(path, database, "SELECT time, level FROM load WHERE host = 'h3' ORDER BY time")
}

pub(crate) fn query(path: &str, database: &str, text: &str) -> HttpRequest {
    get(&format!("{path}?db={database}&q={}", text.replace(' ', "+").replace('=', "%3D")))
}

/// Returns a panel over the first minute of one metric, which has eight series on each host. A pattern
/// chooses among their devices.
pub(crate) fn panel(pattern: &str) -> HttpRequest {
    let devices = if pattern.is_empty() { String::new() } else { format!("%7Bdevice%3D~'{pattern}'%7D") };
    let range = format!("start={FIRST_SECOND}&end={}&step=1", FIRST_SECOND + 60);
    get(&format!("/prometheus/{DATABASE}/api/v1/query_range?{range}&query=sum(rate(node_metric_7{devices}%5B1m%5D))"))
}

/// Returns one scrape of a host. Three quarters of the series keep their value, as those of a node exporter do.
pub(crate) fn remote_write(host: u32, scrape: u32) -> HttpRequest {
    let time_ms = 1_000 * (FIRST_SECOND + i64::from(15 * scrape));
    let series = |number: u32| {
        let labels = json!({
            "__name__": format!("node_metric_{}", number / 8),
            "device": format!("d{}", number % 8),
            "instance": format!("host-{host}:9100"),
            "job": "node",
        });
        let value = if number.is_multiple_of(4) { number * scrape } else { number };
        format!("{}\n", json!({ "metric": labels, "values": [value], "timestamps": [time_ms] }))
    };
    let export: String = (0..SAMPLES_PER_REQUEST).map(series).collect();
    let history = HistoryWriter::new(0..i64::MAX, &[]).read_export(export.as_bytes()).expect("a valid export");
    let [body] = <[_; 1]>::try_from(history.requests).expect("the samples fit one request");
    post(&format!("/prometheus/{DATABASE}/api/v1/write"), body)
}

fn write_lines(database: &str, lines: String) -> HttpRequest {
    post(&format!("/write?db={database}&precision=s"), lines.into_bytes())
}

fn get(target: &str) -> HttpRequest {
    Request::get(format!("http://router:8086{target}")).body(Full::default()).expect("a valid URL")
}

fn post(target: &str, body: Vec<u8>) -> HttpRequest {
    Request::post(format!("http://router:8086{target}")).body(body.into()).expect("a valid URL")
}
