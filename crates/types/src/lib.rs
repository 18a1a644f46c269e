//! Domain types: ids, time, series, values, placement, limits, failures.
//!
//! All other crates use these types. This crate does no IO, knows no async, reads no clock, and depends on no other
//! crate of the workspace.

mod access;
mod continuous;
mod csv;
mod database_limits;
mod dictionary;
mod failure;
mod history;
mod ids;
pub mod limits;
mod live_settings;
mod map;
mod memory_budget;
pub mod metrics;
mod mutant;
mod placement;
mod policies;
mod request;
mod rule_file;
mod series;
mod series_settings;
mod suggestion;
mod task;
mod thinning;
mod time;
mod utc_writer;
mod value;
mod version;

pub use access::{
    ALL_DATABASES, Access, Authentication, CertificateRole, ClusterRoles, Roles, RolesChange, Token, TokenHash,
};
pub use continuous::{ContinuousDefinition, ProtectedRange, ProtectedWindows};
pub use csv::{CsvLine, CsvQuoting, is_currency};
pub use database_limits::DatabaseLimits;
pub use dictionary::{Dictionary, DictionaryCode};
pub use failure::{Code, Failure, Kind};
pub use history::HistoryPosition;
pub use ids::{
    ContinuousQueryId, DatabaseId, EpochId, GroupId, Incarnation, LogIndex, LogPosition, MoveId, NodeId, ReplicaId,
    RestoreId, SeriesNumber, ShardId, Slot, TaskId, TaskRunId,
};
pub use live_settings::{
    LiveSetting, LiveSettings, SettingKey, SettingOverride, SettingScope, parse_ratio, parse_size,
};
pub use map::{Map, MapHasher, Set};
pub use memory_budget::{MemoryBudget, Reservation};
pub use mutant::Mutant;
pub use placement::{Epoch, SLOTS, SlotTable, SlotTableError, slot_of};
pub use policies::{
    DatabasePolicies, POLICY_AUTOGEN, Policies, Policy, PolicyAction, PolicyChange, PolicyError, PolicyStep,
    split_policy,
};
pub use request::{RequestId, SessionId, Stamp, Witness};
pub use rule_file::{RuleFile, RuleFileName};
pub use series::{
    DATABASE_NAMES, EncodedTag, IDENTIFIERS, KeyError, SeriesKey, TAG_VALUE_BYTES_OF_0_3_MAX, TAGS_OF_0_3_MAX,
    database_name_is_valid, identifier_is_valid, name_is_valid, policy_database,
};
pub use series_settings::{ActiveLimit, RetentionRule, RetentionRuleError, SeriesSettings};
pub use suggestion::{closest_name, did_you_mean};
pub use task::{Task, TaskDefinition, TaskProgress, TaskRun, TaskRunStatus, time_ordered_id};
pub use thinning::{Thinning, ThinningError, ThinningRules};
pub use time::{Duration, TimeError, TimeRange, Timestamp, parse_duration, parse_time, parse_time_in};
pub use utc_writer::UtcWriter;
pub use value::{FieldType, Value, ValueRef};
pub use version::ClusterVersion;
