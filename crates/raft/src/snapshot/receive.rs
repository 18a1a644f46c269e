//! Staging of received snapshots. Each group has one directory, with one file for each offered file, named by its hash
//! and name. The directory outlives transfers, processes and crashes. Files that an offer does not name are removed.
//! All files are removed once a snapshot is installed, or when there is no space for the rest.
//!
//! A file is trusted only once it is complete and has the offered hash. Until then, its length only tells where to
//! resume. No memory is allocated for a size that a peer claims.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use meridian_env::{Class, Disk, Elapsed, Env, File, Halt, Open, deadline, is_full, run};
use meridian_proto::v1;
use meridian_types::{Code, limits};
use tokio::sync::{Mutex, OwnedMutexGuard, mpsc, watch};
use tonic::{Status, Streaming};
use xxhash_rust::xxh3::Xxh3;

use super::offer::{Offer, OfferedFile};
use super::reply;
use crate::groups::halt;
use crate::machine::{Content, MachineFile, MachineSnapshot, ReceivedSnapshot};
use crate::service::refuse;
use crate::types::Vote;

/// Longest silence of a sender.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// Time for which a new transfer waits for an earlier one to the same replica to end.
const LOCK_WAIT_MAX: Duration = Duration::from_secs(2);
/// Received data are synced each time after this many bytes, so that a crash costs no more.
const SYNC_BYTES: u64 = 8 << 20;
/// Bytes that one job hashes, and bytes that it reads at a time.
const HASH_BYTES: u64 = 8 << 20;
const READ_BYTES: usize = 256 << 10;

/// Channel for replies to the sender.
pub(crate) type ReplySender = mpsc::Sender<Result<v1::SnapshotReply, Status>>;

/// Staging directory of one group.
#[derive(Debug)]
pub(crate) struct SnapshotStaging {
    env: Env,
    dir: PathBuf,
    lock: Arc<Mutex<()>>,
    is_closed: AtomicBool,
    /// Last entry that arrived by a leader's appends, with that leader's vote.
    appended: parking_lot::Mutex<Option<(Vote, u64)>>,
    /// Bytes of the offered files that are here, and their size; both 0 if nothing arrives.
    arrived: parking_lot::Mutex<(u64, u64)>,
    halted: watch::Sender<Option<Halt>>,
}

impl SnapshotStaging {
    pub(crate) fn new(env: Env, dir: PathBuf, halted: watch::Sender<Option<Halt>>) -> Self {
        let (lock, is_closed, appended, arrived) = <_>::default();
        Self { env, dir, lock, is_closed, appended, arrived, halted }
    }

