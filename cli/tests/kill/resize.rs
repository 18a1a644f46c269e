//! Resizes a placement from 2 to 4 to 1 shards under a `Writer` and HTTP load, while a node and a router are killed.

use std::cell::{Cell, RefCell};
use std::io::Write as _;
use std::time::Duration;

use meridian_client::{Writer, WriterSettings, connect_any};
use meridian_env::{Class, Env, run};
use meridian_trial::real::{Cluster, SETTLE_MAX, form, on_a_cluster};
use meridian_trial::{TrialError, idempotency_key, post_lines};
use meridian_types::{SeriesKey, Timestamp, ValueRef, parse_time};
use serde_json::Value;

use super::{alone, meridian};

const DATABASE: &str = "sensors";
const HOSTS: i64 = 16;
/// Each host lags the one before by this many nanoseconds, so that several requests span each border.
const HOST_LAG: i64 = 30_000_000;
const PAUSE: Duration = Duration::from_millis(40);

#[test]
fn resizing_while_a_node_and_a_router_are_killed_stores_every_row_once() {
    alone(async |env| on_a_cluster(env, meridian(), &[], async |cluster| resize_under_load(env, cluster).await).await);
}

async fn resize_under_load(env: &Env, cluster: &mut Cluster) -> Result<(), TrialError> {
    form(env, cluster).await?;
    let dir = tempfile::tempdir()?;
    let archive = dir.path().join("backups").display().to_string();
    let load = SerialLoad::default();
    let routers = cluster.fronts();
    let http = cluster.fronts_http();
    let mut operator = Operator { env, cluster };
    operator.apply(2, &[]).await?;
    operator.run(&["db", "create", DATABASE, "--placement", "plant"]).await?;

    let (before_backup, (), ()) = tokio::try_join!(
        operator.resize_and_kill(&load, &archive),
        load.write_frames(env, &routers),
        load.write_lines(env, &http)
    )?;
    operator.cluster.check_alive()?;
    let all: Vec<i64> = (0..load.next.get()).collect();
    assert_eq!(operator.serials(DATABASE, &[]).await?, all);

    operator.run(&["backup", "restore", &archive, "--db", DATABASE, "--as", "restored"]).await?;
    let restored = operator.serials("restored", &[]).await?;
    assert!(restored.is_sorted_by(|a, b| a < b), "a row is restored twice");
    assert!(before_backup.iter().all(|serial| restored.binary_search(serial).is_ok()), "the backup lacks a row");

    env.clock.sleep(Duration::from_secs(2)).await;
    assert_eq!(operator.serials(DATABASE, &["--max-staleness", "2s"]).await?, all);
    Ok(())
}

/// Runs commands, each with the addresses of both routers.
struct Operator<'a> {
    env: &'a Env,
    cluster: &'a mut Cluster,
}

impl Operator<'_> {
    /// Returns the rows that were acknowledged before the backup began.
    async fn resize_and_kill(&mut self, load: &SerialLoad, archive: &str) -> Result<Vec<i64>, TrialError> {
        load.pass(self.env, self.env.clock.wall()).await;
        let border = self.resize(4).await?;
        self.cluster.kill(0);
        self.cluster.kill_router(0);
        load.pass(self.env, border).await;

        self.cluster.start_node(0)?;
        self.cluster.start_router(0)?;
        let acknowledged = load.acknowledged.borrow().clone();
        let backup = ["backup", "create", archive];
        let (border, _) = tokio::try_join!(self.resize(1), self.run(&backup))?;
        // On a busy machine the first one may still be starting, and the writer would find no router at all.
        self.cluster.wait_for_router(self.env, 0).await?;
        self.cluster.kill_router(1);
        load.pass(self.env, border).await;
        load.stops.set(true);
        Ok(acknowledged)
    }

    /// Returns the border.
    async fn resize(&self, shards: u32) -> Result<Timestamp, TrialError> {
        let applied = self.apply(shards, &["--start-in", "2s"]).await?;
        let border = applied["border"].as_str().expect("a resize has a border");
        Ok(parse_time(border, self.env.clock.wall()).expect("RFC 3339"))
    }

    async fn apply(&self, shards: u32, flags: &[&str]) -> Result<Value, TrialError> {
        let mut file = tempfile::NamedTempFile::new()?;
        writeln!(file, "name = \"plant\"\nshards = {shards}\nvoters = {{ r1 = 1, r2 = 1, r3 = 1 }}")?;
        let path = file.path().display().to_string();
        let printed = self.run(&[&["placement", "apply", &path, "--json"], flags].concat()).await?;
        Ok(serde_json::from_str(&printed).expect("one JSON object"))
    }

    /// Returns the values of all rows, sorted.
    async fn serials(&self, database: &str, flags: &[&str]) -> Result<Vec<i64>, TrialError> {
        let csv = self.run(&[&["query", "cpu", "--db", database, "--format", "csv"], flags].concat()).await?;
        let values = csv.lines().skip(1).filter_map(|row| row.rsplit(',').next());
        let mut serials: Vec<i64> = values.map(|value| value.parse().expect("a number")).collect();
        serials.sort_unstable();
        Ok(serials)
    }

    async fn run(&self, arguments: &[&str]) -> Result<String, TrialError> {
        let mut command = self.cluster.command();
        command.args(arguments);
        let output = run(&*self.env.work, Class::Scan, move || command.output()).await?;
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            false => Err(TrialError::Liveness(format!("{arguments:?}: {}", String::from_utf8_lossy(&output.stderr)))),
        }
    }
}

