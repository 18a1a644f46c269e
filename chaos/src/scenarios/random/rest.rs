//! Checks a cluster whose nodes have come and gone, once all faults have ended: it comes to rest, its placements hold,
//! nothing is left of copies that have moved, and nodes that were removed are never heard again.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use meridian_env::Env;
use meridian_meta::PLACEMENT_DEFAULT;
use meridian_proto::v1;
use meridian_trial::moves::{cluster_status, open_moves};
use meridian_trial::{TrialError, Violation, statuses};

use super::Clients;
use crate::checks::META;
use crate::cluster::HostState;
use crate::scenarios::shape::{FRONT, Shape};

/// Time for which the plan must stay empty.
const REST: Duration = Duration::from_secs(60);
/// Longest time until that has been so.
pub(crate) const REST_MAX: Duration = Duration::from_secs(180);
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Runs all checks. Removed nodes are started once more, and must end by themselves.
pub(crate) async fn check(env: &Env, shape: &Shape, clients: &Clients) -> Result<(), TrialError> {
    let removed = clients.removed.lock().clone();
    for host in removed.clone() {
        clients.machines.act(move |machines| machines.switch_on(&host.to_string())).await;
    }
    wait_for_rest(env, shape).await?;
    for host in removed.clone() {
        let has_ended = clients.machines.act(move |machines| {
            let host = host.to_string();
            machines.was_refused(&host) && machines.state(&host) == HostState::Halted
        });
        ensure(has_ended.await, || format!("{host} was removed, and runs"))?;
    }
    let status = cluster_status(env, FRONT).await.map_err(|failure| TrialError::Liveness(failure.message))?;
    let nodes: Vec<&v1::Node> = status.nodes.iter().flat_map(|state| &state.node).collect();
    ensure(nodes.len() + removed.len() == shape.nodes as usize, || format!("one of {removed:?} is back: {nodes:?}"))?;
    for shard in &status.shards {
        let rules = status.placements.iter().find(|rules| {
            rules.name == shard.placement || shard.placement.is_empty() && rules.name == PLACEMENT_DEFAULT
        });
        ensure(rules.is_some_and(|rules| obeys(shard, rules, &nodes)), || {
            format!("{shard:?} breaks {rules:?} on {nodes:?}")
        })?;
    }
    for node in &nodes {
        let is_here = |shard: &&v1::Shard| shard.replicas.iter().any(|replica| replica.node == node.id);
        let placed: BTreeSet<u32> = status.shards.iter().filter(is_here).map(|shard| shard.id).chain([META]).collect();
        let own = statuses(env, std::slice::from_ref(&node.data_address)).await.pop().flatten();
        let (Some(own), Some(host)) = (own, shape.host_at(&node.data_address)) else {
            return Err(TrialError::Liveness(format!("{} does not answer", node.data_address)));
        };
        let strangers = strangers(&own, &nodes);
        ensure(strangers.is_empty(), || format!("{host} still talks to the removed nodes {strangers:?}"))?;
        let stray = own.logged_groups.iter().find(|group| !placed.contains(group));
        ensure(stray.is_none(), || format!("{host} keeps the log of group {stray:?}, which is not placed there"))?;
        let files = clients.machines.act(move |machines| machines.parts(&host.to_string()).disk().files()).await;
        let stray = files.into_iter().find(|(path, _)| shard_of(path).is_some_and(|shard| !placed.contains(&shard)));
        ensure(stray.is_none(), || format!("{host} keeps {stray:?}, whose shard is not placed there"))?;
    }
    Ok(())
}

async fn wait_for_rest(env: &Env, shape: &Shape) -> Result<(), TrialError> {
    let (mut since, until) = (env.clock.now(), env.clock.now() + REST_MAX * shape.slower());
    while env.clock.now() < since + REST {
        env.clock.sleep(LOOK_EVERY).await;
        match open_moves(env, FRONT).await {
            Ok(open) if open.is_empty() => {}
            open if env.clock.now() + REST > until => {
                return Err(TrialError::Liveness(format!("the cluster does not come to rest: {open:?}")));
            }
            _ => since = env.clock.now(),
        }
    }
    Ok(())
}

/// True if a shard has as many copies as its rules want in each region, or else in as many regions as there can be.
fn obeys(shard: &v1::Shard, rules: &v1::Placement, nodes: &[&v1::Node]) -> bool {
    let copies = nodes.iter().filter(|node| shard.replicas.iter().any(|replica| replica.node == node.id));
    let mut regions: Vec<&String> = copies.map(|node| &node.region).collect();
    regions.sort_unstable();
    if rules.voters.is_empty() {
        let all: BTreeSet<_> = nodes.iter().map(|node| &node.region).collect();
        let used: BTreeSet<_> = regions.iter().collect();
        return regions.len() == rules.anywhere as usize && used.len() == all.len().min(regions.len());
    }
    let mut wanted: Vec<&String> =
        rules.voters.iter().flat_map(|want| vec![&want.region; want.voters as usize]).collect();
    wanted.sort_unstable();
    regions == wanted
}

/// Returns the nodes that this one calls, or sends the catalogue to, although they are not in the cluster.
fn strangers(own: &v1::NodeStatusReply, nodes: &[&v1::Node]) -> Vec<u64> {
    let followers = own.groups.iter().filter(|group| group.group == META).flat_map(|group| &group.members);
    let heard = own.round_trips.iter().map(|trip| trip.node.into()).chain(followers.map(|member| member.replica));
    heard.filter(|id| nodes.iter().all(|node| u64::from(node.id) != *id)).collect()
}

/// Returns the shard in whose directory a file is, be it one of its own or one that was received for it.
fn shard_of(file: &Path) -> Option<u32> {
    file.parent()?.iter().find_map(|name| name.to_str()?.strip_prefix('s')?.split('-').next()?.parse().ok())
}

fn ensure(holds: bool, why: impl FnOnce() -> String) -> Result<(), TrialError> {
    if holds { Ok(()) } else { Err(Violation::Other(why()).into()) }
}
