//! Applies changes of the limits of databases. Counts nothing: the leader of the catalogue marks the databases that are
//! at their limit of series.

use std::collections::BTreeMap;

use meridian_types::{DatabaseId, DatabaseLimits};
use serde::{Deserialize, Serialize};

use crate::catalogue::Catalogue;
use crate::reply::{Refused, Reply};
use crate::sections::Section;

/// The limits of a database, as the catalogue stores them.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct LimitRecord {
    /// The limits, of which at least one is set.
    pub limits: DatabaseLimits,
    /// True while the database has as many series as it may have.
    pub is_full: bool,
}

/// A change of limits. `None` leaves one as it is, and 0 removes it.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct LimitsChange {
    /// As in [`DatabaseLimits`].
    pub series: Option<u64>,
    /// As in [`DatabaseLimits`].
    pub points_per_second: Option<u64>,
    /// As in [`DatabaseLimits`].
    pub queries: Option<u64>,
}

impl Catalogue {
    /// Returns the databases that have limits, by name.
    pub fn limits(&self) -> &BTreeMap<String, LimitRecord> {
        &self.limits
    }

    /// Returns the name and the limit of the database that a stored one belongs to, if it takes no new series.
    pub fn reached_series_limit(&self, stored: DatabaseId) -> Option<(&str, u64)> {
        let name = &self.databases.get(&stored).filter(|_| !self.limits.is_empty())?.name;
        let owner = self.policies().owner_of(name);
        self.limits.get(owner).filter(|record| record.is_full).map(|record| (owner, record.limits.series))
    }

    pub(crate) fn set_limits(&mut self, database: &str, change: LimitsChange) -> Result<Reply, Refused> {
        if !self.policies().0.contains_key(database) {
            return Err(match self.database(database) {
                Some(stored) => Refused::LimitsOfPolicy(self.policies().owner_of(&stored.name).to_owned()),
                None => Refused::NoDatabase(database.to_owned()),
            });
        }
        let before = self.limits.get(database).copied().unwrap_or_default();
        let limits = DatabaseLimits {
            series: change.series.unwrap_or(before.limits.series),
            points_per_second: change.points_per_second.unwrap_or(before.limits.points_per_second),
            queries: change.queries.unwrap_or(before.limits.queries),
        };
        if limits != before.limits {
            let is_full = before.is_full && (1..=before.limits.series).contains(&limits.series);
            self.limits.insert(database.to_owned(), LimitRecord { limits, is_full });
            self.limits.retain(|_, record| record.limits != DatabaseLimits::default());
            self.change([Section::Limits]);
        }
        Ok(Reply::Limits(limits))
    }

    pub(crate) fn report_series(&mut self, database: &str, series: u64) -> Reply {
        if let Some(record) = self.limits.get_mut(database) {
            let is_full = (1..=series).contains(&record.limits.series);
            if std::mem::replace(&mut record.is_full, is_full) != is_full {
                self.change([Section::Limits]);
            }
        }
        Reply::Done
    }
}
