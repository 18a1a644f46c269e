//! Metrics of the Flux tasks. They name no task, because `/metrics` needs no token.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

/// See the module. The gauges are 0 in a router without the lease.
#[derive(Default, Debug)]
pub(crate) struct TaskMetrics {
    holds_lease: Gauge,
    pub(crate) lag_seconds: Gauge<f64, AtomicU64>,
    pub(crate) failing: Gauge,
    pub(crate) runs: Counter,
    pub(crate) errors: Counter,
}

impl TaskMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("tasks");
        registry.register("lease", "1 while this router runs the tasks", self.holds_lease.clone());
        let lag = "Longest time for which a run of a task has been due";
        registry.register_with_unit("lag", lag, Unit::Seconds, self.lag_seconds.clone());
        registry.register("failing", "Active tasks whose last run has had an error", self.failing.clone());
        registry.register("runs", "Runs of tasks, with those that are tried again", self.runs.clone());
        registry.register("errors", "Runs of tasks that have had an error", self.errors.clone());
    }

    pub(crate) fn note_lease(&self, is_held: bool) {
        self.holds_lease.set(is_held.into());
        self.lag_seconds.set(0.0);
        self.failing.set(0);
    }
}
