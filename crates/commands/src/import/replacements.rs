//! Warns of stored rows that an import replaces although their text differs. Such rows mostly belong to another device
//! or place, whose column should be a tag. Compares a sample of bounded size, and never stops an import.

use std::collections::{BTreeMap, BTreeSet};

use meridian_client::{PackedRow, hash_series, row_points};
use meridian_proto::v1;
use meridian_tabular::{ColumnRole, ImportOptions, is_time_text};
use meridian_types::{FieldType, Timestamp, ValueRef};

use super::advice::quoted;
use super::check::{CheckedTables, ImportInputs, ImportRefusal};
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output::{self, counted};

/// Most texts of the input that are compared.
const TEXTS_MAX: usize = 100_000;
/// Most stored rows of a measurement that are compared.
const STORED_ROWS_MAX: u64 = 1_000_000;
/// Most measurements that are compared.
const MEASUREMENTS_MAX: usize = 20;

/// Texts of the input in fields that the database has too.
#[derive(Default)]
pub(super) struct TextSample {
    /// The hash of each text, by the hash of its point. The least keys are kept, so that all rows have the same chance.
    texts: BTreeMap<u64, u64>,
    measurements: BTreeMap<String, SampledMeasurement>,
}

struct SampledMeasurement {
    fields: BTreeSet<String>,
    first: i64,
    last: i64,
}

impl TextSample {
    /// Reads the tables, unless none can replace stored text or `--allow-overwrites` is given. Blocks.
    pub(super) fn take(inputs: ImportInputs<'_>, checked: &mut CheckedTables) -> Result<Self, ImportRefusal> {
        let mut sample = Self::default();
        let options = checked.options.clone();
        let mut stored = options.stored.iter().flat_map(|table| &table.fields);
        if options.allows_overwrites || stored.all(|field| field.1 != FieldType::Str) {
            return Ok(sample);
        }
        inputs.read_tables(checked, |_, reader| {
            let mapping = reader.mapping();
            let is_stored = |name: &String| options.stored.iter().any(|table| table.measurement == *name);
            let has_text = mapping.columns.iter().any(|column| column.role == ColumnRole::Field(Some(FieldType::Str)));
            if !has_text || !mapping.measurement.as_ref().is_none_or(is_stored) {
                return Ok(true);
            }
            reader.visit_rows(|_, row| {
                sample.observe(row, &options);
                Ok(true)
            })
        })?;
        Ok(sample)
    }

    /// Compares the sample with the database, and prints a warning for each measurement in which they differ.
    pub(super) async fn warn(self, server: &Server, database: &str) {
        for (name, measurement) in &self.measurements {
            let select = v1::Select {
                database: database.to_owned(),
                measurement: name.clone(),
                fields: measurement.fields.iter().cloned().collect(),
                range: Some(v1::TimeRange { start: measurement.first, end: measurement.last.saturating_add(1) }),
                limit: Some(STORED_ROWS_MAX),
                ..v1::Select::default()
            };
            output::say(&match self.compare(server, select).await {
                Ok(warning) => warning.unwrap_or_default(),
                Err(error) => format!("warning: the stored rows of {name:?} were not compared with the input: {error}"),
            });
        }
    }

    fn observe(&mut self, row: &PackedRow, options: &ImportOptions) {
        let (name, time) = (row.measurement(), row.time.unwrap_or_default());
        for (field, value) in row.fields() {
            let ValueRef::Str(text) = value else { continue };
            let has_room = self.measurements.len() < MEASUREMENTS_MAX || self.measurements.contains_key(name);
            if !has_room || options.stored_type(name, field) != Some(FieldType::Str) {
                continue;
            }
            let new = SampledMeasurement { fields: BTreeSet::new(), first: time, last: time };
            let measurement = self.measurements.entry(name.to_owned()).or_insert(new);
            measurement.fields.insert(field.to_owned());
            (measurement.first, measurement.last) = (measurement.first.min(time), measurement.last.max(time));
            self.texts.insert(point_hash(row.series_hash(), time, field), hash_series(text, []));
            if self.texts.len() > TEXTS_MAX {
                self.texts.pop_last();
            }
        }
    }

    /// Returns the warning for the stored rows that a query selects.
    async fn compare(&self, server: &Server, select: v1::Select) -> Result<Option<String>, CliError> {
        let name = select.measurement.clone();
        let mut data = server.data().await?;
        let mut replies = server.ask(data.query(server.timed(select))).await?.into_inner();
        let (mut columns, mut count, mut example) = (Vec::new(), 0, None);
        while let Some(reply) = server.ask(replies.message()).await? {
            columns.extend(reply.header.unwrap_or_default().columns);
            let rows = reply.rows.unwrap_or_default();
            let hash = |set: &v1::TagSet| hash_series(&name, set.tags.iter().map(|tag| (&*tag.key, &*tag.value)));
            let series = Vec::from_iter(rows.tag_sets.iter().map(hash));
            let mut differing = BTreeSet::new();
            for (column, values) in columns.iter().zip(&rows.columns) {
                let places = (0_u32..).zip(rows.times.iter().zip(&rows.tags));
                let present = places.filter(|(at, _)| values.absent.binary_search(at).is_err());
                for ((at, (time, tags)), text) in present.zip(&values.text) {
                    let point = series.get(*tags as usize).map(|series| point_hash(*series, *time, &column.name));
                    if point.and_then(|point| self.texts.get(&point)).is_some_and(|new| *new != hash_series(text, [])) {
                        differing.insert(at);
                        example.get_or_insert_with(|| (column.name.clone(), *time, text.chars().take(48).collect()));
                    }
                }
            }
            count += differing.len() as u64;
        }
        Ok(example.map(|(field, time, text): (String, i64, String)| {
            let (kind, flag) = match is_time_text(&text) {
                true => ("belongs to the time", "it in --time-column".to_owned()),
                false => ("names a device or a place", format!("--tags {}", quoted(&field))),
            };
            format!(
                "warning: the import replaces at least {} of {name:?} with other text: {field:?} is {text:?} at {} in \
                 the database. If that column {kind}, run InfluxQL's DROP MEASUREMENT {name:?}, and \
                 import all its files with {flag}",
                counted(count, "stored row"),
                Timestamp::default().saturating_add(time)
            )
        }))
    }
}

fn point_hash(series: u64, time: i64, field: &str) -> u64 {
    row_points(series ^ hash_series(field, []), time, []).0
}
