//! Streams the catalogue to watchers: first the whole catalogue, then the sections that have changed. At least once a
//! second the version is sent alone, so that a watcher notices a dead connection.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use meridian_env::deadline;
use meridian_meta::Catalogue;
use meridian_proto::{overrides_to_wire, v1};
use meridian_types::{Authentication, ContinuousQueryId, EpochId};
use tokio::sync::watch;
use tonic::Status;

use super::convert;
use crate::join::address::node_records;
use crate::meta::MetaReplica;
use crate::process::Process;

const REPEAT_EVERY: Duration = Duration::from_secs(1);

/// Bytes of field entries after which an update is cut. A message has a size limit, but the number of fields has none.
const FIELDS_BYTES_MAX: usize = 1 << 20;
/// Number of epochs that share an update with other sections. All slot tables may fill three quarters of a message.
const SHARING_EPOCHS_MAX: usize = 8;

/// The updates for one watcher, with the content that it has already received.
#[derive(Default, Debug)]
pub struct Updates {
    cluster: String,
    knows_placements: bool,
    begun: bool,
    /// The last version that was sent in full.
    complete: Option<u64>,
    /// True if parts of the current version are still to be sent.
    more: bool,
    nodes: v1::NodeList,
    databases: v1::DatabaseList,
    shards: v1::ShardList,
    authentication: Authentication,
    /// The epochs. Each is large, and changes only when its neighbour is added or removed.
    epochs: Vec<EpochId>,
    /// The continuous queries, and the last version in which the statement of one may have changed.
    continuous_queries: (Vec<ContinuousQueryId>, u64),
    settings: v1::SettingOverrides,
    fields: u64,
    measurements_dropped: u64,
}

impl Updates {
    /// Updates for a watcher that knows nothing yet.
    pub fn new(cluster: &str) -> Self {
        Self { cluster: cluster.to_owned(), knows_placements: true, ..Self::default() }
    }

    /// Returns the next update. It has version 0 while something is left over, so that a watcher does not take a part
    /// of the catalogue for the whole.
    pub fn next(&mut self, catalogue: &Catalogue) -> v1::CatalogueUpdate {
        let (version, cluster_version) = (catalogue.version(), catalogue.cluster_version().number());
        if self.complete == Some(version) {
            // Comparing the sections takes time for each shard, and each watcher is told once a second.
            return v1::CatalogueUpdate { version, cluster: self.cluster.clone(), cluster_version, ..<_>::default() };
        }
        let update = self.changes(catalogue);
        self.complete = (!self.more).then_some(version);
        update
    }

    fn changes(&mut self, catalogue: &Catalogue) -> v1::CatalogueUpdate {
        let queries = Vec::from_iter(catalogue.continuous_queries().keys().copied());
        let rewritten = if queries.is_empty() { 0 } else { catalogue.texts_changed() };
        if changed(&mut self.continuous_queries, (queries, rewritten)).is_some() {
            // They may fill most of a message.
            self.more = true;
            let continuous_queries = Some(convert::continuous_queries(catalogue));
            return v1::CatalogueUpdate { cluster: self.cluster.clone(), continuous_queries, ..<_>::default() };
        }
        let epochs = self.next_epochs(catalogue);
        if epochs.as_ref().is_some_and(|list| list.epochs.len() > SHARING_EPOCHS_MAX) {
            self.more = true;
            return v1::CatalogueUpdate { cluster: self.cluster.clone(), epochs, ..<_>::default() };
        }
        let replace = !self.begun || self.measurements_dropped != catalogue.measurements_dropped();
        if replace {
            self.fields = 0;
            self.measurements_dropped = catalogue.measurements_dropped();
        }
        let fields = v1::FieldList { replace, fields: self.next_fields(catalogue) };
        self.begun = true;
        let mut databases = convert::databases(catalogue);
        databases.databases.retain(|database| self.is_told(&database.placement));
        let authentication = (self.authentication != *catalogue.authentication()).then(|| {
            self.authentication.clone_from(catalogue.authentication());
            catalogue.authentication().into()
        });
        v1::CatalogueUpdate {
            version: if self.more { 0 } else { catalogue.version() },
            cluster: self.cluster.clone(),
            nodes: changed(&mut self.nodes, v1::NodeList { nodes: node_records(catalogue) }),
            databases: changed(&mut self.databases, databases),
            shards: changed(&mut self.shards, convert::shards(catalogue)),
            epochs,
            fields: (fields.replace || !fields.fields.is_empty()).then_some(fields),
            cluster_version: catalogue.cluster_version().number(),
            authentication,
            continuous_queries: None,
            settings: changed(&mut self.settings, overrides_to_wire(catalogue.overrides())),
            time: None,
            time_without_jump: None,
        }
    }

