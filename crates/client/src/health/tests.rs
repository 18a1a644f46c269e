//! Tests the verdict and the summary on a healthy cluster, and after each kind of fault.

use meridian_types::Code;

use super::*;

const THREE: &[u32] = &[1, 2, 3];

/// Makes a cluster from the voters of each group, the catalogue first. The first voter leads.
fn cluster(nodes: u32, groups: &[&[u32]]) -> v1::ClusterStatusReply {
    let nodes = (1..=nodes).map(|id| v1::NodeState {
        node: Some(v1::Node { id, region: format!("r{id}"), ..<_>::default() }),
        reachable: true,
        groups: (0..).zip(groups).filter_map(|(group, voters)| replica(group, id, voters)).collect(),
        ..<_>::default()
    });
    let shards = (0..).zip(groups).skip(1).map(|(id, voters)| v1::Shard {
        id,
        replicas: voters.iter().map(|node| v1::Replica { id: (*node).into(), node: *node }).collect(),
        ..<_>::default()
    });
    let placements = vec![v1::Placement { name: "default".into(), anywhere: 3, ..<_>::default() }];
    v1::ClusterStatusReply { nodes: nodes.collect(), shards: shards.collect(), placements, ..<_>::default() }
}

fn replica(group: u32, node: u32, voters: &[u32]) -> Option<v1::GroupState> {
    let role = match voters.iter().position(|voter| *voter == node) {
        Some(0) => "leader",
        Some(_) => "follower",
        None if group == 0 => "learner",
        None => return None,
    };
    let voters = voters.iter().map(|voter| u64::from(*voter)).collect();
    let majority_ms = (role == "leader").then_some(10);
    Some(v1::GroupState { group, replica: node.into(), role: role.into(), voters, majority_ms, ..<_>::default() })
}

/// Takes nodes away, for long enough that leaders without a quorum have noticed.
fn without(mut status: v1::ClusterStatusReply, gone: &[u64], code: Code) -> v1::ClusterStatusReply {
    for (id, state) in (1..).zip(&mut status.nodes) {
        if gone.contains(&id) {
            let node = state.node.take();
            *state = v1::NodeState { node, error: "why".into(), error_code: code as u32, ..<_>::default() };
        }
        for group in &mut state.groups {
            if 2 * group.voters.iter().filter(|voter| gone.contains(voter)).count() >= group.voters.len() {
                group.majority_ms = Some(9_000);
            }
        }
    }
    status
}

#[track_caller]
fn assert_says(status: &v1::ClusterStatusReply, text: &str) {
    let health = ClusterHealth::of(status);
    assert!(!health.is_healthy() && (health.verdict() + ".").contains(text), "{}", health.verdict());
    let state = if health.verdict().starts_with("writes and reads work") { "degraded: " } else { "unavailable: " };
    let summary = health.summary();
    assert!(summary.starts_with(state) && !summary.contains("majority") && !summary.contains("refused"), "{summary}");
}

#[test]
fn the_summary_names_the_state_and_counts_the_shards() {
    let summary = |groups: &[&[u32]], gone: &[u64]| {
        ClusterHealth::of(&without(cluster(6, groups), gone, Code::Unreachable)).summary()
    };
    let apart: &[&[u32]] = &[THREE, &[4, 5, 6]];
    assert_eq!(summary(apart, &[]), "healthy: all replicas are up");
    assert_eq!(summary(&[THREE; 2], &[5, 6]), "degraded: nodes n5 and n6 are down: start n5 and n6");
    assert_eq!(summary(apart, &[6]), "degraded: node n6 is down, and 1 shard is under-replicated (s1): start n6");
    assert_eq!(summary(apart, &[3]), "degraded: node n3 is down, and the catalogue is under-replicated (g0): start n3");
    assert_eq!(summary(apart, &[5, 6]), "unavailable: 1 shard has lost quorum (s1): start n5 or n6");
    assert_eq!(
        summary(&[THREE, &[4, 5, 6], &[4, 5, 6], &[4, 5, 6]], &[6]),
        "degraded: node n6 is down, and 3 shards are under-replicated (s1 to s3): start n6"
    );
    assert_eq!(
        summary(&[THREE; 9], &[2, 3]),
        "unavailable: the catalogue and 8 shards have lost quorum (g0, s1 to s8): start n2 or n3"
    );
}

