//! Budgets for the cost of common work, in counts that hardly depend on the machine or on optimization.
//!
//! `cargo test -p meridian-cli --test costs -- --nocapture` prints the counts. docs/internals/profiling.md says what
//! they include. A change that lowers a count also lowers its budget here.
#![expect(clippy::print_stdout, reason = "a developer reads the counts")]

mod allocator; // counts allocations
mod cluster; // the simulated cluster, and its counters
mod requests; // the data and the requests of each workload
mod sql_worker; // runs SQL in step with the simulation

use std::time::Duration;

use futures::future::join_all;
use meridian_trial::DATABASE;

use self::Counter::{Allocations, Entries, LiveBytes, Polls, SocketWrites, Syncs};
use crate::cluster::{CountedCluster, Counts, WINDOW};
use crate::requests::{Client, QUERY_ROWS, SAMPLES_PER_REQUEST, SMALL_ROWS};

/// Requests that arrive together in a round of small writes.
const ROUND_REQUESTS: u32 = 8;
/// Series whose memory is measured, and the scrapes that each gets.
const SERIES: u32 = 20_000;
const SCRAPES: u32 = 4;
/// A count that is more than one below this share of its budget fails too, so that a gain cannot be lost unnoticed.
const USED_SHARE_MIN: f64 = 0.85;

const IDLE_SECOND: Budget = Budget {
    work: "a second of an idle cluster",
    rows: None,
    limits: &[(Entries, 0.0), (Syncs, 1.0), (SocketWrites, 88.0), (Polls, 820.0), (Allocations, 4_200.0)],
};
const SMALL_WRITES: Budget = Budget {
    work: "a round of small writes",
    rows: Some(ROUND_REQUESTS * SMALL_ROWS),
    limits: &[(Entries, 8.2), (Syncs, 6.5), (SocketWrites, 36.0), (Polls, 540.0), (Allocations, 3_680.0)],
};
const REMOTE_WRITE: Budget = Budget {
    work: "a request of remote write",
    rows: Some(SAMPLES_PER_REQUEST),
    limits: &[(Entries, 8.2), (Syncs, 6.5), (SocketWrites, 34.0), (Polls, 730.0), (Allocations, 2_600.0)],
};
const STEADY_REMOTE_WRITE: Budget = Budget {
    work: "a request of steady remote write",
    rows: Some(SAMPLES_PER_REQUEST),
    limits: &[(Entries, 3.5), (Syncs, 2.9), (SocketWrites, 14.0), (Polls, 262.0), (Allocations, 1_030.0)],
};
const RARE_SCRAPE: Budget =
    Budget { work: "a rare scrape", rows: Some(SAMPLES_PER_REQUEST), limits: &[(Allocations, 2_780.0)] };
const INFLUXQL_QUERY: Budget = Budget {
    work: "a short query in InfluxQL",
    rows: Some(QUERY_ROWS),
    limits: &[(Entries, 0.0), (Syncs, 0.2), (SocketWrites, 11.0), (Polls, 41.0), (Allocations, 745.0)],
};
const ONE_SHARD_QUERY: Budget = Budget {
    work: "a short query of one shard",
    rows: Some(QUERY_ROWS),
    limits: &[(Entries, 0.0), (Syncs, 0.2), (SocketWrites, 9.5), (Polls, 34.0), (Allocations, 560.0)],
};
const SQL_QUERY: Budget = Budget {
    work: "a short query in SQL",
    rows: Some(QUERY_ROWS),
    limits: &[(Entries, 0.0), (Syncs, 0.2), (SocketWrites, 27.0), (Polls, 41.0), (Allocations, 3_910.0)],
};
const COUNT: Budget = Budget { work: "a count of 80 series", rows: Some(80), limits: &[(Allocations, 4_400.0)] };
const NEWEST_ROWS: Budget =
    Budget { work: "the newest rows of 80 series", rows: Some(80), limits: &[(Allocations, 5_690.0)] };
const SQL_WINDOW: Budget =
    Budget { work: "a window function in SQL", rows: Some(10 * QUERY_ROWS), limits: &[(Allocations, 8_900.0)] };
