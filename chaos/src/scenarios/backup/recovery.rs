//! Both recoveries from a lost majority: `cluster recover` for shards, and a backup from the survivors for the
//! catalogue. Each must keep what the best survivor had, whatever fails meanwhile.

use std::collections::BTreeSet;

use meridian_backup::{BackupSource, Step, create, recover};
use meridian_client::connect;
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::call::call;
use meridian_types::{ClusterVersion, Code, Failure, Kind, NodeId, ShardId};

use super::clients::{Workload, expect_contents, read_all};
use super::commands::CommandRun;
use super::create::verify_all;
use super::history::{DROPPED, LogPositions};
use super::loss::{self, LostMajority};
use super::restore;
use crate::checks::{Checked, violation};
use crate::cluster::{HostFault, SimCluster};
use crate::scenarios::testbed::{ClusterPlan, TestCluster, Testbed, must_succeed};

pub(crate) async fn play(bed: &Testbed) -> Checked {
    let replication = bed.pick(&[1, 3, 3, 3, 3, 5, 5]);
    let nodes = (replication + bed.pick(&[0, 1, 2, 2, 3])).clamp(3, 7);
    let cluster =
        TestCluster::start(bed, "source", ClusterPlan::draw(bed, nodes, replication, ClusterVersion::NEWEST)).await?;
    let load = Workload::begin(&cluster).await?;
    let victims = loss::draw_victims(&cluster, LostMajority::Shard).await?;
    if victims.is_empty() || bed.rng.chance(0.2) {
        return restore_from_survivors(cluster, &load, replication).await;
    }
    let hosts: Vec<_> = victims.values().cloned().collect();
    recover_in_place(cluster, &load, &victims.into_keys().collect(), &hosts).await
}

async fn recover_in_place(
    mut cluster: TestCluster<'_>,
    load: &Workload,
    lost: &BTreeSet<NodeId>,
    hosts: &[String],
) -> Checked {
    let bed = cluster.bed;
    if !recover(&CommandRun::new(&cluster).session, lost, false).await.is_err_and(|failure| failure.kind() == Kind::Fix)
    {
        return Err(violation(format!("cluster recover is not refused while {lost:?} answer")));
    }
    let dropped_id = cluster.databases().await?[DROPPED];
    let kept = loss::strike(&mut cluster, load, hosts, LostMajority::Shard).await?;
    check_plan(&cluster, lost, &kept).await?;
    recover_under_faults(&cluster, lost).await?;
    let contents = read_all(&cluster).await?;
    load.history.borrow().check_survivors(&contents, &kept).map_err(violation)?;

    // Together, the lost nodes still are a majority of the old group.
    expect_refusal(bed, hosts, Code::Removed).await?;
    let spares: Vec<_> = (1..=hosts.len()).map(|number| format!("spare-{number}")).collect();
    cluster.start_nodes(&spares, ClusterVersion::NEWEST).await;
    cluster.nodes.extend(spares);
    cluster.wait_healthy().await?;
    expect_contents(&cluster, &contents, "with all replicas").await?;
    if contents[DROPPED].is_none() {
        bed.retry("a dropped database", async || expect_no_series(&cluster, dropped_id).await).await?;
    }
    load.check_later_changes(&cluster, contents).await
}

/// Checks that a dry run names each shard without survivors.
async fn check_plan(cluster: &TestCluster<'_>, lost: &BTreeSet<NodeId>, kept: &LogPositions) -> Checked {
    let bed = cluster.bed;
    let plan = must_succeed("a dry run", recover(&CommandRun::new(cluster).session, lost, true).await)?;
    let status = bed.retry("cluster status", async || cluster.status(1).await).await?;
    for shard in status.shards.iter().filter(|shard| !kept.contains_key(&shard.id)) {
        if !plan.emptied.contains(&ShardId(shard.id)) {
            return Err(violation(format!("s{} has no survivor, and only {:?} are named", shard.id, plan.emptied)));
        }
    }
    for shard in status.shards.iter().filter(|shard| plan.shards.contains(&ShardId(shard.id))) {
        bed.count(match shard.replicas.iter().filter(|replica| !lost.contains(&NodeId(replica.node))).count() {
            0 => "shard without survivors",
            1 => "shard with one survivor",
            _ => "shard with several survivors",
        });
    }
    Ok(())
}

