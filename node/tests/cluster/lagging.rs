//! A node whose catalogue is behind, or that has none yet.

use std::time::Duration;

use meridian_client::{Cluster, connect};
use meridian_env::{Class, real};
use meridian_proto::v1;
use meridian_proto::v1::cold_task_request::Task;

use crate::held_work::HeldWork;
use crate::nodes::{PATIENCE, anywhere, config, start, status, three, until};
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
    let settings = config(dir.path(), anywhere(), "r1", &[]);
    start(&env, settings.clone()).await.stop().await;
    env.disk.replace(&dir.path().join("generation.toml"), b"generation = 7\nnodes = []").expect("written");
    let node = start(&env, settings).await;
    let told = status(&env, &node.at.data).await;
    assert_eq!((&*told.cluster, told.generation.map(|generation| generation.at_start)), ("", Some(7)));
    node.stop().await;
}
