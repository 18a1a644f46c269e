//! Pins: the files of replicas and the logs after them, kept readable for a backup. An open file outlives compactions
//! and moves. Pins are in memory only, so a restart ends them, and the command takes a new cut.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_env::{Class, Instant, deadline, run};
use meridian_proto::v1;
use meridian_raft::{JobError, LogReader, Machine, MachineFile, MachineSnapshot};
use meridian_types::{Code, Failure, LogIndex, ShardId};
use parking_lot::Mutex;

use super::{LEASE, not_ready, survivor};
use crate::node::Node;

/// Longest wait for the flush before a pin, which may be queued behind a compaction. Without it, the tail is longer.
/// It is below the default timeout of the command.
const FLUSH_MAX: Duration = Duration::from_secs(20);

/// The pins of each attempt at a backup.
#[derive(Default)]
pub(crate) struct Pins(Mutex<BTreeMap<u64, AttemptPins>>);

struct AttemptPins {
    expires: Instant,
    files: BTreeMap<u32, Vec<MachineFile>>,
    logs: BTreeMap<u32, LogReader>,
}

/// Serves `PinReplica`.
pub(crate) async fn pin(node: &Node, request: v1::PinReplicaRequest) -> Result<v1::PinReplicaReply, Failure> {
    let pin = request.pin.unwrap_or_default();
    let mut reply = v1::PinReplicaReply::default();
    let (log, snapshot) = match request.survivor {
        true => survivor::pin(node, ShardId(pin.shard), request.incarnation, &mut reply).await?,
        false => flush_and_pin(node, pin.shard, request.incarnation).await?,
    };
    reply.next_index = snapshot.applied.next_index().0;
    reply.files = snapshot.files.iter().map(MachineFile::to_wire).collect();
    let expires = node.env.clock.now() + LEASE;
    let mut all = node.backups.pins.0.lock();
    let pins = all.entry(pin.attempt).or_insert(AttemptPins { expires, files: BTreeMap::new(), logs: BTreeMap::new() });
    pins.files.insert(pin.shard, snapshot.files);
    pins.logs.insert(pin.shard, log);
    Ok(reply)
}

async fn flush_and_pin(node: &Node, shard: u32, incarnation: u32) -> Result<(LogReader, MachineSnapshot), Failure> {
    let group = node.shard(shard, incarnation)?;
    let clock = &*node.env.clock;
    if let Ok(Err(JobError::Damaged(why))) =
        deadline(clock, clock.now() + FLUSH_MAX, group.flush_on(Class::EarlyFlush)).await
    {
        node.report_damage(ShardId(shard), &why);
        return Err(not_ready(why));
    }
    let log = group.pin_log();
    let snapshot = run(&*node.env.work, Class::Control, move || group.machine().read().snapshot()).await;
    Ok((log, snapshot.unwrap_or_default()))
}

/// Serves `KeepPins`.
pub(crate) async fn keep(node: &Node, request: v1::KeepPinsRequest) {
    if let Some(pins) = node.backups.pins.0.lock().get_mut(&request.attempt) {
        pins.expires = node.env.clock.now() + if request.files { LEASE } else { Duration::ZERO };
        if !request.logs {
            pins.logs.clear();
        }
    }
    release_expired(node).await;
}

pub(super) async fn release_expired(node: &Node) {
    let now = node.env.clock.now();
    let expired: Vec<_> = node.backups.pins.0.lock().extract_if(.., |_, pins| pins.expires <= now).collect();
    if !expired.is_empty() {
        // Closing a removed file frees its space, which waits for the disk.
        run(&*node.env.work, Class::LongScan, move || drop(expired)).await;
    }
}

/// Serves `ReadLog`.
pub(crate) async fn read_log(node: &Node, request: v1::ReadLogRequest) -> Result<v1::ReadLogReply, Failure> {
    let log = pinned(node, request.pin, |pins, shard| pins.logs.get(&shard).cloned())?;
    let last = request.last.unwrap_or_default().into();
    let (entries, next) = log.read(LogIndex(request.from_index), last).await.map_err(not_ready)?;
    Ok(v1::ReadLogReply { entries, next_index: next.0 })
}

/// Serves `ReadFile`.
pub(crate) async fn read_file(node: &Node, request: v1::ReadFileRequest) -> Result<v1::ReadFileReply, Failure> {
    let file = pinned(node, request.pin, |pins, shard| pins.files.get(&shard)?.get(request.file as usize).cloned())?;
    Ok(v1::ReadFileReply { data: node.raft.read_part(&file, request.offset).await.map_err(not_ready)? })
}

fn pinned<T>(
    node: &Node,
    pin: Option<v1::PinRef>,
    find: impl FnOnce(&AttemptPins, u32) -> Option<T>,
) -> Result<T, Failure> {
    let pin = pin.unwrap_or_default();
    let found = node.backups.pins.0.lock().get(&pin.attempt).and_then(|pins| find(pins, pin.shard));
    found.ok_or_else(|| Failure::new(Code::NoGroup, "the pin has expired, or the node has restarted"))
}
