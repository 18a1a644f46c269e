//! One cold store as a node uses it. Every request has a time limit and is counted, and every failure has the code of
//! the cold store. Keys: `docs/internals/formats/cold-tier.md`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use meridian_engine::ObjectId;
use meridian_env::{Class, Env, File, Instant, deadline};
use meridian_store::{PART_BYTES, Store};
use meridian_types::{Code, Failure, Incarnation, NodeId, ShardId};
use parking_lot::Mutex;
use xxhash_rust::xxh3::Xxh3Default;

use crate::metrics::{ColdMetrics, StoreOperation};

/// Longest wait for a request that a query may need. It is above the time for which a bucket's client retries, so that
/// its reason is known by then.
pub(super) const READ_MAX: Duration = Duration::from_secs(8);
/// Longest wait for any other request, besides the time for its bytes.
const REQUEST_MAX: Duration = Duration::from_secs(60);
/// Lowest speed of an upload or a download, in bytes a second.
const SPEED_MIN: u64 = 256 << 10;
/// Time for which a problem is reported after it last showed, since another node may have taken the shard over. It is
/// above the longest pause between two tries of a job.
const PROBLEM_LASTS: Duration = Duration::from_mins(20);

/// See the module.
pub(crate) struct ColdStore {
    env: Env,
    store: Arc<dyn Store>,
    cluster: Arc<str>,
    node: NodeId,
    metrics: ColdMetrics,
    /// The outcome of the last request, if there was one.
    last: Mutex<Option<Result<(), String>>>,
    /// True once the marker has been found.
    is_reached: AtomicBool,
    /// Problems that a successful read does not disprove, each with the time at which it last showed.
    lasting: Mutex<BTreeMap<LastingProblem, (Instant, String)>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum LastingProblem {
    Upload,
    Deletion,
    /// Of this shard.
    BadObject(ShardId),
}

/// Size and xxh3-128 of an object.
pub(crate) type Digest = (u64, u128);

impl ColdStore {
    pub(super) fn new(
        env: &Env,
        store: Arc<dyn Store>,
        (cluster, node): (&Arc<str>, NodeId),
        metrics: &ColdMetrics,
    ) -> Self {
        Self {
            env: env.clone(),
            store,
            cluster: Arc::clone(cluster),
            node,
            metrics: metrics.clone(),
            last: Mutex::new(None),
            is_reached: AtomicBool::new(false),
            lasting: Mutex::default(),
        }
    }

    /// Returns the path or URL of the store.
    pub(super) fn location(&self) -> String {
        self.store.locate("")
    }

    /// Returns the path or URL of an object.
    pub(super) fn locate(&self, shard: ShardId, object: ObjectId) -> String {
        self.store.locate(&self.key(shard, object))
    }

    /// True if the marker has been found, and the last request has succeeded.
    pub(super) fn has_answered(&self) -> bool {
        self.is_reached() && matches!(*self.last.lock(), Some(Ok(())))
    }

    /// True if the marker has been found since the node's start.
    pub(super) fn is_reached(&self) -> bool {
        self.is_reached.load(Ordering::Relaxed)
    }

    /// True if the marker has never been found, and the last request has failed.
    pub(super) fn has_always_failed(&self) -> bool {
        !self.is_reached() && matches!(*self.last.lock(), Some(Err(_)))
    }

    /// Returns the reason why the last request has failed, or else a recent problem that has not been resolved.
    pub(super) fn problem(&self) -> Option<String> {
        let now = self.env.clock.now();
        let mut lasting = self.lasting.lock();
        lasting.retain(|_, (seen, _)| now - *seen < PROBLEM_LASTS);
        self.last.lock().clone().and_then(Result::err).or_else(|| lasting.values().next().map(|(_, why)| why.clone()))
    }

    /// Records a problem, or with `None` that it is gone.
    pub(super) fn note(&self, problem: LastingProblem, why: Option<String>) {
        let mut lasting = self.lasting.lock();
        lasting.remove(&problem);
        lasting.extend(why.map(|why| (problem, (self.env.clock.now(), why))));
    }

    /// Fails unless the store has the marker. Without it, an empty folder may be one that is not mounted or not shared.
    pub(super) async fn find_marker(&self, marker: u64) -> Result<(), Failure> {
        self.request(StoreOperation::Get, READ_MAX, self.get_marker(marker)).await?;
        self.is_reached.store(true, Ordering::Relaxed);
        Ok(())
    }