#[test]
fn only_known_placements_are_healthy() {
    let mut status = cluster(4, &[THREE; 3]);
    assert_eq!(ClusterHealth::of(&status).verdict(), HEALTHY);
    status.placements.push(v1::Placement { name: "new".into(), ..<_>::default() });
    assert_says(&status, "the shards of placement new are unknown");
    status.shards[0].placement = "asia".into();
    assert_says(&status, "placement asia is not met by s1 (its rules are unknown)");
    status.placements.clear();
    assert_says(&status, "the placements are unknown");
    assert_says(&v1::ClusterStatusReply::default(), "not formed yet");
}

#[test]
fn voters_are_compared_with_the_placement() {
    assert_says(&cluster(3, &[THREE, &[1], &[1], &[1]]), "default is not met by s1 to s3 (1 of 3 replicas)");
    assert_says(&cluster(3, &[&[1], THREE]), "catalogue is not met by g0 (1 of 3 replicas)");
    let mut status = cluster(3, &[THREE; 2]);
    status.placements[0].apart = vec![v1::Apart::Zone.into(), v1::Apart::Provider.into()];
    assert_says(&status, "replicas share a provider");
    status.nodes[1].node.as_mut().unwrap().region = "r1".into();
    assert_says(&status, "replicas share a zone");
    status.placements[0].anywhere = 0;
    status.placements[0].voters = (1..4).map(|id| v1::RegionVoters { region: format!("r{id}"), voters: 1 }).collect();
    assert_says(&status, "2 instead of 1 in region r1");
    let members = (1..4).map(|replica| v1::GroupMember { replica, votes: replica < 3, matched_index: None });
    status.nodes[0].groups[1].members = members.collect();
    assert_says(&status, "(2 of 3 replicas)");
}

#[test]
fn the_nodes_that_it_names_restore_every_group() {
    let three = cluster(3, &[THREE; 4]);
    assert_says(&without(three, &[1, 3], Code::Unreachable), "refused, in g0, s1 to s3: start n1 or n3.");
    let four = cluster(4, &[THREE, THREE, &[2, 3, 4], &[1, 3, 4]]);
    assert_says(&without(four, &[2, 3, 4], Code::Unreachable), ": start n2 and n3.");
    let six = cluster(6, &[&[2, 1, 3], &[2, 1, 3], &[5, 4, 6]]);
    assert_says(
        &without(six, &[1, 4], Code::Unreachable),
        "work, but replicas are missing of g0, s1, s2: start n1 and n4.",
    );
    assert_says(&without(cluster(4, &[THREE; 2]), &[4], Code::Unreachable), "not every node answers: start n4.");
}

#[test]
fn a_leader_needs_a_quorum() {
    let mut status = cluster(3, &[THREE; 3]);
    status.nodes[0].groups[1].majority_ms = Some(9_000);
    status.nodes[1..].iter_mut().for_each(|node| node.groups[2].term = 2);
    assert_says(&status, "no leader, so writes and reads wait, in s1, s2");
}

#[test]
fn full_disks_do_not_count() {
    for (states, says) in [
        ([0, 0, 1], "work, but the disk of n3 is nearly full (5 MiB free)"),
        ([0, 0, 2], "work, but the disk of n3 is full"),
        ([0, 2, 2], "writes are refused, in g0, s1; the disk of n2 is full"),
        ([2, 0, 0], "writes are refused, in g0, s1; the disk of n1 is full"),
    ] {
        let mut status = cluster(3, &[THREE; 2]);
        for (node, state) in status.nodes.iter_mut().zip(states) {
            node.disk = Some(v1::DiskSpace { free_bytes: 5 << 20, total_bytes: 1 << 30, state, usable_bytes: None });
        }
        assert_says(&status, says);
        assert_eq!(ClusterHealth::of(&status).groups()[1].can_write(), says.starts_with("work"));
    }
}

