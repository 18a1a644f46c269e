//! The fields of a file, by measurement and name. A field has one type, in however many tables it occurs.

use std::collections::{BTreeMap, BTreeSet};

use meridian_proto::v1::field::Value;
use meridian_types::FieldType;

use super::census::ValueCensus;
use super::record::CellKind;
use super::units::{multiplied, split_unit, with_leading_minus, without_mark};
use super::{FILE_COLUMNS_MAX, check_count};
use crate::mapping::list;
use crate::reader::excerpt;
use crate::value::{is_missing, is_nan, parse_value};
use crate::{DecimalMark, FlagChoice, ImportOptions, TableReadError};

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
    /// The unit that is taken off the numbers.
    unit: Option<String>,
    /// The name of a second field, which takes the cells that are no numbers.
    text_name: Option<String>,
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
            unit: None,
            text_name: None,
        });
        Ok(slot)
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(|field| &*field.name)
    }

    /// Decides the type of each field. With `has_integers`, the file writes all its floats with a fraction.
    pub(super) fn choose_types(&mut self, options: &ImportOptions, has_integers: bool) {
        for (measurement, slots) in &self.slots {
            for slot in slots.values() {
                let field = &mut self.fields[*slot];
                field.choose_type(measurement, options, has_integers);
                let text_name = field.name_for_text();
                let is_split = options.stored_type(measurement, &text_name) == Some(FieldType::Str);
                if is_split
                    && field.origin == TypeOrigin::Stored
                    && field.is_numeric()
                    && !slots.contains_key(&text_name)
                {
                    field.text_name = Some(text_name);
                }
            }
        }
        // A word that stands for a gap in one column of numbers does so in all, however many gaps they have.
        let numeric = self.fields.iter().filter(|field| field.is_numeric());
        let gaps = BTreeSet::from_iter(numeric.filter_map(|field| field.census.sole_word().map(str::to_owned)));
        for field in self.fields.iter_mut().filter(|field| field.origin == TypeOrigin::Inferred && field.is_text()) {
            if field.census.sole_word().is_some_and(|word| gaps.contains(word)) {
                field.field_type = Some(field.census.number_type());
            }
        }
    }

    /// True if a field has numbers and words, which could go to two fields.
    pub(super) fn may_split(&self, slot: usize) -> bool {
        let field = &self.fields[slot];
        let is_open = field.origin == TypeOrigin::Inferred || field.origin == TypeOrigin::Stored && field.is_numeric();
        let text_name = field.name_for_text();
        is_open
            && field.text_name.is_none()
            && field.census.is_mixed()
            && self.slots.values().all(|slots| !slots.contains_key(&text_name))
    }

    /// Sends the words of a field to a second one.
    pub(super) fn split(&mut self, slot: usize) {
        let field = &mut self.fields[slot];
        field.text_name = Some(field.name_for_text());
        if field.origin == TypeOrigin::Inferred {
            field.field_type = Some(field.census.number_type());
        }
    }

    /// Decides the decimal mark of each field, and adds notes on all decisions that may surprise.
    pub(super) fn settle(
        &mut self,
        options: &ImportOptions,
        usual_mark: Option<DecimalMark>,
        notes: &mut Vec<String>,
    ) -> Result<(), TableReadError> {
        let fields = self.slots.values().flat_map(BTreeMap::values).map(|slot| &self.fields[*slot]);
        let empty = Vec::from_iter(fields.clone().filter(|field| field.field_type.is_none()).map(|field| &*field.name));
        notes.extend(
            fields.filter(|field| field.field_type.is_some() || empty.len() == 1).filter_map(|field| field.note()),
        );
        if empty.len() > 1 {
            notes.push(format!(
                "the fields {} are left out, because all their cells mean \"no value\"; --types changes that",
                list(&empty)
            ));
        }
        let numeric = Vec::from_iter(self.fields.iter_mut().filter(|field| field.is_numeric()));
        let mut marks = numeric.iter().filter_map(|field| field.census.certain_mark());
        let of_file = marks.next().filter(|first| marks.all(|mark| mark == *first)).or(usual_mark);
        for field in numeric {
            let numbers = field.census.multiples.as_deref().filter(|_| field.multiplies()).unwrap_or(&field.census);
            field.mark = options.text.decimal.map_or(numbers.decimal_mark(of_file), Ok).map_err(|number| {
                let message = format!("field {}: {number} may have a fraction or thousands", excerpt(&field.name));
                let remedy = "name the decimal mark with --decimal point or --decimal comma";
                let mut marks = [DecimalMark::Point, DecimalMark::Comma];
                marks.sort_by_key(|mark| *mark != of_file.unwrap_or(field.census.doubtful_mark()));
                TableReadError::ambiguous(message, remedy, marks.map(FlagChoice::Decimal))
            })?;
            if field.mark == DecimalMark::Comma && options.text.decimal.is_none() {
                notes.push("commas in numbers are read as decimal marks; --decimal changes that".into());
            }
        }
        Ok(())
    }
}

