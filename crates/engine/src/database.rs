//! A database in one shard: its measurements, their columns, and the numbers of their series.
//!
//! Never shows the order of its hash table: series are always listed by number or by key.

use std::collections::BTreeMap;
use std::sync::Arc;

use hashbrown::HashTable;
use meridian_frame::{Field, measurement_check};
use meridian_types::{DatabaseId, FieldType, Map, MapHasher, SeriesKey, SeriesNumber, Timestamp};
use smol_str::SmolStr;

use crate::Stats;
use crate::field_column::FieldColumn;
use crate::identity::MeasurementIdentity;
use crate::index::postings::{Postings, ShortHash};
use crate::index::series_list::SeriesList;
use crate::layouts::{Layout, Layouts};
use crate::manifest::DatabaseState;
use crate::memtable::row_buffer::RowBuffer;

#[derive(Debug, Default)]
pub(crate) struct Database {
    pub(crate) measurements: Measurements,
    /// Series that were written to since the last flush began.
    pub(crate) memtable_series: Vec<SeriesNumber>,
    /// The rows of those that have only a few.
    pub(crate) buffer: RowBuffer,
    /// Counts only what is in the memtable, without the bytes of `buffer`.
    pub(crate) stats: Stats,
    /// Rows before this time are expired.
    pub(crate) cutoff: Option<Timestamp>,
}

impl Database {
    /// Returns the part that the manifest stores.
    pub(crate) fn state(&self) -> DatabaseState {
        let measurements = self.measurements.iter().map(|(name, measurement)| {
            let of_field = |(field, column): (&str, FieldColumn)| {
                column.columns().map(|(number, kind)| (number, (field.to_owned(), kind))).collect::<Vec<_>>()
            };
            let mut columns: Vec<(u16, (String, FieldType))> = measurement.columns().flat_map(of_field).collect();
            columns.sort_unstable_by_key(|(number, _)| *number);
            (name.to_owned(), columns.into_iter().map(|(_, column)| column).collect())
        });
        DatabaseState { cutoff: self.cutoff.map(Timestamp::nanos), measurements: measurements.collect() }
    }
}

/// The measurements of a database. Each keeps its index, so that a write looks its name up only once.
#[derive(Debug, Default)]
pub(crate) struct Measurements {
    all: Vec<Measurement>,
    by_name: BTreeMap<SmolStr, usize>,
    /// Measurements that have a series, by the number in their identity.
    by_number: Map<SeriesNumber, u32>,
    /// One for each of `all`.
    summaries: Vec<MeasurementSummary>,
    layouts: Layouts,
}

/// The properties of a measurement that a shared table needs for each series. They are kept apart, because reading
/// thousands of measurements would miss the cache for each.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MeasurementSummary {
    pub(crate) layout: Layout,
    /// [`measurement_check`] of its name.
    pub(crate) check: u32,
}

impl Measurements {
    pub(crate) fn index_of(&self, name: &str) -> Option<usize> {
        self.by_name.get(name).copied()
    }

    pub(crate) fn index_of_number(&self, number: SeriesNumber) -> Option<usize> {
        self.by_number.get(&number).map(|index| *index as usize)
    }

    pub(crate) fn summary(&self, index: usize) -> MeasurementSummary {
        self.summaries[index]
    }

    pub(crate) fn at(&self, index: usize) -> &Measurement {
        &self.all[index]
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Measurement> {
        Some(self.at(self.index_of(name)?))
    }

    /// Returns the index of a measurement, which is made if there is none of this name.
    pub(crate) fn index_or_add(&mut self, name: &str, hasher: MapHasher) -> usize {
        let index = *self.by_name.entry(name.into()).or_insert(self.all.len());
        if index == self.all.len() {
            self.all.push(Measurement::new(hasher));
            self.summaries.push(MeasurementSummary { layout: Layout::default(), check: measurement_check(name) });
        }
        index
    }

    /// Removes a measurement. Its index is not given again.
    pub(crate) fn remove(&mut self, name: &str, hasher: MapHasher) -> Option<Measurement> {
        let index = self.by_name.remove(name)?;
        let gone = std::mem::replace(&mut self.all[index], Measurement::new(hasher));
        if let Some(identity) = &gone.identity {
            self.by_number.remove(&identity.number);
        }
        Some(gone)
    }

    /// Gives a column of a measurement to each new field. Also gives a new column to a field of integers that has
    /// become one of floats.
    pub(crate) fn register(&mut self, index: usize, fields: &[Field]) {
        for field in fields {
            let (known, field_type) = (self.all[index].column(&field.name), field.field_type());
            let becomes_float = |column: FieldColumn| column.field_type.is_whole() && field_type == FieldType::F64;
            if known.is_none_or(becomes_float) {
                let added = self.add_column(index, &field.name, field_type);
                assert!(added, "`write` has checked the types");
            }
        }
    }

    /// Adds a column as a manifest lists it. Returns false if `number` is not the next column number.
    pub(crate) fn restore_column(&mut self, index: usize, number: u16, name: &str, field_type: FieldType) -> bool {
        usize::from(number) == self.all[index].types.len() && self.add_column(index, name, field_type)
    }

    fn add_column(&mut self, index: usize, name: &str, field_type: FieldType) -> bool {
        let layout = &mut self.summaries[index].layout;
        *layout = self.layouts.extended(*layout, name, field_type);
        self.all[index].add_column(name, field_type)
    }

    /// Adds a series behind all `series` of the engine, and counts it. Returns its number. Database and name are those
    /// of the measurement at `index`.
    pub(crate) fn insert(
        &mut self,
        (index, database, name): (usize, DatabaseId, &str),
        (key, hash): (&SeriesKey, ShortHash),
        series: &mut SeriesList,
        stats: &mut Stats,
    ) -> SeriesNumber {
        let Measurement { numbers, postings, identity, tag_bytes, .. } = &mut self.all[index];
        let number = series.next_number();
        numbers.insert_unique(hash.whole(), (hash, number), |(of, _)| of.whole());
        let measurement = identity.get_or_insert_with(|| {
            self.by_number.insert(number, index as u32); // measurements come with series, which have such numbers
            Arc::new(MeasurementIdentity { database, name: name.into(), number, dictionary: Default::default() })
        });
        let (packed_key, bytes) = postings.insert((number, key), &measurement.dictionary, &series.tag_values());
        stats.add_series(packed_key.len() + bytes);
        *tag_bytes += packed_key.len() + bytes;
        series.push(measurement, key, &packed_key);
        number
    }

    /// Returns all measurements with their names, in order of these.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &Measurement)> {
        self.by_name.iter().map(|(name, index)| (name.as_str(), self.at(*index)))
    }

