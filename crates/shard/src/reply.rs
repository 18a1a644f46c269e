//! The reply of a shard to an entry. The request table keeps it for repetitions.

use meridian_types::{Code, Failure, LogIndex, SeriesNumber, Timestamp, Witness};

use crate::requests::Weight;

/// Largest size of an outcome in the manifest, without its text.
const OUTCOME_WEIGHT: usize = 64;

/// Reply of a shard to an entry.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Reply {
    /// The frame was stored as this many field values. `series` has the numbers of the series that the frame names by
    /// key, in the frame's order. The request table does not keep them.
    Written { witness: Witness, points: u64, series: Vec<SeriesNumber> },
    /// The entry was refused: it has stored nothing.
    Refused(Failure),
    /// The database was dropped.
    Dropped,
    /// The rows were deleted. `newest_border` is the last border between epochs that the router knew.
    Deleted { witness: Witness, newest_border: Option<Timestamp> },
    /// The rows before the cutoff were removed.
    Cut,
    /// An entry of the leader's own took effect at this index, such as a checksum, a version or a mark of series.
    Marked { index: LogIndex },
    /// The replies to the writes of a batch, in their order.
    Batch(Vec<Reply>),
}

impl Reply {
    pub(super) fn refusal_code(&self) -> Option<Code> {
        match self {
            Self::Refused(failure) => Some(failure.code),
            _ => None,
        }
    }

    /// Returns the reply for a repetition of the request.
    pub(super) fn without_series(&self) -> Self {
        match self {
            Self::Written { witness, points, .. } => {
                Self::Written { witness: *witness, points: *points, series: Vec::new() }
            }
            other => other.clone(),
        }
    }
}

impl Weight for Reply {
    fn weight(&self) -> usize {
        OUTCOME_WEIGHT
            + match self {
                Self::Refused(failure) => failure.message.len(),
                Self::Written { .. } | Self::Dropped | Self::Deleted { .. } | Self::Cut | Self::Marked { .. } => 0,
                Self::Batch(replies) => replies.iter().map(Self::weight).sum(),
            }
    }
}
