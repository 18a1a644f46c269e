//! A local fault as a value.

/// A fault after which this process can promise nothing any more: its disk failed or lost data, or the log holds an
/// entry of a newer version. The component that returns it sends no reply and no acknowledgement. `node::run` returns
/// it, `main` aborts the process, and a simulation crashes the host.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("halt: {reason}")]
pub struct Halt {
    /// The failure, in words for the operator.
    pub reason: String,
    /// True if synced data is gone, so that no restart helps.
    pub is_data_lost: bool,
}

impl Halt {
    /// Makes a halt with this reason.
    pub fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), is_data_lost: false }
    }

    /// Makes a halt for a node that has lost synced data. Its cluster refuses an empty directory until it is replaced.
    pub fn data_lost(what: impl std::fmt::Display) -> Self {
        let reason = format!(
            "{what}. Synced data is gone: unless the file can be put back, run `meridian cluster replace NODE` for \
             this node, and then start it in an empty directory"
        );
        Self { reason, is_data_lost: true }
    }

    /// Makes a halt for an IO error. `what` names the operation that failed.
    pub fn io(what: impl std::fmt::Display, error: &std::io::Error) -> Self {
        Self::new(format!("{what}: {error}"))
    }
}
