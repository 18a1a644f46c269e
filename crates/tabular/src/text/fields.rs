//! The fields of a file, by measurement and name. A field has one type, in however many tables it occurs.

use std::collections::BTreeMap;

use meridian_proto::v1;
use meridian_types::FieldType;

use super::census::ValueCensus;
use super::record::CellKind;
use super::{FILE_COLUMNS_MAX, check_count};
use crate::reader::excerpt;
use crate::value::{is_missing, parse_value};
use crate::{DecimalMark, ImportOptions, TableReadError};

#[derive(Default)]
pub(super) struct FieldTable {
    /// Indexes in `fields`, by measurement and name.
    slots: BTreeMap<String, BTreeMap<String, usize>>,
    pub(super) fields: Vec<FieldPlan>,
}

/// The conversion of one field.
pub(super) struct FieldPlan {
    name: String,
    pub(super) census: ValueCensus,
    pub(super) field_type: Option<FieldType>,
    origin: TypeOrigin,
    mark: DecimalMark,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum TypeOrigin {
    Flag,
    Declared,
    Stored,
    Inferred,
}

impl FieldTable {
    pub(super) fn find(&self, measurement: &str, name: &str) -> Option<usize> {
        self.slots.get(measurement)?.get(name).copied()
    }

    pub(super) fn add(
        &mut self,
        measurement: &str,
        name: &str,
        declared: Option<FieldType>,
    ) -> Result<usize, TableReadError> {
        let slot = self.fields.len();
        check_count("fields", slot + 1, FILE_COLUMNS_MAX)?;
        self.slots.entry(measurement.to_owned()).or_default().insert(name.to_owned(), slot);
        self.fields.push(FieldPlan {
            name: name.to_owned(),
            census: ValueCensus::default(),
            field_type: declared,
            origin: TypeOrigin::Declared,
            mark: DecimalMark::Point,
        });
        Ok(slot)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(|field| &*field.name)
    }

    /// Decides the type and the decimal mark of each field.
    pub(super) fn settle(
        &mut self,
        options: &ImportOptions,
        usual_mark: Option<DecimalMark>,
        notes: &mut Vec<String>,
    ) -> Result<(), TableReadError> {
        for (measurement, slots) in &self.slots {
            notes.extend(slots.values().filter_map(|slot| self.fields[*slot].choose_type(measurement, options)));
        }
        let numeric = Vec::from_iter(self.fields.iter_mut().filter(|field| field.is_numeric()));
        let mut marks = numeric.iter().filter_map(|field| field.census.certain_mark());
        let of_file = marks.next().filter(|first| marks.all(|mark| mark == *first)).or(usual_mark);
        for field in numeric {
            field.mark = options.text.decimal.map_or(field.census.decimal_mark(of_file), Ok).map_err(|number| {
                let message = format!("field {}: {number} may have a fraction or thousands", excerpt(&field.name));
                TableReadError::refused(message, "name the decimal mark with --decimal point or --decimal comma")
            })?;
            if field.mark == DecimalMark::Comma && options.text.decimal.is_none() {
                notes.push("commas in numbers are read as decimal marks; --decimal changes that".into());
            }
        }
        Ok(())
    }
}

impl FieldPlan {
    /// Converts a cell of a column that may have a `declared` type.
    pub(super) fn convert(
        &self,
        (text, kind): (&str, CellKind),
        declared: Option<FieldType>,
    ) -> Result<Option<v1::Field>, String> {
        let field_type = match kind {
            _ if self.origin == TypeOrigin::Flag => self.field_type,
            CellKind::Typed(own) => Some(own),
            _ => declared.or(self.field_type),
        };
        let Some(field_type) = field_type else {
            return if is_missing(text.trim()) { Ok(None) } else { Err(super::CHANGED.into()) };
        };
        match parse_value(text, field_type, if kind == CellKind::Literal { DecimalMark::Point } else { self.mark }) {
            Ok(None) => Ok(None),
            Ok(value) => Ok(Some(v1::Field { name: self.name.clone(), value })),
            Err(fault) => Err(self.describe(&fault)),
        }
    }

    fn describe(&self, fault: &str) -> String {
        let hint = match self.origin {
            TypeOrigin::Flag | TypeOrigin::Declared => "",
            TypeOrigin::Stored => ", which the field is in the database",
            TypeOrigin::Inferred => "; --types can make the field a string",
        };
        format!("field {}: {fault}{hint}", excerpt(&self.name))
    }

    /// Sets the type, and returns a note if that may surprise.
    fn choose_type(&mut self, measurement: &str, options: &ImportOptions) -> Option<String> {
        let choices = [
            (options.types.iter().find(|typed| typed.0 == self.name).map(|typed| typed.1), TypeOrigin::Flag),
            (self.field_type, TypeOrigin::Declared),
            (options.stored_type(measurement, &self.name), TypeOrigin::Stored),
        ];
        let given = choices.into_iter().find(|choice| choice.0.is_some());
        (self.field_type, self.origin) = given.unwrap_or((self.census.field_type(), TypeOrigin::Inferred));
        let verdict = match (self.field_type, &self.census.first_word) {
            (None, _) => "is left out, because all its cells mean \"no value\"".to_owned(),
            (Some(FieldType::Str), word) if given.is_none() && self.census.numbers > 0 => match word {
                Some(word) => format!("is a string, because of values such as {word}"),
                None => "is a string, because a number would not keep all its digits".to_owned(),
            },
            (Some(FieldType::Str), None) if given.is_none() && self.census.has_quoted_literal => {
                "is a string, because its values are in quotes".to_owned()
            }
            _ => return None,
        };
        Some(format!("field {} {verdict}; --types changes that", excerpt(&self.name)))
    }

    fn is_numeric(&self) -> bool {
        matches!(self.field_type, Some(FieldType::F64 | FieldType::I64 | FieldType::U64))
    }
}
