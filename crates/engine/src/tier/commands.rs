//! The log entries of the cold tier, and their effect. Applying one never touches the store.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_types::{DatabaseId, Incarnation, Mutant, TimeRange};
use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};

use super::file::all_series_in;
use super::job::ColdJob;
use super::object::{ObjectId, ObjectRecord};
use super::{MovedRange, OpenJob};
use crate::Engine;
use crate::read::parts::timestamp;
use crate::tombstone::Tombstone;

/// A replicated change of the cold tier. The order of the variants is stored: only append.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ColdCommand {
    /// Begins a job, which the index of this entry names, and voids the one before.
    Begin(JobKind),
    /// Ends a job with the objects that it has uploaded, unless it is void.
    Commit {
        /// The job.
        job: u64,
        /// Records of the uploaded objects.
        objects: Vec<ObjectRecord>,
    },
    /// Voids this job, if it is still open.
    Abort(u64),
    /// Records that the objects which had died by this generation are deleted.
    Swept(u64),
    /// Gives up objects that are damaged or missing.
    Forget(Vec<ObjectId>),
}

/// The work of a job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum JobKind {
    /// Moves the local rows of a database in this range into objects.
    Move(DatabaseId, TimeRange),
    /// Rewrites these objects, together with all newer ones that may overwrite their rows.
    Merge(Vec<ObjectId>),
}

impl ColdCommand {
    /// Encodes the payload of the entry.
    pub fn encode(&self) -> Vec<u8> {
        postcard::to_vec(self).expect("numbers and bitmaps are encoded into memory")
    }

    /// Decodes the payload of an entry.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        postcard::from_bytes(bytes).ok()
    }
}

