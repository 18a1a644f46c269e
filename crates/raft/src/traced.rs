//! Finds the entries of traced requests on their way through a leader. The log has no place for a trace, so they are
//! known by their request ids, and followers record no spans.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use meridian_env::{Env, Trace, TraceSpan};
use meridian_types::RequestId;
use parking_lot::Mutex;

/// The traced entries of one replica that have no reply yet.
#[derive(Default, Debug)]
pub(crate) struct TracedEntries {
    /// Spares all other entries the lock.
    has_any: AtomicBool,
    all: Mutex<Vec<(RequestId, Trace, Env)>>,
}

/// Keeps an entry traced until it is dropped.
#[derive(Debug)]
pub struct TracedEntry {
    entries: Arc<TracedEntries>,
    parent: Trace,
}

impl TracedEntries {
    pub(crate) fn add(self: &Arc<Self>, env: &Env, request: RequestId, parent: &Trace) -> TracedEntry {
        let mut all = self.all.lock();
        all.push((request, parent.clone(), env.clone()));
        self.has_any.store(true, Ordering::Relaxed);
        TracedEntry { entries: Arc::clone(self), parent: parent.clone() }
    }

    /// Begins a span below each trace of these entries.
    pub(crate) fn begin(
        &self,
        requests: impl Iterator<Item = RequestId>,
        span: fn(&Env, &Trace) -> TraceSpan,
    ) -> Vec<TraceSpan> {
        if !self.has_any.load(Ordering::Relaxed) {
            return Vec::new();
        }
        let all = self.all.lock();
        let traced = requests.flat_map(|request| all.iter().filter(move |(known, ..)| *known == request));
        traced.map(|(_, parent, env)| span(env, parent)).collect()
    }
}

impl Drop for TracedEntry {
    fn drop(&mut self) {
        let mut all = self.entries.all.lock();
        all.retain(|(_, parent, _)| *parent != self.parent);
        self.entries.has_any.store(!all.is_empty(), Ordering::Relaxed);
    }
}
