//! Reads all tables before the first write, so that an import that is in doubt stores nothing. Calls block.
//!
//! Rows that would overwrite each other lack a tag or a part of their time. A text column with few values that tells
//! them apart becomes a tag. Anything less certain is refused, with the flags that could help.

use std::cmp::Reverse;
use std::ops::RangeInclusive;

use meridian_env::Env;
use meridian_tabular::{
    AmbiguousTime, FileFormat, FlagChoice, ImportOptions, SeriesTimes, is_time_text, zones_that_repeat,
};
use meridian_types::{Code, Failure};

use super::file::InputFile;
use super::overwrites::{FieldProfile, OverwriteReport, OverwriteSearch, Overwrites};
use super::table::{TableError, TableReader};
use crate::failure::CliError;
use crate::write::position;

/// Most tables that stay open from their check until they are imported. Others are inferred again.
const OPEN_TABLES_MAX: usize = 4;
/// Most tags that are tried together.
const TAGS_MAX: usize = 8;
/// Most fields that are tried for each of them.
const CANDIDATES_MAX: usize = 3;
/// A tag changes from row to row at most so many times more often than it tells two rows apart. A column such as the
/// direction of the wind differs in a few colliding rows by chance.
const CHANGES_PER_CONFLICT_MAX: u64 = 100;

/// The inputs of one import.
#[derive(Clone, Copy)]
pub(super) struct ImportInputs<'a> {
    pub(super) env: &'a Env,
    pub(super) files: &'a [InputFile],
    /// The names of the files in reports.
    pub(super) names: &'a [String],
    /// The times that the database takes.
    pub(super) accepted_times: &'a RangeInclusive<i64>,
}

/// Tables that can be imported.
#[derive(Default)]
pub(super) struct CheckedTables {
    /// With the tags that were inferred.
    pub(super) options: ImportOptions,
    /// Readers in front of their first row, with the indexes of their files.
    pub(super) open: Vec<(usize, TableReader)>,
    pub(super) overwrites: Overwrites,
    pub(super) time_choices: Vec<FlagChoice>,
    /// True if a table has times of day.
    pub(super) has_clocks: bool,
}

/// A refusal of the input, which other flags may lift.
pub(super) struct ImportRefusal {
    pub(super) error: CliError,
    /// The most likely first.
    pub(super) choices: Vec<FlagChoice>,
    pub(super) overwrites: Option<Box<OverwriteReport>>,
}

