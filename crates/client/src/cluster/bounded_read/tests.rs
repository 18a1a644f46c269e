//! The order in which a router in London asks replicas, and its failures.
//! Nodes 1 to 3 are voters in Asia, and node 4 is a reader.

use std::time::Duration;

use meridian_env::Rng;
use meridian_env::sim::SimHost;
use meridian_proto::{attach, status_of};
use meridian_types::LogIndex;
use parking_lot::Mutex;

use super::*;
use crate::cluster::distance::ProbeResult;
use crate::cluster::map::Map;
use crate::cluster::{Inner, ReadScope, SessionFloor};

const NODES: [(u32, &str, u64); 4] = [(1, "seoul", 240), (2, "tokyo", 220), (3, "singapore", 170), (4, "london", 1)];

/// The node and the shards of each call.
type Calls = Vec<(u32, Vec<u32>)>;

/// Returns a handle with a bound of 5 s. Each of the shards 1 to 3 prefers the node of its number as leader.
fn cluster(session: Option<SessionFloor>) -> Cluster {
    let env = SimHost::new("router", &Rng::from_seed(1)).env();
    let inner = Inner::new(&env);
    for (id, _, ms) in NODES {
        while !inner.distances.note(NodeId(id), Duration::from_millis(ms), env.clock.now()) {}
    }
    let nodes = NODES.map(|(id, region, _)| v1::Node {
        id,
        region: region.into(),
        data_address: region.into(),
        ..Default::default()
    });
    let replicas = NODES.map(|(node, ..)| v1::Replica { id: node.into(), node });
    let shards = [1, 2, 3].map(|id| v1::Shard {
        id,
        replicas: replicas[..3].into(),
        readers: replicas[3..].into(),
        preferred: id.into(),
        ..Default::default()
    });
    let update = v1::CatalogueUpdate {
        nodes: Some(v1::NodeList { nodes: nodes.into() }),
        shards: Some(v1::ShardList { shards: shards.into(), last_removed: 0 }),
        ..Default::default()
    };
    inner.map.send_replace(Arc::new(Map::default().updated(update).unwrap()));
    Cluster::new(inner).within(&Arc::new(ReadScope::new(Some(Duration::from_secs(5)), session)))
}

/// Refuses these shards, if there are any. Shard n is 6 + n seconds stale.
fn refuse(shards: &[u32]) -> Result<(), Status> {
    let replicas = shards.iter().map(|shard| v1::StaleReplica {
        group: *shard,
        staleness_nanos: Some(u64::from(6 + shard) * 1_000_000_000),
        leader: Some(*shard),
        voters: vec![1, 2, 3],
    });
    let mut status = status_of(&Failure::new(Code::TooStale, "as told"));
    attach(status.metadata_mut(), &v1::StaleReplicas { replicas: replicas.collect() });
    if shards.is_empty() { Ok(()) } else { Err(status) }
}

async fn read(cluster: &Cluster, answer: impl Fn(u32, &[u32]) -> Result<(), Status>) -> Result<Calls, Failure> {
    let context = Context::own(cluster.inner.env.clock.now() + Duration::from_secs(30));
    let calls = Mutex::new(Vec::new());
    let all = [1, 2, 3].map(ShardId);
    let read = cluster.on_replicas(&context, &all, AttemptLimit::ShortRead, |shards, node, _| {
        let numbers: Vec<_> = shards.iter().map(|shard| shard.0).collect();
        let answered = answer(node.0, &numbers);
        calls.lock().push((node.0, numbers));
        async move { Ok(answered.map(|()| shards)?) }.boxed()
    });
    let mut answered = read.await?.concat();
    answered.sort_unstable();
    assert_eq!(answered, all, "each shard answers once");
    Ok(calls.into_inner())
}

#[tokio::test(start_paused = true)]
async fn one_call_goes_to_the_own_region_or_else_to_the_nearest_node() {
    let cluster = cluster(None);
    assert_eq!(read(&cluster, |_, _| Ok(())).await.unwrap(), [(4, vec![1, 2, 3])]);
    cluster.set_region("tokyo");
    assert_eq!(read(&cluster, |_, _| Ok(())).await.unwrap(), [(2, vec![1, 2, 3])]);
    cluster.inner.probes.lock().insert(NodeId(1), ProbeResult::Down);
    cluster.set_region("seoul");
    assert_eq!(read(&cluster, |_, _| Ok(())).await.unwrap(), [(4, vec![1, 2, 3])]);
}

#[tokio::test(start_paused = true)]
async fn the_catalogue_is_read_from_the_nearest_node() {
    let cluster = cluster(None);
    let context = Context::own(cluster.inner.env.clock.now() + Duration::from_secs(30));
    let read =
        cluster.read_group(&context, GroupId::META, AttemptLimit::ShortRead, |address| async { Ok(address) }.boxed());
    assert_eq!(&*read.await.unwrap(), "london");
}

#[tokio::test(start_paused = true)]
async fn only_the_stale_shard_goes_to_its_leader() {
    let calls =
        read(&cluster(None), |node, shards| refuse(if node == 4 && shards.contains(&2) { &[2] } else { &[] })).await;
    assert_eq!(calls.unwrap(), [(4, vec![1, 2, 3]), (2, vec![2]), (4, vec![1, 3])]);
}

