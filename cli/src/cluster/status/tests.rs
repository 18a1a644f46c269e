//! Tests the output for a small cluster that has one of each problem.

use super::*;

fn node_at(id: u32, region: &str, error: &str, groups: Vec<v1::GroupState>) -> v1::NodeState {
    let node = v1::Node {
        id,
        region: region.into(),
        data_address: format!("10.0.0.{id}:7172"),
        raft_address: format!("10.0.0.{id}:7173"),
        http_address: format!("10.0.0.{id}:7174"),
        zone: if id == 2 { "7".into() } else { String::new() },
        drained_until: if id == 2 { 1_800_000_000_000_000_000 } else { 0 },
        provider: if id == 2 { "acme".into() } else { String::new() },
        departure: if id == 4 { v1::Departure::Leaves } else { v1::Departure::Unspecified }.into(),
    };
    let to = |node, us| v1::RoundTrip { node, us };
    let round_trips = if error.is_empty() && id < 3 { vec![to(1, 240_300), to(4, 800)] } else { Vec::new() };
    // Nodes of release 0.1 do not report their version.
    let (version, newest) = if id == 2 { (String::new(), 0) } else { ("0.2.0".to_owned(), 2) };
    let reachable = error.is_empty();
    v1::NodeState {
        node: Some(node),
        reachable,
        error: error.into(),
        groups,
        round_trips,
        version,
        newest,
        ..<_>::default()
    }
}

fn state(group: u32, replica: u64, role: &str, term: u64, applied: u64) -> v1::GroupState {
    v1::GroupState {
        group,
        incarnation: 1,
        replica,
        role: role.into(),
        term,
        leader: None,
        last_index: Some(applied + 1),
        committed_index: Some(applied),
        applied_index: Some(applied),
        series: 10,
        points: 1_000,
        majority_ms: (role == "leader").then_some(term * 30),
        ..Default::default()
    }
}

/// A cluster with one of each trouble.
pub(crate) fn cluster() -> v1::ClusterStatusReply {
    let empty = v1::GroupState {
        last_index: None,
        committed_index: None,
        applied_index: None,
        ..state(2, 8, "recovering", 0, 0)
    };
    let shard = |id, replicas: &[(u64, u32)]| v1::Shard {
        id,
        incarnation: 1,
        replicas: replicas.iter().map(|(id, node)| v1::Replica { id: *id, node: *node }).collect(),
        preferred: 0,
        placement: if id == 2 { "asia".into() } else { String::new() },
    };
    v1::ClusterStatusReply {
        cluster: "6f1c2d3e".into(),
        map_version: 12,
        cluster_version: 1,
        nodes: vec![
            node_at(1, "a", "", vec![state(0, 1, "leader", 3, 40), state(1, 4, "leader", 7, 99), empty]),
            node_at(2, "b", "", vec![state(0, 2, "follower", 3, 38), state(1, 5, "leader", 6, 60)]),
            node_at(3, "c", "connection refused", vec![]),
            node_at(4, "a", "", vec![]),
        ],
        shards: vec![shard(1, &[(4, 1), (5, 2), (6, 3)]), shard(2, &[(7, 2), (8, 1), (9, 3)])],
        placements: Vec::new(),
    }
}

#[test]
fn a_cluster_in_trouble_is_shown_as_it_is() {
    let status = Status::from(cluster());
    let found = format!("{}\n---\n{}---\n{}", status.verdict(), status.table(), status.summary());
    assert_eq!(found, include_str!("../../../testdata/status.txt"));
}

#[test]
fn the_verdict_says_what_to_do() {
    let told = |roles: [&str; 3], gone: &[usize]| {
        let shard = |id: u32| v1::Shard {
            id,
            incarnation: 1,
            replicas: (1..4).map(|node| v1::Replica { id: u64::from(3 * id + node), node }).collect(),
            preferred: 0,
            placement: String::new(),
        };
        let groups = |node: usize| {
            let state = |id: u32| state(id, u64::from(3 * id) + node as u64, roles[node - 1], 1, 9);
            if gone.contains(&node) { Vec::new() } else { (0..9).map(state).collect() }
        };
        let error = |node| if gone.contains(&node) { "connection refused" } else { "" };
        let nodes = (1..4).map(|node| node_at(node as u32, "a", error(node), groups(node))).collect();
        let reply = v1::ClusterStatusReply { nodes, shards: (1..9).map(shard).collect(), ..Default::default() };
        let status = Status::from(reply);
        (status.verdict().to_owned(), status.is_served())
    };
    let told = |roles, gone| {
        let (verdict, is_served) = told(roles, gone);
        format!("{verdict} ({is_served})")
    };
    let all = ["leader", "follower", "follower"];
    assert_eq!(told(all, &[]), "healthy: every copy is there (true)");
    assert_eq!(told(all, &[3]), "writes and reads work, but copies are missing of g0, s1 to s8: start n3 (true)");
    let refused = "no majority, so writes and reads are refused, in g0, s1 to s8: start n1 or n3 (false)";
    assert_eq!(told(all, &[1, 3]), refused);
    assert_eq!(
        told(["leader", "damaged", "follower"], &[]),
        "writes and reads work, but copies are missing of g0, s1 to s8 (true)"
    );
}

#[test]
fn a_voter_of_a_new_shard_counts_before_it_has_heard_of_its_vote() {
    let members = (1..5).map(|replica| v1::GroupMember { replica, votes: replica < 4, matched_index: None }).collect();
    let leader = v1::GroupState { members, ..state(1, 1, "leader", 1, 1) };
    let states = [leader, state(1, 2, "follower", 1, 1), state(1, 3, "learner", 0, 0), state(1, 4, "learner", 1, 1)];
    let nodes = states.map(|state| node_at(state.replica as u32, "a", "", vec![state])).into();
    let status = Status::from(v1::ClusterStatusReply { nodes, ..Default::default() });
    let roles: Vec<_> = status.groups[0].replicas.iter().map(|replica| &*replica.role).collect();
    assert_eq!(roles, ["leader", "follower", "follower", "learner"]);
    let fates = status.without(&[without::Gone::Node("n1".into())]).expect("there is such a node");
    assert!(!fates[0].stops());
}

#[test]
fn json_has_the_same() {
    assert_eq!(Status::from(cluster()).json(), include_str!("../../../testdata/status.json"));
}

#[test]
fn an_empty_reply_is_shown_too() {
    let status = Status::from(v1::ClusterStatusReply::default());
    assert_eq!(status.summary(), "cluster , map version 0: 0 nodes, 0 shards\n");
    assert!(status.table().starts_with("shard"));
}
