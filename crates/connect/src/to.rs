//! Targets of pipelines. All take the changes of a feed; only Meridian also takes the rows of messages.

pub(crate) mod http;
pub(crate) mod kafka;
pub(crate) mod meridian;
pub(crate) mod postgres;

use meridian_proto::v1;
use meridian_types::Failure;

/// A write or delete of the feed.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Change {
    Write(v1::ChangedRows),
    Delete(v1::DeletedRows),
}

/// A target of the source `changes`. It retries outages and unknown outcomes itself, without limit, with an `Outage`.
/// An error stops the pipeline. Each call may be dropped at any point when the process stops.
pub(crate) trait ChangeTarget {
    /// Returns the position that the target has stored with its data. Only PostgreSQL stores one.
    async fn position(&mut self) -> Result<Option<String>, Failure> {
        Ok(None)
    }

    /// Applies the changes in their order, and returns when the target has acknowledged all. Counts the rows, deletes
    /// and rejections. `position` follows the last change, if the feed has sent one there.
    async fn apply(&mut self, changes: &[Change], position: Option<&str>) -> Result<(), Failure>;
}
