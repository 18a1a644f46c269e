//! The schema of a database: its measurements, their columns, and the numbers of their series.
//!
//! Holds no rows. Never shows the order of its hash table: series are always listed by number or by key.

use std::collections::BTreeMap;
use std::sync::Arc;

use hashbrown::HashTable;
use meridian_frame::Field;
use meridian_types::{DatabaseId, FieldType, MapHasher, SeriesKey, SeriesNumber, Timestamp};

use crate::Stats;
use crate::field_column::FieldColumn;
use crate::identity::{MeasurementIdentity, SeriesIdentity};
use crate::manifest::DatabaseState;
use crate::postings::{Postings, ShortHash};
use crate::series::{Series, identity, tag_values};

#[derive(Debug, Default)]
pub(crate) struct Database {
    pub(crate) measurements: BTreeMap<Box<str>, Measurement>,
    /// Counts only what is in the memtable.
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
            (name.to_string(), columns.into_iter().map(|(_, column)| column).collect())
        });
        DatabaseState { cutoff: self.cutoff.map(Timestamp::nanos), measurements: measurements.collect() }
    }
}

#[derive(Debug)]
pub(crate) struct Measurement {
    /// By field name.
    columns: BTreeMap<Box<str>, FieldColumn>,
    /// Types of the columns, by column number.
    types: Vec<FieldType>,
    hasher: MapHasher,
    /// Series numbers by the hash of the series key. The keys themselves are in the series.
    numbers: HashTable<(ShortHash, SeriesNumber)>,
    postings: Postings,
    /// `None` until the measurement has a series.
    identity: Option<Arc<MeasurementIdentity>>,
}

impl Measurement {
    pub(crate) fn new(hasher: MapHasher) -> Self {
        Self {
            columns: BTreeMap::new(),
            types: Vec::new(),
            hasher,
            numbers: HashTable::new(),
            postings: Postings::new(hasher),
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

    /// Gives a column to each new field. Also gives a new column to a field of integers that has become one of floats.
    pub(crate) fn register(&mut self, fields: &[Field]) {
        for field in fields {
            let (known, field_type) = (self.column(&field.name), field.field_type());
            let becomes_float = |column: FieldColumn| column.field_type.is_whole() && field_type == FieldType::F64;
            if known.is_none_or(becomes_float) {
                let added = self.add_column(&field.name, field_type);
                assert!(added, "`write` has checked the types");
            }
        }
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

    /// Returns the fields in order of their column numbers. Fields without a column are left out.
    pub(crate) fn columns_of<'f>(&self, fields: &'f [Field]) -> Vec<(u16, &'f Field)> {
        let listed = fields.iter().filter_map(|field| Some((self.column(&field.name)?.number, field)));
        let mut listed: Vec<_> = listed.collect();
        listed.sort_unstable_by_key(|(number, _)| *number);
        listed
    }

    /// Returns the number of the series with this key, or else the hash with which it can be added. `series` are all of
    /// the engine.
    pub(crate) fn find(&self, key: &SeriesKey, series: &[Option<Arc<Series>>]) -> Result<SeriesNumber, ShortHash> {
        let hash = ShortHash::of(self.hasher, key);
        let is_it = |(of, number): &(ShortHash, SeriesNumber)| *of == hash && identity(series, *number).has_key(key);
        self.numbers.find(hash.whole(), is_it).map(|(_, number)| *number).ok_or(hash)
    }

    /// Adds the series that comes behind all `series` of the engine, and counts it. Returns its identity. Database and
    /// name are those of this measurement.
    pub(crate) fn insert(
        &mut self,
        (database, name): (DatabaseId, &str),
        (key, hash): (&SeriesKey, ShortHash),
        series: &[Option<Arc<Series>>],
        stats: &mut Stats,
    ) -> SeriesIdentity {
        let number = SeriesNumber(series.len() as u32); // callers have checked that there is room
        self.numbers.insert_unique(hash.whole(), (hash, number), |(of, _)| of.whole());
        let new = || MeasurementIdentity { database, name: name.into(), number, dictionary: Default::default() };
        let measurement = Arc::clone(self.identity.get_or_insert_with(|| Arc::new(new())));
        let (packed_key, bytes) = self.postings.insert((number, key), &measurement.dictionary, &tag_values(series));
        stats.add_series(packed_key.len() + bytes);
        SeriesIdentity { number, packed_key, measurement }
    }

    /// Adds a column as a manifest lists it. Returns false if `number` is not the next column number.
    pub(crate) fn restore_column(&mut self, number: u16, name: &str, field_type: FieldType) -> bool {
        usize::from(number) == self.types.len() && self.add_column(name, field_type)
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
