//! Batches of rows on their way from a shard to the router, in the answer's order. Rows are never out of order, and
//! each batch can be read without the others.
//!
//! ```text
//! version:u8 raw:u8 keys:[bytes] groups:[str * group_by] rows:u32 (order:i64 number:u32 cell*)*
//! ```
//! Little-endian; `bytes` and `str` are `len:u32` and the bytes, `[…]` is `count:u32` and the items. `order` is the
//! time, or its bitwise complement when descending. If the plan groups by all tags but some, a group is a list of the
//! names and values of its tags, `[str]`. `number` is the index of the row's key if raw, else that of its
//! group. The plan decides how many cells a row has, and of which kind; their layouts are beside `Cell::put`.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_types::{SeriesKey, limits};

use crate::Plan;
use crate::cell::{Cell, ValueColumn};
use crate::wire::{DecodeError, Reader, put_bytes, put_len};

/// Limit on the rows of one batch.
pub const BATCH_ROWS_MAX: usize = 4_096;
/// Limit on the bytes of a batch with more than one row.
pub const BATCH_BYTES_MAX: usize = 1 << 20;
/// Limit on the bytes of one encoded row. A larger row fails the query.
pub const ROW_BYTES_MAX: usize = limits::MESSAGE_BYTES_MAX - BATCH_BYTES_MAX;

const _: () = assert!(BATCH_BYTES_MAX < ROW_BYTES_MAX, "a row alone, with what surrounds it, fits a message");

const VERSION: u8 = 1;

/// Values of the tags to group by, in the plan's order. A missing tag is the empty string. If the plan groups by all
/// tags but some: the name and the value of each tag that is there, in the order of the names.
pub(crate) type Group = Arc<[String]>;

/// Position of a row in the answer; smaller comes first.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct RowKey {
    pub(crate) group: Group,
    /// Time of the row, or label of the window, after [`Plan::flip`].
    pub(crate) order: i64,
    /// Key of the series for raw rows; empty for aggregates.
    pub(crate) key: Arc<SeriesKey>,
}

impl Ord for RowKey {
    fn cmp(&self, other: &Self) -> Ordering {
        // Most rows share the memory of their group with their neighbours.
        let groups =
            if Arc::ptr_eq(&self.group, &other.group) { Ordering::Equal } else { self.group.cmp(&other.group) };
        groups.then(self.order.cmp(&other.order)).then_with(|| self.key.cmp(&other.key))
    }
}

impl PartialOrd for RowKey {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Plan {
    /// Returns the group of a series.
    pub(crate) fn group_of(&self, key: &SeriesKey) -> Group {
        if !self.without {
            return self.group_by.iter().map(|tag| key.tag(tag).to_owned()).collect();
        }
        pairs_of(key, |tag| !self.group_by.iter().any(|left_out| left_out == tag))
    }
}

/// Returns names and values, in turn, of some tags of a series.
pub(crate) fn pairs_of(key: &SeriesKey, is_kept: impl Fn(&str) -> bool) -> Group {
    let tags = key.tags().filter(|(tag, _)| is_kept(tag));
    tags.flat_map(|(tag, value)| [tag.to_owned(), value.to_owned()]).collect()
}

/// A row with its position.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) place: RowKey,
    pub(crate) cells: Vec<Cell>,
}

impl Entry {
    /// Returns an upper bound on the bytes that the row takes in a batch.
    pub(crate) fn encoded_len(&self) -> usize {
        row_len(&self.place) + self.cells.iter().map(Cell::encoded_len).sum::<usize>()
    }

    /// Merges the same window of another shard into this one.
    pub(crate) fn merge(&mut self, other: Self, kinds: &[ValueColumn]) {
        for ((cell, more), kind) in self.cells.iter_mut().zip(other.cells).zip(kinds) {
            cell.merge(*kind, more);
        }
    }
}

/// Returns an upper bound on the bytes that a row takes besides its cells.
pub(crate) fn row_len(place: &RowKey) -> usize {
    let group: usize = place.group.iter().map(|value| 4 + value.len()).sum();
    12 + group + 4 + place.key.as_bytes().len()
}

/// Rows of one or more shards, in the answer's order.
#[derive(Clone, Debug)]
pub struct Batch {
    raw: bool,
    /// True if the plan groups by all tags but some.
    without: bool,
    entries: Vec<Entry>,
}

impl Batch {
    pub(crate) fn new((raw, without): (bool, bool), entries: Vec<Entry>) -> Self {
        Self { raw, without, entries }
    }

