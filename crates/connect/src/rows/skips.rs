//! The table `[skip]`: Flux expressions that drop messages and rows on purpose.
//!
//! Each is evaluated as soon as all that it reads is known. So a message that is skipped by its topic need not be
//! well-formed, and one that is skipped by a key need not give a row.

use std::borrow::Cow;
use std::sync::Arc;

use meridian_flux::RowExpression;
use meridian_tabular::{MessageMapping, MessagePath};
use meridian_types::{FieldType, Timestamp, Value, ValueRef};

use super::mapping::Places;
use super::rules::{self, MEASUREMENT};
use super::{ColumnTypes, Row};
use crate::from::Message;
use crate::section::Section;

const TOPIC: &str = "_topic";
const MESSAGE: &str = "_message";
/// The number of a row's fields.
const FIELDS: &str = "_fields";

/// The moment at which an expression is evaluated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stage {
    /// Before the message is decoded.
    Message,
    /// For each element that is well-formed.
    Keys,
    /// For each row, even one without a field.
    Row,
}

#[derive(Default, Debug)]
pub(super) struct SkipRules {
    rules: Vec<(String, Stage, RowExpression)>,
    /// Columns that are places in the message, in the order of the mapping's probes.
    probes: Vec<String>,
}

/// Everything that an expression can read at some stage.
#[derive(Clone, Copy)]
pub(super) struct SkipView<'a> {
    pub(super) message: &'a Message,
    /// Tags from the source.
    pub(super) tags: &'a [(Arc<str>, String)],
    pub(super) probes: &'a [Option<Value>],
    pub(super) row: Option<&'a Row>,
    pub(super) now: Timestamp,
}

impl SkipRules {
    /// `row_columns` are the tags and fields of a row, and are all of them if `is_complete`. Adds the places that the
    /// expressions read to the `mapping`.
    pub(super) fn read(
        file: &mut Section<'_>,
        source_tags: &[Arc<str>],
        (row_columns, is_complete): (&ColumnTypes, bool),
        mut mapping: Option<&mut MessageMapping>,
    ) -> Self {
        let mut columns = row_columns.clone();
        let texts = source_tags.iter().cloned().chain([TOPIC, MESSAGE, MEASUREMENT].map(Arc::from));
        columns.extend(texts.map(|name| (name, Some(FieldType::Str))));
        columns.insert(FIELDS.into(), Some(FieldType::I64));
        let mut skips = Self::default();
        skips.rules = file.entries("skip", |section, name| {
            section.parsed(name, |text| {
                let parsed = RowExpression::parse(text).map_err(|failure| failure.message)?;
                if let Some(mapping) = &mut mapping {
                    for column in parsed.columns().filter(|column| column.starts_with('/') || column.starts_with(".."))
                    {
                        skips.add_probe(column, Places(mapping.rows.as_ref()).parse(column)?, mapping);
                        columns.insert(column.into(), None);
                    }
                }
                let expression = rules::condition("condition", text, &columns, is_complete)?;
                Ok((name.to_owned(), skips.stage(&expression, source_tags)?, expression))
            })
        });
        skips
    }

    fn add_probe(&mut self, column: &str, path: MessagePath, mapping: &mut MessageMapping) {
        if !self.probes.iter().any(|probe| probe == column) {
            self.probes.push(column.to_owned());
            mapping.probes.push(path);
        }
    }

    fn stage(&self, expression: &RowExpression, source_tags: &[Arc<str>]) -> Result<Stage, String> {
        let is_of_message =
            |name: &str| [TOPIC, MESSAGE].contains(&name) || source_tags.iter().any(|tag| **tag == *name);
        let is_probe = |name: &str| self.probes.iter().any(|probe| probe == name);
        let stage = match expression.columns().filter(|name| !is_of_message(name)).collect::<Vec<_>>() {
            _ if expression.reads_time() => Stage::Row,
            others if others.is_empty() => Stage::Message,
            others if others.iter().all(|name| is_probe(name)) => Stage::Keys,
            _ => Stage::Row,
        };
        // Each row would get a copy of the whole message.
        match stage != Stage::Message && expression.columns().any(|name| name == MESSAGE) {
            true => Err(format!("{MESSAGE} goes only with {TOPIC} and the tags of the source: write two expressions")),
            false => Ok(stage),
        }
    }

    /// True if an expression of this stage gives true. An error is the reason of a rejection.
    pub(super) fn apply(&self, stage: Stage, view: SkipView<'_>) -> Result<bool, String> {
        for (name, _, expression) in self.rules.iter().filter(|rule| rule.1 == stage) {
            let text = match expression.columns().any(|column| column == MESSAGE) {
                true => String::from_utf8_lossy(view.message.payload.trim_ascii()),
                false => Cow::Borrowed(""),
            };
            let time = view.row.map_or(view.message.time, |row| row.time);
            let column =
                |name: &str| if name == MESSAGE { Some(ValueRef::Str(&text)) } else { self.column(view, name) };
            match expression.evaluate(view.now, time, column) {
                Ok(Some(Value::Bool(true))) => return Ok(true),
                Ok(Some(Value::Bool(false)) | None) => {}
                Ok(Some(other)) => return Err(format!("skip {name:?} gives the type {}", other.field_type())),
                Err(failure) => return Err(format!("skip {name:?}: {failure}")),
            }
        }
        Ok(false)
    }

    fn column<'a>(&self, view: SkipView<'a>, name: &str) -> Option<ValueRef<'a>> {
        match name {
            TOPIC => return Some(ValueRef::Str(&view.message.topic)),
            FIELDS => return Some(ValueRef::I64(view.row?.fields.len() as i64)),
            _ => {}
        }
        if let Some(number) = self.probes.iter().position(|probe| probe == name) {
            return view.probes.get(number)?.as_ref().map(Value::as_ref);
        }
        let of_source = view.tags.iter().find(|tag| *tag.0 == *name).map(|tag| ValueRef::Str(&tag.1));
        of_source.or_else(|| rules::column(view.row?, name))
    }
}
