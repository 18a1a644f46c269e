//! Answers a `SELECT`, source after source. Shards compute what they can; a subquery is answered first, and its rows
//! are the source of the outer one.

use std::collections::VecDeque;
use std::sync::Arc;

use meridian_query::{Plan, Row as StoredRow};
use meridian_types::{TimeRange, Timestamp};

use super::condition::{self, Conditions};
use super::policies::{PolicyScope, measurements_in};
use super::prepare::{Prepared, Schema};
use super::series::{Frame, Group, Row, raw_row, rows};
use super::source::{GroupData, Measurement, Reader};
use super::subquery::{GroupsLeft, SubqueryRows};
use super::syntax::{Dimension, Expression, Field, Names, Select, Source};
use super::times::{self, Times};
use crate::budget::Budget;
use crate::catalogue::{Catalogue, Leaf, NamesLeaf};
use crate::fault::{Fault, Result};
use crate::scalar::{Kind, Scalar};
use crate::span::Windows;
use crate::table::Name;

/// Rows of a raw answer are passed on whenever they have about so many values.
const STREAMED_VALUES: usize = 1 << 15;

/// Settings and data that all statements of a query share.
#[derive(Debug)]
pub(super) struct Context {
    pub(super) catalogue: Arc<dyn Catalogue>,
    /// Time at which the query began.
    pub(super) now: i64,
    /// Has counted nothing; each step counts with a clone.
    pub(super) budget: Budget,
    /// Database of names without one; may be empty.
    pub(super) database: Name,
    /// Retention policy of names in that database without one; may be empty.
    pub(super) policy: Name,
    /// True if shards only return rows.
    pub(super) is_plain: bool,
}

/// Name, tags and columns of a series of an answer.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Head {
    pub(super) name: Name,
    pub(super) tags: Vec<(Name, Name)>,
    pub(super) columns: Arc<[Name]>,
}

/// Rows of a series. Parts of one series share their head.
#[derive(Clone, Debug)]
pub(super) struct Part {
    pub(super) head: Arc<Head>,
    pub(super) rows: Vec<Vec<Scalar>>,
}

/// The next thing that a `SELECT` needs or has.
#[derive(Debug)]
pub(super) enum SelectStep {
    Scan(Leaf),
    Names(NamesLeaf),
    Parts(Vec<Part>),
    End,
}

/// A `SELECT` that is being answered. Wide because it goes through several stages.
#[derive(Debug)]
pub(super) struct SelectRun {
    context: Arc<Context>,
    select: Select,
    times: Times,
    condition: Option<Expression>,
    origins: VecDeque<Origin>,
    schema: Schema,
    /// Measurements whose tags must be asked for before the columns are known.
    tags_wanted: VecDeque<Measurement>,
    pub(super) dimensions: Vec<Name>,
    pub(super) prepared: Option<Arc<Prepared>>,
    reading: Reading,
    /// Series so far, of which `SLIMIT` and `SOFFSET` take some.
    series: usize,
    ready: Vec<Part>,
}

#[derive(Debug)]
enum Origin {
    Measurement(Measurement),
    Select(Box<SelectRun>),
}

/// The source that is being read.
#[derive(Debug)]
enum Reading {
    None,
    Rows(Box<Reader>),
    /// A subquery, with its rows so far.
    Select(Box<SelectRun>, SubqueryRows),
    /// The groups of a subquery that has ended.
    Groups(GroupsLeft),
}

