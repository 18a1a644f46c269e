//! A node whose catalogue is behind.

use std::time::Duration;

use meridian_client::{Cluster, connect};
use meridian_env::{Class, real};
use meridian_proto::v1;

use crate::held_work::HeldWork;
use crate::nodes::{PATIENCE, anywhere, config, start, three, until};
use crate::write;

/// A command does not repeat every step of a restore, so such a step must wait until its node has caught up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_step_of_a_restore_waits_for_a_catalogue_that_is_behind() {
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
    nodes.push(slow);
    for node in nodes {
        node.stop().await;
    }
}
