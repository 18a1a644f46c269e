//! Backup, restore and recovery, as an operator's command drives them through a router: [`create()`], [`follow()`],
//! [`restore()`], [`undo()`] and [`recover()`]. The protocols and their reasons: docs/internals/design/backup.md.
//!
//! A command may die at any await. Whatever it leaves in the cluster or in the archive is unused, and expires. This
//! crate reaches the outside only through `Env`, so the simulation runs what ships.

mod clock; // the time of the cluster
mod cold; // `meridian cold`
mod create;
mod follow; // restore points between backups
mod history; // keeps an archive to one history of a cluster
mod recover;
mod replication; // waits for the replicas of new groups
mod restore;
mod session; // calls to the router
mod upgrade; // the continuous queries that an upgrade affects
mod upload; // sends files of an archive to a node

pub use cold::{ColdReport, adopt_cold_store, prepare_cold_store, repair_cold, set_cold_after, sync_cold, verify_cold};
pub use create::{BackupSource, create};
pub use follow::{FollowOptions, follow};
pub use recover::{RecoveryReport, recover};
pub use restore::{DatabaseChoice, RestoreOptions, UndoOptions, UndoReport, restore, undo};
pub use session::{AdminSession, Progress, Step};
pub use upgrade::continuous_notices;
