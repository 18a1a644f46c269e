//! Applies the commands that decide the types of fields.

use meridian_types::{DatabaseId, FieldType, name_is_valid};

use crate::catalogue::Catalogue;
use crate::fields::{FieldRecord, FieldRefused};
use crate::reply::{Refused, Reply};
use crate::sections::Section;

impl Catalogue {
    pub(crate) fn register_fields(
        &mut self,
        database: DatabaseId,
        fields: &[(String, String, FieldType)],
    ) -> Result<Reply, Refused> {
        if !self.databases.contains_key(&database) {
            return Err(Refused::NoDatabaseId(database));
        }
        if let Some((measurement, field, _)) = fields.iter().find(|(m, f, _)| !name_is_valid(m) || !name_is_valid(f)) {
            return Err(Refused::FieldName { measurement: measurement.clone(), field: field.clone() });
        }
        fields.iter().try_for_each(|(measurement, ..)| self.check_not_dropping(database, measurement))?;
        let (mut conflicts, mut over_limit) = (Vec::new(), Vec::new());
        let first = self.counters.next_field;
        for (measurement, field, field_type) in fields {
            let seq = self.counters.next_field;
            let (measurement, field) = (measurement.clone(), field.clone());
            match self.fields.register(FieldRecord { seq, database, measurement, field, field_type: *field_type }) {
                Ok(new) => self.counters.next_field += u64::from(new),
                Err(FieldRefused::Conflict(conflict)) => conflicts.push(conflict),
                Err(FieldRefused::OverLimit(over)) => over_limit.push(over),
            }
        }
        if first < self.counters.next_field {
            self.counters.fields = self.fields.len() as u64;
            self.change((first..self.counters.next_field).map(Section::Field));
        }
        Ok(Reply::Fields { conflicts, over_limit })
    }

    /// Turns integer fields into float fields: all of them, or none.
    pub(super) fn make_floats(&mut self, database: DatabaseId, fields: &[(String, String)]) -> Result<(), Refused> {
        for (measurement, field) in fields {
            let (measurement, field) = (measurement.clone(), field.clone());
            match self.field_type(database, &measurement, &field) {
                None => return Err(Refused::NoField { measurement, field }),
                Some(stored) if stored != FieldType::F64 && !stored.is_whole() => {
                    return Err(Refused::NoNumber { measurement, field, stored });
                }
                Some(_) => {}
            }
        }
        for (measurement, field) in fields {
            if self.field_type(database, measurement, field) != Some(FieldType::F64) {
                self.change_field_type(database, measurement.clone(), field.clone(), FieldType::F64);
            }
        }
        Ok(())
    }

    pub(crate) fn change_field_type(
        &mut self,
        database: DatabaseId,
        measurement: String,
        field: String,
        field_type: FieldType,
    ) {
        let seq = self.counters.next_field;
        self.counters.next_field += 1;
        let before = self.fields.replace(FieldRecord { seq, database, measurement, field, field_type });
        self.change(before.into_iter().chain([seq]).map(Section::Field));
    }
}
