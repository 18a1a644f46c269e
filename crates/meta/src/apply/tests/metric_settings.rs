//! Tests of the settings for the metrics of a database.

use meridian_types::RestoreId;
use meridian_types::metrics::{MetricSettings, MetricSettingsChange};

use super::*;
use crate::{RestoreStage, RestoreStep};

pub(super) fn upgraded() -> Catalogue {
    let mut catalogue = current(1);
    for id in 1..=5 {
        catalogue.apply(&runs(id, ClusterVersion::V0_4));
    }
    catalogue.apply(&Command::RaiseVersion { to: ClusterVersion::V0_4, nodes: vec![] });
    catalogue
}

fn drop_label(database: &str, label: &str) -> Command {
    let change = MetricSettingsChange { replica_labels: Some([label.to_owned()].into()), ..<_>::default() };
    Command::SetMetricSettings(database.into(), change)
}

#[test]
fn a_change_keeps_the_other_settings_and_ends_with_the_database() {
    let mut catalogue = upgraded();
    assert_eq!(apply_stored(&mut catalogue, &drop_label("a", "replica")), Some(Code::NoDatabase));
    let scopes = MetricSettingsChange { has_scope_names: Some(true), ..<_>::default() };
    for command in [create("a", false), drop_label("a", "replica"), Command::SetMetricSettings("a".into(), scopes)] {
        assert_eq!(apply_stored(&mut catalogue, &command), None);
    }
    assert_eq!(apply_stored(&mut catalogue, &drop_label("a", "le")), Some(Code::BadRequest));
    let settings = &catalogue.metric_settings()["a"];
    assert!(settings.has_scope_names && settings.replica_labels.iter().eq(["replica"]));
    assert_eq!(apply_stored(&mut catalogue, &drop_("a")), None);
    assert!(catalogue.metric_settings().is_empty());
}

#[test]
fn a_restore_brings_the_settings_only_when_it_is_published() {
    let mut saved = upgraded();
    saved.apply(&create("a", false));
    let settings = MetricSettings { has_scope_names: true, ..MetricSettings::default() };
    for (end, expected) in [(RestoreStep::Abort, None), (RestoreStep::Publish, Some(&settings))] {
        let mut target = upgraded();
        let steps = [
            RestoreStep::Begin(Some("a".into())),
            RestoreStep::Stage(RestoreStage::Database(saved.saved_databases().remove(0))),
            RestoreStep::Stage(RestoreStage::MetricSettings("a".into(), settings.clone())),
            end,
        ];
        for step in steps {
            assert!(target.metric_settings().is_empty());
            assert_eq!(apply_stored(&mut target, &Command::Restore(RestoreId(1), step)), None);
        }
        assert_eq!(target.metric_settings().get("a"), expected);
    }
}
