//! The hash of a shard's content as of a checksum entry. A background task computes it.

use meridian_engine::Content;
use meridian_types::LogIndex;

use crate::{Reply, Shard};

impl Shard {
    /// True if a checksum entry waits for its hash.
    pub fn is_hash_due(&self) -> bool {
        self.to_hash.is_some()
    }

    /// Returns the content to hash, once.
    pub fn take_to_hash(&mut self) -> Option<(LogIndex, Content)> {
        self.to_hash.take()
    }

    /// Stores the hash of the content as of an entry.
    pub fn hashed(&mut self, index: LogIndex, hash: u64) {
        self.checksum = self.checksum.max(Some((index, hash)));
    }

    /// Returns the index and the hash of the newest checksum entry whose hash is known.
    pub fn checksum(&self) -> Option<(LogIndex, u64)> {
        self.checksum
    }

    /// Returns the newest checksum entry that was applied since the files were opened, hashed or not.
    pub fn checksum_due(&self) -> LogIndex {
        self.checksum_due
    }

    pub(super) fn apply_checksum(&mut self) -> Reply {
        self.to_hash = Some((self.index, self.engine.content()));
        self.checksum_due = self.index;
        Reply::Marked { index: self.index }
    }
}
