//! Answers `SHOW` statements, from the catalogue and from the names that shards list. All measurements are asked for at
//! once: first for their tags, if the statement needs these, and then for what it lists.

mod measurement_test; // conditions of SHOW MEASUREMENTS
mod server; // databases, policies and queries

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use jiff::tz::TimeZone;
use meridian_language::{Fault, Fields, Name, NamesLeaf, NamesOf, Result, Scalar};
use meridian_query::Predicate;
use meridian_types::TimeRange;

use self::measurement_test::{MeasurementTest, only_with_tags};
use crate::condition::{self, Conditions, LISTED_VALUE, MEASUREMENT_NAME};
use crate::held::HeldBytes;
use crate::policies::{PolicyScope, measurements_in};
use crate::rows::{GroupKey, SeriesPart, bytes_of};
use crate::select::{Context, taken};
use crate::source::Measurement;
use crate::syntax::{Cardinality, ColumnKind, Expression, Names, Show, ShowKind};
use crate::times;

/// Terms of conditions in one request. Each list has a copy of them, so very long ones take several requests.
const REQUEST_TERMS_MAX: usize = 1 << 20;
const STEP: &str = "SHOW";

/// A `SHOW` statement that is being answered.
#[derive(Debug)]
pub(super) struct ShowRun {
    /// Without time in its condition.
    show: Show,
    range: TimeRange,
    /// The condition for the shards, unless it differs from list to list.
    shared: Option<Vec<Predicate>>,
    /// True if the condition compares a tag with something other than a text, and that has no effect.
    skips_comparison: bool,
    /// Measurements that are not asked for yet, with their tags if the statement needs these.
    left: VecDeque<(Measurement, Vec<String>)>,
    /// The tags that are needed of each measurement before its lists.
    wanted_tags: Option<NamesOf>,
    asked: Vec<(Name, ListPurpose)>,
    /// Rows by the name of their series.
    found: BTreeMap<Name, Vec<Vec<Scalar>>>,
    /// Things that are counted, by measurement. Several policies may have the same.
    counted: BTreeMap<Name, Vec<String>>,
    held: HeldBytes,
}

#[derive(Debug)]
enum ListPurpose {
    /// One list of tags or series.
    Names,
    /// One list with the values of a tag.
    Values(Name),
    /// The lists that decide if a measurement is shown.
    Test(MeasurementTest),
}

impl ShowRun {
    pub(super) fn new(context: &Context, mut show: Show) -> Result<Self> {
        let mut times = times::Times::default();
        if let Some(condition) = show.condition.take() {
            (times, show.condition) = times::split(condition, context.now, &TimeZone::UTC)?;
        }
        if matches!(show.what, ShowKind::TagKeys) && show.cardinality.is_some() && times != times::Times::default() {
            return Err(Fault::new("SHOW TAG KEY CARDINALITY doesn't support time in WHERE clause: leave it out"));
        }
        let (conditions, skips_comparison) = tag_conditions(&show, show.condition.as_ref())?;
        if !conditions.rest.is_empty() {
            return Err(Fault::new("SHOW takes conditions that compare tags with texts"));
        }
        let tested = untyped_columns(show.condition.as_ref());
        let is_shared = !tested.contains(MEASUREMENT_NAME) && !tested.contains(LISTED_VALUE);
        let mut run = Self {
            show,
            range: times.range().map_err(|error| Fault::new(error.to_string()))?,
            shared: is_shared.then_some(conditions.pushed),
            skips_comparison,
            left: VecDeque::new(),
            wanted_tags: None,
            asked: Vec::new(),
            found: BTreeMap::new(),
            counted: BTreeMap::new(),
            held: context.held.sibling(),
        };
        match server::rows(&run.show, context)? {
            Some(rows) => _ = run.found.insert(run.series_name(&Name::default()), rows),
            None if matches!(run.show.what, ShowKind::ContinuousQueries) => {
                run.found = server::continuous_queries(context)
            }
            None => run.find_measurements(context)?,
        }
        let wants_tags = !run.left.is_empty()
            && (matches!(run.show.what, ShowKind::TagValues(..))
                && (run.only_key().is_none() || tested.contains(LISTED_VALUE))
                || run.fields_among(&tested).next().is_some());
        run.wanted_tags = wants_tags.then_some(NamesOf::Tags);
        Ok(run)
    }