    async fn get_marker(&self, marker: u64) -> Result<(), Failure> {
        let key = self.marker_key(marker);
        self.store.get(&key).await?.map(drop).ok_or_else(|| {
            let text = "is missing: check that the store is mounted, and that all nodes name the same one; a new store \
                        needs all files of the old one";
            Failure::new(Code::ColdStore, format!("its marker {} {text}", self.store.locate(&key)))
        })
    }

    /// Writes a marker. Never creates the root of the store, which may be the place of a mount that has failed.
    pub(super) async fn write_marker(&self, marker: u64) -> Result<(), Failure> {
        let written = async {
            self.store.list_dirs(&self.cluster, |_| false).await?;
            self.store.create_dir(&self.cluster).await?;
            self.store.touch(&self.marker_key(marker)).await?;
            self.store.sync_dir(&self.cluster).await
        };
        self.request(StoreOperation::Put, READ_MAX, written).await
    }

    pub(super) async fn delete_marker(&self, marker: u64) -> Result<(), Failure> {
        self.request(StoreOperation::Delete, READ_MAX, self.store.delete(&self.marker_key(marker))).await
    }

    /// Reads some bytes of an object.
    pub(crate) async fn read(
        &self,
        (shard, marker): (ShardId, u64),
        object: ObjectId,
        range: Range<u64>,
    ) -> Result<Bytes, Failure> {
        let (key, wanted) = (self.key(shard, object), range.end - range.start);
        // Both in one request, or a miss in a folder that is not mounted would count as a success of the store.
        let found = async {
            match self.store.get_range(&key, range).await? {
                None => self.get_marker(marker).await.map(|()| None),
                found => Ok(found),
            }
        };
        let problem = match self.request(StoreOperation::Get, READ_MAX, found).await? {
            Some(bytes) if bytes.len() as u64 == wanted => {
                self.metrics.transferred(StoreOperation::Get, wanted);
                return Ok(bytes);
            }
            Some(_) => "is truncated",
            None => "is missing",
        };
        Err(self.bad_object(shard, object, problem))
    }

    /// Returns the failure of a read that has met a bad object.
    pub(super) fn bad_object(&self, shard: ShardId, object: ObjectId, problem: &str) -> Failure {
        let location = self.locate(shard, object);
        let text = format!("{location} in the cold store {problem}: see `meridian cold verify`");
        self.note(LastingProblem::BadObject(shard), Some(text.clone()));
        Failure::new(Code::ColdStore, text)
    }

    /// Uploads a file as an object, and reads it back.
    pub(super) async fn upload(
        &self,
        (shard, marker): (ShardId, u64),
        (object, digest): (ObjectId, Digest),
        file: Arc<dyn File>,
    ) -> Result<(), Failure> {
        self.find_marker(marker).await?;
        let (dir, key, bytes) = (self.dir(shard, object.incarnation), self.key(shard, object), digest.0);
        let parts = stream::iter((0..bytes).step_by(PART_BYTES)).then(|offset| {
            let file = Arc::clone(&file);
            meridian_env::run(&*self.env.work, Class::Cold, move || {
                let mut part = vec![0; (bytes - offset).min(PART_BYTES as u64) as usize];
                let read = file.read_exact_at(&mut part, offset);
                read.map(|()| part.into())
                    .map_err(|error| Failure::new(Code::ColdStore, format!("its local copy: {error}")))
            })
        });
        let uploaded = async {
            self.store.create_dir(&dir).await?;
            self.store.put(&key, bytes, parts.boxed()).await?;
            self.store.sync_dir(&dir).await
        };
        self.request(StoreOperation::Put, transfer_max(bytes), uploaded).await?;
        self.metrics.transferred(StoreOperation::Put, bytes);
        let Some(problem) = self.examine(shard, object, digest).await? else { return Ok(()) };
        let text = format!("{} in the cold store {problem} just after its upload", self.locate(shard, object));
        Err(Failure::new(Code::ColdStore, text))
    }

