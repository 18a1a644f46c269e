//! A replica with damaged files is detected at the start, and leaves service while its node stays. It is rebuilt from
//! its own log, or replaced from its peers.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use meridian_client::Cluster;
use meridian_env::{Env, Open, real};
use meridian_node::{Config, StorageSettings};
use meridian_proto::v1;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::nodes::{PATIENCE, Running, anywhere, config, init, start, status, three, until};
use crate::{count, write};

/// Changes the last byte of a file, or changes it back.
fn flip(env: &meridian_env::Env, path: &Path) {
    let file = env.disk.open(path, Open::Write).expect("it opens");
    let last = file.len().expect("a length") - 1;
    let mut byte = [0];
    file.read_exact_at(&mut byte, last).expect("it reads");
    file.write_at(&[byte[0] ^ 1], last).expect("it is damaged");
}

/// Returns the block files below a node's directory.
fn blocks(env: &meridian_env::Env, dir: &Path) -> Vec<PathBuf> {
    let shards = env.disk.list(&dir.join("shards")).expect("it has shards");
    let in_shard = |shard: &String| {
        let dir = dir.join("shards").join(shard).join("blocks");
        let names = env.disk.list(&dir).unwrap_or_default();
        names.into_iter().filter(|name| name.ends_with(".block")).map(|name| dir.join(name)).collect::<Vec<_>>()
    };
    shards.iter().flat_map(in_shard).collect()
}

/// Returns the settings of a node that flushes at once, and then keeps no entries in its log.
fn purging(config: Config) -> Config {
    let storage = StorageSettings { flush_after: Duration::from_millis(100), log_keep_bytes: 0, ..config.storage };
    Config { storage, ..config }
}

/// Waits until the logs of the shards on a node no longer have all entries.
async fn until_purged(env: &Env, http: &str) {
    let end = env.clock.now() + PATIENCE;
    let request = format!("GET /metrics HTTP/1.1\r\nhost: {http}\r\nconnection: close\r\n\r\n");
    let is_purged = |page: &str, group: &str| {
        let name = format!("meridian_group_purged_index{{group=\"{group}\"}} ");
        page.lines().any(|line| line.strip_prefix(&name).is_some_and(|index| index != "0"))
    };
    loop {
        let (mut connection, mut page) = (env.net.connect(http).await.expect("it listens"), String::new());
        connection.write_all(request.as_bytes()).await.expect("it is asked");
        connection.read_to_string(&mut page).await.expect("it answers");
        if ["s1", "s2"].iter().all(|group| is_purged(&page, group)) {
            return;
        }
        assert!(env.clock.now() < end, "nothing is purged: {page}");
        env.clock.sleep(Duration::from_millis(50)).await;
    }
}

/// Waits until both shards have committed a membership of three voters. A new replica votes before that, while the
/// old voters still need a majority of their own.
async fn until_three_vote(env: &Env, nodes: &[Running]) {
    let end = env.clock.now() + PATIENCE;
    let is_settled = |group: &&v1::GroupState| {
        group.group != 0 && group.members.len() == 3 && group.members.iter().all(|member| member.votes)
    };
    let mut settled = BTreeSet::new();
    while settled.len() < 2 {
        for node in nodes {
            settled.extend(status(env, &node.at.data).await.groups.iter().filter(is_settled).map(|group| group.group));
        }
        assert!(env.clock.now() < end, "only the shards {settled:?} have three voters");
        env.clock.sleep(Duration::from_millis(20)).await;
    }
}

