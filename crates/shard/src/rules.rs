//! The cluster version by whose rules a shard applies entries. The leader raises it by an entry, so that all replicas
//! change their rules at the same index.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_env::Halt;
use meridian_types::{ClusterVersion, ShardId};
use parking_lot::RwLock;

use crate::{ChangeIndex, Reply, Shard};

/// Cluster versions of a node's shards. Clones share one list.
#[derive(Clone, Debug, Default)]
pub struct ShardVersions(Arc<RwLock<BTreeMap<ShardId, ClusterVersion>>>);

impl ShardVersions {
    /// Returns the version by whose rules a shard applies entries.
    pub fn of(&self, shard: ShardId) -> ClusterVersion {
        self.0.read().get(&shard).copied().unwrap_or(ClusterVersion::V0_1)
    }
}

impl Shard {
    /// Applies entries by the rules of this version from now on, and tells the node.
    pub(super) fn set_version(&mut self, version: ClusterVersion) {
        if self.version < ClusterVersion::V0_3 && version >= ClusterVersion::V0_3 {
            self.change_index = ChangeIndex::with_unknown_rows(self.engine.written_databases(), self.index);
        }
        self.version = version;
        self.engine.mix_numbers(version >= ClusterVersion::V0_2);
        self.engine.page_series(version >= ClusterVersion::V0_3);
        self.engine.write_dense_files(version >= ClusterVersion::V0_4);
        self.requests.keep_ranges(version >= ClusterVersion::V0_4);
        if let Some(files) = &self.files {
            files.versions.0.write().insert(self.id, version);
        }
    }

    /// Applies the entry that raises the version. So every replica changes its rules at the same entry.
    pub(super) fn raise_version(&mut self, version: ClusterVersion) -> Result<Reply, Halt> {
        let index = self.index;
        let newest = self.files.as_ref().map_or(ClusterVersion::NEWEST, |files| files.newest);
        if version > newest {
            let text = format!(
                "{}: entry {index} and later need cluster version {version}, which this release does not support: \
                 install {version} or a later one",
                self.id
            );
            return Err(Halt::new(text));
        }
        if version > self.version {
            self.set_version(version);
        }
        Ok(Reply::Marked { index })
    }
}