#[test]
fn each_missing_replica_has_a_node_and_a_cause() {
    let mut status = cluster(3, &[THREE; 2]);
    assert_says(&without(status.clone(), &[3], Code::WrongCluster), "n3 is used by a node of another cluster (why)");
    assert_says(&without(status.clone(), &[3], Code::NotReady), "`meridian cluster replace n3` if that is lost.");
    assert_says(&without(status.clone(), &[2, 3], Code::NotReady), "run n3 with its original disk.");
    status.nodes[2].groups[1].role = "damaged".into();
    assert_says(&status, "n3 has damaged replicas of s1");
    status.nodes[2].groups.clear();
    assert_says(&status, "n3 has not started its replicas of g0, s1");
}

#[test]
fn a_lost_node_is_named_where_it_restores_a_quorum() {
    let mut status = cluster(5, &[THREE, &[1, 4, 5], &[1, 2, 4]]);
    status.nodes[3].node.as_mut().unwrap().set_departure(v1::Departure::Lost);
    let one = without(status.clone(), &[4], Code::Unreachable);
    assert_says(&one, "missing of s1, s2; n4 is marked lost: 2 replicas are still to be rebuilt.");
    assert_says(&without(status, &[4, 5], Code::Unreachable), "start n4 or n5; n4 is marked lost, but can still");
}

#[test]
fn readers_are_missed_but_count_for_no_quorum() {
    let mut status = cluster(4, &[THREE; 2]);
    status.placements[0].readers = vec![v1::RegionReaders { region: "r4".into(), readers: 1 }];
    assert_says(&status, "not met by s1 (0 of 1 readers in region r4)");
    status.shards[0].readers = vec![v1::Replica { id: 4, node: 4 }];
    status.nodes[3].groups.push(v1::GroupState { group: 1, ..replica(0, 4, THREE).unwrap() });
    assert_says(&status, "work, but readers are missing of s1.");
    status.nodes[3].groups[1].applied_index = Some(7);
    assert_eq!(ClusterHealth::of(&status).verdict(), HEALTHY);
    assert_says(&without(status.clone(), &[4], Code::Unreachable), "work, but readers are missing of s1: start n4.");
    assert_says(&without(status.clone(), &[3, 4], Code::Unreachable), "work, but replicas are missing of g0, s1, and");
    assert_says(&without(status, &[2, 3], Code::Unreachable), "refused, in g0, s1: start n2 or n3.");
}

#[test]
fn a_stalled_resize_is_named_and_is_no_outage() {
    let mut status = cluster(5, &[THREE, THREE, &[3, 4, 5]]);
    status.shards[0].range = Some(meridian_types::TimeRange::ALL.into());
    status.placements[0].resize = Some(v1::Resize { old_shards: vec![1], new_shards: vec![2], ..<_>::default() });
    assert_eq!(ClusterHealth::of(&status).verdict(), HEALTHY);
    assert_says(
        &without(status.clone(), &[4, 5], Code::Unreachable),
        "work, but not every node answers: start n4 and n5; the resize of placement default waits for a leader of s2.",
    );
    status.placements.clear();
    assert_says(&without(status, &[1, 2], Code::Unreachable), "the resize of placement default waits for g0");
}

#[test]
fn a_long_list_of_groups_ends_with_the_number_of_the_others() {
    let names = group_names((1..=40).step_by(2).chain(100..200).map(GroupId));
    assert!(names.starts_with("s1, s3, ") && names.ends_with(", s39 and 100 more"), "{names}");
}
