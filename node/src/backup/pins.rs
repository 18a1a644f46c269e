//! Pins: the files of replicas and the logs after them, kept readable for a backup. An open file outlives compactions
//! and moves. Pins are in memory only, so a restart ends them, and the command takes a new cut.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_engine::{ObjectId, TierLease};
use meridian_env::{Class, Instant, deadline, run};
use meridian_proto::v1;
use meridian_raft::{JobError, LogReader, Machine, MachineFile, MachineSnapshot};
use meridian_types::{Code, Failure, Incarnation, LogIndex, ReplicaId, ShardId};
use parking_lot::Mutex;
use xxhash_rust::xxh3::Xxh3Default;

use super::{Backups, LEASE, not_ready, survivor};
use crate::replicas::Replicas;

/// Longest wait for the flush before a pin, which may be queued behind a compaction. Without it, the tail is longer.
/// It is below the default timeout of the command.
const FLUSH_MAX: Duration = Duration::from_secs(20);

/// Most bytes of an object in one answer.
const OBJECT_PART_BYTES_MAX: u32 = 8 << 20;

/// The pins of each attempt at a backup.
#[derive(Default)]
pub(crate) struct Pins(Mutex<BTreeMap<u64, AttemptPins>>);

struct AttemptPins {
    expires: Instant,
    files: BTreeMap<u32, Vec<MachineFile>>,
    logs: BTreeMap<u32, LogReader>,
    /// Keep the objects in the cold store that the files and the logs name.
    leases: Vec<TierLease>,
    /// By shard. Survivors have none: they stay in service whatever their files are like.
    checks: BTreeMap<u32, Arc<Mutex<FileCheck>>>,
}

/// Hashes a replica's files as a backup reads them, one after the other. So damage is repaired even in blocks that no
/// query reads, and the node need not take the command's word for it.
struct FileCheck {
    replica: ReplicaId,
    /// Number of the file, and offset of its next part.
    next: (u32, u64),
    hasher: Xxh3Default,
}

impl FileCheck {
    fn new(replica: ReplicaId) -> Self {
        Self { replica, next: (0, 0), hasher: Xxh3Default::new() }
    }

    /// Adds a part. Returns true if it ends the file, and the hash is wrong. Ignores a part that is read again.
    fn finds_damage(&mut self, file: &MachineFile, number: u32, offset: u64, part: &[u8]) -> bool {
        if offset == 0 {
            self.next = (number, 0);
            self.hasher.reset();
        }
        if self.next != (number, offset) {
            return false;
        }
        self.hasher.update(part);
        self.next.1 += part.len() as u64;
        self.next.1 == file.bytes && self.hasher.digest128() != file.hash
    }
}

/// Serves `PinReplica`.
pub(crate) async fn pin(backups: &Backups, request: v1::PinReplicaRequest) -> Result<v1::PinReplicaReply, Failure> {
    let pin = request.pin.unwrap_or_default();
    let mut reply = v1::PinReplicaReply::default();
    let replica = backups.replicas.running.read().get(&ShardId(pin.shard)).map(|group| group.spec().replica);
    // A replica that has never flushed has no snapshot that would hold a lease.
    let lease = match backups.replicas.shard(pin.shard, request.incarnation) {
        Ok(group) => {
            Some(run(&*backups.env.work, Class::Control, move || group.machine().read().engine().lease_files()).await)
        }
        Err(_) => None,
    };
    let (log, snapshot) = match request.survivor {
        true => survivor::pin(&backups.replicas, ShardId(pin.shard), request.incarnation, &mut reply).await?,
        false => flush_and_pin(&backups.replicas, pin.shard, request.incarnation).await?,
    };
    reply.next_index = snapshot.applied.next_index().0;
    reply.files = snapshot.files.iter().map(MachineFile::to_wire).collect();
    let expires = backups.env.clock.now() + LEASE;
    let mut all = backups.pins.0.lock();
    let new = AttemptPins {
        expires,
        files: BTreeMap::new(),
        logs: BTreeMap::new(),
        leases: Vec::new(),
        checks: BTreeMap::new(),
    };
    let pins = all.entry(pin.attempt).or_insert(new);
    let check = replica.filter(|_| !request.survivor).map(FileCheck::new);
    pins.checks.extend(check.map(|check| (pin.shard, Arc::new(Mutex::new(check)))));
    pins.files.insert(pin.shard, snapshot.files);
    pins.logs.insert(pin.shard, log);
    pins.leases.extend(lease);
    Ok(reply)
}

async fn flush_and_pin(
    replicas: &Replicas,
    shard: u32,
    incarnation: u32,
) -> Result<(LogReader, MachineSnapshot), Failure> {
    let group = replicas.shard(shard, incarnation)?;
    let clock = &*replicas.env.clock;
    if let Ok(Err(JobError::Damaged(why))) =
        deadline(clock, clock.now() + FLUSH_MAX, group.flush_on(Class::EarlyFlush)).await
    {
        replicas.report_damage(ShardId(shard), &why);
        return Err(not_ready(why));
    }
    let log = group.pin_log();
    let snapshot = run(&*replicas.env.work, Class::Control, move || group.machine().read().snapshot()).await;
    Ok((log, snapshot.unwrap_or_default()))
}

/// Serves `KeepPins`.
pub(crate) async fn keep(backups: &Backups, request: v1::KeepPinsRequest) {
    if let Some(pins) = backups.pins.0.lock().get_mut(&request.attempt) {
        pins.expires = backups.env.clock.now() + if request.files { LEASE } else { Duration::ZERO };
        if !request.logs {
            pins.logs.clear();
        }
    }
    release_expired(backups).await;
}