    /// Returns what the client should know.
    pub(super) fn warning(&self) -> Option<&'static str> {
        let text = "tags are texts, so a comparison with a number or a boolean has no effect: put the value in single \
                    quotes";
        self.skips_comparison.then_some(text)
    }

    fn find_measurements(&mut self, context: &Context) -> Result<()> {
        let Show { database, sources, .. } = &self.show;
        let mut measurements =
            measurements_in(context, database.as_ref(), sources, PolicyScope::Show, &mut context.budget.clone())?;
        if let Some((names, is_among)) = &self.show.measurements {
            measurements.retain(|measurement| names.has(&measurement.name) == *is_among);
        }
        let lists_all = self.show.condition.is_none() && self.range == TimeRange::ALL;
        for measurement in measurements {
            let Measurement { name, fields, .. } = &measurement;
            match self.show.what {
                ShowKind::Measurements if lists_all && !context.catalogue.forgets_series() => {
                    self.add(name, vec![name.to_string()], |name| vec![Scalar::text(name)])?;
                }
                ShowKind::FieldKeys => self.add(name, fields.keys().cloned().collect(), |field| {
                    vec![Scalar::text(field), Scalar::text(fields[field].name())]
                })?,
                _ if fields.is_empty() => {}
                _ => self.left.push_back((measurement, Vec::new())),
            }
        }
        Ok(())
    }

    /// Returns the tag of `WITH KEY = tag`.
    fn only_key(&self) -> Option<&str> {
        let ShowKind::TagValues(keys, true) = &self.show.what else { return None };
        if let [Names::One(key)] = &keys[..] { Some(key) } else { None }
    }

    fn fields_among(&self, names: &BTreeSet<Name>) -> impl Iterator<Item = &String> {
        let fields = self.left.iter().flat_map(|(measurement, _)| measurement.fields.keys());
        fields.filter(|field| names.contains(field.as_str()))
    }

    /// Returns the lists that are needed next; none once the answer is complete.
    pub(super) fn wanted(&mut self) -> Result<Vec<NamesLeaf>> {
        if let Some(of) = &self.wanted_tags {
            return self.left.iter().map(|(measurement, _)| measurement.whole_leaf(of.clone())).collect();
        }
        let terms = self.show.condition.as_ref().map_or(1, weight);
        let mut leaves = Vec::new();
        while leaves.len() * terms < REQUEST_TERMS_MAX
            && let Some((measurement, tags)) = self.left.pop_front()
        {
            self.held.add(size_of::<NamesLeaf>(), STEP)?;
            for purpose in self.ask(&measurement, &tags, &mut leaves)? {
                self.asked.push((Arc::clone(&measurement.name), purpose));
            }
        }
        Ok(leaves)
    }

    /// Adds the lists that are needed of a measurement to `leaves`.
    fn ask(&self, measurement: &Measurement, tags: &[String], leaves: &mut Vec<NamesLeaf>) -> Result<Vec<ListPurpose>> {
        let mut purposes = Vec::new();
        let mut lists = Vec::new();
        let mut limit = self.show.limit.saturating_add(self.show.offset);
        if self.show.limit == 0 || self.show.cardinality.is_some() {
            limit = usize::MAX;
        }
        match &self.show.what {
            ShowKind::TagValues(keys, is_one_of) => {
                let is_value_a_tag = tags.iter().any(|tag| tag == LISTED_VALUE);
                let known = tags.iter().map(String::as_str).chain(self.only_key().filter(|_| tags.is_empty()));
                for tag in known.filter(|tag| keys.iter().any(|key| key.has(tag)) == *is_one_of) {
                    let mut conditions = self.conditions(measurement, (!is_value_a_tag).then_some(tag))?;
                    if self.show.cardinality.is_some() {
                        conditions = only_with_tags(conditions)?;
                    }
                    lists.push((NamesOf::Values(tag.to_owned()), conditions));
                    purposes.push(ListPurpose::Values(tag.into()));
                }
            }
            ShowKind::Measurements => {
                let conditions = self.conditions(measurement, None)?;
                let (test, searches) = MeasurementTest::new(conditions, self.show.cardinality.is_some())?;
                lists.extend(searches.into_iter().map(|conditions| (NamesOf::AnySeries, conditions)));
                purposes.push(ListPurpose::Test(test));
                limit = 1;
            }
            what => {
                let of = if matches!(what, ShowKind::TagKeys) { NamesOf::Tags } else { NamesOf::Series };
                lists.push((of, self.conditions(measurement, None)?));
                purposes.push(ListPurpose::Names);
            }
        }
        for (of, conditions) in lists {
            let limit = (limit < usize::MAX).then_some(limit);
            leaves.push(NamesLeaf { limit, ..measurement.names_leaf(of, conditions, self.range)? });
        }
        Ok(purposes)
    }

    fn conditions(&self, measurement: &Measurement, listed: Option<&str>) -> Result<Vec<Predicate>> {
        if let Some(shared) = &self.shared {
            return Ok(shared.clone());
        }
        let own = self.show.condition.as_ref().map(|all| condition::for_listing(all, &measurement.name, listed));
        Ok(tag_conditions(&self.show, own.as_ref())?.0.pushed)
    }

    /// Takes the lists that were asked for.
    pub(super) fn names(&mut self, lists: Vec<Vec<String>>) -> Result<()> {
        match self.wanted_tags.take() {
            Some(NamesOf::KnownTags(fields)) => return check_were_tags(&fields, &lists.concat()),
            Some(_) => return self.take_tags(lists),
            None => {}
        }
        let mut lists = lists.into_iter();
        for (name, purpose) in std::mem::take(&mut self.asked) {
            let list = match &purpose {
                ListPurpose::Test(test) => test.holds(&mut lists).then(|| vec![name.to_string()]),
                _ => lists.next(),
            };
            let prefix = if matches!(self.show.what, ShowKind::Series) { escaped(&name) } else { String::new() };
            self.add(&name, list.unwrap_or_default(), |listed| match &purpose {
                ListPurpose::Values(tag) => vec![Scalar::Text(Arc::clone(tag)), Scalar::text(listed)],
                _ => vec![Scalar::text(&[&prefix, listed].concat())],
            })?;
        }
        Ok(())
    }

    /// Takes the tags of each measurement. If the condition names fields that are no tags, asks if they ever were.
    fn take_tags(&mut self, lists: Vec<Vec<String>>) -> Result<()> {
        self.held.add(lists.iter().map(|list| list_bytes(list)).sum(), STEP)?;
        self.left.iter_mut().zip(lists).for_each(|((_, tags), list)| *tags = list);
        let listed = matches!(self.show.what, ShowKind::TagValues(..)).then_some(LISTED_VALUE);
        let condition = self.show.condition.as_ref().map(|all| condition::for_listing(all, "", listed));
        let mut tested = untyped_columns(condition.as_ref());
        for tag in self.left.iter().flat_map(|(_, tags)| tags) {
            tested.remove(tag.as_str());
        }
        let fields: BTreeSet<String> = self.fields_among(&tested).cloned().collect();
        self.wanted_tags = (!fields.is_empty()).then(|| NamesOf::KnownTags(fields.into_iter().collect()));
        Ok(())
    }

    /// Adds things of a measurement. `row` makes the row that lists one.
    fn add(&mut self, measurement: &Name, mut list: Vec<String>, row: impl Fn(&str) -> Vec<Scalar>) -> Result<()> {
        if list.is_empty() {
            return Ok(());
        }
        if self.show.cardinality.is_some() {
            self.held.add(list_bytes(&list), STEP)?;
            self.counted.entry(Arc::clone(measurement)).or_default().append(&mut list);
            return Ok(());
        }
        let rows = self.found.entry(self.series_name(measurement)).or_default();
        for row in list.into_iter().map(|name| row(&name)) {
            self.held.add(size_of_val(&row) + bytes_of(&row), STEP)?;
            rows.push(row);
        }
        Ok(())
    }

    /// Returns the name of the series of the answer that has the things of a measurement.
    fn series_name(&self, measurement: &Name) -> Name {
        match (&self.show.what, self.show.cardinality) {
            (ShowKind::Databases, _) => "databases".into(),
            (ShowKind::Measurements, None) => "measurements".into(),
            (ShowKind::Measurements, _) | (ShowKind::Series, None | Some(Cardinality::Estimated)) => Name::default(),
            _ => Arc::clone(measurement),
        }
    }

    pub(super) fn columns(&self) -> &'static [&'static str] {
        match (&self.show.what, self.show.cardinality) {
            (_, Some(Cardinality::Estimated)) => &["cardinality estimation"],
            (_, Some(Cardinality::Exact)) => &["count"],
            (ShowKind::Databases | ShowKind::Measurements, _) => &["name"],
            (ShowKind::RetentionPolicies, _) => &["name", "duration", "shardGroupDuration", "replicaN", "default"],
            (ShowKind::Queries, _) => &["qid", "query", "database", "duration", "status"],
            (ShowKind::ContinuousQueries, _) => &["name", "query"],
            (ShowKind::Nothing(columns), _) => columns,
            (ShowKind::FieldKeys, _) => &["fieldKey", "fieldType"],
            (ShowKind::TagKeys, _) => &["tagKey"],
            (ShowKind::TagValues(..), _) => &["key", "value"],
            (ShowKind::Series, _) => &["key"],
        }
    }

    /// Returns the whole answer. Its times mean nothing.
    pub(super) fn finish(&mut self) -> Vec<SeriesPart> {
        let mut counts: BTreeMap<Name, i64> = BTreeMap::new();
        if self.show.cardinality == Some(Cardinality::Estimated) {
            counts.insert(Name::default(), 0);
        }
        for (measurement, mut names) in std::mem::take(&mut self.counted) {
            names.sort();
            names.dedup();
            *counts.entry(self.series_name(&measurement)).or_default() += names.len() as i64;
        }
        self.found.extend(counts.into_iter().map(|(name, count)| (name, vec![vec![Scalar::Int(count)]])));
        let taken = taken(self.show.offset, self.show.limit);
        let mut parts = Vec::new();
        for (name, mut rows) in std::mem::take(&mut self.found) {
            if !matches!(self.show.what, ShowKind::RetentionPolicies | ShowKind::ContinuousQueries) {
                rows.sort();
                rows.dedup();
            }
            // Only lists of the server can be empty, and they still show their columns.
            if rows.is_empty() || rows.len() > taken.start {
                let mut part = SeriesPart::new(&Arc::new(GroupKey { name, tags: Vec::new() }), self.columns().len());
                rows.into_iter().take(taken.end).skip(taken.start).for_each(|row| part.push(0, row));
                parts.push(part);
            }
        }
        parts
    }
}

