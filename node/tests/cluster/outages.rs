//! Answers when a node of another cluster has taken over an address, and when a majority is down.

use std::time::Duration;

use meridian_client::{Cluster, Deletion, Session, connect};
use meridian_env::{Context, real};
use meridian_proto::v1::shards_client::ShardsClient;
use meridian_proto::{CLUSTER_KEY, failure_of, v1};
use meridian_query::{Plan, Selection};
use meridian_types::{Code, FieldType, NodeId, ShardId, TimeRange};

use crate::nodes::{config, init, start, three, until};
use crate::{context, count, delete, write};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_another_cluster_counts_as_down() {
    let env = real::env().expect("the real world");
    let dir = tempfile::tempdir().expect("a directory");
    let mut nodes = three(&env, dir.path()).await;
    let seeds: Vec<_> = nodes.iter().map(|node| node.at.data.clone()).collect();
    let ours = Cluster::connect(&env, seeds.clone());
    write(&env, &ours).await;
    assert_eq!(count(&env, &ours).await, 20);

    let at = nodes[0].at.clone();
    nodes.remove(0).stop().await;
    nodes.push(start(&env, config(&dir.path().join("other"), at.clone(), "r1", &[])).await);
    let other = init(&env, &at.data, 1, 2).await.expect("another cluster begins").cluster;
    until(&env, &at.data, |status| status.groups.len() == 3).await;
    let theirs = Cluster::connect(&env, vec![at.data.clone()]);
    write(&env, &theirs).await;
    delete(&env, &ours).await;
    assert_eq!((count(&env, &ours).await, count(&env, &theirs).await), (15, 20));

    let failure = ours.node_status(&context(&env), NodeId(1)).await.expect_err("it is not ours");
    assert!(failure.code == Code::WrongCluster && failure.message.contains(&other), "{failure}");

    let mut client = ShardsClient::new(connect(&env, &at.data));
    client.watch(v1::WatchRequest::default()).await.expect("routers of 0.2 name no cluster");
    let mut request = tonic::Request::new(v1::WatchRequest::default());
    request.metadata_mut().insert(CLUSTER_KEY, ours.map().cluster.parse().expect("an id"));
    assert_eq!(failure_of(&client.watch(request).await.expect_err("refused"), true).code, Code::WrongCluster);

    let mixed = Cluster::connect(&env, seeds[..2].to_vec());
    let message = mixed.conflict().await.message;
    assert!(message.contains(&format!("{} to cluster {other}", seeds[0])), "{message}");
    assert!(message.contains(&format!("{} to cluster {}", seeds[1], ours.map().cluster)), "{message}");
    assert_eq!(mixed.map().version, 0);

    // The only address of its --join is the one that was taken over.
    let second = nodes[0].at.clone();
    nodes.remove(0).stop().await;
    nodes.push(start(&env, config(&dir.path().join("2"), second, "r2", &[&at.data])).await);
    assert_eq!(count(&env, &ours).await, 15);
    for node in nodes {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_majority_is_named_with_its_shard_and_nodes() {
    let env = real::env().expect("the real world");
    let dir = tempfile::tempdir().expect("a directory");
    let mut nodes = three(&env, dir.path()).await;
    let cluster = Cluster::connect(&env, vec![nodes[0].at.data.clone()]);
    write(&env, &cluster).await;
    for node in nodes.split_off(1) {
        node.stop().await;
    }
    let context = Context::own(env.clock.now() + Duration::from_secs(5));
    let database = cluster.map().databases["db"].id;
    let plan = Plan::builder("m", TimeRange::ALL).fields([("v".to_owned(), FieldType::I64)]).build();
    let plan = plan.expect("a plan").encode().into();
    let selection = Selection::builder(TimeRange::ALL).build().expect("valid").encode().into();
    let request = Session::begin(&env).request().id;
    let (read, changed) = tokio::join!(
        cluster.scan(&context, &[ShardId(1)], database, &plan),
        cluster.delete(&context, Deletion { shard: ShardId(2), database, request, pending_from: 0, selection }),
    );
    assert_eq!(read.expect_err("no quorum").message, "s1 has lost quorum: n2 and n3 are down");
    assert_eq!(changed.expect_err("no quorum").message, "s2 has lost quorum: n2 and n3 are down");
    nodes.remove(0).stop().await;
}
