//! Stored data in a Flux program: `from`, `range`, and what can be pushed down of the functions behind them.

use std::collections::BTreeSet;
use std::sync::Arc;

use meridian_query::{Aggregate, BORDERS_MAX, MATCHERS_MAX, Plan, PlanBuilder, Predicate, Window};
use meridian_types::{Duration, FieldType, TimeRange, Timestamp};

use super::condition::{Test, predicate_bytes};
use super::graph::AllTables;
use super::library::regroup;
use super::value::{Origin, Tables};
use crate::budget::{Budget, COLUMNS_MAX};
use crate::catalogue::{Catalogue, Leaf};
use crate::fault::{Fault, Result};
use crate::scalar::{Kind, Scalar};
use crate::span::Windows;
use crate::table::{Column, Name, Table, check_width};

/// Stored data.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(crate) database: Name,
    /// Start and end in nanoseconds since 1970.
    pub(crate) range: Option<(i64, i64)>,
    /// All of these hold.
    pub(crate) tests: Vec<Test>,
    /// Columns by which tables are told apart. `None` for each series and field.
    pub(crate) group: Option<BTreeSet<Name>>,
    pub(crate) shape: Shape,
    /// Rows of each table that are enough, from the start.
    pub(crate) rows_max: Option<usize>,
    /// True if the rows of a table begin with the newest one.
    pub(crate) descending: bool,
    /// True if the program has sorted the rows. Those of a shard are sorted by time in any case.
    pub(crate) is_sorted: bool,
    /// True if nothing is pushed down behind the range.
    pub(crate) is_plain: bool,
}

/// Form in which the shards return the data.
#[derive(Clone, Debug)]
pub(crate) enum Shape {
    Rows,
    /// One row a table.
    One(Aggregate),
    /// One row a window.
    Windows(Aggregate, Arc<WindowShape>),
}

/// Parameters of `aggregateWindow`.
#[derive(Clone, Debug)]
pub(crate) struct WindowShape {
    pub(crate) windows: Windows,
    /// True if windows without rows have a row as well.
    pub(crate) keeps_empty: bool,
    /// True if rows have the time at which their window begins, not that at which it ends.
    pub(crate) at_start: bool,
}

/// Fields of a measurement, which one plan reads together.
#[derive(Debug)]
pub(crate) struct SourceLeaf {
    pub(crate) measurement: Name,
    pub(crate) fields: Vec<(Name, FieldType)>,
    pub(crate) leaf: Leaf,
}

/// A field that can fulfil the conditions, with what is left of them.
type FieldTest = (String, FieldType, Predicate);

/// True for functions that take a row of the table as it is.
pub(crate) fn is_selector(aggregate: Aggregate) -> bool {
    matches!(aggregate, Aggregate::First | Aggregate::Last | Aggregate::Min | Aggregate::Max)
}

impl Source {
    pub(crate) fn new(database: Name) -> Self {
        Self {
            database,
            range: None,
            tests: Vec::new(),
            group: None,
            shape: Shape::Rows,
            rows_max: None,
            descending: false,
            is_sorted: false,
            is_plain: false,
        }
    }

    /// Returns about how many bytes the description takes.
    pub(crate) fn bytes(&self) -> usize {
        let names = self.group.iter().flatten().map(|name| size_of::<Name>() + name.len());
        self.tests.iter().map(Test::bytes).chain(names).sum()
    }

    /// Checks that the data can be read.
    pub(crate) fn check(&self) -> Result<()> {
        match self.range {
            Some(_) => Ok(()),
            None => Err(Fault::new(format!(
                "the time of {:?} is not bounded: add |> range(start: -1h) behind from()",
                self.database
            ))),
        }
    }

    /// True if nothing was pushed down that later functions cannot be pushed behind.
    pub(crate) fn is_open(&self) -> bool {
        let is_fresh = self.rows_max.is_none() && !self.descending && !self.is_plain;
        matches!(self.shape, Shape::Rows) && self.range.is_some() && is_fresh
    }

