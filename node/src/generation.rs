//! Raises and stores the generation of this node's directory, and those of the other nodes. By them, a node finds out
//! that it runs on an older copy of its directory. Why: docs/internals/design/cluster.md.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Class, Env, deadline, run as run_job};
use meridian_raft::{Generation, GenerationRecord};
use meridian_types::NodeId;
use serde::{Deserialize, Serialize};

use crate::identity::{read_note, write_note};
use crate::meta::MetaReplica;
use crate::process::Process;
use crate::replicas::Replicas;

/// File with the generations.
const FILE: &str = "generation.toml";
/// File that exists while the directory is known to be rolled back. An operator may remove it to accept the loss.
const ROLLED_BACK: &str = "rolled-back.txt";
const ROLLED_BACK_TEXT: &str = "This directory is an older copy, and may lack acknowledged writes. The node removes \
    this file once it has caught up. See docs/operating/nodes.md.\n";
/// Time between two generations of a running node. An image that is only this much older may go unnoticed.
const STEP_EVERY: Duration = Duration::from_secs(10);
/// Time between two checks of whether the start may be counted, or a node that was rolled back has caught up.
const CHECK_EVERY: Duration = Duration::from_millis(500);

#[derive(Serialize, Deserialize, Default)]
struct GenerationFile {
    generation: u64,
    /// Id and generation of each other node.
    nodes: Vec<(u32, u64)>,
}

/// Reads the stored generations.
pub(crate) async fn read(env: &Env, dir: &Path) -> GenerationRecord {
    let file: GenerationFile = read_note(env, dir.join(FILE)).await.unwrap_or_default();
    let disk = Arc::clone(&env.disk);
    let dir = dir.to_owned();
    let is_marked = move || disk.list(&dir).is_ok_and(|names| names.iter().any(|name| name == ROLLED_BACK));
    GenerationRecord {
        own: Generation(file.generation),
        peers: file.nodes.into_iter().map(|(node, generation)| (NodeId(node), Generation(generation))).collect(),
        is_rolled_back: run_job(&*env.work, Class::Serial, is_marked).await,
    }
}

/// Keeps the files current for as long as it is polled. `stored` is the record that [`read`] has returned.
pub(crate) async fn run(replicas: Replicas, mut stored: GenerationRecord) {
    let clock = &*replicas.env.clock;
    let generations = replicas.process.raft.generations();
    // `None` until the start of this process is counted.
    let mut step_at = None;
    loop {
        if generations.is_rolled_back() && has_caught_up(&replicas) {
            generations.set_caught_up();
        }
        let mut record = generations.record();
        let is_due = step_at.is_none_or(|at| clock.now() >= at) && may_advance(&replicas.meta);
        if is_due {
            record.own = if step_at.is_none() { record.own.next_start() } else { record.own.next_step() };
        }
        if record != stored && store(&replicas.meta, &mut stored, record).await {
            generations.set_own(stored.own);
            if is_due && step_at.replace(clock.now() + STEP_EVERY).is_none() {
                replicas.process.raft.probe().await;
            }
        }
        let pause = if generations.is_rolled_back() || step_at.is_none() { CHECK_EVERY } else { STEP_EVERY };
        let _ = deadline(clock, clock.now() + pause, generations.wait_for_news()).await;
    }
}

/// True once a majority of the neighbours has compared generations. An old copy that was started again and again on
/// its own would otherwise overtake the generation that the others know.
fn may_advance(meta: &MetaReplica) -> bool {
    let others = meta.process.raft.reachable();
    let compared = others.iter().filter(|(other, _)| meta.process.raft.generations().is_compared_with(*other)).count();
    // A node that knows no other one may just not have learned of them yet, unless it leads the catalogue.
    if others.is_empty() { meta.is_leader() } else { 2 * (compared + 1) > others.len() + 1 }
}

/// True if the catalogue has caught up, and so has each replica that it places here.
fn has_caught_up(replicas: &Replicas) -> bool {
    if !replicas.meta.group.has_caught_up() {
        return false;
    }
    let catalogue = replicas.meta.catalogue();
    let running = replicas.running.read().clone();
    let placed =
        catalogue.shards().values().filter(|shard| shard.replicas.iter().any(|one| one.node == replicas.process.id));
    // Each replica is asked, because that also lets it vote again.
    placed.filter(|shard| !running.get(&shard.id).is_some_and(|group| group.has_caught_up())).count() == 0
}

/// Returns true if the whole record is on disk. The mark comes first: the new generation would hide the rollback.
async fn store(meta: &MetaReplica, stored: &mut GenerationRecord, record: GenerationRecord) -> bool {
    if record.is_rolled_back != stored.is_rolled_back {
        if !set_mark(&meta.process, record.is_rolled_back).await {
            return false;
        }
        stored.is_rolled_back = record.is_rolled_back;
    }
    let known = record.peers.iter().filter(|(other, _)| !meta.catalogue().is_forgotten(**other));
    let nodes = known.map(|(other, generation)| (other.0, generation.0)).collect();
    let is_written =
        write_note(&meta.env, meta.process.dir.join(FILE), GenerationFile { generation: record.own.0, nodes }).await;
    if is_written {
        *stored = record;
    }
    is_written
}

async fn set_mark(process: &Process, is_rolled_back: bool) -> bool {
    if is_rolled_back {
        tracing::warn!(
            node = %process.id,
            "this node has started from an older copy of its directory: until it has caught up, its groups elect a \
             leader with it only if all their voters answer"
        );
    } else {
        tracing::info!(node = %process.id, "this node has caught up with what its directory had lost");
    }
    let disk = Arc::clone(&process.env.disk);
    let path = process.dir.join(ROLLED_BACK);
    let change = move || match is_rolled_back {
        true => disk.replace(&path, ROLLED_BACK_TEXT.as_bytes()),
        false => disk.remove(&path).or_else(|e| if e.kind() == std::io::ErrorKind::NotFound { Ok(()) } else { Err(e) }),
    };
    let changed = run_job(&*process.env.work, Class::Serial, change).await;
    changed.inspect_err(|error| tracing::warn!(%error, "{ROLLED_BACK} is changed later")).is_ok()
}
