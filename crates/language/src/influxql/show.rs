//! Answers `SHOW` statements, from the catalogue and from the names that shards list.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use jiff::tz::TimeZone;
use meridian_query::Predicate;
use meridian_types::{TimeRange, Timestamp};

use super::condition::Conditions;
use super::select::{Context, Head, Part};
use super::source::{Measurement, database_of};
use super::syntax::{MeasurementSource, Show, ShowKind};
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
        let at = |nanos| Timestamp::default().saturating_add(nanos);
        let (start, end) = (times.start.map_or(Timestamp::MIN, at), times.end.map_or(Timestamp::END, at));
        let range = TimeRange::new(start, end).map_err(|error| Fault::new(error.to_string()))?;
        let conditions = conditions.pushed;
        let (left, found) = (VecDeque::new(), BTreeMap::new());
        let mut run =
            Self { show, conditions, range, left, asked: None, found, columns: &[], budget: context.budget.clone() };
        run.begin(context)?;
        Ok(run)
    }

    fn begin(&mut self, context: &Context) -> Result<()> {
        let all = "".into();
        self.columns = match &self.show.what {
            ShowKind::Databases => {
                let names = context.catalogue.databases().into_iter().map(|entry| entry.name);
                self.found.insert("databases".into(), names.map(|name| text(&name)).collect());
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
        let database = self.show.database.clone();
        let mut measurements = Vec::new();
        if self.show.sources.is_empty() {
            let name = super::parse_other::all_names()?;
            self.show.sources.push(MeasurementSource { database: None, policy: None, name });
        }
        for source in &self.show.sources {
            let source = MeasurementSource { database: source.database.clone().or(database.clone()), ..source.clone() };
            measurements.extend(Measurement::find(context, &source, &mut self.budget)?);
        }
        for measurement in measurements {
            self.budget.check()?;
            let name = Arc::clone(&measurement.name);
            let of = match &self.show.what {
                ShowKind::Measurements if self.conditions.is_empty() => {
                    self.found.entry("measurements".into()).or_default().push(text(&name));
                    continue;
                }
                ShowKind::MeasurementCount => {
                    self.found.entry("".into()).or_default().push(text(&name));
                    continue;
                }
                ShowKind::FieldKeys => {
                    let row = |(field, kind): (&String, &meridian_types::FieldType)| {
                        [text(field), text(kind.name())].concat()
                    };
                    self.found.insert(name, measurement.fields.iter().map(row).collect());
                    continue;
                }
                ShowKind::TagKeys | ShowKind::TagValues(..) => NamesOf::Tags,
                _ => NamesOf::Series,
            };
            self.left.push_back((measurement, of));
        }
        if let ShowKind::MeasurementCount = self.show.what {
            let count = self.found.remove("").map_or(0, |rows| rows.len());
            self.found.insert("".into(), vec![vec![Scalar::Int(count as i64)]]);
        }
        Ok(())
    }

    /// Returns the policies of a database: its own retention, and each database `name.policy`.
    fn policies(&self, context: &Context) -> Result<Vec<Vec<Scalar>>> {
        let database = database_of(context, self.show.database.as_ref(), None)?;
        let policy = |entry: crate::DatabaseEntry| {
            let name = match entry.name.strip_prefix(&*database)? {
                "" => "autogen",
                rest => rest.strip_prefix('.')?,
            };
            let duration = Scalar::text(&hours(entry.retention.nanos()));
            let is_default = Scalar::Bool(name == "autogen");
            Some(vec![Scalar::text(name), duration, Scalar::text("168h0m0s"), Scalar::Int(1), is_default])
        };
        Ok(context.catalogue.databases().into_iter().filter_map(policy).collect())
    }

    /// Returns the next question for the shards.
    pub(super) fn next(&mut self) -> Result<Option<NamesLeaf>> {
        self.asked = self.left.pop_front();
        let Some((measurement, of)) = &self.asked else { return Ok(None) };
        measurement.names_leaf(of.clone(), self.conditions.clone(), self.range).map(Some)
    }

    /// Takes the answer to the last question.
    pub(super) fn names(&mut self, names: Vec<String>) -> Result<()> {
        let Some((measurement, of)) = self.asked.take() else { return Ok(()) };
        if !matches!(self.show.what, ShowKind::Measurements | ShowKind::SeriesCount { .. }) {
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
            (ShowKind::TagKeys, _) => _ = self.found.insert(name, names.iter().map(|name| text(name)).collect()),
            (ShowKind::Measurements, _) if !names.is_empty() => {
                self.found.entry("measurements".into()).or_default().push(text(&name));
            }
            (ShowKind::Series, _) => {
                let rows = names.iter().map(|tags| text(&format!("{}{tags}", escaped(&name))));
                self.found.entry("".into()).or_default().extend(rows);
            }
            (ShowKind::SeriesCount { is_exact }, _) => {
                let place = if *is_exact { name } else { "".into() };
                let rows = self.found.entry(place).or_insert_with(|| vec![vec![Scalar::Int(0)]]);
                if let Some(Scalar::Int(count)) = rows[0].first_mut() {
                    *count += names.len() as i64;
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
        for (name, mut rows) in std::mem::take(&mut self.found) {
            if !matches!(self.show.what, ShowKind::RetentionPolicies | ShowKind::FieldKeys) {
                rows.sort();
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