impl ImportInputs<'_> {
    /// Checks all tables, and infers the tags that their rows need.
    pub(super) fn check(self, options: &ImportOptions) -> Result<CheckedTables, ImportRefusal> {
        let refusal = match self.survey(options) {
            Ok(checked) if checked.overwrites.conflicts == 0 || options.allows_overwrites => return Ok(checked),
            Ok(checked) => return self.resolve_conflicts(checked),
            Err(refusal) => refusal,
        };
        // Only the order within each series tells the passes of a repeated hour apart, so the tags must come first.
        if matches!(refusal.choices.first(), Some(FlagChoice::AmbiguousTime(_))) {
            let mut skipping = options.clone();
            skipping.time.ambiguous = Some(AmbiguousTime::Skip);
            if let Some(tagged) =
                self.check(&skipping).ok().filter(|found| found.options.inferred_tags != options.inferred_tags)
            {
                return self.check(&ImportOptions { inferred_tags: tagged.options.inferred_tags, ..options.clone() });
            }
        }
        Err(refusal)
    }

    /// Infers the mapping of each table, and searches for overwrites unless the order of the rows rules them out.
    fn survey(self, options: &ImportOptions) -> Result<CheckedTables, ImportRefusal> {
        let mut checked = CheckedTables { options: options.clone(), ..CheckedTables::default() };
        let mut measurements = std::collections::BTreeSet::new();
        let mut are_distinct = true;
        for (index, file) in self.tables(options) {
            let reader = self.open(file, options)?;
            let is_alone = match &reader.mapping().measurement {
                Some(measurement) => measurements.insert(measurement.clone()),
                None => self.tables(options).nth(1).is_none(),
            };
            are_distinct &= is_alone && reader.has_distinct_times();
            checked.has_clocks |= !reader.mapping().has_only_dates;
            if checked.time_choices.is_empty() {
                checked.time_choices.clone_from(&reader.mapping().time_choices);
            }
            if checked.open.len() < OPEN_TABLES_MAX {
                checked.open.push((index, reader));
            }
        }
        if are_distinct {
            return Ok(checked);
        }
        let mut times = SeriesTimes::default();
        self.read_rows(&mut checked, |_, row| {
            times.observe(row.series_hash(), row.time);
            Ok(times.are_distinct())
        })?;
        if !times.are_distinct() {
            let mut search = OverwriteSearch::new(self.env);
            self.read_rows(&mut checked, |position, row| search.observe(position, row).map(|()| true))?;
            checked.overwrites = search.finish()?;
        }
        Ok(checked)
    }

    /// Shows each good row to `visit`, until that returns false. Leaves the open readers in front of their first rows.
    pub(super) fn read_rows(
        self,
        checked: &mut CheckedTables,
        mut visit: impl FnMut(usize, &meridian_client::PackedRow) -> Result<bool, CliError>,
    ) -> Result<(), ImportRefusal> {
        self.read_tables(checked, |index, reader| reader.visit_rows(|line, row| visit(position(index, line), row)))
    }

    /// Hands each table to `read` with the index of its file, until that returns false. Rewinds the open readers.
    pub(super) fn read_tables(
        self,
        checked: &mut CheckedTables,
        mut read: impl FnMut(usize, &mut TableReader) -> Result<bool, CliError>,
    ) -> Result<(), ImportRefusal> {
        for (index, file) in self.tables(&checked.options) {
            let mut opened = None;
            let reader = match checked.open.iter_mut().find(|open| open.0 == index) {
                Some((_, reader)) => reader,
                None => opened.insert(self.open(file, &checked.options)?),
            };
            let goes_on = read(index, reader)?;
            reader.rewind()?;
            if !goes_on {
                break;
            }
        }
        Ok(())
    }

    /// Returns the tables that need a check. Those of a complete export have distinct rows, and nothing to infer.
    fn tables(&self, options: &ImportOptions) -> impl Iterator<Item = (usize, &InputFile)> {
        let has_flags = !options.ignore.is_empty() || !options.types.is_empty() || options.measurement.is_some();
        let is_trusted = move |file: &InputFile| file.is_exported && !has_flags;
        let is_table = move |file: &InputFile| file.format != FileFormat::LineProtocol && !is_trusted(file);
        self.files.iter().enumerate().filter(move |(_, file)| is_table(file) && file.is_selected(options))
    }

    fn open(self, file: &InputFile, options: &ImportOptions) -> Result<TableReader, ImportRefusal> {
        TableReader::open(&*self.env.disk, file, options).map_err(|TableError { error, mut choices }| {
            // ZIP files often hold descriptions beside one file of rows.
            let members = self.files.iter().filter(|other| other.is_beside(file) && options.member.is_none());
            let largest = members.max_by_key(|member| member.bytes).filter(|largest| largest.name != file.name);
            choices.splice(..0, largest.and_then(|largest| largest.member.clone()).map(FlagChoice::Member));
            ImportRefusal { error, choices, overwrites: None }
        })
    }

    fn resolve_conflicts(self, mut checked: CheckedTables) -> Result<CheckedTables, ImportRefusal> {
        checked.open.clear();
        let options = &checked.options;
        if options.tags.is_empty()
            && let Some(tagged) = self.add_tags(&checked, &|field, _| is_evident_tag(field, options))
            && tagged.overwrites.conflicts == 0
        {
            return Ok(tagged);
        }
        let tagged = self.likely_tags(&checked).into_iter().flat_map(|tagged| tagged.options.inferred_tags);
        let tags = Vec::from_iter(tagged.map(|(_, name)| name));
        let mut report = checked.overwrites.report(self.names).expect("a conflict has a first row");
        report.suggested_tags = options.tags.iter().filter(|_| !tags.is_empty()).chain(&tags).cloned().collect();
        let is_shifted = matches!(options.time.ambiguous, Some(AmbiguousTime::Earlier | AmbiguousTime::Later));
        let first = checked.overwrites.first.filter(|_| options.time.zone.is_none() && checked.has_clocks);
        let zones = first.map(|first| zones_that_repeat(first.time)).unwrap_or_default();
        let mut choices = Vec::from_iter(zones.into_iter().map(FlagChoice::TimeZone));
        choices.extend(checked.time_choices.iter().cloned());
        choices.extend(is_shifted.then_some(FlagChoice::AmbiguousTime(AmbiguousTime::Skip)));
        choices.extend((!tags.is_empty()).then_some(FlagChoice::Tags(tags)));
        choices.push(FlagChoice::AllowOverwrites);
        let mut remedy =
            "name the columns that distinguish such rows with --tags or --time-column, or keep only the last row with \
             --allow-overwrites"
                .to_owned();
        if first.is_some_and(|first| may_be_repeated_hour(first.time)) {
            remedy += "; if the times are local, --time-zone keeps both passes of the hour that repeats in autumn: \
                       name the zone in which they were recorded";
        }
        let file = if let [only] = self.files { format!("{}: ", only.name) } else { String::new() };
        let error = CliError::with_help(Failure::new(Code::BadRequest, file + &report.forecast()), remedy);
        Err(ImportRefusal { error, choices, overwrites: Some(Box::new(report)) })
    }

    /// Finds tags to advise. A number may be a reading that differs by chance, so it needs a name such as `id`, or to
    /// tell all rows apart. Only if nothing else helps, it is enough that it tells most apart.
    fn likely_tags(self, checked: &CheckedTables) -> Option<CheckedTables> {
        let is_likely = |field: &FieldProfile, is_first: bool| match field.first_text {
            Some(_) => {
                field.could_be_tag() && (is_first || CHANGES_PER_CONFLICT_MAX * field.conflicts >= field.changes)
            }
            None if field.is_named_as_id() => field.could_be_tag(),
            None => {
                let repeats = field.distinct_values() as u64 <= field.rows / 2;
                field.has_few_values() && if repeats { 4 } else { 2 } * field.conflicts >= field.rows
            }
        };
        let tagged = self.add_tags(checked, &is_likely)?;
        if tagged.overwrites.conflicts == 0 {
            return Some(tagged);
        }
        let is_name = |field: &FieldProfile| field.first_text.is_some() || field.is_named_as_id();
        let helps = checked.options.tags.is_empty() && 2 * tagged.overwrites.conflicts <= checked.overwrites.conflicts;
        self.add_tags(checked, &|field, is_first| is_name(field) && is_likely(field, is_first))
            .or(helps.then_some(tagged))
    }

    /// Makes tags of the fields that tell most rows apart, one by one, as long as that helps. `is_eligible` is also
    /// told if the field would be the first. Returns `None` if none helps.
    fn add_tags(
        self,
        start: &CheckedTables,
        is_eligible: &dyn Fn(&FieldProfile, bool) -> bool,
    ) -> Option<CheckedTables> {
        let mut best: Option<CheckedTables> = None;
        for _ in 0..TAGS_MAX {
            let CheckedTables { options, overwrites, .. } = best.as_ref().unwrap_or(start);
            let fields = overwrites.fields.iter().filter(|field| field.conflicts > 0 && !is_time_or_reading(field));
            let mut fields = Vec::from_iter(fields.filter(|field| is_eligible(field, best.is_none())));
            let most = fields.iter().map(|field| field.conflicts).max().unwrap_or_default();
            fields.sort_by_key(|field| Reverse(rank_as_tag(field, most)));
            let next = fields.iter().take(CANDIDATES_MAX).find_map(|field| {
                let mut options = options.clone();
                options.inferred_tags.push((field.measurement.clone(), field.name.clone()));
                self.survey(&options).ok().filter(|next| next.overwrites.conflicts < overwrites.conflicts)
            });
            let Some(next) = next else { break };
            best = Some(next);
        }
        best
    }
}

