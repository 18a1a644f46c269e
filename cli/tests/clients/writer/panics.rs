//! Makes a router panic at each reading of the clock that it does for a request, one after the other. The client must
//! get its whole answer or see an error, and the router must serve the next request as before.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, join_all};
use meridian_client::{Writer, WriterSettings, connect};
use meridian_env::{Clock, Env, Instant, deadline, is_panic_caught, real};
use meridian_proto::v1::data_client::DataClient;
use meridian_proto::{failure_of, v1};
use meridian_trial::http::HttpRequest;
use meridian_types::{Code, Timestamp};

use super::{DATABASE, Operator, SERIES, all_stored, patience, router, three_nodes, until, write};

/// Words of the failure that a panic becomes.
const BUG: &str = "hit a bug";
/// Rows of the measurement `long`, which together are too large for an answer in one piece.
const LONG_ROWS: usize = 24;
/// Longer than any timeout of the router, so that only a request that hangs reaches it.
const ANSWER_MAX: Duration = Duration::from_secs(600);

/// The system's clock, which panics at a chosen reading by a request.
#[derive(Debug)]
struct PanickingClock {
    system: Arc<dyn Clock>,
    /// Number of the reading that panics, counted from now; 0 for none.
    countdown: AtomicU64,
    panics: AtomicU64,
}

impl PanickingClock {
    fn count_reading(&self) {
        let count = || self.countdown.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1));
        if is_panic_caught() && count() == Ok(1) {
            self.panics.fetch_add(1, Ordering::SeqCst);
            // Unlike `panic!`, this prints nothing.
            std::panic::resume_unwind(Box::new("planted"));
        }
    }

    /// Repeats a request with a panic at its first reading, its second and so on, until one has no panic. `request`
    /// returns true if it is served, and false if it fails visibly.
    async fn try_each_reading(&self, name: &str, mut request: impl AsyncFnMut() -> bool) {
        let mut failures = 0;
        for reading in 1.. {
            self.countdown.store(reading, Ordering::SeqCst);
            let served = deadline(&*self.system, self.system.now() + patience(), request()).await;
            let is_served = served.unwrap_or_else(|_| panic!("{name} hangs after a panic at reading {reading}"));
            if self.countdown.swap(0, Ordering::SeqCst) > 0 {
                assert!(is_served && failures > 0, "{name}: {failures} failures in {reading} tries, then {is_served}");
                return;
            }
            failures += usize::from(!is_served);
        }
    }
}

impl Clock for PanickingClock {
    fn wall(&self) -> Timestamp {
        self.count_reading();
        self.system.wall()
    }

    fn now(&self) -> Instant {
        self.count_reading();
        self.system.now()
    }

    fn since_boot(&self) -> Duration {
        self.system.since_boot()
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        self.system.sleep_until(at)
    }
}

/// The clients of a router whose clock panics.
struct Clients<'a> {
    env: &'a Env,
    clock: &'a PanickingClock,
    http: &'a str,
    grpc: &'a str,
}