    fn next_epochs(&mut self, catalogue: &Catalogue) -> Option<v1::EpochList> {
        changed(&mut self.epochs, catalogue.epochs().keys().copied().collect())?;
        let mut list = convert::epochs(catalogue);
        list.epochs.retain(|epoch| self.is_told(&epoch.placement));
        Some(list)
    }

    fn is_told(&self, placement: &str) -> bool {
        placement.is_empty() || self.knows_placements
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
pub(super) fn serve(
    meta: MetaReplica,
    knows_placements: bool,
) -> BoxStream<'static, Result<v1::CatalogueUpdate, Status>> {
    let catalogues = meta.watch_catalogue();
    let closed = meta.process.closed();
    let updates = Updates { knows_placements, ..Updates::new(meta.process.cluster.as_ref()) };
    futures::stream::unfold((meta, catalogues, updates), |(meta, mut catalogues, mut updates)| async move {
        if updates.begun && !updates.more {
            wait(&meta.process, &mut catalogues).await;
        }
        let catalogue = Arc::clone(&catalogues.borrow_and_update());
        let time = meta.process.clock.for_routers().map(|time| time.nanos());
        let time_without_jump = meta.process.clock.without_jump().map(|time| time.nanos());
        let update = v1::CatalogueUpdate { time, time_without_jump, ..updates.next(&catalogue) };
        Some((Ok(update), (meta, catalogues, updates)))
    })
    .take_until(closed)
    .boxed()
}

async fn wait(process: &Process, catalogues: &mut watch::Receiver<Arc<Catalogue>>) {
    let clock = &*process.env.clock;
    // The result does not matter: after a change or a timeout, the next update contains the present state.
    drop(deadline(clock, process.ticker.next(REPEAT_EVERY), catalogues.changed()).await);
}

fn changed<T: PartialEq + Clone>(sent: &mut T, now: T) -> Option<T> {
    (*sent != now).then(|| {
        *sent = now.clone();
        now
    })
}

#[cfg(test)]
mod tests {
    use meridian_client::Map;
    use meridian_meta::{ClusterId, Command, ContinuousChange, Reply, Rules};
    use meridian_types::{ClusterVersion, ContinuousDefinition, PolicyAction, PolicyChange, SLOTS, limits};
    use prost::Message;

    use super::*;

    fn catalogue_with_epochs(count: usize) -> Catalogue {
        let mut catalogue = Catalogue::default();
        catalogue.apply(&Command::Init { cluster: ClusterId(7), nodes: 1, shards: 1, replication: 1 });
        let [addr_data, addr_raft, addr_http] = [1, 2, 3].map(|port| format!("n1:{port}"));
        catalogue.apply(&Command::Join { nonce: 1, region: "a".into(), addr_data, addr_raft, addr_http });
        catalogue.apply(&Command::Form);
        let nodes = catalogue.nodes().keys().map(|node| (*node, ClusterVersion::V0_2)).collect();
        catalogue.apply(&Command::RaiseVersion { to: ClusterVersion::V0_2, nodes });
        for name in (1..count).map(|number| format!("p{number}")) {
            let command = Command::ApplyPlacement { name, shards: Some(1), rules: Rules::anywhere(1) };
            assert_eq!(catalogue.apply(&command), Reply::Placed);
        }
        catalogue
    }

