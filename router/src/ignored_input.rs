//! Input that InfluxDB or Prometheus would ignore, and that Meridian therefore ignores too. It is counted and logged,
//! so that an operator can find a misspelt name. No decision depends on the log.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Clock, Instant};
use meridian_types::{Code, Failure};
use parking_lot::Mutex;

use crate::auth::Caller;
use crate::metrics::Metrics;
use crate::process::Process;

/// Limit on the inputs that are kept of one request.
const INPUTS_MAX: usize = 8;
/// Time within which the same input is logged once.
const LOG_PERIOD: Duration = Duration::from_mins(10);
/// Limit on the log lines of one period. Clients choose the names, so there may be any number of them.
const LOG_LINES_MAX: usize = 32;

/// Descriptions of the ignored input of one request, such as `parameter "precison"`.
#[derive(Clone, Debug, Default)]
pub(crate) struct IgnoredInput(Vec<String>);

/// The inputs that were logged in the current period, with their endpoints.
#[derive(Debug)]
pub(crate) struct IgnoredInputLog {
    clock: Arc<dyn Clock>,
    metrics: Arc<Metrics>,
    period: Mutex<LogPeriod>,
}

#[derive(Debug, Default)]
struct LogPeriod {
    end: Option<Instant>,
    logged: BTreeSet<(&'static str, String)>,
}

impl IgnoredInput {
    /// Adds an input. The client's text in it must be clipped and quoted, and never the value of a parameter or key,
    /// which may be a secret.
    pub(crate) fn add(&mut self, description: fmt::Arguments<'_>) {
        if self.0.len() < INPUTS_MAX {
            self.0.push(description.to_string());
        }
    }

    pub(crate) fn first(&self) -> Option<&str> {
        self.0.first().map(String::as_str)
    }

    /// Fails if there is any input, for requests that ignore nothing. `known` names are suggested in its place.
    pub(crate) fn refuse(&self, known: &[&str]) -> Result<(), Failure> {
        let Some(input) = self.first() else { return Ok(()) };
        let instead = if known.is_empty() { String::new() } else { format!(", or use one of {}", known.join(", ")) };
        Err(Failure::new(Code::BadRequest, format!("{input} is not supported here: leave it out{instead}")))
    }
}

impl IgnoredInputLog {
    pub(crate) fn new(process: &Process) -> Self {
        Self { clock: Arc::clone(&process.env.clock), metrics: Arc::clone(&process.metrics), period: Mutex::default() }
    }

    /// Counts a request if it has ignored input, and logs the input that was not logged recently.
    pub(crate) fn note(&self, endpoint: &'static str, caller: &Caller, ignored: &IgnoredInput) {
        if ignored.0.is_empty() {
            return;
        }
        self.metrics.ignored_input.get_or_create(&[("endpoint", endpoint)]).inc();
        let now = self.clock.now();
        for input in &ignored.0 {
            let is_due = self.period.lock().admit(now, endpoint, input);
            if is_due {
                tracing::warn!(endpoint, peer = %caller.peer.address, %input, "a request has input that is ignored");
            }
        }
    }
}

impl LogPeriod {
    /// Returns true if the input is to be logged now.
    fn admit(&mut self, now: Instant, endpoint: &'static str, input: &str) -> bool {
        if self.end.is_none_or(|end| now >= end) {
            *self = Self { end: Some(now + LOG_PERIOD), logged: BTreeSet::new() };
        }
        self.logged.len() < LOG_LINES_MAX && self.logged.insert((endpoint, input.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use meridian_env::real;

    use super::*;

    #[tokio::test]
    async fn each_period_logs_an_input_once_and_a_bounded_number_of_them() {
        let start = real::env().expect("the real world").clock.now();
        let mut period = LogPeriod::default();
        for now in [start, start + LOG_PERIOD] {
            assert!(period.admit(now, "flux", "a") && period.admit(now, "influxql", "a"));
            assert!(!period.admit(now + LOG_PERIOD / 2, "flux", "a"));
            let admitted = (0..1_000).filter(|number| period.admit(now, "flux", &number.to_string()));
            assert_eq!(admitted.count(), LOG_LINES_MAX - 2);
        }
    }
}