    /// Returns all measurements, in order of their names.
    pub(crate) fn values(&self) -> impl Iterator<Item = &Measurement> {
        self.iter().map(|(_, measurement)| measurement)
    }
}

#[derive(Debug)]
pub(crate) struct Measurement {
    /// By field name.
    columns: BTreeMap<SmolStr, FieldColumn>,
    /// Types of the columns, by column number.
    types: Vec<FieldType>,
    hasher: MapHasher,
    /// Series numbers by the hash of the series key. The keys themselves are in the list of series.
    numbers: HashTable<(ShortHash, SeriesNumber)>,
    postings: Postings,
    /// Memory that the tags of its series take, in their keys and in the index.
    pub(crate) tag_bytes: usize,
    /// `None` until the measurement has a series.
    identity: Option<Arc<MeasurementIdentity>>,
}

impl Measurement {
    fn new(hasher: MapHasher) -> Self {
        Self {
            columns: BTreeMap::new(),
            types: Vec::new(),
            hasher,
            numbers: HashTable::new(),
            postings: Postings::new(hasher),
            tag_bytes: 0,
            identity: None,
        }
    }

    pub(crate) fn column(&self, field: &str) -> Option<FieldColumn> {
        self.columns.get(field).copied()
    }

    /// Returns all fields and their columns, in order of field names.
    pub(crate) fn columns(&self) -> impl ExactSizeIterator<Item = (&str, FieldColumn)> {
        self.columns.iter().map(|(name, column)| (&**name, *column))
    }

    /// Gives the next column to a field. Returns false if the field already has a column of a type that cannot change
    /// to this one.
    fn add_column(&mut self, name: &str, field_type: FieldType) -> bool {
        let integers = self.column(name).map(|integers| (integers.number, integers.field_type));
        let number = self.types.len() as u16; // at most two for each of FIELDS_MAX fields
        self.types.push(field_type);
        self.columns.insert(name.into(), FieldColumn { integers, ..FieldColumn::new(number, field_type) });
        integers.is_none_or(|(_, integers)| integers.is_whole() && field_type == FieldType::F64)
    }

    /// Returns the column of each of `fields`, which are sorted by name. Mostly they are all fields of the measurement,
    /// so the next column is tried before any lookup.
    pub(crate) fn columns_of(&self, fields: &[Field]) -> impl Iterator<Item = Option<FieldColumn>> {
        let mut in_order = self.columns.iter();
        fields.iter().map(move |field| match in_order.next() {
            Some((name, column)) if *name == field.name => Some(*column),
            _ => self.column(&field.name),
        })
    }

    /// Returns the number of the series with this key, or else the hash with which it can be added. `series` are all of
    /// the engine.
    pub(crate) fn find(&self, key: &SeriesKey, series: &SeriesList) -> Result<SeriesNumber, ShortHash> {
        let hash = ShortHash::of(self.hasher, key);
        let is_it = |(of, number): &(ShortHash, SeriesNumber)| *of == hash && series.identity(*number).has_key(key);
        self.numbers.find(hash.whole(), is_it).map(|(_, number)| *number).ok_or(hash)
    }

    /// Returns the types of the columns, by column number.
    pub(crate) fn types(&self) -> &[FieldType] {
        &self.types
    }

    /// Returns the index of all series by their tags.
    pub(crate) fn postings(&self) -> &Postings {
        &self.postings
    }

    /// Returns the identity of the measurement, once there is a series.
    pub(crate) fn identity(&self) -> Option<&Arc<MeasurementIdentity>> {
        self.identity.as_ref()
    }
}