const PANEL: Budget = Budget { work: "a rate of 88 series", rows: Some(88), limits: &[(Allocations, 2_630.0)] };
const PATTERN_PANEL: Budget =
    Budget { work: "the same with a pattern", rows: Some(88), limits: &[(Allocations, 3_040.0)] };
const SERIES_IN_MEMORY: Budget = Budget {
    work: "a series in memory",
    rows: Some(1),
    limits: &[(Syncs, 0.05), (SocketWrites, 0.2), (Allocations, 20.7), (LiveBytes, 540.0)],
};

/// A kind of cost. Each is the sum over three nodes, a router and its SQL worker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Counter {
    /// Entries of Raft, each counted once and not for each replica.
    Entries,
    Syncs,
    SocketWrites,
    Polls,
    Allocations,
    LiveBytes,
}

/// The highest counts that one unit of work may have.
struct Budget {
    work: &'static str,
    /// Rows or series in the unit. One more event for each of them must break the budget.
    rows: Option<u32>,
    limits: &'static [(Counter, f64)],
}

impl Budget {
    /// Prints the counts, and returns a line for each that does not fit its limit.
    fn violations(&self, counts: &Counts) -> Vec<String> {
        let mut violations = Vec::new();
        for &(counter, limit) in self.limits {
            let count = counts[&counter];
            let line = format!("{}: {counter:?} {count:.2}, budget {limit}", self.work);
            println!("{line}");
            let hides_a_row = counter != LiveBytes && self.rows.is_some_and(|rows| count + f64::from(rows) <= limit);
            if count > limit {
                violations.push(format!("{line}: remove the new cost"));
            } else if count + 1.0 < limit * USED_SHARE_MIN || hides_a_row {
                violations.push(format!("{line}: lower the budget to a little above the count"));
            }
        }
        violations
    }
}

