//! Raft replication of any [`Machine`]: the node's one log, the network between replicas, and the groups.
//!
//! This is the only crate that imports openraft (pinned `=0.10.2`), and none of openraft's types leave it.
//! Traps in openraft, and the rules that follow from them:
//!
//! - **The storage guarantees durability.** `save_vote` returns only after the fsync, and the callback of an append is
//!   called only after it. Votes and entries are one ordered stream. Any IO error is a [`meridian_env::Halt`], never a
//!   retry.
//! - **Reads see the applied state of a confirmed leader.** openraft's ReadIndex is used only right after an election.
//!   After a restart, the machine is behind the commit index. So a replica answers a read only
//!   if it became leader after this process started, has applied an entry of its own term, and is confirmed by a
//!   majority. `read::confirm` asks the majority, for all groups that are read together at once. No read relies on a
//!   lease, because clocks drift. A read with a staleness bound relies on such a confirmation from a while ago.
//! - **Entries are applied only after the local sync.** openraft applies an entry once a majority has synced it, even
//!   if this replica has not. The adapter waits for the local sync. Otherwise, a machine's files could be ahead of its
//!   log after a crash.
//! - **Outcomes.** A write that "forwards to the leader" was certainly not appended. After any other error, including a
//!   discarded entry, the outcome of a write that was handed over is *unknown*.
//! - **Deadlines are set here.** openraft sets none, and a connection may swallow a response and stay open. So every
//!   call in this crate has a deadline, and streams have an idle limit while requests are in flight.
//! - **Never hold `metrics().borrow_watched()` across an await**: it deadlocks.
//! - **Membership** changes one at a time. Replica ids are never reused. openraft forms a group only on a
//!   replica that has neither entries nor votes: see `restart`.
//! - **Election timeouts** are random. They come from [`meridian_env::ambient_rng`], so that a simulation can repeat
//!   them.
//! - **`apply` must not fail** because of a client's request: a refusal is a reply.
//! - **Snapshots are the machine's files.** openraft makes no snapshots and purges nothing by itself: its policy is
//!   `Never`. A snapshot holds the files that the last flush left. openraft purges no further than the snapshot that it
//!   was told of.
//! - **Installing a snapshot cannot fail.** Once openraft was handed a received snapshot, it has moved on. So adopting
//!   the files waits for disk space, and damage takes the replica out of service. openraft panics at a snapshot that
//!   contradicts its vote or the entries that it knows to be committed.
//! - **The receiver of a snapshot needs the log behind it.** If the log were purged past that point during the
//!   transfer, the receiver would need another snapshot, for ever.
//! - **A failed transfer** is tried again immediately after a timeout. openraft waits before it tries again only if the
//!   error is `Unreachable`.
//! - **openraft reads its timeouts only when it starts.** So `restart` starts a replica anew when its peers are farther
//!   away than before.
//! - **A stopped openraft may still apply entries.** Its worker outlives the shutdown until it has applied what it was
//!   told to.

mod adapter;
mod answers;
mod any_machine; // a machine without its type
mod background;
mod clocks; // readings of the other nodes' clocks
mod disks; // disk space of this node and of its peers
mod entry;
mod generations; // finds out that a directory was rolled back
mod group;
mod groups;
mod liveness;
mod log;
mod machine;
mod membership;
mod memory; // nodes that are short of memory
mod network;
mod peers;
mod position; // entries that a machine has applied
mod progress;
mod quorum; // invariant of changes of members
mod read;
mod readers; // learners that stay for good
mod replication;
mod restart;
mod rolled_back; // elections with replicas that may have lost entries
mod run;
mod service;
mod snapshot;
mod storage;
mod tail; // reads the log for backups
mod traced; // entries of traced requests
mod types;
mod wire;

pub use clocks::{ClockReading, PeerClock};
pub use disks::{DiskLevel, DiskRoom};
pub use entry::{EntryError, Header, KIND_MACHINE_MIN};
pub use generations::{Generation, GenerationRecord, Generations};
pub use group::{Group, GroupStatus, ProposeError};
pub use groups::{GroupSpec, Groups, GroupsConfig, SNAPSHOT_BYTES_PER_SECOND};
pub use liveness::succession::TransferError;
pub use liveness::timing::Timing;
pub use log::{Damage, EntrySpan, LogFigures, LogSettings, SegmentSummary, fuzz_segment, inspect_log};
pub use machine::{
    Answer, AppliedMark, Content, Entry, Garbage, Job, JobError, Machine, MachineFile, MachineSnapshot,
    ReceivedSnapshot,
};
pub use membership::{Members, MembershipError, MembershipId, Others, Successor};
pub use memory::MemoryShortage;
pub use read::{FailedRead, ReadError, UnconfirmedReads};
pub use snapshot::{fuzz_offer, is_file_name};
pub use tail::{LogPin, LogReader, LogTail, TailError, decode_tail};
pub use traced::TracedEntry;
