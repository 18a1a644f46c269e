//! Applies the entries of the cold tier, and holds the rows of the open job until a background task takes them.

use bytes::Bytes;
use meridian_engine::{ColdCommand, ColdFindings, ColdJob, TierLease};
use meridian_query::Selection;
use meridian_types::{ClusterVersion, Code, DatabaseId, LogIndex};

use crate::{Reply, Shard, refused};

/// Refuses a delete that must be proposed again with the findings of a search. The request's id stays free.
pub const NEEDS_COLD_SEARCH: Code = Code::NotReady;

/// This replica's part in the newest job that it has begun since its files were opened.
#[derive(Default, Debug)]
pub(crate) struct JobVote {
    job: u64,
    rows: Option<Box<ColdJob>>,
    hash: Option<u64>,
}

/// The manifest of a snapshot, which keeps the objects of that snapshot in the store.
pub(crate) struct LeasedManifest {
    pub(crate) bytes: Vec<u8>,
    pub(crate) _lease: TierLease,
}

impl AsRef<[u8]> for LeasedManifest {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Shard {
    /// Returns the job whose rows nobody has taken yet.
    pub fn untaken_cold_job(&self) -> Option<u64> {
        self.job_vote.rows.as_ref().map(|rows| rows.index())
    }

    /// Returns the rows of a job, once.
    pub fn take_cold_job(&mut self, job: u64) -> Option<Box<ColdJob>> {
        self.job_vote.rows.take_if(|rows| rows.index() == job)
    }

    /// Stores the hash of a job's rows.
    pub fn vote_on_cold_job(&mut self, job: u64, hash: u64) {
        if self.job_vote.job == job {
            self.job_vote.hash = Some(hash);
        }
    }

    /// Returns the newest job that was begun since the files were opened, and its hash once that is known.
    pub fn cold_job_vote(&self) -> (u64, Option<u64>) {
        (self.job_vote.job, self.job_vote.hash)
    }

    pub(super) fn apply_cold(&mut self, payload: &Bytes) -> Reply {
        let Some(command) = ColdCommand::decode(payload).filter(|_| self.version >= ClusterVersion::V0_4) else {
            return refused(Code::BadRequest, "the entry of the cold tier is malformed".into());
        };
        let written_after = |database, job| self.change_index.written_after(database, LogIndex(job));
        match self.engine.apply_cold(self.index.0, command, written_after) {
            Ok(Some(rows)) => self.job_vote = JobVote { job: self.index.0, rows: Some(Box::new(rows)), hash: None },
            Ok(None) => {}
            Err(why) => return refused(Code::NotReady, why.into()),
        }
        Reply::Marked { index: self.index }
    }

    /// Deletes rows, or refuses if that depends on cold rows of which the entry has no current findings.
    pub(super) fn delete_after_search(
        &mut self,
        database: DatabaseId,
        selection: Selection,
        findings: Option<&Bytes>,
    ) -> Result<(), Reply> {
        let found = findings.and_then(|bytes| ColdFindings::decode(bytes));
        if self.engine.needs_cold_search(database, &selection, found.as_ref()) {
            return Err(refused(NEEDS_COLD_SEARCH, "the delete depends on cold rows, which have just changed".into()));
        }
        self.engine.delete_after_search(self.index.0, database, selection, found.as_ref());
        Ok(())
    }
}