    /// Returns the number of rows, at most [`BATCH_ROWS_MAX`].
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// True if there are no rows.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub(crate) fn into_entries(self) -> Vec<Entry> {
        self.entries
    }

    pub(crate) fn first_place(&self) -> Option<&RowKey> {
        self.entries.first().map(|e| &e.place)
    }

    /// Encodes the batch for [`Batch::decode`]. Takes about 1 MiB at most, unless one row alone is larger, and always
    /// less than 16 MiB.
    pub fn encode(&self) -> Vec<u8> {
        let (mut keys, mut groups) = (Numbers::default(), Numbers::default());
        let mut rows = Vec::new();
        for entry in &self.entries {
            let place = &entry.place;
            rows.extend_from_slice(&place.order.to_le_bytes());
            let number = if self.raw { keys.number(&place.key) } else { groups.number(&place.group) };
            rows.extend_from_slice(&number.to_le_bytes());
            for cell in &entry.cells {
                cell.put(&mut rows, |key| keys.number(key));
            }
        }
        let mut out = vec![VERSION, self.raw.into()];
        put_len(&mut out, keys.list.len());
        keys.list.iter().for_each(|key| put_bytes(&mut out, key.as_bytes()));
        put_len(&mut out, groups.list.len());
        for group in &groups.list {
            if self.without {
                put_len(&mut out, group.len());
            }
            group.iter().for_each(|value| put_bytes(&mut out, value.as_bytes()));
        }
        put_len(&mut out, self.entries.len());
        out.extend_from_slice(&rows);
        out
    }

    /// Decodes what [`Batch::encode`] wrote for this plan. Any other bytes are an error, and so are rows out of order.
    pub fn decode(plan: &Plan, bytes: &[u8]) -> Result<Self, DecodeError> {
        const WHAT: &str = "a batch's table";
        let reader = &mut Reader::new(bytes, VERSION)?;
        let raw = reader.flag("a batch's kind")?;
        reader.check((raw == plan.is_raw()).then_some(()), "a batch's kind")?;
        let keys = reader.list(WHAT, bytes.len(), |r| {
            let key = r.bytes(WHAT)?;
            Ok(Arc::new(r.check(SeriesKey::from_bytes(key).ok(), WHAT)?))
        })?;
        // The groups of raw rows follow from their keys. A group may take no bytes, so the limit on rows bounds their
        // number.
        let groups: Vec<Group> = reader.list(WHAT, BATCH_ROWS_MAX, |r| {
            if !plan.without {
                return plan.group_by.iter().map(|_| Ok(r.str(WHAT)?.to_owned())).collect::<Result<_, DecodeError>>();
            }
            let group = r.list(WHAT, 2 * limits::TAGS_MAX, |r| Ok(r.str(WHAT)?.to_owned()))?;
            r.check(group.len().is_multiple_of(2).then(|| group.into()), WHAT)
        })?;
        let places: Vec<(Group, Arc<SeriesKey>)> = if raw {
            keys.iter().map(|key| (plan.group_of(key), Arc::clone(key))).collect()
        } else {
            let no_key = Arc::new(SeriesKey::default());
            groups.into_iter().map(|group| (group, Arc::clone(&no_key))).collect()
        };
        let kinds = plan.value_columns();
        let entries = reader.list("a batch's rows", BATCH_ROWS_MAX, |r| read_entry(&kinds, r, &places, &keys))?;
        let ordered = entries.is_sorted_by(|a, b| follows(raw, &a.place, &b.place));
        reader.check(ordered.then_some(()), "the order of a batch's rows")?;
        reader.end("a batch")?;
        Ok(Self { raw, without: plan.without, entries })
    }
}

/// True if a row at `next` may follow a row at `previous` in the answer of one shard.
pub(crate) fn follows(raw: bool, previous: &RowKey, next: &RowKey) -> bool {
    previous < next || raw && previous == next
}

fn read_entry(
    kinds: &[ValueColumn],
    reader: &mut Reader<'_>,
    places: &[(Group, Arc<SeriesKey>)],
    keys: &[Arc<SeriesKey>],
) -> Result<Entry, DecodeError> {
    let (order, number) = (reader.i64("a row")?, reader.u32("a row")? as usize);
    let (group, key) = reader.check(places.get(number), "a row's series or group")?;
    // Collecting into a `Result` would move the cells of a row as the vector grows.
    let mut cells = Vec::with_capacity(kinds.len());
    for kind in kinds {
        cells.push(Cell::take(*kind, reader, keys)?);
    }
    Ok(Entry { place: RowKey { group: Arc::clone(group), order, key: Arc::clone(key) }, cells })
}

/// Numbers shared values in the order of their first use. Equal values that do not share their memory get different
/// numbers.
struct Numbers<T: ?Sized> {
    by_address: BTreeMap<usize, u32>,
    list: Vec<Arc<T>>,
    last: (usize, u32),
}

impl<T: ?Sized> Numbers<T> {
    fn number(&mut self, thing: &Arc<T>) -> u32 {
        let address = Arc::as_ptr(thing).addr();
        if self.last.0 != address {
            let number = *self.by_address.entry(address).or_insert_with(|| {
                self.list.push(Arc::clone(thing));
                self.list.len() as u32 - 1
            });
            self.last = (address, number);
        }
        self.last.1
    }
}

impl<T: ?Sized> Default for Numbers<T> {
    fn default() -> Self {
        // No value lies at address 0.
        Self { by_address: BTreeMap::new(), list: Vec::new(), last: (0, 0) }
    }
}
