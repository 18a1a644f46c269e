//! Sends snapshots: offers a machine's files, sends the parts that the receiver lacks, and waits until it has installed
//! them.
//!
//! A node sends at most two snapshots at a time, within its limit on bytes per second, over connections that carry
//! nothing else. After every failure, openraft waits and then tries again with the files of that time.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use meridian_env::{Class, Clock, Instant, Work, deadline, run};
use meridian_proto::v1;
use meridian_proto::v1::snapshot_part::Part;
use meridian_proto::v1::snapshot_reply::Reply;
use meridian_types::{GroupId, ReplicaId, limits};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc};
use tonic::Streaming;
use xxhash_rust::xxh3::Xxh3;

use super::offer::offer_out;
use crate::machine::{Content, MachineFile, MachineSnapshot, decode_mark};
use crate::network::{Link, RpcError, unreachable};
use crate::peers::Purpose;
use crate::types::Vote;
use crate::wire;

/// Most snapshots that a node sends at a time.
const TRANSFERS_MAX: usize = 2;
/// Longest wait for one of these to end. The next try has newer files, and comes only after a pause.
const QUEUED_MAX: Duration = Duration::from_secs(2);
/// Longest silence of a receiver, and longest wait for it to take the next part.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// Most parts that wait for the connection.
const PARTS_AHEAD: usize = 2;
/// Smallest part, however low the limit on bytes per second is.
const PART_BYTES_MIN: u64 = 4 << 10;

/// State that all transfers of a node share.
#[derive(Debug)]
pub(crate) struct Transfers {
    clock: Arc<dyn Clock>,
    bytes_per_second: AtomicU64,
    permits: Semaphore,
    /// Readers need one of these as well, so that they always leave a transfer to the voters.
    reader_permits: Semaphore,
    /// Time at which the next part may be sent.
    next: Mutex<Option<Instant>>,
    /// Transfers in progress, each with the last entry that its files hold.
    under_way: Mutex<BTreeMap<(GroupId, u64), u64>>,
    /// Damage that was found in the files of this node's own replicas.
    suspicions: Mutex<BTreeMap<(GroupId, ReplicaId), String>>,
    count: AtomicU64,
    sent_bytes: AtomicU64,
}

impl Transfers {
    pub(crate) fn new(clock: Arc<dyn Clock>, bytes_per_second: u64) -> Self {
        Self {
            clock,
            bytes_per_second: bytes_per_second.max(1).into(),
            permits: Semaphore::new(TRANSFERS_MAX),
            reader_permits: Semaphore::new(TRANSFERS_MAX - 1),
            next: Mutex::default(),
            under_way: Mutex::default(),
            suspicions: Mutex::default(),
            count: AtomicU64::default(),
            sent_bytes: AtomicU64::default(),
        }
    }

    /// Changes the speed, also of the transfers that are under way.
    pub(crate) fn set_rate(&self, bytes_per_second: u64) {
        self.bytes_per_second.store(bytes_per_second.max(1), Ordering::Relaxed);
    }

    /// Returns the bytes of files that were sent since the node started.
    pub(crate) fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Ordering::Relaxed)
    }

    /// Returns the last entry of the snapshot that is being sent to a follower of the group. The follower will need the
    /// log behind it.
    pub(crate) fn needed_after(&self, group: GroupId) -> Option<u64> {
        self.under_way.lock().range((group, 0)..=(group, u64::MAX)).map(|(_, last)| *last).min()
    }

    /// Returns the damage that was found in a replica's files while they were sent. Each finding is returned once.
    pub(crate) fn take_suspicion(&self, group: GroupId, replica: ReplicaId) -> Option<String> {
        self.suspicions.lock().remove(&(group, replica))
    }

    fn begin(&self, group: GroupId, last: u64) -> TransferGuard<'_> {
        let key = (group, self.count.fetch_add(1, Ordering::Relaxed));
        self.under_way.lock().insert(key, last);
        TransferGuard { transfers: self, key }
    }

    fn part_bytes(&self) -> u64 {
        (self.bytes_per_second.load(Ordering::Relaxed) / 8)
            .clamp(PART_BYTES_MIN, limits::SNAPSHOT_PART_BYTES_MAX as u64)
    }

    /// Reads the part of a file that begins at `offset`, once it may be sent. Gives way to all other work.
    pub(crate) async fn read_part(&self, work: &dyn Work, file: &MachineFile, offset: u64) -> Result<Bytes, String> {
        let len = file.bytes.saturating_sub(offset).min(self.part_bytes());
        self.throttle(len).await;
        read(work, Class::LongScan, file, offset, len).await
    }

    /// Waits until `bytes` more bytes may be sent.
    pub(crate) async fn throttle(&self, bytes: u64) {
        let nanos = u128::from(bytes) * 1_000_000_000 / u128::from(self.bytes_per_second.load(Ordering::Relaxed));
        let span = Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX));
        let at = {
            let (mut next, now) = (self.next.lock(), self.clock.now());
            let at = next.map_or(now, |next| next.max(now));
            *next = Some(at + span);
            at
        };
        self.clock.sleep_until(at).await;
    }
}

