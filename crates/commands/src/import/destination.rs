//! Predicts which rows a database rejects, for their times or the types of their fields.

use std::ops::RangeInclusive;

use meridian_client::PackedRow;
use meridian_proto::v1;
use meridian_tabular::{ColumnMapping, ColumnRole, ImportOptions, TableSchema};
use meridian_types::limits::FUTURE_DEFAULT_NANOS;
use meridian_types::{FieldType, Policies, Timestamp};

/// The times that are assumed for a database of which nothing is known.
pub(super) const ALL_TIMES: RangeInclusive<i64> = i64::MIN..=i64::MAX;

/// Returns the times that a database takes. One that does not exist is created with the defaults.
pub(super) fn accepted_times(catalogue: &(Vec<v1::Database>, Policies), name: &str, now: i64) -> RangeInclusive<i64> {
    let (databases, policies) = catalogue;
    let Some(database) = databases.iter().find(|database| policies.find(name) == Ok(&database.name)) else {
        return i64::MIN..=now.saturating_add(FUTURE_DEFAULT_NANOS);
    };
    let retained = if database.retention > 0 { now.saturating_sub(database.retention) } else { i64::MIN };
    let future = if database.future == 0 { FUTURE_DEFAULT_NANOS } else { database.future };
    retained.max(database.kept_from.unwrap_or(i64::MIN))..=now.saturating_add(future)
}

/// Describes a time that the database would reject.
pub(super) fn time_conflict(row: &PackedRow, accepted: &RangeInclusive<i64>) -> Option<String> {
    let nanos = row.time.filter(|time| !accepted.contains(time))?;
    let [time, first, last] =
        [nanos, *accepted.start(), *accepted.end()].map(|nanos| Timestamp::default().saturating_add(nanos));
    Some(match nanos < *accepted.start() {
        true => format!("{time} is too old: the retention of the database keeps nothing before {first}"),
        false => format!("{time} is too far in the future: the database takes times up to {last}"),
    })
}

/// Describes the first field of a row that the database has with another type.
pub(super) fn type_conflict(row: &PackedRow, tables: &[TableSchema]) -> Option<String> {
    let fields = &tables[tables.binary_search_by(|table| (*table.measurement).cmp(row.measurement())).ok()?].fields;
    row.fields().find_map(|(name, value)| {
        let stored = fields[fields.binary_search_by(|field| (*field.0).cmp(name)).ok()?].1;
        let given = value.field_type();
        (!fits(given, stored)).then(|| format!("field {name:?} has the type {stored} in the database, not {given}"))
    })
}

/// Says how to change the type of the first field that a table has with another type than the database.
pub(super) fn type_change_note(mapping: &ColumnMapping, options: &ImportOptions) -> Option<String> {
    let measurement = mapping.measurement.as_ref()?;
    mapping.columns.iter().find_map(|column| {
        let ColumnRole::Field(Some(given)) = column.role else { return None };
        let stored = options.stored_type(measurement, &column.name).filter(|stored| !fits(given, *stored))?;
        Some(format!(
            "field {:?} keeps the type {stored}, even if its rows are deleted; to store it as {given}, import under \
             another --measurement, or first remove all rows and types with InfluxQL's \
             DROP MEASUREMENT {measurement:?}",
            column.name
        ))
    })
}

/// True if a field takes a value. A field of floats takes integers.
fn fits(given: FieldType, stored: FieldType) -> bool {
    given == stored || matches!((given, stored), (FieldType::I64 | FieldType::U64, FieldType::F64))
}