impl Engine {
    /// Applies the entry `index`, and returns the rows of the job that it has begun, if any. `written_after` gives
    /// ascending ranges that cover all rows of a database from the entries after a given one. A refusal changes
    /// nothing.
    pub fn apply_cold(
        &mut self,
        index: u64,
        command: ColdCommand,
        written_after: impl FnOnce(DatabaseId, u64) -> Vec<TimeRange>,
    ) -> Result<Option<ColdJob>, &'static str> {
        match command {
            ColdCommand::Begin(kind) => return self.begin_job(index, &kind).map(Some),
            ColdCommand::Commit { job, objects } => self.commit_job(index, job, objects, written_after)?,
            ColdCommand::Abort(job) => self.tier.void_job(|open| open.index == job),
            ColdCommand::Swept(generation) => {
                let ledger = &mut self.tier.change().ledger;
                ledger.swept = ledger.swept.max(generation.min(ledger.generation));
                ledger.retired.retain(|object| object.generation > generation);
            }
            ColdCommand::Forget(ids) => self.forget_objects(&BTreeSet::from_iter(ids)),
        }
        Ok(None)
    }

    /// Gives up objects, and voids a merge of them.
    pub fn forget_objects(&mut self, ids: &BTreeSet<ObjectId>) {
        self.tier.void_job(|open| open.inputs.iter().any(|input| ids.contains(input)));
        self.lost_rows.deleted |= self.tier.retire(|object| ids.contains(&object.id()));
    }

    /// Returns the job that may still commit.
    pub fn open_cold_job(&self) -> Option<u64> {
        self.tier.state.ledger.open.as_ref().map(|job| job.index)
    }

    /// Voids the open job, in a shard that starts anew from these files.
    pub fn void_cold_job(&mut self) {
        self.tier.void_job(|_| true);
    }

    /// Records that a restore has copied the objects into the folder of this incarnation. It may have copied more than
    /// are still read, so a sweep is due.
    pub fn relocate_objects(&mut self, incarnation: Incarnation) {
        if self.tier.state.ledger.last_job == 0 {
            return;
        }
        self.void_cold_job();
        let state = self.tier.change();
        state.objects.iter_mut().for_each(|object| Arc::make_mut(object).incarnation = incarnation);
        state.ledger.retired.clear();
        state.ledger.generation += 1;
    }

    fn begin_job(&mut self, index: u64, kind: &JobKind) -> Result<ColdJob, &'static str> {
        let (database, range, inputs) = match kind {
            JobKind::Move(database, range) => (*database, *range, Vec::new()),
            JobKind::Merge(named) => {
                let inputs = self.merge_inputs(named).ok_or("the objects of the merge are gone")?;
                let start = inputs.iter().map(|input| input.range.start()).min().unwrap_or_default();
                let end = inputs.iter().map(|input| input.range.end()).max().unwrap_or_default();
                let range = TimeRange::new(start, end).expect("it covers the ranges of its inputs");
                (inputs[0].meta.database, range, inputs)
            }
        };
        if !self.databases.contains_key(&database) {
            return Err("the shard has nothing of this database");
        }
        self.tier.void_job(|_| true);
        let ledger = &mut self.tier.change().ledger;
        ledger.open = Some(OpenJob { index, database, range, inputs: inputs.iter().map(|input| input.id()).collect() });
        ledger.last_job = index;
        Ok(ColdJob::new(self, index, database, range, inputs))
    }

    /// Returns the named objects, and each newer one that may overwrite a row of another input. The result of a merge
    /// wins over all that stay, so none of these may stay.
    pub(super) fn merge_inputs(&self, named: &[ObjectId]) -> Option<Vec<Arc<ObjectRecord>>> {
        let named: BTreeSet<&ObjectId> = named.iter().collect();
        let database = self.tier.state.objects.iter().find(|object| named.contains(&object.id()))?.meta.database;
        let mut inputs: Vec<Arc<ObjectRecord>> = Vec::new();
        for object in self.tier.state.objects_of(database) {
            let overwrites = || inputs.iter().any(|input| input.job < object.job && input.shares_rows_with(object));
            if named.contains(&object.id()) || overwrites() && !Mutant::MergeWithoutNewer.is_planted() {
                inputs.push(Arc::clone(object));
            }
        }
        Some(inputs)
    }

    fn commit_job(
        &mut self,
        index: u64,
        job: u64,
        objects: Vec<ObjectRecord>,
        written_after: impl FnOnce(DatabaseId, u64) -> Vec<TimeRange>,
    ) -> Result<(), &'static str> {
        let open = match (self.tier.state.ledger.open.clone().filter(|open| open.index == job), objects.first()) {
            (Some(open), _) => open,
            (None, Some(first)) if Mutant::CommitVoidJob.is_planted() => {
                OpenJob { index: job, database: first.meta.database, range: first.range, inputs: Vec::new() }
            }
            (None, _) => return Err("the job is void"),
        };
        let OpenJob { database, range, inputs, .. } = open;
        let belongs =
            |object: &ObjectRecord| (object.job, object.meta.database, object.range) == (job, database, range);
        if !objects.iter().all(|object| belongs(object) && object.is_sound()) {
            return Err("an object does not belong to the job");
        }
        let state = self.tier.change();
        state.objects.extend(objects.into_iter().map(Arc::new));
        state.ledger.open = None;
        // Rows may have expired or been deleted since the job began.
        let tombstones = Arc::clone(&state.tombstones);
        let cutoff = self.cutoff(database).map_or(i64::MIN, |cutoff| cutoff.nanos());
        self.lost_rows.deleted |= self.tier.retire(|object| match object.job == job {
            true => object.meta.time_max < cutoff || tombstones.iter().any(|one| object.is_covered_by(one)),
            false => inputs.contains(&object.id()),
        });
        self.tier.drop_unneeded_tombstones();
        if inputs.is_empty() {
            let late = if Mutant::MoveLateRows.is_planted() { Vec::new() } else { written_after(database, job) };
            without(range, &late).into_iter().for_each(|part| self.remove_moved_rows(index, database, part));
        }
        Ok(())
    }

    /// Deletes the local rows of a range that objects have. Replicas have different files, so tombstones do it.
    fn remove_moved_rows(&mut self, index: u64, database: DatabaseId, range: TimeRange) {
        let Some(db) = self.databases.get_mut(&database) else { return };
        // The rows behind the first one of a thinned interval are on some replicas only, and must not be left alone.
        let end = timestamp(db.thinning.interval_around(range.end().nanos()).start);
        let Ok(range) = TimeRange::new(range.start(), end) else { return };
        for number in &db.memtable_series {
            let position = self.series.position(*number);
            let rows = &mut self.series.rows[position];
            if rows.overlaps(&db.buffers, range) {
                let before = rows.size();
                rows.make_own(*number, &db.buffers).remove(range);
                db.stats.replace(before, rows.size());
            }
        }
        let mut series = RoaringBitmap::new();
        series.insert_range(0..self.next_series);
        let selection = Arc::new(all_series_in(range));
        self.add_local_tombstone(Tombstone { database, index, selection, series: series.into() });
        self.tier.moved.push(MovedRange { database, index, range });
    }
}

/// Returns the parts of `range` outside of the ascending `holes`.
fn without(range: TimeRange, holes: &[TimeRange]) -> Vec<TimeRange> {
    let mut parts = Vec::new();
    let mut start = range.start();
    for hole in holes.iter().filter(|hole| hole.overlaps(range)) {
        parts.extend(TimeRange::new(start, hole.start()));
        start = start.max(hole.end());
    }
    parts.extend(TimeRange::new(start, range.end()));
    parts
}
