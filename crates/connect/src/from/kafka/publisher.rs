//! Publishes rejections to a Kafka topic.

use futures::future::join_all;
use meridian_types::{Code, Failure};
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::util::Timeout;

use super::{KafkaSourceSettings, is_denial, refused};
use crate::context::{Outage, PipelineContext};
use crate::rejected::RejectionText;

pub(crate) struct KafkaPublisher {
    producer: FutureProducer,
    topic: String,
    /// True once the brokers have taken a rejection.
    was_accepted: bool,
    outage: Outage,
}

impl KafkaPublisher {
    pub(crate) fn open(
        source: &KafkaSourceSettings,
        topic: String,
        context: &PipelineContext,
    ) -> Result<Self, Failure> {
        let mut config = source.connection.config();
        config.set("acks", "all").set("message.timeout.ms", "10000").set("linger.ms", "1");
        Ok(Self {
            producer: config.create().map_err(refused)?,
            topic,
            was_accepted: false,
            outage: Outage::new(context, "kafka"),
        })
    }

    /// Returns when the brokers have acknowledged all rejections. One that is too large for the topic is shortened,
    /// and if that does not help, it is only logged.
    pub(crate) async fn publish(&mut self, texts: Vec<RejectionText>) -> Result<(), Failure> {
        let mut waiting: Vec<_> = texts.into_iter().map(|text| (text.full, Some(text.short))).collect();
        while !waiting.is_empty() {
            let records = waiting.iter().map(|text| FutureRecord::<(), _>::to(&self.topic).payload(&text.0));
            let outcomes = join_all(records.map(|record| self.producer.send(record, Timeout::Never))).await;
            let mut failure = None;
            for ((payload, short), outcome) in std::mem::take(&mut waiting).into_iter().zip(outcomes) {
                self.was_accepted |= outcome.is_ok();
                let Err((error, _)) = outcome else { continue };
                if error.rdkafka_error_code() != Some(RDKafkaErrorCode::MessageSizeTooLarge) {
                    waiting.push((payload, short));
                    failure = Some(error);
                } else if let Some(short) = short {
                    waiting.push((short, None));
                } else {
                    tracing::error!(topic = self.topic, rejection = payload, "the topic takes no message of this size");
                }
            }
            match failure {
                None => self.outage.end(),
                Some(error) if is_denial(&error) && !self.was_accepted => {
                    let why = format!("Kafka rejects the rejections for {:?}: {error}", self.topic);
                    return Err(Failure::new(Code::Forbidden, why));
                }
                Some(error) => self.outage.pause(format!("topic {:?}: {error}", self.topic)).await,
            }
        }
        Ok(())
    }
}
