//! The targets of all benchmarks. Each line has the measurement, a key, a description, the bar and the aim.

use meridian_trial::bars::Bar;

use super::measure::Measure::{
    self, ActiveSeries, Agents, Backup, Baseline, Cold, Engine, Failover, Follow, Isolation, Latency, Lines, Million,
    Promql, Queries, RareScrapes, RealMetrics, RealPanels, RemoteWrite, Security, SensorFiles, Silence, Sql, Steady,
    Sustained, Threads,
};

/// All bars, in the order in which they are measured.
pub(super) const BARS: &[Bar<Measure>] = &[
    Bar::at_most(Lines, "lines_cpu_ratio", "line protocol: CPU by VictoriaMetrics'", 0.12, 0.1),
    Bar::at_most(Lines, "bytes_ratio", "bytes a point and copy by VictoriaMetrics'", 1.0, 0.8),
    Bar::at_most(Agents, "lines_100_cpu_ratio", "lines, 100 a request: CPU by VictoriaMetrics'", 0.4, 0.25),
    Bar::at_most(Agents, "lines_10_agents_cpu_ratio", "the same, 10 rows a request from 256 connections", 0.7, 0.5),
    Bar::at_most(Agents, "lines_10_cpu_ratio", "the same from 8 connections", 1.0, 0.5),
    Bar::at_most(Threads, "threads_10_cpu_ratio", "the same with four runtime threads, by one", 1.2, 1.0),
    Bar::at_most(Latency, "half_load_p99_ratio", "write p99 at half load by fdatasync's p99", 8.0, 5.0),
    Bar::at_most(Latency, "busy_p99_ratio", "the same while other work burns one core", 20.0, 10.0),
    Bar::at_least(Sustained, "sustained_lines_rate", "lines, with all background work: M points/s", 1.0, 2.0),
    Bar::at_least(Sustained, "sustained_frames_rate", "the same, frames", 1.0, 2.0),
    Bar::at_most(Million, "million_count_ratio", "1 M series: a count's time by VictoriaMetrics'", 1.0, 0.5),
    Bar::at_most(Million, "million_newest_ratio", "the same of the newest row of each", 1.0, 0.5),
    Bar::at_most(Million, "million_memory_ratio", "1 M series: memory by VictoriaMetrics'", 1.0, 0.8),
    Bar::at_most(Million, "million_start_seconds", "1 M series: seconds to start after kill -9", 5.0, 2.0),
    Bar::at_least(Engine, "engine_series_ratio", "one engine, one field: rate at 10 M series by 10 k", 0.6, 0.8),
    Bar::at_most(Queries, "bytes_clickhouse_ratio", "bytes a point and copy by ClickHouse's", 1.0, 0.8),
    Bar::at_least(Queries, "query_types_won", "TSBS query types at most the best peer's median", 15.0, 15.0),
    Bar::at_least(Queries, "query_types_halved", "those at most half of it", 8.0, 12.0),
    Bar::at_most(Sql, "sql_long_ratio", "SQL: latency by InfluxQL's, worst type over 20 ms", 1.2, 1.0),
    Bar::at_most(Sql, "sql_short_ratio", "the same of the types up to 20 ms", 3.0, 2.0),
    Bar::at_least(Sql, "sql_types_won", "SQL: types as fast as DuckDB", 12.0, 15.0),
    Bar::at_most(Sql, "sql_duckdb_ratio", "SQL: latency by DuckDB's, worst type", 2.0, 1.0),
    Bar::at_most(Sql, "sql_analysis_ratio", "the same of joins and window functions", 4.0, 2.0),
    Bar::at_most(Sql, "sql_export_ratio", "export by Flight: time by Data.Query's", 1.5, 1.0),
    Bar::at_most(Security, "secured_frames_cpu_ratio", "frames with TLS and tokens: CPU by plain", 1.15, 1.05),
    Bar::at_most(Security, "secured_10_cpu_ratio", "the same, lines of 10 rows a request", 1.15, 1.05),
    Bar::at_most(Security, "handshakes_memory_ratio", "1,000 unfinished handshakes: router's memory by none", 1.5, 1.2),
    Bar::at_most(Security, "handshakes_p99_ratio", "the same, write p99", 1.5, 1.2),
    Bar::at_most(Security, "limit_p99_ratio", "write p99 beside ten times a limit by alone", 2.0, 1.5),
    Bar::at_most(Backup, "backup_p99_ratio", "write p99 at half load during a backup by none", 2.0, 1.5),
    Bar::at_most(Backup, "backup_increment_ratio", "1 % more points: uploaded bytes by all", 0.03, 0.02),
    Bar::at_most(Backup, "restore_time_ratio", "full restore: time by that of writing frames", 0.5, 0.25),
    Bar::at_most(Backup, "restore_database_time_ratio", "the same of one database", 2.0, 1.0),
    Bar::at_most(Backup, "backup_memory_ratio", "ten times the points: a command's memory", 1.5, 1.2),
    Bar::at_most(Follow, "follow_p99_ratio", "write p99 at half load with a follower by none", 1.3, 1.1),
    Bar::at_most(Follow, "follow_upload_ratio", "the same: uploaded bytes by the log's", 1.2, 1.0),
    Bar::at_most(Cold, "cold_bytes_ratio", "cold tier: bytes by those of one replica", 1.1, 1.0),
    Bar::at_most(Cold, "cold_copied_ratio", "a replica's files with 5 % hot, by before", 0.1, 0.06),
    Bar::at_most(Isolation, "heavy_queries_p99_ratio", "write p99 beside four heavy queries by alone", 3.0, 2.0),
    Bar::at_most(Failover, "kill_p50_ms", "a leader is killed: ms until writes go on, median", 500.0, 500.0),
    Bar::at_most(Failover, "kill_p99_ms", "the same, p99", 1000.0, 1000.0),
    Bar::at_most(Silence, "silence_p99_ms", "a leader is paused or cut off: the same, p99", 1000.0, 1000.0),
    Bar::at_most(Silence, "region_gap_ms", "a region 100 ms away is lost: the same", 5000.0, 5000.0),
    Bar::at_most(Baseline, "baseline_frames_cpu_ratio", "frames: CPU by an earlier binary's", 1.05, 1.0),
    Bar::at_most(Baseline, "baseline_lines_cpu_ratio", "the same, lines of 10,000 rows a request", 1.05, 1.0),
    Bar::at_most(Baseline, "baseline_10_cpu_ratio", "the same, lines of 10 rows a request", 1.05, 1.0),
    Bar::at_most(RemoteWrite, "remote_write_cpu_ratio", "remote write: CPU by VictoriaMetrics'", 1.0, 0.5),
    Bar::at_most(Promql, "promql_mean_ratio", "PromQL: latency by VictoriaMetrics', mean", 1.0, 0.5),
    Bar::at_most(Promql, "promql_worst_ratio", "the same of the worst query", 2.0, 1.0),
    Bar::at_most(ActiveSeries, "active_series_memory_ratio", "1 M active series: memory by VictoriaMetrics'", 1.5, 1.0),
    Bar::at_most(RealMetrics, "node_cpu_ratio", "node exporters: CPU by VictoriaMetrics'", 0.7, 0.5),
    Bar::at_most(RealMetrics, "node_bytes_ratio", "the same: bytes a sample and copy", 0.75, 0.6),
    Bar::at_most(RealMetrics, "own_cpu_ratio", "Prometheus' own metrics: CPU by VictoriaMetrics'", 0.7, 0.5),
    Bar::at_most(RealMetrics, "own_bytes_ratio", "the same: bytes a sample and copy", 0.75, 0.6),
    Bar::at_most(RealMetrics, "node_memory_ratio", "node exporters: memory by VictoriaMetrics'", 1.0, 0.7),
    Bar::at_most(RealPanels, "panels_mean_ratio", "real panels: latency by VictoriaMetrics', mean", 0.6, 0.5),
    Bar::at_most(RealPanels, "panels_worst_ratio", "the same of the worst query", 1.1, 1.0),
    Bar::at_most(RealPanels, "panels_prometheus_mean_ratio", "real panels: latency by Prometheus', mean", 1.0, 0.5),
    Bar::at_most(RealPanels, "panels_prometheus_worst_ratio", "the same of the worst query", 2.0, 1.0),
    Bar::at_most(Steady, "steady_cpu_ratio", "steady node exporters: CPU by VictoriaMetrics'", 0.7, 0.5),
    Bar::at_most(Steady, "steady_threads_cpu_ratio", "the same with the threads of eight cores", 0.7, 0.5),
    Bar::at_most(Steady, "steady_memory_ratio", "the same with 400 hosts: memory", 1.2, 1.0),
    Bar::at_most(RareScrapes, "rare_scrapes_cpu_ratio", "scrapes five minutes apart: CPU by frequent ones", 1.3, 1.1),
    Bar::at_most(
        SensorFiles,
        "sensor_files_worst_ratio",
        "sensor files: bytes by the best peer's, worst set",
        1.0,
        0.85,
    ),
    Bar::at_most(SensorFiles, "sensor_files_mean_ratio", "the same, geometric mean of all sets", 0.85, 0.7),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn keys_are_distinct_and_aims_reach_their_bars() {
        assert_eq!(BARS.iter().map(|bar| bar.key).collect::<BTreeSet<_>>().len(), BARS.len());
        assert!(BARS.iter().all(|bar| bar.reaches(bar.aim, bar.bar)));
    }
}
