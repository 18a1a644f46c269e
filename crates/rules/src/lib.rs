//! Prometheus' recording and alerting rules: their files, their templates, and what an evaluation makes of the answers
//! to their queries. Pure: the router runs the queries, stores the samples and sends the alerts.

mod alert; // the life of one alert
mod definition; // groups and rules, as they are stored
mod file; // reads and checks a rule file
mod group; // the state of a group between evaluations
mod order; // groups that wait for each other
mod overlap; // rules that record the same series
mod print; // groups as YAML
mod rule; // one evaluation of one rule
mod search; // the last results of the alerts that another router has left
mod status; // the state of groups, as Prometheus' API shows it
mod template; // Go's templates, in labels and annotations
mod yaml; // documents as trees with positions

pub use alert::{Notification, Sending};
pub use definition::{LabelSet, Rule, RuleGroup, RuleKind, StatedKeys, decode_groups, encode_groups};
pub use file::{FileDefaults, RuleFileError, parse_rule_file, parse_rule_group};
pub use group::{FIRING_QUERY, GroupState, RESTORING_QUERY, RecordedSeries};
pub use order::dependencies;
pub use overlap::{CertainOverlap, certain_overlaps, earlier_recorders};
pub use print::groups_to_yaml;
pub use rule::{Evaluation, RuleOutcome, RuleState};
pub use search::AlertSearch;
pub use status::{GroupStatus, RuleFilter, ShownGroup};
pub use template::TemplateAnswers;
