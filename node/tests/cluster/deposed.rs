//! Reads that wait for a thread while their node loses the leadership.

use std::time::Duration;

use futures::TryStreamExt;
use meridian_client::connect;
use meridian_env::{Class, Env, deadline, real};
use meridian_proto::v1::shards_client::ShardsClient;
use meridian_proto::{failure_of, v1};
use meridian_query::Plan;
use meridian_types::{FieldType, Kind, NodeId, TimeRange};

use crate::context;
use crate::held_work::HeldWork;
use crate::nodes::{PATIENCE, three};
use crate::table::TestTable;

/// Too many series to open a view of them inline.
const HOSTS: i64 = 1_000;
const KINDS_OF_READ: usize = 5;

fn plan() -> Plan {
    Plan::builder("m", TimeRange::ALL).fields([("v".to_owned(), FieldType::F64)]).build().expect("a plan")
}

/// Sends each kind of read of the first shard to one node, all at once. Returns how they fail.
async fn read_failures(env: &Env, table: &TestTable, address: &str) -> [Option<Kind>; KINDS_OF_READ] {
    let map = table.cluster.map();
    let shard = table.shards[0].0;
    let incarnation = map.shards[&table.shards[0]].incarnation.0;
    let database = map.databases["db"].id.0;
    let deadline_ms = PATIENCE.as_millis() as u32;
    let shards = vec![v1::ShardRef { shard, incarnation }];
    let scan = v1::ScanRequest { shards, database, deadline_ms, plan: plan().encode().into(), ..Default::default() };
    let lists = vec![v1::NameList { plan: scan.plan.clone(), of: v1::NamesOf::Series.into(), ..Default::default() }];
    let names = v1::NamesRequest { shard, incarnation, database, deadline_ms, lists, ..Default::default() };
    let tags = v1::TagsRequest { shard, incarnation, database, deadline_ms, ..Default::default() };
    let count = v1::ShardCount { shard, incarnation, database, deadline_ms, ..Default::default() };
    let source = Some(v1::ShardDatabase { shard, incarnation, database });
    let changes = v1::ChangedRangesRequest { source, after: 0, deadline_ms };
    let client = ShardsClient::new(connect(env, address));
    let results = tokio::join!(
        async { client.clone().scan(scan).await?.into_inner().try_collect::<Vec<_>>().await.map(drop) },
        async { client.clone().names(names).await?.into_inner().try_collect::<Vec<_>>().await.map(drop) },
        async { client.clone().tags(tags).await.map(drop) },
        async { client.clone().count(count).await.map(drop) },
        async { client.clone().changed_ranges(changes).await.map(drop) },
    );
    <[_; KINDS_OF_READ]>::from(results).map(|result| result.err().map(|status| failure_of(&status, false).kind()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deposed_leader_refuses_its_waiting_reads_and_the_client_asks_the_new_one() {
    let (env, work) = HeldWork::wrap(real::env().expect("the real world"), &[]);
    let dir = tempfile::tempdir().expect("a directory");
    let nodes = three(&env, dir.path()).await;
    let table = TestTable::create(&env, &nodes[0], "db").await;
    table.cluster.transfer_leader(&context(&env), table.shards[0], NodeId(1)).await.expect("the first node leads");
    // A node that has just started takes its shards back, unless it has seen itself lead them. It looks every 250 ms.
    env.clock.sleep(Duration::from_secs(1)).await;
    table.write(0, 0..HOSTS, 0..1).await.expect("stored");
    assert_eq!(read_failures(&env, &table, &nodes[0].at.data).await, [None; KINDS_OF_READ]);

    work.classes.send_replace(&[Class::Scan]);
    let depose = async {
        let mut held = work.held.subscribe();
        let all_wait = held.wait_for(|held| *held > KINDS_OF_READ);
        drop(deadline(&*env.clock, env.clock.now() + PATIENCE, all_wait).await.expect("all reads wait"));
        table.cluster.transfer_leader(&context(&env), table.shards[0], NodeId(2)).await.expect("the second leads");
        table.write(0, 0..1, 1..2).await.expect("stored");
        work.classes.send_replace(&[]);
    };
    let plan = plan();
    let (failures, rows, ()) = tokio::join!(read_failures(&env, &table, &nodes[0].at.data), table.read(&plan), depose);
    assert_eq!(failures, [Some(Kind::Retry); KINDS_OF_READ]);
    assert_eq!(rows.len() as i64, HOSTS + 1);
    for node in nodes {
        node.stop().await;
    }
}
