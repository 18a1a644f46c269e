//! Tasks that a command begins on a node. They may take hours, so each call waits only a little for the end, and the
//! command repeats it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::{BoxFuture, Shared};
use futures::{FutureExt, TryFutureExt};
use meridian_client::health::list;
use meridian_engine::ObjectId;
use meridian_env::{Backoff, Class, File, Instant, Open, deadline};
use meridian_proto::v1;
use meridian_proto::v1::cold_task_request::Task;
use meridian_types::{Code, Failure, ShardId, Timestamp};
use parking_lot::Mutex;

use super::leader::LedShard;
use super::store::Digest;
use super::{ColdTier, history, schedule, sweep, verify};
use crate::process::Process;
use crate::replicas::files;

/// Longest wait of one call.
const CALL_MAX: Duration = Duration::from_secs(1);
/// Time after the last call at which a task is stopped, or its outcome is forgotten.
const LEASE: Duration = Duration::from_secs(60);
/// Longest wait of one sync for the other replicas.
const REPLICAS_MAX: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff::from_millis(50, 500);

type Outcome = Result<v1::ColdTaskReply, Failure>;
type SharedOutcome = Shared<BoxFuture<'static, Outcome>>;

/// The tasks by their ids, each with the time of its last call.
#[derive(Default)]
pub(super) struct PolledTasks(Mutex<BTreeMap<u64, (Instant, SharedOutcome)>>);

/// Serves `RunColdTask`.
pub(crate) async fn poll(cold: &ColdTier, request: v1::ColdTaskRequest) -> Outcome {
    let (now, id) = (cold.env.clock.now(), request.id);
    let is_of_restore = matches!(request.task, Some(Task::StoreObject(_)));
    let outcome = {
        let mut tasks = cold.tasks.0.lock();
        let (called, outcome) = tasks.entry(id).or_insert_with(|| (now, start(cold, request)));
        *called = now;
        outcome.clone()
    };
    let Ok(ended) = deadline(&*cold.env.clock, now + CALL_MAX, outcome).await else { return Ok(<_>::default()) };
    // A restore repeats its call after a failure that may pass. Other commands begin a new task, and so can limit their
    // attempts at one that fails only after hours.
    if is_of_restore && ended.is_err() {
        cold.tasks.0.lock().remove(&id);
    }
    ended.map(|reply| v1::ColdTaskReply { done: true, ..reply })
}

fn start(cold: &ColdTier, request: v1::ColdTaskRequest) -> SharedOutcome {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let cold = cold.clone();
    let id = request.id;
    cold.env.clone().spawn(async move {
        let is_called = || cold.tasks.0.lock().get(&id).is_some_and(|(at, _)| cold.env.clock.now() < *at + LEASE);
        let abandoned = async {
            while is_called() {
                cold.env.clock.sleep(LEASE / 4).await;
            }
        };
        let work = async {
            drop(sender.send(run(&cold, request).boxed().await));
            std::future::pending().await
        };
        tokio::select! {
            biased;
            () = cold.process.closed() => {}
            () = abandoned => {}
            () = work => {}
        }
        cold.tasks.0.lock().remove(&id);
    });
    receiver.unwrap_or_else(|_| Err(Failure::new(Code::NotReady, "the node is stopping"))).boxed().shared()
}

async fn run(cold: &ColdTier, request: v1::ColdTaskRequest) -> Outcome {
    let shard = ShardId(request.shard);
    let bad = |text: &str| Failure::new(Code::BadRequest, text);
    match request.task.ok_or_else(|| bad("the task has no kind"))? {
        Task::Sync(now) => {
            sync(&LedShard::new(cold, shard)?, Timestamp::new(now).map_err(|_| bad("invalid time"))?).await
        }
        Task::Verify(forgets) => verify::verify(&LedShard::new(cold, shard)?, forgets).await,
        Task::SweepRemoved(_) => sweep::sweep_removed_shards(cold).await.map(|()| <_>::default()),
        Task::StoreObject(file) => store_object(cold, shard, file).await.map(|()| <_>::default()),
        Task::Adopt(store) => history::adopt(cold, &store).await.map(|()| <_>::default()),
        Task::Repair(v1::SnapshotFile { name, bytes, hash }) => {
            let (digest, file) = take_upload(&cold.process, verify::repair_path(cold, shard), bytes, &hash).await?;
            verify::repair(&LedShard::new(cold, shard)?, &name, digest, file).await.map(|()| <_>::default())
        }
    }
}

