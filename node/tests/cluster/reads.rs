//! Reads with a staleness bound, and reads of sealed shards.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use meridian_client::{Cluster, ReadScope, SessionFloor, connect};
use meridian_env::{Env, real};
use meridian_proto::v1::shards_client::ShardsClient;
use meridian_proto::{failure_of, v1};
use meridian_query::Plan;
use meridian_types::{Code, FieldType, LogIndex, ShardId, TimeRange, Timestamp};

use crate::nodes::{PATIENCE, three};
use crate::{ask_of_tags, context, count, delete, write};

const HOUR: Duration = Duration::from_hours(1);
const SHARDS: [ShardId; 2] = [ShardId(1), ShardId(2)];

fn plan() -> Bytes {
    let plan = Plan::builder("m", TimeRange::ALL).fields([("v".to_owned(), FieldType::I64)]).build();
    plan.expect("a plan").encode().into()
}

/// Returns a scan of one shard as a router of 0.2 sends it.
fn old_scan(cluster: &Cluster, shard: ShardId) -> v1::ScanRequest {
    let map = cluster.map();
    v1::ScanRequest {
        shards: vec![v1::ShardRef { shard: shard.0, incarnation: map.shards[&shard].incarnation.0 }],
        database: map.databases["db"].id.0,
        plan: plan(),
        deadline_ms: 10_000,
        ..Default::default()
    }
}

/// Waits until a node knows its staleness in both shards and in the catalogue, so that it needs no confirmation.
async fn until_fresh(env: &Env, cluster: &Cluster, address: &str) {
    let mut client = ShardsClient::new(connect(env, address));
    let end = env.clock.now() + PATIENCE;
    for (shard, catalogue) in [(SHARDS[0], false), (SHARDS[1], false), (SHARDS[0], true)] {
        let rules = Some(v1::ReadRules { max_staleness_nanos: Some(u64::MAX), ..Default::default() });
        let request = v1::ScanRequest { rules, catalogue, ..old_scan(cluster, shard) };
        loop {
            if let Ok(replies) = client.scan(request.clone()).await
                && let Ok(Some(v1::ScanReply { start: Some(start), .. })) = replies.into_inner().message().await
                && start.report.is_some_and(|report| report.staleness_nanos > 0)
                && start.catalogue_version.is_some() == catalogue
            {
                break;
            }
            assert!(env.clock.now() < end, "{shard} stays stale");
            env.clock.sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Returns the codes with which a scan and a listing of the first two shards fail.
async fn failures(env: &Env, cluster: &Cluster) -> [Option<Code>; 2] {
    let database = cluster.map().databases["db"].id;
    let scanned = cluster.scan(&context(env), &SHARDS, database, &plan()).await;
    let listed = cluster.names(&context(env), &SHARDS, database, &plan(), (v1::NamesOf::Series, "")).await;
    [scanned.err(), listed.err()].map(|failure| failure.map(|failure| failure.code))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lone_node_answers_every_kind_of_read_within_the_bound() {
    let env = real::env().expect("the real world");
    let dir = tempfile::tempdir().expect("a directory");
    let mut nodes = three(&env, dir.path()).await;
    let cluster = Cluster::connect(&env, vec![nodes[0].at.data.clone()]);
    cluster.set_region("r3");
    write(&env, &cluster).await;
    delete(&env, &cluster).await;
    let session = Arc::new(ReadScope::new(Some(HOUR), Some(SessionFloor::default())));
    assert_eq!(count(&env, &cluster.within(&session)).await, 15, "no replica knows its staleness yet");
    let ahead = SessionFloor { min_index: [(SHARDS[0], LogIndex(1_000_000))].into(), ..Default::default() };
    let ahead = cluster.within(&Arc::new(ReadScope::new(Some(HOUR), Some(ahead))));
    assert_eq!(count(&env, &ahead).await, 15, "a leader waits for no entry beyond its log");

    until_fresh(&env, &cluster, &nodes[2].at.data).await;
    for node in nodes.drain(..2) {
        node.stop().await;
    }
    let cut_off = env.clock.now();
    for refused in [ahead, cluster.within(&Arc::new(ReadScope::new(Some(Duration::from_nanos(1)), None)))] {
        assert_eq!(failures(&env, &refused).await, [Some(Code::TooStale); 2]);
    }
    let alone_for = env.clock.now() - cut_off;
    let bounded = cluster.within(&session);
    assert_eq!(count(&env, &bounded).await, 15);
    assert_eq!(failures(&env, &bounded).await, [None; 2]);
    ask_of_tags(&env, &bounded).await;
    assert!(session.staleness() >= alone_for);
    assert!(session.witnesses().iter().map(|witness| witness.shard).eq(SHARDS));
    nodes.remove(0).stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sealed_shards_stop_old_routers_and_reads_by_old_maps() {
    let env = real::env().expect("the real world");
    let dir = tempfile::tempdir().expect("a directory");
    let nodes = three(&env, dir.path()).await;
    let cluster = Cluster::connect(&env, vec![nodes[0].at.data.clone()]);
    write(&env, &cluster).await;
    let old = Arc::clone(&cluster.map().databases["db"]);
    let early = Timestamp::new(100).expect("in range");
    cluster.seal(&context(&env), SHARDS[0], 1, Some(early)).await.expect("sealed");
    assert_eq!(failures(&env, &cluster.covering(&old, TimeRange::ALL)).await, [None; 2], "nothing is published");

    let placement = v1::Placement { name: "default".into(), shards: 1, anywhere: 3, ..Default::default() };
    let request = v1::ApplyPlacementRequest { placement: Some(placement), start_in: None };
    cluster.apply_placement(&context(&env), request).await.expect("the resize begins");
    let mut map = cluster.map();
    while map.epochs.len() < 2 {
        map = cluster.map_at(&context(&env), map.version + 1).await.expect("the resize goes on");
    }
    let before = TimeRange::new(Timestamp::MIN, early).expect("not empty");
    for handle in [cluster.clone(), cluster.within(&Arc::new(ReadScope::new(Some(HOUR), None)))] {
        assert_eq!(failures(&env, &handle.covering(&old, TimeRange::ALL)).await, [Some(Code::StaleCatalogue); 2]);
        assert_eq!(failures(&env, &handle.covering(&old, before)).await, [None; 2]);
        assert_eq!(failures(&env, &handle.covering(&map.databases["db"], TimeRange::ALL)).await, [None; 2]);
    }

    let end = env.clock.now() + PATIENCE;
    for node in nodes.iter().cycle() {
        let scanned = ShardsClient::new(connect(&env, &node.at.data)).scan(old_scan(&cluster, SHARDS[1])).await;
        let failure = failure_of(&scanned.expect_err("no node answers a router of 0.2"), false);
        if failure.code == Code::WrongVersion {
            break;
        }
        assert!(env.clock.now() < end, "{failure}");
    }
    for node in nodes {
        node.stop().await;
    }
}