impl SelectRun {
    /// Finds the sources. `budget` counts those of the whole statement.
    pub(super) fn new(context: &Arc<Context>, mut select: Select, outer: Times, budget: &mut Budget) -> Result<Self> {
        let (times, condition) = match select.condition.take() {
            Some(condition) => times::split(condition, context.now, &select.zone)?,
            None => (Times::default(), None),
        };
        condition.iter().try_for_each(condition::check_calls)?;
        let times = times.within(outer);
        let mut run = Self {
            context: Arc::clone(context),
            times,
            condition,
            origins: VecDeque::new(),
            schema: Schema::default(),
            tags_wanted: VecDeque::new(),
            dimensions: Vec::new(),
            prepared: None,
            reading: Reading::None,
            series: 0,
            ready: Vec::new(),
            select,
        };
        for source in std::mem::take(&mut run.select.sources) {
            match source {
                Source::MeasurementSource(measured) => {
                    let found = measurements_in(context, None, &[measured], PolicyScope::Select, budget)?;
                    run.origins.extend(found.into_iter().map(Origin::Measurement));
                }
                Source::Select(mut inner) => {
                    // The groups and the windows of the outer query hold inside, too.
                    budget.hold(size_of_val(&run.select.dimensions[..]))?;
                    inner.dimensions.extend(run.select.dimensions.iter().cloned());
                    inner.every = inner.every.or(run.select.every.filter(|_| has_calls(&inner.fields)));
                    if inner.fill == super::syntax::Fill::Null {
                        inner.fill = super::syntax::Fill::None;
                    }
                    run.origins.push_back(Origin::Select(Box::new(Self::new(context, *inner, times, budget)?)));
                }
            }
        }
        run.origins.make_contiguous().sort_by_key(|origin| match origin {
            Origin::Measurement(measurement) => Some(Arc::clone(&measurement.name)),
            Origin::Select(_) => None,
        });
        if run.needs_tags() {
            let measurement = |origin: &Origin| match origin {
                Origin::Measurement(measurement) => Some(measurement.clone()),
                Origin::Select(_) => None,
            };
            run.tags_wanted = run.origins.iter().filter_map(measurement).collect();
        }
        Ok(run)
    }

    fn needs_tags(&self) -> bool {
        let is_wild = |field: &Field| matches!(field.expression, Expression::All(_) | Expression::Pattern(_));
        let by_pattern = |dimension: &Dimension| !matches!(dimension, Dimension::Tags(Names::One(_)));
        self.select.fields.iter().any(is_wild) || self.select.dimensions.iter().any(by_pattern)
    }

    /// Prepares the columns. Returns a question that must be answered before.
    fn resolve(&mut self) -> Result<Option<NamesLeaf>> {
        if self.prepared.is_some() {
            return Ok(None);
        }
        for origin in &mut self.origins {
            if let Origin::Select(inner) = origin
                && let Some(leaf) = inner.resolve()?
            {
                return Ok(Some(leaf));
            }
        }
        if let Some(leaf) = std::iter::from_fn(|| self.tags_wanted.pop_front()).find_map(|wanted| wanted.tags_leaf()) {
            return Ok(Some(leaf));
        }
        for origin in &self.origins {
            self.context.budget.check()?;
            match origin {
                Origin::Measurement(measurement) => {
                    for (name, field_type) in measurement.fields.iter() {
                        self.schema.fields.insert(name.as_str().into(), (*field_type).into());
                    }
                }
                Origin::Select(inner) => {
                    let names = inner.prepared.iter().flat_map(|prepared| &prepared.names);
                    self.schema.fields.extend(names.map(|name| (Arc::clone(name), Kind::Null)));
                    self.schema.tags.extend(inner.dimensions.iter().cloned());
                }
            }
        }
        let mut dimensions = std::collections::BTreeSet::new();
        for dimension in &self.select.dimensions {
            match dimension {
                Dimension::All => dimensions.extend(self.schema.tags.iter().cloned()),
                Dimension::Tags(Names::One(name)) => _ = dimensions.insert(Arc::clone(name)),
                Dimension::Tags(names) => {
                    dimensions.extend(self.schema.tags.iter().filter(|tag| names.has(tag)).cloned())
                }
            }
        }
        self.dimensions = dimensions.into_iter().collect();
        self.prepared =
            Some(Arc::new(Prepared::new(&self.select, &self.schema, &self.dimensions, &self.context.budget)?));
        Ok(None)
    }

