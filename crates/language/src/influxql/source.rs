//! Measurements as sources of a `SELECT`: the plan for the shards, and the rows that they return.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_query::{Aggregate, MATCHERS_MAX, Matcher, Plan, PlanBuilder, Predicate, Row as StoredRow, Tags, Window};
use meridian_types::{Duration, FieldType, Map, SeriesKey, TimeRange};

use super::condition::{self, Conditions};
use super::functions::Function;
use super::math::{converted, difference};
use super::prepare::{Call, Prepared};
use super::select::{Context, Head, no_database};
use super::series::{Frame, Row};
use super::syntax::{ColumnKind, Names};
use crate::budget::Budget;
use crate::catalogue::{Fields, NamesLeaf, NamesOf};
use crate::fault::{Fault, Result};
use crate::scalar::{Kind, Scalar};
use crate::table::Name;

/// Series whose tags are kept ready. Rows come in the order of time, so their series take turns.
const RECENT_SERIES_MAX: usize = 1_024;

/// A measurement of a database.
#[derive(Clone, Debug)]
pub(super) struct Measurement {
    pub(super) database: Name,
    pub(super) name: Name,
    pub(super) fields: Fields,
}

pub(super) fn failed(error: meridian_query::PlanError) -> Fault {
    Fault::with_code(error.code(), &error)
}

impl Measurement {
    /// Returns the named measurements of a stored database, in the order of their names.
    pub(super) fn find(context: &Context, database: Name, names: &Names, budget: &mut Budget) -> Result<Vec<Self>> {
        budget.check()?;
        if let Names::One(name) = names {
            let fields = context.catalogue.fields(&database, name);
            return Ok(fields.map(|fields| Self { database, name: Arc::clone(name), fields }).into_iter().collect());
        }
        let all = context.catalogue.measurements(&database).ok_or_else(|| no_database(&database))?;
        let found = all.into_iter().filter(|(name, _)| names.has(name));
        let measurement =
            |(name, fields): (String, Fields)| Self { database: Arc::clone(&database), name: name.into(), fields };
        let found: Vec<_> = found.map(measurement).collect();
        budget.hold(found.iter().map(|found| size_of::<Self>() + found.name.len()).sum())?;
        Ok(found)
    }

    pub(super) fn tags_leaf(&self) -> Option<NamesLeaf> {
        self.names_leaf(NamesOf::Tags, Vec::new(), TimeRange::ALL).ok()
    }

    /// Returns the question for names of the series that fulfil some conditions.
    pub(super) fn names_leaf(&self, of: NamesOf, conditions: Vec<Predicate>, range: TimeRange) -> Result<NamesLeaf> {
        let fields = self.fields.iter().map(|(name, field_type)| (name.clone(), *field_type));
        let (matchers, rest) = split(conditions);
        let plan = Plan::builder(&*self.name, range).fields(fields).matchers(matchers).predicate(rest);
        Ok(NamesLeaf { database: self.database.to_string(), of, limit: None, plan: plan.build().map_err(failed)? })
    }
}

/// Separates the conditions that the index answers.
fn split(conditions: Vec<Predicate>) -> (Vec<Matcher>, Option<Predicate>) {
    let (mut matchers, mut rest) = (Vec::new(), Vec::new());
    for condition in conditions {
        match condition {
            Predicate::Tag(matcher) if matchers.len() < MATCHERS_MAX => matchers.push(matcher),
            other => rest.push(other),
        }
    }
    (matchers, (!rest.is_empty()).then_some(Predicate::All(rest)))
}

/// Origin of a value.
#[derive(Clone, PartialEq, Debug)]
enum Bound {
    /// A field, by its number in the plan.
    Field(usize),
    /// A field whose numbers become those of another type.
    Converted(usize, Kind),
    Tag(Name),
    Missing,
}

/// The data of a group.
#[derive(Debug)]
pub(super) enum GroupData {
    Rows(Vec<Row>),
    /// For each call the values that the shards have computed.
    Called(Vec<Vec<(i64, Scalar)>>),
}

/// Collects the rows of a measurement, group after group. Wide because it binds the columns of two sides.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) measurement: Measurement,
    conditions: Conditions,
    dimensions: Vec<Name>,
    inputs: Vec<Bound>,
    /// Columns that only conditions look at.
    tested: BTreeMap<Name, Bound>,
    fields: Vec<(String, FieldType)>,
    /// For each call the aggregates that the shards compute; empty if they return rows.
    picks: Vec<Vec<Aggregate>>,
    /// Time of the results if there are no windows.
    whole: Option<i64>,
    pub(super) tags: Vec<Name>,
    last: Option<Tags>,
    /// Values of the inputs that are tags, for recent series by the address of their tags.
    series: Map<usize, (Tags, Vec<Option<Scalar>>)>,
    data: GroupData,
    /// About how many bytes the data take.
    pub(super) bytes: usize,
    /// Head of the current series, once it is known. The inner option is none if the series is left out.
    pub(super) head: Option<Option<Arc<Head>>>,
    /// Rows of the current series that are sent, or left out.
    pub(super) sent: usize,
}

