//! The measurements that `--only` chooses from.

use std::fmt;

use clap::ValueEnum;

/// Measurements. Each yields the figures of all its bars.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, ValueEnum)]
pub(crate) enum Measure {
    /// Lines in large requests, against VictoriaMetrics.
    Lines,
    /// Lines in requests of 100 and of 10 rows, against VictoriaMetrics.
    Agents,
    /// Lines in requests of 10 rows with four runtime threads, against one.
    Threads,
    /// Frames at half of the highest rate, against the disk.
    Latency,
    /// The rates of lines and of frames, with all flushes and compactions.
    Sustained,
    /// Memory, queries and the start with a million series, against VictoriaMetrics.
    Million,
    /// The storage of one shard alone.
    Engine,
    /// The query types of TSBS, against all peers.
    Queries,
    /// SQL, against InfluxQL, DuckDB and the export over gRPC.
    Sql,
    /// Clusters with TLS, tokens and limits, against those without.
    Security,
    /// Backups and restores, against writes and against smaller ones.
    Backup,
    /// Restore points, against writes without them and against the log.
    Follow,
    /// The disk space of rows in a cold store, against the same rows on local disks.
    Cold,
    /// Writes beside heavy queries, against writes alone.
    Isolation,
    /// The wait of writes after a leader is killed.
    Failover,
    /// The wait of writes after a leader or a far region falls silent. Needs root.
    Silence,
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
    /// CPU time, memory and disk space for the metrics in --recordings, against VictoriaMetrics.
    RealMetrics,
    /// The queries of --dashboard over the same metrics, against VictoriaMetrics and Prometheus.
    RealPanels,
    /// The same metrics at a steady rate into separate processes, against VictoriaMetrics.
    Steady,
    /// The same metrics with five minutes between their scrapes, against scrapes that follow each other.
    RareScrapes,
    /// The disk space of the sets in --sensor-files, against VictoriaMetrics and Parquet.
    SensorFiles,
    /// All that the manual's page on performance shows.
    Published,
}

/// The measurements of a run without options: the headline figures.
const DEFAULT: [Measure; 5] = [Measure::Lines, Measure::Agents, Measure::Million, Measure::Engine, Measure::Queries];

impl Measure {
    /// Returns the measurements that `--only` or `--all` ask for, in the order in which they run.
    pub(crate) fn chosen(only: &[Self], is_all: bool) -> Vec<Self> {
        let asked = if only.is_empty() { &DEFAULT } else { only };
        let is_asked = |measure: &Self| asked.iter().any(|asked| asked == measure || asked.parts().contains(measure));
        let all = Self::value_variants().iter().copied().filter(|measure| measure.parts().is_empty());
        all.filter(|measure| is_all || is_asked(measure)).collect()
    }

    /// Returns the measurements for which this one stands, if it is a group.
    fn parts(self) -> &'static [Self] {
        match self {
            Self::Prometheus => &[Self::RemoteWrite, Self::Promql, Self::ActiveSeries],
            Self::Published => &[
                Self::Steady,
                Self::RealMetrics,
                Self::RealPanels,
                Self::SensorFiles,
                Self::Cold,
                Self::Sustained,
                Self::Lines,
                Self::Agents,
                Self::Million,
                Self::ActiveSeries,
                Self::Queries,
                Self::Promql,
                Self::Sql,
                Self::Security,
                Self::Backup,
                Self::Follow,
                Self::Isolation,
            ],
            _ => &[],
        }
    }
}

impl fmt::Display for Measure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.to_possible_value().expect("no measurement is hidden").get_name())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bars::targets::BARS;

    #[test]
    fn groups_run_their_parts_once_and_all_measures_every_bar() {
        let chosen = Measure::chosen(&[Measure::Promql, Measure::Prometheus], false);
        assert_eq!(chosen, [Measure::RemoteWrite, Measure::Promql, Measure::ActiveSeries]);
        assert!(BARS.iter().all(|bar| Measure::chosen(&[], true).contains(&bar.measure)));
    }
}
