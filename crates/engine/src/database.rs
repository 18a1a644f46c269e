//! A database in one shard: its measurements, their columns, and the numbers of their series.

use std::collections::BTreeMap;

use meridian_frame::{Field, measurement_check};
use meridian_query::Matcher;
use meridian_types::{FieldType, Map, MapHasher, SeriesKey, SeriesNumber, Thinning, Timestamp};
use roaring::RoaringBitmap;
use smol_str::SmolStr;

use crate::Stats;
use crate::field_column::FieldColumn;
use crate::identity::MeasurementIdentity;
use crate::index::eviction::NewestRows;
use crate::index::hot::HotIndex;
use crate::index::series_list::SeriesList;
use crate::layouts::{Layout, Layouts};
use crate::manifest::DatabaseState;
use crate::memtable::SharedBuffers;
use crate::memtable::time_lists::TimeListIndex;
use crate::tags::SeriesCounts;

#[derive(Debug, Default)]
pub(crate) struct Database {
    pub(crate) measurements: Measurements,
    /// Series that were written to since the last flush began.
    pub(crate) memtable_series: Vec<SeriesNumber>,
    pub(crate) buffers: SharedBuffers,
    pub(crate) time_index: TimeListIndex,
    /// Counts only what is in the memtable, without the bytes of `buffers`.
    pub(crate) stats: Stats,
    /// Rows before this time are expired.
    pub(crate) cutoff: Option<Timestamp>,
    pub(crate) thinning: Thinning,
    pub(crate) active: crate::active::ActiveSeries,
    pub(crate) newest_rows: NewestRows,
}

impl Database {
    /// Takes series whose rows were removed off the list for the next flush.
    pub(crate) fn unlist_gone(&mut self, gone: &RoaringBitmap) {
        self.memtable_series.retain(|number| !gone.contains(number.0));
        if self.memtable_series.is_empty() {
            self.take_buffers();
        }
    }

    /// Takes the buffers out. No series may have rows in them any longer.
    pub(crate) fn take_buffers(&mut self) -> SharedBuffers {
        self.time_index = TimeListIndex::default();
        std::mem::take(&mut self.buffers)
    }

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
        let cutoff = self.cutoff.map(Timestamp::nanos);
        DatabaseState { cutoff, measurements: measurements.collect(), thinning: self.thinning.clone() }
    }
}

/// The measurements of a database. Each keeps its index, so that a write looks its name up only once.
#[derive(Debug, Default)]
pub(crate) struct Measurements {
    all: Vec<Measurement>,
    by_name: BTreeMap<SmolStr, usize>,
    /// Measurements that have had a series, by the number in their identity.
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

    pub(crate) fn by_number_mut(&mut self, number: SeriesNumber) -> Option<&mut Measurement> {
        self.index_of_number(number).map(|index| &mut self.all[index])
    }

    pub(crate) fn hot_indexes_mut(&mut self) -> impl Iterator<Item = &mut HotIndex> {
        self.all.iter_mut().filter_map(|measurement| measurement.hot.as_mut())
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
    pub(crate) fn index_or_add(&mut self, name: &str) -> usize {
        let index = *self.by_name.entry(name.into()).or_insert(self.all.len());
        if index == self.all.len() {
            self.all.push(Measurement::default());
            self.summaries.push(MeasurementSummary { layout: Layout::default(), check: measurement_check(name) });
        }
        index
    }

    /// Removes a measurement. Its index is not given again.
    pub(crate) fn remove(&mut self, name: &str) -> Option<Measurement> {
        let index = self.by_name.remove(name)?;
        let gone = std::mem::take(&mut self.all[index]);
        if let Some(number) = gone.number() {
            self.by_number.remove(&number);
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

    /// Returns the index in memory and the counts of a measurement. The first call gives it its identity.
    pub(crate) fn series_mut(
        &mut self,
        index: usize,
        hasher: MapHasher,
        identity: impl FnOnce() -> MeasurementIdentity,
    ) -> (&mut HotIndex, &mut SeriesCounts) {
        let Measurement { hot, counts, .. } = &mut self.all[index];
        let hot = hot.get_or_insert_with(|| {
            let identity = identity();
            self.by_number.insert(identity.number, index as u32); // no more measurements than series numbers
            HotIndex::new(identity, hasher)
        });
        (hot, counts)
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

#[derive(Debug, Default)]
pub(crate) struct Measurement {
    /// By field name.
    columns: BTreeMap<SmolStr, FieldColumn>,
    /// Types of the columns, by column number.
    types: Vec<FieldType>,
    /// `None` until the measurement has had a series.
    pub(crate) hot: Option<HotIndex>,
    /// Counts hot and cold series.
    pub(crate) counts: SeriesCounts,
}

impl Measurement {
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

    /// Returns the types of the columns, by column number.
    pub(crate) fn types(&self) -> &[FieldType] {
        &self.types
    }

    /// Returns the number of the measurement, once it has had a series.
    pub(crate) fn number(&self) -> Option<SeriesNumber> {
        self.hot.as_ref().map(|hot| hot.identity.number)
    }

    pub(crate) fn has_cold_series(&self) -> bool {
        self.hot.as_ref().is_some_and(|hot| hot.len() < self.counts.series as usize)
    }

    pub(crate) fn find_hot(&self, key: &SeriesKey, list: &SeriesList) -> Option<SeriesNumber> {
        self.hot.as_ref()?.find(key, list)
    }

    /// Returns the hot series that fulfil all matchers, by number.
    pub(crate) fn hot_matching(&self, matchers: &[Matcher], list: &SeriesList) -> Vec<SeriesNumber> {
        self.hot.as_ref().map(|hot| hot.postings.matching(matchers, &list.tag_values())).unwrap_or_default()
    }
}