impl Reader {
    /// Returns `None` if the measurement has none of the fields.
    pub(super) fn new(
        prepared: &Prepared,
        measurement: Measurement,
        conditions: Conditions,
        dimensions: &[Name],
    ) -> Option<Self> {
        let mut fields: Vec<(String, FieldType)> = Vec::new();
        let all = Arc::clone(&measurement.fields);
        let mut number_of = |name: &Name, field_type: FieldType| {
            fields.iter().position(|(known, _)| **known == **name).unwrap_or_else(|| {
                fields.push((name.to_string(), field_type));
                fields.len() - 1
            })
        };
        let is_number = |kind: Kind| matches!(kind, Kind::Float | Kind::Int | Kind::UInt);
        let mut bind = |name: &Name, only: Option<ColumnKind>| match (all.get(&**name).copied(), only) {
            (None, None) | (_, Some(ColumnKind::Tags)) => Bound::Tag(Arc::clone(name)),
            (None, Some(_)) => Bound::Missing,
            (Some(field_type), Some(ColumnKind::Type(kind))) if kind != field_type.into() => {
                match is_number(kind) && is_number(field_type.into()) {
                    true => Bound::Converted(number_of(name, field_type), kind),
                    false => Bound::Missing,
                }
            }
            (Some(field_type), _) => Bound::Field(number_of(name, field_type)),
        };
        let mut inputs: Vec<_> = prepared.inputs.iter().map(|(name, only)| bind(name, *only)).collect();
        let is_field = |input: &usize| matches!(inputs[*input], Bound::Field(_) | Bound::Converted(..));
        let used: Vec<usize> = match prepared.calls.is_empty() {
            true => (0..inputs.len()).collect(),
            false => prepared.calls.iter().map(|call| call.input).collect(),
        };
        if !used.iter().any(is_field) {
            return None;
        }
        // A function over a name that is no field has no values.
        for call in &prepared.calls {
            if matches!(inputs[call.input], Bound::Tag(_)) {
                inputs[call.input] = Bound::Missing;
            }
        }
        let mut named = Vec::new();
        conditions.rest.iter().for_each(|rest| condition::columns(rest, &mut named));
        // Of two uses of a name, the first counts.
        let tested: Vec<_> = named.into_iter().map(|(name, only)| (Arc::clone(name), bind(name, only))).collect();
        Some(Self {
            measurement,
            conditions,
            dimensions: dimensions.to_vec(),
            inputs,
            tested: tested.into_iter().rev().collect(),
            fields,
            picks: Vec::new(),
            whole: None,
            tags: Vec::new(),
            last: None,
            series: Map::default(),
            data: GroupData::Rows(Vec::new()),
            bytes: 0,
            head: None,
            sent: 0,
        })
    }

    /// Returns the database and the plan. Shards compute the functions if they know all of them.
    pub(super) fn plan(
        &mut self,
        builder: PlanBuilder,
        prepared: &Prepared,
        frame: &Frame,
        is_plain: bool,
    ) -> Result<(String, Plan)> {
        let is_alone = matches!(&prepared.calls[..], [call] if call.function.is_selector()) && frame.windows.is_none();
        let picks: Option<Vec<_>> = prepared.calls.iter().map(|call| self.aggregates(call, is_alone)).collect();
        let first = prepared.calls.first().map(|call| call.ahead);
        let is_pushed = !is_plain
            && !prepared.calls.is_empty()
            && !prepared.has_companions()
            && self.conditions.rest.is_empty()
            && frame.windows.as_ref().is_none_or(|windows| windows.fixed().is_some() || frame.start.is_some())
            && prepared.calls.iter().all(|call| Some(call.ahead) == first);
        self.picks = picks.filter(|_| is_pushed).unwrap_or_default();
        self.whole = frame.windows.is_none().then(|| frame.start.unwrap_or(0));
        self.check_types(prepared)?;
        let (matchers, rest) = split(std::mem::take(&mut self.conditions.pushed));
        let builder = builder
            .fields(self.fields.iter().cloned())
            .matchers(matchers)
            .predicate(rest)
            .group_by(self.dimensions.iter().map(|name| name.to_string()));
        let builder = if self.picks.is_empty() { builder } else { self.windows(builder, prepared, frame)? };
        Ok((self.measurement.database.to_string(), builder.build().map_err(failed)?))
    }

