//! Metrics of a pipeline.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;

/// Counters and gauges of one pipeline. Clones share them.
#[derive(Clone, Default, Debug)]
pub(crate) struct PipelineMetrics {
    /// Messages of a broker, or rows and deletes of the feed, that were read.
    pub(crate) received: Counter,
    /// Rows that the target has acknowledged.
    pub(crate) rows: Counter,
    /// Deletes that the target has acknowledged.
    pub(crate) deletes: Counter,
    /// Messages and rows that are left out for good.
    pub(crate) rejected: Counter,
    /// Failed attempts.
    pub(crate) errors: Counter,
    /// Peers that are failing now.
    pub(crate) outages: Gauge,
    /// Messages in Kafka that are not stored yet.
    pub(crate) lag_messages: Gauge,
    /// Wall time in seconds since 1970 at which the oldest input that is not delivered was produced or read. 0 if
    /// there is none. The lag in seconds is its age.
    pub(crate) behind_since: Gauge<f64, AtomicU64>,
}
