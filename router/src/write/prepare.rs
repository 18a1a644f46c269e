//! Checks the rows of a request against the map, assigns them to shards, and encodes a batch for each. Pure and
//! deterministic: the same rows under the same rules give the same frames, so a retry is the same request.

mod samples; // the same for samples of metrics

use std::collections::BTreeMap;
use std::sync::Arc;

use hashbrown::HashTable;
use meridian_client::{Database, Map};
use meridian_dialect::line_protocol::{Line, Lines, Precision};
use meridian_frame::PushError;
use meridian_proto::v1;
use meridian_types::{
    ClusterVersion, Failure, FieldType, Reservation, ShardId, Timestamp, ValueRef, limits, metrics, name_is_valid,
};

use super::encoded_frame::EncodedFrame;
use super::new_fields::NewFields;
use super::refused::{RefusedRows, RowError};
use super::schemas::{RequestSchemas, Schema};
use super::series_cache::SeriesCache;
use super::series_limit::RefusedSeries;
use super::shard_batch::{Naming, ShardBatch};
use super::shard_samples::ShardSamples;
use super::source::{Row, Series, Source, parts};
use super::target::Route;
use super::{no_owner, over_limit};

/// The conditions that the rows of a request must meet, and how they are encoded.
#[derive(Clone, Debug)]
pub(crate) struct Rules {
    pub(crate) map: Arc<Map>,
    pub(crate) database: Arc<Database>,
    /// Time of rows that come without one; `None` refuses them.
    pub(crate) default_time: Option<Timestamp>,
    /// The first time that a row may have.
    pub(crate) earliest: Timestamp,
    /// The last time that a row may have.
    pub(crate) latest: Timestamp,
    /// Arrival of the request. Times are compared with it to detect a missing precision.
    pub(crate) now: Timestamp,
    /// Refuses requests that need more than one frame for a shard.
    pub(crate) one_frame: bool,
    /// Encodes series by their numbers, where these are known. A request that may be retried through another router is
    /// encoded with keys only, so that the retry has the same bytes.
    pub(crate) by_number: bool,
    /// Set once the catalogue had no room for a new field: a field that the map still lacks is refused.
    pub(crate) registered: bool,
    /// Takes all fields for registered, with the types that the rows have. For frames that are only checked.
    pub(crate) assumes_fields: bool,
    /// Series that each shard has refused for a limit.
    pub(crate) refused_series: Option<Arc<BTreeMap<ShardId, RefusedSeries>>>,
}

impl Rules {
    pub(super) fn route(&self) -> Route {
        Route::new(self.database.id, &self.map)
    }

    fn naming(&self) -> Naming {
        match self.by_number {
            false => Naming::Keys,
            true if self.map.cluster_version() < ClusterVersion::V0_2 => Naming::Numbers,
            true => Naming::SharedTables,
        }
    }
}

/// Frames that each fit one proposal. Those of a shard have the order of the rows.
pub(super) type Frames = BTreeMap<ShardId, Vec<EncodedFrame>>;

/// The rows of one request, checked and encoded.
#[derive(Default, Debug)]
pub(crate) struct Prepared {
    /// Valid rows.
    pub(super) frames: Frames,
    /// Shards that get rows, each with the number of their field values.
    pub(super) points: Vec<(ShardId, u64)>,
    pub(crate) refused: RefusedRows,
    /// Number of rows, valid or not.
    pub(crate) rows: u64,
    /// Values of valid rows that a later row of the same frame replaces.
    pub(crate) replaced: u64,
    /// Fields that the map lacks. If there are any, there are no frames.
    pub(super) new_fields: NewFields,
    /// True if a row was refused for its type or its time. The field or the retention may have changed since this map.
    pub(super) may_be_outdated: bool,
    /// Counts the series that the cache did not have.
    _held: Option<Reservation>,
}

impl Prepared {
    /// Returns the number of field values in the valid rows.
    pub(super) fn points_total(&self) -> u64 {
        self.points.iter().map(|(_, points)| points).sum()
    }
}

