//! The tables `[check]` and `[set]`: Flux expressions that reject rows and compute fields.

use std::sync::Arc;

use meridian_flux::RowExpression;
use meridian_types::{FieldType, Timestamp, Value, ValueRef, name_is_valid};

use super::{ColumnTypes, Row};
use crate::section::Section;

pub(super) const MEASUREMENT: &str = "_measurement";

/// Named expressions, each list in the order of the file.
#[derive(Debug)]
pub(super) struct RowRules {
    checks: Vec<(String, RowExpression)>,
    sets: Vec<(Arc<str>, RowExpression)>,
}

impl RowRules {
    /// Reads both tables. `is_complete` is true if rows have no other columns than `tags` and `fields`.
    pub(super) fn read(file: &mut Section<'_>, tags: &[Arc<str>], fields: ColumnTypes, is_complete: bool) -> Self {
        let mut columns = fields;
        columns.extend(tags.iter().cloned().chain([MEASUREMENT.into()]).map(|name| (name, Some(FieldType::Str))));
        let checks = file.entries("check", |section, name| {
            Some((name.to_owned(), section.parsed(name, |text| condition("check", text, &columns, is_complete))?))
        });
        let sets = file.entries("set", |section, name| {
            if !name_is_valid(name) || [MEASUREMENT, "_time"].contains(&name) || tags.iter().any(|tag| **tag == *name) {
                section.refuse(name, "[set] computes fields, and this name is empty or that of a tag or the time");
            }
            let compiled = section.parsed(name, |text| compile(text, &columns, is_complete));
            columns.insert(name.into(), compiled.as_ref().and_then(|compiled| compiled.1));
            Some((name.into(), compiled?.0))
        });
        Self { checks, sets }
    }

    /// Returns the row with its computed fields, or the reason why it is rejected.
    pub(super) fn apply(&self, mut row: Row, now: Timestamp) -> Result<Row, String> {
        for (name, check) in &self.checks {
            match check.evaluate(now, row.time, |name| column(&row, name)) {
                Ok(Some(Value::Bool(true))) => {}
                Ok(Some(Value::Bool(false)) | None) => {
                    let missing = check.columns().find(|name| column(&row, name).is_none());
                    let remark = missing.map(|name| format!(": the row has no {name:?}")).unwrap_or_default();
                    return Err(format!("check {name:?} failed{remark}"));
                }
                Ok(Some(other)) => return Err(format!("check {name:?} gives the type {}", other.field_type())),
                Err(failure) => return Err(format!("check {name:?}: {failure}")),
            }
        }
        for (name, set) in &self.sets {
            let value = set.evaluate(now, row.time, |name| column(&row, name));
            let value = value.map_err(|failure| format!("set {name:?}: {failure}"))?;
            if let Some(Value::F64(number)) = value
                && !number.is_finite()
            {
                return Err(format!("set {name:?} gives {number}"));
            }
            row.fields.retain(|field| field.0 != *name);
            row.fields.extend(value.map(|value| (Arc::clone(name), value)));
        }
        if row.fields.is_empty() { Err("[set] has left the row without a field".to_owned()) } else { Ok(row) }
    }
}

/// Parses an expression that must give true or false. `noun` is its name in a mistake.
pub(super) fn condition(
    noun: &str,
    text: &str,
    columns: &ColumnTypes,
    is_complete: bool,
) -> Result<RowExpression, String> {
    match compile(text, columns, is_complete)? {
        (expression, None | Some(FieldType::Bool)) => Ok(expression),
        (_, Some(other)) => Err(format!("a {noun} gives true or false, and this has the type {other}")),
    }
}

/// Returns an expression and, if that can be told, the type of its result.
fn compile(text: &str, columns: &ColumnTypes, is_complete: bool) -> Result<(RowExpression, Option<FieldType>), String> {
    let expression = RowExpression::parse(text).map_err(|failure| failure.message)?;
    if let Some(unknown) = expression.columns().find(|name| is_complete && !columns.contains_key(*name)) {
        let known: Vec<&str> = columns.keys().map(|name| &**name).collect();
        return Err(format!("the row has no {unknown:?} here, only _time, {}", known.join(", ")));
    }
    let result_type = expression.result_type(&|name| *columns.get(name)?).map_err(|failure| failure.message)?;
    Ok((expression, result_type))
}

pub(super) fn column<'a>(row: &'a Row, name: &str) -> Option<ValueRef<'a>> {
    match row.fields.iter().find(|field| *field.0 == *name) {
        Some((_, value)) => Some(value.as_ref()),
        None if name == MEASUREMENT => Some(ValueRef::Str(&row.measurement)),
        None => Some(row.key.tag(name)).filter(|value| !value.is_empty()).map(ValueRef::Str),
    }
}
