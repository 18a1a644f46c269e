//! The position in the log up to which a replica's machine has come. It outlives the runs of openraft.

use parking_lot::Mutex;

use crate::types::{LogId, StoredMembership};

type AppliedState = (Option<LogId>, StoredMembership);

/// The last entries that a machine has applied.
#[derive(Default, Debug)]
pub(crate) struct Position {
    /// Last entry that the machine has applied since it was opened.
    applied: Mutex<Option<LogId>>,
    /// Last entry whose effect the machine has, including those that its files held when it was opened.
    reached: Mutex<Option<LogId>>,
    /// Last applied entry and membership at the end of the previous run of openraft.
    applied_state: Mutex<Option<AppliedState>>,
}

impl Position {
    /// Returns the last entry that the machine has applied since it was opened. An entry counts as soon as it is
    /// answered, even if the machine is still applying it under its lock. So the value is recorded before any client
    /// gets the answer, and reading it never waits for apply.
    pub(crate) fn applied(&self) -> Option<LogId> {
        *self.applied.lock()
    }

    pub(crate) fn note_applied(&self, id: LogId) {
        *self.applied.lock() = Some(id);
        *self.reached.lock() = Some(id);
    }

    /// Returns the last entry whose effect the machine has, from the log, its files or a snapshot.
    pub(crate) fn reached(&self) -> Option<LogId> {
        *self.reached.lock()
    }

    pub(crate) fn note_reached(&self, id: Option<LogId>) {
        *self.reached.lock() = id;
    }

    /// Saves the position and the membership at the end of a run of openraft, for the next run.
    pub(crate) fn save_applied_state(&self, applied: Option<LogId>, membership: StoredMembership) {
        *self.applied_state.lock() = Some((applied, membership));
    }

    pub(crate) fn has_applied_state(&self) -> bool {
        self.applied_state.lock().is_some()
    }

    pub(crate) fn take_applied_state(&self) -> Option<AppliedState> {
        self.applied_state.lock().take()
    }

    /// Forgets everything, because the machine has gone back to its files.
    pub(crate) fn reset(&self) {
        (*self.applied.lock(), *self.reached.lock(), *self.applied_state.lock()) = (None, None, None);
    }
}
