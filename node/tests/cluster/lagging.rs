//! A node whose catalogue is behind, or that has none yet.

use std::time::Duration;

use meridian_client::{Cluster, connect};
use meridian_env::{Class, real};
use meridian_proto::v1;
use meridian_proto::v1::cold_task_request::Task;

use crate::held_work::HeldWork;
use crate::nodes::{PATIENCE, anywhere, config, init, start, status, three, until};
use crate::write;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_step_of_a_restore_waits_for_its_catalogue_and_can_be_repeated() {
    let env = real::env().expect("the real world");
    let (slow_env, work) = HeldWork::wrap(env.clone(), &[]);
    let dir = tempfile::tempdir().expect("a directory");
    let mut nodes = three(&env, dir.path()).await;
    let join = [&*nodes[0].at.data];
    let slow = start(&slow_env, config(&dir.path().join("slow"), anywhere(), "r4", &join)).await;
    let cluster = Cluster::connect(&env, vec![nodes[0].at.data.clone()]);
    let node = until(&env, &slow.at.data, |status| status.node != 0).await.node;
    let mut backups = v1::backups_client::BackupsClient::new(connect(&env, &slow.at.data));
    let mut seed = async || {
        let refusal = backups.seed_shard(v1::SeedShardRequest { node, shard: 99, ..Default::default() }).await;
        refusal.expect_err("there is no restore").message().to_owned()
    };
    let end = env.clock.now() + PATIENCE;
    while !seed().await.contains("knows of no restore") {
        assert!(env.clock.now() < end, "the new node does not serve");
        env.clock.sleep(Duration::from_millis(50)).await;
    }

    work.classes.send_replace(&[Class::Answer, Class::Apply]);
    write(&env, &cluster).await;
    let release = async {
        // By then the node has learned the newest version from another one.
        env.clock.sleep(Duration::from_secs(2)).await;
        work.classes.send_replace(&[]);
    };
    let (refusal, _) = tokio::join!(seed(), release);
    assert!(refusal.contains("knows of no restore"), "{refusal}");

    // No store is known here. The second call shows that the task begins anew.
    let mut tier = v1::cold_tier_client::ColdTierClient::new(connect(&env, &slow.at.data));
    for (task, text) in [(Some(Task::StoreObject(<_>::default())), "is behind"), (None, "has no kind")] {
        let request = v1::ColdTaskRequest { node, id: 1, shard: 99, task };
        let refusal = loop {
            if let Err(refusal) = tier.run_cold_task(request.clone()).await {
                break refusal;
            }
        };
        assert!(refusal.message().contains(text), "{refusal}");
    }
    nodes.push(slow);
    for node in nodes {
        node.stop().await;
    }
}

/// Routers compare it before their first call, which may arrive just after the node has begun to serve.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_tells_its_generation_before_it_names_a_cluster() {
    let env = real::env().expect("the real world");
    let dir = tempfile::tempdir().expect("a directory");
    let [member, waiting] = ["member", "waiting"].map(|name| config(&dir.path().join(name), anywhere(), "r1", &[]));
    let node = start(&env, member.clone()).await;
    init(&env, &node.at.data, 1, 1).await.expect("the cluster begins");
    let counted = until(&env, &node.at.data, |status| status.generation.is_some_and(|told| told.current > 0)).await;
    node.stop().await;

    // A node without a cluster stays as a member is at its start.
    start(&env, waiting.clone()).await.stop().await;
    let stored = env.disk.read(&member.data.join("generation.toml"), 1 << 10).expect("it is stored");
    env.disk.replace(&waiting.data.join("generation.toml"), &stored).expect("it is copied");
    let node = start(&env, waiting).await;
    let told = status(&env, &node.at.data).await;
    assert_eq!(told.cluster, "");
    assert!(told.generation.map(|told| told.at_start) >= counted.generation.map(|counted| counted.current));
    node.stop().await;
}
