//! Mutants: faults planted on purpose, one at a time, to prove that the simulation's checks find them.
//!
//! Shipped programs are built without the feature `mutants`. Then no fault is ever planted, and the check costs
//! nothing.

macro_rules! mutants {
    ($($(#[$doc:meta])+ $variant:ident = $name:literal,)+) => {
        /// A fault that a programmer could have made.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Mutant { $($(#[$doc])+ $variant,)+ }

        impl Mutant {
            /// All faults.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)+];

            /// Returns the name used on the command line.
            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => $name,)+ }
            }
        }
    };
}

mutants! {
    /// The log acknowledges entries before it has synced them.
    SkipSync = "skip-sync",
    /// The directory entry of a new segment is not synced.
    SkipDirectorySync = "skip-directory-sync",
    /// A leader acknowledges a write before any follower has it.
    AckBeforeMajority = "ack-before-majority",
    /// A leader counts unreachable followers as having received its entries.
    SubQuorum = "sub-quorum",
    /// A node that has lost its disk may join again under its old id.
    ReuseNodeId = "reuse-node-id",
    /// The request table is missing from the files.
    DropRequests = "drop-requests",
    /// A leader that may have been deposed answers reads.
    StaleRead = "stale-read",
    /// A flush loses the last series.
    LoseFlushTail = "lose-flush-tail",
    /// A delete removes rows from memory only.
    ForgetDelete = "forget-delete",
    /// Entries that are applied in one run are applied in reverse order.
    ApplyOutOfOrder = "apply-out-of-order",
    /// The log removes segments whose entries are not flushed yet.
    PurgeTooEarly = "purge-too-early",
    /// Log records are accepted without checking their checksum.
    TrustTornRecord = "trust-torn-record",
    /// The first row of a window is counted twice.
    CountTwice = "count-twice",
    /// A row that is older than the newest one of its series is dropped.
    IgnoreLatePoint = "ignore-late-point",
    /// Only half of a snapshot's blocks are installed.
    InstallHalfSnapshot = "install-half-snapshot",
    /// A replica whose files are damaged stays in service.
    ServeDamaged = "serve-damaged",
    /// A repeated request is applied again.
    ApplyTwice = "apply-twice",
    /// A router plans queries with its cached map even if that is too old.
    StaleMap = "stale-map",
    /// A router answers with the tags in its cache, although the shards have not confirmed them.
    TrustCachedTags = "trust-cached-tags",
    /// A cluster begins to write formats that some of its nodes cannot read.
    RaiseTooEarly = "raise-too-early",
    /// A replica that has just moved to a node forms the group anew, with itself alone.
    FormTwice = "form-twice",
    /// A copy votes before it has the entries of the group.
    PromoteEarly = "promote-early",
    /// A node that restarts runs the replicas again that have left it.
    StartTheMovedAgain = "start-the-moved-again",
    /// A node that leaves is removed before its copies are on other nodes.
    ForgetTooEarly = "forget-too-early",
    /// The token of a stream is checked when it opens, and not for each message.
    CheckStreamOnce = "check-stream-once",
    /// A router takes a live watch as proof that its tokens are current.
    TrustWatch = "trust-watch",
    /// Leaders do not confirm the cut of a backup.
    SkipCutConfirmation = "skip-cut-confirmation",
    /// The log tail of a backup lacks its last entry.
    ShortTail = "short-tail",
    /// A backup saves the catalogue from before its cut.
    CatalogueFirst = "catalogue-first",
    /// The log of a restored shard starts at index 0.
    RestartLog = "restart-log",
    /// A series is forgotten although it was written after its mark.
    ForgetWritten = "forget-written",
    /// A resize is published before all old shards are sealed.
    PublishUnsealed = "publish-unsealed",
    /// The refusal of a sealed shard is recorded as the outcome of its request.
    RecordSealed = "record-sealed",
    /// A replica counts its staleness from the arrival of the read index, not from its request.
    FreshOnReply = "fresh-on-reply",
    /// The vote of a reader counts towards the quorum that confirms a leader.
    CountReaderVote = "count-reader-vote",
    /// The change feed sends a position before the events that it covers.
    PositionEarly = "position-early",
    /// The change feed does not resend the rows that a delete event has erased from the copy.
    SkipResend = "skip-resend",
    /// A continuous query ignores rows that arrive after their window has ended.
    IgnoreLateRow = "ignore-late-row",
    /// A late row has its own window computed again, but not the next one, which looks back at it.
    SkipDependentWindow = "skip-dependent-window",
    /// A router that takes over the tasks leaves out the runs that were missed.
    SkipMissedRuns = "skip-missed-runs",
    /// A delete that ends inside a thinned interval leaves the hidden rows behind it.
    UncoverThinned = "uncover-thinned",
    /// A router that takes over the rules lets their alerts begin anew.
    RestartAlerts = "restart-alerts",
    /// Rules run when they are due, although their senders have a backlog.
    IgnoreSenders = "ignore-senders",
    /// A move to the cold tier also deletes the local rows that were written while it ran.
    MoveLateRows = "move-late-rows",
    /// A delete leaves no tombstone for the objects that an open job will add.
    IgnoreOpenJob = "ignore-open-job",
    /// A job of the cold tier commits although it is void.
    CommitVoidJob = "commit-void-job",
    /// A merge of objects leaves out a newer one that overwrites their rows.
    MergeWithoutNewer = "merge-without-newer",
    /// Values in objects win over local ones.
    ColdBeatsLocal = "cold-beats-local",
    /// Dead objects are deleted as soon as a majority of the replicas has let go of them.
    SweepByMajority = "sweep-by-majority",
    /// A replica lets go of dead objects when it has applied their end, not when it has flushed it.
    SweepUnflushed = "sweep-unflushed",
    /// The uploads of void jobs are deleted without waiting for the replicas.
    SweepOrphansAtOnce = "sweep-orphans-at-once",
    /// The pins of a backup do not keep objects in the store.
    SweepPinned = "sweep-pinned",
    /// The uploads of the open job count as garbage.
    SweepOpenJob = "sweep-open-job",
    /// A restore point lacks the changes of the catalogue.
    PointWithoutCatalogue = "point-without-catalogue",
    /// A follower goes on with its chain of restore points although the cluster has new shards.
    FollowPastResize = "follow-past-resize",
    /// A restore point is dated when its entries have been read, and not during its cut.
    PointDatedLate = "point-dated-late",
    /// Shards take writes from routers that do not know of a rename yet.
    UnfencedRename = "unfenced-rename",
    /// Shards take writes for a database that is dropped with a grace period.
    UnfencedDrop = "unfenced-drop",
    /// Routers are not told the fields of a database that is undropped.
    UndropWithoutFields = "undrop-without-fields",
    /// A swap of names is applied again when its request is repeated.
    SwapTwice = "swap-twice",
    /// Any position up to the last step counts as part of a cluster's history, whichever process has given it out.
    IgnoreEras = "ignore-eras",
    /// Rows leave the disks although no other voter has looked for their objects in its store.
    SkipWitnesses = "skip-witnesses",
    /// Objects that are missing or corrupt are not reported.
    SkipAudit = "skip-audit",
    /// A backup does not record the objects that it could not read.
    HideMissingObjects = "hide-missing-objects",
    /// Backups and restore points are ordered by their times.
    OrderByClock = "order-by-clock",
    /// A follower does not notice that one of its restore points is gone.
    IgnoreLostPoint = "ignore-lost-point",
}

impl Mutant {
    /// Returns the fault with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|mutant| mutant.name() == name)
    }

    /// True if this fault is planted in this process.
    #[cfg(not(feature = "mutants"))]
    #[inline(always)]
    pub fn is_planted(self) -> bool {
        false
    }

    /// True if this fault is planted in this process.
    #[cfg(feature = "mutants")]
    pub fn is_planted(self) -> bool {
        PLANTED.load(std::sync::atomic::Ordering::Relaxed) == self as usize + 1
    }

    /// Plants this fault, and no other, in this process.
    #[cfg(feature = "mutants")]
    pub fn plant(self) {
        PLANTED.store(self as usize + 1, std::sync::atomic::Ordering::Relaxed);
    }
}

/// Index of the planted fault in [`Mutant::ALL`] plus one; 0 if there is none.
#[cfg(feature = "mutants")]
static PLANTED: std::sync::atomic::AtomicUsize = std::sync::atomic::AtomicUsize::new(0);