/// One test has all budgets, because the counters are those of the process.
#[test]
fn common_work_stays_within_its_budget() {
    let violations = cluster::simulate(async |cluster| {
        let client = Client::new(&cluster.env);
        let count = requests::query("/query", DATABASE, "SELECT count(f0) FROM cpu");
        let newest = requests::query("/query", DATABASE, "SELECT last(f0) FROM cpu GROUP BY host");
        let text = "SELECT count(l) FROM (SELECT lag(level) OVER (PARTITION BY host ORDER BY time) AS l FROM load)";
        let window = requests::query("/api/v3/query_sql", DATABASE, text);
        let measured = [
            (IDLE_SECOND, cluster.idle_second.clone()),
            (SMALL_WRITES, small_writes(&cluster, &client).await),
            (INFLUXQL_QUERY, query(&cluster, &client, "/query", DATABASE).await),
            (SQL_QUERY, query(&cluster, &client, "/api/v3/query_sql", DATABASE).await),
            (REMOTE_WRITE, remote_write(&cluster, &client).await),
            (SERIES_IN_MEMORY, series_in_memory(&cluster, &client).await),
            (STEADY_REMOTE_WRITE, steady_remote_write(&cluster, &client).await),
            (RARE_SCRAPE, rare_scrape(&cluster, &client).await),
            (ONE_SHARD_QUERY, one_shard_query(&cluster, &client).await),
            (COUNT, answer(&cluster, &client, count, ",4400]").await),
            (NEWEST_ROWS, answer(&cluster, &client, newest, r#"{"host":"h79"}"#).await),
            (SQL_WINDOW, answer(&cluster, &client, window, ":3590}").await),
            (PANEL, answer(&cluster, &client, requests::panel(""), "\"values\":[[").await),
            (PATTERN_PANEL, answer(&cluster, &client, requests::panel("d."), "\"values\":[[").await),
        ];
        Vec::from_iter(measured.iter().flat_map(|(budget, counts)| budget.violations(counts)))
    });
    assert!(violations.is_empty(), "\n{}", violations.join("\n"));
}

async fn small_writes(cluster: &CountedCluster, client: &Client) -> Counts {
    let round = |number| Vec::from_iter((0..ROUND_REQUESTS).map(|sender| requests::small_write(sender, number)));
    let send_together = async |round: Vec<_>| {
        join_all(round.into_iter().map(|request| client.write(request))).await;
    };
    repeated(cluster, 50, round, send_together).await
}

async fn remote_write(cluster: &CountedCluster, client: &Client) -> Counts {
    repeated(cluster, 20, |scrape| requests::remote_write(0, scrape), async |request| client.write(request).await).await
}

/// Takes series that are known by now. Each sender has one request under way, and goes by a clock.
async fn steady_remote_write(cluster: &CountedCluster, client: &Client) -> Counts {
    const SENDERS: u32 = 4;
    const REQUESTS: u32 = 80;
    const EVERY: Duration = Duration::from_millis(20);
    let clock = &cluster.env.clock;
    let request = |number| (number, requests::remote_write(1 + number % SENDERS, SCRAPES + number / SENDERS));
    let requests = Vec::from_iter((0..REQUESTS).map(request));
    let work = async {
        let start = clock.now();
        let send_own = async |sender| {
            for (number, request) in requests.iter().filter(|(number, _)| number % SENDERS == sender) {
                clock.sleep_until(start + EVERY * *number).await;
                client.write(request.clone()).await;
            }
        };
        join_all((0..SENDERS).map(send_own)).await;
    };
    cluster.measure(REQUESTS, work).await
}

/// Takes series that are known by now. If the router had forgotten them, it would allocate for each.
async fn rare_scrape(cluster: &CountedCluster, client: &Client) -> Counts {
    const LATER_SCRAPE: u32 = 30;
    cluster.env.clock.sleep(Duration::from_mins(2)).await;
    let hosts = SERIES / SAMPLES_PER_REQUEST;
    let requests = Vec::from_iter((1..=hosts).map(|host| requests::remote_write(host, LATER_SCRAPE)));
    let work = async {
        for request in requests {
            client.write(request).await;
        }
    };
    cluster.measure(hosts, work).await
}

async fn query(cluster: &CountedCluster, client: &Client, path: &str, database: &str) -> Counts {
    client.write(requests::queried_rows(database)).await;
    repeated(cluster, 50, |_| requests::short_query(path, database), async |request| client.query(request).await).await
}

async fn one_shard_query(cluster: &CountedCluster, client: &Client) -> Counts {
    cluster.create_sharded("sharded").await;
    query(cluster, client, "/query", "sharded").await
}

/// Takes a query of rows that earlier work has written, and a text that is in its answer.
async fn answer(cluster: &CountedCluster, client: &Client, request: requests::HttpRequest, text: &str) -> Counts {
    repeated(cluster, 20, |_| request.clone(), async |request| client.expect(request, text).await).await
}

/// Returns the cost of an operation once connections are open, series are known and buffers have grown.
async fn repeated<T>(
    cluster: &CountedCluster,
    operations: u32,
    prepare: impl Fn(u32) -> T,
    send: impl AsyncFn(T),
) -> Counts {
    const WARM_UP_OPERATIONS: u32 = 5;
    let clock = &cluster.env.clock;
    for number in 0..WARM_UP_OPERATIONS {
        send(prepare(number)).await;
    }
    clock.sleep(Duration::from_secs(1)).await;
    let prepared = Vec::from_iter((WARM_UP_OPERATIONS..).take(operations as usize).map(prepare));
    let work = async {
        for operation in prepared {
            tokio::join!(send(operation), clock.sleep(WINDOW / (2 * operations)));
        }
    };
    cluster.measure(operations, work).await
}

/// Returns the cost of a new series with its first samples, in the router and on three replicas.
async fn series_in_memory(cluster: &CountedCluster, client: &Client) -> Counts {
    let hosts = 1..=SERIES / SAMPLES_PER_REQUEST;
    let scrape = |scrape| hosts.clone().map(move |host| requests::remote_write(host, scrape));
    // The bodies outlive the measurement. Otherwise their memory would count as given back.
    let requests = Vec::from_iter((0..SCRAPES).flat_map(scrape));
    let work = async {
        for request in &requests {
            client.write(request.clone()).await;
        }
    };
    cluster.measure(SERIES, work).await
}
