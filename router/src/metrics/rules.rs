//! Metrics of the recording and alerting rules. They name no rule and no database, because `/metrics` needs no token.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};

/// See the module. The gauges are 0 in a router without the lease.
#[derive(Default, Debug)]
pub(crate) struct RuleMetrics {
    holds_lease: Gauge,
    pub(crate) lag_seconds: Gauge<f64, AtomicU64>,
    pub(crate) failing: Gauge,
    pub(crate) evaluations: Counter,
    pub(crate) errors: Counter,
    pub(crate) skipped: Counter,
    pub(crate) alerts_sent: Counter,
    pub(crate) alerts_dropped: Counter,
    pub(crate) send_errors: Counter,
}

impl RuleMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        let registry = registry.sub_registry_with_prefix("rules");
        registry.register("lease", "1 while this router evaluates the rules", self.holds_lease.clone());
        let lag = "Longest time for which an evaluation of a group has been due";
        registry.register_with_unit("lag", lag, Unit::Seconds, self.lag_seconds.clone());
        registry.register("failing", "Rules whose last evaluation has failed", self.failing.clone());
        registry.register("evaluations", "Evaluations of rules", self.evaluations.clone());
        registry.register("errors", "Evaluations of rules that have failed", self.errors.clone());
        registry.register("skipped", "Times for which a group was never evaluated", self.skipped.clone());
        registry.register("alerts_sent", "Alerts that an Alertmanager has taken", self.alerts_sent.clone());
        let dropped = "Alerts that were rejected, or had no Alertmanager or no room in its queue";
        registry.register("alerts_dropped", dropped, self.alerts_dropped.clone());
        registry.register(
            "send_errors",
            "Failed requests to Alertmanagers, which are repeated",
            self.send_errors.clone(),
        );
    }

    pub(crate) fn note_lease(&self, is_held: bool) {
        self.holds_lease.set(is_held.into());
        self.lag_seconds.set(0.0);
        self.failing.set(0);
    }
}
