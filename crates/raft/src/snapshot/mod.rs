//! Transfers snapshots from one replica to another. A snapshot is a machine's files: they are offered, sent, staged,
//! verified, and handed to openraft.
//!
//! The receiver stages files by their hash and keeps them over restarts of either end. So a transfer resumes where an
//! earlier one ended, and sends no file twice while there is disk space. A staged file is trusted only once the whole
//! file has the offered hash. Every single wait has a limit, but the whole transfer has none: a large snapshot may take
//! any time, as long as it makes progress.

mod fuzz; // fuzz target for offers
mod install; // handling of an offer by a replica
mod offer; // encoding of offers, with checks
mod receive; // staging of received files
mod send; // the sender, and its limits for the whole node

use meridian_proto::v1;

pub use fuzz::fuzz_offer;
pub use offer::is_file_name;
pub(crate) use receive::SnapshotStaging;
pub(crate) use send::{Transfers, send};

use crate::machine::{MachineSnapshot, ReceivedSnapshot};
use crate::types::TypeConfig;

/// Files of a snapshot, at the sender or at the receiver.
#[derive(Clone, Debug)]
pub(crate) enum SnapshotData {
    /// This replica's own files, to send.
    Own(MachineSnapshot),
    /// Another replica's files, to install.
    ReceivedSnapshot(ReceivedSnapshot),
}

pub(crate) type Snapshot = openraft::type_config::alias::SnapshotOf<TypeConfig, SnapshotData>;
pub(crate) type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;

fn reply(reply: v1::snapshot_reply::Reply) -> v1::SnapshotReply {
    v1::SnapshotReply { reply: Some(reply) }
}