/// Two clients that write rows of the current time. Each row has a serial number as its value.
#[derive(Default)]
struct SerialLoad {
    next: Cell<i64>,
    acknowledged: RefCell<Vec<i64>>,
    /// Oldest time in the last acknowledged request of each client.
    reached: [Cell<Timestamp>; 2],
    stops: Cell<bool>,
}

struct SerialRow {
    host: i64,
    time: Timestamp,
    serial: i64,
}

impl SerialLoad {
    async fn write_frames(&self, env: &Env, routers: &[String]) -> Result<(), TrialError> {
        let mut writer = Writer::open(env, connect_any(env, routers), DATABASE, WriterSettings::default());
        while let Some(rows) = self.next_rows(env).await {
            for row in &rows {
                let key = SeriesKey::from_tags(&mut [("host", &format!("frames{}", row.host))]).expect("valid");
                writer.push("cpu", &key, row.time, &[("serial", ValueRef::I64(row.serial))]).await.expect("taken");
            }
            let report = writer.flush().await.expect("its task runs");
            if report.rows != rows.len() as u64 {
                return Err(TrialError::Liveness(format!("the writer has not stored all rows: {report:?}")));
            }
            self.acknowledge(0, &rows);
        }
        Ok(())
    }

    async fn write_lines(&self, env: &Env, routers: &[String]) -> Result<(), TrialError> {
        while let Some(rows) = self.next_rows(env).await {
            let lines: String = rows
                .iter()
                .map(|row| format!("cpu,host=lines{} serial={}i {}\n", row.host, row.serial, row.time.nanos()))
                .collect();
            post_until_stored(env, routers, &lines).await?;
            self.acknowledge(1, &rows);
        }
        Ok(())
    }

    async fn next_rows(&self, env: &Env) -> Option<Vec<SerialRow>> {
        env.clock.sleep(PAUSE).await;
        if self.stops.get() {
            return None;
        }
        let first = self.next.replace(self.next.get() + HOSTS);
        let now = env.clock.wall();
        let rows =
            (0..HOSTS).map(|host| SerialRow { host, time: now.saturating_add(-host * HOST_LAG), serial: first + host });
        Some(rows.collect())
    }

    fn acknowledge(&self, client: usize, rows: &[SerialRow]) {
        self.acknowledged.borrow_mut().extend(rows.iter().map(|row| row.serial));
        self.reached[client].set(rows.iter().map(|row| row.time).min().expect("a request has rows"));
    }

    /// Waits until every series has a row after `time`.
    async fn pass(&self, env: &Env, time: Timestamp) {
        while self.reached.iter().any(|reached| reached.get() <= time) {
            env.clock.sleep(PAUSE).await;
        }
    }
}

async fn post_until_stored(env: &Env, routers: &[String], lines: &str) -> Result<(), TrialError> {
    let key = idempotency_key(env);
    let end = env.clock.now() + SETTLE_MAX;
    loop {
        let router = &routers[env.rng.below(routers.len() as u64) as usize];
        let reply = post_lines(env, router, DATABASE, lines, Some(&key)).await;
        let status = reply.as_ref().ok().map(|response| response.status);
        if status == Some(204) {
            return Ok(());
        }
        if status == Some(400) || env.clock.now() > end {
            return Err(TrialError::Liveness(format!("lines are not stored: {reply:?}")));
        }
        env.clock.sleep(PAUSE).await;
    }
}
