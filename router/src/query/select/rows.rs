//! Packs the rows of an answer into messages. Pure. Begins a new message when one has enough rows or bytes, so that
//! clients accept all of them.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use meridian_proto::v1;
use meridian_query::{Column, Plan, RawRows, Row, Tags, Values};
use meridian_types::{FieldType, Map, Timestamp, Value};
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
    /// Address and number of the last row's tags, which all windows of a group have.
    last: Option<(usize, u32)>,
}

impl Messages {
    /// Begins an answer to `plan`.
    pub(super) fn new(plan: Arc<Plan>) -> Self {
        Self { plan, full: Vec::new(), open: OpenMessage::default() }
    }

    /// True if the plan asks for stored rows.
    pub(super) fn are_raw(&self) -> bool {
        self.plan.is_raw()
    }

    /// Adds a row, and takes its values.
    pub(super) fn push(&mut self, time: Timestamp, tags: &Tags, values: &mut Vec<Option<Value>>) {
        let text = |value: &Option<Value>| if let Some(Value::Str(text)) = value { text.len() } else { 0 };
        let bytes = row_bytes(values.len(), values.iter().map(text).sum());
        if !self.open.has_room(bytes) {
            self.close();
        }
        let set = self.open.set_of(&self.plan, tags);
        self.open.bytes += bytes;
        self.open.rows.push(time.nanos(), set, values.drain(..));
    }

    /// Adds raw rows: times and tags row by row, and the values of each message column by column.
    pub(super) fn append(&mut self, rows: &RawRows) {
        let has_text = self.plan.fields.iter().any(|(_, field_type)| *field_type == FieldType::Str);
        let mut first = 0;
        for row in 0..rows.len() {
            let bytes = row_bytes(self.plan.fields.len(), if has_text { rows.text_bytes(row) } else { 0 });
            if !self.open.has_room(bytes) {
                self.open.append_values(rows, std::mem::replace(&mut first, row)..row);
                self.close();
            }
            let (time, tags) = rows.head(row);
            let set = self.open.set_of(&self.plan, tags);
            self.open.bytes += bytes;
            self.open.rows.times.push(time.nanos());
            self.open.rows.tags.push(set);
        }
        self.open.append_values(rows, first..rows.len());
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
    /// True if it takes a row of this size.
    fn has_room(&self, bytes: usize) -> bool {
        let rows = self.rows.times.len();
        rows == 0 || rows < MESSAGE_ROWS_MAX && self.bytes + bytes <= REPLY_BYTES_MAX
    }

    /// Adds the values of the rows `range`, whose times were added last.
    fn append_values(&mut self, rows: &RawRows, range: Range<usize>) {
        let first = (self.rows.times.len() - range.len()) as u32;
        for (at, column) in rows.columns(range).enumerate() {
            if at == self.rows.columns.len() {
                self.rows.columns.push(v1::Values::default());
            }
            let v1::Values { f64, i64, u64, boolean, text, absent } = &mut self.rows.columns[at];
            match &column {
                Column::F64(values) => append(values, first, absent, f64, |value| *value),
                Column::I64(values) => append(values, first, absent, i64, |value| *value),
                Column::U64(values) => append(values, first, absent, u64, |value| *value),
                Column::Bool(values) => append(values, first, absent, boolean, |value| *value),
                Column::Str(values) => append(values, first, absent, text, |text| (**text).to_owned()),
            }
        }
    }

    /// Returns the number of a set of tags, which is added if it is new.
    fn set_of(&mut self, plan: &Plan, tags: &Tags) -> u32 {
        if let Some((_, set)) = self.last.filter(|(address, _)| *address == tags.address()) {
            return set;
        }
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
        let set = self.by_address.entry(tags.address()).or_insert_with(by_value).1;
        self.last = Some((tags.address(), set));
        set
    }
}

/// Appends values to the list of their type, and the numbers of rows without one to `absent`. The first row has the
/// number `first`.
fn append<T, U>(values: &Values<T>, first: u32, absent: &mut Vec<u32>, list: &mut Vec<U>, convert: impl Fn(&T) -> U) {
    if let Some(all) = values.as_dense() {
        return list.extend(all.iter().map(convert));
    }
    for (row, number) in (0..values.len()).zip(first..) {
        match values.get(row) {
            Some(value) => list.push(convert(value)),
            None => absent.push(number),
        }
    }
}

/// Returns an upper bound of the bytes that a row with these values and bytes of text adds to a message, without its
/// tags.
fn row_bytes(values: usize, text_bytes: usize) -> usize {
    (2 + values) * NUMBER_BYTES + text_bytes
}

#[cfg(test)]
mod tests {
    use meridian_query::{Merge, NeededRange, SeriesRows, execute};
    use meridian_types::{SeriesKey, TimeRange};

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

    /// Returns a series with gaps in all columns but the first.
    fn stored(host: usize, text_bytes: usize) -> SeriesRows {
        let rows = || 0..3_000 + 1_000 * host;
        let some = |every: usize| rows().map(move |row| (!row.is_multiple_of(every + host)).then_some(row));
        let columns = vec![
            Some(Column::I64(Values::dense(rows().map(|row| -(row as i64)).collect()))),
            Some(Column::F64(some(3).map(|row| Some(row? as f64 / 4.0)).collect())),
            (host > 0).then(|| Column::U64(some(5).map(|row| Some(u64::MAX - row? as u64)).collect())),
            Some(Column::Bool(some(2).map(|row| Some(row? % 3 == 0)).collect())),
            Some(Column::Str(some(7).map(|row| Some("é".repeat(row? % text_bytes).into())).collect())),
        ];
        let key = SeriesKey::from_tags(&mut [("host", &host.to_string())]).expect("valid");
        SeriesRows { key, times: rows().map(|row| row as i64).collect(), columns, known: Vec::new() }
    }

    #[test]
    fn columns_give_the_same_messages_as_rows() {
        let types = [FieldType::I64, FieldType::F64, FieldType::U64, FieldType::Bool, FieldType::Str];
        let fields = types.map(|field_type| (field_type.to_string(), field_type));
        let plan = Arc::new(Plan::builder("m", TimeRange::ALL).fields(fields).build().expect("valid"));
        for text_bytes in [2, 900] {
            let packed = |pack: fn(&mut Merge, &mut Messages)| {
                let run = |host| execute(&plan, [stored(host, text_bytes)].into_iter(), &NeededRange::of(&plan));
                let mut nodes = [0, 1, 2].map(|host| run(host).expect("small").by_columns(true));
                let (mut merge, mut messages) = (Merge::new(Arc::clone(&plan), 3), Messages::new(Arc::clone(&plan)));
                while !merge.done() {
                    for input in merge.wanted() {
                        match nodes[input].next() {
                            Some(batch) => merge.push(input, batch.bytes),
                            None => merge.finish_input(input),
                        }
                    }
                    pack(&mut merge, &mut messages);
                }
                messages.close();
                messages.take_full()
            };
            let by_rows = packed(|merge, messages| messages.extend(merge.take().expect("whole batches")));
            assert_eq!(by_rows.iter().map(|message| message.times.len()).sum::<usize>(), 12_000);
            assert!(by_rows == packed(|merge, messages| messages.append(&merge.take_raw().expect("whole batches"))));
        }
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