/// Keeps a transfer registered until it is dropped.
struct TransferGuard<'a> {
    transfers: &'a Transfers,
    key: (GroupId, u64),
}

impl Drop for TransferGuard<'_> {
    fn drop(&mut self) {
        self.transfers.under_way.lock().remove(&self.key);
    }
}

/// Sends a snapshot, and waits until the receiver has installed it. Returns the receiver's vote.
pub(crate) async fn send(
    link: &Link,
    transfers: &Transfers,
    vote: Vote,
    snapshot: MachineSnapshot,
) -> Result<Vote, RpcError> {
    let (last, _) = decode_mark(&snapshot.applied).map_err(|error| unreachable(&error.to_string()))?;
    let _guard = transfers.begin(GroupId(link.group.group), last.map_or(0, |id| id.index));
    let permits = async {
        let for_reader = if link.is_to_reader() { transfers.reader_permits.acquire().await.ok() } else { None };
        (for_reader, transfers.permits.acquire().await)
    };
    let turn = deadline(link.clock(), link.clock().now() + QUEUED_MAX, permits).await;
    let _permit = turn.map_err(|_| unreachable(&format!("{TRANSFERS_MAX} snapshots are being sent by this node")))?;
    let (parts, outbound) = mpsc::channel(PARTS_AHEAD);
    let offer = v1::SnapshotPart { part: Some(Part::Offer(offer_out(link.group, &vote, &snapshot))) };
    parts.try_send(offer).expect("there is room for the first part");
    let mut replies = open(link, outbound).await?;
    let have = loop {
        match next(link, &mut replies).await? {
            Reply::Busy(_) => {}
            Reply::Installed(vote) => return vote_in(vote),
            Reply::Have(have) => break have.bytes,
        }
    };
    if have.len() != snapshot.files.len() || have.iter().zip(&snapshot.files).any(|(have, file)| *have > file.bytes) {
        return Err(unreachable("the receiver has more of the snapshot than there is"));
    }
    let mut answer = pin!(installed(link, &mut replies));
    let sent = tokio::select! {
        biased;
        answered = &mut answer => return answered,
        sent = send_missing(link, transfers, &snapshot, &have, &parts) => sent,
    };
    sent?;
    answer.await
}

async fn open(
    link: &Link,
    outbound: mpsc::Receiver<v1::SnapshotPart>,
) -> Result<Streaming<v1::SnapshotReply>, RpcError> {
    let mut client = link.client(Purpose::Bulk)?;
    let call = client.snapshot(link.request(stream(outbound)));
    let clock = link.clock();
    match deadline(clock, clock.now() + IDLE_MAX, call).await {
        Ok(Ok(replies)) => Ok(replies.into_inner()),
        Ok(Err(status)) => Err(unreachable(&format!("{}: {status}", link.node))),
        Err(_) => Err(silent(link)),
    }
}

fn stream(outbound: mpsc::Receiver<v1::SnapshotPart>) -> impl Stream<Item = v1::SnapshotPart> + Send + 'static {
    futures::stream::unfold(outbound, |mut outbound| async { outbound.recv().await.map(|part| (part, outbound)) })
}

