//! Lets a process tell about itself: its log, its settings, and the spans of the requests that are traced. `main`
//! decides where each of them goes.
//!
//! A span of a trace is a span of `tracing` with the target [`SPAN_TARGET`]. It exists only for a sampled request, and
//! is never entered: its parent is in the request's [`Trace`], which also crosses threads and processes.

use std::fmt::Debug;
use std::sync::Arc;

use meridian_types::{Failure, LiveSetting, LiveSettings, SettingKey, Timestamp};
use tracing::Span;

use crate::{AuditSink, Env, Trace};

/// Target of the spans that are exported.
pub const SPAN_TARGET: &str = "otlp_span";

/// See the module. The default tells nothing.
#[derive(Clone, Default, Debug)]
pub struct Telemetry {
    /// The log of the process.
    pub log: Option<Arc<dyn ProcessLog>>,
    /// Destination of slow and failed queries.
    pub query_log: Option<Arc<dyn AuditSink>>,
    /// True if spans go to a collector.
    pub exports_spans: bool,
    /// Name of the machine.
    pub host: String,
    /// The settings with which the process was started, by their keys.
    pub settings: Vec<(String, String)>,
}

/// The log of a running process.
pub trait ProcessLog: Send + Sync + Debug + 'static {
    /// Adds these directives to the filter with which the process was started, in place of those of the last call.
    fn override_filter(&self, directives: &str);
    /// Returns the last lines, oldest first.
    fn recent(&self) -> Vec<LogLine>;
}

/// A line of the log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogLine {
    /// Time by the machine's clock.
    pub time: Timestamp,
    /// The level, such as `WARN`.
    pub level: &'static str,
    /// The module that wrote it.
    pub target: &'static str,
    /// The message.
    pub message: String,
    /// The other fields of the event.
    pub fields: Vec<(&'static str, String)>,
}

/// A span of a trace, which ends with its last clone. That of a request which is not traced costs nothing.
#[derive(Clone, Default, Debug)]
pub struct TraceSpan(Option<Arc<(Span, Trace)>>);

/// Begins a [`TraceSpan`] below an `Option<&Trace>`, if that is sampled and the process exports spans. The name and the
/// fields are as for [`tracing::info_span`]. A field `otel.name` replaces the name, and `otel.kind = "server"` marks
/// the first span of a process.
#[macro_export]
macro_rules! trace_span {
    ($env:expr, $parent:expr, $name:literal $(, $($fields:tt)*)?) => {
        $crate::TraceSpan::begin($env, $parent, |own, parent| {
            tracing::info_span!(
                target: $crate::SPAN_TARGET,
                parent: None,
                $name,
                otel.traceparent = own,
                otel.parent = parent,
                otel.error = tracing::field::Empty,
                $($($fields)*)?
            )
        })
    };
}

impl Telemetry {
    /// Changes the filter of the log, if its override has changed. The nodes of `meridian dev` share one log, and must
    /// not undo each other's overrides when another setting changes.
    pub fn follow_log_override(&self, before: &LiveSettings, now: &LiveSettings) {
        match (&self.log, now.get(SettingKey::Log)) {
            (_, filter) if filter == before.get(SettingKey::Log) => {}
            (Some(log), Some(LiveSetting::Log(directives))) => log.override_filter(&directives),
            (Some(log), _) => log.override_filter(""),
            (None, _) => {}
        }
    }
}

impl TraceSpan {
    /// Use [`trace_span!`]. `span` gets the `traceparent` of the new span, and that of its parent if it has one.
    #[doc(hidden)]
    pub fn begin(env: &Env, parent: Option<&Trace>, span: impl FnOnce(&str, &str) -> Span) -> Self {
        let Some(parent) = parent.filter(|trace| trace.is_sampled() && env.telemetry.exports_spans) else {
            return Self(None);
        };
        let own = parent.child(&env.rng);
        Self(Some(Arc::new((span(own.traceparent(), if parent.is_root() { "" } else { parent.traceparent() }), own))))
    }

    /// Returns the parent of the spans below this one; `None` if the request is not traced.
    pub fn trace(&self) -> Option<&Trace> {
        self.0.as_ref().map(|traced| &traced.1)
    }

    /// Sets a field that the span has declared.
    pub fn record(&self, field: &str, value: impl tracing::Value) {
        if let Some(traced) = &self.0 {
            traced.0.record(field, value);
        }
    }

    /// Marks the span as failed. Only the code leaves the process, since a message may quote a row.
    pub fn fail(&self, failure: &Failure) {
        self.record("otel.error", tracing::field::debug(failure.code));
    }
}
