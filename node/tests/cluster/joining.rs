//! Nodes join a cluster and come back to it, or are refused.

use std::path::Path;
use std::time::Duration;

use meridian_client::Cluster;
use meridian_env::{Env, real};
use meridian_node::Addresses;
use meridian_proto::{PROTOCOL_VERSION, failure_of, v1};
use meridian_types::{ClusterVersion, Code, Failure};

use crate::nodes::{PATIENCE, Running, admin, anywhere, config, init, not_started, start, status, three, until};

fn env() -> Env {
    real::env().expect("the real world")
}

fn dir() -> tempfile::TempDir {
    tempfile::tempdir().expect("a directory")
}

async fn alone(env: &Env, dir: &Path) -> Running {
    let node = start(env, config(dir, anywhere(), "a", &[])).await;
    init(env, &node.at.data, 1, 1).await.expect("it begins");
    until(env, &node.at.data, |s| s.formation.as_ref().is_some_and(|f| f.formed)).await;
    node
}

#[tokio::test]
async fn until_it_belongs_to_a_cluster_a_node_says_what_to_type() {
    let (env, dir) = (env(), dir());
    let node = start(&env, config(dir.path(), anywhere(), "a", &[])).await;
    let at = &node.at.data;
    let answer = status(&env, at).await;
    assert_eq!((answer.phase(), answer.node, answer.cluster.as_str()), (v1::Phase::NotInitialised, 0, ""));
    let asked = admin(&env, at).list_databases(v1::ListDatabasesRequest {}).await;
    let failure = failure_of(&asked.expect_err("there is no catalogue"), true);
    assert_eq!(failure.code, Code::NotReady);
    assert!(failure.message.contains(&format!("meridian cluster init --server {at} --nodes N")), "{failure}");
    for (nodes, shards) in [(0, 1), (1, 0), (1, 5_000)] {
        assert_eq!(init(&env, at, nodes, shards).await.expect_err("nonsense").code, Code::OverLimit);
    }
    assert_eq!(status(&env, at).await.phase(), v1::Phase::NotInitialised, "it still waits");
    node.stop().await;
}

