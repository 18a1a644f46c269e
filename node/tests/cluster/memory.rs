//! A node near its limit of memory.

use std::time::Duration;

use meridian_env::{Env, real};
use meridian_types::{Code, Failure, NodeId};

use crate::context;
use crate::nodes::{PATIENCE, anywhere, config, init, start, until, until_metric};
use crate::table::TestTable;

/// Writes one new series after the other, until one is taken or refused as expected. Returns its failure.
async fn add_series(env: &Env, table: &TestTable, mut host: i64, is_taken: bool) -> Option<Failure> {
    let end = env.clock.now() + PATIENCE;
    loop {
        let outcome = table.write(0, host..host + 1, 0..1).await;
        if outcome.is_ok() == is_taken {
            return outcome.err();
        }
        assert!(env.clock.now() < end, "it stays at {outcome:?}");
        host += 1;
        env.clock.sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_series_are_refused_while_any_replica_is_short_of_memory() {
    // All tests share the process, so the nodes must go by their own estimates.
    let env = Env { resident_bytes: || None, ..real::env().expect("the real world") };
    let dir = tempfile::tempdir().expect("a directory");
    let mut small = config(&dir.path().join("1"), anywhere(), "r1", &[]);
    small.storage.memory_limit_bytes = 1_000_000;
    let small = start(&env, small).await;
    init(&env, &small.at.data, 3, 1).await.expect("the cluster begins");
    let mut others = Vec::new();
    for n in 2..=3 {
        let node = start(&env, config(&dir.path().join(n.to_string()), anywhere(), "r1", &[&small.at.data])).await;
        until(&env, &node.at.data, |status| status.node == n).await;
        others.push(node);
    }
    let table = TestTable::create(&env, &small, "db").await;
    table.write(0, 0..1, 0..1).await.expect("there is room");

    for (leader, first) in [(1, 10_000), (2, 20_000)] {
        table.cluster.transfer_leader(&context(&env), table.shards[0], NodeId(leader)).await.expect("it leads");
        TestTable::create(&env, &small, "pods").await.write(0, 0..30_000, 0..1).await.expect("there is room");
        until_metric(&env, &small, "memory_short", |short| short == 1).await;
        let refused = add_series(&env, &table, first, false).await.expect("a failure");
        assert_eq!(refused.code, Code::SeriesLimit);
        assert!(refused.message.contains("n1 uses") && refused.message.contains("= 1000000"), "{refused}");
        table.write(0, 0..1, 1..2).await.expect("the series is known");

        table.cluster.drop_database(&context(&env), "pods").await.expect("dropped");
        add_series(&env, &table, first + 5_000, true).await;
    }

    TestTable::create(&env, &small, "pods").await.write(0, 0..30_000, 0..1).await.expect("there is room");
    add_series(&env, &table, 30_000, false).await;
    small.stop().await;
    assert_eq!(add_series(&env, &table, 40_000, true).await, None, "a node that is gone holds nothing back");
    for node in others {
        node.stop().await;
    }
}
