//! Makes rows of messages: decodes them, adds tags, checks them and computes fields. Pure. A bad row affects no other.

mod json; // the table [json]
mod rules; // the tables [check] and [set]
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use meridian_dialect::line_protocol::{Lines, NoHeadCache, Precision, raw_lines};
use meridian_tabular::{JsonDecoder, MessageRow};
use meridian_types::{FieldType, SeriesKey, Timestamp, Value, limits};
use serde_json::json;

use self::rules::RowRules;
use crate::from::Message;
use crate::rejected::Rejection;
use crate::section::Section;

const MESSAGE_BYTES_DEFAULT: usize = 1 << 20;
const TIME_UNITS: [(&str, Precision); 4] =
    [("s", Precision::Seconds), ("ms", Precision::Millis), ("us", Precision::Micros), ("ns", Precision::Nanos)];

/// Names and values of tags.
pub(crate) type TagList = Vec<(Arc<str>, String)>;

/// A row on its way to a cluster.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Row {
    pub(crate) measurement: Arc<str>,
    pub(crate) key: SeriesKey,
    pub(crate) time: Timestamp,
    pub(crate) fields: Vec<(Arc<str>, Value)>,
}

impl Row {
    /// Returns the row as the change feed shows it.
    pub(crate) fn to_json(&self) -> String {
        let fields = self.fields.iter().map(|(name, value)| (&**name, json_value(value)));
        let [measurement, tags, fields] = [
            json!(&*self.measurement),
            json!(self.key.tags().collect::<BTreeMap<_, _>>()),
            json!(fields.collect::<BTreeMap<_, _>>()),
        ];
        format!(r#"{{"measurement":{measurement},"tags":{tags},"fields":{fields},"time":"{}"}}"#, self.time)
    }
}

fn json_value(value: &Value) -> serde_json::Value {
    match value {
        Value::F64(value) => json!(value),
        Value::I64(value) => json!(value),
        Value::U64(value) => json!(value),
        Value::Bool(value) => json!(value),
        Value::Str(value) => json!(value),
    }
}

/// Returns the key with further tags. Refuses one that it has with another value: to replace that would merge series.
pub(crate) fn with_tags(key: SeriesKey, added: &[(Arc<str>, String)]) -> Result<SeriesKey, String> {
    if added.is_empty() {
        return Ok(key);
    }
    let mut tags: Vec<(&str, &str)> = key.tags().collect();
    for (name, value) in added {
        match key.tag(name) {
            "" => tags.push((name, value)),
            own if own == value => {}
            own => {
                return Err(format!("the row has the tag {name:?} = {own:?}, but the pipeline sets it to {value:?}"));
            }
        }
    }
    SeriesKey::from_tags(&mut tags).map_err(|error| error.to_string())
}

/// The bytes of a batch that a row was made of.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MessagePart {
    /// Index of the message.
    pub(crate) message: usize,
    pub(crate) span: Range<usize>,
}

/// The rows of some messages, in their order.
#[derive(Default, Debug)]
pub(crate) struct RowBatch {
    pub(crate) rows: Vec<Row>,
    /// One for each row.
    pub(crate) parts: Vec<MessagePart>,
    pub(crate) rejections: Vec<Rejection>,
}

impl RowBatch {
    fn add(&mut self, part: MessagePart, row: Result<Row, String>) {
        match row {
            Ok(row) => {
                self.rows.push(row);
                self.parts.push(part);
            }
            Err(reason) => self.rejections.push(Rejection { part, reason }),
        }
    }
}

/// The keys that the tables of all brokers have.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct MessageOptions {
    pub(crate) bytes_max: usize,
    /// Unit of the times in line protocol.
    precision: Option<Precision>,
}

impl MessageOptions {
    pub(crate) fn read(section: &mut Section<'_>) -> Self {
        let bytes_max = section.optional::<u64>("max_message_bytes").map_or(MESSAGE_BYTES_DEFAULT, |max| max as usize);
        if !(1..=limits::REQUEST_BYTES_MAX).contains(&bytes_max) {
            section.refuse("max_message_bytes", format!("{bytes_max} is not from 1 to {}", limits::REQUEST_BYTES_MAX));
        }
        Self { bytes_max, precision: section.choice("precision", &TIME_UNITS) }
    }
}

/// Names that the expressions of a pipeline may read, with their types where those are known.
type ColumnTypes = BTreeMap<Arc<str>, Option<FieldType>>;

/// Everything that a pipeline does to a message before it is stored.
#[derive(Debug)]
pub(crate) struct RowMaker {
    /// Measurement and decoder of JSON. Without them, messages are line protocol.
    json: Option<(Arc<str>, JsonDecoder)>,
    /// Unit of times that are numbers.
    time_unit: Option<Precision>,
    target_tags: TagList,
    rules: RowRules,
}

