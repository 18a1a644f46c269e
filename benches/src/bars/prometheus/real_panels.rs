//! Times the queries of a Grafana dashboard for one of many recorded node exporters, beside VictoriaMetrics and
//! Prometheus. Those that find nothing in the recording are checked, and not timed.

use std::collections::BTreeSet;
use std::path::Path;

use meridian_env::Env;
use meridian_trial::bars::Figure;
use serde_json::Value;

use super::dashboard::{self, Panel};
use super::fleet::{INTERVAL_MS, SCRAPES_PER_HOUR};
use super::recording::{Labels, Replay, labels_of};
use super::replayed::{range, read_recording, read_text};
use super::{MetricsEffort, check_count, start_both, start_ms, start_prometheus, write};
use crate::bars::Args;
use crate::bars::cluster::ClusterResult;

/// Minutes of the recording before the first step, at which that looks back.
const LEAD_MINUTES: i64 = 5;

/// Measures the panels of `--dashboard` over all of the recording, at the interval of its scrapes.
pub(in crate::bars) async fn real_panels(env: &Env, args: &Args, program: &Path) -> ClusterResult<Vec<Figure>> {
    let file = args.dashboard.as_deref().ok_or("give --dashboard FILE, which Grafana has exported as JSON")?;
    let queries = queries_of(&serde_json::from_str(&read_text(env, file)?)?)?;
    let (hosts, scrapes) = if args.quick { (20, 240) } else { (100, 960) };
    let recording = read_recording(env, args, "node.metrics", scrapes)?;
    let replay = Replay::new(&recording, hosts, start_ms(env, scrapes.div_ceil(SCRAPES_PER_HOUR)));
    let (prometheus, servers) = (start_prometheus(env, args).await?, start_both(env, args, program).await?);
    for scrape in 0..scrapes {
        write(env, servers.iter().chain([&prometheus]), &replay.requests(scrape)?).await?;
    }
    let range = range(&replay, scrapes)?;
    for server in &servers {
        server.settle().await?;
        check_count(server, range, hosts as u64 * recording.samples(scrapes)).await?;
    }
    let (minutes, end_seconds) = (scrapes as i64 * INTERVAL_MS / 60_000, range.end().nanos() / 1_000_000_000);
    let panel = |query| Panel::new(query, minutes - LEAD_MINUTES, INTERVAL_MS / 1_000, end_seconds);
    let [ours, victoria_metrics] = &servers;
    let panels = dashboard::checked(env, [ours, &prometheus], queries.into_iter().map(panel).collect()).await?;
    let (mut figures, executions) = (Vec::new(), MetricsEffort::of(args).executions);
    for (peer, keys) in [
        (victoria_metrics, ["panels_mean_ratio", "panels_worst_ratio"]),
        (&prometheus, ["panels_prometheus_mean_ratio", "panels_prometheus_worst_ratio"]),
    ] {
        figures.extend(dashboard::figures(env, [ours, peer], &panels, executions, keys).await?);
    }
    Ok(figures)
}

/// Returns the distinct queries of a dashboard, for the first host.
fn queries_of(dashboard: &Value) -> Result<BTreeSet<String>, String> {
    let target = labels_of(0, &Labels::new());
    // Grafana makes the interval of rates four times that of the scrapes.
    let variables = [("$node", &*target["instance"]), ("$job", &*target["job"]), ("$__rate_interval", "1m")];
    let (mut queries, mut open) = (BTreeSet::new(), vec![dashboard]);
    while let Some(value) = open.pop() {
        open.extend(value.as_array().into_iter().flatten());
        open.extend(value.as_object().into_iter().flat_map(serde_json::Map::values));
        let Some(text) = value["expr"].as_str().filter(|text| !text.is_empty() && value["hide"] != true) else {
            continue;
        };
        let query = variables.iter().fold(text.to_owned(), |query, (name, value)| query.replace(name, value));
        if query.split('$').skip(1).any(|rest| rest.starts_with(|first: char| first.is_alphabetic() || first == '_')) {
            return Err(format!("{text} has a variable other than $node, $job and $__rate_interval: replace it"));
        }
        queries.insert(query);
    }
    Ok(queries)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn queries_are_found_in_rows_of_panels_and_get_their_variables() {
        let targets = json!([{"expr": "rate(a{job=\"$job\"}[$__rate_interval])"}, {"expr": "b", "hide": true}]);
        let dashboard = json!({"panels": [{"panels": [{"targets": targets}]}, {"targets": targets}]});
        assert_eq!(queries_of(&dashboard), Ok([r#"rate(a{job="recorded"}[1m])"#.to_owned()].into()));
        assert!(queries_of(&json!({"expr": "a{disk=\"$disk\"}"})).is_err());
    }
}