/// Checks and encodes all rows of a request. An error refuses the request as a whole.
pub(crate) fn prepare(rules: &Rules, cache: &SeriesCache, source: &Source) -> Result<Prepared, Failure> {
    let mut batches = ShardBatches::default();
    let mut prepared = read(rules, cache, source, &mut batches)?;
    if !prepared.new_fields.is_empty() {
        return Ok(prepared);
    }
    prepared.frames = batches.encode();
    prepared.replaced = replaced(&prepared.frames);
    match prepared.frames.iter().find(|(_, frames)| rules.one_frame && frames.len() > 1) {
        Some((shard, _)) => Err(not_one_frame(*shard)),
        None => Ok(prepared),
    }
}

/// Encodes the rows of several requests to one database in the same frames. Returns these, and the rest of what is
/// known of each request. A request that is `None` has no row in them, and must be prepared alone: it is refused, or
/// needs the catalogue.
pub(super) fn prepare_together(requests: &[(Rules, Source)], cache: &SeriesCache) -> (Frames, Vec<Option<Prepared>>) {
    let mut takes_part = vec![true; requests.len()];
    // The first pass finds the requests that must be left out, and most often there are none.
    for _ in 0..2 {
        let mut batches = ShardBatches::default();
        let read_one = |((rules, source), takes_part): (&(Rules, Source), &bool)| {
            let prepared = takes_part.then(|| read(rules, cache, source, &mut batches))?.ok()?;
            (prepared.new_fields.is_empty() && !prepared.may_be_outdated).then_some(prepared)
        };
        let all: Vec<_> = requests.iter().zip(&takes_part).map(read_one).collect();
        let fits: Vec<bool> = all.iter().map(Option::is_some).collect();
        if fits != takes_part {
            takes_part = fits;
            continue;
        }
        let frames = batches.encode();
        // Each request is told how many of its own values it has replaced, which shared frames do not say.
        if replaced(&frames) > 0 {
            break;
        }
        return (frames, all);
    }
    (Frames::new(), requests.iter().map(|_| None).collect())
}

/// Checks the rows of a request, and adds the valid ones to the batches of their shards. The result has no frames yet.
fn read(rules: &Rules, cache: &SeriesCache, source: &Source, batches: &mut ShardBatches) -> Result<Prepared, Failure> {
    let mut rows = Rows::new(rules, cache, source.unit(), batches);
    let all_read = match source {
        Source::Lines { body, precision } => rows.read_lines(cache, body, precision.unwrap_or(Precision::Nanos)),
        Source::Rows { rows: list, .. } => rows.read_list(list),
        Source::Samples(batch) => rows.read_samples(cache, batch),
    };
    let Rows { refused, count, new_fields, may_be_outdated, held, .. } = rows;
    let points = batches.end_request();
    all_read.map(|()| Prepared {
        points,
        refused,
        rows: count,
        new_fields,
        may_be_outdated,
        _held: held,
        ..Prepared::default()
    })
}

/// The valid rows of some requests, by shard.
#[derive(Debug, Default)]
struct ShardBatches {
    rows: BTreeMap<ShardId, ShardBatch>,
    /// A hash table, because each sample has another shard than the one before.
    samples: HashTable<ShardSamples>,
}

impl ShardBatches {
    /// Ends a request. Returns the shards that have got rows of it, in order, each with the number of their values.
    fn end_request(&mut self) -> Vec<(ShardId, u64)> {
        let rows = self.rows.iter_mut().map(|(shard, batch)| (*shard, batch.end_request()));
        let samples = self.samples.iter_mut().map(|batch| (batch.shard, batch.end_request()));
        let mut points: Vec<_> = rows.chain(samples).filter(|(_, points)| *points > 0).collect();
        points.sort_unstable();
        points
    }

    fn encode(self) -> Frames {
        let mut frames: Frames = self.rows.into_iter().map(|(shard, batch)| (shard, batch.finish())).collect();
        for batch in self.samples {
            frames.entry(batch.shard).or_default().extend(batch.finish());
        }
        frames.retain(|_, frames| !frames.is_empty());
        frames
    }
}