impl Clients<'_> {
    /// Returns the response as it is on the wire.
    async fn send(&self, line: &'static str, body: &str) -> String {
        let (method, target) = line.split_once(' ').expect("a method and a target");
        let request = HttpRequest::new(method, target).body(body.to_owned()).within(ANSWER_MAX);
        let response = request.send_for_bytes(self.env, self.http).await.expect("the response ends");
        String::from_utf8_lossy(&response).into_owned()
    }

    /// Sends writes that share frames. Those that are acknowledged must be there.
    async fn write_together(&self) {
        let (mut next, mut acknowledged) = (0, Vec::new());
        let request = async || {
            next += 4;
            let lines = Vec::from_iter((next..next + 4).map(|time| (time, format!("small,t={time} v={time}i {time}"))));
            let responses = join_all(lines.iter().map(|(_, line)| self.send("POST /write?db=db", line))).await;
            let before = acknowledged.len();
            for ((time, _), response) in lines.iter().zip(responses) {
                match response.starts_with("HTTP/1.1 204") {
                    true => acknowledged.push(*time),
                    false => assert!(response.starts_with("HTTP/1.1 500") && response.contains(BUG), "{response}"),
                }
            }
            acknowledged.len() == before + 4
        };
        self.clock.try_each_reading("small writes", request).await;
        let stored = self.send("GET /query?db=db&epoch=ns&q=SELECT+v+FROM+small", "").await;
        assert!(acknowledged.iter().all(|time| stored.contains(&format!("[{time},{time}]"))), "{stored}");
    }

    /// Reads an answer that is complete if it has `word` so many times.
    async fn read(&self, request: &'static str, body: &str, (word, times): (&str, usize)) {
        let read = async || {
            let response = self.send(request, body).await;
            let is_chunked = response.contains("transfer-encoding: chunked");
            if response.is_empty() || response.contains(BUG) || is_chunked && !response.ends_with("\r\n0\r\n\r\n") {
                return false;
            }
            assert_eq!(response.matches(word).count(), times, "{request}: {response:.500}");
            true
        };
        self.clock.try_each_reading(request, read).await;
    }

    async fn query_by_grpc(&self) {
        let client = DataClient::new(connect(self.env, self.grpc));
        let rows = async || {
            let select = v1::Select { database: DATABASE.into(), measurement: "m".into(), ..Default::default() };
            let mut replies = client.clone().query(select).await?.into_inner();
            loop {
                if let Some(end) = replies.message().await?.expect("no answer ends without an end or an error").end {
                    return Ok::<_, tonic::Status>(end.rows);
                }
            }
        };
        let query = async || {
            let rows = rows().await.map_err(|status| failure_of(&status, true).code);
            assert!(rows == Ok(SERIES as u64) || rows == Err(Code::Internal), "{rows:?}");
            rows.is_ok()
        };
        self.clock.try_each_reading("Data/Query", query).await;
    }

    async fn write_frames(&self) {
        let settings = WriterSettings { patience: patience(), ..WriterSettings::default() };
        let mut writer = Writer::open(self.env, connect(self.env, self.grpc), DATABASE, settings);
        assert_eq!(write(&mut writer, 0).await, all_stored());
        let request = async || {
            let report = write(&mut writer, 0).await;
            assert!(report.refused.is_empty(), "rows that may be stored are never called refused: {report:?}");
            report == all_stored()
        };
        self.clock.try_each_reading("Data/WriteFrames", request).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_fails_only_its_request() {
    let env = real::env().expect("the real world");
    let dir = tempfile::tempdir().expect("a directory");
    let nodes = three_nodes(&env, dir.path()).await;
    let clock = Arc::new(PanickingClock { system: real::clock(), countdown: 0.into(), panics: 0.into() });
    let router = router(&Env { clock: Arc::clone(&clock) as _, ..env.clone() }, &nodes, "127.0.0.1:0").await;
    Operator { env: &env, router: router.at.clone() }.create().await;
    let clients = Clients { env: &env, clock: &clock, http: &router.http, grpc: &router.at };
    let long = (0..LONG_ROWS).map(|row| format!("long,t={row} v=\"@{}\" {row}\n", "x".repeat(60_000)));
    let lines = String::from_iter(long) + "small,t=0 v=0i 0\nshort v=\"@\" 0";
    until(&env, async || {
        let response = clients.send("POST /write?db=db", &lines).await;
        if response.starts_with("HTTP/1.1 204") { Ok(()) } else { Err(response) }
    })
    .await;

    clients.write_together().await;
    clients.write_frames().await;
    clients.query_by_grpc().await;
    clients.read("GET /query?db=db&q=SELECT+v+FROM+long", "", ("@", LONG_ROWS)).await;
    let flux = r#"from(bucket: "db") |> range(start: 0) |> filter(fn: (r) => r._measurement == "short")"#;
    clients.read("POST /api/v2/query", flux, ("@", 1)).await;
    clients.read("GET /api/changes?db=db&measurement=short&after=start&follow=false", "", ("\"@\"", 1)).await;
    clients.read("GET /api/status", "", ("\"verdict\"", 1)).await;

    let counted = format!("panics_total {}", clock.panics.load(Ordering::SeqCst));
    until(&env, async || {
        let page = clients.send("GET /metrics", "").await;
        let lines = [&*counted, "in_flight 0", "feeds 0", "queries_queued 0", "query_memory_bytes 0"];
        let missing = lines.iter().find(|line| !page.contains(&format!("meridian_router_{line}\n")));
        missing.map_or(Ok(()), |line| Err(format!("no {line} in {page}")))
    })
    .await;
    for part in std::iter::once(router).chain(nodes) {
        part.stop().await;
    }
}
