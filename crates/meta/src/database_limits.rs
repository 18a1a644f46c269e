//! Applies changes of the limits of databases. Counts nothing: the leader of the catalogue marks the databases that are
//! at their limit of series.

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::{DatabaseId, DatabaseLimits, EpochId, ShardId};
use serde::{Deserialize, Serialize};

use crate::catalogue::Catalogue;
use crate::reply::{Refused, Reply};
use crate::sections::Section;

/// The limits of a database, as the catalogue stores them.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct LimitRecord {
    /// The limits, of which at least one is set.
    pub limits: DatabaseLimits,
    /// Epochs in which the database has as many series as it may have. Each counts by itself, because the shards of a
    /// new epoch must take all series anew.
    pub full_epochs: BTreeSet<EpochId>,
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

    /// Returns the name and the limit of the database that a stored one belongs to, if a shard takes no new series
    /// of it.
    pub fn reached_series_limit(&self, stored: DatabaseId, shard: ShardId) -> Option<(&str, u64)> {
        let name = &self.databases.get(&stored).filter(|_| !self.limits.is_empty())?.name;
        let owner = self.policies().owner_of(name);
        let record = self.limits.get(owner)?;
        record.full_epochs.contains(&self.epoch_of(shard)?.id).then_some((owner, record.limits.series))
    }

    pub(crate) fn set_limits(&mut self, database: &str, change: LimitsChange) -> Result<Reply, Refused> {
        if !self.policies().0.contains_key(database) {
            return Err(match self.database(database) {
                Some(stored) => Refused::LimitsOfPolicy(self.policies().owner_of(&stored.name).to_owned()),
                None => Refused::NoDatabase(database.to_owned()),
            });
        }
        let before = self.limits.get(database).cloned().unwrap_or_default();
        let limits = DatabaseLimits {
            series: change.series.unwrap_or(before.limits.series),
            points_per_second: change.points_per_second.unwrap_or(before.limits.points_per_second),
            queries: change.queries.unwrap_or(before.limits.queries),
        };
        if limits != before.limits {
            let stays_full = (1..=before.limits.series).contains(&limits.series);
            let full_epochs = if stays_full { before.full_epochs } else { BTreeSet::new() };
            self.limits.insert(database.to_owned(), LimitRecord { limits, full_epochs });
            self.limits.retain(|_, record| record.limits != DatabaseLimits::default());
            self.change([Section::Limits]);
        }
        Ok(Reply::Limits(limits))
    }

    pub(crate) fn report_series(&mut self, database: &str, epoch: EpochId, series: u64) -> Reply {
        if let Some(record) = self.limits.get_mut(database).filter(|_| self.epochs.contains_key(&epoch)) {
            let is_full = (1..=series).contains(&record.limits.series);
            let is_news = if is_full { record.full_epochs.insert(epoch) } else { record.full_epochs.remove(&epoch) };
            if is_news {
                self.change([Section::Limits]);
            }
        }
        Reply::Done
    }
}