    /// Reads a whole object, and returns what is wrong with it, if anything.
    pub(super) async fn examine(
        &self,
        shard: ShardId,
        object: ObjectId,
        (bytes, hash): Digest,
    ) -> Result<Option<&'static str>, Failure> {
        let key = self.key(shard, object);
        let examined = async {
            let Some(mut download) = self.store.get(&key).await? else { return Ok(Some("is missing")) };
            if download.bytes != bytes {
                return Ok(Some("has the wrong size"));
            }
            let mut hasher = Xxh3Default::new();
            while let Some(part) = download.parts.try_next().await? {
                self.metrics.transferred(StoreOperation::Get, part.len() as u64);
                hasher.update(&part);
            }
            Ok((hasher.digest128() != hash).then_some("does not match its hash"))
        };
        self.request(StoreOperation::Get, transfer_max(bytes), Box::pin(examined)).await
    }

    /// Returns the shards that have a folder.
    pub(super) async fn shards(&self) -> Result<Vec<ShardId>, Failure> {
        let names =
            self.request(StoreOperation::List, REQUEST_MAX, self.store.list_dirs(&self.cluster, |_| true)).await?;
        Ok(names.iter().filter_map(|name| Some(ShardId(name.strip_prefix('s')?.parse().ok()?))).collect())
    }

    /// Returns the objects in the folder of one incarnation, each with the name of its file. A temporary file of an
    /// upload has the id of its object. Files with other names are not ours.
    pub(super) async fn list(
        &self,
        shard: ShardId,
        incarnation: Incarnation,
    ) -> Result<Vec<(ObjectId, String)>, Failure> {
        let dir = self.dir(shard, incarnation);
        let files = self.request(StoreOperation::List, REQUEST_MAX, self.store.list(&dir, |_| true)).await?;
        let parse = |name: String| Some((ObjectId::parse(incarnation, meridian_store::final_name(&name))?, name));
        Ok(files.into_keys().filter_map(parse).collect())
    }

    /// Deletes a file in the folder of an incarnation, if it exists.
    pub(super) async fn delete(&self, shard: ShardId, incarnation: Incarnation, name: &str) -> Result<(), Failure> {
        let key = format!("{}/{name}", self.dir(shard, incarnation));
        self.request(StoreOperation::Delete, REQUEST_MAX, self.store.delete(&key)).await
    }

    /// Removes the folders of a shard up to an incarnation, as far as they are empty.
    pub(super) async fn remove_folders(&self, shard: ShardId, last: Incarnation) {
        let dirs = (1..=last.0).map(|incarnation| self.dir(shard, Incarnation(incarnation)));
        for dir in dirs.chain([format!("{}/{shard}", self.cluster)]) {
            drop(deadline(&*self.env.clock, self.env.clock.now() + REQUEST_MAX, self.store.remove_dir(&dir)).await);
        }
    }

    async fn request<T>(
        &self,
        operation: StoreOperation,
        limit: Duration,
        request: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let began = self.env.clock.now();
        let outcome = match deadline(&*self.env.clock, began + limit, request).await {
            Ok(outcome) => outcome.map_err(|failure| failure.message),
            Err(_) => Err(format!("{} did not answer within {} s", self.location(), limit.as_secs())),
        };
        self.metrics.requested(operation, self.env.clock.now() - began, outcome.is_ok());
        match operation {
            StoreOperation::Put => self.note(LastingProblem::Upload, outcome.as_ref().err().cloned()),
            StoreOperation::Delete => self.note(LastingProblem::Deletion, outcome.as_ref().err().cloned()),
            StoreOperation::Get | StoreOperation::List => {}
        }
        let before = self.last.lock().replace(outcome.as_ref().map(drop).map_err(String::clone));
        outcome.map_err(|why| {
            if before.is_none_or(|before| before.is_ok()) {
                tracing::warn!(node = %self.node, why, "a request to the cold store has failed");
            }
            Failure::new(Code::ColdStore, format!("{} cannot use the cold store: {why}", self.node))
        })
    }

    fn marker_key(&self, marker: u64) -> String {
        format!("{}/marker-{marker:016x}", self.cluster)
    }

    fn dir(&self, shard: ShardId, incarnation: Incarnation) -> String {
        format!("{}/{shard}/{}", self.cluster, incarnation.0)
    }

    fn key(&self, shard: ShardId, object: ObjectId) -> String {
        format!("{}/{shard}/{object}", self.cluster)
    }
}

fn transfer_max(bytes: u64) -> Duration {
    REQUEST_MAX + Duration::from_secs(bytes / SPEED_MIN)
}
