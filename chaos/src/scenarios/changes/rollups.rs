//! Continuous queries over a database of their own, in which nothing is deleted. One rolls up the rows, another its
//! rollup, and a third looks back across gaps. All must end equal to a query of the rows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_env::sim::START_NANOS;
use meridian_proto::v1;

use super::load::MINUTE;
use super::situations::{LEASE_TAKEOVER, LOOK_BACK, ROLLUPS, WRONG_CLOCK};
use super::task::CensusTask;
use crate::checks::{Checked, violation};
use crate::cluster::HostFault;
use crate::scenarios::pods::{Pod, ask_influxql};
use crate::scenarios::resize::{ResizeClients, SECOND};
use crate::scenarios::testbed::{PATIENCE, Testbed, is_transient, must_succeed};

const PLANT: &str = "plant";
const SENSORS: u64 = 3;
/// Times before the start at which late rows are.
const LATE_TIMES: i64 = 4;
/// Start of a minute that is written once. Late rows come just before it, so shards report another minute as changed.
const BORDER: i64 = START_NANOS - 11 * MINUTE;
/// Log messages of the router that runs the queries.
const LEASE_TAKEN: &str = "this router has taken the lease of the continuous queries";
const ROWS_WRITTEN: &str = "a continuous query has written rows that differed";
/// Longest wait for the next run, at which a pause is aimed.
const RUN_WAIT: Duration = Duration::from_secs(7);

pub(crate) struct Rollups<'a> {
    bed: &'a Testbed,
    clients: &'a ResizeClients<'a>,
    /// Policy of all rollups. It may be that of the rows.
    policy: &'static str,
    task: CensusTask<'a>,
}

impl<'a> Rollups<'a> {
    /// Writes some rows, and then creates the queries.
    pub(crate) async fn create(clients: &'a ResizeClients<'a>) -> Checked<Self> {
        let bed = clients.bed;
        clients.cluster.create_database(v1::CreateDatabaseRequest { name: PLANT.into(), ..Default::default() }).await?;
        let (policy, task) = (bed.pick(&["autogen", "year"]), CensusTask::create(clients).await?);
        let rollups = Self { bed, clients, policy, task };
        rollups.write(clients.any_router(), &[late_times(), vec![BORDER; 6]].concat()).await?;
        rollups.ask(&format!("CREATE RETENTION POLICY year ON {PLANT} DURATION 52w REPLICATION 1")).await?;
        let fine = format!("sum(v) AS total, max(v) AS peak INTO {policy}.fine FROM sensors GROUP BY time(1s), *");
        let coarse = format!("sum(total) AS total INTO {policy}.coarse FROM {policy}.fine GROUP BY time(4s)");
        let steps = format!("difference(max(v)) AS step INTO {policy}.steps FROM sensors GROUP BY time(1s), *");
        for (name, select) in [("fine", fine), ("coarse", coarse), ("steps", steps)] {
            rollups.ask(&format!("CREATE CONTINUOUS QUERY {name} ON {PLANT} BEGIN SELECT {select} END")).await?;
        }
        // Within the 30 s by which a request id may be ahead of a router.
        for router in clients.cluster.routers.clone().into_iter().filter(|_| bed.rng.chance(0.3)) {
            let ahead_nanos = bed.pick(&[-20, -3, 3, 20]) * SECOND;
            bed.act(move |machines| machines.set_clock(&router, ahead_nanos)).await;
            bed.count(WRONG_CLOCK);
        }
        Ok(rollups)
    }

    /// Writes late and present rows, and some whose window has not begun.
    pub(crate) async fn write_for_a_while(&self) -> Checked {
        let bed = self.bed;
        for _ in 0..4 {
            bed.sleep_ms(50..700).await;
            let now = self.clients.now();
            let time = bed.pick(&[bed.pick(&late_times()), BORDER - 2, now - 5 * SECOND, now, now + SECOND]);
            self.write(self.clients.any_router(), &[time - bed.pick(&[0, 1]), time]).await?;
        }
        Ok(())
    }

    /// Often pauses the holder of the lease. Then waits until the rollups equal their queries.
    pub(crate) async fn finish(&self) -> Checked {
        if self.bed.rng.chance(0.5) {
            self.pause_holder().await?;
        }
        self.wait_until_right().await?;
        self.bed.count(ROLLUPS);
        Box::pin(self.task.finish()).await
    }

    /// Waits until the continuous queries have rolled up exactly the rows that there are.
    pub(crate) async fn wait_until_right(&self) -> Checked {
        let clock = &self.bed.env.clock;
        let end = clock.now() + PATIENCE;
        while let Some(difference) = self.difference().await? {
            if clock.now() > end {
                return Err(violation(difference));
            }
            self.bed.sleep_ms(1_500..2_000).await;
        }
        Ok(())
    }

