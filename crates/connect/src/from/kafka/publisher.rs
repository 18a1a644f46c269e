//! Publishes rejections to a Kafka topic.

use futures::future::join_all;
use meridian_types::Failure;
use rdkafka::error::RDKafkaErrorCode;
use rdkafka::producer::{FutureProducer, FutureRecord};
use rdkafka::util::Timeout;

use super::{KafkaSourceSettings, refused};
use crate::context::{Outage, PipelineContext};

pub(crate) struct KafkaPublisher {
    producer: FutureProducer,
    topic: String,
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
        Ok(Self { producer: config.create().map_err(refused)?, topic, outage: Outage::new(context, "kafka") })
    }

    /// Returns when the brokers have acknowledged all payloads. One that is too large for the topic is only logged.
    pub(crate) async fn publish(&mut self, mut payloads: Vec<String>) {
        loop {
            let records = payloads.iter().map(|payload| FutureRecord::<(), _>::to(&self.topic).payload(payload));
            let outcomes = join_all(records.map(|record| self.producer.send(record, Timeout::Never))).await;
            let mut failure = None;
            for (payload, outcome) in std::mem::take(&mut payloads).into_iter().zip(outcomes) {
                let Err((error, _)) = outcome else { continue };
                if error.rdkafka_error_code() == Some(RDKafkaErrorCode::MessageSizeTooLarge) {
                    tracing::error!(topic = self.topic, rejection = payload, "the topic takes no message of this size");
                } else {
                    payloads.push(payload);
                    failure = Some(error);
                }
            }
            let Some(error) = failure else { return self.outage.end() };
            self.outage.pause(format!("topic {:?}: {error}", self.topic)).await;
        }
    }
}
