//! Simulation of resizing. The number of shards goes up and down under load, and each resize is disturbed at one of its
//! steps. Clients write on both sides of the borders, and repeat requests long after they were acknowledged.

mod clients; // requests, their repetitions, and checked reads
mod disturbance; // faults and operations at a step
mod expiry; // removal of old shards
mod load; // random requests around the borders
mod operator; // applies placements, and checks their epochs
mod restore; // a backup from the middle of a resize
mod steps; // steps and traps, by the product's log events
mod withdrawal; // a border that is taken back

use std::time::Duration;

use meridian_node::StorageSettings;
use meridian_types::ClusterVersion;

pub(crate) use self::clients::{RepeatableRequest, ResizeClients, WriteForm};
use self::disturbance::ResizeDisturbance;
pub(crate) use self::operator::ResizeOperator;
pub(crate) use self::restore::ResizeBackup;
use self::steps::ResizeStep;
pub(crate) use self::steps::required;
use crate::checks::Checked;
use crate::scenarios::testbed::{ClusterPlan, TestCluster, Testbed};

pub(crate) const SECOND: i64 = 1_000_000_000;

pub(crate) async fn play(bed: &Testbed) -> Checked {
    let nodes = bed.pick(&[3, 4]);
    let shards = bed.pick(&[1, 2, 2, 3]);
    let plan = ClusterPlan { nodes, replication: 3, shards, version: ClusterVersion::NEWEST, adjust_storage };
    let cluster = TestCluster::start(bed, "resize", plan).await?;
    let clients = ResizeClients::new(&cluster);
    expiry::create_databases(&clients).await?;
    let operator = ResizeOperator::new(&clients);
    if bed.rng.chance(0.3) {
        operator.leave_one_catalogue_voter().await?;
    }
    clients.write_every_pod().await?;

    let resizes = bed.pick(&[1, 2, 2, 3]);
    let backup_round = bed.rng.below(3 * resizes);
    let mut backup = None;
    for round in 0..resizes {
        set_wrong_clocks(&cluster).await;
        backup = backup.or(Box::pin(play_resize(&operator, round == backup_round)).await?);
    }
    clients.check_every_epoch().await?;
    if let Some(backup) = backup {
        Box::pin(backup.restore(&clients)).await?;
    }
    if bed.rng.chance(0.4) {
        Box::pin(expiry::play(&operator)).await?;
    } else if bed.rng.chance(0.7) {
        Box::pin(withdrawal::play(&operator)).await?;
    }
    operator.wait_for_cleanup().await?;
    cluster.compare_replicas().await?;
    steps::count_traps(bed);
    bed.events.check_no_shard_error()
}

/// Some replicas soon have a seal in their files, and send it with snapshots. Others have it only in their logs.
fn adjust_storage(bed: &Testbed, storage: &mut StorageSettings) {
    storage.flush_after = Duration::from_millis(bed.pick(&[300, 2_000, 10_000]));
    storage.log_keep_bytes = bed.pick(&[16, 8 << 10]);
    storage.memory_bytes = 64 << 20;
}

/// Keeps the clocks within the minute by which a session may be ahead of a leader.
async fn set_wrong_clocks(cluster: &TestCluster<'_>) {
    let bed = cluster.bed;
    for host in cluster.servers().into_iter().filter(|_| bed.rng.chance(0.15)) {
        let ahead_nanos = bed.pick(&[-20, -2, 2, 20]) * SECOND;
        bed.act(move |machines| machines.set_clock(&host, ahead_nanos)).await;
        bed.count(steps::WRONG_CLOCK);
    }
}

/// Begins a resize, disturbs it, and waits until it is published or cancelled.
async fn play_resize(operator: &ResizeOperator<'_>, takes_backup: bool) -> Checked<Option<ResizeBackup>> {
    let clients = operator.clients;
    let bed = clients.bed;
    let cancels = bed.rng.chance(0.3);
    let step =
        if cancels && bed.rng.chance(0.7) { ResizeStep::Lifting } else { bed.pick(&ResizeStep::OF_EVERY_RESIZE) };
    clients.delete_into_future().await?;
    let disturbance = ResizeDisturbance::prepare(operator).await?;
    clients.steps.restart();
    let backup = async { if takes_backup { ResizeBackup::take_at_a_step(clients).await.map(Some) } else { Ok(None) } };
    let (backup, ..) = tokio::try_join!(
        Box::pin(backup),
        Box::pin(disturbance.strike(step)),
        clients.during(operator.resize(cancels))
    )?;
    clients.write_across_border(clients.any_router()).await?;
    clients.repeat_after_changes().await?;
    Ok(backup)
}
