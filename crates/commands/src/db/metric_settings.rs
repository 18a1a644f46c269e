//! The ways in which routers translate the metrics of a database, as `meridian db` sets and shows them.

use meridian_proto::v1;

use crate::failure::CliError;
use crate::server::{Server, about_database};
use crate::terminal::output;

/// Settings to change. They hold for all retention policies of the database, and for samples that come from now on.
#[derive(Clone, PartialEq, Eq, Default, Debug, clap::Args)]
pub(super) struct MetricArgs {
    /// Resource attributes of OpenTelemetry that become labels of every sample; '' is none
    #[arg(long, value_name = "ATTRIBUTE,…", value_delimiter = ',', conflicts_with_all = ["policy_name", "detach"])]
    promote: Option<Vec<String>>,
    /// Store the instrumentation scope of OpenTelemetry as the label otel_scope_name
    #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true, default_missing_value = "true",
        hide_possible_values = true, conflicts_with_all = ["policy_name", "detach"])]
    scope_names: Option<bool>,
    /// Labels that tell the two servers of a Prometheus pair apart, which are dropped; '' is none
    #[arg(long, value_name = "LABEL,…", value_delimiter = ',', conflicts_with_all = ["policy_name", "detach"])]
    replica_labels: Option<Vec<String>>,
}

impl MetricArgs {
    /// True if no setting is named.
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Changes the settings that are named, and says all that the database then has.
    pub(super) async fn set(&self, database: &str, server: &Server) -> Result<(), CliError> {
        let list = |names: &Vec<String>| {
            let names = names.iter().map(|name| name.trim()).filter(|name| !name.is_empty());
            v1::SettingNames { names: names.map(str::to_owned).collect() }
        };
        let request = v1::SetMetricSettingsRequest {
            database: database.to_owned(),
            promoted: self.promote.as_ref().map(list),
            has_scope_names: self.scope_names,
            replica_labels: self.replica_labels.as_ref().map(list),
        };
        let reply = server.change(server.admin().await?.set_metric_settings(request), server.deadline()).await;
        let reply = reply.map_err(|failure| about_database(failure, database))?.into_inner();
        output::say(&describe(&reply.settings.unwrap_or_default()));
        Ok(())
    }
}

/// Describes the settings of a database in one line, by their flags.
pub(super) fn describe(settings: &v1::MetricSettings) -> String {
    let lists = [("--promote", &settings.promoted), ("--replica-labels", &settings.replica_labels)].into_iter();
    let lists = lists.filter(|(_, names)| !names.is_empty()).map(|(flag, names)| format!("{flag} {}", names.join(",")));
    let set = Vec::from_iter(lists.chain(settings.has_scope_names.then(|| "--scope-names".to_owned())));
    format!("metrics of {:?}: {}", settings.database, if set.is_empty() { "defaults".into() } else { set.join(" ") })
}
