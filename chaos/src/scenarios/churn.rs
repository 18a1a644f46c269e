//! Simulation of churn. Generations of series are born, are deleted or expire, and return in part. Faults and writes
//! are aimed at the time between the entry that marks empty series and the one that forgets them.

mod clients; // writes, deletes and checked reads
mod disturbance; // faults and operations while series are marked
mod interleavings; // situations that really came about
mod rest; // exact checks at the end

use std::time::Duration;

use futures::future::try_join_all;
use meridian_node::StorageSettings;
use meridian_proto::v1;
use meridian_trial::call::call;
use meridian_types::ClusterVersion;

use self::clients::{ChurnClients, RowLifetime, WritePath};
use self::disturbance::Disturbance;
use self::interleavings::MARKED;
pub(crate) use self::interleavings::REQUIRED;
use crate::checks::{Checked, violation};
use crate::scenarios::pods::{Pod, RowScope};
use crate::scenarios::testbed::{ClusterPlan, TestCluster, Testbed};

/// Apps that come and go. App 0 is there before them, and stays.
const GENERATIONS: u64 = 4;
/// Longest wait for the mark that follows the end of an app.
const MARK_WAIT: Duration = Duration::from_secs(4);
/// Time from a mark to the leader's next pass, in which it forgets the series.
const PASS_MS: u64 = 1_000;

pub(crate) async fn play(bed: &Testbed) -> Checked {
    let version = if bed.rng.chance(0.25) { ClusterVersion::V0_2 } else { ClusterVersion::NEWEST };
    let nodes = bed.pick(&[3, 4]);
    let plan = ClusterPlan { nodes, replication: 3, shards: bed.pick(&[1, 1, 2]), version, adjust_storage };
    let cluster = TestCluster::start(bed, "churn", plan).await?;
    let clients = ChurnClients::begin(&cluster).await?;
    let generations = async {
        for app in 1..=GENERATIONS {
            play_generation(&clients, app, app == 1 && version < ClusterVersion::NEWEST).await?;
        }
        Ok(())
    };
    clients.during(generations).await?;
    rest::check(&clients).await?;

    let events = bed.events.list().clone();
    interleavings::find(&events).into_iter().for_each(|situation| bed.count(situation));
    bed.events.check_no_shard_error()
}

/// Gives each node its own pace, so that replicas have different series in memory and in files.
fn adjust_storage(bed: &Testbed, storage: &mut StorageSettings) {
    storage.flush_after = Duration::from_millis(bed.pick(&[150, 300, 300, 1_000, 3_000]));
    storage.memory_bytes = bed.pick(&[256 << 10, 256 << 10, 8 << 20, 1 << 30]);
    storage.log_keep_bytes = bed.pick(&[16, 16, 8 << 10]);
}

/// Starts an app and ends one. With `upgrades`, its series stay until the cluster version is raised.
async fn play_generation(clients: &ChurnClients<'_>, app: u64, upgrades: bool) -> Checked {
    let cluster = clients.cluster;
    let bed = cluster.bed;
    let lifetime = if upgrades { RowLifetime::Lasting } else { clients.draw_lifetime() };
    let disturbance = Disturbance::draw(cluster);
    disturbance.prepare(cluster).await;
    clients.start_app(app, lifetime).await?;
    let ended = match lifetime {
        RowLifetime::Expiring => app,
        RowLifetime::Lasting => bed.pick(&[app, app, (app - 1).max(1)]),
    };
    let seen = bed.events.list().len();
    if lifetime == RowLifetime::Lasting {
        bed.sleep_ms(0..500).await;
        clients.delete(RowScope { app: Some(ended), ..RowScope::ALL }).await?;
    }
    if upgrades {
        disturbance.repair(cluster).await;
        upgrade(cluster).await?;
    }
    if let Some(shard) = next_mark(bed, seen).await {
        tokio::join!(disturbance.strike(cluster, shard), revive(clients, ended)).1?;
    }
    disturbance.repair(cluster).await;
    clients.check_rows().await
}

async fn upgrade(cluster: &TestCluster<'_>) -> Checked {
    let bed = cluster.bed;
    bed.sleep_ms(0..2 * PASS_MS).await;
    if bed.events.list().iter().any(|event| event.message() == MARKED) {
        return Err(violation("series were marked before the upgrade".into()));
    }
    let raise = v1::RaiseVersionRequest { to: ClusterVersion::NEWEST.number() };
    cluster.wait_healthy().await?;
    bed.retry("cluster upgrade", async || call(&bed.env, cluster.admin().raise_version(raise)).await).await?;
    bed.count(interleavings::UPGRADE);
    Ok(())
}

/// Waits for a mark of several series after the first `seen` events, and returns its shard.
async fn next_mark(bed: &Testbed, seen: usize) -> Option<u32> {
    let end = bed.env.clock.now() + MARK_WAIT;
    while bed.env.clock.now() < end {
        if let Some(mark) =
            bed.events.list()[seen..].iter().find(|event| event.message() == MARKED && event.number("series") > 2)
        {
            return Some(mark.shard());
        }
        bed.sleep_ms(5..10).await;
    }
    None
}

/// Writes to some pods of an app that was just marked. Most writes race with the entry that forgets them.
async fn revive(clients: &ChurnClients<'_>, app: u64) -> Checked {
    let bed = clients.cluster.bed;
    let pods = Pod::all_of(app).filter(|_| bed.rng.chance(0.5));
    let writes = pods.map(async |pod| {
        bed.sleep_ms(if bed.rng.chance(0.25) { 0..PASS_MS + 300 } else { PASS_MS - 60..PASS_MS + 20 }).await;
        clients.write(bed.pick(&WritePath::ALL), &[pod], RowLifetime::Lasting).await
    });
    try_join_all(writes).await.map(drop)
}
