//! Episodes in which an operator changes shards, nodes or readers.

use meridian_proto::v1;
use meridian_trial::call::call;
use meridian_types::{Code, Failure};

use super::clients::RegionClients;
use super::deployment::SEOUL;
use super::outages::{NetworkSplit, draw_fault};
use crate::checks::Checked;
use crate::cluster::HostFault;

pub(super) const RESIZE: &str = "resize";
pub(super) const READER_REPLACED: &str = "reader node replaced";
pub(super) const READERS_REAPPLIED: &str = "readers removed and added";

/// Changes the number of shards. London may hear of it only after the new shards have rows.
pub(super) async fn resize(clients: &RegionClients<'_>, placement: &v1::Placement) -> Checked {
    let RegionClients { bed, deployment, .. } = clients;
    let before = deployment.wait_for("placements are listed", |status| settled(status, placement)).await?;
    let shards = if before.shards == 1 { 2 } else { before.shards - 1 };
    let cut_off = bed.pick(&[Vec::new(), vec![deployment.reader_node()], deployment.london()]);
    deployment.apply(&v1::Placement { shards, ..placement.clone() }).await?;
    if cut_off.is_empty() {
        draw_fault(deployment).last_ms(bed, 100..1_500).await;
    }
    bed.sleep_ms(0..2_000).await;
    let split = NetworkSplit::begin(deployment, cut_off).await;
    let border = deployment.wait_for("the resize is published", |status| {
        Some(settled(status, placement).filter(|after| after.shards == shards)?.epochs.last()?.range?.start)
    });
    let border = border.await?;
    while bed.env.clock.wall().nanos() < border {
        bed.sleep_ms(100..200).await;
    }
    clients.wait_for_write(SEOUL).await?;
    bed.sleep_ms(500..2_000).await;
    split.end(bed).await;
    deployment.wait_for_readers(&placement.name).await?;
    bed.count(RESIZE);
    Ok(())
}

/// Returns the state of a placement, unless it is being resized.
fn settled(status: &v1::ClusterStatusReply, placement: &v1::Placement) -> Option<v1::Placement> {
    status.placements.iter().find(|listed| listed.name == placement.name && listed.resize.is_none()).cloned()
}

/// The node in London leaves or is lost, and another one must get its readers.
pub(super) async fn replace_reader_node(clients: &RegionClients<'_>, placement: &str) -> Checked {
    let RegionClients { bed, deployment, .. } = clients;
    let old = [deployment.reader_node()];
    let id = deployment.id_of(&old[0]).await?;
    let how = bed.pick(&[v1::Departure::Lost, v1::Departure::Leaves]);
    bed.act_on(&old, |machines, node| machines.allow_refusal(node, Code::Removed)).await;
    let shutdown = HostFault::PowerLoss(old.into());
    if how == v1::Departure::Lost {
        shutdown.set(bed, true).await;
    }
    deployment.add_reader_node().await?;
    let request = v1::RemoveNodesRequest { nodes: vec![id], how: how.into() };
    bed.retry("node remove", async || call(&bed.env, deployment.cluster.admin().remove_nodes(request.clone())).await)
        .await?;
    let removed = deployment.wait_for("the node is removed", |status| {
        status.nodes.iter().flat_map(|state| &state.node).all(|node| node.id != id).then_some(())
    });
    removed.await?;
    shutdown.set(bed, true).await;
    deployment.wait_for_readers(placement).await?;
    bed.count(READER_REPLACED);
    Ok(())
}

/// Takes the readers out of the placement, and puts them back once their node has dropped them.
pub(super) async fn reapply_readers(clients: &RegionClients<'_>, placement: &v1::Placement) -> Checked {
    let RegionClients { bed, deployment, .. } = clients;
    deployment.apply(&v1::Placement { readers: Vec::new(), ..placement.clone() }).await?;
    let dropped = bed.retry("readers are removed", async || {
        let replicas = deployment.replicas_on(&deployment.reader_node()).await?;
        let left = replicas.iter().find(|replica| replica.group != 0);
        left.map_or(Ok(()), |replica| Err(Failure::new(Code::NotReady, format!("{replica:?} still runs"))))
    });
    dropped.await?;
    deployment.apply(placement).await?;
    bed.sleep_ms(0..1_500).await;
    draw_fault(deployment).last_ms(bed, 100..1_500).await;
    deployment.wait_for_readers(&placement.name).await?;
    bed.count(READERS_REAPPLIED);
    Ok(())
}
