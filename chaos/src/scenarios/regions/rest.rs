//! Checks of a cluster whose faults and writes are over.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::try_join_all;
use meridian_client::connect;
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::Violation;
use meridian_trial::call::call;
use meridian_types::{Code, Failure};

use super::clients::{Attempted, RegionClients};
use super::deployment::Deployment;
use super::rows::MarkerQuery;
use crate::checks::{Checked, violation};
use crate::scenarios::testbed::{is_transient, must_succeed};

pub(super) const ASLEEP: &str = "asleep under local reads";

/// Only a quiet leader waits this long between two heartbeats.
const QUIET_MS: u64 = 400;

pub(super) async fn check(clients: &RegionClients<'_>, placement: &str) -> Checked {
    let RegionClients { bed, deployment, .. } = clients;
    let shards = deployment.wait_for_readers(placement).await?;
    refuse_reader_as_leader(deployment, bed.pick(&shards)).await?;
    clients.repeat("all rows are read", async || clients.read_in_london(MarkerQuery::SelectAll, None).await).await?;
    clients.repeat("local reads leave groups asleep", async || read_while_asleep(clients, &shards).await).await?;
    bed.count(ASLEEP);
    try_join_all(shards.iter().map(|shard| compare_with_reader(deployment, *shard))).await?;
    bed.events.check_no_shard_error()
}

async fn refuse_reader_as_leader(deployment: &Deployment<'_>, shard: u32) -> Checked {
    let cluster = &deployment.cluster;
    let request = v1::TransferShardLeaderRequest { shard, to_node: deployment.id_of(&deployment.reader_node()).await? };
    match call(&cluster.bed.env, cluster.admin().transfer_leader(request)).await {
        Err(failure) if !is_transient(&failure) => Ok(()),
        other => Err(violation(format!("a transfer of s{shard} to its reader gives {other:?}"))),
    }
}

/// Runs each query in London, over several refreshes. No log may grow meanwhile, and leaders must be quiet.
async fn read_while_asleep(clients: &RegionClients<'_>, shards: &[u32]) -> Attempted {
    let RegionClients { bed, deployment, .. } = clients;
    let mut log_ends = BTreeSet::new();
    let mut silence_ms = BTreeMap::<u32, Option<u64>>::new();
    for query in MarkerQuery::ALL {
        if let Err(failure) = clients.read_locally(query).await? {
            return Ok(Err(failure));
        }
        for node in &deployment.cluster.nodes {
            let replicas = must_succeed("node status", deployment.replicas_on(node).await)?;
            for replica in replicas.iter().filter(|replica| shards.contains(&replica.group)) {
                log_ends.insert((replica.group, replica.last_index));
                let longest = silence_ms.entry(replica.group).or_default();
                *longest = replica.majority_ms.max(*longest);
            }
        }
        bed.sleep_ms(50..200).await;
    }
    if log_ends.len() == shards.len() && silence_ms.values().all(|longest| *longest > Some(QUIET_MS)) {
        return Ok(Ok(()));
    }
    Ok(Err(Failure::new(Code::NotReady, format!("logs end at {log_ends:?}, and leaders pause for {silence_ms:?} ms"))))
}

/// Checks that the voters and the reader of a shard have equal hashes at one entry.
async fn compare_with_reader(deployment: &Deployment<'_>, shard: u32) -> Checked {
    let bed = deployment.cluster.bed;
    let addresses = deployment.cluster.addresses();
    let hashed = bed.retry("a checksum", async || {
        let mut node = AdminClient::new(connect(&bed.env, &bed.pick(&addresses)));
        call(&bed.env, node.checksum(v1::ChecksumRequest { shard })).await
    });
    let index = hashed.await?.index;
    let hashes = deployment.wait_for("all replicas have a hash", |status| {
        let replicas = status.nodes.iter().flat_map(|node| &node.groups);
        let done = replicas.filter(|replica| replica.group == shard && replica.checksum_index == index);
        Some(Vec::from_iter(done.map(|replica| replica.checksum))).filter(|hashes| hashes.len() > addresses.len())
    });
    let hashes = hashes.await?;
    if hashes.iter().all(|hash| *hash == hashes[0]) {
        Ok(())
    } else {
        Err(Violation::Diverged { shard, index, hashes }.into())
    }
}
