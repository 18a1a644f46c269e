//! The part of a node in backups, restores and recoveries. Commands drive the first two, and whatever a dead command
//! leaves here expires. A node never sees the store of the backups. Why: docs/internals/design/backup.md.

pub(crate) mod cut; // one moment in all shards
pub(crate) mod holds; // keeps the newest entries for a follower
pub(crate) mod pins; // keeps files and logs readable
pub(crate) mod recovery; // starts shards anew from their survivors
pub(crate) mod survivor; // reads replicas that may have no majority
pub(crate) mod uploads; // receives the files of a full restore

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Env, Instant, ThreadSafe};
use meridian_meta::{Command, RestoreStage, RestoreStep, UndoStep};
use meridian_types::{Code, Failure, RestoreId};

use crate::cold::ColdTier;
use crate::meta::MetaReplica;
use crate::process::Process;
use crate::replicas::Replicas;

/// Silence after which a command counts as dead.
const LEASE: Duration = Duration::from_secs(60);
/// The same for an undo, which the next command can continue.
const UNDO_LEASE: Duration = Duration::from_secs(3_600);
const UNDO_PAUSE_MAX: Duration = Duration::from_nanos(meridian_types::limits::UNDO_PAUSE_NANOS_MAX);
const EXPIRE_EVERY: Duration = Duration::from_secs(2);

/// This node's part in backups, and all that it keeps in memory for them.
#[derive(Clone)]
pub(crate) struct Backups(ThreadSafe<Arc<BackupsState>>);

/// The state behind [`Backups`].
pub(crate) struct BackupsState {
    pub(crate) env: Env,
    pub(crate) process: Process,
    pub(crate) meta: MetaReplica,
    pub(crate) replicas: Replicas,
    cold: ColdTier,
    pins: pins::Pins,
    pub(crate) holds: holds::LogHolds,
    pub(crate) cuts: cut::OpenCuts,
    pub(crate) uploads: uploads::Uploads,
}

impl Deref for Backups {
    type Target = BackupsState;

    fn deref(&self) -> &BackupsState {
        &self.0
    }
}

impl Backups {
    pub(crate) fn new(replicas: &Replicas, cold: &ColdTier) -> Self {
        Self(ThreadSafe::new(Arc::new(BackupsState {
            env: replicas.env.clone(),
            process: replicas.process.clone(),
            meta: replicas.meta.clone(),
            replicas: replicas.clone(),
            cold: cold.clone(),
            pins: pins::Pins::default(),
            holds: holds::LogHolds::default(),
            cuts: cut::OpenCuts::default(),
            uploads: uploads::Uploads::default(),
        })))
    }
}

/// Releases the pins of dead commands and aborts their restores, for as long as it is polled.
pub(crate) async fn expire(backups: Backups) {
    let mut seen = BTreeMap::new();
    let mut pauses = BTreeMap::new();
    loop {
        backups.meta.process.ticker.tick(EXPIRE_EVERY).await;
        holds::release_expired(&backups);
        pins::release_expired(&backups).await;
        abort_silent_restores(&backups.meta, &mut seen).await;
        end_long_pauses(&backups.meta, &mut pauses).await;
    }
}

/// `seen` has the time at which this leader first saw the last step of each restore.
async fn abort_silent_restores(meta: &MetaReplica, seen: &mut BTreeMap<(RestoreId, u64), Instant>) {
    let now = meta.env.clock.now();
    let catalogue = meta.catalogue();
    let steps = catalogue.restores().iter().filter(|_| meta.is_leader()).map(|(id, one)| (*id, one.renewed));
    *seen = steps.map(|step| (step, seen.get(&step).copied().unwrap_or(now))).collect();
    for ((id, _), since) in seen {
        if now > *since + if catalogue.undos().contains_key(id) { UNDO_LEASE } else { LEASE }
            && meta.command(&Command::Restore(*id, RestoreStep::Abort), now + EXPIRE_EVERY).await.is_ok()
        {
            tracing::warn!(restore = %id, "a restore is aborted, because its command is silent");
        }
    }
}

/// Lets writes go on that wait for an undo. `seen` has the time at which this leader first saw each pause.
async fn end_long_pauses(meta: &MetaReplica, seen: &mut BTreeMap<(RestoreId, u32), Instant>) {
    let now = meta.env.clock.now();
    let catalogue = meta.catalogue();
    let paused = catalogue.undos().iter().filter(|(_, undo)| undo.is_paused && meta.is_leader());
    *seen =
        paused.map(|(id, undo)| (*id, undo.pause)).map(|one| (one, seen.get(&one).copied().unwrap_or(now))).collect();
    // A pause may have begun a whole period before it was seen.
    for ((id, pause), _) in seen.iter().filter(|(_, since)| now + EXPIRE_EVERY >= **since + UNDO_PAUSE_MAX) {
        let proceed = RestoreStep::Stage(RestoreStage::Undo(UndoStep::Proceed(*pause)));
        if meta.command(&Command::Restore(*id, proceed), now + EXPIRE_EVERY).await.is_ok() {
            tracing::warn!(restore = %id, "writes go on, because the last step of an undo takes too long");
        }
    }
}

/// Makes the failure of a step that may succeed later, or on another replica.
fn not_ready(why: impl std::fmt::Display) -> Failure {
    Failure::new(Code::NotReady, why.to_string())
}
