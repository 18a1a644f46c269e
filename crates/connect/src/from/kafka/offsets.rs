//! Questions to the brokers about partitions and their offsets. librdkafka answers them only by blocking.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rdkafka::consumer::{CommitMode, Consumer as _};
use rdkafka::error::{KafkaResult, RDKafkaErrorCode};
use rdkafka::{Offset, TopicPartitionList};

use super::GroupConsumer;
use super::topics::KafkaTopics;

const ANSWER_MAX: Duration = Duration::from_secs(3);
const LAG_EVERY: Duration = Duration::from_secs(2);

/// Asks a question on another thread.
#[expect(
    clippy::disallowed_methods,
    reason = "a silent broker would hold up the threads of Work, which save positions"
)]
pub(super) async fn ask<T: Send + 'static>(
    consumer: &Arc<GroupConsumer>,
    question: impl FnOnce(&GroupConsumer) -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    let (consumer, span) = (Arc::clone(consumer), tracing::Span::current());
    let answer = tokio::task::spawn_blocking(move || {
        let _entered = span.enter();
        // If this is the last reference, the consumer ends here, inside the span.
        let consumer = consumer;
        question(&consumer)
    });
    answer.await.map_err(|error| error.to_string())?
}

/// Returns all partitions of the topics, each at the offset of the group. Fails if a topic is missing.
pub(super) fn partitions(consumer: &GroupConsumer, topics: &KafkaTopics) -> Result<TopicPartitionList, String> {
    let (list, missing) = existing_partitions(consumer, topics)?;
    missing.map_or(Ok(list), Err)
}

/// Does the same, but for a new group each partition is at its end.
pub(super) fn partitions_from_newest(
    consumer: &GroupConsumer,
    topics: &KafkaTopics,
) -> Result<TopicPartitionList, String> {
    let list = partitions(consumer, topics)?;
    Ok(ends_for_new_group(consumer, &list).map_err(|error| error.to_string())?.unwrap_or(list))
}

/// Commits the end of each partition, if the group has no offset at all. librdkafka's own setting for this would also
/// skip messages after a restart, in new partitions, and after an offset has expired.
pub(super) fn start_new_group_at_the_end(consumer: &GroupConsumer, topics: &KafkaTopics) -> Result<(), String> {
    let (list, _) = existing_partitions(consumer, topics)?;
    let Some(ends) = ends_for_new_group(consumer, &list).map_err(|error| error.to_string())? else { return Ok(()) };
    consumer.commit(&ends, CommitMode::Sync).map_err(|error| error.to_string())?;
    tracing::info!("the group is new, and begins behind the newest messages");
    Ok(())
}

/// Returns the end of each partition, or `None` if the group has an offset for one of them.
fn ends_for_new_group(
    consumer: &GroupConsumer,
    partitions: &TopicPartitionList,
) -> KafkaResult<Option<TopicPartitionList>> {
    let is_new = partitions.count() > 0
        && numbers(&consumer.committed_offsets(partitions.clone(), ANSWER_MAX)?).iter().all(Option::is_none);
    if !is_new {
        return Ok(None);
    }
    let mut asked = partitions.clone();
    asked.set_all_offsets(Offset::End)?;
    let ends = consumer.offsets_for_times(asked, ANSWER_MAX)?;
    ends.elements().iter().try_for_each(|partition| partition.error())?;
    Ok(Some(ends))
}

/// Returns the partitions of the topics that exist, and a remark if one does not.
fn existing_partitions(
    consumer: &GroupConsumer,
    topics: &KafkaTopics,
) -> Result<(TopicPartitionList, Option<String>), String> {
    let (mut list, mut missing) = (TopicPartitionList::new(), None);
    // A pattern needs the list of all topics.
    let named = topics.names.iter().map(|name| Some(name.as_str()));
    for asked in named.chain(topics.has_patterns().then_some(None)) {
        let metadata = consumer.fetch_metadata(asked, ANSWER_MAX).map_err(|error| error.to_string())?;
        for topic in metadata.topics().iter().filter(|topic| asked.is_some() || topics.has_by_pattern(topic.name())) {
            let name = topic.name();
            if let Some(error) = topic.error().map(RDKafkaErrorCode::from) {
                let why = format!("topic {name:?}: {error}");
                if !matches!(error, RDKafkaErrorCode::UnknownTopicOrPartition | RDKafkaErrorCode::UnknownTopic) {
                    return Err(why);
                }
                missing = Some(why);
            }
            for partition in topic.partitions() {
                list.add_partition_offset(name, partition.id(), Offset::Stored).map_err(|error| error.to_string())?;
            }
        }
    }
    let missing = missing.or_else(|| (list.count() == 0).then(|| "no topic matches the pattern".to_owned()));
    Ok((list, missing))
}

