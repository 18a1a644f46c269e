//! Measures what a cluster of real processes costs while nobody uses it: elections and processor time.

use std::time::Duration;

use meridian_env::{Env, Instant};
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;

use crate::call::call;
use crate::nodes::{elections, statuses, wait_settled};
use crate::real::{Cluster, NODES, SETTLE_MAX, form};
use crate::registers::TrialError;

/// Groups on each node beside the catalogue: those with which the cluster begins, and those of one more placement.
pub const GROUPS: u32 = 200;
const PLACEMENT: &str = "many";
/// Time after which a new cluster is quiet.
const CALM: Duration = Duration::from_secs(20);

/// Result of a measurement.
#[derive(Clone, Copy, Debug)]
pub struct Idle {
    /// Number of elections in all groups.
    pub elections: u64,
    /// Processor time of the busiest node, by the time that went by.
    pub share: f64,
}

/// Gives each node [`GROUPS`] groups, and watches them for a while.
pub async fn stay_idle(env: &Env, cluster: &Cluster, span: Duration) -> Result<Idle, TrialError> {
    form(env, cluster).await?;
    let begun = statuses(env, &cluster.nodes()).await.first().cloned().flatten();
    let begun = begun.and_then(|status| status.formation).map_or(0, |formation| formation.shards);
    let placement =
        v1::Placement { name: PLACEMENT.into(), shards: GROUPS - begun, anywhere: NODES as u32, ..Default::default() };
    let mut admin = AdminClient::new(meridian_client::connect(env, &cluster.fronts()[0]));
    let applied =
        call(env, admin.apply_placement(v1::ApplyPlacementRequest { placement: Some(placement), start_in: None }))
            .await;
    applied.map_err(|failure| TrialError::Liveness(format!("the placement is not made: {failure}")))?;
    env.clock.sleep(CALM).await;
    wait_settled(env, &cluster.nodes(), NODES, env.clock.now() + SETTLE_MAX).await?;
    let before = look(env, cluster).await?;
    env.clock.sleep(span).await;
    let after = look(env, cluster).await?;
    let passed = (after.at - before.at).as_secs_f64();
    let shares = after.cpu.iter().zip(&before.cpu).map(|(after, before)| (after - before) / passed);
    Ok(Idle { elections: after.elections.abs_diff(before.elections), share: shares.fold(0.0, f64::max) })
}

/// State of all nodes at one moment.
struct Look {
    at: Instant,
    elections: u64,
    /// Processor time of each node in seconds.
    cpu: Vec<f64>,
}

async fn look(env: &Env, cluster: &Cluster) -> Result<Look, TrialError> {
    let elections = elections(env, &cluster.nodes()).await;
    let mut cpu = Vec::new();
    for node in 0..NODES {
        let metrics = cluster.get(env, node, "/metrics").await.unwrap_or_default();
        let used = metrics.lines().find_map(|line| line.strip_prefix("process_cpu_seconds_total ")?.parse().ok());
        cpu.push(used.ok_or_else(|| TrialError::Harness(format!("node {} tells no processor time", node + 1)))?);
    }
    Ok(Look { at: env.clock.now(), elections, cpu })
}