    /// Takes the names that were asked for last.
    pub(super) fn names(&mut self, names: &[String]) -> Result<()> {
        for origin in &mut self.origins {
            if let Origin::Select(inner) = origin
                && inner.prepared.is_none()
            {
                return inner.names(names);
            }
        }
        self.schema.tags.extend(names.iter().map(|name| Name::from(name.as_str())));
        self.context.budget.check_with(self.schema.tags.len() * size_of::<Name>())
    }

    pub(super) fn next(&mut self) -> Result<SelectStep> {
        if let Some(leaf) = self.resolve()? {
            return Ok(SelectStep::Names(leaf));
        }
        loop {
            self.context.budget.check()?;
            match std::mem::replace(&mut self.reading, Reading::None) {
                Reading::Rows(mut reader) => self.finish_group(&mut reader)?,
                Reading::Select(mut inner, mut groups) => match inner.next()? {
                    SelectStep::Parts(parts) => {
                        groups.collect(parts, self.condition.as_ref())?;
                        self.reading = Reading::Select(inner, groups);
                    }
                    SelectStep::End => self.reading = Reading::Groups(groups.finish()),
                    other => {
                        self.reading = Reading::Select(inner, groups);
                        return Ok(other);
                    }
                },
                Reading::Groups(mut groups) => {
                    if let Some(((name, tags), rows)) = groups.next() {
                        self.answer_rows(&name, &tags, rows)?;
                        self.reading = Reading::Groups(groups);
                    }
                }
                Reading::None => match self.origins.pop_front() {
                    None if self.ready.is_empty() => return Ok(SelectStep::End),
                    None => {}
                    Some(Origin::Select(inner)) => {
                        let rows = SubqueryRows::new(self.prepared(), self.dimensions.clone(), &self.context.budget);
                        self.reading = Reading::Select(inner, rows);
                    }
                    Some(Origin::Measurement(measurement)) => {
                        if let Some((reader, leaf)) = self.read(measurement)? {
                            self.reading = Reading::Rows(Box::new(reader));
                            return Ok(SelectStep::Scan(leaf));
                        }
                    }
                },
            }
            if !self.ready.is_empty() {
                return Ok(SelectStep::Parts(std::mem::take(&mut self.ready)));
            }
        }
    }

    /// Returns how many rows may come of so many: each can be of another group, whose empty windows are filled. Wide
    /// rows count several times.
    pub(super) fn work_for(&self, rows: usize) -> Option<usize> {
        let frame = self.frame().ok()?;
        let width = self.prepared.as_ref().map_or(1, |prepared| prepared.columns.len().div_ceil(32));
        let Some(windows) = &frame.windows else { return Some(rows.saturating_mul(width)) };
        let windows = usize::try_from(frame.end.saturating_sub(frame.start?) / windows.fixed()?.0).ok()?;
        let made = if self.dimensions.is_empty() { windows } else { windows.saturating_mul(rows.max(1)) };
        Some(rows.max(made).saturating_mul(width))
    }

    fn prepared(&self) -> Arc<Prepared> {
        Arc::clone(self.prepared.as_ref().expect("columns are prepared before a source is read"))
    }

    fn frame(&self) -> Result<Frame> {
        let windows = match self.select.every {
            Some((every, offset)) => Some(Windows::new(every, offset, self.select.zone.clone())?),
            None => None,
        };
        Ok(Frame {
            start: self.times.start,
            end: self.times.end.unwrap_or(self.context.now.saturating_add(1)),
            windows,
            fill: self.select.fill.clone(),
            descending: self.select.descending,
        })
    }

