//! Begins clusters, as `meridian cluster init` does.

use std::time::Duration;

use meridian_client::connect;
use meridian_env::{Env, deadline};
use meridian_proto::v1::admin_client::AdminClient;
use meridian_proto::{failure_of, v1};
use meridian_trial::{TrialError, create_database, wait_settled};
use meridian_types::{Code, NodeId};

use super::shape::HEAL_MAX;
use crate::checks::Checked;

/// Longest wait of the operator for one answer.
const ANSWER_MAX: Duration = Duration::from_secs(5);

/// Begins a cluster at the node with this address. The others join it by themselves.
pub(crate) async fn initialize(env: &Env, address: &str, request: v1::InitClusterRequest) {
    let clock = &*env.clock;
    loop {
        let mut client = AdminClient::new(connect(env, address));
        match deadline(clock, clock.now() + ANSWER_MAX, client.init_cluster(request)).await {
            Ok(Ok(_)) => return,
            // An earlier try has succeeded, and its answer was lost.
            Ok(Err(status)) if failure_of(&status, true).code == Code::ClusterExists => return,
            _ => clock.sleep(Duration::from_millis(50)).await,
        }
    }
}

/// Makes a cluster of the one node to which an address was lent. Its shards and its database have the ids of ours.
pub(crate) async fn begin_other(env: &Env, host: NodeId, shards: u32) -> Checked {
    let address = format!("{host}:7172");
    initialize(env, &address, v1::InitClusterRequest { nodes: 1, shards, replication: 1, if_absent: false }).await;
    let until = env.clock.now() + HEAL_MAX;
    create_database(env, &address, until).await.map_err(|failure| TrialError::Liveness(failure.message))?;
    wait_settled(env, &[address], 1, until).await.map(drop)
}