    /// Ends the transfer that is under way, so that no file arrives for a replica that has stopped.
    pub(crate) async fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
        // A transfer that keeps the lock for longer waits for its sender, and ends at its next job.
        drop(self.lock().await);
    }

    /// Records that entries up to `index` arrive by appends of the leader with this vote.
    pub(crate) fn note_append(&self, vote: Vote, index: u64) {
        let mut appended = self.appended.lock();
        let before = appended.filter(|(known, _)| *known == vote).map_or(0, |(_, index)| index);
        *appended = Some((vote, index.max(before)));
    }

    /// True if entries up to `index` have arrived by appends of the leader with this vote.
    pub(super) fn has_appended(&self, vote: &Vote, index: u64) -> bool {
        self.appended.lock().is_some_and(|(known, last)| known == *vote && last >= index)
    }

    /// Returns how many bytes of a snapshot have arrived, and its size; both 0 if none arrives.
    pub(crate) fn arrived(&self) -> (u64, u64) {
        *self.arrived.lock()
    }

    /// Locks the directory for one transfer.
    pub(super) async fn lock(&self) -> Result<OwnedMutexGuard<()>, Status> {
        let clock = &*self.env.clock;
        let lock = Arc::clone(&self.lock).lock_owned();
        let refused = |Elapsed| refuse(Code::NotReady, "another snapshot for this replica is in progress");
        deadline(clock, clock.now() + LOCK_WAIT_MAX, lock).await.map_err(refused)
    }

    /// Stages an offered snapshot: reports the bytes that are already there, receives the missing ones, and verifies
    /// all files. A file that is also in `own` is copied from there. So each further snapshot transfers only new files,
    /// and the replica catches up eventually.
    pub(super) async fn receive(
        &self,
        offer: &Offer,
        own: Option<MachineSnapshot>,
        room_bytes: u64,
        parts: &mut Streaming<v1::SnapshotPart>,
        replies: &ReplySender,
    ) -> Result<ReceivedSnapshot, Status> {
        let mut have = self.prepare(offer).await?;
        let needed = offer.files.iter().zip(&have).map(|(file, have)| file.bytes - have).fold(0, u64::saturating_add);
        if needed > room_bytes {
            self.clear().await?;
            let text = format!("no space is left for the snapshot: it needs {needed} bytes, and may take {room_bytes}");
            return Err(refuse(Code::Overloaded, text));
        }
        let own: BTreeMap<u128, MachineFile> =
            own.into_iter().flat_map(|snapshot| snapshot.files).map(|f| (f.hash, f)).collect();
        for (file, have) in offer.files.iter().zip(&mut have).filter(|(file, have)| **have < file.bytes) {
            let same = own.get(&file.hash).filter(|same| same.bytes == file.bytes);
            if let Some(Content::File(same)) = same.map(|same| &same.content) {
                *have = self.copy(file, same).await?;
            }
        }
        *self.arrived.lock() = (have.iter().sum(), offer.files.iter().map(|file| file.bytes).sum());
        let missing: u64 = offer.files.iter().zip(&have).map(|(file, have)| file.bytes - have).sum();
        tracing::info!(dir = %self.dir.display(), files = offer.files.len(), missing, "a snapshot arrives");
        let answer = v1::SnapshotHave { bytes: have.clone() };
        let sent = replies.send(Ok(reply(v1::snapshot_reply::Reply::Have(answer)))).await;
        sent.map_err(|_| refuse(Code::Unreachable, "the sender has disconnected"))?;
        for (index, (file, have)) in offer.files.iter().zip(&have).enumerate() {
            if *have < file.bytes {
                self.take_file(index, file, *have, parts).await?;
                self.verify(file).await?;
            }
        }
        for (file, have) in offer.files.iter().zip(&have) {
            if *have == file.bytes {
                self.verify(file).await?;
            }
        }
        let files = offer.files.iter().map(|file| (file.name.clone(), self.path(file))).collect();
        Ok(ReceivedSnapshot { applied: offer.applied.clone(), dir: self.dir.clone(), files })
    }

    /// Removes all staged files.
    pub(crate) async fn clear(&self) -> Result<(), Status> {
        *self.arrived.lock() = (0, 0);
        self.job(|disk, dir| prepare(disk, dir, &BTreeMap::new())).await.map(drop)
    }

    fn path(&self, file: &OfferedFile) -> PathBuf {
        self.dir.join(staged_name(file))
    }

    /// Returns the number of staged bytes of each offered file.
    async fn prepare(&self, offer: &Offer) -> Result<Vec<u64>, Status> {
        let wanted: BTreeMap<String, u64> = offer.files.iter().map(|file| (staged_name(file), file.bytes)).collect();
        let there = self.job(move |disk, dir| prepare(disk, dir, &wanted)).await?;
        Ok(offer.files.iter().map(|file| there.get(&staged_name(file)).copied().unwrap_or(0)).collect())
    }

    /// Stages a file by copying one of this replica's own. Returns the number of staged bytes. That is all, or 0 if the
    /// own file is damaged, because a copy of it would be refused again and again.
    async fn copy(&self, file: &OfferedFile, from: &Arc<dyn File>) -> Result<u64, Status> {
        let path = self.path(file);
        let staged: Arc<dyn File> = self.job(move |disk, dir| open(disk, dir, &path, true)).await?;
        let (mut hasher, mut at) = (Box::new(Xxh3::new()), 0);
        while at < file.bytes {
            let (from, into) = (Arc::clone(from), Arc::clone(&staged));
            let len = (file.bytes - at).min(limits::SNAPSHOT_PART_BYTES_MAX as u64);
            let copy = move |_: &dyn Disk, _: &Path| {
                let mut buffer = vec![0; len as usize];
                if from.read_exact_at(&mut buffer, at).is_err() {
                    return Ok(None);
                }
                hasher.update(&buffer);
                into.write_bulk_at(&buffer, at).map(|()| Some(hasher))
            };
            let Some(read) = self.job(copy).await? else { return Ok(0) };
            (hasher, at) = (read, at + len);
        }
        if hasher.digest128() != file.hash {
            tracing::warn!(file = file.name, "the replica's own file has rotten: the sender's takes its place");
            return Ok(0);
        }
        self.job(move |_, _| staged.sync_data()).await?;
        Ok(at)
    }

    /// Receives the rest of one file, in order, and syncs it.
    async fn take_file(
        &self,
        index: usize,
        file: &OfferedFile,
        have: u64,
        parts: &mut Streaming<v1::SnapshotPart>,
    ) -> Result<(), Status> {
        let (path, mut at, mut unsynced) = (self.path(file), have, 0);
        let open = move |disk: &dyn Disk, dir: &Path| open(disk, dir, &path, have == 0);
        let staged: Arc<dyn File> = self.job(open).await?;
        while at < file.bytes {
            let data = self.next_data(parts, (index, at, file.bytes - at)).await?;
            let len = data.len() as u64;
            unsynced += len;
            let is_sync = unsynced >= SYNC_BYTES || at + len == file.bytes;
            let into = Arc::clone(&staged);
            let write = move |_: &dyn Disk, _: &Path| {
                into.write_bulk_at(&data, at)?;
                if is_sync { into.sync_data() } else { Ok(()) }
            };
            self.job(write).await?;
            at += len;
            self.arrived.lock().0 += len;
            unsynced = if is_sync { 0 } else { unsynced };
        }
        Ok(())
    }

    /// Receives the next part. Its bytes must belong to the file at `index`, begin at `at`, and be no more than `left`.
    async fn next_data(
        &self,
        parts: &mut Streaming<v1::SnapshotPart>,
        (index, at, left): (usize, u64, u64),
    ) -> Result<Bytes, Status> {
        let clock = &*self.env.clock;
        let silent = |Elapsed| refuse(Code::Unreachable, "the sender of the snapshot has stopped responding");
        let part = deadline(clock, clock.now() + IDLE_MAX, parts.message()).await.map_err(silent)??;
        let part = part.ok_or_else(|| refuse(Code::BadRequest, "the snapshot's data end before the snapshot does"))?;
        let Some(v1::snapshot_part::Part::Data(data)) = part.part else {
            return Err(refuse(Code::BadRequest, "data must follow the offer of a snapshot"));
        };
        if (data.file as usize, data.offset) != (index, at) {
            let message = format!("file {index} from byte {at} on is awaited, not {} from {}", data.file, data.offset);
            return Err(refuse(Code::BadRequest, message));
        }
        let len = data.data.len();
        if len == 0 || len > limits::SNAPSHOT_PART_BYTES_MAX || len as u64 > left {
            let message = format!(
                "a part of {len} bytes, where 1 to {} are taken and {left} are left of the file",
                limits::SNAPSHOT_PART_BYTES_MAX
            );
            return Err(refuse(Code::BadRequest, message));
        }
        Ok(data.data)
    }

    /// Compares a complete file with its hash. Removes the file if it differs, so that the next transfer sends it
    /// again.
    async fn verify(&self, file: &OfferedFile) -> Result<(), Status> {
        let path = self.path(file);
        let staged = {
            let path = path.clone();
            self.job(move |disk, _| disk.open(&path, Open::Read).map(Arc::from)).await?
        };
        let mut hasher = Box::new(Xxh3::new());
        let mut at = 0;
        while at < file.bytes {
            let (from, end) = (Arc::clone(&staged), file.bytes.min(at + HASH_BYTES));
            hasher = self.job(move |_, _| hash_range(&*from, at, end, hasher)).await?;
            at = end;
        }
        if hasher.digest128() == file.hash {
            return Ok(());
        }
        let name = file.name.clone();
        tracing::error!(file = name, bytes = file.bytes, "a file of a snapshot has another hash than was offered");
        self.job(move |disk, dir| disk.remove(&path).and_then(|()| disk.sync_dir(dir))).await?;
        Err(refuse(Code::NotReady, format!("{name} does not match the offered hash: send it again")))
    }

    /// Runs a job on the staging directory. If no space is left, the sender must wait. If a file is gone, the sender
    /// must send it again: a replica that is replaced leaves its files to the new one, which removes them. Any other
    /// error halts this node.
    async fn job<T: Send + 'static>(
        &self,
        job: impl FnOnce(&dyn Disk, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Status> {
        if self.is_closed.load(Ordering::Relaxed) {
            return Err(refuse(Code::NotReady, "this replica has stopped"));
        }
        let (disk, dir) = (Arc::clone(&self.env.disk), self.dir.clone());
        let job = move || {
            let done = job(&*disk, &dir);
            if matches!(&done, Err(error) if is_full(error)) {
                // The log needs the space and waits for it. The staged files can be sent again.
                prepare(&*disk, &dir, &BTreeMap::new())?;
            }
            done
        };
        let result = run(&*self.env.work, Class::Serial, job).await;
        result.map_err(|error| {
            if is_full(&error) {
                return refuse(Code::Overloaded, format!("no space is left for the snapshot: {error}"));
            }
            if error.kind() == io::ErrorKind::NotFound {
                return refuse(
                    Code::NotReady,
                    format!("what was staged has been cleared away: {error}: send it again"),
                );
            }
            let reason = Halt::io(format_args!("staging a snapshot in {}", self.dir.display()), &error);
            halt(&self.halted, reason.clone());
            refuse(Code::NotReady, reason.to_string())
        })
    }
}