    /// Returns the size of an update with so many epochs, and with the most shards and databases, if it has those
    /// sections. Ids, lists of replicas and the names of placements are as long as they can be.
    fn bytes_at_limits(mut update: v1::CatalogueUpdate, epochs: usize) -> usize {
        let placement = "𝛼".repeat(64);
        if let Some(list) = &mut update.epochs {
            list.epochs[0].slots = vec![limits::SHARD_ID_MAX; SLOTS];
            list.epochs[0].placement.clone_from(&placement);
            list.epochs = vec![list.epochs[0].clone(); epochs];
        }
        if let Some(list) = &mut update.shards {
            let [replicas, readers] = [limits::VOTERS_MAX, limits::READERS_MAX]
                .map(|count| vec![v1::Replica { id: u64::MAX, node: u32::MAX }; count.into()]);
            let shard = v1::Shard { id: limits::SHARD_ID_MAX, replicas, readers, placement, ..list.shards[0].clone() };
            list.shards = vec![shard; limits::SHARDS_MAX as usize];
            let database = v1::Database { shard_by: vec!["t".repeat(limits::SHARD_BY_BYTES_MAX)], ..<_>::default() };
            update.databases.get_or_insert_default().databases = vec![database; limits::DATABASES_MAX];
        }
        let selectors = update.databases.as_ref().map_or(0, |_| limits::CLUSTER_RETENTION_BYTES_MAX);
        update.encoded_len() + selectors + update.fields.map_or(0, |_| FIELDS_BYTES_MAX)
    }

    #[test]
    fn continuous_queries_are_sent_when_they_change_and_their_progress_never() {
        let mut catalogue = catalogue_with_epochs(1);
        let node = catalogue.nodes().values().next().unwrap().clone();
        catalogue.apply(&Command::Register { node, location: <_>::default(), newest: ClusterVersion::V0_3 });
        catalogue.apply(&Command::RaiseVersion { to: ClusterVersion::V0_3, nodes: vec![] });
        let change = PolicyChange::new(PolicyAction::CreateDatabase, "d", "");
        catalogue.apply(&Command::ChangePolicy { change, now: <_>::default() });
        let definition = ContinuousDefinition { database: "d".into(), name: "q".into(), statement: "text".into() };
        let (mut updates, mut map) = (Updates::new("cluster"), Map::default());
        for (change, parts, queries) in [
            (ContinuousChange::Create { definition, checked_against: <_>::default() }, 2, 1),
            (ContinuousChange::SaveProgress(vec![7; 1_000]), 1, 1),
            (ContinuousChange::Drop { database: "d".into(), name: "q".into() }, 2, 0),
        ] {
            assert_eq!(catalogue.apply(&Command::Continuous(change)), Reply::Done);
            for _ in 0..parts {
                let update = updates.next(&catalogue);
                assert!(parts > 1 || update.encoded_len() < 100);
                map = map.updated(update).unwrap();
            }
            assert_eq!((map.version, map.continuous_queries().len()), (catalogue.version(), queries));
        }
    }

    #[test]
    fn the_most_epochs_and_shards_fit_the_messages() {
        for (epochs, most, parts) in
            [(SHARING_EPOCHS_MAX, SHARING_EPOCHS_MAX, 1), (SHARING_EPOCHS_MAX + 1, limits::EPOCHS_MAX, 2)]
        {
            let catalogue = catalogue_with_epochs(epochs);
            let mut updates = Updates::new("cluster");
            let mut map = Map::default();
            for part in 1..=parts {
                assert_eq!(map.version, 0, "a part is not the whole");
                let update = updates.next(&catalogue);
                assert_eq!(updates.more, part < parts);
                let bytes = bytes_at_limits(update.clone(), most);
                assert!(bytes <= limits::MESSAGE_BYTES_MAX, "{bytes} bytes with {most} epochs");
                map = map.updated(update).unwrap();
            }
            assert_eq!(map.version, catalogue.version());
            assert_eq!(map.shards.keys().filter_map(|shard| map.epoch_of(*shard)).count(), epochs);
        }
    }
}
