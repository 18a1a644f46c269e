//! Streams the catalogue to watchers: first the whole catalogue, then the sections that have changed. At least once a
//! second the version is sent alone, so that a watcher notices a dead connection.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use meridian_env::deadline;
use meridian_meta::Catalogue;
use meridian_proto::v1;
use meridian_types::{Authentication, EpochId};
use tokio::sync::watch;
use tonic::Status;

use super::convert;
use crate::node::Node;

const REPEAT_EVERY: Duration = Duration::from_secs(1);

/// Bytes of field entries after which an update is cut. A message has a size limit, but the number of fields has none.
const FIELDS_BYTES_MAX: usize = 1 << 20;

/// The updates for one watcher, with the content that it has already received. Wide because it has each section of the
/// catalogue.
#[derive(Default, Debug)]
pub struct Updates {
    cluster: String,
    knows_placements: bool,
    begun: bool,
    /// True if fields of the current version are still to be sent.
    more: bool,
    nodes: v1::NodeList,
    databases: v1::DatabaseList,
    shards: v1::ShardList,
    authentication: Authentication,
    /// The epochs. Each is large, and changes only when its neighbour is added or removed.
    epochs: Vec<EpochId>,
    fields: u64,
    measurements_dropped: u64,
}

impl Updates {
    /// Updates for a watcher that knows nothing yet.
    pub fn new(cluster: &str) -> Self {
        Self { cluster: cluster.to_owned(), knows_placements: true, ..Self::default() }
    }

    /// Returns the next update. It has version 0 while fields are left over, so that a watcher does not take a part of
    /// the catalogue for the whole.
    pub fn next(&mut self, catalogue: &Catalogue) -> v1::CatalogueUpdate {
        let replace = !self.begun || self.measurements_dropped != catalogue.measurements_dropped();
        if replace {
            self.fields = 0;
            self.measurements_dropped = catalogue.measurements_dropped();
        }
        let fields = v1::FieldList { replace, fields: self.next_fields(catalogue) };
        self.begun = true;
        let is_told = |placement: &str| placement.is_empty() || self.knows_placements;
        let mut databases = convert::databases(catalogue);
        databases.databases.retain(|database| is_told(&database.placement));
        let ids: Vec<EpochId> = catalogue.epochs().keys().copied().collect();
        let epochs = (self.epochs != ids).then(|| {
            let mut epochs = convert::epochs(catalogue);
            epochs.epochs.retain(|epoch| is_told(&epoch.placement));
            epochs
        });
        self.epochs = ids;
        let authentication = (self.authentication != *catalogue.authentication()).then(|| {
            self.authentication.clone_from(catalogue.authentication());
            catalogue.authentication().into()
        });
        v1::CatalogueUpdate {
            version: if self.more { 0 } else { catalogue.version() },
            cluster: self.cluster.clone(),
            nodes: changed(&mut self.nodes, v1::NodeList { nodes: convert::nodes(catalogue) }),
            databases: changed(&mut self.databases, databases),
            shards: changed(&mut self.shards, convert::shards(catalogue)),
            epochs,
            fields: (fields.replace || !fields.fields.is_empty()).then_some(fields),
            cluster_version: catalogue.cluster_version().number(),
            authentication,
        }
    }

    /// Returns the fields that the watcher lacks, as many as fit one update.
    fn next_fields(&mut self, catalogue: &Catalogue) -> Vec<v1::FieldEntry> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        self.more = false;
        for record in catalogue.field_records(self.fields) {
            bytes += record.measurement.len() + record.field.len() + 16;
            if bytes > FIELDS_BYTES_MAX && !entries.is_empty() {
                self.more = true;
                break;
            }
            entries.push(convert::field(record));
            self.fields = record.seq + 1;
        }
        entries
    }
}

/// `knows_placements` is false for callers of 0.1, which would write to the wrong shards.
pub(super) fn serve(node: Node, knows_placements: bool) -> BoxStream<'static, Result<v1::CatalogueUpdate, Status>> {
    let (catalogues, closed) = (node.watch_catalogue(), node.closed());
    let updates = Updates { knows_placements, ..Updates::new(node.cluster.as_ref()) };
    futures::stream::unfold((node, catalogues, updates), |(node, mut catalogues, mut updates)| async move {
        if updates.begun && !updates.more {
            wait(&node, &mut catalogues).await;
        }
        let catalogue = Arc::clone(&catalogues.borrow_and_update());
        let update = updates.next(&catalogue);
        Some((Ok(update), (node, catalogues, updates)))
    })
    .take_until(closed)
    .boxed()
}

async fn wait(node: &Node, catalogues: &mut watch::Receiver<Arc<Catalogue>>) {
    let clock = &*node.env.clock;
    // The result does not matter: after a change or a timeout, the next update contains the present state.
    drop(deadline(clock, clock.now() + REPEAT_EVERY, catalogues.changed()).await);
}

fn changed<T: PartialEq + Clone>(sent: &mut T, now: T) -> Option<T> {
    (*sent != now).then(|| {
        *sent = now.clone();
        now
    })
}
