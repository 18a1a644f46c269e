//! Answers `SHOW` statements, from the catalogue and from the names that shards list.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use jiff::tz::TimeZone;
use meridian_query::Predicate;
use meridian_types::{DatabasePolicies, TimeRange};

use super::condition::{self, Conditions};
use super::policies::{PolicyScope, measurements_in};
use super::select::{Context, Head, Part, no_database};
use super::source::Measurement;
use super::syntax::{Expression, Show, ShowKind};
use super::times;
use crate::budget::Budget;
use crate::catalogue::{Fields, NamesLeaf, NamesOf};
use crate::fault::{Fault, Result};
use crate::scalar::{Scalar, float};
use crate::table::Name;

/// Size of a row with one name, without its text.
const ROW_BYTES: usize = size_of::<Vec<Scalar>>() + size_of::<Scalar>();

/// A `SHOW` statement that is being answered.
#[derive(Debug)]
pub(super) struct ShowRun {
    show: Show,
    conditions: Vec<Predicate>,
    /// The condition, if it depends on the name of the measurement.
    by_name: Option<Expression>,
    /// Series so far of the measurement that is being counted. Several policies may have the same.
    counted: (Name, BTreeSet<String>),
    range: TimeRange,
    /// Questions that are left, with the measurement and, for values, the tag.
    left: VecDeque<(Measurement, NamesOf)>,
    asked: Option<(Measurement, NamesOf)>,
    /// Rows by measurement.
    found: BTreeMap<Name, Vec<Vec<Scalar>>>,
    columns: &'static [&'static str],
    budget: Budget,
}

fn text(text: &str) -> Vec<Scalar> {
    vec![Scalar::text(text)]
}

impl ShowRun {
    pub(super) fn new(context: &Context, mut show: Show) -> Result<Self> {
        let (times, rest) = match show.condition.take() {
            Some(condition) => times::split(condition, context.now, &TimeZone::UTC)?,
            None => Default::default(),
        };
        let conditions = Conditions::of(rest.as_ref(), &Fields::default())?;
        if !conditions.rest.is_empty() {
            return Err(Fault::new("SHOW takes conditions that compare tags with texts"));
        }
        let mut columns = Vec::new();
        rest.iter().for_each(|rest| condition::columns(rest, &mut columns));
        let has_name = columns.iter().any(|(name, _)| &***name == condition::MEASUREMENT_NAME);
        let mut run = Self {
            show,
            conditions: conditions.pushed,
            by_name: rest.filter(|_| has_name),
            counted: Default::default(),
            range: times.range().map_err(|error| Fault::new(error.to_string()))?,
            left: VecDeque::new(),
            asked: None,
            found: BTreeMap::new(),
            columns: &[],
            budget: context.budget.clone(),
        };
        run.begin(context)?;
        Ok(run)
    }

    fn begin(&mut self, context: &Context) -> Result<()> {
        let all = "".into();
        self.columns = match &self.show.what {
            ShowKind::Databases => {
                let names = context.catalogue.policies().0.keys().map(|name| text(name)).collect();
                self.found.insert("databases".into(), names);
                &["name"]
            }
            ShowKind::RetentionPolicies => {
                self.found.insert(all, self.policies(context)?);
                &["name", "duration", "shardGroupDuration", "replicaN", "default"]
            }
            ShowKind::Nothing(columns) => {
                self.found.insert(all, Vec::new());
                columns
            }
            ShowKind::Measurements => &["name"],
            ShowKind::MeasurementCount => &["count"],
            ShowKind::FieldKeys => &["fieldKey", "fieldType"],
            ShowKind::TagKeys => &["tagKey"],
            ShowKind::TagValues(..) => &["key", "value"],
            ShowKind::Series => &["key"],
            ShowKind::SeriesCount { is_exact: true } => &["count"],
            ShowKind::SeriesCount { is_exact: false } => &["cardinality estimation"],
        };
        if self.found.is_empty() {
            self.measurements(context)?;
        }
        Ok(())
    }

    fn measurements(&mut self, context: &Context) -> Result<()> {
        let Show { database, sources, .. } = &self.show;
        let mut measurements =
            measurements_in(context, database.as_ref(), sources, PolicyScope::Show, &mut self.budget)?;
        if let Some((names, is_among)) = &self.show.measurements {
            measurements.retain(|measurement| names.has(&measurement.name) == *is_among);
        }
        let is_unfiltered = self.conditions.is_empty() && self.range == TimeRange::ALL;
        for measurement in measurements {
            self.budget.check()?;
            let name = Arc::clone(&measurement.name);
            let of = match &self.show.what {
                ShowKind::Measurements | ShowKind::MeasurementCount if is_unfiltered => {
                    self.found.entry("measurements".into()).or_default().push(text(&name));
                    continue;
                }
                ShowKind::FieldKeys => {
                    let row = |(field, kind): (&String, &meridian_types::FieldType)| {
                        [text(field), text(kind.name())].concat()
                    };
                    self.found.entry(name).or_default().extend(measurement.fields.iter().map(row));
                    continue;
                }
                ShowKind::TagKeys | ShowKind::TagValues(..) => NamesOf::Tags,
                _ => NamesOf::Series,
            };
            self.left.push_back((measurement, of));
        }
        Ok(())
    }