/// The nodes take most steps by themselves. So they lose power at drawn syncs, besides faults at the command's steps.
async fn recover_under_faults(cluster: &TestCluster<'_>, lost: &BTreeSet<NodeId>) -> Checked {
    let bed = cluster.bed;
    if bed.rng.chance(0.85) {
        let run = CommandRun::new(cluster);
        let outages = async {
            run.reaches(Step::AwaitShards).await;
            for _ in 0..bed.rng.below(4) {
                let nodes = cluster.nodes.iter().filter(|_| bed.rng.chance(0.6)).cloned().collect();
                HostFault::TornSync(nodes, bed.rng.below(30)).last_ms(bed, 300..1_500).await;
            }
        };
        let command = async {
            match recover(&run.session, lost, false).await {
                // The command refuses to go on while a survivor is silent.
                Err(failure) if failure.kind() == Kind::Fix => Ok(()),
                outcome => outcome.map(drop),
            }
        };
        tokio::join!(run.disturb(&[Step::RemoveNodes, Step::AwaitShards], command), outages).0?;
        wait_for_survivors(cluster).await?;
    }
    bed.count("recovery in place");
    must_succeed("a recovery without faults", recover(&CommandRun::new(cluster).session, lost, false).await).map(drop)
}

async fn restore_from_survivors(mut cluster: TestCluster<'_>, load: &Workload, replication: u32) -> Checked {
    let bed = cluster.bed;
    let hosts: Vec<_> = loss::draw_victims(&cluster, LostMajority::Catalogue).await?.into_values().collect();
    let kept = loss::strike(&mut cluster, load, &hosts, LostMajority::Catalogue).await?;
    for _ in 0..bed.rng.below(3) {
        let run = CommandRun::new(&cluster);
        let steps = [Step::Pin, Step::CopyTails, Step::CopyFiles, Step::WriteIndex];
        run.disturb(&steps, create(&run.session, &run.archive, BackupSource::Survivors)).await?;
        wait_for_survivors(&cluster).await?;
    }
    if bed.rng.chance(0.3) {
        HostFault::PowerLoss(cluster.servers()).last_ms(bed, 0..100).await;
        wait_for_survivors(&cluster).await?;
    }
    let run = CommandRun::new(&cluster);
    let index =
        must_succeed("a backup from survivors", create(&run.session, &run.archive, BackupSource::Survivors).await)?;
    bed.count("backup from survivors");
    if !verify_all(bed).await?.iter().all(|backup| backup.is_from_survivors) {
        return Err(violation("a backup from survivors is not marked as one".into()));
    }
    bed.act_on(&cluster.servers(), SimCluster::crash).await;

    let target = restore::start_target(bed, bed.pick(&[1, replication.max(3)]), replication).await?;
    let contents = restore::everything(&target, &index.id).await?;
    load.history.borrow().check_survivors(&contents, &kept).map_err(violation)?;
    let join = target.addresses();
    bed.act_on(&hosts, move |machines, node| machines.node_config(node).join.clone_from(&join)).await;
    expect_refusal(bed, &hosts, Code::WrongCluster).await?;
    load.check_later_changes(&target, contents).await
}

/// Waits until the router of the commands reaches all survivors.
async fn wait_for_survivors(cluster: &TestCluster<'_>) -> Checked {
    let waiting = cluster.bed.retry("cluster status", async || {
        match cluster.status(0).await?.nodes.iter().filter(|node| node.reachable).count() {
            count if count == cluster.nodes.len() => Ok(()),
            count => Err(Failure::new(Code::Unreachable, format!("only {count} survivors answer"))),
        }
    });
    waiting.await
}

/// Starts lost nodes with their old disks. Each must end with this code.
async fn expect_refusal(bed: &Testbed, hosts: &[String], code: Code) -> Checked {
    bed.act_on(hosts, move |machines, node| machines.allow_refusal(node, code)).await;
    bed.act_on(hosts, SimCluster::restart).await;
    for host in hosts {
        bed.retry("a lost node returns", async || {
            let name = host.clone();
            let is_refused = bed.act(move |machines| machines.was_refused(&name)).await;
            if is_refused { Ok(()) } else { Err(Failure::new(Code::NotReady, format!("{host} is not refused"))) }
        })
        .await?;
    }
    bed.act_on(hosts, SimCluster::crash).await;
    Ok(())
}

/// Fails while any replica has series of a database. No query shows those of a dropped one.
async fn expect_no_series(cluster: &TestCluster<'_>, database: u32) -> Result<(), Failure> {
    let env = &cluster.bed.env;
    for address in cluster.addresses() {
        let request = v1::CountSeriesRequest { databases: vec![database] };
        let counts = call(env, AdminClient::new(connect(env, &address)).count_series(request)).await?.counts;
        if !counts.is_empty() {
            return Err(Failure::new(Code::NotReady, format!("{address} still has {counts:?}")));
        }
    }
    Ok(())
}
