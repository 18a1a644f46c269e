//! Pipelines from a broker into a cluster. One batch at a time is decoded, stored, and then acknowledged. Meanwhile the
//! broker's client collects the next one, so batches grow with the load.

use std::io::Write as _;

use meridian_types::{Code, Failure};

use crate::context::PipelineContext;
use crate::from::kafka::{KafkaSource, KafkaSourceSettings};
use crate::from::mqtt::{MqttSource, MqttSourceSettings};
use crate::from::{Message, MessageSource};
use crate::metrics;
use crate::rejected::{Rejection, RejectionSink};
use crate::rows::{MessageOptions, RowMaker};
use crate::section::Section;
use crate::to::meridian::{MeridianTarget, MeridianTargetSettings};

/// The tables that only these pipelines have.
pub(crate) const TABLES: [&str; 4] = ["json", "check", "set", "rejected"];

/// The table `[from.kafka]` or `[from.mqtt]`.
pub(crate) struct BrokerSettings {
    pub(crate) broker: Broker,
    options: MessageOptions,
}

pub(crate) enum Broker {
    Kafka(KafkaSourceSettings),
    Mqtt(MqttSourceSettings),
}

impl BrokerSettings {
    pub(crate) fn read_kafka(section: &mut Section<'_>) -> Self {
        Self { broker: Broker::Kafka(KafkaSourceSettings::read(section)), options: MessageOptions::read(section) }
    }

    pub(crate) fn read_mqtt(section: &mut Section<'_>) -> Self {
        Self { broker: Broker::Mqtt(MqttSourceSettings::read(section)), options: MessageOptions::read(section) }
    }
}

/// All tables of such a pipeline.
pub(crate) struct IngestSettings {
    source: BrokerSettings,
    maker: RowMaker,
    target: MeridianTargetSettings,
    rejected_topic: Option<String>,
}

impl IngestSettings {
    /// Reads the [`TABLES`]. Without a source or target, it only looks for their mistakes.
    pub(crate) fn read(
        file: &mut Section<'_>,
        source: Option<BrokerSettings>,
        target: Option<MeridianTargetSettings>,
    ) -> Option<Self> {
        let broker = source.as_ref().map(|source| &source.broker);
        let topic_tags = match broker {
            Some(Broker::Mqtt(mqtt)) => mqtt.tag_names(),
            _ => Vec::new(),
        };
        let options = source.as_ref().map(|source| source.options).unwrap_or_default();
        let target_tags = target.as_ref().map(|target| target.tags.clone()).unwrap_or_default();
        let maker = RowMaker::read(file, options, topic_tags, target_tags);
        let rejected_topic = file.table("rejected", |section| {
            section.require("topic");
            section.parsed("topic", |topic| match broker {
                Some(Broker::Kafka(kafka)) => kafka.rejected_topic(topic),
                Some(Broker::Mqtt(mqtt)) => mqtt.rejected_topic(topic),
                None => Ok(topic.to_owned()),
            })
        });
        Some(Self { source: source?, maker, target: target?, rejected_topic: rejected_topic.flatten() })
    }

    /// True if both would connect to an MQTT broker as the same client.
    pub(crate) fn shares_session_with(&self, other: &Self) -> bool {
        matches!((&self.source.broker, &other.source.broker), (Broker::Mqtt(one), Broker::Mqtt(two)) if one.is_same_client(two))
    }
}

/// Stores the messages of the broker until the pipeline is stopped.
pub(crate) async fn run(settings: IngestSettings, context: &PipelineContext) -> Result<(), Failure> {
    let IngestSettings { source: BrokerSettings { broker, options }, maker, target, rejected_topic } = settings;
    let target = MeridianTarget::open(target, context).await?;
    let sink = RejectionSink::open(&broker, rejected_topic, context)?;
    let delivery = Delivery { maker, target, sink, context };
    match broker {
        Broker::Kafka(kafka) => delivery.drain(KafkaSource::join(&kafka, options.bytes_max, context)?).await,
        Broker::Mqtt(mqtt) => delivery.drain(MqttSource::resume(mqtt, options.bytes_max, context)?).await,
    }
}

/// The way of messages into the cluster.
struct Delivery<'a> {
    maker: RowMaker,
    target: MeridianTarget,
    sink: RejectionSink,
    context: &'a PipelineContext,
}

impl Delivery<'_> {
    async fn drain(mut self, mut source: impl MessageSource) -> Result<(), Failure> {
        let metrics = &self.context.metrics;
        while let Some(messages) = next_batch(&mut source, self.context).await? {
            metrics.received.inc_by(messages.len() as u64);
            metrics.behind_since.set(messages.iter().map(|message| message.time).min().map_or(0.0, metrics::seconds));
            tokio::select! {
                biased;
                delivered = self.deliver(&messages) => delivered?,
                failure = source.keep_alive() => return Err(failure),
            }
            source.acknowledge(&messages);
            metrics.behind_since.set(0.0);
        }
        source.close().await;
        Ok(())
    }

    /// Returns when each row of the messages is stored or rejected.
    async fn deliver(&mut self, messages: &[Message]) -> Result<(), Failure> {
        let mut batch = self.maker.make(messages, self.context.env.clock.wall());
        for (row, reason) in self.target.store(&batch.rows).await? {
            batch.rejections.push(Rejection { part: batch.parts[row].clone(), reason });
        }
        self.sink.take(messages, &batch.rejections).await;
        Ok(())
    }
}

/// Returns the next messages, or `None` if the pipeline is to stop.
async fn next_batch(
    source: &mut impl MessageSource,
    context: &PipelineContext,
) -> Result<Option<Vec<Message>>, Failure> {
    tokio::select! {
        biased;
        () = context.stopped() => Ok(None),
        messages = source.receive() => messages.map(Some),
    }
}

/// Prints the first rows, and logs the rejections before them. A pipeline that runs meanwhile is not disturbed.
pub(crate) async fn dry_run(settings: IngestSettings, rows: u64, context: &PipelineContext) -> Result<(), Failure> {
    let IngestSettings { source: BrokerSettings { broker, options }, maker, .. } = settings;
    match broker {
        Broker::Kafka(kafka) => tokio::select! {
            source = KafkaSource::peek(&kafka, options.bytes_max, context) => print(source?, &maker, rows, context).await,
            () = context.stopped() => Ok(()),
        },
        Broker::Mqtt(mqtt) => print(MqttSource::peek(mqtt, options.bytes_max, context)?, &maker, rows, context).await,
    }
}

async fn print(
    mut source: impl MessageSource,
    maker: &RowMaker,
    mut rows: u64,
    context: &PipelineContext,
) -> Result<(), Failure> {
    'printing: while let Some(messages) = next_batch(&mut source, context).await? {
        for message in messages.chunks(1) {
            let batch = maker.make(message, context.env.clock.wall());
            batch.rejections.iter().for_each(|rejection| rejection.log(message, context));
            for row in &batch.rows {
                rows -= 1;
                match writeln!(std::io::stdout(), "{}", row.to_json()) {
                    Ok(()) if rows > 0 => {}
                    Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
                        return Err(Failure::new(Code::Internal, format!("cannot write the output: {error}")));
                    }
                    _ => break 'printing,
                }
            }
        }
    }
    source.close().await;
    Ok(())
}
