//! Withdraws a border while clients write beyond it. Either the withdrawal or the first row wins, and no row is lost.

use futures::future::try_join_all;

use super::clients::{ResizeClients, WriteForm};
use super::operator::ResizeOperator;
use super::steps::{WITHDRAWAL_DEFEATED, WITHDRAWN};
use super::{SECOND, play_resize};
use crate::checks::{Checked, violation};
use crate::cluster::HostFault;
use crate::scenarios::pods::RowScope;

pub(super) async fn play(operator: &ResizeOperator<'_>) -> Checked {
    let clients = operator.clients;
    let ResizeClients { bed, cluster, .. } = *clients;
    let epoch = operator.add_empty_epoch(100 * SECOND).await?;
    let border = clients.border();
    let is_contested = bed.rng.chance(0.7);
    // A router that hears nothing plans its requests by the map that still has the border.
    let fault =
        bed.pick(&[HostFault::draw(cluster), HostFault::Pause(cluster.routers[1].clone(), cluster.nodes.clone())]);
    let disturbance = async {
        bed.sleep_ms(0..100).await;
        fault.last_ms(bed, 50..1_500).await;
        Ok(())
    };
    let writes = async {
        bed.sleep_ms(0..50 << bed.rng.below(5)).await;
        if is_contested { write_beyond(clients, border).await } else { Ok(()) }
    };
    let (mut is_withdrawn, ..) = tokio::try_join!(operator.withdraw(epoch), disturbance, writes)?;
    if !is_withdrawn && !is_contested {
        cluster.wait_healthy().await?;
        is_withdrawn = operator.withdraw(epoch).await?;
        if !is_withdrawn {
            return Err(violation(format!("epoch {epoch} is empty and healthy, and cannot be withdrawn")));
        }
    }
    bed.count(if is_withdrawn { WITHDRAWN } else { WITHDRAWAL_DEFEATED });
    write_beyond(clients, border).await?;
    if bed.rng.chance(0.3) {
        play_resize(operator, false).await?;
    }
    clients.check_every_epoch().await
}

/// Writes in all forms, and reads the rows back. No request has rows on both sides, since it may be refused with E0023.
async fn write_beyond(clients: &ResizeClients<'_>, border: i64) -> Checked {
    let writes = WriteForm::ALL.map(async |form| {
        clients.write(form, clients.any_router(), clients.draw_rows(&[border, border + 1])).await?;
        clients.select(clients.any_router(), RowScope { times: border..border + 2, ..RowScope::ALL }).await
    });
    try_join_all(writes).await.map(drop)
}