/// A cluster of one copy gets everything back this way, too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_replica_rebuilds_its_files_from_its_log() {
    let env = real::env().expect("threads start");
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(&env, config(dir.path(), anywhere(), "r1", &[])).await;
    init(&env, &node.at.data, 1, 2).await.expect("the cluster begins");
    until(&env, &node.at.data, |status| status.groups.len() == 3).await;
    let at = node.at.clone();
    let cluster = Cluster::connect(&env, vec![at.data.clone()]);
    write(&env, &cluster).await;
    node.stop().await;
    let damaged = blocks(&env, dir.path());
    assert!(!damaged.is_empty(), "a clean stop flushes");
    damaged.iter().for_each(|path| flip(&env, path));
    let node = start(&env, config(dir.path(), at.clone(), "r1", &[])).await;
    let leads = |group: &v1::GroupState| group.role == "leader";
    until(&env, &at.data, |status| status.groups.len() == 3 && status.groups.iter().all(leads)).await;
    assert_eq!(count(&env, &cluster).await, 20);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_replica_is_replaced_from_its_peers() {
    let env = real::env().expect("threads start");
    let dir = tempfile::tempdir().expect("a directory");
    let mut nodes = three(&env, dir.path()).await;
    let cluster = Cluster::connect(&env, nodes.iter().map(|node| node.at.data.clone()).collect());
    let (at, home) = (nodes[1].at.clone(), dir.path().join("2"));
    nodes.remove(1).stop().await;
    nodes.insert(1, start(&env, purging(config(&home, at.clone(), "r2", &[]))).await);
    write(&env, &cluster).await;
    let before = until(&env, &at.data, |s| s.groups.len() == 3).await;
    until_purged(&env, &at.http).await;
    nodes.remove(1).stop().await;
    let damaged = blocks(&env, &home);
    assert!(!damaged.is_empty(), "a clean stop flushes");
    // One shard also loses its manifest, which alone says to which replica the files belong.
    let manifest = home.join("shards").join("s1").join("MANIFEST");
    for path in damaged.iter().chain([&manifest]) {
        flip(&env, path);
    }
    nodes.push(start(&env, config(&home, at.clone(), "r2", &[])).await);
    let replica = |s: &v1::NodeStatusReply, group: u32| s.groups.iter().find(|g| g.group == group).map(|g| g.replica);
    let back = until(&env, &at.data, |s| {
        let replaced = |group: &v1::GroupState| {
            // One new replica may be handed the lead before the other has caught up.
            let votes = ["follower", "leader"].contains(&&*group.role);
            group.group == 0 || (replica(&before, group.group) != Some(group.replica) && votes)
        };
        s.groups.len() == 3 && s.groups.iter().all(replaced)
    });
    back.await;
    until_three_vote(&env, &nodes).await;
    // Only two nodes are left. They have a majority only if the new replicas vote.
    nodes.remove(0).stop().await;
    assert_eq!(count(&env, &cluster).await, 20, "every point is there, from the new replica and one old one");
    for node in nodes {
        node.stop().await;
    }
}

/// A replica that has lost data must not vote, even if the disk works again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_replica_stays_out_of_service_over_a_restart() {
    let env = real::env().expect("threads start");
    let dir = tempfile::tempdir().expect("a directory");
    let node = start(&env, purging(config(dir.path(), anywhere(), "r1", &[]))).await;
    init(&env, &node.at.data, 1, 2).await.expect("the cluster begins");
    until(&env, &node.at.data, |status| status.groups.len() == 3).await;
    let at = node.at.clone();
    write(&env, &Cluster::connect(&env, vec![at.data.clone()])).await;
    until_purged(&env, &at.http).await;
    node.stop().await;
    let damaged = blocks(&env, dir.path());
    damaged.iter().for_each(|path| flip(&env, path));
    let is_out = |status: &v1::NodeStatusReply| {
        let shards = status.groups.iter().filter(|group| group.group != 0);
        shards.clone().count() == 2 && shards.clone().all(|group| group.role == "damaged")
    };
    let remembered =
        |shard: &str| env.disk.list(&dir.path().join("shards")).is_ok_and(|all| all.iter().any(|n| n == shard));
    let node = start(&env, config(dir.path(), at.clone(), "r1", &[])).await;
    until(&env, &at.data, |status| is_out(status) && ["s1.damaged", "s2.damaged"].map(remembered) == [true, true])
        .await;
    node.stop().await;
    damaged.iter().for_each(|path| flip(&env, path));
    let node = start(&env, config(dir.path(), at.clone(), "r1", &[])).await;
    until(&env, &at.data, is_out).await;
    node.stop().await;
}