impl FieldPlan {
    /// Converts a cell of a column that may have a `declared` type, and returns the name of its field too. With
    /// `keeps_nan`, NaN is a value.
    pub(super) fn convert(
        &self,
        (text, kind): (&str, CellKind),
        declared: Option<FieldType>,
        keeps_nan: bool,
    ) -> Result<Option<(&str, Value)>, String> {
        let field_type = match kind {
            _ if self.origin == TypeOrigin::Flag => self.field_type,
            CellKind::Typed(own) => Some(own),
            _ => declared.or(self.field_type),
        };
        let Some(field_type) = field_type else {
            return if is_missing(text.trim()) { Ok(None) } else { Err(super::CHANGED.into()) };
        };
        let mark = if kind == CellKind::Literal { DecimalMark::Point } else { self.mark };
        let is_number = field_type != FieldType::Str;
        let negative = (self.census.has_accounting_signs && is_number).then(|| with_leading_minus(text)).flatten();
        let product = self.multiplies().then(|| multiplied(text, mark)).flatten();
        let mark = if product.is_some() { DecimalMark::Point } else { mark };
        let text = product.as_deref().or(negative.as_deref()).unwrap_or(text);
        let number = self.unit.as_ref().and_then(|unit| split_unit(text).filter(|(own, _)| own == unit));
        let unmarked = (self.census.has_marks && self.is_numeric()).then(|| without_mark(text)).flatten();
        match (
            parse_value(number.as_ref().map(|(_, number)| &**number).or(unmarked).unwrap_or(text), field_type, mark),
            &self.text_name,
        ) {
            (Ok(Some(value)), _) => Ok(Some((&self.name, value))),
            (Ok(None), _)
                if (keeps_nan || self.census.keeps_own_nan()) && field_type == FieldType::F64 && is_nan(text) =>
            {
                Ok(Some((&self.name, Value::F64(f64::NAN))))
            }
            (Ok(None), _) => Ok(None),
            (Err(_), Some(name)) => Ok(Some((name, Value::Text(text.to_owned())))),
            (Err(fault), None) => Err(self.describe(&fault)),
        }
    }

    pub(super) fn is_text(&self) -> bool {
        self.field_type == Some(FieldType::Str)
    }

    /// True if suffixes such as `K` multiply the numbers. It may as well mean kelvin, so that takes `--types`.
    fn multiplies(&self) -> bool {
        self.origin == TypeOrigin::Flag && self.is_numeric() && self.census.has_multiples()
    }

    fn describe(&self, fault: &str) -> String {
        let hint = match (self.origin, self.census.mixed_units()) {
            (_, Some(units)) => &format!(", and the column has {units}"),
            (TypeOrigin::Stored, _) => ", which the field is in the database",
            _ => "",
        };
        format!("field {}: {fault}{hint}", excerpt(&self.name))
    }

