//! Applies changes of the ways in which routers translate the metrics of a database.

use std::collections::BTreeMap;

use meridian_types::RestoreId;
use meridian_types::metrics::{MetricSettings, MetricSettingsChange};
use serde::{Deserialize, Serialize};

use crate::catalogue::Catalogue;
use crate::reply::{Refused, Reply};
use crate::sections::Section;

/// The section of the catalogue with these settings. It has none that are all defaults.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(crate) struct StoredMetricSettings {
    by_database: BTreeMap<String, MetricSettings>,
    /// Those of the databases of restores that are under way. [`crate::PendingRestore`] has the format of 0.3.
    staged: BTreeMap<RestoreId, BTreeMap<String, MetricSettings>>,
}

impl Catalogue {
    /// Returns the databases that have settings for their metrics, by name.
    pub fn metric_settings(&self) -> &BTreeMap<String, MetricSettings> {
        &self.metric_settings.by_database
    }

    pub(crate) fn change_metric_settings(
        &mut self,
        database: &str,
        change: &MetricSettingsChange,
    ) -> Result<Reply, Refused> {
        if !self.policies().0.contains_key(database) {
            return Err(match self.database(database) {
                Some(stored) => Refused::MetricSettingsOfPolicy(self.policies().owner_of(&stored.name).to_owned()),
                None => Refused::NoDatabase(database.to_owned()),
            });
        }
        let before = self.metric_settings().get(database).cloned().unwrap_or_default();
        let settings = before.changed(change).map_err(Refused::MetricSettings)?;
        if settings != before {
            self.set_metric_settings(database, settings);
            self.change([Section::MetricSettings]);
        }
        Ok(Reply::Done)
    }

    pub(crate) fn set_metric_settings(&mut self, database: &str, settings: MetricSettings) {
        let all = &mut self.metric_settings.by_database;
        let is_default = settings == MetricSettings::default();
        if all.remove(database).is_some() || !is_default {
            all.extend((!is_default).then(|| (database.to_owned(), settings)));
            self.changed.insert(Section::MetricSettings);
        }
    }

    pub(crate) fn stage_metric_settings(&mut self, restore: RestoreId, database: &str, settings: &MetricSettings) {
        self.metric_settings.staged.entry(restore).or_default().insert(database.to_owned(), settings.clone());
        self.changed.insert(Section::MetricSettings);
    }

    /// Removes the settings that a restore has staged, and returns them.
    pub(crate) fn take_staged_metric_settings(&mut self, restore: RestoreId) -> BTreeMap<String, MetricSettings> {
        let staged = self.metric_settings.staged.remove(&restore);
        self.changed.extend(staged.is_some().then_some(Section::MetricSettings));
        staged.unwrap_or_default()
    }
}
