//! Surroundings of one running pipeline: its name, its metrics, the signal to stop, and pauses during an outage.

use std::fmt::Display;
use std::path::PathBuf;

use meridian_env::{Backoff, Env};
use tokio::sync::watch;

use crate::metrics::PipelineMetrics;

const BACKOFF: Backoff = Backoff::from_millis(100, 5_000);

/// Everything that a source or target gets besides its settings. Its log lines carry the pipeline's name by a span.
#[derive(Clone, Debug)]
pub(crate) struct PipelineContext {
    /// Name of the file, without folder and extension. Unique in the process.
    pub(crate) name: String,
    pub(crate) env: Env,
    pub(crate) metrics: PipelineMetrics,
    /// Value of `--state`.
    pub(crate) state: Option<PathBuf>,
    /// Becomes true on SIGTERM or ctrl-C.
    pub(crate) stop: watch::Receiver<bool>,
}

impl PipelineContext {
    /// Waits for the signal to stop. The pipeline then finishes the batch under way, saves its progress and returns.
    /// If that takes too long, it is dropped.
    pub(crate) async fn stopped(&self) {
        // Without a sender, the process is ending too.
        drop(self.stop.clone().wait_for(|stop| *stop).await);
    }

    /// Logs and counts a row or message that is left out for good.
    pub(crate) fn reject(&self, origin: impl Display, reason: impl Display) {
        self.metrics.rejected.inc();
        tracing::warn!(target: "rejected", origin = origin.to_string(), reason = reason.to_string(), "left out");
    }

    /// Logs and counts that a source has dropped messages or rows before they were read.
    pub(crate) fn report_gap(&self, why: impl Display) {
        self.metrics.gaps.inc();
        self.metrics.errors.inc();
        tracing::error!(
            why = why.to_string(),
            "gap: messages may be lost, and the pipeline goes on with those that are left"
        );
    }
}

/// Failures in a row of one peer. While it has any, the pipeline counts as failing.
#[derive(Debug)]
pub(crate) struct Outage {
    context: PipelineContext,
    /// Name of the peer for the log, such as `kafka`.
    peer: &'static str,
    failures: u32,
}

impl Outage {
    pub(crate) fn new(context: &PipelineContext, peer: &'static str) -> Self {
        Self { context: context.clone(), peer, failures: 0 }
    }

    /// Logs and counts a failure.
    pub(crate) fn note(&mut self, why: impl Display) {
        if self.failures == 0 {
            self.context.metrics.outages.inc();
        }
        self.failures = self.failures.saturating_add(1);
        self.context.metrics.errors.inc();
        tracing::warn!(peer = self.peer, why = why.to_string(), "failed, and will be tried again");
    }

    /// Notes a failure, and returns the pause before the next attempt.
    pub(crate) fn pause(&mut self, why: impl Display) -> impl Future<Output = ()> + 'static {
        let pause = BACKOFF.pause(&self.context.env.rng, self.failures);
        self.note(why);
        self.context.env.clock.sleep(pause)
    }

    /// Notes a success.
    pub(crate) fn end(&mut self) {
        if std::mem::take(&mut self.failures) > 0 {
            self.context.metrics.outages.dec();
            tracing::info!(peer = self.peer, "works again");
        }
    }
}

impl Drop for Outage {
    fn drop(&mut self) {
        if self.failures > 0 {
            self.context.metrics.outages.dec();
        }
    }
}
