//! Applies changes of continuous queries, and keeps their progress. Reads neither: routers check the statements, and
//! the progress is theirs.

use std::collections::BTreeMap;

use meridian_types::limits::{CONTINUOUS_QUERIES_MAX, CONTINUOUS_QUERY_BYTES_MAX};
use meridian_types::{ContinuousDefinition, ContinuousQueryId};
use serde::{Deserialize, Serialize};

use crate::catalogue::Catalogue;
use crate::reply::{Refused, Reply};
use crate::sections::Section;

/// A change of the continuous queries. The order of variants and fields is stored: only append, never reorder.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ContinuousChange {
    /// Adds a query. Idempotent.
    Create {
        /// The query.
        definition: ContinuousDefinition,
        /// The newest query with which it was compared. It is refused if there is a newer one.
        checked_against: ContinuousQueryId,
    },
    /// Removes a query, if it exists.
    Drop {
        /// Name of its database.
        database: String,
        /// Name of the query.
        name: String,
    },
    /// Replaces the progress of all queries.
    SaveProgress(Vec<u8>),
}

/// Reason why a continuous query is not created. The order of variants is stored: only append.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum ContinuousRefusal {
    /// A query of this name has another statement.
    #[error("continuous query already exists: {0:?} has another statement: drop it first, or choose another name")]
    Exists(String),
    /// Another query was created since this one was checked.
    #[error("another continuous query was created at the same time: send the statement again")]
    Overtaken,
    /// There is no room for another query.
    #[error("the cluster has {CONTINUOUS_QUERIES_MAX} continuous queries, the limit: join some by :MEASUREMENT")]
    Count,
    /// The statement has so many bytes.
    #[error("the continuous query has {0} bytes, over the limit of {CONTINUOUS_QUERY_BYTES_MAX}: split it")]
    Size(usize),
}

impl ContinuousRefusal {
    pub(crate) fn code(&self) -> meridian_types::Code {
        match self {
            Self::Exists(_) => meridian_types::Code::DatabaseExists,
            Self::Overtaken => meridian_types::Code::StaleCatalogue,
            Self::Count | Self::Size(_) => meridian_types::Code::OverLimit,
        }
    }
}

/// The section of the catalogue with the continuous queries.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(crate) struct ContinuousQueries {
    pub(crate) last_id: ContinuousQueryId,
    pub(crate) all: BTreeMap<ContinuousQueryId, ContinuousDefinition>,
}

impl Catalogue {
    /// Returns the continuous queries of all databases, oldest first.
    pub fn continuous_queries(&self) -> &BTreeMap<ContinuousQueryId, ContinuousDefinition> {
        &self.continuous.all
    }

    /// Returns the progress of the continuous queries as a router has last saved it. Empty if none has.
    pub fn continuous_progress(&self) -> &[u8] {
        &self.continuous_progress
    }

    pub(crate) fn change_continuous(&mut self, change: &ContinuousChange) -> Result<Reply, Refused> {
        match change {
            ContinuousChange::Create { definition, checked_against } => {
                let newest = self.continuous.all.keys().next_back();
                if newest > Some(checked_against) && self.namesake(definition).is_none() {
                    return Err(Refused::Continuous(ContinuousRefusal::Overtaken));
                }
                self.create_continuous(definition)?;
            }
            ContinuousChange::Drop { database, name } => {
                self.drop_continuous(|known| known.database == *database && known.name == *name);
            }
            ContinuousChange::SaveProgress(_) if self.continuous.all.is_empty() => {}
            ContinuousChange::SaveProgress(progress) => {
                self.continuous_progress.clone_from(progress);
                self.change([Section::ContinuousProgress]);
            }
        }
        Ok(Reply::Done)
    }

    pub(crate) fn create_continuous(&mut self, definition: &ContinuousDefinition) -> Result<(), Refused> {
        if !self.policies().0.contains_key(&definition.database) {
            return Err(Refused::NoDatabase(definition.database.clone()));
        }
        let bytes = definition.statement.len();
        let refusal = match self.namesake(definition) {
            Some(known) if known == definition => return Ok(()),
            Some(known) => ContinuousRefusal::Exists(known.name.clone()),
            None if bytes > CONTINUOUS_QUERY_BYTES_MAX => ContinuousRefusal::Size(bytes),
            None if self.continuous.all.len() >= CONTINUOUS_QUERIES_MAX => ContinuousRefusal::Count,
            None => {
                self.continuous.last_id.0 = self.continuous.last_id.0.saturating_add(1);
                self.continuous.all.insert(self.continuous.last_id, definition.clone());
                self.change([Section::ContinuousQueries]);
                self.note_texts_changed();
                return Ok(());
            }
        };
        Err(Refused::Continuous(refusal))
    }

    /// Drops the queries that `is_meant` names. The progress goes with the last of all.
    pub(crate) fn drop_continuous(&mut self, is_meant: impl Fn(&ContinuousDefinition) -> bool) {
        let before = self.continuous.all.len();
        self.continuous.all.retain(|_, known| !is_meant(known));
        if self.continuous.all.len() < before {
            if self.continuous.all.is_empty() {
                self.continuous_progress.clear();
            }
            self.drop_protected_windows();
            self.change([Section::ContinuousQueries, Section::ContinuousProgress]);
        }
    }

    fn namesake(&self, definition: &ContinuousDefinition) -> Option<&ContinuousDefinition> {
        let mut all = self.continuous.all.values();
        all.find(|known| known.database == definition.database && known.name == definition.name)
    }

    /// Describes a broken rule, for a catalogue that was read.
    pub(crate) fn wrong_continuous(&self) -> Option<&'static str> {
        let ContinuousQueries { last_id, all } = &self.continuous;
        if all.keys().any(|id| id > last_id) {
            return Some("the id of a continuous query was never given");
        }
        let is_orphan = |known: &ContinuousDefinition| !self.policies().0.contains_key(&known.database);
        all.values().any(is_orphan).then_some("an unknown database has a continuous query")
    }
}
