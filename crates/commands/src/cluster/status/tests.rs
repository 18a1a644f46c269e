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
        voters: if group == 0 { vec![1, 2, 3] } else { Vec::new() },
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
        ..v1::Shard::default()
    };
    v1::ClusterStatusReply {
        cluster: "6f1c2d3e".into(),
        map_version: 12,
        time_nanos: 0,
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
    let found = format!("{}\n---\n{}---\n{}", status.headline(), status.table(), status.summary());
    assert_eq!(found, include_str!("../../../testdata/status.txt"));
}

#[test]
fn the_brief_form_has_totals_and_the_replicas_in_trouble() {
    assert_eq!(Status::from(cluster()).brief(), include_str!("../../../testdata/status_brief.txt"));
}

#[test]
fn the_brief_form_of_hundreds_of_lost_shards_fits_on_a_screen() {
    let nodes = (1..=150).map(|id| node_at(id, &format!("r{}", id % 7), "refused", vec![])).collect();
    let shard = |id: u32| {
        let replicas = (id..id + 3).map(|number| v1::Replica { id: number.into(), node: number % 150 + 1 }).collect();
        v1::Shard { id, replicas, ..v1::Shard::default() }
    };
    let status = Status::from(v1::ClusterStatusReply { nodes, shards: (1..=896).map(shard).collect(), ..cluster() });
    let shown = status.brief() + &status.summary();
    assert!(status.is_large() && shown.lines().count() <= 50, "{shown}");
    assert!(shown.contains("s1 to s896 have no reachable leader\n"), "{shown}");
    assert!(shown.contains("and 140 more unreachable nodes"), "{shown}");
}

#[test]
fn a_silent_node_is_not_said_to_run_the_release_of_the_others() {
    let mut reply = cluster();
    reply.nodes.remove(1);
    let summary = Status::from(reply.clone()).summary();
    assert!(summary.contains("versions: 0.2.0 on n1, n4, unknown on n3;"), "{summary}");
    reply.nodes.remove(1);
    assert!(Status::from(reply.clone()).summary().contains("versions: all nodes run 0.2.0;"));
    reply.nodes.extend((10..40).map(|id| node_at(id, "a", "refused", vec![])));
    assert!(Status::from(reply).summary().contains("versions: 0.2.0 on n1, n4, unknown on 30 nodes;"));
}

#[test]
fn a_node_that_is_down_and_has_no_vote_does_not_count() {
    let mut nodes: Vec<_> = (1..8).map(|id| node_at(id, "a", "refused", vec![])).collect();
    for (id, role) in [(1, "leader"), (2, "follower"), (3, "follower")] {
        let replica = state(0, id.into(), role, 1, 1);
        nodes[id as usize - 1] = node_at(id, "a", "", vec![replica]);
    }
    let status = Status::from(v1::ClusterStatusReply { nodes, ..Default::default() });
    assert!(!status.without(&["node=n1".parse().unwrap()]).unwrap()[0].stops());
    assert_eq!(status.stopped_without(NodeId(2)).0, "");
    assert_eq!(status.distances(), "round trips: a a up to 240.3 ms\n");
}

#[test]
fn a_voter_of_a_new_shard_counts_before_it_has_heard_of_its_vote() {
    let members = (1..5).map(|replica| v1::GroupMember { replica, votes: replica < 4, matched_index: None }).collect();
    let leader = v1::GroupState { members, ..state(1, 1, "leader", 1, 1) };
    let states = [leader, state(1, 2, "follower", 1, 1), state(1, 3, "learner", 0, 0), state(1, 4, "learner", 1, 1)];
    let nodes = states.map(|state| node_at(state.replica as u32, "a", "", vec![state])).into();
    let shards = vec![v1::Shard { id: 1, ..Default::default() }];
    let status = Status::from(v1::ClusterStatusReply { nodes, shards, ..Default::default() });
    let roles: Vec<_> = status.record.groups[0].replicas.iter().map(|replica| &*replica.role).collect();
    assert_eq!(roles, ["leader", "follower", "follower", "learner"]);
    let fates = status.without(&["node=n1".parse().unwrap()]).expect("there is such a node");
    assert!(!fates[0].stops());
}

#[test]
fn a_dry_run_refuses_a_move_to_a_node_that_leaves() {
    let refused = Status::from(cluster()).check_move(ShardId(1), NodeId(1), NodeId(4)).unwrap_err();
    assert!(refused.message.starts_with("n4 is being decommissioned"));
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
