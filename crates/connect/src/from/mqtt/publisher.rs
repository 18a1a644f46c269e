//! Publishes rejections to an MQTT topic. It has a connection of its own, because that of the subscriber is not read
//! while too many messages wait.

use std::error::Error;
use std::time::Duration;

use meridian_env::deadline;
use meridian_types::Failure;
use rumqttc::{AsyncClient, Event, EventLoop, MqttOptions, Packet, QoS};

use super::{MqttSourceSettings, connection};
use crate::context::{Outage, PipelineContext};

/// Longest wait for the acknowledgements of one call.
const ANSWER_MAX: Duration = Duration::from_secs(60);

pub(crate) struct MqttPublisher {
    options: MqttOptions,
    topic: String,
    /// Connection to the broker. It is not polled between rejections, so the broker may have closed it.
    connection: Option<(AsyncClient, EventLoop)>,
    outage: Outage,
    context: PipelineContext,
}

impl MqttPublisher {
    pub(crate) fn open(source: &MqttSourceSettings, topic: String, context: &PipelineContext) -> Result<Self, Failure> {
        let options = source.connection.options(&format!("{}-rejected", source.client_id))?;
        Ok(Self { options, topic, connection: None, outage: Outage::new(context, "mqtt"), context: context.clone() })
    }

    /// Returns when the broker has acknowledged all payloads.
    pub(crate) async fn publish(&mut self, payloads: Vec<String>) {
        let clock = &*self.context.env.clock;
        loop {
            let was_idle = self.connection.is_some();
            let (client, events) = self.connection.get_or_insert_with(|| connection::client(&self.options));
            let why =
                match deadline(clock, clock.now() + ANSWER_MAX, send(client, events, &self.topic, &payloads)).await {
                    Ok(Ok(())) => return self.outage.end(),
                    Ok(Err(error)) => error.to_string(),
                    Err(_) => format!("no acknowledgement within {ANSWER_MAX:?}"),
                };
            self.connection = None;
            if !was_idle {
                self.outage.pause(format!("topic {:?}: {why}", self.topic)).await;
            }
        }
    }
}

async fn send(
    client: &AsyncClient,
    events: &mut EventLoop,
    topic: &str,
    payloads: &[String],
) -> Result<(), Box<dyn Error>> {
    for payload in payloads {
        client.try_publish(topic, QoS::AtLeastOnce, false, payload.as_bytes())?;
    }
    let mut unacknowledged = payloads.len();
    while unacknowledged > 0 {
        if let Event::Incoming(Packet::PubAck(_)) = events.poll().await? {
            unacknowledged -= 1;
        }
    }
    Ok(())
}