    fn windows(&mut self, builder: PlanBuilder, prepared: &Prepared, frame: &Frame) -> Result<PlanBuilder> {
        let mut picks = Vec::new();
        for (call, aggregates) in prepared.calls.iter().zip(&self.picks) {
            if let Bound::Field(field) = self.inputs[call.input] {
                let new = aggregates.iter().map(|aggregate| (field, *aggregate));
                picks.extend(new);
            }
        }
        self.data = GroupData::Called(vec![Vec::new(); prepared.calls.len()]);
        let builder = builder.picks(picks);
        let Some(windows) = &frame.windows else { return Ok(builder) };
        let span = |nanos| Duration::from_nanos(nanos).unwrap_or_default();
        match windows.fixed() {
            Some((every, offset)) => Ok(builder.window(Some(Window { every: span(every), offset: span(offset) }))),
            None => {
                let start = frame.start.ok_or_else(|| {
                    Fault::new("windows in a time zone or of months need a start: add WHERE time >= '2026-01-01'")
                })?;
                let borders =
                    windows.borders(start, frame.end.max(start.saturating_add(1)), meridian_query::BORDERS_MAX - 1)?;
                Ok(builder.borders(borders.into()))
            }
        }
    }

    fn check_types(&self, prepared: &Prepared) -> Result<()> {
        use Function::{Deviation, Integral, Mean, Median, Spread, Sum};
        for call in &prepared.calls {
            let Bound::Field(field) = self.inputs[call.input] else { continue };
            let (name, field_type) = &self.fields[field];
            let is_number = matches!(field_type, FieldType::F64 | FieldType::I64 | FieldType::U64);
            if !is_number && matches!(call.function, Deviation | Integral(_) | Mean | Median | Spread | Sum) {
                let function = format!("{:?}", call.function).to_lowercase();
                return Err(Fault::new(format!(
                    "{function} takes numbers, and {name:?} has values of type {field_type}"
                )));
            }
        }
        Ok(())
    }

    /// Returns the aggregates that give a call's value, if shards have them.
    fn aggregates(&self, call: &Call, is_alone: bool) -> Option<Vec<Aggregate>> {
        let field_type = match &self.inputs[call.input] {
            Bound::Field(field) => self.fields[*field].1,
            Bound::Converted(..) => return None,
            Bound::Tag(_) | Bound::Missing => return Some(Vec::new()),
        };
        let (value, time) = match call.function {
            Function::Count => (Aggregate::Count, None),
            Function::Sum => (Aggregate::Sum, None),
            Function::Mean => (Aggregate::Mean, None),
            Function::Min => (Aggregate::Min, Some(Aggregate::MinTime)),
            Function::Max => (Aggregate::Max, Some(Aggregate::MaxTime)),
            Function::First => (Aggregate::FirstGreatest, Some(Aggregate::FirstTime)),
            Function::Last => (Aggregate::LastGreatest, Some(Aggregate::LastTime)),
            Function::Spread => (Aggregate::Max, Some(Aggregate::Min)),
            _ => return None,
        };
        let is_spread = call.function == Function::Spread;
        let all = std::iter::once(value).chain(time.filter(|_| is_alone || is_spread));
        value.supports(field_type).then(|| all.collect())
    }

    /// True if a row belongs to the group of the row before.
    pub(super) fn is_of_group(&mut self, row: &StoredRow) -> bool {
        let Some(last) = &self.last else { return false };
        if last.address() == row.tags.address() {
            return true;
        }
        let is_same = self
            .dimensions
            .iter()
            .zip(&self.tags)
            .all(|(name, value)| *tag(&row.tags, &self.dimensions, name) == **value);
        if is_same {
            self.last = Some(row.tags.clone());
        }
        is_same
    }

    /// Begins the group of a row.
    pub(super) fn begin(&mut self, row: &StoredRow) {
        self.tags = self.dimensions.iter().map(|name| tag(&row.tags, &self.dimensions, name).into()).collect();
        self.last = Some(row.tags.clone());
        (self.head, self.sent) = (None, 0);
    }

