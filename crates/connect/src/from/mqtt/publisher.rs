//! Publishes rejections to an MQTT topic. It has a connection of its own, because that of the subscriber is not read
//! while too many messages wait.

use std::collections::VecDeque;
use std::time::Duration;

use meridian_env::{Instant, deadline};
use meridian_types::Failure;
use rumqttc::{AsyncClient, ConnectionError, Event, EventLoop, MqttOptions, Packet, QoS};

use super::{MqttSourceSettings, connection};
use crate::context::{Outage, PipelineContext};
use crate::rejected::RejectionText;

/// Longest wait for the acknowledgements of one call.
const ANSWER_MAX: Duration = Duration::from_secs(60);
/// A broker tells that a packet is too large only by closing the connection. So a rejection counts as too large when so
/// many connections were accepted, and ended with nothing else under way.
const FAILURES_MAX: u32 = 3;
/// Time for which such a size is avoided. The failures may have had another cause.
const AVOID_FOR: Duration = Duration::from_mins(10);

pub(crate) struct MqttPublisher {
    options: MqttOptions,
    topic: String,
    /// Connection to the broker. It is not polled between rejections, so the broker may have closed it.
    connection: Option<(AsyncClient, EventLoop)>,
    /// True once a connection was accepted.
    was_accepted: bool,
    /// The size that the broker does not take, and the time until which it is avoided.
    too_large: Option<(usize, Instant)>,
    outage: Outage,
    context: PipelineContext,
}

/// The answers of the broker in one attempt.
#[derive(Default)]
struct Answers {
    has_connected: bool,
    acknowledged: usize,
}

impl MqttPublisher {
    pub(crate) fn open(source: &MqttSourceSettings, topic: String, context: &PipelineContext) -> Result<Self, Failure> {
        let options = source.connection.options(&format!("{}-rejected", source.client_id))?;
        let (outage, context) = (Outage::new(context, "mqtt"), context.clone());
        Ok(Self { options, topic, connection: None, was_accepted: false, too_large: None, outage, context })
    }

    /// Returns when the broker has acknowledged all rejections. One that it does not take is shortened, and if that
    /// does not help, it is only logged.
    pub(crate) async fn publish(&mut self, mut waiting: VecDeque<RejectionText>) -> Result<(), Failure> {
        let (mut count_max, mut failures) = (usize::MAX, 0);
        loop {
            let payloads = self.next_payloads(&mut waiting, count_max);
            if payloads.is_empty() {
                self.outage.end();
                return Ok(());
            }
            let (was_idle, mut answers) = (self.connection.is_some(), Answers::default());
            let failure = self.attempt(&payloads, &mut answers).await?;
            waiting.drain(..answers.acknowledged);
            let Some(why) = failure else {
                failures = 0;
                continue;
            };
            self.connection = None;
            if answers.has_connected {
                // One rejection at a time tells which one is at fault.
                (count_max, failures) = (1, failures + u32::from(payloads.len() == 1));
            }
            if failures == FAILURES_MAX {
                let bytes = payloads[0].len();
                tracing::warn!(bytes, "the broker does not take a rejection of this size, so such ones are shortened");
                (self.too_large, failures) = (Some((bytes, self.context.env.clock.now() + AVOID_FOR)), 0);
            }
            if !was_idle {
                self.outage.pause(format!("topic {:?}: {why}", self.topic)).await;
            }
        }
    }

    /// Returns the texts of the first rejections, after those are removed that the broker takes in no form.
    fn next_payloads(&self, waiting: &mut VecDeque<RejectionText>, count_max: usize) -> Vec<String> {
        let now = self.context.env.clock.now();
        let fits = |text: &str| self.too_large.is_none_or(|(bytes, until)| text.len() < bytes || now >= until);
        waiting.retain(|text| {
            let is_kept = fits(&text.full) || fits(&text.short);
            if !is_kept {
                tracing::error!(topic = self.topic, rejection = text.short, "the broker does not take the rejection");
            }
            is_kept
        });
        waiting
            .iter()
            .take(count_max)
            .map(|text| if fits(&text.full) { &text.full } else { &text.short })
            .cloned()
            .collect()
    }

    /// Returns the cause if not all payloads are acknowledged. Credentials that have worked before are tried again.
    async fn attempt(&mut self, payloads: &[String], answers: &mut Answers) -> Result<Option<String>, Failure> {
        let clock = &*self.context.env.clock;
        let (client, events) = self.connection.get_or_insert_with(|| connection::client(&self.options));
        for payload in payloads {
            if let Err(error) = client.try_publish(&self.topic, QoS::AtLeastOnce, false, payload.as_bytes()) {
                return Ok(Some(error.to_string()));
            }
        }
        let answered = deadline(clock, clock.now() + ANSWER_MAX, listen(events, payloads.len(), answers)).await;
        self.was_accepted |= answers.has_connected;
        match answered {
            Ok(Ok(())) => Ok(None),
            Ok(Err(error)) => match connection::denial(&self.options, &error).filter(|_| !self.was_accepted) {
                Some(failure) => Err(failure),
                None => Ok(Some(error.to_string())),
            },
            Err(_) => Ok(Some(format!("no acknowledgement within {ANSWER_MAX:?}"))),
        }
    }
}

/// Runs the connection until so many payloads are acknowledged, which a broker does in their order.
async fn listen(events: &mut EventLoop, count: usize, answers: &mut Answers) -> Result<(), Box<ConnectionError>> {
    while answers.acknowledged < count {
        match events.poll().await? {
            Event::Incoming(Packet::ConnAck(_)) => answers.has_connected = true,
            Event::Incoming(Packet::PubAck(_)) => answers.acknowledged += 1,
            _ => {}
        }
    }
    Ok(())
}
