//! The bars, and the measurements that yield their figures. To add a bar, add it to [`BARS`].

/// Side of the limit on which a figure must lie.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rule {
    AtLeast,
    AtMost,
}

/// Measurements. Each yields the figures of all its bars.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, clap::ValueEnum)]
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

impl Measure {
    /// True if asking for this measurement also asks for the other.
    pub(crate) fn includes(self, other: Self) -> bool {
        self == other
            || self == Self::Prometheus && matches!(other, Self::RemoteWrite | Self::Promql | Self::ActiveSeries)
    }
}

/// A limit that a figure must reach, and a better one that is aimed at.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bar {
    /// Name in JSON, and in the code of the measurements.
    pub(crate) key: &'static str,
    pub(crate) name: &'static str,
    pub(crate) rule: Rule,
    pub(crate) bar: f64,
    pub(crate) aim: f64,
    pub(crate) measure: Measure,
    /// Command that measures this figure with more details.
    pub(crate) command: &'static str,
}

/// All bars, in the order of the report.
pub(crate) const BARS: [Bar; 58] = [
    Bar {
        key: "lines_cpu_ratio",
        name: "line protocol: CPU by VictoriaMetrics'",
        rule: Rule::AtMost,
        bar: 0.2,
        aim: 0.1,
        measure: Measure::Compare,
        command: "compare --peer victoria-metrics",
    },
    Bar {
        key: "bytes_ratio",
        name: "bytes a point and copy by VictoriaMetrics'",
        rule: Rule::AtMost,
        bar: 1.0,
        aim: 0.8,
        measure: Measure::Compare,
        command: "compare --peer victoria-metrics",
    },
    Bar {
        key: "bytes_sensors_ratio",
        name: "the same of sensors, two decimals",
        rule: Rule::AtMost,
        bar: 1.0,
        aim: 0.8,
        measure: Measure::Compare,
        command: "compare --peer victoria-metrics --source sensors --fields 4",
    },
    Bar {
        key: "lines_2000_cpu_ratio",
        name: "the same, 2,000 rows a request",
        rule: Rule::AtMost,
        bar: 0.5,
        aim: 0.25,
        measure: Measure::Small,
        command: "compare --peer victoria-metrics --rows-per-batch 2000",
    },
    Bar {
        key: "lines_100_cpu_ratio",
        name: "the same, 100 rows a request",
        rule: Rule::AtMost,
        bar: 1.0,
        aim: 0.5,
        measure: Measure::Small,
        command: "compare --peer victoria-metrics --rows-per-batch 100",
    },
    Bar {
        key: "lines_10_cpu_ratio",
        name: "the same, 10 rows a request",
        rule: Rule::AtMost,
        bar: 1.0,
        aim: 0.5,
        measure: Measure::Small,
        command: "compare --peer victoria-metrics --rows-per-batch 10",
    },
    Bar {
        key: "frames_cpu_ratio",
        name: "frames: CPU by VictoriaMetrics' for lines",
        rule: Rule::AtMost,
        bar: 0.1,
        aim: 0.05,
        measure: Measure::Frames,
        command: "bars --only frames",
    },
    Bar {
        key: "half_load_p99_ratio",
        name: "write p99 at half load by fdatasync's p99",
        rule: Rule::AtMost,
        bar: 8.0,
        aim: 5.0,
        measure: Measure::Frames,
        command: "bars --only frames",
    },
    Bar {
        key: "busy_p99_ratio",
        name: "the same while other work burns one core",
        rule: Rule::AtMost,
        bar: 20.0,
        aim: 10.0,
        measure: Measure::Frames,
        command: "bars --only frames",
    },
    Bar {
        key: "series_rate_ratio",
        name: "rate at 1 M series by that at 10 k",
        rule: Rule::AtLeast,
        bar: 0.5,
        aim: 0.8,
        measure: Measure::Series,
        command: "bars --only series",
    },
    Bar {
        key: "tables_cpu_ratio",
        name: "5,000 measurements: CPU by that of one",
        rule: Rule::AtMost,
        bar: 1.25,
        aim: 1.05,
        measure: Measure::Tables,
        command: "bars --only tables",
    },
    Bar {
        key: "clients_2000_rate_ratio",
        name: "2,000 connections: rate by VictoriaMetrics'",
        rule: Rule::AtLeast,
        bar: 0.95,
        aim: 0.99,
        measure: Measure::Clients,
        command: "bars --only clients",
    },
    Bar {
        key: "clients_10000_rate_ratio",
        name: "the same of 10,000 connections",
        rule: Rule::AtLeast,
        bar: 0.95,
        aim: 0.99,
        measure: Measure::Clients,
        command: "bars --only clients",
    },
    Bar {
        key: "clients_memory_gib",
        name: "10,000 connections: GiB in the router",
        rule: Rule::AtMost,
        bar: 1.0,
        aim: 1.0,
        measure: Measure::Clients,
        command: "bars --only clients",
    },
    Bar {
        key: "million_count_ratio",
        name: "1 M series: a count's time by VictoriaMetrics'",
        rule: Rule::AtMost,
        bar: 1.0,
        aim: 0.5,
        measure: Measure::Million,
        command: "bars --only million",
    },
    Bar {
        key: "million_newest_ratio",
        name: "the same of the newest row of each",
        rule: Rule::AtMost,
        bar: 1.0,
        aim: 0.5,
        measure: Measure::Million,
        command: "bars --only million",
    },
    Bar {
        key: "million_memory_ratio",
        name: "1 M series: memory by VictoriaMetrics'",
        rule: Rule::AtMost,
        bar: 1.5,
        aim: 1.0,
        measure: Measure::Million,
        command: "bars --only million",
    },
    Bar {
        key: "million_start_seconds",
        name: "1 M series: seconds to start after kill -9",
        rule: Rule::AtMost,
        bar: 5.0,
        aim: 2.0,
        measure: Measure::Million,
        command: "bars --only million",
    },
    Bar {
        key: "engine_series_ratio",
        name: "one engine, one field: rate at 10 M series by 10 k",
        rule: Rule::AtLeast,
        bar: 0.5,
        aim: 0.8,
        measure: Measure::Engine,
        command: "engine --series 10000000 --fields 1",
    },
    Bar {
        key: "bytes_clickhouse_ratio",
        name: "bytes a point and copy by ClickHouse's",
        rule: Rule::AtMost,
        bar: 1.0,
        aim: 0.8,
        measure: Measure::Queries,
        command: "compare-queries",
    },
    Bar {
        key: "query_types_won",
        name: "TSBS query types at most the best peer's median",
        rule: Rule::AtLeast,
        bar: 14.0,
        aim: 15.0,
        measure: Measure::Queries,
        command: "compare-queries",
    },
    Bar {
        key: "idle_cores",
        name: "cores that an idle cluster of three nodes uses",
        rule: Rule::AtMost,
        bar: 0.05,
        aim: 0.02,
        measure: Measure::Idle,
        command: "bars --only idle",
    },
    Bar {
        key: "secured_frames_cpu_ratio",
        name: "frames with TLS and tokens: CPU by plain",
        rule: Rule::AtMost,
        bar: 1.15,
        aim: 1.05,
        measure: Measure::Security,
        command: "bars --only security",
    },
    Bar {
        key: "secured_10_cpu_ratio",
        name: "the same, lines of 10 rows a request",
        rule: Rule::AtMost,
        bar: 1.15,
        aim: 1.05,
        measure: Measure::Security,
        command: "bars --only security",
    },
    Bar {
        key: "handshakes_memory_ratio",
        name: "1,000 unfinished handshakes: router's memory by none",
        rule: Rule::AtMost,
        bar: 1.5,
        aim: 1.2,
        measure: Measure::Security,
        command: "bars --only security",
    },
    Bar {
        key: "handshakes_p99_ratio",
        name: "the same, write p99",
        rule: Rule::AtMost,
        bar: 1.5,
        aim: 1.2,
        measure: Measure::Security,
        command: "bars --only security",
    },
    Bar {
        key: "limit_p99_ratio",
        name: "write p99 beside ten times a limit by alone",
        rule: Rule::AtMost,
        bar: 2.0,
        aim: 1.5,
        measure: Measure::Security,
        command: "bars --only security",
    },
    Bar {
        key: "backup_p99_ratio",
        name: "write p99 at half load during a backup by none",
        rule: Rule::AtMost,
        bar: 2.0,
        aim: 1.5,
        measure: Measure::Backup,
        command: "bars --only backup",
    },
    Bar {
        key: "backup_increment_ratio",
        name: "1 % more points: uploaded bytes by all",
        rule: Rule::AtMost,
        bar: 0.03,
        aim: 0.02,
        measure: Measure::Backup,
        command: "bars --only backup",
    },
    Bar {
        key: "restore_time_ratio",
        name: "full restore: time by that of writing frames",
        rule: Rule::AtMost,
        bar: 0.5,
        aim: 0.25,
        measure: Measure::Backup,
        command: "bars --only backup",
    },
    Bar {
        key: "restore_database_time_ratio",
        name: "the same of one database",
        rule: Rule::AtMost,
        bar: 2.0,
        aim: 1.0,
        measure: Measure::Backup,
        command: "bars --only backup",
    },
    Bar {
        key: "backup_memory_ratio",
        name: "ten times the points: a command's memory",
        rule: Rule::AtMost,
        bar: 1.5,
        aim: 1.2,
        measure: Measure::Backup,
        command: "bars --only backup",
    },
    EXPIRED,
    Bar { key: "expired_restart_memory_ratio", name: "the same after a restart", ..EXPIRED },
    Bar { key: "expired_start_ratio", name: "the same, time of the start", ..EXPIRED },
    Bar { key: "expired_query_ratio", name: "the same, query of the last five minutes", ..EXPIRED },
    KEPT,
    Bar { key: "kept_restart_memory_ratio", name: "the same after a restart", ..KEPT },
    Bar { key: "kept_start_ratio", name: "the same, time of the start", ..KEPT },
    Bar { key: "kept_query_ratio", name: "the same, query of the last five minutes", ..KEPT },
    SHARE,
    Bar { key: "node_write_task_share", name: "the same of a task or lock", ..SHARE },
    Bar { key: "router_write_thread_share", name: "router under writes: largest share of a thread", ..SHARE },
    Bar { key: "router_write_task_share", name: "the same of a task or lock", ..SHARE },
    Bar { key: "node_query_thread_share", name: "node under queries: largest share of a thread", ..SHARE },
    Bar { key: "node_query_task_share", name: "the same of a task or lock", ..SHARE },
    Bar { key: "router_query_thread_share", name: "router under queries: largest share of a thread", ..SHARE },
    Bar { key: "router_query_task_share", name: "the same of a task or lock", ..SHARE },
    Bar {
        key: "heavy_queries_p99_ratio",
        name: "write p99 beside four heavy queries by alone",
        rule: Rule::AtMost,
        bar: 3.0,
        aim: 2.0,
        measure: Measure::Isolation,
        command: "bars --only isolation",
    },
    Bar {
        key: "deletes_count_ratio",
        name: "count after 1,000 deletes: CPU by before",
        rule: Rule::AtMost,
        bar: 2.0,
        aim: 1.2,
        measure: Measure::Deletes,
        command: "bars --only deletes",
    },
    Bar {
        key: "measurements_cpu_ratio",
        name: "ten times the new measurements: CPU",
        rule: Rule::AtMost,
        bar: 12.0,
        aim: 10.0,
        measure: Measure::Measurements,
        command: "bars --only measurements",
    },
    BASELINE,
    Bar { key: "baseline_lines_cpu_ratio", name: "the same, lines of 10,000 rows a request", ..BASELINE },
    Bar { key: "baseline_10_cpu_ratio", name: "the same, lines of 10 rows a request", ..BASELINE },
    Bar {
        key: "remote_write_cpu_ratio",
        name: "remote write: CPU by VictoriaMetrics'",
        rule: Rule::AtMost,
        bar: 1.0,
        aim: 0.5,
        measure: Measure::RemoteWrite,
        command: "bars --only remote-write",
    },
    Bar {
        key: "promql_mean_ratio",
        name: "PromQL: latency by VictoriaMetrics', mean",
        rule: Rule::AtMost,
        bar: 1.0,
        aim: 0.5,
        measure: Measure::Promql,
        command: "bars --only promql",
    },
    Bar {
        key: "promql_worst_ratio",
        name: "the same of the worst query",
        rule: Rule::AtMost,
        bar: 2.0,
        aim: 1.0,
        measure: Measure::Promql,
        command: "bars --only promql",
    },
    Bar {
        key: "active_series_memory_ratio",
        name: "1 M active series: memory by VictoriaMetrics'",
        rule: Rule::AtMost,
        bar: 1.5,
        aim: 1.0,
        measure: Measure::ActiveSeries,
        command: "bars --only active-series",
    },
];

// Each of these is the first of several bars with the same limits.
const EXPIRED: Bar = Bar {
    key: "expired_memory_ratio",
    name: "ten generations, expired: node's memory by one",
    rule: Rule::AtMost,
    bar: 1.3,
    aim: 1.1,
    measure: Measure::Churn,
    command: "bars --only churn",
};
const KEPT: Bar = Bar {
    key: "kept_memory_ratio",
    name: "ten generations, kept: node's memory by one",
    rule: Rule::AtMost,
    bar: 2.0,
    aim: 1.3,
    measure: Measure::Churn,
    command: "bars --only churn",
};
const SHARE: Bar = Bar {
    key: "node_write_thread_share",
    name: "node under writes: largest share of a thread",
    rule: Rule::AtMost,
    bar: 0.1,
    aim: 0.07,
    measure: Measure::Cores,
    command: "bars --only cores",
};
const BASELINE: Bar = Bar {
    key: "baseline_frames_cpu_ratio",
    name: "frames: CPU by an earlier binary's",
    rule: Rule::AtMost,
    bar: 1.05,
    aim: 1.0,
    measure: Measure::Baseline,
    command: "bars --only baseline --baseline PATH",
};