    /// Adds a row, if it fulfils the conditions that the shards could not test.
    pub(super) fn push(&mut self, row: StoredRow) {
        if let GroupData::Called(series) = &mut self.data {
            let mut values = row.values.into_iter();
            let start = self.whole.unwrap_or(row.time.nanos());
            for (picks, call) in self.picks.iter().zip(series) {
                let mut next = || Scalar::from(values.next().flatten());
                let (value, other) = match picks.len() {
                    0 => continue,
                    1 => (next(), None),
                    _ => (next(), Some(next())),
                };
                let (time, value) = match (picks.get(1), other) {
                    (Some(Aggregate::Min), Some(least)) => (start, difference(&value, &least)),
                    (Some(_), Some(Scalar::Int(time))) => (time, value),
                    _ => (start, value),
                };
                self.bytes += size_of::<i64>() + value.bytes();
                match (value, picks[0]) {
                    (Scalar::Null, _) | (Scalar::UInt(0), Aggregate::Count) => {}
                    (Scalar::UInt(count), Aggregate::Count) => call.push((time, Scalar::Int(count.cast_signed()))),
                    (value, _) => call.push((time, value)),
                }
            }
            return;
        }
        let Tags::Series(key) = &row.tags else { return };
        if self.series.len() > RECENT_SERIES_MAX {
            self.series.clear();
        }
        let (_, tags) = self.series.entry(row.tags.address()).or_insert_with(|| {
            let tag = |bound: &Bound| matches!(bound, Bound::Tag(_)).then(|| value(bound, &row, key));
            (row.tags.clone(), self.inputs.iter().map(tag).collect())
        });
        let value = |bound: &Bound| value(bound, &row, key);
        // In a condition, a missing tag is the empty text.
        let tested = |name: &str| match self.tested.get(name) {
            Some(bound @ Bound::Tag(_)) => Some(value(bound)).filter(|v| !v.is_null()).unwrap_or(Scalar::text("")),
            Some(bound) => value(bound),
            None => Scalar::Null,
        };
        let is_kept = self.conditions.rest.iter().all(|rest| condition::holds(rest, &tested));
        let inputs = self.inputs.iter().zip(&*tags);
        // The row of the answer has its time before these.
        let mut values = Vec::with_capacity(self.inputs.len() + 1);
        values.extend(inputs.map(|(bound, tag)| tag.clone().unwrap_or_else(|| value(bound))));
        let has_field = self
            .inputs
            .iter()
            .zip(&values)
            .any(|(bound, value)| matches!(bound, Bound::Field(_) | Bound::Converted(..)) && !value.is_null());
        if let GroupData::Rows(rows) = &mut self.data
            && is_kept
            && has_field
        {
            // The texts of tags are shared.
            let own = tags.iter().zip(&values).filter(|(tag, _)| tag.is_none()).map(|(_, value)| value.text_bytes());
            self.bytes += size_of::<Row>() + size_of_val(&values[..]) + own.sum::<usize>();
            rows.push((row.time.nanos(), values));
        }
    }

    /// True if the group has something to answer with.
    pub(super) fn has_rows(&self) -> bool {
        match &self.data {
            GroupData::Rows(rows) => !rows.is_empty(),
            GroupData::Called(series) => series.iter().any(|series| !series.is_empty()),
        }
    }

    /// Returns the rows so far.
    pub(super) fn take_rows(&mut self) -> Vec<Row> {
        self.bytes = 0;
        if let GroupData::Rows(rows) = &mut self.data { std::mem::take(rows) } else { Vec::new() }
    }

    /// Returns the data of the group, and begins anew.
    pub(super) fn take(&mut self) -> GroupData {
        let empty = match &self.data {
            GroupData::Rows(_) => GroupData::Rows(Vec::new()),
            GroupData::Called(series) => GroupData::Called(vec![Vec::new(); series.len()]),
        };
        self.bytes = 0;
        std::mem::replace(&mut self.data, empty)
    }
}

fn value(bound: &Bound, row: &StoredRow, key: &SeriesKey) -> Scalar {
    match bound {
        Bound::Field(field) => row.values[*field].clone().into(),
        Bound::Converted(field, kind) => converted(&row.values[*field].clone().into(), *kind),
        Bound::Tag(name) => match key.tag(name) {
            "" => Scalar::Null,
            text => Scalar::text(text),
        },
        Bound::Missing => Scalar::Null,
    }
}

/// Returns the value of a tag by which rows are grouped.
fn tag<'t>(tags: &'t Tags, dimensions: &[Name], name: &Name) -> &'t str {
    match tags {
        Tags::Series(key) => key.tag(name),
        Tags::Group(values) => {
            let at = dimensions.iter().position(|dimension| dimension == name);
            at.and_then(|at| values.get(at)).map_or("", String::as_str)
        }
    }
}
