//! Metrics of the continuous queries. They name no query and no database, because `/metrics` needs no token.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

/// See the module. The gauges are 0 in a router without the lease.
#[derive(Default, Debug)]
pub(crate) struct ContinuousMetrics {
    holds_lease: Gauge,
    pub(crate) lag_seconds: Gauge<f64, AtomicU64>,
    pub(crate) failing: Gauge,
    pub(crate) errors: Counter,
    pub(crate) runs: Counter,
    pub(crate) rows_written: Counter,
}

impl ContinuousMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("continuous");
        registry.register("lease", "1 while this router runs the continuous queries", self.holds_lease.clone());
        let lag = "Longest time since a continuous query was up to date";
        registry.register_with_unit("lag", lag, Unit::Seconds, self.lag_seconds.clone());
        registry.register("failing", "Continuous queries with windows that they cannot compute", self.failing.clone());
        registry.register("errors", "Failed steps of continuous queries", self.errors.clone());
        registry.register("runs", "Ranges of windows that were computed", self.runs.clone());
        registry.register("rows_written", "Rows that differed from their target", self.rows_written.clone());
    }

    pub(crate) fn note_lease(&self, is_held: bool) {
        self.holds_lease.set(is_held.into());
        self.lag_seconds.set(0.0);
        self.failing.set(0);
    }
}
