//! The measurements that `--only` chooses from.

use clap::ValueEnum;

/// Measurements. Each yields the figures of all its bars.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub(crate) enum Measure {
    /// Lines in large requests, against VictoriaMetrics.
    Compare,
    /// Lines in small requests, against VictoriaMetrics.
    Small,
    /// Frames as fast as they are taken, against lines in VictoriaMetrics, then at half of that rate.
    Frames,
    /// Frames of a million series and of ten thousand.
    Series,
    /// Lines of thousands of measurements, against lines of one.
    Tables,
    /// Thousands of connections that write once a second, against VictoriaMetrics.
    Clients,
    /// Memory, queries and the start with a million series, against VictoriaMetrics.
    Million,
    /// The storage of one shard alone.
    Engine,
    /// The query types of TSBS, against all peers.
    Queries,
    /// A cluster without work.
    Idle,
    /// Clusters with TLS, tokens and limits, against those without.
    Security,
    /// Backups and restores, against writes and against smaller ones.
    Backup,
    /// Imports and exports, against line protocol, InfluxDB and smaller ones.
    Files,
    /// Ten generations of series, expired or kept, against one.
    Churn,
    /// The largest share of a thread, task or lock in a process with 16 threads.
    Cores,
    /// Writes beside heavy queries, against writes alone.
    Isolation,
    /// A count after many small deletes, against one before.
    Deletes,
    /// Many new measurements, against a tenth as many.
    Measurements,
    /// Writes with a reader of the change feed, against writes without. The rows that a reader gets after a pause.
    Feed,
    /// The repair of a rollup after a late row, with 30 days against one.
    Rollups,
    /// A pipeline from Kafka, against a Python script. The time until its rows are visible.
    Connect,
    /// Writes with default settings, against the binary of --baseline.
    Baseline,
    /// All of remote-write, promql and active-series.
    Prometheus,
    /// Remote write of many metrics, against VictoriaMetrics.
    RemoteWrite,
    /// Ten queries of dashboards, against VictoriaMetrics. Prometheus checks the answers.
    Promql,
    /// Memory with a million series of remote write, against VictoriaMetrics.
    ActiveSeries,
}

/// The measurements of a run without options: the headline figures.
const DEFAULT: [Measure; 7] = [
    Measure::Compare,
    Measure::Small,
    Measure::Frames,
    Measure::Million,
    Measure::Engine,
    Measure::Queries,
    Measure::RemoteWrite,
];

impl Measure {
    /// Returns the measurements that `--only` or `--all` ask for, in the order in which they run.
    pub(crate) fn chosen(only: &[Self], is_all: bool) -> Vec<Self> {
        let asked = if only.is_empty() { &DEFAULT } else { only };
        let all = Self::value_variants().iter().copied().filter(|measure| *measure != Self::Prometheus);
        all.filter(|measure| is_all || asked.iter().any(|asked| asked.includes(*measure))).collect()
    }

    fn includes(self, other: Self) -> bool {
        self == other
            || self == Self::Prometheus && matches!(other, Self::RemoteWrite | Self::Promql | Self::ActiveSeries)
    }
}
