//! Timed writes and queries whose answers are checked. Each round gives every series one row, a millisecond after that
//! of the round before.

use std::fmt::Write as _;
use std::ops::Range;
use std::time::Duration;

use meridian_client::connect;
use meridian_env::Env;
use meridian_proto::v1;
use meridian_trial::call::call;
use meridian_trial::post_lines;
use meridian_types::{Code, Failure};
use tonic::transport::Channel;

use crate::checks::{Checked, violation};
use crate::scenarios::regions::ask;
use crate::scenarios::testbed::{PATIENCE, is_transient, must_succeed};

/// Fields of a row.
pub(super) const ROW_POINTS: u64 = 4;
const ROUND_NANOS: i64 = 1_000_000;
const RETRY_AFTER: Duration = Duration::from_millis(100);
const DAY_NANOS: i64 = 86_400_000_000_000;

/// A client of one database at one router.
pub(super) struct TimedClient<'a> {
    pub(super) env: &'a Env,
    pub(super) channel: Channel,
    pub(super) http: String,
    pub(super) database: &'static str,
    pub(super) max_staleness: Option<Duration>,
    /// Time of round 0, in nanoseconds since 1970.
    pub(super) origin: i64,
}

impl<'a> TimedClient<'a> {
    /// Makes a client whose rounds begin with the present day.
    pub(super) fn new(env: &'a Env, grpc: &str, http: &str, database: &'static str) -> Self {
        let origin = env.clock.wall().nanos() / DAY_NANOS * DAY_NANOS;
        Self { env, channel: connect(env, grpc), http: http.into(), database, max_staleness: None, origin }
    }

    /// Writes the rows of some series in one request of line protocol.
    pub(super) async fn write(&self, series: Range<u64>, round: u64) -> Checked<Duration> {
        let time = self.time_of(round);
        let mut lines = String::new();
        for host in series {
            let value = host + round;
            let [rack, user, system, idle] = [host % 100, value % 97, value % 13, value % 89];
            writeln!(lines, "cpu,host=h{host},rack=r{rack} v={value}i,user={user},system={system},idle={idle} {time}")
                .expect("a String takes everything");
        }
        let sent = self.env.clock.now();
        self.retry("a write", async || self.post(&lines).await).await?;
        Ok(self.env.clock.now() - sent)
    }

    /// Aggregates one series.
    pub(super) async fn query_one(&self, host: u64, rounds: Range<u64>) -> Checked<Duration> {
        self.query(&format!(" AND host = 'h{host}'"), host..host + 1, rounds).await
    }

    /// Aggregates all series, of which there must be so many.
    pub(super) async fn query_all(&self, series: u64, rounds: Range<u64>) -> Checked<Duration> {
        self.query("", 0..series, rounds).await
    }

    async fn query(&self, condition: &str, series: Range<u64>, rounds: Range<u64>) -> Checked<Duration> {
        let [start, end] = [rounds.start, rounds.end].map(|round| self.time_of(round));
        let text = format!("SELECT count(v), sum(v) FROM cpu WHERE time >= {start} AND time < {end}{condition}");
        let request = v1::AskRequest {
            database: self.database.into(),
            language: v1::Language::Influxql.into(),
            text: text.clone(),
            strict: true,
            max_staleness: self.max_staleness.map(|bound| bound.as_nanos() as i64),
            ..Default::default()
        };
        let sent = self.env.clock.now();
        let answer =
            self.retry(&text, async || call(self.env, ask(self.channel.clone(), request.clone())).await).await?;
        let took = self.env.clock.now() - sent;
        let count = (series.end - series.start) * (rounds.end - rounds.start);
        let sum = count * (series.start + series.end + rounds.start + rounds.end - 2) / 2;
        if !answer.text.trim_end().ends_with(&format!(",{count},{sum}")) || answer.staleness > self.max_staleness {
            return Err(violation(format!("{text} must give {count} and {sum}, and gives {answer:?}")));
        }
        Ok(took)
    }

    async fn post(&self, lines: &str) -> Result<(), Failure> {
        let response = post_lines(self.env, &self.http, self.database, lines, None).await.unwrap_or_default();
        let response = String::from_utf8_lossy(&response);
        match response.split(' ').nth(1) {
            Some("204") => Ok(()),
            Some("429" | "503" | "504") | None => Err(Failure::new(Code::Unknown, response)),
            Some(_) => Err(Failure::new(Code::Internal, response)),
        }
    }

    /// Repeats an idempotent request while its failure is transient. All tries count towards its time.
    pub(super) async fn retry<T>(&self, step: &str, request: impl AsyncFn() -> Result<T, Failure>) -> Checked<T> {
        let clock = &self.env.clock;
        let end = clock.now() + PATIENCE;
        loop {
            match request().await {
                Err(failure) if is_transient(&failure) && clock.now() < end => clock.sleep(RETRY_AFTER).await,
                outcome => return must_succeed(step, outcome),
            }
        }
    }

    fn time_of(&self, round: u64) -> i64 {
        self.origin + round.cast_signed() * ROUND_NANOS
    }
}

/// Returns the time that this share of all does not exceed.
pub(super) fn quantile(mut times: Vec<Duration>, share: f64) -> Duration {
    times.sort_unstable();
    times[((times.len() as f64 * share).ceil() as usize).clamp(1, times.len()) - 1]
}
