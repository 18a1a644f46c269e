//! Finds out which cluster the first addresses belong to. If they disagree, nothing tells which cluster is meant, so
//! none is used.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use meridian_env::deadline;
use meridian_proto::v1;
use meridian_types::{Code, Failure};

use crate::cluster::Inner;

/// Longest wait for the answers.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// Longest wait for the others, once most addresses have answered.
const REST_MAX: Duration = Duration::from_millis(100);

/// Returns the cluster of the nodes that answer; `None` if none of them has one yet.
pub(super) async fn cluster_of(inner: &Inner, seeds: &[Arc<str>]) -> Result<Option<String>, Failure> {
    let clock = &*inner.env.clock;
    let mut answers: FuturesUnordered<_> = seeds.iter().map(|address| ask(inner, address)).collect();
    let mut clusters: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    let mut end = clock.now() + ANSWER_MAX;
    while let Ok(Some(answer)) = deadline(clock, end, answers.next()).await {
        let Some((address, cluster)) = answer else { continue };
        let addresses = clusters.entry(cluster).or_default();
        addresses.push(address);
        addresses.sort_unstable();
        if 2 * addresses.len() > seeds.len() {
            end = end.min(clock.now() + REST_MAX);
        }
    }
    if clusters.len() <= 1 {
        return Ok(clusters.into_keys().next());
    }
    let each: Vec<_> = clusters.iter().map(|(id, at)| format!("{} to cluster {id}", at.join(" and "))).collect();
    let message = format!(
        "the nodes belong to different clusters: {}. Leave out the addresses of the wrong cluster, or stop its nodes",
        each.join("; ")
    );
    Err(Failure::new(Code::WrongCluster, message))
}

async fn ask<'a>(inner: &Inner, address: &'a Arc<str>) -> Option<(&'a str, String)> {
    let status = match inner.channels.admin(address).node_status(v1::NodeStatusRequest {}).await {
        Ok(status) => status.into_inner(),
        Err(status) => {
            if status.code() == tonic::Code::PermissionDenied {
                tracing::warn!(address = &**address, why = status.message(), "a node refuses this process");
            }
            return None;
        }
    };
    (!status.cluster.is_empty()).then_some((&**address, status.cluster))
}
