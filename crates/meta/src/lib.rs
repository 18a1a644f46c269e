//! The catalogue and the nodes of each shard, as a deterministic state machine. Commands come in from the meta group's
//! log, replies go out, and the state is the same on every replica.
//!
//! This crate does no IO, reads no clock, draws no random number and knows nothing of Raft or the network. Random
//! values in a command, such as the cluster id, are drawn before it is proposed.

mod apply; // applies commands to the catalogue
mod assignment; // nodes for the replicas of new shards
mod catalogue; // the state, and how it is read
mod codec; // version byte and postcard
mod cold; // the age at which rows move, and the stores of placements
mod command; // commands in the log
mod continuous; // continuous queries, and their progress
mod cutoffs; // cutoffs that a wrong clock has left in the future
mod database_limits; // limits of databases
mod declarations; // the tables that SQL has created
mod departures; // nodes that leave the cluster
mod drains; // nodes that should lead nothing
mod fences; // changes that shards must enforce
mod fields; // types of fields, and their log
mod history; // positions by which copies of the cluster are told apart
mod metric_settings; // the translation of the metrics of each database
mod moves; // moves of replicas to other nodes
mod names; // renames, and the grace period of drops
mod overrides; // settings that change while processes run
mod placement; // rules for where replicas are
mod policies; // retention policies
mod protected_windows; // points that continuous queries leave alone
mod readers; // read-only replicas
mod rebalancer; // moves that the cluster makes by itself
mod recovery; // shards that have lost their majority
mod replica_sets; // few sets of nodes for the replicas of many shards
mod reply; // replies and refusals
mod resize; // changes of the number of shards
mod restore; // restores under way
mod ring; // shards for the slots of an epoch
mod rule_files; // recording and alerting rules, and their progress
mod saved; // the catalogue of a backup
mod sections; // the stored form: whole, or by changes
mod series_settings; // retention by selector, and the limit on active series
mod tasks; // Flux tasks, and their runs
mod tokens; // tokens, and the switch that enforces them
mod topology; // sites of nodes, and rules, as numbers

pub use catalogue::{Catalogue, Database, Dropped, Formation, Placement, Replica, Shard};
pub use codec::DecodeError;
pub use cold::{COLD_STORE_DEFAULT, ColdChange, ColdRefusal, ColdSettings};
pub use command::{ClusterId, Command, Location, NodeSpec};
pub use continuous::{ContinuousChange, ContinuousRefusal};
pub use cutoffs::CUTOFF_TOLERANCE_NANOS;
pub use database_limits::{LimitRecord, LimitsChange};
pub use declarations::TableDeclaration;
pub use departures::Departure;
pub use drains::Drain;
pub use fences::Fence;
pub use fields::{FieldRecord, FieldTypes};
pub use history::{History, HistoryChange};
pub use moves::{Move, MovePhase, MoveReason, MoveStep};
pub use names::{NameChange, NameRefusal, RenamedReferences, RetainedDatabase};
pub use overrides::OverrideChange;
pub use placement::{Apart, PLACEMENT_CATALOGUE, PLACEMENT_DEFAULT, PlacementChange, Rules, Shortage, Voters};
pub use readers::{Reader, ReaderRules};
pub use rebalancer::{
    Reports, ShardUsage, StuckMove, Verdict, WantedMove, WantedMoves, explain, lost, preview, spread_leaders,
    wanted_moves,
};
pub use recovery::{RecoveryStep, ShardRecovery};
pub use reply::{FieldConflict, FieldOverLimit, Refused, Reply};
pub use resize::{FuturePoint, Publication, Resize, ResizeStep, Seal, SealReplies};
pub use restore::{
    PendingRestore, PendingUndo, RestoreStage, RestoreStep, SavedEpoch, SavedPlacement, SkippedWrites, UndoSpec,
    UndoStep,
};
pub use ring::{VIRTUAL_NODES, slot_table};
pub use rule_files::{DatabaseRules, RuleFileChange, RuleFileRefusal};
pub use saved::{SavedDatabase, SavedPolicy, field_list, is_readable_as};
pub use sections::Change;
pub use series_settings::SeriesChange;
pub use tasks::{TaskChange, TaskRefusal};
pub use tokens::TokenChange;