impl RowMaker {
    /// Reads `[json]`, `[check]` and `[set]`.
    pub(crate) fn read(
        file: &mut Section<'_>,
        options: MessageOptions,
        topic_tags: Vec<Arc<str>>,
        target_tags: TagList,
    ) -> Self {
        let mut tags = topic_tags;
        for (name, _) in &target_tags {
            if tags.contains(name) {
                file.refuse("to", format!("the tag {name:?} is taken from the topic too: keep one of them"));
            }
            tags.push(Arc::clone(name));
        }
        let json = file.table("json", |section| json::read(section, &tags));
        if json.is_some() && options.precision.is_some() {
            file.refuse("json", "the source has a precision, which is for line protocol: use time_unit here");
        }
        let mut columns = ColumnTypes::new();
        if let Some(json) = &json {
            tags.extend(json.mapping.tags.iter().map(|tag| Arc::clone(&tag.0)));
            columns.extend(json.mapping.fields.iter().map(|field| (Arc::clone(&field.0), Some(field.2))));
        }
        // After a mistake in [json], a name that it lacks may be no mistake of its own.
        let rules = RowRules::read(file, &tags, columns, json.as_ref().is_some_and(|json| json.is_complete));
        let time_unit = json.as_ref().map_or(options.precision.or(Some(Precision::Nanos)), |json| json.time_unit);
        Self {
            json: json.map(|json| (json.measurement, JsonDecoder::new(json.mapping))),
            time_unit,
            target_tags,
            rules,
        }
    }

    pub(crate) fn make(&self, messages: &[Message], now: Timestamp) -> RowBatch {
        let mut batch = RowBatch::default();
        batch.rows.reserve(messages.len());
        for (index, message) in messages.iter().enumerate() {
            let part = |span| MessagePart { message: index, span };
            match (&message.tags, &self.json) {
                (Err(reason), _) => batch.add(part(0..message.payload.len()), Err(reason.clone())),
                _ if message.payload.trim_ascii().is_empty() => {
                    batch.add(part(0..message.payload.len()), Err("the message is empty".to_owned()));
                }
                (Ok(_), Some((measurement, decoder))) => decoder.decode(&message.payload, |element| {
                    let row = element.row.and_then(|row| self.complete(Arc::clone(measurement), row, message, now));
                    batch.add(part(element.span), row);
                }),
                (Ok(_), None) => self.read_lines(message, now, |span, row| batch.add(part(span), row)),
            }
        }
        batch
    }

    fn read_lines(&self, message: &Message, now: Timestamp, mut take: impl FnMut(Range<usize>, Result<Row, String>)) {
        let mut lines = Lines::new(&message.payload, self.time_unit.unwrap_or(Precision::Nanos));
        let mut spans = raw_lines(&message.payload)
            .scan(0, |start, line| Some((line.number, std::mem::replace(start, line.end)..line.end)));
        while let Some(line) = lines.next(&mut NoHeadCache) {
            let number = line.as_ref().map_or_else(|bad| bad.number, |line| line.number);
            let span = spans.find(|line| line.0 == number).map_or(0..message.payload.len(), |line| line.1);
            let row = match line {
                Ok(line) => {
                    let fields = line.fields.iter().map(|(name, value)| (Arc::from(*name), value.to_value())).collect();
                    let row = MessageRow { key: line.series.key, time: line.time, fields };
                    self.complete(line.series.measurement.into(), row, message, now)
                }
                Err(bad) if message.payload.trim_ascii_start().starts_with(b"{") => {
                    Err(format!("{bad}; for messages in JSON, add the table [json]"))
                }
                Err(bad) => Err(bad.to_string()),
            };
            take(span, row);
        }
    }

    fn complete(
        &self,
        measurement: Arc<str>,
        row: MessageRow,
        message: &Message,
        now: Timestamp,
    ) -> Result<Row, String> {
        if let Some((time, unit)) = row.time.zip(self.time_unit)
            && let Some(meant) = unit.meant(time, now)
        {
            let key = if self.json.is_some() { "time_unit" } else { "precision" };
            return Err(format!(
                "the time would be {time}, and seems to be in {}: set {key} = \"{meant}\"",
                meant.name()
            ));
        }
        let key = with_tags(with_tags(row.key, message.tags.as_deref().unwrap_or_default())?, &self.target_tags)?;
        self.rules.apply(Row { measurement, key, time: row.time.unwrap_or(message.time), fields: row.fields }, now)
    }
}
