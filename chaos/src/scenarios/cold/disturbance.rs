//! The fault or operation of one round. Many are aimed at an upload, or at objects that die meanwhile.

use std::time::Duration;

use meridian_proto::v1;
use meridian_trial::ClientOutcome;
use meridian_trial::call::call;
use meridian_trial::moves::begin_move;
use meridian_types::{Code, NodeId};

use super::operator::ColdOperator;
use crate::checks::{Checked, violation};
use crate::cluster::HostFault;
use crate::scenarios::changes::FeedLoad;
use crate::scenarios::pods::{Pod, RowScope};
use crate::scenarios::resize::{ResizeBackup, ResizeOperator, SECOND, WriteForm};
use crate::scenarios::testbed::{StoreCondition, hosts_by_id, leader_of, leading_host, must_succeed};

pub(super) const OUTAGE: &str = "outage of the store";
pub(super) const FAILED_QUERY: &str = "query that needs a failed store";
pub(super) const INTERRUPTED_UPLOAD: &str = "interrupted upload";
pub(super) const ORPHAN: &str = "void upload while a follower is down";
pub(super) const DROP: &str = "drop during an upload";
pub(super) const RESIZE: &str = "resize";
pub(super) const MOVE: &str = "move of a replica";

/// A second database, which is dropped or whose rows expire.
const BRIEF: &str = "brief";

/// Draws a disturbance, and returns a little after its end, with the backup if it was one.
pub(super) async fn strike(
    load: &FeedLoad<'_>,
    operator: &ColdOperator<'_>,
    resizes: &ResizeOperator<'_>,
) -> Checked<Option<ResizeBackup>> {
    let (bed, cluster, store) = (load.bed, load.clients.cluster, operator.store);
    let mut backup = None;
    store.set_condition(bed.pick(&[StoreCondition::Healthy, StoreCondition::Slow(150), StoreCondition::Flaky]));
    bed.sleep_ms(300..1_500).await;
    match bed.rng.below(22) {
        0..2 => Box::pin(fail_store(load, operator)).await?,
        2..5 => Box::pin(interrupt_upload(load, operator)).await?,
        5..7 => Box::pin(drop_during_upload(load, operator)).await?,
        7..10 => {
            store.set_condition(bed.pick(&[StoreCondition::Slow(400), StoreCondition::SlowRanges(1_500)]));
            let (taken, ()) =
                tokio::try_join!(Box::pin(ResizeBackup::take(load.clients)), kill_objects(load, operator))?;
            backup = Some(taken);
        }
        10..12 => {
            let node = bed.pick(&cluster.nodes);
            let slow = HostFault::SlowDisk(node.clone(), Duration::from_millis(400));
            let fault = bed.pick(&[HostFault::PowerLoss(vec![node]), slow]);
            tokio::join!(fault.last_ms(bed, 3_000..6_000), kill_objects(load, operator)).1?;
        }
        12..14 => {
            // A flush takes longer than a sweep, so the replica has applied what its files lack.
            store.set_condition(StoreCondition::Healthy);
            let slow = HostFault::SlowDisk(bed.pick(&cluster.nodes), Duration::from_millis(1_500));
            tokio::join!(slow.last_ms(bed, 7_000..9_000), kill_objects(load, operator)).1?;
        }
        14 => resizes.resize(false).await.map(|()| bed.count(RESIZE))?,
        15..17 if cluster.nodes.len() > 3 => {
            let router = format!("{}:7171", cluster.routers[1]);
            begin_move(&bed.env, &router, |_, _| true).await.into_iter().for_each(|_| bed.count(MOVE));
            kill_objects(load, operator).await?;
        }
        17..19 => Box::pin(void_upload_without_follower(load, operator)).await?,
        _ => HostFault::draw(cluster).last_ms(bed, 50..3_000).await,
    }
    bed.sleep_ms(300..2_000).await;
    store.set_condition(StoreCondition::Healthy);
    Ok(backup)
}

/// Deletes rows, so that objects are retired or merged.
async fn kill_objects(load: &FeedLoad<'_>, operator: &ColdOperator<'_>) -> Checked {
    let FeedLoad { bed, clients, .. } = *load;
    bed.sleep_ms(100..800).await;
    let app = bed.pick(&[None, Some(0), Some(1)]);
    clients.delete(clients.any_router(), RowScope { app, times: 0..load.draw_time(), ..RowScope::ALL }).await?;
    tokio::select! {
        biased;
        synced = operator.try_sync() => synced,
        () = bed.sleep_ms(3_000..4_000) => Ok(()),
    }
}

/// Takes the store away. Writes and queries of local rows go on, and others fail or are right.
async fn fail_store(load: &FeedLoad<'_>, operator: &ColdOperator<'_>) -> Checked {
    let FeedLoad { bed, clients, .. } = *load;
    operator.store.set_condition(StoreCondition::Healthy);
    operator.sync().await?;
    let condition = bed.pick(&[StoreCondition::Silent, StoreCondition::Forbidden, StoreCondition::Full]);
    operator.store.set_condition(condition);
    bed.count(OUTAGE);
    let (time, router) = (clients.now() + 120 * SECOND, &clients.cluster.channels[0]);
    if clients.post_once(0, &clients.row_of_every_pod(time)).await? != ClientOutcome::Acked {
        return Err(violation("a write has failed without the store".into()));
    }
    let local = RowScope { times: time..time + 1, ..RowScope::ALL };
    must_succeed("a query of local rows without the store", local.select(&bed.env, router.clone()).await)?;
    let sent = clients.model.borrow_mut().now();
    match RowScope::ALL.select(&bed.env, router.clone()).await {
        Err(failure) if failure.code == Code::ColdStore => bed.count(FAILED_QUERY),
        // This client gives up before the node does.
        Err(failure) if failure.code == Code::Unknown && condition == StoreCondition::Silent => {}
        outcome => clients.check_rows(sent, must_succeed("a query without the store", outcome)?)?,
    }
    Ok(())
}