#[tokio::test]
async fn a_node_that_is_alone_may_name_itself_and_comes_back() {
    let (env, dir) = (env(), dir());
    let first = start(&env, config(dir.path(), anywhere(), "a", &[])).await;
    let at = first.at.clone();
    first.stop().await;
    let other_name = at.data.replace("127.0.0.1", "localhost");
    let own = || config(dir.path(), at.clone(), "a", &[&at.data, &other_name]);
    let node = start(&env, own()).await;
    let begun = init(&env, &at.data, 1, 2).await.expect("it begins");
    assert_eq!(begun.node, 1);
    until(&env, &at.data, |s| s.groups.len() == 3 && s.waits_for.is_empty()).await;
    node.stop().await;
    let node = start(&env, own()).await;
    let back = until(&env, &at.data, |s| s.groups.len() == 3 && s.waits_for.is_empty()).await;
    assert_eq!((back.node, back.cluster), (1, begun.cluster));
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_begins_once() {
    let (env, dir) = (env(), dir());
    let first = alone(&env, &dir.path().join("1")).await;
    let again = init(&env, &first.at.data, 1, 1).await.expect_err("it is begun");
    assert_eq!(again.code, Code::ClusterExists);
    assert!(again.message.contains("is n1 of cluster"), "{again}");
    // A second node that has not joined yet. It can reach the first one, but the first cannot reach it.
    let mut stray = config(&dir.path().join("2"), anywhere(), "b", &[&first.at.data]);
    stray.advertise.raft = "127.0.0.1:1".into();
    let second = start(&env, stray).await;
    let waits = until(&env, &second.at.data, |s| s.waits_for.contains("Raft address")).await;
    assert!(waits.waits_for.contains("cannot reach the joining node at 127.0.0.1:1"), "{}", waits.waits_for);
    let elsewhere = init(&env, &second.at.data, 1, 1).await.expect_err("there is one");
    assert_eq!(elsewhere.code, Code::ClusterExists);
    assert!(elsewhere.message.contains("n1 of cluster"), "{elsewhere}");
    second.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn addresses_that_nobody_can_call_are_refused_at_the_start() {
    let (env, dir) = (env(), dir());
    for (address, says) in
        [(":7172", "names no host"), ("0.0.0.0:7172", "a wildcard address"), ("n1", "is not HOST:PORT")]
    {
        let mut config = config(dir.path(), anywhere(), "a", &[]);
        config.advertise.data = address.into();
        let failure = not_started(&env, config).await;
        assert_eq!(failure.code, Code::BadRequest);
        assert!(failure.message.contains(says), "{failure}");
    }
    // The address exists but belongs to another node. Loopback addresses inside containers are an example.
    let first = alone(&env, &dir.path().join("1")).await;
    let mut config = config(&dir.path().join("2"), anywhere(), "b", &[&first.at.data]);
    config.advertise.data = first.at.data.replace("127.0.0.1", "localhost");
    let failure = start(&env, config).await.refused(&env).await;
    assert_eq!(failure.code, Code::BadRequest);
    assert!(failure.message.contains("n1 finds n1: set --advertise"), "{failure}");
    first.stop().await;
}

/// The name of a container may be in DNS only after it has started.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_waits_until_its_own_name_is_known() {
    let (env, dir) = (env(), dir());
    let mut config = config(dir.path(), anywhere(), "a", &[]);
    config.advertise.data = "no.such.host.invalid:7172".into();
    let node = start(&env, config).await;
    until(&env, &node.at.data, |status| status.waits_for.contains("cannot be resolved")).await;
    let refused = init(&env, &node.at.data, 1, 1).await.expect_err("nobody would find it");
    assert_eq!(refused.code, Code::Unreachable, "{refused}");
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_script_begins_a_cluster_only_once_all_nodes_have_none() {
    let (env, dir) = (env(), dir());
    let request = v1::InitClusterRequest { nodes: 2, shards: 1, replication: 0, if_absent: true };
    let ask = async |at: &str| -> Result<v1::InitClusterReply, Failure> {
        let reply = admin(&env, at).init_cluster(request).await;
        reply.map(tonic::Response::into_inner).map_err(|status| failure_of(&status, true))
    };
    let first = start(&env, config(&dir.path().join("1"), anywhere(), "a", &[])).await;
    let refused = ask(&first.at.data).await.expect_err("the other node may have a cluster");
    assert_eq!(refused.code, Code::NotReady);
    assert!(refused.message.starts_with("1 of 2 nodes answer that they belong to no cluster"), "{refused}");
    let second = start(&env, config(&dir.path().join("2"), anywhere(), "a", &[&first.at.data])).await;
    let end = env.clock.now() + PATIENCE;
    let begun = loop {
        match ask(&first.at.data).await {
            Ok(begun) => break begun,
            Err(failure) => assert!(failure.code == Code::NotReady && env.clock.now() < end, "{failure}"),
        }
        env.clock.sleep(Duration::from_millis(20)).await;
    };
    until(&env, &second.at.data, |status| status.node == 2).await;
    let again = [ask(&first.at.data).await, ask(&second.at.data).await].map(|reply| reply.expect("there is one"));
    assert_eq!(again.each_ref().map(|reply| &reply.cluster), [&begun.cluster; 2]);
    second.stop().await;
    first.stop().await;
}

/// A node that looks for a cluster asks everybody in its list, also those that it has nothing to do with later.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_joined_elsewhere_keeps_nobody_from_beginning_a_cluster() {
    let (env, dir) = (env(), dir());
    let first = alone(&env, &dir.path().join("1")).await;
    let other = start(&env, config(&dir.path().join("other"), anywhere(), "a", &[])).await;
    let join = [other.at.data.as_str(), first.at.data.as_str()];
    let second = start(&env, config(&dir.path().join("2"), anywhere(), "a", &join)).await;
    until(&env, &second.at.data, |status| status.node == 2).await;
    let begun = init(&env, &other.at.data, 1, 1).await.expect("it was asked, and has no cluster to join");
    assert_ne!(begun.cluster, status(&env, &second.at.data).await.cluster);
    for node in [other, second, first] {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wiped_directory_does_not_come_back_under_its_old_name() {
    let (env, dir) = (env(), dir());
    let first = alone(&env, &dir.path().join("1")).await;
    let join = [first.at.data.as_str()];
    let second = start(&env, config(&dir.path().join("2"), anywhere(), "b", &join)).await;
    until(&env, &second.at.data, |s| s.node == 2).await;
    let at = second.at.clone();
    second.stop().await;
    let wiped = config(&dir.path().join("wiped"), at.clone(), "b", &join);
    let failure = start(&env, wiped).await.refused(&env).await;
    assert_eq!(failure.code, Code::LostDisk);
    let says = format!("n2 of this cluster is registered at {}", at.data);
    assert!(failure.message.contains(&says), "{failure}");
    // The original directory may come back. The wiped one may join under other addresses, as a new node.
    let second = start(&env, config(&dir.path().join("2"), at, "b", &join)).await;
    assert_eq!(until(&env, &second.at.data, |s| s.node != 0).await.node, 2);
    let third = start(&env, config(&dir.path().join("wiped"), anywhere(), "b", &join)).await;
    assert_eq!(until(&env, &third.at.data, |s| s.node != 0).await.node, 3);
    for node in [third, second, first] {
        node.stop().await;
    }
}

fn join_request(at: &Addresses, nonce: u64) -> v1::JoinRequest {
    let node = v1::Node {
        id: 0,
        region: "b".into(),
        data_address: at.data.clone(),
        raft_address: at.raft.clone(),
        http_address: at.http.clone(),
        ..v1::Node::default()
    };
    let newest = ClusterVersion::NEWEST.number();
    v1::JoinRequest { protocol: PROTOCOL_VERSION, nonce, node: Some(node), newest, ..v1::JoinRequest::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_directory_joins_once_and_strangers_are_refused() {
    let (env, dir) = (env(), dir());
    let first = alone(&env, &dir.path().join("1")).await;
    let second = start(&env, config(&dir.path().join("2"), anywhere(), "b", &[])).await;
    let nonce = status(&env, &second.at.data).await.nonce;
    let ask = async |request: v1::JoinRequest| -> Result<v1::JoinReply, Failure> {
        let reply = admin(&env, &first.at.data).join(request).await;
        reply.map(tonic::Response::into_inner).map_err(|status| failure_of(&status, true))
    };
    let good = join_request(&second.at, nonce);
    for _ in 0..2 {
        let reply = ask(good.clone()).await.expect("it is let in");
        assert_eq!((reply.node, reply.nodes.len()), (2, 2), "asked again, the same id");
    }
    let refused = async |request: v1::JoinRequest, code: Code, says: &str| {
        let failure = ask(request).await.expect_err(says);
        assert!(failure.code == code && failure.message.contains(says), "{}: {failure}", failure.code);
    };
    let old = v1::JoinRequest { protocol: 7, ..good.clone() };
    let says = format!("speaks protocol version 7, this one {PROTOCOL_VERSION}: run the same version");
    refused(old, Code::WrongVersion, &says).await;
    let previous = v1::JoinRequest { newest: 0, ..good.clone() };
    let says = format!("runs 0.1, which does not support cluster version {}", ClusterVersion::NEWEST);
    refused(previous, Code::WrongVersion, &says).await;
    let foreign = v1::JoinRequest { cluster: "5f".repeat(16), ..good.clone() };
    refused(foreign, Code::WrongCluster, "belongs to cluster 5f5f").await;
    refused(join_request(&second.at, nonce ^ 1), Code::BadRequest, "n1 finds another node").await;
    refused(v1::JoinRequest { node: None, ..good.clone() }, Code::BadRequest, "did not identify itself").await;
    let nowhere = Addresses { data: "127.0.0.1:1".into(), ..second.at.clone() };
    refused(join_request(&nowhere, nonce), Code::Unreachable, "n1 cannot reach the joining node at 127.0.0.1:1").await;
    let hostless = Addresses { http: ":7174".into(), ..second.at.clone() };
    refused(join_request(&hostless, nonce), Code::BadRequest, "names no host").await;
    let to_nobody = admin(&env, &second.at.data).join(good).await.expect_err("it is in no cluster itself");
    assert_eq!(failure_of(&to_nobody, true).code, Code::NotReady);
    second.stop().await;
    first.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_one_cluster_does_not_join_another() {
    let (env, dir) = (env(), dir());
    let one = alone(&env, &dir.path().join("1")).await;
    let at = one.at.clone();
    one.stop().await;
    let other = alone(&env, &dir.path().join("other")).await;
    let one = start(&env, config(&dir.path().join("1"), at, "a", &[&other.at.data])).await;
    let failure = one.refused(&env).await;
    assert_eq!(failure.code, Code::WrongCluster);
    assert!(failure.message.contains("this directory belongs to n1 of cluster"), "{failure}");
    assert!(failure.message.contains(&other.at.data), "{failure}");
    other.stop().await;
}

/// One node gets new addresses, then all of them at once. Nodes whose `--join` has stable names find the others again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_may_come_back_under_other_addresses() {
    let (env, dir) = (env(), dir());
    let mut nodes = three(&env, dir.path()).await;
    let seed = nodes[0].at.data.clone();
    nodes.remove(1).stop().await;
    let moved = start(&env, config(&dir.path().join("2"), anywhere(), "r2", &[])).await;
    let knows = |s: &v1::NodeStatusReply, at: &Addresses| {
        let joined = s.formation.as_ref().map_or(&[][..], |f| &f.joined);
        joined.iter().any(|node| node.id == 2 && node.data_address == at.data && node.raft_address == at.raft)
    };
    until(&env, &seed, |s| knows(s, &moved.at)).await;
    until(&env, &moved.at.data, |s| s.waits_for.is_empty() && s.groups.len() == 3).await;
    nodes.push(moved);
    for node in nodes {
        node.stop().await;
    }

    // Free ports that are known in advance. They stand for stable host names of machines that get new addresses.
    let mut free = Vec::new();
    let mut ports = 20_000 + std::process::id() as u16 % 10_000..32_000;
    for _ in 0..3 {
        free.push(unused(&env, &mut ports).await);
    }
    let names: Vec<&str> = free.iter().map(|at| at.data.as_str()).collect();
    let mut back = Vec::new();
    for (n, at) in (1..).zip(&free) {
        back.push(start(&env, config(&dir.path().join(n.to_string()), at.clone(), &format!("r{n}"), &names)).await);
    }
    for node in &back {
        until(&env, &node.at.data, |s| s.waits_for.is_empty() && s.groups.len() == 3).await;
    }
    let cluster = Cluster::connect(&env, vec![free[2].data.clone()]);
    crate::write(&env, &cluster).await;
    for node in back {
        node.stop().await;
    }
}

/// Returns free addresses below the ports of outgoing connections, so that no connection takes them in between.
async fn unused(env: &Env, ports: &mut std::ops::Range<u16>) -> Addresses {
    let mut found = Vec::new();
    while found.len() < 3 {
        let at = format!("127.0.0.1:{}", ports.next().expect("some port is free"));
        if env.net.listen(&at).await.is_ok() {
            found.push(at);
        }
    }
    let mut next = || found.pop().expect("three were found");
    Addresses { data: next(), raft: next(), http: next() }
}