fn staged_name(file: &OfferedFile) -> String {
    format!("{:032x}-{}", file.hash, file.name)
}

/// Removes files that are not wanted or too long. Returns the sizes of the others, which are synced and will be read
/// from the disk: their transfer may have ended before a sync, or because one failed.
fn prepare(disk: &dyn Disk, dir: &Path, wanted: &BTreeMap<String, u64>) -> io::Result<BTreeMap<String, u64>> {
    disk.create_dir(dir)?;
    let mut there = BTreeMap::new();
    for name in disk.list(dir)? {
        let path = dir.join(&name);
        if let Some(bytes) = wanted.get(&name) {
            let file = disk.open(&path, Open::Read)?;
            let len = file.len()?;
            if len <= *bytes {
                file.sync_and_evict()?;
                there.insert(name, len);
                continue;
            }
        }
        disk.remove(&path)?;
    }
    // An empty file has no parts, so it is created here.
    for (name, _) in wanted.iter().filter(|(name, bytes)| **bytes == 0 && !there.contains_key(*name)) {
        disk.open(&dir.join(name), Open::Create)?.sync_data()?;
    }
    disk.sync_dir(dir)?;
    Ok(there)
}

fn open(disk: &dyn Disk, dir: &Path, path: &Path, is_empty: bool) -> io::Result<Arc<dyn File>> {
    let file = match disk.open(path, Open::Write) {
        Err(error) if is_empty && error.kind() == io::ErrorKind::NotFound => {
            let file = disk.open(path, Open::Create)?;
            disk.sync_dir(dir)?;
            file
        }
        file => file?,
    };
    Ok(Arc::from(file))
}

fn hash_range(file: &dyn File, mut at: u64, end: u64, mut hasher: Box<Xxh3>) -> io::Result<Box<Xxh3>> {
    let mut buffer = vec![0; READ_BYTES];
    while at < end {
        let len = (end - at).min(READ_BYTES as u64) as usize;
        file.read_exact_at(&mut buffer[..len], at)?;
        hasher.update(&buffer[..len]);
        at += len as u64;
    }
    Ok(hasher)
}
