//! Gives pair labels to the databases that have the replica labels of 0.4 and 0.5, once the cluster version is 0.6.
//!
//! It proposes the command that an operator would. The catalogue cannot do this while it applies a raise or a restore,
//! because it has no clock, and queries must know up to which time samples were thinned.

use std::time::Duration;

use meridian_meta::Command;
use meridian_types::metrics::{MetricSettings, MetricSettingsChange, ServerLabelChange};
use meridian_types::{ClusterVersion, ThinningRules, Timestamp, name_is_valid};

use crate::meta::MetaReplica;

/// Longest time for all proposals of one call.
const CALL_MAX: Duration = Duration::from_secs(5);

/// Converts all such databases, if this node leads the catalogue. Each pass of thinning makes up for a failure.
pub(crate) async fn replace_replica_labels(meta: &MetaReplica) {
    let catalogue = meta.catalogue();
    if catalogue.cluster_version() < ClusterVersion::V0_6 || !meta.is_leader() {
        return;
    }
    let at = meta.env.clock.now() + CALL_MAX;
    for database in catalogue.metric_settings().keys() {
        let now = meta.process.clock.steady();
        let change = meta.catalogue().metric_settings().get(database).and_then(|settings| conversion(settings, now));
        let Some(change) = change else { continue };
        match meta.command(&Command::SetMetricSettings(database.clone(), change), at).await {
            Ok(_) => tracing::info!(database, "the replica labels of a database have become pair labels"),
            Err((failure, _)) => tracing::debug!(database, %failure, "the pair labels are proposed again"),
        }
    }
}

/// Returns the change for settings with replica labels. Thinning at the age 0s has only dropped the second server's
/// samples, so it ends.
fn conversion(settings: &MetricSettings, now: Timestamp) -> Option<MetricSettingsChange> {
    if settings.replica_labels.is_empty() {
        return None;
    }
    // No series can have a label with another name.
    let mut labels = settings.replica_labels.clone();
    labels.retain(|name| name_is_valid(name));
    let server_labels =
        if labels.is_empty() { ServerLabelChange::Replica(labels) } else { ServerLabelChange::Pair(labels) };
    let older = settings.thinning.all().iter().copied().filter(|(age, _)| age.nanos() > 0);
    let thinning = ThinningRules::new(older.collect()).ok().map(|rules| (rules, now));
    Some(MetricSettingsChange { server_labels, thinning, ..MetricSettingsChange::default() })
}

#[cfg(test)]
mod tests {
    use meridian_types::parse_duration;

    use super::*;

    #[test]
    fn only_the_thinning_of_new_samples_ends() {
        let rules = [("0s", "15s"), ("30d", "5m")];
        let rules = rules.map(|(age, interval)| (parse_duration(age).unwrap(), parse_duration(interval).unwrap()));
        let thinning = ThinningRules::new(rules.into()).unwrap();
        let old = MetricSettings { replica_labels: ["replica".into(), "\0".into()].into(), thinning, ..<_>::default() };
        let now = Timestamp::new(1 << 60).unwrap();
        let new = old.changed(&conversion(&old, now).unwrap()).unwrap();
        assert!(new.pair_labels.iter().eq(["replica"]) && conversion(&new, now).is_none());
        assert_eq!(new.thinning.to_string(), "30d:5m");
        let later = new.thinned_at(now.saturating_add(1_000));
        assert!(later.lengths(now.nanos(), now.nanos() + 1).eq([15_000_000_000, 0]));
    }
}
