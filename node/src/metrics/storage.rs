//! Metrics of a node's memory and files. Names: `docs/reference/metrics.md`.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};

/// Gauges of storage, and counters of flushes and compactions.
#[derive(Debug)]
pub(crate) struct StorageMetrics {
    free_bytes: Gauge,
    row_bytes: Gauge,
    series_bytes: Gauge,
    memory_limit_bytes: Gauge,
    memory_short: Gauge,
    file_bytes: Gauge,
    blocks: Gauge,
    flush: Histogram,
    compactions: Counter,
}

/// Present use of memory and disk, over all shards of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct StorageLevels {
    pub(crate) row_bytes: u64,
    pub(crate) file_bytes: u64,
    pub(crate) blocks: u64,
}

impl Default for StorageMetrics {
    fn default() -> Self {
        Self {
            free_bytes: Gauge::default(),
            row_bytes: Gauge::default(),
            series_bytes: Gauge::default(),
            memory_limit_bytes: Gauge::default(),
            memory_short: Gauge::default(),
            file_bytes: Gauge::default(),
            blocks: Gauge::default(),
            flush: Histogram::new(exponential_buckets(0.001, 2.0, 16)),
            compactions: Counter::default(),
        }
    }
}

impl StorageMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let mut gauge = |name: &str, help: &str, gauge: &Gauge| registry.register(name, help, gauge.clone());
        gauge("meridian_node_free_bytes", "Bytes that are free on the disk of this node's data", &self.free_bytes);
        gauge("meridian_node_row_bytes", "Memory of rows that are in no file yet", &self.row_bytes);
        gauge("meridian_node_series_bytes", "Memory of the keys and the index of series", &self.series_bytes);
        gauge("meridian_node_memory_limit_bytes", "Memory that this process may use", &self.memory_limit_bytes);
        gauge("meridian_node_memory_short", "1 while new series are rejected for lack of memory", &self.memory_short);
        gauge("meridian_node_file_bytes", "Bytes of blocks and series tables", &self.file_bytes);
        gauge("meridian_node_blocks", "Block files", &self.blocks);
        registry.register_with_unit("meridian_node_flush", "Time of a flush", Unit::Seconds, self.flush.clone());
        registry.register("meridian_node_compactions", "Merges of blocks", self.compactions.clone());
    }

    /// Sets the gauges to the present use.
    pub(crate) fn set_levels(&self, levels: &StorageLevels) {
        set(&self.row_bytes, levels.row_bytes);
        set(&self.file_bytes, levels.file_bytes);
        set(&self.blocks, levels.blocks);
    }

    pub(crate) fn set_memory(&self, series_bytes: u64, limit_bytes: u64, is_short: bool) {
        set(&self.series_bytes, series_bytes);
        set(&self.memory_limit_bytes, limit_bytes);
        set(&self.memory_short, is_short.into());
    }

    /// Sets the free space of the disk.
    pub(crate) fn set_free_bytes(&self, bytes: u64) {
        set(&self.free_bytes, bytes);
    }

    pub(crate) fn flushed(&self, took: Duration) {
        self.flush.observe(took.as_secs_f64());
    }

    pub(crate) fn compacted(&self) {
        self.compactions.inc();
    }
}

pub(super) fn set(gauge: &Gauge, value: u64) {
    gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
}