async fn sync(shard: &LedShard, now: Timestamp) -> Outcome {
    let waiting_merge = match schedule::sync(shard, now).await {
        // All other work is done, so its garbage can go.
        Err(failure) if failure.code == Code::DamagedObject => Some(failure),
        synced => synced.map(|()| None)?,
    };
    let env = &shard.cold.env;
    let garbage = shard.look(|machine| machine.engine().garbage()).await;
    let moved = shard.work.last_move.load(Ordering::Relaxed);
    let until = env.clock.now() + REPLICAS_MAX;
    let mut attempt = 0;
    loop {
        let states = sweep::states_of(shard, &sweep::replicas_of(shard)).await;
        let mut behind = sweep::nodes_where(&states, |cold| cold.cleaned_index < moved);
        if behind.is_empty() {
            behind = sweep::try_sweep(shard, &garbage).await?;
        }
        if behind.is_empty() {
            let unlisted = sweep::unlisted(shard, &garbage).await?;
            return waiting_merge.map_or(Ok(v1::ColdTaskReply { unlisted, ..Default::default() }), Err);
        }
        if env.clock.now() >= until {
            return Ok(v1::ColdTaskReply { waits_for: list(behind, "and"), ..Default::default() });
        }
        env.clock.sleep(BACKOFF.pause(&env.rng, attempt)).await;
        attempt += 1;
    }
}

/// Moves a file of a full restore into the folder of its new shard.
async fn store_object(cold: &ColdTier, shard: ShardId, file: v1::StoreObject) -> Result<(), Failure> {
    let catalogue = cold.meta.newest_catalogue().await;
    let marker = catalogue.and_then(|catalogue| catalogue.cold_markers().get(&file.store).copied());
    let marker = marker.ok_or_else(|| Failure::new(Code::NotReady, "the catalogue is behind here"))?;
    let store = cold.store(&file.store)?;
    let incarnation = files::awaited(&cold.meta, shard)?.incarnation;
    let object = ObjectId::of_saved_name(incarnation, &file.name);
    let object = object.ok_or_else(|| Failure::new(Code::BadRequest, "invalid name of an object"))?;
    let (digest, file) =
        take_upload(&cold.process, files::upload_path(&cold.process, shard, &file.name)?, file.bytes, &file.hash)
            .await?;
    history::check(&cold.meta, store, marker).await?;
    store.upload(shard, marker, object, digest, file).await
}

/// Opens and removes a file that a command has uploaded, if it has this size and hash.
async fn take_upload(
    process: &Process,
    path: PathBuf,
    bytes: u64,
    hash: &[u8],
) -> Result<(Digest, Arc<dyn File>), Failure> {
    let hash = hash.try_into().map_err(|_| Failure::new(Code::BadRequest, "invalid hash of an object"))?;
    let disk = Arc::clone(&process.env.disk);
    let digest = Digest { bytes, hash: u128::from_be_bytes(hash) };
    let opened = meridian_env::run(&*process.env.work, Class::Serial, move || {
        let is_whole = files::sync_and_hash(&*disk, &path).is_ok_and(|hash| hash == digest.hash);
        let opened = disk.open(&path, Open::Read).ok().filter(|_| is_whole);
        drop(disk.remove(&path));
        opened
    });
    // The command uploads it again.
    let lost =
        || Failure::new(Code::DamagedBackup, format!("{} has lost parts of an object that were sent", process.id));
    Ok((digest, opened.await.ok_or_else(lost)?.into()))
}