fn replaced(frames: &Frames) -> u64 {
    frames.values().flatten().map(|frame| frame.replaced).sum()
}

/// The rows read so far: the valid ones in a batch for each shard.
#[derive(Debug)]
struct Rows<'a> {
    rules: &'a Rules,
    schemas: RequestSchemas<'a>,
    shards: &'a mut ShardBatches,
    new_fields: NewFields,
    refused: RefusedRows,
    count: u64,
    points: usize,
    /// Unit of the times. `None` if the client has left it open: only then are they suspected of another one.
    unit: Option<Precision>,
    default_time: Option<Timestamp>,
    last: LastRow,
    may_be_outdated: bool,
    held: Option<Reservation>,
}

/// Measurement and fields of the last row that was looked up and valid. The next row mostly has the same fields, and
/// the same measurement or one of the same schema. It needs no lookup then.
#[derive(Default, Debug)]
struct LastRow {
    measurement: String,
    schema: Option<Schema>,
    fields: Vec<(String, FieldType)>,
    shape: u64,
    /// True if some fields have integers where the map says float.
    has_integers_for_floats: bool,
}

impl LastRow {
    fn has_fields_of(&mut self, row: &Row<'_>) -> bool {
        if row.shape != 0 && row.shape == self.shape {
            return true;
        }
        let same = |((name, value), known): (&(&str, ValueRef<'_>), &(String, FieldType))| {
            *name == known.0 && value.field_type() == known.1
        };
        let has_them = self.fields.len() == row.fields.len() && row.fields.iter().zip(&self.fields).all(same);
        if has_them {
            self.shape = row.shape;
        }
        has_them
    }

    fn set(&mut self, row: &Row<'_>, schema: Option<Schema>, has_integers_for_floats: bool) {
        if !self.has_fields_of(row) {
            self.fields.clear();
            self.fields.extend(row.fields.iter().map(|(name, value)| ((*name).to_owned(), value.field_type())));
        }
        (self.shape, self.schema, self.has_integers_for_floats) = (row.shape, schema, has_integers_for_floats);
        row.measurement.clone_into(&mut self.measurement);
    }
}

/// Fields of one row that the map lacks.
type NewFieldsOf<'a> = Vec<(&'a str, FieldType)>;

impl<'a> Rows<'a> {
    fn new(rules: &'a Rules, cache: &'a SeriesCache, unit: Option<Precision>, shards: &'a mut ShardBatches) -> Self {
        Self {
            rules,
            schemas: RequestSchemas::new(&cache.schemas),
            shards,
            new_fields: NewFields::default(),
            refused: RefusedRows::default(),
            count: 0,
            points: 0,
            unit,
            // InfluxDB gives such rows the time of their arrival in the precision of the request.
            default_time: rules.default_time.map(|time| unit.map_or(time, |unit| unit.floor(time))),
            last: LastRow::default(),
            may_be_outdated: false,
            held: None,
        }
    }

    fn read_lines(&mut self, cache: &SeriesCache, body: &[u8], precision: Precision) -> Result<(), Failure> {
        let table = cache.table(&self.rules.database);
        let mut series = cache.reader(&self.rules.database, &table);
        let mut lines = Lines::new(body, precision);
        while let Some(line) = lines.next(&mut series) {
            match line {
                Ok(Line { number, series, time, fields, shape }) => {
                    let (measurement, series) = (series.measurement(), Series::Cached(&series));
                    self.add(number as u64, &Row { measurement, series, time, fields: &fields, shape })?;
                }
                Err(bad) => self.refuse(bad.number as u64, &bad.reason.into()),
            }
            series.reserve(&mut self.held)?;
        }
        series.finish();
        Ok(())
    }