/// Splits a condition of the statement. Also returns true if a comparison is skipped, which InfluxDB does only in lists
/// of series and tags.
fn tag_conditions(show: &Show, condition: Option<&Expression>) -> Result<(Conditions, bool)> {
    let mut has_skipped = false;
    let skips = show.cardinality.is_none() && !matches!(show.what, ShowKind::Measurements);
    let reduced = condition.filter(|_| skips).map(|all| condition::with_texts_only(all, &mut has_skipped));
    Ok((Conditions::of(reduced.as_ref().or(condition), &Fields::default())?, has_skipped))
}

/// Refuses a condition on a field, unless some measurement has had a tag of that name.
fn check_were_tags(fields: &[String], tags: &[String]) -> Result<()> {
    let Some(field) = fields.iter().find(|field| !tags.contains(field)) else { return Ok(()) };
    Err(Fault::new(format!("SHOW takes no condition on a field, and {field:?} is one: use SELECT with GROUP BY")))
}

/// Returns the names in a condition that are not marked as tags.
fn untyped_columns(condition: Option<&Expression>) -> BTreeSet<Name> {
    let mut columns = Vec::new();
    condition.iter().for_each(|condition| condition::columns(condition, &mut columns));
    columns.into_iter().filter(|(_, kind)| *kind != Some(ColumnKind::Tags)).map(|(name, _)| Arc::clone(name)).collect()
}

/// Returns the terms of a condition. Long texts and patterns count as several.
fn weight(condition: &Expression) -> usize {
    const TERM_BYTES: usize = 16;
    1 + match condition {
        Expression::Binary(first, others) => weight(first) + others.iter().map(|(_, one)| weight(one)).sum::<usize>(),
        Expression::Literal(literal) => literal.text_bytes() / TERM_BYTES,
        Expression::Pattern(pattern) => pattern.matcher("tag", true).map_or(0, |one| one.value().len() / TERM_BYTES),
        _ => 0,
    }
}

fn list_bytes(list: &[String]) -> usize {
    size_of_val(list) + list.iter().map(String::len).sum::<usize>()
}

/// Returns a measurement's name as line protocol has it.
fn escaped(name: &str) -> String {
    name.replace(',', "\\,").replace(' ', "\\ ")
}