#[tokio::test(start_paused = true)]
async fn nodes_that_ignore_the_bound_answer_as_leaders() {
    let moved = status_of(&Failure::new(Code::Moved, "as told"));
    let calls = read(&cluster(None), |node, shards| if shards == [node] { Ok(()) } else { Err(moved.clone()) }).await;
    assert_eq!(calls.unwrap()[4..], [(1, vec![1]), (2, vec![2]), (3, vec![3])]);
}

#[tokio::test(start_paused = true)]
async fn shards_that_a_partial_session_does_not_list_go_to_their_leaders() {
    let session = SessionFloor { min_index: [(ShardId(2), LogIndex(7))].into(), unlisted_from_leaders: true };
    let cluster = cluster(Some(session));
    assert_eq!(read(&cluster, |_, _| Ok(())).await.unwrap(), [(1, vec![1]), (3, vec![3]), (4, vec![2])]);
    let seen = [9, 8].map(|index| v1::Witness { shard: 2, index, ..Default::default() });
    cluster.note_report(&v1::ReadReport { witnesses: seen.into(), ..Default::default() });
    let rules = cluster.read_rules(&[ShardId(1), ShardId(2)]);
    assert_eq!(rules.min_indexes.iter().map(|min| min.index).collect::<Vec<_>>(), [u64::MAX, 9]);
    assert_eq!(rules.max_staleness_nanos, None, "this cluster may have nodes that ignore sessions");
}

#[tokio::test(start_paused = true)]
async fn a_region_that_is_cut_off_names_its_staleness_at_once() {
    let cluster = cluster(None);
    cluster.inner.probes.lock().extend([1, 2, 3].map(|node| (NodeId(node), ProbeResult::Down)));
    let began = cluster.inner.env.clock.now();
    let failure = read(&cluster, |_, shards| refuse(shards)).await.unwrap_err();
    assert_eq!((failure.code, cluster.inner.env.clock.now()), (Code::TooStale, began));
    assert!(failure.message.ends_with("within 5000ms: the staleness available is 9000ms"), "{failure}");
}

#[tokio::test(start_paused = true)]
async fn an_election_is_waited_for_but_not_for_ever() {
    let cluster = cluster(None);
    let clock = &cluster.inner.env.clock;
    let elected = clock.now() + Duration::from_secs(3);
    read(&cluster, |node, shards| refuse(if node == 1 && clock.now() >= elected { &[] } else { shards }))
        .await
        .unwrap();
    let began = clock.now();
    let failure = read(&cluster, |_, shards| refuse(shards)).await.unwrap_err();
    assert_eq!((failure.code, (clock.now() - began).as_secs()), (Code::TooStale, 5));
}

#[tokio::test(start_paused = true)]
async fn a_long_read_moves_on_only_when_its_node_fails_a_probe() {
    for (probe, expected) in [(ProbeResult::Up, "london"), (ProbeResult::Down, "seoul")] {
        let cluster = &cluster(None);
        let clock = &cluster.inner.env.clock;
        let context = Context::own(clock.now() + Duration::from_secs(30));
        let read = cluster.read_group(&context, GroupId(1), AttemptLimit::WhileReachable, |address| {
            Box::pin(async move {
                clock.sleep(Duration::from_secs(4)).await;
                cluster.inner.probes.lock().insert(NodeId(4), probe);
                clock.sleep(Duration::from_secs(16)).await;
                Ok(address)
            })
        });
        assert_eq!(&*read.await.unwrap(), expected);
    }
}

/// Returns the failure of a call that n1 never answers, while the others name it as the leader.
async fn ask_silent_leader(cluster: &Cluster, patience: AttemptLimit) -> Failure {
    let context = Context::own(cluster.inner.env.clock.now() + Duration::from_secs(2));
    let asked = cluster.on_leader::<()>(&context, GroupId(1), patience, |node, _| {
        let moved = FailedAttempt { failure: Failure::new(Code::Moved, "as told"), leader: Some(NodeId(1)) };
        if node == NodeId(1) { std::future::pending().boxed() } else { async { Err(moved) }.boxed() }
    });
    asked.await.unwrap_err()
}

#[tokio::test(start_paused = true)]
async fn an_unanswered_read_is_neither_unknown_nor_a_redirect() {
    for patience in [AttemptLimit::ShortRead, AttemptLimit::WhileReachable, AttemptLimit::WhileAtWork] {
        assert_eq!(ask_silent_leader(&cluster(None), patience).await.code, Code::Unreachable, "{patience:?}");
    }
    assert_eq!(ask_silent_leader(&cluster(None), AttemptLimit::Repeatable).await.code, Code::Unknown);
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_waits_for_its_majority_is_not_named_as_down() {
    let cluster = cluster(None);
    cluster.inner.probes.lock().extend([2, 3].map(|node| (NodeId(node), ProbeResult::Down)));
    let failure = ask_silent_leader(&cluster, AttemptLimit::Repeatable).await;
    assert_eq!(failure.message, "s1 has lost quorum: n2 and n3 are down");
}

#[tokio::test(start_paused = true)]
async fn the_first_failure_of_a_long_call_does_not_make_its_group_lost() {
    let inner = cluster(None).inner;
    inner.unanswered.lock().insert(GroupId(1), None);
    let began = inner.env.clock.now();
    for is_lost in [false, true] {
        inner.env.clock.sleep(Duration::from_secs(9)).await;
        assert_eq!(inner.note_no_answer(GroupId(1), began), is_lost);
    }
}
