//! Packs the rows of an answer into messages. Pure. Begins a new message when one has enough rows or bytes, so that
//! clients accept all of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_proto::v1;
use meridian_query::{Plan, Row, Tags};
use meridian_types::{Map, Timestamp, Value};
use prost::Message;

/// Limits of one message in rows and bytes. A single row may be larger, and is then sent alone.
const MESSAGE_ROWS_MAX: usize = 4_096;
const REPLY_BYTES_MAX: usize = 1 << 20;
/// Most bytes that a number, a length or the marker of an absent value takes.
const NUMBER_BYTES: usize = 10;

/// The messages of an answer, while its rows come.
#[derive(Debug)]
pub(super) struct Messages {
    plan: Arc<Plan>,
    /// Messages that take no more rows.
    full: Vec<v1::ResultRows>,
    open: OpenMessage,
}

#[derive(Default, Debug)]
struct OpenMessage {
    rows: v1::ResultRows,
    /// Upper bound on its size.
    bytes: usize,
    /// Number of each set of tags.
    sets: BTreeMap<Tags, u32>,
    /// The same by address, since many rows share the tags of one series or group. The tags are kept, so that no
    /// address is used twice.
    by_address: Map<usize, (Tags, u32)>,
}

impl Messages {
    /// Begins an answer to `plan`.
    pub(super) fn new(plan: Arc<Plan>) -> Self {
        Self { plan, full: Vec::new(), open: OpenMessage::default() }
    }

    /// Adds a row, and takes its values.
    pub(super) fn push(&mut self, time: Timestamp, tags: &Tags, values: &mut Vec<Option<Value>>) {
        let (bytes, rows) = (row_bytes(values), self.open.rows.times.len());
        if rows == MESSAGE_ROWS_MAX || rows > 0 && self.open.bytes + bytes > REPLY_BYTES_MAX {
            self.close();
        }
        let set = self.open.set_of(&self.plan, tags);
        self.open.bytes += bytes;
        self.open.rows.push(time.nanos(), set, values.drain(..));
    }

    /// Adds some rows.
    pub(super) fn extend(&mut self, rows: Vec<Row>) {
        rows.into_iter().for_each(|mut row| self.push(row.time, &row.tags, &mut row.values));
    }

    /// Ends the last message, if it has rows.
    pub(super) fn close(&mut self) {
        if !self.open.rows.times.is_empty() {
            self.full.push(std::mem::take(&mut self.open).rows);
        }
    }

    /// Removes the messages that take no more rows.
    pub(super) fn take_full(&mut self) -> Vec<v1::ResultRows> {
        std::mem::take(&mut self.full)
    }
}

impl OpenMessage {
    /// Returns the number of a set of tags, which is added if it is new.
    fn set_of(&mut self, plan: &Plan, tags: &Tags) -> u32 {
        let by_value = || {
            let set = self.sets.entry(tags.clone()).or_insert_with(|| {
                let pairs = tags.pairs(plan).map(|(key, value)| v1::Tag { key: key.into(), value: value.into() });
                let set = v1::TagSet { tags: pairs.collect() };
                self.bytes += NUMBER_BYTES + set.encoded_len();
                self.rows.tag_sets.push(set);
                self.rows.tag_sets.len() as u32 - 1
            });
            (tags.clone(), *set)
        };
        self.by_address.entry(tags.address()).or_insert_with(by_value).1
    }
}

/// Returns an upper bound of the bytes that a row adds to a message, without its tags.
fn row_bytes(values: &[Option<Value>]) -> usize {
    let value = |value: &Option<Value>| NUMBER_BYTES + if let Some(Value::Str(text)) = value { text.len() } else { 0 };
    2 * NUMBER_BYTES + values.iter().map(value).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use meridian_types::{FieldType, SeriesKey, TimeRange};

    use super::*;

    fn plan() -> Plan {
        Plan::builder("m", TimeRange::ALL).fields([("text".to_owned(), FieldType::Str)]).build().expect("valid")
    }

    fn messages(plan: &Plan, rows: Vec<Row>) -> impl Iterator<Item = v1::ResultRows> {
        let mut messages = Messages::new(Arc::new(plan.clone()));
        messages.extend(rows);
        messages.close();
        messages.take_full().into_iter()
    }

    fn row(text: usize, tags: &Tags) -> Row {
        Row { time: Timestamp::default(), tags: tags.clone(), values: vec![Some(Value::Str("x".repeat(text)))] }
    }

    fn series(host: &str) -> Tags {
        Tags::Series(Arc::new(SeriesKey::from_tags(&mut [("host", host)]).expect("valid")))
    }

    #[test]
    fn messages_are_cut_by_rows_and_by_bytes() {
        let tags = series("a");
        let sizes = |texts: Vec<usize>| {
            let rows = texts.into_iter().map(|text| row(text, &tags)).collect();
            messages(&plan(), rows).map(|message| message.times.len()).collect::<Vec<_>>()
        };
        assert_eq!(sizes(Vec::new()), [0_usize; 0]);
        assert_eq!(sizes(vec![1; 10_000]), [4_096, 4_096, 1_808]);
        assert_eq!(sizes(vec![400_000; 5]), [2, 2, 1]);
        assert_eq!(sizes(vec![2_000_000, 1]), [1, 1], "a row that is larger goes alone");
        let (plan, rows) = (plan(), vec![row(100, &tags); 50_000]);
        assert!(messages(&plan, rows).map(|message| message.encoded_len()).all(|bytes| bytes <= REPLY_BYTES_MAX));
    }

    #[test]
    fn tags_are_told_once_a_message() {
        let (a, b) = (series("a"), series("b"));
        let rows = [&a, &b, &b, &series("a")].map(|tags| row(1, tags)).to_vec();
        let found: Vec<_> = messages(&plan(), rows).collect();
        let [message] = &*found else { panic!("one message") };
        let hosts = message.tag_sets.iter().map(|set| &*set.tags[0].value);
        assert_eq!((hosts.collect::<Vec<_>>(), &*message.tags), (vec!["a", "b"], &[0, 1, 1, 0][..]));
    }
}