    fn choose_type(&mut self, measurement: &str, options: &ImportOptions, has_integers: bool) {
        let choices = [
            (options.types.iter().find(|typed| typed.0 == self.name).map(|typed| typed.1), TypeOrigin::Flag),
            (self.field_type, TypeOrigin::Declared),
            (options.stored_type(measurement, &self.name), TypeOrigin::Stored),
        ];
        let given = choices.into_iter().find(|choice| choice.0.is_some());
        (self.field_type, self.origin) = given.unwrap_or((None, TypeOrigin::Inferred));
        let name = self.name.to_lowercase();
        let is_named =
            |names: &[&str]| name.split(|letter: char| !letter.is_alphabetic()).any(|word| names.contains(&word));
        // A direction such as `090` is a number, despite its leading zero.
        self.census.has_code &= !is_named(&["dir", "direction", "winddir", "wdir", "wd", "heading", "bearing"]);
        // In a longitude, `W` is west.
        let is_position = is_named(&["lon", "lng", "long", "longitude"]);
        if !is_position && (self.is_numeric() || given.is_none()) {
            self.unit = self.census.take_off_unit(self.is_numeric());
        }
        if given.is_none() {
            self.field_type = self.census.field_type(has_integers);
        }
    }

    fn note(&self) -> Option<String> {
        let name = excerpt(&self.name);
        let is_inferred = self.origin == TypeOrigin::Inferred;
        let verdict = match (self.field_type, &self.census.first_word) {
            (_, Some(word)) if self.text_name.is_some() => {
                format!(
                    "has numbers and text: values such as {word} go to the field {}",
                    excerpt(&self.name_for_text())
                )
            }
            (_, Some(word)) if self.multiplies() => {
                format!("has values such as {word} multiplied out: K is 1,000, and KiB is 1,024")
            }
            (Some(FieldType::Str), Some(word)) if is_inferred && self.census.has_multiples() => {
                return Some(format!(
                    "field {name} is a string, because of values such as {word}; if their suffixes multiply them, \
                     give it the type float with --types"
                ));
            }
            _ if self.census.has_accounting_signs && self.is_numeric() => {
                let unit = self.unit.as_ref().map(|unit| format!(", and is stored without its unit {}", excerpt(unit)));
                format!("has numbers such as (1.5) or 1.5-, which are read as negative{}", unit.unwrap_or_default())
            }
            _ if self.unit.is_some() => format!("is stored without its unit {}", excerpt(self.unit.as_deref()?)),
            _ if self.census.has_marks && self.is_numeric() => {
                "is stored without the footnote marks of its numbers".to_owned()
            }
            (Some(FieldType::F64), _) if self.census.keeps_own_nan() => {
                return Some(format!(
                    "field {name} keeps NaN as a value, because it is spelled as `meridian query` spells it; \
                     --null NaN changes that"
                ));
            }
            (None, _) => "is left out, because all its cells mean \"no value\"".to_owned(),
            (Some(FieldType::Str), _) if is_inferred && self.census.mixed_units().is_some() => {
                return Some(format!("field {name} is a string, because it has {}", self.census.mixed_units()?));
            }
            (Some(FieldType::Str), Some(word)) if is_inferred && self.census.numbers > 0 => {
                return Some(format!(
                    "field {name} is a string, because of values such as {word}; --null or --types changes that"
                ));
            }
            (Some(FieldType::Str), None) if is_inferred && self.census.numbers > 0 => {
                "is a string, because a number would not keep all its digits".to_owned()
            }
            (Some(FieldType::Str), None) if is_inferred && self.census.has_quoted_literal => {
                "is a string, because its values are in quotes".to_owned()
            }
            _ => return None,
        };
        Some(format!("field {name} {verdict}; --types changes that"))
    }

    /// Returns the name that `import --from-influxdb` would give the text of this field.
    fn name_for_text(&self) -> String {
        format!("{}_{}", self.name, FieldType::Str)
    }

    fn is_numeric(&self) -> bool {
        matches!(self.field_type, Some(FieldType::F64 | FieldType::I64 | FieldType::U64))
    }
}
