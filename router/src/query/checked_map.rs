//! The map by which a query goes. Asking whether it is the newest takes as long as a short query, so the query begins
//! with the map at hand, and nothing is sent before the newest has come. Most scans bring its version along.
//!
//! Under a staleness bound, any map counts as the newest that was so within the bound.

use std::sync::Arc;

use meridian_client::Map;
use meridian_types::{Code, Failure};
use tokio::task::JoinHandle;

use crate::auth::RequestContext;
use crate::panics::PanicCatcher;

/// A map that may still turn out to be old.
#[derive(Debug)]
pub(super) struct CheckedMap<'a> {
    panics: &'a PanicCatcher,
    context: RequestContext,
    map: Arc<Map>,
    newest: Newest,
}

/// Knowledge of the newest map.
#[derive(Debug)]
enum Newest {
    Unknown,
    Asked(JoinHandle<Result<Result<Arc<Map>, Failure>, Failure>>),
    Version(u64),
    /// The map is the newest.
    Taken,
}

impl<'a> CheckedMap<'a> {
    /// Takes the map at hand.
    pub(super) fn at_hand(panics: &'a PanicCatcher, context: &RequestContext) -> Self {
        Self { panics, map: context.cluster.map(), context: context.clone(), newest: Newest::Unknown }
    }

    /// Returns the map that is the newest as far as is known.
    pub(super) fn map(&self) -> Arc<Map> {
        Arc::clone(&self.map)
    }

    /// Takes a map that is at least as new.
    pub(super) fn advance(&mut self, map: Arc<Map>) {
        self.map = map;
    }

    /// True if nobody has asked for the newest map yet.
    pub(super) fn is_unchecked(&self) -> bool {
        matches!(self.newest, Newest::Unknown)
    }

    /// Records the version of the newest map, as a scan of this query has found it.
    pub(super) fn note_version(&mut self, version: u64) {
        self.newest = Newest::Version(version);
    }

    /// Asks for the newest map, unless somebody has, and does not wait for it.
    pub(super) fn ask(&mut self) {
        if self.is_unchecked() {
            let context = self.context.clone();
            self.newest = Newest::Asked(self.panics.spawn(async move { context.cluster.refresh(&context).await }));
        }
    }

    /// Waits until the newest map is known, and takes it. Returns false if it differs from the map before.
    pub(super) async fn is_newest(&mut self) -> Result<bool, Failure> {
        self.ask();
        let newest = match &mut self.newest {
            Newest::Asked(asked) => {
                let stopped = |_| Failure::new(Code::Unreachable, "this router is shutting down: ask another");
                asked.await.map_err(stopped).flatten().flatten()
            }
            Newest::Version(version) if *version > self.map.version => {
                self.context.cluster.map_at(&self.context, *version).await
            }
            Newest::Version(_) | Newest::Unknown | Newest::Taken => Ok(self.map()),
        };
        self.newest = Newest::Taken;
        let newest = newest?;
        let is_same = newest.version == self.map.version;
        self.map = newest;
        Ok(is_same)
    }
}

impl Drop for CheckedMap<'_> {
    fn drop(&mut self) {
        if let Newest::Asked(asked) = &self.newest {
            asked.abort();
        }
    }
}