    fn read_list(&mut self, rows: &[v1::Row]) -> Result<(), Failure> {
        for (row, number) in rows.iter().zip(0..) {
            match parts(row) {
                Ok((key, time, fields)) => {
                    let (measurement, series) = (&*row.measurement, Series::Key(&key));
                    self.add(number, &Row { measurement, series, time, fields: &fields, shape: 0 })?;
                }
                Err(error) => self.refuse(number, &error),
            }
        }
        Ok(())
    }

    fn refuse(&mut self, number: u64, error: &RowError) {
        self.count += 1;
        self.may_be_outdated |= error.depends_on_map();
        self.refused.add(number, error);
    }

    /// Checks a row and adds it to the batch of its shard.
    fn add(&mut self, number: u64, row: &Row<'_>) -> Result<(), Failure> {
        if let Some(marker) = metrics::missing_marker(row.measurement, row.fields.iter().copied())
            && self.rules.map.cluster_version() >= ClusterVersion::V0_4
        {
            return self.add(number, &Row { fields: &[row.fields[0], marker], shape: 0, ..row.clone() });
        }
        self.points += row.fields.len();
        if self.points > limits::REQUEST_POINTS_MAX {
            let max = limits::REQUEST_POINTS_MAX;
            return Err(over_limit(format!("the request has over {max} points (field values): send fewer at a time")));
        }
        let Some(time) = self.admit(number, row)? else { return Ok(()) };
        let Some(shard) = self.accepting_shard(number, row, time)? else { return Ok(()) };
        let batch = self.shards.rows.entry(shard).or_insert_with(|| ShardBatch::new(shard, self.rules.naming()));
        let pushed = if self.last.has_integers_for_floats {
            let fields = with_stored_types(self.rules, row);
            batch.push(&Row { fields: &fields, shape: 0, ..row.clone() }, time, self.last.schema)
        } else {
            batch.push(row, time, self.last.schema)
        };
        if let Err(error) = pushed {
            self.refused.add(number, &error.into());
        }
        Ok(())
    }

    /// Counts and checks a row, and returns its time if it is to be encoded now.
    #[inline]
    fn admit(&mut self, number: u64, row: &Row<'_>) -> Result<Option<Timestamp>, Failure> {
        let (time, new_fields) = match self.check(row) {
            Ok(checked) => checked,
            Err(error) => {
                self.refuse(number, &error);
                return Ok(None);
            }
        };
        self.count += 1;
        for (name, field_type) in new_fields {
            self.new_fields.add(row.measurement, name, field_type)?;
        }
        // All rows are read again once these fields are registered.
        Ok(self.new_fields.is_empty().then_some(time))
    }

    /// Returns the shard of an admitted row. Refuses the row instead if that shard does not take its series.
    #[inline]
    fn accepting_shard(&mut self, number: u64, row: &Row<'_>, time: Timestamp) -> Result<Option<ShardId>, Failure> {
        let Rules { map, database, refused_series, .. } = self.rules;
        if map.cluster_version() < ClusterVersion::V0_4 && row.series.is_wide() {
            self.may_be_outdated = true;
            self.refused.add(number, &RowError::EarlyWideSeries);
            return Ok(None);
        }
        let shard = match row.series {
            Series::Cached(series) => series.owner(map, database, time),
            Series::Key(key) => database.shard_of(row.measurement, key, time),
        };
        let shard = shard.ok_or_else(|| no_owner(map))?;
        if let Some(error) = refused_series.as_ref().and_then(|refused| refused.get(&shard)?.error_of(row)) {
            self.refused.add(number, &error);
            return Ok(None);
        }
        Ok(Some(shard))
    }

