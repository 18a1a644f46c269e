//! The table `[json]`: where a message has its time, tags and fields.

use std::sync::Arc;

use meridian_dialect::line_protocol::Precision;
use meridian_tabular::{JsonMapping, JsonPath};
use meridian_types::{FieldType, limits, name_is_valid};

use super::TIME_UNITS;
use crate::section::Section;

pub(super) struct JsonSettings {
    pub(super) measurement: Arc<str>,
    pub(super) mapping: JsonMapping,
    pub(super) time_unit: Option<Precision>,
    /// False if a mistake may have left a tag or a field out.
    pub(super) is_complete: bool,
}

/// Reads the table. `other_tags` come from the topic and the target.
pub(super) fn read(section: &mut Section<'_>, other_tags: &[Arc<str>]) -> JsonSettings {
    let measurement: String = section.required("measurement");
    if measurement.len() > limits::NAME_BYTES_MAX {
        section.refuse("measurement", format!("it is over the limit of {} bytes", limits::NAME_BYTES_MAX));
    }
    let time = section.parsed("time", JsonPath::parse);
    let time_unit = section.choice("time_unit", &TIME_UNITS);
    let time_format = section.parsed("time_format", |format| match format.contains('%') {
        true => Ok(format.to_owned()),
        false => Err(format!("{format:?} is no pattern of strptime, such as \"%d.%m.%Y %H:%M:%S\"")),
    });
    for key in ["time_unit", "time_format"].into_iter().filter(|key| section.has(key) && !section.has("time")) {
        section.refuse(key, "it needs time, which names the key of the time");
    }
    let mistakes_before = section.mistake_count();
    let (tags, fields) = (read_tags(section), read_fields(section));
    let is_complete = section.mistake_count() == mistakes_before;
    let mut names = other_tags.to_vec();
    let own = tags.iter().map(|tag| ("tags", &tag.0)).chain(fields.iter().map(|field| ("fields", &field.0)));
    for (key, name) in own {
        if !name_is_valid(name) {
            section.refuse(key, format!("{name:?} is no name: use 1 to {} bytes", limits::NAME_BYTES_MAX));
        } else if names.contains(name) {
            section.refuse(key, format!("{name:?} is the name of a tag or field already"));
        }
        names.push(Arc::clone(name));
    }
    let counts =
        [("tags", other_tags.len() + tags.len(), limits::TAGS_MAX), ("fields", fields.len(), limits::FIELDS_MAX)];
    for (key, count, max) in counts.into_iter().filter(|(_, count, max)| count > max) {
        section.refuse(key, format!("{count} are over the limit of {max}"));
    }
    let mapping = JsonMapping { time, time_unit_nanos: time_unit.map(Precision::nanos), time_format, tags, fields };
    JsonSettings { measurement: measurement.into(), mapping, time_unit, is_complete }
}

/// Reads `["city", "/device/id"]` or `{ device = "/device/id" }`.
fn read_tags(section: &mut Section<'_>) -> Vec<(Arc<str>, JsonPath)> {
    if section.has_table("tags") {
        return section.entries("tags", |tags, name| Some((name.into(), tags.parsed(name, JsonPath::parse)?)));
    }
    let list = section.optional::<Vec<String>>("tags").unwrap_or_default();
    let paths = list.iter().filter_map(|text| JsonPath::parse(text).map_err(|why| section.refuse("tags", why)).ok());
    paths.map(|path| (path.name().into(), path)).collect()
}

/// Reads `{ value = "float", "/a/b" = "float", c = { from = "/a/c", type = "float" } }`.
fn read_fields(section: &mut Section<'_>) -> Vec<(Arc<str>, JsonPath, FieldType)> {
    let types = FieldType::ALL.map(|field_type| (field_type.name(), field_type));
    section.require("fields");
    let mistakes_before = section.mistake_count();
    let fields = section.entries("fields", |fields, key| {
        if !fields.has_table(key) {
            let field_type = fields.choice(key, &types)?;
            let path = JsonPath::parse(key).map_err(|why| fields.refuse(key, why)).ok()?;
            return Some((path.name().into(), path, field_type));
        }
        fields.table(key, |field| {
            field.require("from");
            field.require("type");
            let (path, field_type) = (field.parsed("from", JsonPath::parse), field.choice("type", &types));
            Some((key.into(), path?, field_type?))
        })?
    });
    if fields.is_empty() && section.has("fields") && section.mistake_count() == mistakes_before {
        section.refuse("fields", "a row needs a field, as in { value = \"float\" }");
    }
    fields
}
