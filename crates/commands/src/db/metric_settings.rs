//! The ways in which the metrics of a database are translated and thinned, as `meridian db` sets and shows them.

use meridian_proto::{thinning_from_wire, thinning_to_wire, v1};
use meridian_types::{Code, Duration, Failure, ThinningRules, parse_duration};

use crate::failure::CliError;
use crate::server::{Server, about_database};
use crate::terminal::output;

const YEAR_DAYS: u64 = 365;

/// Settings to change. They hold for all retention policies of the database.
#[derive(Clone, PartialEq, Eq, Default, Debug, clap::Args)]
pub(super) struct MetricArgs {
    /// Resource attributes of OpenTelemetry that become labels of every sample; '' is none
    #[arg(long, value_name = "ATTRIBUTE,…", value_delimiter = ',', conflicts_with_all = ["policy_name", "detach"])]
    promote: Option<Vec<String>>,
    /// Store the instrumentation scope of OpenTelemetry as the label otel_scope_name
    #[arg(long, value_name = "true|false", num_args = 0..=1, require_equals = true, default_missing_value = "true",
        hide_possible_values = true, conflicts_with_all = ["policy_name", "detach"])]
    scope_names: Option<bool>,
    /// Labels that distinguish the servers of a Prometheus HA pair, of which PromQL reads the better one; '' is none
    #[arg(long, value_name = "LABEL,…", value_delimiter = ',', conflicts_with_all = ["policy_name", "detach"])]
    pair_labels: Option<Vec<String>>,
    /// For samples older than AGE, keep only the first per series in each INTERVAL; '' is none
    #[arg(long, value_name = "AGE:INTERVAL,…", value_parser = parse_thinning,
        conflicts_with_all = ["policy_name", "detach"])]
    thin: Option<ThinningRules>,
}

impl MetricArgs {
    /// True if no setting is named.
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Describes the samples that are removed, if there is a rule for thinning.
    pub(super) fn loss(&self, database: &str) -> Option<String> {
        let rules = self.thin.iter().flat_map(ThinningRules::all).map(|(age, interval)| match age.nanos() {
            0 => format!("one sample in {interval}"),
            _ => format!("one sample in {interval} from the age of {age}"),
        });
        let kept = Vec::from_iter(rules).join(", and ");
        (!kept.is_empty()).then(|| {
            format!(
                "Each series of the metrics of {database:?} keeps {kept}. Its other samples are deleted permanently."
            )
        })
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
            replica_labels: None,
            pair_labels: self.pair_labels.as_ref().map(list),
            thinning: self.thin.as_ref().map(|rules| v1::ThinningRules { rules: thinning_to_wire(rules) }),
        };
        let names_pair = request.pair_labels.as_ref().is_some_and(|labels| !labels.names.is_empty());
        let reply = server.change(server.admin().await?.set_metric_settings(request), server.deadline()).await;
        let reply = reply.map_err(|failure| about_database(failure, database))?.into_inner();
        let settings = reply.settings.unwrap_or_default();
        output::say(&describe(&settings));
        // A router of 0.4 skips the field that it does not know.
        if names_pair && settings.pair_labels.is_empty() {
            let text = "this server does not know --pair-labels: upgrade it, and run `meridian cluster upgrade`";
            return Err(Failure::new(Code::WrongVersion, text).into());
        }
        if self.thin.is_some() && settings.thinned_earlier.is_some_and(|earlier| !earlier.ends.is_empty()) {
            output::say(
                "note: up to the newest stored sample, also one in the future, no interval gets shorter than it was",
            );
        }
        if settings.pair_labels.iter().any(|label| matches!(label.as_str(), "instance" | "job")) {
            output::say("warning: without the label instance or job, the samples of different targets share a series");
        }
        Ok(())
    }
}

/// Describes the settings of a database in one line, by their flags.
pub(super) fn describe(settings: &v1::MetricSettings) -> String {
    let lists = [("--promote", &settings.promoted), ("--pair-labels", &settings.pair_labels)].into_iter();
    let lists = lists.filter(|(_, names)| !names.is_empty()).map(|(flag, names)| format!("{flag} {}", names.join(",")));
    let thinning = thinning_from_wire(&settings.thinning).ok().filter(|rules| !rules.all().is_empty());
    let lists = lists.chain(thinning.map(|rules| format!("--thin {rules}")));
    let set = Vec::from_iter(lists.chain(settings.has_scope_names.then(|| "--scope-names".to_owned())));
    format!("metrics of {:?}: {}", settings.database, if set.is_empty() { "defaults".into() } else { set.join(" ") })
}

fn parse_thinning(text: &str) -> Result<ThinningRules, String> {
    let rules = text.split(',').map(str::trim).filter(|rule| !rule.is_empty()).map(|rule| {
        let (age, interval) = rule.split_once(':').ok_or("write AGE:INTERVAL, such as 30d:5m")?;
        Ok((parse_span(age)?, parse_span(interval)?))
    });
    ThinningRules::new(rules.collect::<Result<_, String>>()?).map_err(|error| error.to_string())
}

pub(super) fn parse_span(text: &str) -> Result<Duration, String> {
    parse_duration(&years_as_days(text.trim())).map_err(|error| error.to_string())
}

/// Rewrites a span or a relative time that ends in Prometheus' unit `y`, which is 365 days.
pub(crate) fn years_as_days(text: &str) -> String {
    let sign = if text.starts_with('-') { "-" } else { "" };
    let years = text[sign.len()..].strip_suffix('y').and_then(|years| years.parse::<u64>().ok());
    years.map_or_else(|| text.to_owned(), |years| format!("{sign}{}d", years.saturating_mul(YEAR_DAYS)))
}
