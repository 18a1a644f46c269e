//! Simulation of a cluster that spans the world, with three nodes in each of many regions. Whole regions are lost
//! while the clocks of others are wrong, and then all regions near one city.

mod clients; // writes and checked counts
mod deployment; // the regions, their distances and their placements

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::try_join_all;
use meridian_client::connect;
use meridian_client::health::ClusterHealth;
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::Violation;
use meridian_trial::call::call;
use meridian_types::NodeId;

use self::clients::CountingClient;
use self::deployment::{Region, World};
use crate::checks::{Checked, violation};
use crate::cluster::HostFault;
use crate::scenarios::testbed::{Testbed, leader_of};

const LOST_REGION: &str = "lost region";
const HOUR_NANOS: i64 = 3_600_000_000_000;
/// Largest error of a node's time, with the time that the status takes.
const TIME_ERROR_MAX: Duration = Duration::from_secs(10);

pub(crate) async fn play(bed: &Testbed, regions: usize) -> Checked {
    let world = World::start(bed, regions).await?;
    let clients = Vec::from_iter(world.databases().map(|database| CountingClient::new(&world, database)));
    let course = async {
        wait_for_progress(&clients).await?;
        tracing::info!("all clients write");
        lose_regions(&world, &clients).await?;
        tracing::info!("the lost regions are back");
        lose_continent(&world).await;
        wait_for_progress(&clients).await
    };
    tokio::select! {
        biased;
        Err(broken) = try_join_all(clients.iter().map(CountingClient::run)) => return Err(broken),
        played = course => played?,
    }
    compare_replicas(&world).await?;
    bed.events.check_no_shard_error()
}

async fn wait_for_progress(clients: &[CountingClient<'_>]) -> Checked {
    try_join_all(clients.iter().map(CountingClient::wait_for_progress)).await.map(drop)
}

/// Loses up to a tenth of the regions, but no majority of any group, so every client must go on. The first two lead
/// the catalogue and a placement. Meanwhile, the clocks of a fifth are wrong, and those of a voter of the catalogue.
async fn lose_regions(world: &World<'_>, clients: &[CountingClient<'_>]) -> Checked {
    let (bed, status) = (world.bed, world.wait_healthy().await?);
    let health = ClusterHealth::of(&status);
    let region_of = |node: NodeId| World::region_of(&status, node);
    let leaders = [0, status.shards.last().map_or(0, |shard| shard.id)].map(|group| leader_of(&status, group));
    let drawn = (0..world.regions.len() / 10).map(|_| world.draw_region());
    let mut lost = BTreeSet::new();
    for region in leaders.into_iter().flatten().map(region_of).chain(drawn) {
        let is_left = |node: &&NodeId| region_of(**node) != region && !lost.contains(&region_of(**node));
        if health.groups().iter().all(|group| 2 * group.voters.iter().filter(is_left).count() > group.voters.len()) {
            lost.insert(region);
        }
    }
    let voter = region_of(bed.pick(&Vec::from_iter(health.groups()[0].voters.iter().copied())));
    let skewed = (1..world.regions.len() / 5).map(|_| world.draw_region()).chain([voter]);
    let ahead = bed.pick(&[-HOUR_NANOS, HOUR_NANOS]);
    let mut faults = Vec::from_iter(skewed.flat_map(Region::nodes).map(|node| HostFault::WrongClock(node, ahead)));
    faults.extend(lost.into_iter().map(|region| loss_of(world, region)));
    during(bed, faults, async {
        wait_for_progress(clients).await?;
        // Until then, readings of the clocks from before are in use.
        bed.sleep_ms(10_000..15_000).await;
        check_times(world).await?;
        wait_for_progress(clients).await
    })
    .await
}

/// Loses all regions near one city. Many groups have no majority then, so only the answers are checked.
async fn lose_continent(world: &World<'_>) {
    let city = world.draw_region().city();
    let lost = world.regions.iter().filter(|region| region.city() == city);
    during(world.bed, lost.map(|region| loss_of(world, *region)).collect(), world.bed.sleep_ms(3_000..12_000)).await;
}

/// Draws how a region is lost: it has no power, or it is cut off.
fn loss_of(world: &World<'_>, region: Region) -> HostFault {
    world.bed.count(LOST_REGION);
    match world.bed.rng.chance(0.5) {
        true => HostFault::PowerLoss(region.servers()),
        false => HostFault::Partition(region.name(), world.regions.iter().copied().map(Region::name).collect()),
    }
}

/// Lets faults begin at the same instant, and end together after `work`.
async fn during<T>(bed: &Testbed, faults: Vec<HostFault>, work: impl Future<Output = T>) -> T {
    let begun = faults.clone();
    bed.act(move |machines| begun.iter().for_each(|fault| machines.begin(fault))).await;
    let outcome = work.await;
    bed.act(move |machines| machines.end_all(&faults)).await;
    outcome
}

/// Checks that each node which answers has the true time, whatever its own clock says.
async fn check_times(world: &World<'_>) -> Checked {
    let hears_most = |status: &v1::ClusterStatusReply| {
        2 * status.nodes.iter().filter(|state| state.reachable).count() > status.nodes.len()
    };
    let status = world.wait_for("most nodes answer", hears_most).await?;
    let now = world.bed.env.clock.wall().nanos();
    let is_wrong = |clock: &v1::NodeClock| Duration::from_nanos(clock.time.abs_diff(now)) > TIME_ERROR_MAX;
    match status.nodes.iter().find(|state| state.clock.as_ref().is_some_and(is_wrong)) {
        Some(state) => Err(violation(format!("at {now}, {:?} goes by {:?}", state.node, state.clock))),
        None => Ok(()),
    }
}

/// Checks that the cluster is healthy again, and that the replicas of each shard have equal content.
async fn compare_replicas(world: &World<'_>) -> Checked {
    let (bed, status) = (world.bed, world.wait_healthy().await?);
    let asked = status.shards.iter().map(async |shard| {
        let hashed = bed.retry("a checksum", async || {
            let address = &World::node(&status, NodeId(bed.pick(&shard.replicas).node)).data_address;
            let mut node = AdminClient::new(connect(&bed.env, address));
            call(&bed.env, node.checksum(v1::ChecksumRequest { shard: shard.id })).await
        });
        hashed.await.map(|reply| (shard, reply.index))
    });
    let asked = try_join_all(asked).await?;
    let hashes_of = |status: &v1::ClusterStatusReply, shard: u32, index: u64| {
        let replicas = status.nodes.iter().flat_map(|node| &node.groups);
        let done = replicas.filter(|replica| replica.group == shard && replica.checksum_index == index);
        Vec::from_iter(done.map(|replica| replica.checksum))
    };
    let are_hashed = |status: &v1::ClusterStatusReply| {
        asked.iter().zip(&status.shards).all(|((before, index), shard)| {
            // A replica that has moved meanwhile has no hash.
            let kept = shard.replicas.iter().filter(|replica| before.replicas.contains(replica));
            hashes_of(status, shard.id, *index).len() >= kept.count()
        })
    };
    let hashed = world.wait_for("all replicas have a hash", are_hashed).await?;
    for (shard, index) in asked {
        let hashes = hashes_of(&hashed, shard.id, index);
        if hashes.iter().any(|hash| *hash != hashes[0]) {
            return Err(Violation::Diverged { shard: shard.id, index, hashes }.into());
        }
    }
    Ok(())
}
