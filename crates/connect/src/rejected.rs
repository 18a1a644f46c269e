//! Rejected messages and rows. Each is logged and counted. With `[rejected]` it is also published at the source's
//! broker, before the message that it came from is acknowledged.

use base64::Engine as _;
use meridian_types::Failure;
use serde_json::json;

use crate::context::PipelineContext;
use crate::from::kafka::KafkaPublisher;
use crate::from::mqtt::MqttPublisher;
use crate::from::{Message, SHOWN_BYTES_MAX};
use crate::ingest::Broker;
use crate::rows::MessagePart;

/// Rejections that are published at a time.
const CHUNK: usize = 100;
/// Part of a message that the log shows.
const LOGGED_BYTES_MAX: usize = 200;
/// A reason may quote a long name.
const REASON_BYTES_MAX: usize = 2_000;
/// Part of the message, the reason and the topic that a shortened rejection keeps.
const SHORT_BYTES_MAX: usize = 200;

/// A message, a line or an element of an array that is not stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Rejection {
    pub(crate) part: MessagePart,
    pub(crate) reason: String,
}

impl Rejection {
    pub(crate) fn log(&self, messages: &[Message], context: &PipelineContext) {
        let message = &messages[self.part.message];
        let start = String::from_utf8_lossy(clip(&message.payload[self.part.span.clone()], LOGGED_BYTES_MAX));
        context.reject(format_args!("{message}: {}", start.trim()), self.reason());
    }

    fn reason(&self) -> &str {
        &self.reason[..self.reason.floor_char_boundary(REASON_BYTES_MAX)]
    }

    /// Returns the JSON object that is published, with at most `bytes_max` of each text.
    fn to_json(&self, messages: &[Message], pipeline: &str, bytes_max: usize) -> String {
        let message = &messages[self.part.message];
        let [topic, reason] = [&message.topic, self.reason()].map(|text| &text[..text.floor_char_boundary(bytes_max)]);
        let time = message.time.to_string();
        let mut object = json!({ "pipeline": pipeline, "reason": reason, "topic": topic, "time": time });
        if let Some((partition, offset)) = message.offset {
            (object["partition"], object["offset"]) = (partition.into(), offset.into());
        }
        let shown = clip(&message.payload[self.part.span.clone()], bytes_max);
        match std::str::from_utf8(shown) {
            Ok(text) => object["message"] = text.into(),
            Err(_) => object["message_base64"] = base64::engine::general_purpose::STANDARD.encode(shown).into(),
        }
        if shown.len() < self.part.span.len() || message.payload.len() < message.bytes {
            object["truncated"] = true.into();
        }
        object.to_string()
    }
}

/// A rejection as it is published: in full, and shortened for a broker that does not take that size.
pub(crate) struct RejectionText {
    pub(crate) full: String,
    pub(crate) short: String,
}

/// Returns at most `max` bytes. Text is not cut inside a character.
fn clip(bytes: &[u8], max: usize) -> &[u8] {
    let start = &bytes[..bytes.len().min(max)];
    match std::str::from_utf8(start) {
        Err(error) if error.error_len().is_none() && start.len() == max => &start[..error.valid_up_to()],
        _ => start,
    }
}

/// Destination of the rejections of one pipeline.
pub(crate) struct RejectionSink {
    publisher: Option<Publisher>,
    context: PipelineContext,
}

enum Publisher {
    Kafka(Box<KafkaPublisher>),
    Mqtt(Box<MqttPublisher>),
}

impl RejectionSink {
    pub(crate) fn open(broker: &Broker, topic: Option<String>, context: &PipelineContext) -> Result<Self, Failure> {
        let publisher = match (broker, topic) {
            (_, None) => None,
            (Broker::Kafka(kafka), Some(topic)) => {
                Some(Publisher::Kafka(KafkaPublisher::open(kafka, topic, context)?.into()))
            }
            (Broker::Mqtt(mqtt), Some(topic)) => {
                Some(Publisher::Mqtt(MqttPublisher::open(mqtt, topic, context)?.into()))
            }
        };
        Ok(Self { publisher, context: context.clone() })
    }

    /// Logs and publishes rejections. Returns when the broker has acknowledged all that it can take, however long it
    /// is down. Fails if it refuses the pipeline the right to publish.
    pub(crate) async fn take(&mut self, messages: &[Message], rejections: &[Rejection]) -> Result<(), Failure> {
        for chunk in rejections.chunks(CHUNK) {
            chunk.iter().for_each(|rejection| rejection.log(messages, &self.context));
            let Some(publisher) = &mut self.publisher else { continue };
            let texts = chunk.iter().map(|rejection| {
                let text = |bytes_max| rejection.to_json(messages, &self.context.name, bytes_max);
                RejectionText { full: text(SHOWN_BYTES_MAX), short: text(SHORT_BYTES_MAX) }
            });
            match publisher {
                Publisher::Kafka(kafka) => kafka.publish(texts.collect()).await?,
                Publisher::Mqtt(mqtt) => mqtt.publish(texts.collect()).await?,
            }
        }
        Ok(())
    }
}
