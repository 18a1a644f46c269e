//! Chooses the figures that compare Meridian with other databases, and draws them. Pure.

use meridian_trial::bars::Figure;

use crate::ratio_chart::{self, RatioBar};

/// The key and the label of each bar. Separate processes come first, then `dev`. Lower is better in all.
const DRAWN: [(&str, &str); 16] = [
    ("steady_cpu_ratio", "Recorded node exporter, four processes, steady rate: CPU time"),
    ("steady_memory_ratio", "Recorded node exporter, four processes, steady rate: memory"),
    ("node_cpu_ratio", "Recorded node exporter, one process, peak rate: CPU time"),
    ("node_bytes_ratio", "Recorded node exporter: disk space of one replica"),
    ("panels_mean_ratio", "Recorded node exporter: mean latency of a real dashboard"),
    ("sensor_files_mean_ratio", "Public sensor data: disk space (or Parquet's, if smaller)"),
    ("lines_cpu_ratio", "Line protocol, 10,000 rows a request: CPU time"),
    ("lines_100_cpu_ratio", "Line protocol, 100 rows a request: CPU time"),
    ("lines_10_agents_cpu_ratio", "Line protocol, 10 rows, 256 connections: CPU time"),
    ("lines_10_cpu_ratio", "Line protocol, 10 rows, 8 connections: CPU time"),
    ("million_memory_ratio", "A million series of line protocol: memory"),
    ("active_series_memory_ratio", "A million series of remote write: memory"),
    ("million_count_ratio", "A million series: time to count all rows"),
    ("million_newest_ratio", "A million series: time to read the newest rows"),
    ("promql_mean_ratio", "PromQL over 30,000 series: mean latency"),
    ("promql_worst_ratio", "PromQL over 30,000 series: latency of the worst query"),
];

/// Draws those of the figures that were measured.
pub(super) fn draw(figures: &[Figure]) -> String {
    let bars = DRAWN.iter().filter_map(|(key, label)| {
        let ratio = *figures.iter().find(|figure| figure.key == *key)?.value.as_ref().ok()?;
        Some(RatioBar { label: (*label).to_owned(), ratio, more_is_better: false })
    });
    ratio_chart::draw(
        "Meridian with three replicas, relative to VictoriaMetrics with one",
        "Lower is better: Meridian is ahead to the left of the line. The scale is logarithmic.",
        &Vec::from_iter(bars),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bars::measure::Measure;
    use crate::bars::targets::BARS;

    #[test]
    fn a_published_run_has_every_bar_and_a_failed_measurement_has_none() {
        let measures = Measure::chosen(&[Measure::Published], false);
        let published = BARS.iter().filter(|bar| measures.contains(&bar.measure));
        let figures = Vec::from_iter(published.map(|bar| Figure::new(bar.key, 0.5, String::new())));
        assert_eq!(draw(&figures).matches("<rect ").count(), DRAWN.len());
        assert!(!draw(&[Figure::missing(DRAWN[0].0, "it broke")]).contains("<rect "));
    }
}
