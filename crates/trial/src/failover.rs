//! Measures how long writes wait while the nodes of a cluster of real processes end and come back.
//!
//! Each request has a row of each of many series, over all shards. Every acknowledged row must be there afterwards.

use std::time::Duration;

use meridian_env::{Env, Instant};
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;

use crate::beat::Beat;
use crate::call;
use crate::nodes::{busiest, elections, led_by, statuses, wait_settled};
use crate::pace::{SERIES, interval_at_peak, write_during};
use crate::real::{Cluster, NODES, NetworkCut, form};
use crate::registers::TrialError;

/// Undisturbed writes before a node ends, and after it is back.
const CALM: Duration = Duration::from_millis(500);
/// Time after the start of a cluster within which leaders still move to their preferred nodes.
const LEADERS_HOME_AFTER: Duration = Duration::from_secs(35);
const SETTLE_MAX: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Result of a measurement.
#[derive(Clone, Debug)]
pub struct Gaps {
    /// The gap of each trial, in ascending order.
    pub gaps: Vec<Duration>,
    /// Acknowledged rows, all of which a query found.
    pub rows: u64,
}

impl Gaps {
    /// Ends a measurement: checks that all rows are there.
    pub(crate) async fn checked(beat: &Beat, mut gaps: Vec<Duration>) -> Result<Self, TrialError> {
        gaps.sort_unstable();
        beat.check().await?;
        Ok(Self { gaps, rows: beat.rows() })
    }

    /// Returns the gap that this share of the trials does not exceed.
    pub fn at(&self, share: f64) -> Duration {
        let place = (self.gaps.len() as f64 * share).ceil() as usize;
        self.gaps[place.clamp(1, self.gaps.len()) - 1]
    }
}

/// The way in which a node fails.
#[derive(Clone, Copy, Debug)]
enum Outage {
    Kill,
    Pause,
    Cut(NetworkCut),
}

/// Kills the node that leads the most, again and again, at a quarter of the highest rate. A gap is the time from a kill
/// to the acknowledgement of a write that began after it, on all shards.
pub async fn kill_leaders(env: &Env, cluster: &mut Cluster, kills: u32) -> Result<Gaps, TrialError> {
    fail_leaders(env, cluster, std::iter::repeat_n(Outage::Kill, kills as usize)).await
}

/// As [`kill_leaders`], but the node is paused or cut off, both ways or one way. Needs network namespaces.
pub async fn silence_leaders(env: &Env, cluster: &mut Cluster, times: u32) -> Result<Gaps, TrialError> {
    let cuts = [NetworkCut::Alone, NetworkCut::Apart, NetworkCut::Deaf, NetworkCut::Mute].map(Outage::Cut);
    fail_leaders(env, cluster, cuts.into_iter().chain([Outage::Pause]).cycle().take(times as usize)).await
}

async fn fail_leaders(
    env: &Env,
    cluster: &mut Cluster,
    outages: impl Iterator<Item = Outage>,
) -> Result<Gaps, TrialError> {
    form(env, cluster).await?;
    let beat = Beat::new(env, &cluster.fronts()[0], SERIES);
    let (quarter, mut gaps) = (interval_at_peak(env, &beat).await * 4, Vec::new());
    for outage in outages {
        // Replicas are found level only while nothing is written.
        wait_settled(env, &cluster.nodes(), NODES, env.clock.now() + SETTLE_MAX).await?;
        let leader = busiest(env, &cluster.nodes()).await;
        let leader = leader.ok_or_else(|| TrialError::Liveness("nobody leads".into()))?;
        let fail = async {
            env.clock.sleep(CALM).await;
            let began = env.clock.now();
            match outage {
                Outage::Kill => cluster.kill(leader),
                Outage::Pause => cluster.pause(leader),
                Outage::Cut(cut) => cluster.network()?.cut(cut, leader)?,
            }
            beat.write().await;
            Ok::<_, TrialError>(env.clock.now() - began)
        };
        gaps.push(write_during(env, &beat, quarter, fail).await.1?);
        match outage {
            Outage::Kill => cluster.start_node(leader)?,
            Outage::Pause => cluster.resume(leader),
            Outage::Cut(_) => cluster.network()?.heal()?,
        }
    }
    Gaps::checked(&beat, gaps).await
}

/// Writes at the highest rate for a while, without any fault. Returns the number of elections meanwhile, none of which
/// was needed.
pub async fn elections_under_load(env: &Env, cluster: &Cluster, span: Duration) -> Result<u64, TrialError> {
    form(env, cluster).await?;
    let beat = Beat::new(env, &cluster.fronts()[0], SERIES);
    env.clock.sleep(LEADERS_HOME_AFTER).await;
    let before = elections(env, &cluster.nodes()).await;
    write_during(env, &beat, Duration::ZERO, env.clock.sleep(span)).await;
    let after = elections(env, &cluster.nodes()).await;
    beat.check().await?;
    Ok(after.abs_diff(before))
}

/// Restarts each node in turn at half of the highest rate, as operators do: drains it, stops it, and waits until it is
/// back. A gap is the longest time without an acknowledgement meanwhile.
pub async fn restart_in_turn(env: &Env, cluster: &mut Cluster, rounds: u32) -> Result<Gaps, TrialError> {
    form(env, cluster).await?;
    let beat = Beat::new(env, &cluster.fronts()[0], SERIES);
    let (half, mut gaps) = (interval_at_peak(env, &beat).await * 2, Vec::new());
    for node in (0..rounds).flat_map(|_| 0..NODES) {
        let (pace, restarted) = write_during(env, &beat, half, restart(env, cluster, node)).await;
        restarted?;
        gaps.push(pace.gap);
    }
    Gaps::checked(&beat, gaps).await
}

async fn restart(env: &Env, cluster: &mut Cluster, node: usize) -> Result<(), TrialError> {
    let (nodes, front) = (cluster.nodes(), cluster.fronts()[0].clone());
    env.clock.sleep(CALM).await;
    let until = env.clock.now() + SETTLE_MAX;
    let mut admin = AdminClient::new(meridian_client::connect(env, &nodes[node]));
    let status = call::call(env, admin.node_status(v1::NodeStatusRequest {}));
    let id = status.await.map_err(|failure| late("says who it is", node, &failure.to_string()))?.node;
    let span = i64::try_from(SETTLE_MAX.as_nanos()).unwrap_or(i64::MAX);
    let request = v1::DrainNodeRequest { node: id, span, begun: 0 };
    let drained = call::call(env, AdminClient::new(meridian_client::connect(env, &front)).drain_node(request)).await;
    drained.map_err(|failure| late("is drained", node, &failure.to_string()))?;
    while led_by(&statuses(env, &nodes).await).get(node).is_some_and(|led| *led > 0) {
        wait(env, until, || late("hands over", node, "it still leads")).await?;
    }
    cluster.stop(env, node).await?;
    cluster.start_node(node)?;
    while !cluster.is_ready(env, node).await {
        wait(env, until, || late("is ready again", node, "its /ready says no")).await?;
    }
    env.clock.sleep(CALM).await;
    Ok(())
}

async fn wait(env: &Env, until: Instant, late: impl FnOnce() -> TrialError) -> Result<(), TrialError> {
    if env.clock.now() > until {
        return Err(late());
    }
    env.clock.sleep(LOOK_EVERY).await;
    Ok(())
}

fn late(what: &str, node: usize, why: &str) -> TrialError {
    TrialError::Liveness(format!("node {} never {what}: {why}", node + 1))
}