/// Keeps the metric of the lag current. Its answers also tell when an outage of Kafka is over.
pub(super) async fn measure_lag(consumer: Arc<GroupConsumer>, topics: KafkaTopics) {
    let events = consumer.context();
    loop {
        events.context.env.clock.sleep(LAG_EVERY).await;
        let topics = topics.clone();
        let answer = ask(&consumer, move |consumer| {
            let lag = lag(consumer).map_err(|error| error.to_string())?;
            consumer.context().context.metrics.lag_messages.set(lag);
            partitions(consumer, &topics)
        });
        match answer.await {
            Ok(_) => events.outage.lock().end(),
            Err(why) => events.outage.lock().note(why),
        }
    }
}

/// Returns the number of messages in this member's partitions that are not stored.
fn lag(consumer: &GroupConsumer) -> KafkaResult<i64> {
    let partitions = consumer.position()?;
    let mut lag = consumer.context().unacknowledged.load(Ordering::Relaxed);
    if partitions.count() == 0 {
        return Ok(lag);
    }
    let mut next = numbers(&partitions);
    if next.contains(&None) {
        let committed = numbers(&consumer.committed_offsets(partitions.clone(), ANSWER_MAX)?);
        let first = bounds(consumer, &partitions, Offset::Beginning)?;
        for (next, (committed, first)) in next.iter_mut().zip(committed.into_iter().zip(first)) {
            *next = next.or(committed.max(first));
        }
    }
    for (next, end) in next.into_iter().zip(bounds(consumer, &partitions, Offset::End)?) {
        lag += next.zip(end).map_or(0, |(next, end)| (end - next).max(0));
    }
    Ok(lag)
}

/// Warns of partitions that have lost their first messages, and for which the group has no offset. That is harmless for
/// a new group. But Kafka also forgets the offsets of a group that was away for long.
pub(super) fn warn_of_late_starts(consumer: &GroupConsumer, partitions: &TopicPartitionList) {
    match late_starts(consumer, partitions) {
        Ok(starts) if starts.is_empty() => {}
        Ok(starts) => tracing::warn!(
            starts = starts.join(", "),
            "earlier messages are gone: that is a gap, unless the group is new and not one whose offsets have expired"
        ),
        Err(error) => tracing::warn!(%error, "cannot tell if the offsets of the group have expired"),
    }
}

fn late_starts(consumer: &GroupConsumer, partitions: &TopicPartitionList) -> KafkaResult<Vec<String>> {
    if partitions.count() == 0 {
        return Ok(Vec::new());
    }
    let committed = numbers(&consumer.committed_offsets(partitions.clone(), ANSWER_MAX)?);
    if !committed.contains(&None) {
        return Ok(Vec::new());
    }
    let offsets = committed.into_iter().zip(bounds(consumer, partitions, Offset::Beginning)?);
    let starts = partitions.elements().into_iter().zip(offsets).filter_map(|(partition, offsets)| match offsets {
        (None, Some(first @ 1..)) => Some(format!("{} [{}] at {first}", partition.topic(), partition.partition())),
        _ => None,
    });
    Ok(starts.collect())
}

/// Returns the first or the end offset of each partition.
fn bounds(consumer: &GroupConsumer, partitions: &TopicPartitionList, which: Offset) -> KafkaResult<Vec<Option<i64>>> {
    let mut asked = partitions.clone();
    asked.set_all_offsets(which)?;
    Ok(numbers(&consumer.offsets_for_times(asked, ANSWER_MAX)?))
}

fn numbers(partitions: &TopicPartitionList) -> Vec<Option<i64>> {
    partitions.elements().iter().map(|partition| partition.offset().to_raw().filter(|offset| *offset >= 0)).collect()
}