    /// Returns the source as the shards can read it, and what is left to do with all its tables.
    pub(crate) fn split(source: &Arc<Self>) -> (Arc<Self>, Option<AllTables>) {
        match (&source.group, &source.shape) {
            (Some(columns), Shape::Rows) => {
                let columns = columns.clone();
                let plain = Self { group: None, ..(**source).clone() };
                let all: AllTables =
                    Arc::new(move |tables, budget| grouped(tables.into_iter().flatten(), &columns, budget));
                (Arc::new(plain), Some(all))
            }
            _ => (Arc::clone(source), None),
        }
    }

    /// Returns the source with an aggregate, if the shards can compute it.
    pub(crate) fn aggregated(&self, shape: Shape, catalogue: &dyn Catalogue, budget: &Budget) -> Result<Option<Self>> {
        let (Shape::One(aggregate) | Shape::Windows(aggregate, _)) = &shape else { return Ok(None) };
        if !self.is_open()
            || self.group.is_some() && (is_selector(*aggregate) || !self.is_told_apart(catalogue, budget)?)
        {
            return Ok(None);
        }
        Ok(Some(Self { shape, ..self.clone() }))
    }

    /// True if no table has rows of several fields.
    fn is_told_apart(&self, catalogue: &dyn Catalogue, budget: &Budget) -> Result<bool> {
        let Some(group) = &self.group else { return Ok(true) };
        if group.contains("_measurement") && group.contains("_field") {
            return Ok(true);
        }
        Ok(self.fields(catalogue, budget)?.iter().map(|(_, fields)| fields.len()).sum::<usize>() <= 1)
    }

    /// Returns the fields that can fulfil the conditions, by measurement, with what is left of the conditions.
    fn fields(&self, catalogue: &dyn Catalogue, budget: &Budget) -> Result<Vec<(String, Vec<FieldTest>)>> {
        let measurements = catalogue.measurements(&self.database).ok_or_else(|| Fault {
            code: meridian_types::Code::NoDatabase,
            ..Fault::new(format!("could not find bucket {:?}: meridian db create {}", self.database, self.database))
        })?;
        let (mut found, mut count, all) = (Vec::new(), 0, Test::All(self.tests.clone()));
        let (mut budget, group_bytes) =
            (budget.clone(), self.group.iter().flatten().map(|name| name.len()).sum::<usize>());
        for (measurement, fields) in measurements {
            let mut of_measurement = Vec::new();
            for (field, field_type) in fields.iter() {
                budget.check()?;
                if let Some(left) = all.of_field(&measurement, field, *field_type)? {
                    // Each plan has a copy of the names by which it groups.
                    budget.hold(predicate_bytes(&left) + group_bytes)?;
                    of_measurement.push((field.clone(), *field_type, left));
                }
            }
            count += of_measurement.len();
            if count > COLUMNS_MAX {
                return Err(Fault::limit(format!(
                    "the query reads more than {COLUMNS_MAX} fields: filter by _measurement and _field"
                )));
            }
            if !of_measurement.is_empty() {
                found.push((measurement, of_measurement));
            }
        }
        Ok(found)
    }

    /// Returns the scans that the data needs. Fields with the same conditions are read together.
    pub(crate) fn leaves(&self, catalogue: &dyn Catalogue, budget: &Budget) -> Result<Vec<SourceLeaf>> {
        let (start, end) = self.range.unwrap_or_default();
        let at = |nanos| Timestamp::default().saturating_add(nanos);
        let Ok(range) = TimeRange::new(at(start), at(end)) else { return Ok(Vec::new()) };
        let mut leaves = Vec::new();
        for (measurement, fields) in self.fields(catalogue, budget)? {
            let mut together: Vec<(Predicate, Vec<(String, FieldType)>)> = Vec::new();
            for (field, field_type, left) in fields {
                budget.check()?;
                self.check_type(&measurement, &field, field_type)?;
                let same = together
                    .iter_mut()
                    .find(|(other, _)| self.rows_max.is_none() && left.fields().is_empty() && *other == left);
                match same {
                    Some((_, fields)) => fields.push((field, field_type)),
                    None => together.push((left, vec![(field, field_type)])),
                }
            }
            for (left, fields) in together {
                let builder = self.plan(Plan::builder(&measurement, range), left, &fields)?;
                let plan =
                    builder.build().map_err(|error| Fault { code: error.code(), ..Fault::new(error.to_string()) })?;
                let fields = fields.into_iter().map(|(name, field_type)| (name.into(), field_type)).collect();
                let leaf = Leaf { database: self.database.to_string(), plan };
                leaves.push(SourceLeaf { measurement: measurement.as_str().into(), fields, leaf });
            }
        }
        Ok(leaves)
    }