    /// Returns the range that is read, with the windows that functions need besides.
    fn range(&self, prepared: &Prepared, frame: &Frame) -> Option<TimeRange> {
        let ahead = prepared.calls.iter().map(|call| call.ahead).max().unwrap_or(0);
        let at = |nanos: i64| Timestamp::default().saturating_add(nanos);
        let (start, end) = frame.with_ahead(ahead);
        let is_open = self.times.end.is_none() && frame.windows.is_none();
        TimeRange::new(start.map_or(Timestamp::MIN, at), if is_open { Timestamp::END } else { at(end) }).ok()
    }

    /// Begins to read a measurement, unless it has none of the columns.
    fn read(&mut self, measurement: Measurement) -> Result<Option<(Reader, Leaf)>> {
        let prepared = self.prepared();
        let frame = self.frame()?;
        let Some(range) = self.range(&prepared, &frame) else { return Ok(None) };
        let conditions = Conditions::of(self.condition.as_ref(), &measurement.fields)?;
        let limit = match self.select.limit {
            limit @ 1.. if prepared.is_raw() && conditions.rest.is_empty() => {
                Some(limit.saturating_add(self.select.offset))
            }
            _ => None,
        };
        let Some(mut reader) = Reader::new(&prepared, measurement, conditions, &self.dimensions) else {
            return Ok(None);
        };
        let builder = Plan::builder(&*reader.measurement.name, range);
        let builder =
            builder.descending(self.select.descending && prepared.is_raw()).group_limit(limit.map(|n| n as u64));
        let plan = reader.plan(builder, &prepared, &frame, self.context.is_plain)?;
        Ok(Some((reader, Leaf { database: plan.0, plan: plan.1 })))
    }

    /// Takes rows of the scan that was asked for last, at least one, until there is something to pass on.
    pub(super) fn rows(&mut self, rows: &mut VecDeque<StoredRow>) -> Result<Vec<Part>> {
        match std::mem::replace(&mut self.reading, Reading::None) {
            Reading::Select(mut inner, mut groups) => {
                groups.collect(inner.rows(rows)?, self.condition.as_ref())?;
                self.reading = Reading::Select(inner, groups);
            }
            Reading::Rows(mut reader) => {
                self.read_rows(&mut reader, rows)?;
                self.reading = Reading::Rows(reader);
            }
            other => {
                rows.clear();
                self.reading = other;
            }
        }
        Ok(std::mem::take(&mut self.ready))
    }

    fn read_rows(&mut self, reader: &mut Reader, rows: &mut VecDeque<StoredRow>) -> Result<()> {
        let prepared = self.prepared();
        let is_raw = prepared.is_raw();
        let mut room = if is_raw { STREAMED_VALUES.div_ceil(prepared.columns.len().max(1)) } else { usize::MAX };
        while room > 0
            && self.ready.is_empty()
            && let Some(row) = rows.pop_front()
        {
            if !reader.is_of_group(&row) {
                self.finish_group(reader)?;
                reader.begin(&row);
            }
            reader.push(row);
            self.context.budget.check_with(reader.bytes)?;
            room -= 1;
        }
        if is_raw { self.stream(reader) } else { Ok(()) }
    }

    /// Returns the head of the next series, unless `SLIMIT` and `SOFFSET` leave it out.
    fn head(&mut self, name: &Name, tags: &[Name]) -> Option<Arc<Head>> {
        self.series += 1;
        let number = self.series - 1;
        let (first, limit) = (self.select.series_offset, self.select.series_limit);
        if number < first || limit > 0 && number - first >= limit {
            return None;
        }
        let prepared = self.prepared();
        let columns = std::iter::once(Arc::clone(&prepared.time_name)).chain(prepared.names.iter().cloned()).collect();
        let tags = self.dimensions.iter().cloned().zip(tags.iter().cloned()).collect();
        Some(Arc::new(Head { name: Arc::clone(name), tags, columns }))
    }

