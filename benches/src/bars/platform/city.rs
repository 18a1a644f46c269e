//! One city of the platform: its placement, its database, and the rows that its router has acknowledged.

use std::fmt::Write as _;
use std::time::Duration;

use meridian_env::Env;
use meridian_trial::post_lines;

use crate::bars::cluster::ClusterResult;
use crate::bars::pods::CheckedQuery;

/// Rows of one request: one of each host.
pub(super) const HOSTS: u64 = 5_000;
pub(super) const FIELDS: u64 = 10;
/// Longest time for which a request is repeated.
const WRITE_MAX: Duration = Duration::from_mins(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

pub(super) struct City {
    /// From 0. Its region is named after the next number.
    number: usize,
    /// HTTP address of its router.
    pub(super) http: String,
    /// Time of its first rows, in seconds.
    start: u64,
    /// Number of acknowledged requests.
    requests: u64,
}

impl City {
    pub(super) fn new(env: &Env, number: usize, http: String) -> Self {
        let an_hour_ago = env.clock.wall().nanos().unsigned_abs() / 1_000_000_000 - 3_600;
        Self { number, http, start: an_hour_ago, requests: 0 }
    }

    /// Returns the name of its placement and of its database.
    pub(super) fn name(&self) -> String {
        format!("city{}", self.number + 1)
    }

    /// Returns the file of its placement. It leads its shards, and each of the next two cities has a replica.
    pub(super) fn placement(&self, shards: u32, cities: usize) -> String {
        let [home, second, third] = [0, 1, 2].map(|further| format!("r{}", (self.number + further) % cities + 1));
        let voters = format!("{{ {home} = 1, {second} = 1, {third} = 1 }}");
        format!("name = {:?}\nshards = {shards}\nvoters = {voters}\nlead = [{home:?}]\n", self.name())
    }

    /// Writes the next row of each host. Repeats the request until it is acknowledged, which stores the same rows.
    pub(super) async fn write(&mut self, env: &Env) -> ClusterResult<()> {
        let (lines, until) = (self.next_lines(), env.clock.now() + WRITE_MAX);
        loop {
            let why = match post_lines(env, &self.http, &self.name(), &lines, None).await {
                Ok(response) if response.is_success() => break,
                Ok(response) => response.text(),
                Err(error) => error.to_string(),
            };
            if env.clock.now() >= until {
                return Err(format!("{} has taken no write for {WRITE_MAX:?}: {why}", self.name()).into());
            }
            env.clock.sleep(RETRY_PAUSE).await;
        }
        self.requests += 1;
        Ok(())
    }

    /// Each value is the number of its host plus that of its request, so that sums show a wrong row.
    fn next_lines(&self) -> String {
        const TAKES_ALL: &str = "a String takes everything";
        let mut lines = String::new();
        for host in 0..HOSTS {
            write!(lines, "cpu,host=h{host}").expect(TAKES_ALL);
            for field in 0..FIELDS {
                let before = if field == 0 { ' ' } else { ',' };
                write!(lines, "{before}f{field}={}i", host + self.requests).expect(TAKES_ALL);
            }
            writeln!(lines, " {}000000000", self.start + self.requests).expect(TAKES_ALL);
        }
        lines
    }

    /// Returns the query of a panel that shows one host.
    pub(super) fn panel(&self, host: u64) -> CheckedQuery {
        let text = format!("SELECT sum(f0) FROM cpu WHERE host = 'h{host}' GROUP BY time(1m) fill(none)");
        CheckedQuery::influxql_in(&self.name(), &text, "sum", self.requests * host + sum_below(self.requests))
    }

    /// Returns queries that fail unless all acknowledged rows are there.
    pub(super) fn checks(&self) -> [CheckedQuery; 2] {
        let sum = self.requests * sum_below(HOSTS) + HOSTS * sum_below(self.requests);
        [("count", self.requests * HOSTS), ("sum", sum)].map(|(function, total)| {
            CheckedQuery::influxql_in(&self.name(), &format!("SELECT {function}(f9) FROM cpu"), function, total)
        })
    }
}

/// Returns the sum of all whole numbers below one.
fn sum_below(number: u64) -> u64 {
    (0..number).sum()
}
