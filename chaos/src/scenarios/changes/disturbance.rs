//! The fault or operation of one round.

use meridian_trial::moves::begin_move;

use super::load::FeedLoad;
use super::situations::{FAILOVER, MOVE, PARTIAL_DELETE, RESIZE, ROUTER_RESTART, SLOW_DELETE};
use crate::checks::Checked;
use crate::cluster::HostFault;
use crate::scenarios::pods::RowScope;
use crate::scenarios::resize::{ResizeOperator, WriteForm};
use crate::scenarios::testbed::leading_host;

/// Draws a disturbance, and returns a little after its end.
pub(super) async fn strike(load: &FeedLoad<'_>, operator: &ResizeOperator<'_>) -> Checked {
    let (bed, cluster) = (load.bed, load.clients.cluster);
    bed.sleep_ms(100..600).await;
    let status = cluster.wait_healthy().await?;
    let shard = bed.pick(&status.shards);
    let leader = leading_host(&status, shard.id);
    match bed.rng.below(16) {
        0..4 => delete_unevenly(load, leader).await?,
        4..6 => {
            bed.count(FAILOVER);
            let faults = [HostFault::PowerLoss(vec![leader.clone()]), HostFault::Pause(leader, cluster.nodes.clone())];
            bed.pick(&faults).last_ms(bed, 500..2_000).await;
        }
        6 => cluster.transfer_leader(shard.id, bed.pick(&shard.replicas).node).await,
        7 => {
            bed.count(ROUTER_RESTART);
            HostFault::PowerLoss(vec![bed.pick(&cluster.routers)]).last_ms(bed, 10..800).await;
        }
        8..10 => {
            operator.resize(false).await?;
            bed.count(RESIZE);
            bed.sleep_ms(1_000..1_500).await;
        }
        10..14 if cluster.nodes.len() > 3 => {
            let router = format!("{}:7171", cluster.routers[1]);
            for _ in 0..2 {
                begin_move(&bed.env, &router, |_, _| true).await.into_iter().for_each(|_| bed.count(MOVE));
                bed.sleep_ms(200..800).await;
            }
        }
        _ => HostFault::draw(cluster).last_ms(bed, 50..2_000).await,
    }
    bed.sleep_ms(100..700).await;
    Ok(())
}

/// Keeps a delete from the shards that one node leads, for a while or for ever. Meanwhile newer rows are written into
/// its range, through the other router.
async fn delete_unevenly(load: &FeedLoad<'_>, leader: String) -> Checked {
    let FeedLoad { bed, clients, .. } = *load;
    let (router, time) = (clients.any_router(), load.draw_time());
    let host = clients.cluster.routers[router].clone();
    clients.write(WriteForm::Rows, router, clients.row_of_every_pod(time)).await?;
    let is_lost = bed.rng.chance(0.4);
    let cut = if is_lost { HostFault::Partition } else { HostFault::Pause }(host.clone(), vec![leader]);
    cut.set(bed, true).await;
    let meanwhile = async {
        bed.sleep_ms(30..700).await;
        let mut newer = clients.row_of_every_pod(time);
        newer.retain(|_| bed.rng.chance(0.5));
        newer.extend(clients.draw_rows(&[time]));
        clients.write(WriteForm::Rows, 1 - router, newer).await?;
        bed.sleep_ms(0..300).await;
        if is_lost {
            HostFault::PowerLoss(vec![host]).last_ms(bed, 10..100).await;
        }
        cut.set(bed, false).await;
        Ok(())
    };
    let scope = RowScope { times: time..time + 1, ..RowScope::ALL };
    let (is_acknowledged, ()) = tokio::try_join!(load.delete_once(router, scope), meanwhile)?;
    bed.count(if is_lost && !is_acknowledged { PARTIAL_DELETE } else { SLOW_DELETE });
    Ok(())
}
