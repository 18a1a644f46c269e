//! Runs one move or merge on the leader: begins it, writes and uploads its objects one at a time, and commits them if a
//! majority has the same rows, and finds the objects in its own store.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use meridian_engine::{ColdCommand, ColdJob, ColdJobError, JobKind, JobStep, ObjectRecord, ObjectTarget};
use meridian_env::{Class, Env, Open, run};
use meridian_types::{Code, Failure, limits};

use super::leader::LedShard;
use super::store::Digest;
use super::votes;

/// Longest turn of a job on its thread.
pub(super) const TURN_MAX: Duration = Duration::from_millis(50);
/// An object takes at most this fraction of the free space, while it is on the local disk.
const SPACE_SHARE: u64 = 4;
/// Objects get smaller for lack of space by at most this factor.
const SHRINK_MAX: u64 = 16;

/// Runs a job to its end. After a failure it is void, or the next pass makes it so.
pub(super) async fn run_job(shard: &LedShard, kind: JobKind) -> Result<(), Failure> {
    let _permit = shard.cold.jobs.acquire().await;
    shard.check_store().await?;
    let is_move = matches!(kind, JobKind::Move(..));
    let job = shard.propose(&ColdCommand::Begin(kind)).await?;
    tracing::debug!(shard = %shard.id, job, is_move, "a job of the cold tier begins");
    match Box::pin(finish(shard, job)).await {
        Ok(index) => {
            shard.work.last_move.fetch_max(if is_move { index } else { 0 }, Ordering::Relaxed);
            Ok(())
        }
        Err(failure) => {
            drop(shard.propose(&ColdCommand::Abort(job)).await);
            Err(failure)
        }
    }
}

/// Returns the index of the commit.
async fn finish(shard: &LedShard, job: u64) -> Result<u64, Failure> {
    let (env, group) = (&shard.cold.env, shard.group.clone());
    let began = env.clock.now();
    let rows = run(&*env.work, Class::Control, move || group.machine().write().take_cold_job(job)).await;
    let rows = rows.ok_or_else(|| Failure::new(Code::Moved, format!("the leader of {} has changed", shard.id)))?;
    let (objects, hash) = write_objects(shard, rows).await?;
    votes::await_majority(shard, job, hash, env.clock.now() - began).await?;
    let stored = Vec::from_iter(objects.iter().map(ObjectRecord::summary));
    shard.claim_store(&stored).await?;
    let (count, bytes) = (stored.len(), stored.iter().map(|object| object.bytes).sum::<u64>());
    let commit = ColdCommand::Commit { job, objects };
    if commit.encode().len() > limits::FRAME_BYTES_MAX {
        shard.work.halvings.fetch_add(1, Ordering::Relaxed);
        return Err(Failure::new(Code::NotReady, format!("the {count} objects of a job do not fit one log entry")));
    }
    let index = shard.propose(&commit).await?;
    tracing::info!(shard = %shard.id, job, objects = count, bytes, "objects are added to the cold tier");
    Ok(index)
}

/// Returns the uploaded objects, and the hash of the job.
async fn write_objects(shard: &LedShard, mut rows: Box<ColdJob>) -> Result<(Vec<ObjectRecord>, u64), Failure> {
    let cold = &shard.cold;
    let mut objects = Vec::new();
    let mut scratch = ScratchFile::create(shard).await?;
    loop {
        shard.check_leading()?;
        let (env, target) = (cold.env.clone(), scratch.target.clone());
        let step;
        (step, rows) = run(&*cold.env.work, Class::Cold, move || (write_turn(&env, &mut rows, &target), rows)).await;
        match step {
            Ok(JobStep::More) => {}
            Ok(JobStep::Object(record)) => {
                let (object, target) = (record.summary(), scratch.target.clone());
                let file = run(&*cold.env.work, Class::Cold, move || target.disk.open(&target.path, Open::Read)).await;
                let file = file.map_err(|error| unwritable(shard, &error))?;
                shard.store.upload(shard.id, shard.marker, object.id, Digest::of(&object), file.into()).await?;
                objects.push(record);
                scratch = ScratchFile::create(shard).await?;
            }
            Ok(JobStep::Done(hash)) => return Ok((objects, hash)),
            Err(ColdJobError::Read(error)) => {
                let missing = cold.missing_bytes(shard.id, error, |engine| rows.has_only_files_of(engine))?;
                cold.fetch(shard.id, &missing).await?;
            }
            Err(error @ ColdJobError::Write(_)) => return Err(unwritable(shard, &error)),
        }
    }
}

fn write_turn(env: &Env, rows: &mut ColdJob, target: &ObjectTarget) -> Result<JobStep, ColdJobError> {
    let end = env.clock.now() + TURN_MAX;
    for _ in 0..env.work.steps_max() {
        match rows.write_step(target)? {
            JobStep::More if env.clock.now() < end => {}
            step => return Ok(step),
        }
    }
    Ok(JobStep::More)
}

fn unwritable(shard: &LedShard, error: &dyn std::fmt::Display) -> Failure {
    Failure::new(
        Code::ColdStore,
        format!("{} has no room or no access for its local copy: {error}", shard.cold.process.id),
    )
}

/// The local file of one object, which is removed when this is dropped.
struct ScratchFile {
    env: Env,
    target: ObjectTarget,
}

impl ScratchFile {
    async fn create(shard: &LedShard) -> Result<Self, Failure> {
        let env = shard.cold.env.clone();
        let (disk, dir) = (Arc::clone(&env.disk), shard.cold.scratch.clone());
        let free = run(&*env.work, Class::Cold, move || {
            disk.create_dir(&dir).map(|()| disk.space(&dir).map_or(u64::MAX, |space| space.free_bytes))
        });
        let free = free.await.map_err(|error| unwritable(shard, &error))?;
        let (random, wanted) = (env.rng.u64(), shard.cold.settings.object_bytes);
        let target = ObjectTarget {
            disk: Arc::clone(&env.disk),
            path: shard.cold.scratch.join(format!("{random:016x}")),
            incarnation: shard.group.spec().incarnation,
            random,
            bytes: (free / SPACE_SHARE).clamp(wanted / SHRINK_MAX, wanted),
        };
        Ok(Self { env, target })
    }
}

impl Drop for ScratchFile {
    fn drop(&mut self) {
        let (disk, path) = (Arc::clone(&self.env.disk), self.target.path.clone());
        // A simulated host that has crashed has no runtime for jobs.
        if tokio::runtime::Handle::try_current().is_ok() {
            // The class has one thread, so this follows the turn that may still write the file.
            drop(self.env.work.run(Class::Cold, Box::new(move || drop(disk.remove(&path)))));
        }
    }
}

/// Removes the files that an earlier process has left. Jobs of this one queue behind that.
pub(super) fn clear_scratch(env: &Env, dir: PathBuf) {
    let disk = Arc::clone(&env.disk);
    let clear = move || disk.list(&dir).into_iter().flatten().for_each(|name| drop(disk.remove(&dir.join(name))));
    drop(env.work.run(Class::Cold, Box::new(clear)));
}
