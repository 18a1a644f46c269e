//! Observes and converts the records under one header.

use std::borrow::Cow;
use std::collections::BTreeSet;

use meridian_proto::v1;
use meridian_types::FieldType;

use super::fields::FieldTable;
use super::record::{CellKind, Record, TableHeader};
use crate::reader::excerpt;
use crate::time::TimeParser;
use crate::{ColumnMapping, ColumnRole, ImportOptions, TableReadError};

/// The conversion of one table. The numbers are indexes of columns.
pub(super) struct TablePlan {
    mapping: ColumnMapping,
    times: TimeParser,
    measurement_column: Option<usize>,
    /// The measurement of the current row.
    measurement: String,
    /// Sorted by name.
    tags: Vec<usize>,
    tag_set: Option<usize>,
    values: Vec<ValueColumn>,
}

/// A column with the values of fields.
struct ValueColumn {
    at: usize,
    /// The name of the field in the current row.
    name: String,
    name_column: Option<usize>,
    declared: Option<FieldType>,
    /// Cached place of that field in the [`FieldTable`].
    slot: Option<usize>,
    /// Places of all fields that the column has held.
    slots: BTreeSet<usize>,
}

impl TablePlan {
    pub(super) fn new(header: &TableHeader, options: &ImportOptions) -> Result<Self, TableReadError> {
        let schema = options.schema.as_ref().map(|schema| &schema.table);
        let assign = if header.is_influx { ColumnMapping::assign_table } else { ColumnMapping::assign };
        let mapping = assign(&header.columns, schema, options)?;
        let mut time = options.time.clone();
        time.format = time.format.or_else(|| header.time_format.clone());
        time.zone = time.zone.or_else(|| header.time_zone.clone());
        let mut times = TimeParser::new(&time)?;
        if header.is_influx {
            times.prefer_nanos();
        }
        let mut tags = Vec::from_iter(columns_of(&mapping, ColumnRole::Tag));
        tags.sort_by_key(|at| &mapping.columns[*at].name);
        let [measurement_column, tag_set, field_name] =
            [ColumnRole::Measurement, ColumnRole::TagSet, ColumnRole::FieldName]
                .map(|role| columns_of(&mapping, role).next());
        let values = Vec::from_iter(mapping.columns.iter().enumerate().filter_map(|(at, column)| {
            let (declared, name_column) = match column.role {
                ColumnRole::Field(declared) => (declared, None),
                ColumnRole::FieldValue(declared) => (declared, field_name),
                _ => return None,
            };
            Some(ValueColumn {
                at,
                name: column.name.clone(),
                name_column,
                declared,
                slot: None,
                slots: BTreeSet::new(),
            })
        }));
        let measurement = mapping.measurement.clone().unwrap_or_default();
        Ok(Self { mapping, times, measurement_column, measurement, tags, tag_set, values })
    }

    /// Counts the values of a row. A row without a time, such as one of units or totals, has no say in the types.
    pub(super) fn observe(&mut self, record: &Record, fields: &mut FieldTable) -> Result<(), TableReadError> {
        if !self.times.observe(record.line, &self.time_text(record)) || self.follow_names(record).is_err() {
            return Ok(());
        }
        for column in &mut self.values {
            let Some((text, kind)) = record.value(column.at) else { continue };
            let slot = match column.slot {
                Some(slot) => slot,
                None => column.register(&self.measurement, kind, fields)?,
            };
            if column.declared != Some(FieldType::Str) {
                fields.fields[slot].census.observe(record.line, text, kind);
            }
        }
        Ok(())
    }

    /// Ends the observation, and returns the mapping with the types that `fields` has settled.
    pub(super) fn settle(&mut self, fields: &FieldTable) -> Result<ColumnMapping, TableReadError> {
        let mut mapping = self.mapping.clone();
        mapping.notes.extend(self.times.settle()?);
        for column in &self.values {
            let mut types = column.slots.iter().filter_map(|slot| fields.fields[*slot].field_type);
            if let ColumnRole::Field(shown) | ColumnRole::FieldValue(shown) = &mut mapping.columns[column.at].role {
                *shown = types.next().or(column.declared).filter(|first| types.all(|other| other == *first));
            }
        }
        // A delimiter at the end of each line makes a column that is not worth showing.
        for column in self.values.iter().rev().take_while(|column| column.slots.is_empty()) {
            if column.at + 1 == mapping.columns.len() && column.name == super::csv::unnamed_label(column.at) {
                mapping.columns.pop();
            }
        }
        Ok(mapping)
    }