    /// Returns the row's time and its new fields, if the time is allowed and all known fields have their types.
    fn check<'r>(&mut self, row: &Row<'r>) -> Result<(Timestamp, NewFieldsOf<'r>), RowError> {
        let time = row.time.or(self.default_time).ok_or(RowError::NoTime)?;
        self.check_time(time)?;
        let is_same = self.last.measurement == row.measurement;
        let schema = if is_same { self.last.schema } else { self.schema_of(row) };
        if (is_same || schema.is_some() && schema == self.last.schema) && self.last.has_fields_of(row) {
            return Ok((time, Vec::new()));
        }
        if self.rules.assumes_fields {
            return Ok((time, Vec::new()));
        }
        let known = self.rules.map.fields(self.rules.database.id, row.measurement);
        let type_of = |name: &str| known.and_then(|fields| fields.get(name)).copied();
        let (mut new_fields, mut has_integers_for_floats) = (Vec::new(), false);
        for (name, value) in row.fields {
            match type_of(name) {
                Some(stored) if stored == value.field_type() => {}
                Some(FieldType::F64) if value.field_type().is_whole() => has_integers_for_floats = true,
                Some(stored) => return Err(self.conflict(row, name, stored, *value)),
                None => new_fields.push((*name, value.field_type())),
            }
        }
        if let Some((name, _)) = new_fields.first() {
            check_name("measurement", row.measurement)?;
            new_fields.iter().try_for_each(|(name, _)| check_name("field", name))?;
            if self.rules.registered {
                let (measurement, field) = (row.measurement.to_owned(), (*name).to_owned());
                return Err(RowError::NoRoom { measurement, field });
            }
        } else {
            self.last.set(row, schema, has_integers_for_floats);
        }
        Ok((time, new_fields))
    }

    /// Returns the schema of the measurement of a line, if the map has one. Samples fill a table by themselves.
    fn schema_of(&mut self, row: &Row<'_>) -> Option<Schema> {
        let Series::Cached(series) = row.series else { return None };
        if row.measurement == metrics::MEASUREMENT {
            return None;
        }
        series.schema(&self.rules.map, self.rules.database.id, &mut self.schemas)
    }

    fn check_time(&self, time: Timestamp) -> Result<(), RowError> {
        if self.unit.is_none()
            && let Some(unit) = Precision::Nanos.meant(time, self.rules.now)
        {
            return Err(RowError::Unit { time, unit });
        }
        if time > self.rules.latest {
            return Err(RowError::Ahead { time, latest: self.rules.latest });
        }
        if time < self.rules.earliest {
            let Database { retention, name, kept_from, .. } = &*self.rules.database;
            let (retention, database, from) = (*retention, name.clone(), *kept_from);
            if self.rules.now < from {
                return Err(RowError::FutureCutoff { time, from, now: self.rules.now });
            }
            return Err(match time < from {
                true => RowError::Gone { time, from, database },
                false => RowError::Old { time, retention, database },
            });
        }
        Ok(())
    }

    fn conflict(&self, row: &Row<'_>, name: &str, stored: FieldType, value: ValueRef<'_>) -> RowError {
        let (measurement, field) = (row.measurement.to_owned(), name.to_owned());
        match (stored.is_whole(), value.field_type()) {
            (true, FieldType::F64) => {
                RowError::Whole { measurement, field, stored, database: self.rules.database.name.clone() }
            }
            (_, seen) => RowError::Type { measurement, field, stored, seen },
        }
    }
}

/// Returns the row's fields with the types that the map has for them: integers become floats where it says float.
fn with_stored_types<'r>(rules: &Rules, row: &Row<'r>) -> Vec<(&'r str, ValueRef<'r>)> {
    let known = rules.map.fields(rules.database.id, row.measurement);
    let type_of = |name: &str, value: ValueRef<'_>| {
        known.and_then(|fields| fields.get(name)).copied().unwrap_or(value.field_type())
    };
    row.fields.iter().map(|(name, value)| (*name, value.stored_as(type_of(name, *value)))).collect()
}

fn check_name(what: &'static str, name: &str) -> Result<(), PushError> {
    if name_is_valid(name) { Ok(()) } else { Err(PushError::Name { what, bytes: name.len() }) }
}

/// Refuses a request whose id allows one frame per shard, and which needs more.
pub(super) fn not_one_frame(shard: ShardId) -> Failure {
    let max = limits::PROPOSAL_BYTES_MAX;
    over_limit(format!(
        "the part for {shard} is over {max} bytes, and a request id names one frame a shard: send fewer rows at a time"
    ))
}

#[cfg(test)]
mod tests;
