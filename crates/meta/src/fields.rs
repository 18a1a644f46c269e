//! Types of all fields, and the log of these decisions, from which watchers learn them in order.
//!
//! A type is decided once per (database, measurement, field) and kept until the measurement is dropped. The only
//! change allowed is from an integer field to a float field.

use std::collections::BTreeMap;

use meridian_types::limits::FIELDS_MAX;
use meridian_types::{DatabaseId, FieldType};
use serde::{Deserialize, Serialize};

use crate::codec::DecodeError;
use crate::reply::{FieldConflict, FieldOverLimit};

/// Field types of one database: measurement -> field -> type.
pub type FieldTypes = BTreeMap<String, BTreeMap<String, FieldType>>;

/// One decision about the type of a field.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FieldRecord {
    /// Number of the decision, counted from 0 and never reused.
    pub seq: u64,
    /// Database of the field.
    pub database: DatabaseId,
    /// Measurement of the field.
    pub measurement: String,
    /// Name of the field.
    pub field: String,
    /// Type of the field. A later record may turn an integer field into a float field, and then replaces this one.
    pub field_type: FieldType,
}

/// Reason why a field was not registered.
pub(crate) enum FieldRefused {
    Conflict(FieldConflict),
    OverLimit(FieldOverLimit),
}

/// Field records in the order of their numbers, and the types by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields {
    log: Vec<FieldRecord>,
    types: BTreeMap<DatabaseId, FieldTypes>,
}

impl Fields {
    /// Returns all records of live databases.
    pub(crate) fn log(&self) -> &[FieldRecord] {
        &self.log
    }

    /// Returns the records numbered `seq` and above.
    pub(crate) fn since(&self, seq: u64) -> &[FieldRecord] {
        &self.log[self.log.partition_point(|r| r.seq < seq)..]
    }

    pub(crate) fn get(&self, seq: u64) -> Option<&FieldRecord> {
        self.since(seq).first().filter(|r| r.seq == seq)
    }

    pub(crate) fn types(&self, database: DatabaseId) -> Option<&FieldTypes> {
        self.types.get(&database)
    }

    /// Registers the field of `record`, unless it is registered already. Returns true if it is new.
    pub(crate) fn register(&mut self, record: FieldRecord) -> Result<bool, FieldRefused> {
        assert!(self.log.last().is_none_or(|r| r.seq < record.seq), "field record {} is out of order", record.seq);
        let FieldRecord { measurement, field, field_type, .. } = &record;
        let types = self.types.entry(record.database).or_default();
        let known = types.get(measurement);
        if let Some(stored) = known.and_then(|fields| fields.get(field)) {
            if stored == field_type {
                return Ok(false);
            }
            let (measurement, field) = (measurement.clone(), field.clone());
            let conflict = FieldConflict { measurement, field, stored: *stored, given: *field_type };
            return Err(FieldRefused::Conflict(conflict));
        }
        if known.is_some_and(|fields| fields.len() >= FIELDS_MAX) {
            let over = FieldOverLimit { measurement: record.measurement, field: record.field };
            return Err(FieldRefused::OverLimit(over));
        }
        types.entry(measurement.clone()).or_default().insert(field.clone(), *field_type);
        self.log.push(record);
        Ok(true)
    }

    /// Changes the type of a registered field. Returns the number of the record that this one replaces.
    pub(crate) fn replace(&mut self, record: FieldRecord) -> Option<u64> {
        let FieldRecord { database, measurement, field, field_type, .. } = &record;
        let stored = self.types.get_mut(database)?.get_mut(measurement)?.get_mut(field)?;
        *stored = *field_type;
        let is_it = |r: &FieldRecord| (r.database, &r.measurement, &r.field) == (*database, measurement, field);
        let before = self.log.iter().position(is_it).map(|at| self.log.remove(at).seq);
        self.log.push(record);
        before
    }

    /// Removes a database, and returns the numbers of its records.
    pub(crate) fn forget(&mut self, database: DatabaseId) -> Vec<u64> {
        self.types.remove(&database);
        self.log.extract_if(.., |r| r.database == database).map(|r| r.seq).collect()
    }

    /// Removes a measurement, and returns the numbers of its records.
    pub(crate) fn forget_measurement(&mut self, database: DatabaseId, measurement: &str) -> Vec<u64> {
        if self.types.get_mut(&database).and_then(|types| types.remove(measurement)).is_none() {
            return Vec::new();
        }
        self.log.extract_if(.., |r| r.database == database && r.measurement == measurement).map(|r| r.seq).collect()
    }

    /// Loads stored records, in the order of their numbers.
    pub(crate) fn from_records(records: impl Iterator<Item = FieldRecord>) -> Result<Self, DecodeError> {
        let mut fields = Self::default();
        for record in records {
            if fields.log.last().is_some_and(|r| r.seq >= record.seq) {
                return Err(DecodeError::Inconsistent("field records are out of order"));
            }
            if !matches!(fields.register(record), Ok(true)) {
                return Err(DecodeError::Inconsistent("a field is decided twice, or its measurement has too many"));
            }
        }
        Ok(fields)
    }
}