async fn next(link: &Link, replies: &mut Streaming<v1::SnapshotReply>) -> Result<Reply, RpcError> {
    let clock = link.clock();
    match deadline(clock, clock.now() + IDLE_MAX, replies.message()).await {
        Ok(Ok(Some(reply))) => reply.reply.ok_or_else(|| unreachable("an empty reply to a snapshot")),
        Ok(Ok(None)) => Err(unreachable(&format!("{} ended the transfer of a snapshot", link.node))),
        Ok(Err(status)) => Err(unreachable(&format!("{}: {status}", link.node))),
        Err(_) => Err(silent(link)),
    }
}

fn silent(link: &Link) -> RpcError {
    unreachable(&format!("{} has been silent for {} s", link.node, IDLE_MAX.as_secs()))
}

async fn installed(link: &Link, replies: &mut Streaming<v1::SnapshotReply>) -> Result<Vote, RpcError> {
    loop {
        match next(link, replies).await? {
            Reply::Busy(_) => {}
            Reply::Installed(vote) => return vote_in(vote),
            Reply::Have(_) => return Err(unreachable("the receiver said twice what it has of the snapshot")),
        }
    }
}

fn vote_in(vote: v1::Vote) -> Result<Vote, RpcError> {
    wire::vote_in(Some(vote)).map_err(|error| unreachable(&error.to_string()))
}

async fn send_missing(
    link: &Link,
    transfers: &Transfers,
    snapshot: &MachineSnapshot,
    have: &[u64],
    parts: &mpsc::Sender<v1::SnapshotPart>,
) -> Result<(), RpcError> {
    let clock = link.clock();
    for (index, (file, have)) in
        (0..).zip(snapshot.files.iter().zip(have)).filter(|(_, (file, have))| **have < file.bytes)
    {
        let (mut hasher, mut offset) = (Xxh3::new(), 0);
        while offset < *have {
            let len = (have - offset).min(limits::SNAPSHOT_PART_BYTES_MAX as u64);
            let data = read(link.work(), Class::Flush, file, offset, len).await;
            hasher.update(&data.map_err(|why| suspect(link, transfers, why))?);
            offset += len;
        }
        while offset < file.bytes {
            let len = (file.bytes - offset).min(transfers.part_bytes());
            transfers.throttle(len).await;
            let data = read(link.work(), Class::Flush, file, offset, len).await;
            let data = data.map_err(|why| suspect(link, transfers, why))?;
            hasher.update(&data);
            let part = v1::SnapshotPart { part: Some(Part::Data(v1::SnapshotData { file: index, offset, data })) };
            let sent = deadline(clock, clock.now() + IDLE_MAX, parts.send(part)).await.map_err(|_| silent(link))?;
            sent.map_err(|_| unreachable(&format!("{} takes no more of the snapshot", link.node)))?;
            transfers.sent_bytes.fetch_add(len, Ordering::Relaxed);
            offset += len;
        }
        // The receiver could only ask for the file again. So the sender must detect that the file is no longer what was
        // written.
        if hasher.digest128() != file.hash {
            return Err(suspect(link, transfers, format!("{} no longer matches its hash", file.name)));
        }
    }
    Ok(())
}

/// Records that a file of this node is damaged, so that its replica leaves service. Returns the error for the transfer.
fn suspect(link: &Link, transfers: &Transfers, why: String) -> RpcError {
    let replica = (GroupId(link.group.group), ReplicaId(link.group.from));
    tracing::error!(group = %replica.0, replica = %replica.1, why, "a snapshot is not sent");
    let error = unreachable(&why);
    transfers.suspicions.lock().insert(replica, why);
    error
}

async fn read(work: &dyn Work, class: Class, file: &MachineFile, offset: u64, len: u64) -> Result<Bytes, String> {
    let bytes = match &file.content {
        Content::Memory(bytes) => {
            let from = usize::try_from(offset).unwrap_or(usize::MAX);
            let end = from.saturating_add(len as usize);
            (end <= bytes.len()).then(|| bytes.slice(from..end)).ok_or_else(|| "it is shorter than it says".to_owned())
        }
        Content::File(handle) => {
            let handle = Arc::clone(handle);
            let job = move || {
                let mut buffer = vec![0; len as usize];
                handle.read_exact_at(&mut buffer, offset).map(|()| Bytes::from(buffer))
            };
            run(work, class, job).await.map_err(|error| error.to_string())
        }
    };
    bytes.map_err(|error| format!("{} cannot be read at byte {offset}: {error}", file.name))
}