impl From<CliError> for ImportRefusal {
    fn from(error: CliError) -> Self {
        Self { error, choices: Vec::new(), overwrites: None }
    }
}

/// Rates a field as a tag, where the best one differs in `most` colliding rows. Of those that come near, text is first,
/// then a number that is named as an id, then the number with the fewest values.
fn rank_as_tag(field: &FieldProfile, most: u64) -> impl Ord {
    let is_near = 4 * field.conflicts >= 3 * most;
    match field.first_text {
        Some(_) => (is_near || field.conflicts >= field.changes, field.conflicts, false, Reverse(0)),
        None => (is_near || field.is_named_as_id(), 0, field.is_named_as_id(), Reverse(field.distinct_values())),
    }
}

/// True for text that is a time or a number with a fraction. As a tag, it would hide that rows have a wrong time.
fn is_time_or_reading(field: &FieldProfile) -> bool {
    let is_fraction = |text: &str| text.contains(['.', ',']) && text.replace(',', ".").parse::<f64>().is_ok();
    field.first_text.as_deref().is_some_and(|text| is_time_text(text) || is_fraction(text) && !field.is_named_as_id())
}

/// True for text that names something, unless the measurement has it as a field already.
fn is_evident_tag(field: &FieldProfile, options: &ImportOptions) -> bool {
    field.first_text.is_some()
        && CHANGES_PER_CONFLICT_MAX * field.conflicts >= field.changes
        && field.has_few_values()
        && options.stored_type(&field.measurement, &field.name).is_none()
}

/// True for the small hours of a Sunday, at which nearly all countries change their clocks.
fn may_be_repeated_hour(nanos: i64) -> bool {
    let hours = nanos.div_euclid(3_600 * 1_000_000_000);
    // The 4th of January 1970 was a Sunday.
    (hours - 3 * 24).rem_euclid(7 * 24) <= 3
}
