//! Limits the rate at which a new learner gets the log that it has missed. That log stands in for a snapshot, so both
//! share one limit. Later entries are not limited, or a learner of a busy shard would never catch up.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use meridian_types::{LogIndex, ReplicaId};
use openraft::raft::AppendEntriesRequest;
use parking_lot::Mutex;

use crate::membership::Members;
use crate::snapshot::Transfers;
use crate::types::{Payload, TypeConfig};

type Request = AppendEntriesRequest<TypeConfig>;

/// The learners that this replica has added, each with the end of the log at that time. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Backlog(Arc<Mutex<BTreeMap<ReplicaId, LogIndex>>>);

impl Backlog {
    /// Records a learner that joins these members.
    pub(crate) fn add(&self, learner: ReplicaId, last: LogIndex, members: &Members) {
        let mut learners = self.0.lock();
        learners.retain(|other, _| members.learners.contains_key(other));
        learners.insert(learner, last);
    }

    /// Passes on the requests for `target`, and delays those with entries of its backlog.
    pub(crate) fn throttle(
        self,
        requests: impl Stream<Item = Request> + Send + 'static,
        target: ReplicaId,
        transfers: Arc<Transfers>,
    ) -> impl Stream<Item = Request> + Send + Unpin + 'static {
        let last = self.0.lock().get(&target).copied();
        Box::pin(requests.then(move |request| {
            let bytes = last.map_or(0, |last| bytes_up_to(&request, last));
            let transfers = (bytes > 0).then(|| Arc::clone(&transfers));
            async move {
                if let Some(transfers) = transfers {
                    transfers.throttle(bytes).await;
                }
                request
            }
        }))
    }
}

fn bytes_up_to(request: &Request, last: LogIndex) -> u64 {
    let sizes = request.entries.iter().filter(|entry| entry.log_id.index <= last.0).map(|entry| match &entry.payload {
        Payload::Normal(command) => command.payload.len() as u64,
        Payload::Blank | Payload::Membership(_) => 0,
    });
    sizes.sum()
}
