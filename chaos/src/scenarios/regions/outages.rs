//! Episodes of faults. Each begins while London answers locally, and repairs what it has broken.

use std::time::Duration;

use futures::future::{join_all, try_join_all};
use meridian_types::Code;

use super::clients::{ClientSession, HOUR_NANOS, RegionClients, USUAL_STALENESS};
use super::deployment::{Deployment, LONDON, SEOUL, set_distances};
use super::rows::MarkerQuery;
use crate::checks::{Checked, violation};
use crate::cluster::HostFault;
use crate::scenarios::testbed::{Testbed, must_succeed};

pub(super) const ANSWER_WHILE_CUT_OFF: &str = "answer while cut off";
pub(super) const SLOW_OCEAN: &str = "slow link to the reader";
pub(super) const WRITE_WITHOUT_READERS: &str = "write without readers";
pub(super) const DEPOSED_BESIDE_READER: &str = "deposed leader beside a reader";
pub(super) const RESTART_WHILE_CUT_OFF: &str = "restart while cut off";

const CUT_OFF_BOUND: Duration = Duration::from_secs(4);
/// Time that a query within London may take.
const LOCAL_QUERY_MAX: Duration = Duration::from_millis(400);

/// The faults that separate some hosts from all others.
pub(super) struct NetworkSplit(Vec<HostFault>);

impl NetworkSplit {
    /// Messages are lost, or they arrive when the split ends.
    pub(super) async fn begin(deployment: &Deployment<'_>, side: Vec<String>) -> Self {
        let bed = deployment.cluster.bed;
        let others = Vec::from_iter(deployment.servers().into_iter().filter(|host| !side.contains(host)));
        let kind = if bed.rng.chance(0.5) { HostFault::Partition } else { HostFault::Pause };
        let faults = Vec::from_iter(side.into_iter().map(|host| kind(host, others.clone())));
        join_all(faults.iter().map(|fault| fault.set(bed, true))).await;
        Self(faults)
    }

    pub(super) async fn end(self, bed: &Testbed) {
        join_all(self.0.iter().map(|fault| fault.set(bed, false))).await;
    }
}

/// London must answer every query until the bound runs out, and none afterwards, whatever its wall clocks say.
pub(super) async fn cut_off_london(clients: &RegionClients<'_>) -> Checked {
    let RegionClients { bed, deployment, .. } = clients;
    let split = NetworkSplit::begin(deployment, deployment.london()).await;
    let cut = clients.now();
    set_clocks(bed, &deployment.london(), bed.pick(&[-HOUR_NANOS, 0, HOUR_NANOS])).await;
    while clients.now() + LOCAL_QUERY_MAX < cut + CUT_OFF_BOUND - USUAL_STALENESS {
        let query = bed.pick(&MarkerQuery::ALL);
        let outcome = clients.read_in_london(query, Some(CUT_OFF_BOUND)).await?;
        must_succeed(&format!("{query:?} within its bound, while London is cut off"), outcome)?;
        bed.count(ANSWER_WHILE_CUT_OFF);
        bed.sleep_ms(50..300).await;
    }
    let refusals = (0..3).map(async |_| {
        let query = bed.pick(&MarkerQuery::ALL);
        match clients.read_in_london(query, Some(clients.now() - cut)).await? {
            Err(failure) if failure.code == Code::TooStale => Ok(()),
            other => Err(violation(format!("{query:?} beyond its bound, while London is cut off, gives {other:?}"))),
        }
    });
    tokio::try_join!(try_join_all(refusals), clients.wait_for_write(SEOUL))?;
    let outcome = clients.read_in_london(bed.pick(&MarkerQuery::ALL), Some(Duration::from_mins(5))).await?;
    must_succeed("a query with a longer bound, while London is cut off", outcome)?;
    set_clocks(bed, &deployment.london(), 0).await;
    split.end(bed).await;
    Ok(())
}

/// Slows the links to the reader, so that writes are acknowledged while a read index is on its way.
pub(super) async fn slow_down_ocean(clients: &RegionClients<'_>) -> Checked {
    let RegionClients { bed, deployment, .. } = clients;
    let reader = deployment.reader_node();
    let latency = Duration::from_millis(250 + bed.rng.below(200));
    bed.act_on(&deployment.cluster.nodes, move |machines, voter| machines.fix_latency(voter, &reader, latency)).await;
    for _ in 0..25 {
        let outcome = clients.read_in_london(MarkerQuery::SelectField, Some(Duration::from_mins(1))).await?;
        must_succeed("a query beside a reader with slow links", outcome)?;
        bed.sleep_ms(50..200).await;
    }
    set_distances(bed, deployment.servers()).await;
    bed.count(SLOW_OCEAN);
    Ok(())
}