    /// Returns the retention policies of a database, oldest first.
    fn policies(&self, context: &Context) -> Result<Vec<Vec<Scalar>>> {
        let database = self.show.database.as_ref().unwrap_or(&context.database);
        let policies = context.catalogue.policies();
        let known = match policies.0.get(&**database) {
            Some(known) => known.clone(),
            None => DatabasePolicies::autogen(policies.find(database).map_err(|_| no_database(database))?),
        };
        let stored = context.catalogue.databases().into_iter();
        let retentions: BTreeMap<_, _> = stored.map(|entry| (entry.name, entry.retention.nanos())).collect();
        let rows = known.all.iter().map(|policy| {
            let duration = Scalar::text(&hours(retentions.get(&policy.stored_as).copied().unwrap_or(0)));
            let is_default = Scalar::Bool(policy.name == known.default);
            vec![Scalar::text(&policy.name), duration, Scalar::text("168h0m0s"), Scalar::Int(1), is_default]
        });
        Ok(rows.collect())
    }

    /// Returns the next question for the shards.
    pub(super) fn next(&mut self) -> Result<Option<NamesLeaf>> {
        self.asked = self.left.pop_front();
        let Some((measurement, of)) = &self.asked else { return Ok(None) };
        let conditions = match self.by_name.as_ref().map(|all| condition::for_measurement(all, &measurement.name)) {
            Some(own) => Conditions::of(Some(&own), &Fields::default())?.pushed,
            None => self.conditions.clone(),
        };
        measurement.names_leaf(of.clone(), conditions, self.range).map(Some)
    }

    /// Takes the answer to the last question.
    pub(super) fn names(&mut self, names: Vec<String>) -> Result<()> {
        let Some((measurement, of)) = self.asked.take() else { return Ok(()) };
        if !matches!(self.show.what, ShowKind::Measurements | ShowKind::MeasurementCount | ShowKind::SeriesCount { .. })
        {
            self.budget.hold(names.iter().map(|name| ROW_BYTES + name.len()).sum())?;
        }
        let name = Arc::clone(&measurement.name);
        match (&self.show.what, of) {
            (ShowKind::TagValues(keys, is_one_of), NamesOf::Tags) => {
                let is_wanted = |tag: &String| keys.iter().any(|key| key.has(tag)) == *is_one_of;
                let wanted: Vec<_> = names.into_iter().filter(is_wanted).collect();
                for tag in wanted.into_iter().rev() {
                    self.left.push_front((measurement.clone(), NamesOf::Values(tag)));
                }
            }
            (_, NamesOf::Values(tag)) => {
                let rows = names.iter().map(|value| [text(&tag), text(value)].concat());
                self.found.entry(name).or_default().extend(rows);
            }
            (ShowKind::TagKeys, _) => self.found.entry(name).or_default().extend(names.iter().map(|name| text(name))),
            (ShowKind::Measurements | ShowKind::MeasurementCount, _) if !names.is_empty() => {
                self.found.entry("measurements".into()).or_default().push(text(&name));
            }
            (ShowKind::Series, _) => {
                let rows = names.iter().map(|tags| text(&format!("{}{tags}", escaped(&name))));
                self.found.entry("".into()).or_default().extend(rows);
            }
            (ShowKind::SeriesCount { is_exact }, _) => {
                if self.counted.0 != name {
                    self.counted = (Arc::clone(&name), BTreeSet::new());
                }
                let before = self.counted.1.len();
                self.counted.1.append(&mut names.into_iter().collect());
                let place = if *is_exact { name } else { "".into() };
                let rows = self.found.entry(place).or_insert_with(|| vec![vec![Scalar::Int(0)]]);
                if let Some(Scalar::Int(count)) = rows[0].first_mut() {
                    *count += (self.counted.1.len() - before) as i64;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the whole answer.
    pub(super) fn parts(&mut self) -> Vec<Part> {
        let (offset, limit) = (self.show.offset, if self.show.limit == 0 { usize::MAX } else { self.show.limit });
        let always = matches!(self.show.what, ShowKind::Databases | ShowKind::Nothing(_) | ShowKind::RetentionPolicies);
        let mut parts = Vec::new();
        if let ShowKind::MeasurementCount = self.show.what {
            let mut names = self.found.remove("measurements").unwrap_or_default();
            names.dedup();
            self.found.insert("".into(), vec![vec![Scalar::Int(names.len() as i64)]]);
        }
        for (name, mut rows) in std::mem::take(&mut self.found) {
            if !matches!(self.show.what, ShowKind::RetentionPolicies) {
                rows.sort();
                rows.dedup();
            }
            let rows: Vec<_> = rows.into_iter().skip(offset).take(limit).collect();
            if rows.is_empty() && !always {
                continue;
            }
            let columns = self.columns.iter().map(|column| Name::from(*column)).collect();
            parts.push(Part { head: Arc::new(Head { name, tags: Vec::new(), columns }), rows });
        }
        parts
    }
}

/// Returns a measurement's name as line protocol has it.
fn escaped(name: &str) -> String {
    name.replace(',', "\\,").replace(' ', "\\ ")
}

/// Prints a duration in hours, minutes and seconds, as InfluxDB does.
fn hours(nanos: i64) -> String {
    let seconds = nanos / 1_000_000_000;
    match seconds {
        0 => "0s".into(),
        _ => format!("{}h{}m{}s", seconds / 3_600, seconds / 60 % 60, float((seconds % 60) as f64)),
    }
}