    pub(super) fn convert(&mut self, record: &Record, table: &FieldTable) -> Result<v1::Row, String> {
        let time = self.times.parse(&self.time_text(record))?;
        self.follow_names(record)?;
        let mut fields = Vec::with_capacity(self.values.len());
        for column in &mut self.values {
            let Some(cell) = record.value(column.at) else { continue };
            column.slot = column.slot.or_else(|| table.find(&self.measurement, &column.name));
            if let Some(field) = table.fields[column.slot.ok_or(super::CHANGED)?].convert(cell, column.declared)? {
                fields.push(field);
            }
        }
        if fields.is_empty() {
            return Err("no field has a value".into());
        }
        let mut tags = Vec::with_capacity(self.tags.len());
        for at in self.tags.iter().copied().filter(|at| !record.get(*at).is_empty()) {
            tags.push(v1::Tag { key: self.mapping.columns[at].name.clone(), value: record.get(at).to_owned() });
        }
        if let Some(at) = self.tag_set {
            tags.extend(parse_tag_set(record.get(at))?);
            tags.sort_by(|a, b| a.key.cmp(&b.key));
        }
        Ok(v1::Row { measurement: self.measurement.clone(), tags, time: Some(time), fields })
    }

    /// Returns the text of the time, which is empty if a part of it is missing.
    fn time_text<'a>(&self, record: &'a Record) -> Cow<'a, str> {
        match &self.mapping.time_columns[..] {
            [only] => record.get(*only).into(),
            parts if parts.iter().any(|at| crate::value::is_missing(record.get(*at).trim())) => "".into(),
            parts => Vec::from_iter(parts.iter().map(|at| record.get(*at))).join(" ").into(),
        }
    }

    /// Takes the measurement and the name of the field from the row, where columns hold them.
    fn follow_names(&mut self, record: &Record) -> Result<(), String> {
        if follow(&mut self.measurement, self.measurement_column, record).ok_or("the measurement is missing")? {
            self.values.iter_mut().for_each(|column| column.slot = None);
        }
        for column in &mut self.values {
            if follow(&mut column.name, column.name_column, record).ok_or("the name of the field is missing")? {
                column.slot = None;
            }
        }
        Ok(())
    }
}

impl ValueColumn {
    fn register(
        &mut self,
        measurement: &str,
        kind: CellKind,
        fields: &mut FieldTable,
    ) -> Result<usize, TableReadError> {
        let declared = if let CellKind::Typed(own) = kind { Some(own) } else { self.declared };
        let known = fields.find(measurement, &self.name);
        let slot = known.map_or_else(|| fields.add(measurement, &self.name, declared), Ok)?;
        self.slots.insert(slot);
        Ok(*self.slot.insert(slot))
    }
}

fn columns_of(mapping: &ColumnMapping, role: ColumnRole) -> impl Iterator<Item = usize> {
    (0..mapping.columns.len()).filter(move |at| mapping.columns[*at].role == role)
}

/// Copies the cell of `column` to `name`. Returns true if that changes it, and `None` if the cell is empty.
fn follow(name: &mut String, column: Option<usize>, record: &Record) -> Option<bool> {
    match column.map(|at| record.get(at)) {
        Some("") => None,
        Some(text) if text != name => {
            text.clone_into(name);
            Some(true)
        }
        _ => Some(false),
    }
}

/// Parses `a=1,b=2` with the escapes of line protocol. A comma that no `key=` follows belongs to the value before it.
fn parse_tag_set(mut text: &str) -> Result<Vec<v1::Tag>, String> {
    let mut tags: Vec<v1::Tag> = Vec::new();
    while !text.is_empty() {
        let (pair, rest) = split_unescaped(text, ',').unwrap_or((text, ""));
        match (split_unescaped(pair, '='), tags.last_mut()) {
            (Some((key, value)), _) => tags.push(v1::Tag { key: unescape(key), value: unescape(value) }),
            (None, Some(last)) => last.value.extend([",", &unescape(pair)]),
            (None, None) => return Err(format!("the tags {} are not of the form a=1,b=2", excerpt(text))),
        }
        text = rest;
    }
    tags.retain(|tag| !tag.value.is_empty());
    Ok(tags)
}

fn split_unescaped(text: &str, separator: char) -> Option<(&str, &str)> {
    let (at, _) = text.match_indices(separator).find(|(at, _)| !text[..*at].ends_with('\\'))?;
    Some((&text[..at], &text[at + 1..]))
}

fn unescape(text: &str) -> String {
    text.replace("\\,", ",").replace("\\=", "=").replace("\\ ", " ")
}