    /// Holds the messages of the holder in the middle of a run, until the other router has rolled up newer rows. The
    /// values that the first has computed arrive after these.
    async fn pause_holder(&self) -> Checked {
        let (bed, cluster) = (self.bed, self.clients.cluster);
        let holder = cluster.lease_holder("continuous", &[0, 1]).await?;
        self.write(holder, &late_times()).await?;
        self.wait_for_next(ROWS_WRITTEN, RUN_WAIT).await;
        bed.sleep_ms(0..100).await;
        let pause = HostFault::Pause(cluster.routers[holder].clone(), cluster.nodes.clone());
        pause.set(bed, true).await;
        self.write(1 - holder, &late_times()).await?;
        if self.wait_for_next(LEASE_TAKEN, 2 * RUN_WAIT).await {
            bed.count(LEASE_TAKEOVER);
        }
        bed.sleep_ms(1_000..3_000).await;
        pause.set(bed, false).await;
        bed.sleep_ms(300..400).await;
        Ok(())
    }

    /// Returns false if the message is not logged within the time.
    async fn wait_for_next(&self, message: &str, wait: Duration) -> bool {
        let bed = self.bed;
        let (earlier, end) = (bed.events.list().len(), bed.env.clock.now() + wait);
        while bed.env.clock.now() < end {
            if bed.events.list()[earlier..].iter().any(|event| event.message() == message) {
                return true;
            }
            bed.sleep_ms(10..15).await;
        }
        false
    }

    /// Describes a row that only a rollup or only its query has.
    async fn difference(&self) -> Checked<Option<String>> {
        let policy = self.policy;
        let times = format!("time >= {} AND time < {}", BORDER - MINUTE, self.clients.now() + MINUTE);
        let pairs = [
            (format!("total FROM {PLANT}.{policy}.coarse"), "sum(v)", "time(4s)"),
            (format!("total, peak FROM {PLANT}.{policy}.fine GROUP BY *"), "sum(v), max(v)", "time(1s), *"),
        ];
        for (rollup, values, groups) in pairs {
            let query =
                format!("SELECT {values} FROM {PLANT}.autogen.sensors WHERE {times} GROUP BY {groups} fill(none)");
            let (stored, computed) = (self.rows(&format!("SELECT {rollup}")).await?, self.rows(&query).await?);
            if computed.is_empty() {
                return Err(violation(format!("{query} finds no rows")));
            }
            if let Some(row) = stored.symmetric_difference(&computed).next() {
                let side = if stored.contains(row) { "the rollup" } else { "its query" };
                return Ok(Some(format!("SELECT {rollup}: only {side} has {row}")));
            }
        }
        self.difference_of_steps().await
    }

    /// Likewise for the rollup that looks back. It has a row for each window of `fine` that follows another.
    async fn difference_of_steps(&self) -> Checked<Option<String>> {
        let peaks = self.values(&format!("SELECT peak FROM {PLANT}.{}.fine GROUP BY *", self.policy)).await?;
        let stored = self.values(&format!("SELECT step FROM {PLANT}.{}.steps GROUP BY *", self.policy)).await?;
        let step = |((tags, time), peak): (&(String, i64), &i64)| {
            let (_, before) = peaks.range((tags.clone(), i64::MIN)..(tags.clone(), *time)).next_back()?;
            Some(((tags.clone(), *time), peak - before))
        };
        let computed: BTreeMap<_, _> = peaks.iter().filter_map(step).collect();
        if stored == computed && stored.keys().any(|(_, time)| *time == BORDER) {
            self.bed.count(LOOK_BACK);
        }
        Ok((stored != computed).then(|| format!("the differences are {stored:?}, and must be {computed:?}")))
    }

    /// Returns the values of an answer with one column, by their tags and times.
    async fn values(&self, text: &str) -> Checked<BTreeMap<(String, i64), i64>> {
        let parse = |row: &String| {
            let [tags, time, value] = Vec::from_iter(row.split(','))[..] else { return None };
            Some(((tags.to_owned(), time.parse().ok()?), value.parse().ok()?))
        };
        let rows = self.rows(text).await?;
        rows.iter().map(|row| parse(row).ok_or_else(|| violation(format!("{text} has the row {row}")))).collect()
    }

    /// Returns the lines of an answer, without the name of the measurement.
    async fn rows(&self, text: &str) -> Checked<BTreeSet<String>> {
        Ok(self.ask(text).await?.iter().filter_map(|line| Some(line.split_once(',')?.1.to_owned())).collect())
    }

    async fn ask(&self, text: &str) -> Checked<Vec<String>> {
        let (bed, channels) = (self.bed, &self.clients.cluster.channels);
        bed.retry(text, async || ask_influxql(&bed.env, bed.pick(channels), text).await).await
    }

    /// Writes new values of some sensors at each time. Any outcome will do, since the query shows what is stored.
    async fn write(&self, router: usize, times: &[i64]) -> Checked {
        let rows = Vec::from_iter(times.iter().map(|time| self.clients.row(Pod(self.bed.rng.below(SENSORS)), *time)));
        let lines: String =
            rows.iter().map(|row| format!("sensors,id=s{} v={}i {}\n", row.pod.0, row.value, row.time)).collect();
        match self.clients.post(router, PLANT, &lines, None).await {
            Err(failure) if is_transient(&failure) => Ok(()),
            outcome => must_succeed("valid lines", outcome).map(|()| self.task.note_acknowledged(&rows)),
        }
    }
}

/// Returns the times of late rows. They are two minutes apart, so that each is computed in a piece of its own.
fn late_times() -> Vec<i64> {
    (1..=LATE_TIMES).map(|step| START_NANOS - 2 * step * MINUTE + SECOND).collect()
}