/// Every write must succeed without the readers. Two of three voters must still be a quorum.
pub(super) async fn lose_readers(clients: &RegionClients<'_>) -> Checked {
    let RegionClients { bed, deployment, .. } = clients;
    deployment.cluster.wait_healthy().await?;
    let node = deployment.reader_node();
    let loss = bed.pick(&[HostFault::PowerLoss(vec![node.clone()]), HostFault::Pause(node, deployment.servers())]);
    loss.set(bed, true).await;
    for _ in 0..8 {
        must_succeed("a write without readers", clients.write(SEOUL, &mut ClientSession::default()).await?)?;
        bed.count(WRITE_WITHOUT_READERS);
        bed.sleep_ms(0..300).await;
    }
    let voter_loss = HostFault::PowerLoss(vec![bed.pick(&deployment.cluster.nodes)]);
    voter_loss.set(bed, true).await;
    let read = clients.repeat("London reads from voters", async || {
        clients.read_in_london(MarkerQuery::ROWS, Some(CUT_OFF_BOUND)).await
    });
    tokio::try_join!(clients.wait_for_write(SEOUL), clients.wait_for_write(LONDON), read)?;
    tokio::join!(voter_loss.set(bed, false), loss.set(bed, false));
    Ok(())
}

/// Cuts off a leader together with London. Its reader keeps following it, while the other voters elect another.
pub(super) async fn depose_beside_reader(clients: &RegionClients<'_>, placement: &str) -> Checked {
    let RegionClients { bed, deployment, .. } = clients;
    // A query of all shards can succeed on the wrong side only if that has all leaders.
    let leader = bed.pick(&deployment.cluster.nodes);
    let (id, shards) = tokio::try_join!(deployment.id_of(&leader), deployment.wait_for_readers(placement))?;
    join_all(shards.iter().map(|shard| deployment.cluster.transfer_leader(*shard, id))).await;
    bed.sleep_ms(300..800).await;
    let split = NetworkSplit::begin(deployment, [deployment.london(), vec![leader]].concat()).await;
    // These overlap, because each may wait for its timeout.
    let probes = (0..6).map(async |_| {
        bed.sleep_ms(0..2_000).await;
        clients.wait_for_write(SEOUL).await?;
        clients.read_in_london(MarkerQuery::SelectField, bed.pick(&[None, Some(USUAL_STALENESS)])).await
    });
    try_join_all(probes).await?;
    bed.count(DEPOSED_BESIDE_READER);
    split.end(bed).await;
    Ok(())
}

/// A reader that restarts may have lost entries, so it must not answer before it has heard from a leader.
pub(super) async fn restart_while_cut_off(clients: &RegionClients<'_>) -> Checked {
    let RegionClients { bed, deployment, .. } = clients;
    let split = NetworkSplit::begin(deployment, deployment.london()).await;
    HostFault::PowerLoss(vec![deployment.reader_node()]).last_ms(bed, 10..500).await;
    bed.sleep_ms(0..1_000).await;
    if let Ok(staleness) = clients.read_in_london(MarkerQuery::SelectField, Some(Duration::from_mins(5))).await? {
        return Err(violation(format!("a reader has restarted alone, and claims a staleness of {staleness:?}")));
    }
    bed.count(RESTART_WHILE_CUT_OFF);
    split.end(bed).await;
    Ok(())
}

/// Lets a few faults overlap, while the wall clock of a node is wrong.
pub(super) async fn random_faults(clients: &RegionClients<'_>) -> Checked {
    let RegionClients { bed, deployment, .. } = clients;
    let skewed = [bed.pick(&[deployment.reader_node(), bed.pick(&deployment.cluster.nodes)])];
    set_clocks(bed, &skewed, bed.pick(&[-HOUR_NANOS, -3_000_000_000, 3_000_000_000])).await;
    let faults = (0..3).map(async |_| {
        bed.sleep_ms(0..3_000).await;
        draw_fault(deployment).last_ms(bed, 100..2_500).await;
    });
    join_all(faults).await;
    set_clocks(bed, &skewed, 0).await;
    clients.wait_for_write(LONDON).await
}

pub(super) fn draw_fault(deployment: &Deployment<'_>) -> HostFault {
    let bed = deployment.cluster.bed;
    let voters = &deployment.cluster.nodes;
    let servers = deployment.servers();
    let node = bed.pick(&[deployment.reader_node(), bed.pick(voters)]);
    match bed.rng.below(10) {
        0 => HostFault::PowerLoss(voters.clone()),
        1 => HostFault::PowerLoss(vec![bed.pick(&deployment.cluster.routers)]),
        2 => HostFault::PowerLoss(vec![node]),
        3 => HostFault::TornSync(vec![node], bed.rng.below(5)),
        4 => HostFault::Partition(node, voters.clone()),
        5 => HostFault::Partition(bed.pick(&servers), servers.into_iter().filter(|_| bed.rng.chance(0.5)).collect()),
        6 | 7 => HostFault::Pause(node, voters.clone()),
        _ => HostFault::Pause(bed.pick(&servers), servers),
    }
}

async fn set_clocks(bed: &Testbed, hosts: &[String], ahead_nanos: i64) {
    bed.act_on(hosts, move |machines, host| machines.set_clock(host, ahead_nanos)).await;
}