    fn check_type(&self, measurement: &str, field: &str, field_type: FieldType) -> Result<()> {
        match &self.shape {
            Shape::One(aggregate) | Shape::Windows(aggregate, _) if !aggregate.supports(field_type) => {
                Err(Fault::new(format!(
                    "{aggregate}() takes numbers, and field {field:?} of {measurement:?} has values of type \
                     {}: filter by _field",
                    Kind::from(field_type)
                )))
            }
            _ => Ok(()),
        }
    }

    fn plan(&self, builder: PlanBuilder, left: Predicate, fields: &[(String, FieldType)]) -> Result<PlanBuilder> {
        let (mut matchers, mut others) = (Vec::new(), Vec::new());
        let parts = if let Predicate::All(parts) = left { parts } else { vec![left] };
        for part in parts {
            match part {
                Predicate::Tag(matcher) if matchers.len() < MATCHERS_MAX => matchers.push(matcher),
                other => others.push(other),
            }
        }
        let tags: Vec<String> = match &self.group {
            None => Vec::new(),
            Some(columns) => {
                let tags =
                    columns.iter().filter(|name| !is_bound(name) && !matches!(&***name, "_measurement" | "_field"));
                tags.map(|name| name.to_string()).collect()
            }
        };
        let builder = builder
            .fields(fields.iter().cloned())
            .matchers(matchers)
            .predicate((!others.is_empty()).then_some(Predicate::All(others)))
            .without(self.group.is_none())
            .group_by(tags)
            .descending(self.descending)
            .group_limit(self.rows_max.map(|rows| rows as u64));
        let (aggregate, window) = match &self.shape {
            Shape::Rows => return Ok(builder),
            Shape::One(aggregate) => (*aggregate, None),
            Shape::Windows(aggregate, window) => (*aggregate, Some(window)),
        };
        let time = match aggregate {
            Aggregate::First => Some(Aggregate::FirstTime),
            Aggregate::Last => Some(Aggregate::LastTime),
            Aggregate::Min => Some(Aggregate::MinTime),
            Aggregate::Max => Some(Aggregate::MaxTime),
            _ => None,
        };
        let time = time.filter(|_| window.is_none());
        let of_field = |field| std::iter::once(aggregate).chain(time).map(move |aggregate| (field, aggregate));
        let builder = builder.picks((0..fields.len()).flat_map(of_field));
        let Some(window) = window else { return Ok(builder) };
        let (start, end) = self.range.unwrap_or_default();
        let span = |nanos| Duration::from_nanos(nanos).unwrap_or_default();
        Ok(match window.windows.fixed() {
            Some((every, offset)) => builder.window(Some(Window { every: span(every), offset: span(offset) })),
            None => builder.borders(window.windows.borders(start, end, BORDERS_MAX - 1)?.into()),
        })
    }
}

/// True for stored data to which a function is applied here that the shards could apply as well.
pub(crate) fn is_plain(tables: &Tables) -> bool {
    match &tables.from {
        Origin::Source(source) => source.is_plain && source.range.is_some(),
        Origin::Plain(_) => true,
        Origin::Node(_) | Origin::Timed(_) => false,
    }
}

/// Puts rows of stored data into other tables. As in InfluxDB their key keeps the range, and has an empty text for a
/// tag that a series lacks.
pub(crate) fn grouped(
    tables: impl Iterator<Item = Table>,
    columns: &BTreeSet<Name>,
    budget: &Budget,
) -> Result<Vec<Table>> {
    check_width(columns.len())?;
    let with_all = tables.map(|mut table| {
        let missing = columns.iter().filter(|name| table.column(name).is_none());
        let missing: Vec<_> = missing.map(|name| Column::key(Arc::clone(name), Scalar::text(""))).collect();
        table.columns.extend(missing);
        table
    });
    regroup(with_all, |name| columns.contains(name) || is_bound(name), budget)
}

/// True for the columns that hold the range. They belong to each key.
pub(crate) fn is_bound(name: &str) -> bool {
    name == "_start" || name == "_stop"
}