/// Waits until an upload is on its way, for a few seconds at most.
async fn await_upload(load: &FeedLoad<'_>, operator: &ColdOperator<'_>) -> bool {
    let bed = load.bed;
    let end = bed.env.clock.now() + Duration::from_secs(6);
    while !operator.store.is_receiving() && bed.env.clock.now() < end {
        bed.sleep_ms(5..10).await;
    }
    operator.store.is_receiving()
}

/// Takes the lead from a node that uploads, for good or for a moment. Meanwhile the rows of its job change.
async fn interrupt_upload(load: &FeedLoad<'_>, operator: &ColdOperator<'_>) -> Checked {
    let FeedLoad { bed, clients, .. } = *load;
    let cluster = clients.cluster;
    let status = cluster.wait_healthy().await?;
    let shard = bed.pick(&status.shards);
    let (time, leader) = (load.draw_time(), leading_host(&status, shard.id));
    clients.write(WriteForm::Rows, 0, clients.row_of_every_pod(time)).await?;
    operator.store.set_condition(StoreCondition::Slow(1_200));
    if await_upload(load, operator).await {
        bed.count(INTERRUPTED_UPLOAD);
    }
    let other = bed.pick(&shard.replicas).node;
    let fault = async {
        match bed.rng.below(4) {
            0 => HostFault::PowerLoss(vec![leader]).last_ms(bed, 500..4_000).await,
            1 => HostFault::Pause(leader, cluster.nodes.clone()).last_ms(bed, 1_000..3_000).await,
            2 => HostFault::PowerLoss(vec![hosts_by_id(&status)[&NodeId(other)].clone()]).last_ms(bed, 10..50).await,
            _ => {
                cluster.transfer_leader(shard.id, other).await;
                bed.sleep_ms(0..1_200).await;
                cluster.transfer_leader(shard.id, leader_of(&status, shard.id).map_or(0, |node| node.0)).await;
            }
        }
    };
    let changes = async {
        clients.delete(1, RowScope { app: Some(0), times: time..time + 1, ..RowScope::ALL }).await?;
        clients.write(WriteForm::Rows, 1, clients.draw_rows(&[time])).await?;
        bed.sleep_ms(1_000..3_000).await;
        Ok(())
    };
    tokio::join!(fault, changes).1
}

/// Voids a job during its upload, while a follower that has seen nothing of it is down. Its objects must stay.
async fn void_upload_without_follower(load: &FeedLoad<'_>, operator: &ColdOperator<'_>) -> Checked {
    let FeedLoad { bed, clients, .. } = *load;
    let status = clients.cluster.wait_healthy().await?;
    let shard = bed.pick(&status.shards);
    let followers = shard.replicas.iter().map(|replica| NodeId(replica.node));
    let followers = Vec::from_iter(followers.filter(|node| Some(*node) != leader_of(&status, shard.id)));
    let [down, successor, ..] = followers[..] else { return Ok(()) };
    let outage = HostFault::PowerLoss(vec![hosts_by_id(&status)[&down].clone()]);
    let voiding = async {
        operator.store.set_condition(StoreCondition::Slow(800));
        clients.write(WriteForm::Rows, 0, clients.row_of_every_pod(clients.now() - 200 * SECOND)).await?;
        tokio::select! {
            biased;
            true = await_upload(load, operator) => bed.count(ORPHAN),
            synced = operator.try_sync() => return synced,
        }
        clients.cluster.transfer_leader(shard.id, successor.0).await;
        operator.store.set_condition(StoreCondition::Healthy);
        kill_objects(load, operator).await
    };
    tokio::join!(outage.last_ms(bed, 7_000..9_000), voiding).1
}

/// Moves the rows of a second database, and drops it meanwhile or lets them expire.
async fn drop_during_upload(load: &FeedLoad<'_>, operator: &ColdOperator<'_>) -> Checked {
    let FeedLoad { bed, clients, .. } = *load;
    let (cluster, expires) = (clients.cluster, bed.rng.chance(0.3));
    let retention = if expires { 8 * SECOND } else { 0 };
    operator.store.set_condition(StoreCondition::Healthy);
    cluster.create_database(v1::CreateDatabaseRequest { name: BRIEF.into(), retention, ..Default::default() }).await?;
    operator.set_cold_after(BRIEF, 1).await?;
    operator.sync().await?;
    let write = async || {
        let lines: String = Pod::all_of(0).map(|pod| clients.row(pod, clients.now() - 2 * SECOND).line("")).collect();
        clients.post(0, BRIEF, &lines, None).await
    };
    bed.retry("a write", write).await?;
    if expires {
        bed.sleep_ms(7_000..10_000).await;
    } else {
        operator.store.set_condition(StoreCondition::Slow(800));
        for _ in 0..bed.pick(&[1, 1, 2]) {
            bed.sleep_ms(0..800).await;
            await_upload(load, operator).await;
        }
        bed.count(DROP);
    }
    let request = v1::DropDatabaseRequest { name: BRIEF.into() };
    let drop_database = async || match call(&bed.env, cluster.admin().drop_database(request.clone())).await {
        Err(failure) if failure.code == Code::NoDatabase => Ok(()),
        outcome => outcome.map(drop),
    };
    bed.retry("db drop", drop_database).await
}
