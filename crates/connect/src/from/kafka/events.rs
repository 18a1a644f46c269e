//! Callbacks of the consumer: errors, expired offsets and rebalances. They run inside its polls.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use meridian_env::Instant;
use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;
use rdkafka::consumer::{Consumer as _, ConsumerContext, Rebalance};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::{ClientContext, TopicPartitionList};

use super::{GroupConsumer, offsets};
use crate::context::{Outage, PipelineContext};

/// Shortest time between two reports of the same kind of error. librdkafka raises one at each attempt to connect.
const REPEAT_EVERY: Duration = Duration::from_secs(5);
/// librdkafka's log facility for one event only: an offset was out of range, and the partition starts anew.
const OFFSET_RESET: &str = "OFFSET";

/// State that the source, its callbacks and the task that measures the lag share.
pub(super) struct ConsumerEvents {
    pub(super) context: PipelineContext,
    pub(super) outage: Mutex<Outage>,
    /// Number of callbacks so far.
    pub(super) handled: AtomicU64,
    /// Messages that are polled and not acknowledged.
    pub(super) unacknowledged: AtomicI64,
    /// True once the group has taken this member.
    pub(super) was_accepted: AtomicBool,
    pub(super) last_error: Mutex<String>,
    /// Kinds of errors that were reported lately, and when.
    reported: Mutex<Vec<(Option<RDKafkaErrorCode>, Instant)>>,
    is_paused: AtomicBool,
}

impl ConsumerEvents {
    pub(super) fn new(context: &PipelineContext) -> Self {
        Self {
            context: context.clone(),
            outage: Mutex::new(Outage::new(context, "kafka")),
            handled: AtomicU64::default(),
            unacknowledged: AtomicI64::default(),
            was_accepted: AtomicBool::default(),
            last_error: Mutex::default(),
            reported: Mutex::default(),
            is_paused: AtomicBool::default(),
        }
    }

    /// Pauses or resumes the partitions, and those that are assigned later.
    pub(super) fn set_paused(&self, consumer: &GroupConsumer, is_paused: bool) {
        if self.is_paused.swap(is_paused, Ordering::Relaxed) != is_paused {
            tracing::info!("partitions are {}", if is_paused { "paused until the batch is stored" } else { "resumed" });
            self.apply_pause(consumer);
        }
    }

    fn apply_pause(&self, consumer: &GroupConsumer) {
        let applied = consumer.assignment().and_then(|partitions| match self.is_paused.load(Ordering::Relaxed) {
            true => consumer.pause(&partitions),
            false => consumer.resume(&partitions),
        });
        if let Err(error) = applied {
            self.outage.lock().note(error);
        }
    }
}

impl ClientContext for ConsumerEvents {
    fn log(&self, _: RDKafkaLogLevel, facility: &str, message: &str) {
        self.handled.fetch_add(1, Ordering::Relaxed);
        match facility {
            OFFSET_RESET => self.context.report_gap(format_args!("the next offset has expired or is gone: {message}")),
            // The same failure arrives as an error.
            "FAIL" => {}
            _ => tracing::warn!(facility, why = message, "Kafka's client warns"),
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        reason.clone_into(&mut self.last_error.lock());
        let (now, code, mut reported) =
            (self.context.env.clock.now(), error.rdkafka_error_code(), self.reported.lock());
        reported.retain(|(_, at)| now < *at + REPEAT_EVERY);
        if reported.iter().all(|(earlier, _)| *earlier != code) {
            reported.push((code, now));
            self.outage.lock().note(reason);
        }
    }
}

impl ConsumerContext for ConsumerEvents {
    fn post_rebalance(&self, consumer: &GroupConsumer, rebalance: &Rebalance<'_>) {
        self.handled.fetch_add(1, Ordering::Relaxed);
        match rebalance {
            Rebalance::Assign(partitions) => {
                self.was_accepted.store(true, Ordering::Relaxed);
                // A partition keeps its pause while another member has it.
                self.apply_pause(consumer);
                tracing::info!(partitions = partitions.count(), "assigned");
                offsets::warn_of_late_starts(consumer, partitions);
            }
            Rebalance::Revoke(partitions) => tracing::info!(partitions = partitions.count(), "revoked"),
            Rebalance::Error(error) => self.outage.lock().note(error),
        }
    }

    fn commit_callback(&self, result: KafkaResult<()>, _: &TopicPartitionList) {
        self.handled.fetch_add(1, Ordering::Relaxed);
        if let Some(error) = result.err().filter(|error| error.rdkafka_error_code() != Some(RDKafkaErrorCode::NoOffset))
        {
            self.context.metrics.errors.inc();
            tracing::warn!(%error, "offsets are not committed, so messages may be read again");
        }
    }
}