pub(super) async fn release_expired(backups: &Backups) {
    let now = backups.env.clock.now();
    let expired: Vec<_> = backups.pins.0.lock().extract_if(.., |_, pins| pins.expires <= now).collect();
    if !expired.is_empty() {
        // Closing a removed file frees its space, which waits for the disk.
        run(&*backups.env.work, Class::LongScan, move || drop(expired)).await;
    }
}

/// Serves `ReadLog`.
pub(crate) async fn read_log(backups: &Backups, request: v1::ReadLogRequest) -> Result<v1::ReadLogReply, Failure> {
    let log = pinned(backups, request.pin, |pins, shard| pins.logs.get(&shard).cloned())?;
    let last = request.last.unwrap_or_default().into();
    let (entries, next) = log.read(LogIndex(request.from_index), last).await.map_err(not_ready)?;
    Ok(v1::ReadLogReply { entries, next_index: next.0 })
}

/// Serves `ReadFile`.
pub(crate) async fn read_file(backups: &Backups, request: v1::ReadFileRequest) -> Result<v1::ReadFileReply, Failure> {
    let file = pinned(backups, request.pin, |pins, shard| pins.files.get(&shard)?.get(request.file as usize).cloned())?;
    let data = backups.process.raft.read_part(&file, request.offset).await.map_err(not_ready)?;
    let check = pinned(backups, request.pin, |pins, shard| Some((ShardId(shard), pins.checks.get(&shard).cloned()?)));
    if let Ok((shard, check)) = check {
        let part = data.clone();
        let hashing = move || {
            let mut check = check.lock();
            check.finds_damage(&file, request.file, request.offset, &part).then_some((check.replica, file))
        };
        if let Some((replica, file)) = run(&*backups.env.work, Class::LongScan, hashing).await {
            report_damage(&backups.replicas, shard, replica, file).await;
        }
    }
    Ok(v1::ReadFileReply { data })
}

/// Serves `ReadObject`. Bypasses the cache.
pub(crate) async fn read_object(
    backups: &Backups,
    request: v1::ReadObjectRequest,
) -> Result<v1::ReadFileReply, Failure> {
    let shard = pinned(backups, request.pin, |pins, shard| pins.files.contains_key(&shard).then_some(ShardId(shard)))?;
    let object = ObjectId::parse(Incarnation(request.incarnation), &request.name);
    let end = request
        .offset
        .checked_add(request.bytes.into())
        .filter(|_| (1..=OBJECT_PART_BYTES_MAX).contains(&request.bytes));
    let (object, end) =
        object.zip(end).ok_or_else(|| Failure::new(Code::BadRequest, "invalid name or range of an object"))?;
    let (store, marker) = backups.cold.store_of(&backups.meta.catalogue(), shard)?;
    match store.read(shard, marker, object, request.offset..end).await {
        Err(failure) if failure.code == Code::DamagedObject => {
            check_still_placed(backups, request.pin, shard).await.and(Err(failure))
        }
        read => Ok(v1::ReadFileReply { data: read? }),
    }
}

/// A pin keeps objects in the store only while the catalogue has its replica. Once that has moved away, a missing
/// object is no loss, and the backup must begin again with another replica.
async fn check_still_placed(backups: &Backups, pin: Option<v1::PinRef>, shard: ShardId) -> Result<(), Failure> {
    // The pin may have ended during the read, and then keeps nothing either.
    let check = pinned(backups, pin, |pins, shard| pins.files.get(&shard).map(|_| pins.checks.get(&shard).cloned()))?;
    // The pin of a survivor has no replica.
    let Some(check) = check else { return Ok(()) };
    let replica = check.lock().replica;
    let catalogue = backups.meta.newest_catalogue().await.ok_or_else(|| not_ready("the catalogue is behind here"))?;
    let placed = catalogue.shards().get(&shard).and_then(|shard| catalogue.replica_on(shard, backups.process.id));
    if placed == Some(replica) { Ok(()) } else { Err(not_ready("its replica has left the node during the backup")) }
}

/// Takes the replica out of service if it still uses the file, and others can take its place.
async fn report_damage(replicas: &Replicas, shard: ShardId, replica: ReplicaId, file: MachineFile) {
    let why = format!("a backup has found that {} does not match its hash", file.name);
    if replicas.meta.catalogue().shards().get(&shard).is_none_or(|shard| shard.replicas.len() < 2) {
        // A backup must not make the other rows of the only replica unreadable.
        return tracing::error!(%shard, why, "the only replica of a shard is damaged");
    }
    let Some(group) = replicas.running.read().get(&shard).filter(|group| group.spec().replica == replica).cloned()
    else {
        return;
    };
    let snapshot = run(&*replicas.env.work, Class::Control, move || group.machine().read().snapshot()).await;
    if snapshot.unwrap_or_default().files.iter().any(|used| used.name == file.name && used.hash == file.hash) {
        replicas.record_damage(shard, replica, why);
    }
}

fn pinned<T>(
    backups: &Backups,
    pin: Option<v1::PinRef>,
    find: impl FnOnce(&mut AttemptPins, u32) -> Option<T>,
) -> Result<T, Failure> {
    let pin = pin.unwrap_or_default();
    let found = backups.pins.0.lock().get_mut(&pin.attempt).and_then(|pins| find(pins, pin.shard));
    found.ok_or_else(|| Failure::new(Code::NoGroup, "the pin has expired, or the node has restarted"))
}
