//! Types of all fields, and the log of these decisions, from which watchers learn them in order.
//!
//! A type is decided once per (database, measurement, field) and kept until the measurement is dropped. The only
//! change allowed is from an integer field to a float field.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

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

/// An ordered map whose clones share memory. A change copies a chunk of 32 entries.
type PersistentMap<K, V> = immutable_chunkmap::map::Map<K, V, 32>;

/// Records of one measurement, sorted by field.
type MeasurementRecords = Arc<Vec<Arc<FieldRecord>>>;

/// Field records by number and by name. Each version of the catalogue is a clone, so a clone copies no record.
#[derive(Clone, Debug, Default)]
pub(crate) struct Fields {
    by_seq: PersistentMap<u64, Arc<FieldRecord>>,
    by_name: BTreeMap<DatabaseId, PersistentMap<Arc<str>, MeasurementRecords>>,
    /// Made when it is first asked for, and dropped by a change.
    plain: OnceLock<Arc<PlainFields>>,
}

/// A copy in standard collections, for callers that take all fields at once, such as a restore.
#[derive(Debug, Default)]
pub(crate) struct PlainFields {
    pub(crate) log: Vec<FieldRecord>,
    pub(crate) types: BTreeMap<DatabaseId, FieldTypes>,
}

impl Fields {
    pub(crate) fn len(&self) -> usize {
        self.by_seq.len()
    }

    /// Returns the records numbered `seq` and above.
    pub(crate) fn since(&self, seq: u64) -> impl Iterator<Item = &FieldRecord> {
        self.by_seq.range(seq..).map(|(_, record)| &**record)
    }

    pub(crate) fn get(&self, seq: u64) -> Option<&FieldRecord> {
        self.by_seq.get(&seq).map(Arc::as_ref)
    }

    pub(crate) fn find(&self, database: DatabaseId, measurement: &str, field: &str) -> Option<&FieldRecord> {
        let records = self.of_measurement(database, measurement);
        records.binary_search_by_key(&field, |record| &record.field).ok().map(|at| &*records[at])
    }

    fn of_measurement(&self, database: DatabaseId, measurement: &str) -> &[Arc<FieldRecord>] {
        self.by_name.get(&database).and_then(|all| all.get(measurement)).map_or(&[], |records| records)
    }

    pub(crate) fn plain(&self) -> &PlainFields {
        self.plain.get_or_init(|| {
            let mut plain = PlainFields::default();
            for record in self.since(0) {
                let fields = plain.types.entry(record.database).or_default().entry(record.measurement.clone());
                fields.or_default().insert(record.field.clone(), record.field_type);
                plain.log.push(record.clone());
            }
            Arc::new(plain)
        })
    }

    /// Registers the field of `record`, unless it is registered already. Returns true if it is new.
    pub(crate) fn register(&mut self, record: FieldRecord) -> Result<bool, FieldRefused> {
        assert!(self.since(record.seq).next().is_none(), "field record {} is out of order", record.seq);
        if let Some(known) = self.find(record.database, &record.measurement, &record.field) {
            if known.field_type == record.field_type {
                return Ok(false);
            }
            let FieldRecord { measurement, field, field_type: given, .. } = record;
            return Err(FieldRefused::Conflict(FieldConflict { measurement, field, stored: known.field_type, given }));
        }
        if self.of_measurement(record.database, &record.measurement).len() >= FIELDS_MAX {
            let over = FieldOverLimit { measurement: record.measurement, field: record.field };
            return Err(FieldRefused::OverLimit(over));
        }
        self.insert(Arc::new(record));
        Ok(true)
    }

    /// Changes the type of a registered field. Returns the number of the record that this one replaces.
    pub(crate) fn replace(&mut self, record: FieldRecord) -> Option<u64> {
        let before = self.find(record.database, &record.measurement, &record.field)?.seq;
        self.by_seq.remove_cow(&before);
        self.insert(Arc::new(record));
        Some(before)
    }

    fn insert(&mut self, record: Arc<FieldRecord>) {
        self.plain.take();
        self.by_seq.insert_cow(record.seq, Arc::clone(&record));
        let measurements = self.by_name.entry(record.database).or_default();
        let records = Arc::make_mut(measurements.get_or_default_cow(record.measurement.as_str().into()));
        match records.binary_search_by_key(&&record.field, |other| &other.field) {
            Ok(at) => records[at] = record,
            Err(at) => records.insert(at, record),
        }
    }

    /// Removes a database, and returns the numbers of its records.
    pub(crate) fn forget(&mut self, database: DatabaseId) -> Vec<u64> {
        let measurements = self.by_name.remove(&database).unwrap_or_default();
        measurements.into_iter().flat_map(|(_, records)| self.remove_numbers(records)).collect()
    }

    /// Removes a measurement, and returns the numbers of its records.
    pub(crate) fn forget_measurement(&mut self, database: DatabaseId, measurement: &str) -> Vec<u64> {
        let records = self.by_name.get_mut(&database).and_then(|all| all.remove_cow(&Arc::<str>::from(measurement)));
        self.remove_numbers(&records.unwrap_or_default())
    }

    fn remove_numbers(&mut self, records: &[Arc<FieldRecord>]) -> Vec<u64> {
        self.plain.take();
        records.iter().filter_map(|record| self.by_seq.remove_cow(&record.seq)).map(|record| record.seq).collect()
    }

    /// Loads stored records, in the order of their numbers.
    pub(crate) fn from_records(records: impl Iterator<Item = FieldRecord>) -> Result<Self, DecodeError> {
        let mut fields = Self::default();
        for record in records {
            if fields.since(record.seq).next().is_some() {
                return Err(DecodeError::Inconsistent("field records are out of order"));
            }
            if !matches!(fields.register(record), Ok(true)) {
                return Err(DecodeError::Inconsistent("a field is decided twice, or its measurement has too many"));
            }
        }
        Ok(fields)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(seq: u64) -> FieldRecord {
        let measurement = format!("m{seq}");
        FieldRecord { seq, database: DatabaseId(1), measurement, field: "v".into(), field_type: FieldType::F64 }
    }

    #[test]
    fn a_change_copies_few_records_and_leaves_earlier_versions_alone() {
        let before = Fields::from_records((0..5_000).map(record)).expect("in order");
        assert_eq!(before.plain().log.len(), 5_000);
        let mut after = before.clone();
        assert!(matches!(after.register(record(5_000)), Ok(true)));
        // Each record is held once by its number and once by its name.
        let copied = before.by_seq.into_iter().filter(|(_, record)| Arc::strong_count(record) > 2).count();
        assert!(copied < 200, "{copied}");
        assert_eq!(after.plain().log.len(), 5_001);
        for seq in 100..4_900 {
            assert_eq!(after.forget_measurement(DatabaseId(1), &record(seq).measurement), [seq]);
        }
        assert!(after.since(50).map(|record| record.seq).eq((50..100).chain(4_900..=5_000)));
        assert_eq!([before.since(0).count(), after.len(), after.plain().log.len()], [5_000, 201, 201]);
    }
}
