//! Reads of the shards on this node. None of them changes anything.

pub(crate) mod changes; // the change feed, and changed ranges
pub(crate) mod count; // rows that a delete would remove
pub(crate) mod names; // lists of tags, values and series
pub(crate) mod rules; // which replicas may answer a read
pub(crate) mod scan; // rows, windows and steps
pub(crate) mod tags; // tags of a measurement

use std::ops::Deref;
use std::sync::Arc;

use meridian_env::{Env, ThreadSafe};
use meridian_query::PatternCache;
use parking_lot::RwLock;

use crate::cold::ColdTier;
use crate::meta::MetaReplica;
use crate::process::Process;
use crate::replicas::Replicas;

/// Serves the reads of routers. Keeps only compiled patterns between two of them.
#[derive(Clone)]
pub(crate) struct ReadPath(ThreadSafe<Arc<ReadState>>);

/// The state behind [`ReadPath`].
pub(crate) struct ReadState {
    pub(crate) env: Env,
    pub(crate) process: Process,
    pub(crate) meta: MetaReplica,
    pub(crate) replicas: Replicas,
    cold: ColdTier,
    patterns: RwLock<PatternCache>,
}

impl Deref for ReadPath {
    type Target = ReadState;

    fn deref(&self) -> &ReadState {
        &self.0
    }
}

impl ReadPath {
    pub(crate) fn new(replicas: &Replicas, cold: &ColdTier) -> Self {
        Self(ThreadSafe::new(Arc::new(ReadState {
            env: replicas.env.clone(),
            process: replicas.process.clone(),
            meta: replicas.meta.clone(),
            replicas: replicas.clone(),
            cold: cold.clone(),
            patterns: RwLock::default(),
        })))
    }
}