    /// Sends the rows of a raw answer that are there.
    fn stream(&mut self, reader: &mut Reader) -> Result<()> {
        let rows = reader.take_rows();
        if rows.is_empty() {
            return Ok(());
        }
        if reader.head.is_none() {
            reader.head = Some(self.head(&Arc::clone(&reader.measurement.name), &reader.tags.clone()));
        }
        let prepared = self.prepared();
        let rows = rows.into_iter().map(|row| raw_row(&prepared, row));
        let rows = self.limited(rows, &mut reader.sent)?;
        if let Some(Some(head)) = &reader.head
            && !rows.is_empty()
        {
            self.ready.push(Part { head: Arc::clone(head), rows });
        }
        Ok(())
    }

    /// Returns the rows between `OFFSET` and `LIMIT`. `sent` counts those that came before.
    fn limited(&self, rows: impl Iterator<Item = Vec<Scalar>>, sent: &mut usize) -> Result<Vec<Vec<Scalar>>> {
        let (first, limit) = (self.select.offset, self.select.limit);
        let is_taken = |_: &Vec<Scalar>| {
            *sent += 1;
            let number = *sent - 1;
            number >= first && (limit == 0 || number - first < limit)
        };
        let mut budget = self.context.budget.clone();
        let held = |row: Vec<Scalar>| {
            // The rows share their texts, but the answer has each row in one piece.
            self.context.budget.check_with(row.iter().map(Scalar::text_bytes).sum())?;
            budget.hold_values(row.len()).map(|()| row)
        };
        rows.filter(is_taken).map(held).collect()
    }

    fn finish_group(&mut self, reader: &mut Reader) -> Result<()> {
        if !reader.has_rows() {
            return Ok(());
        }
        if self.prepared().is_raw() {
            return self.stream(reader);
        }
        let (name, tags) = (Arc::clone(&reader.measurement.name), reader.tags.clone());
        match reader.take() {
            GroupData::Rows(rows) => self.answer(&name, &tags, &Group::Rows(&rows)),
            GroupData::Called(series) => self.answer(&name, &tags, &Group::Called(series)),
        }
    }

    /// Computes and sends the rows of a group.
    fn answer(&mut self, name: &Name, tags: &[Name], group: &Group<'_>) -> Result<()> {
        let made = rows(&self.prepared(), &self.frame()?, group, &self.context.budget)?;
        self.send(name, tags, made.into_iter())
    }

    /// Sends all rows of a series.
    fn send(&mut self, name: &Name, tags: &[Name], rows: impl Iterator<Item = Vec<Scalar>>) -> Result<()> {
        let made = self.limited(rows, &mut 0)?;
        if !made.is_empty()
            && let Some(head) = self.head(name, tags)
        {
            self.ready.push(Part { head, rows: made });
        }
        Ok(())
    }

    /// Answers with the rows that a subquery has made of one group.
    fn answer_rows(&mut self, name: &Name, tags: &[Name], mut rows: Vec<Row>) -> Result<()> {
        let prepared = self.prepared();
        if prepared.is_raw() && self.select.descending {
            rows.sort_by_key(|(time, _)| std::cmp::Reverse(*time));
        }
        match prepared.is_raw() {
            _ if rows.is_empty() => Ok(()),
            true => self.send(name, tags, rows.into_iter().map(|row| raw_row(&prepared, row))),
            false => self.answer(name, tags, &Group::Rows(&rows)),
        }
    }
}

fn has_calls(fields: &[Field]) -> bool {
    fn has(expression: &Expression) -> bool {
        match expression {
            Expression::Call(..) => true,
            Expression::Binary(first, others) => has(first) || others.iter().any(|(_, other)| has(other)),
            _ => false,
        }
    }
    fields.iter().any(|field| has(&field.expression))
}

/// Returns the error for a database that does not exist.
pub(super) fn no_database(name: &str) -> Fault {
    let message = if name.is_empty() { "database name required".into() } else { format!("database not found: {name}") };
    Fault { code: meridian_types::Code::NoDatabase, ..Fault::new(message) }
}
