//! Answers a `SELECT`, source after source. Shards compute what they can; a subquery is answered first, and its rows
//! are the source of the outer one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use meridian_query::{Plan, Row as StoredRow};
use meridian_types::{TimeRange, Timestamp};

use super::condition::{self, Conditions};
use super::prepare::{Prepared, Schema};
use super::series::{Frame, Group, Row, rows};
use super::source::{GroupData, Measurement, Reader};
use super::syntax::{Dimension, Expression, Field, Names, Select, Source};
use super::times::{self, Times};
use crate::answer::{Stop, too_large};
use crate::catalogue::{Catalogue, Leaf, NamesLeaf};
use crate::fault::{Fault, Result};
use crate::scalar::{Kind, Scalar};
use crate::span::Windows;
use crate::table::Name;

/// Settings and data that all statements of a query share.
#[derive(Debug)]
pub(super) struct Context {
    pub(super) catalogue: Arc<dyn Catalogue>,
    /// Time at which the query began.
    pub(super) now: i64,
    pub(super) stop: Stop,
    /// Database of names without one; may be empty.
    pub(super) database: Name,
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
    /// Questions for the tags of measurements, before the columns are known.
    tags_wanted: VecDeque<NamesLeaf>,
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
    /// A subquery, with its rows by name and tags.
    Select(Box<SelectRun>, BTreeMap<(Name, Vec<Name>), Vec<Row>>),
}

impl SelectRun {
    pub(super) fn new(context: &Arc<Context>, mut select: Select, outer: Times) -> Result<Self> {
        let (times, condition) = match select.condition.take() {
            Some(condition) => times::split(condition, context.now, &select.zone)?,
            None => (Times::default(), None),
        };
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
                    let found = Measurement::find(context, &measured)?;
                    run.origins.extend(found.into_iter().map(Origin::Measurement));
                }
                Source::Select(mut inner) => {
                    // The groups and the windows of the outer query hold inside, too.
                    inner.dimensions.extend(run.select.dimensions.iter().cloned());
                    inner.every = inner.every.or(run.select.every.filter(|_| has_calls(&inner.fields)));
                    if inner.fill == super::syntax::Fill::Null {
                        inner.fill = super::syntax::Fill::None;
                    }
                    run.origins.push_back(Origin::Select(Box::new(Self::new(context, *inner, times)?)));
                }
            }
        }
        run.origins.make_contiguous().sort_by_key(|origin| match origin {
            Origin::Measurement(measurement) => Some(Arc::clone(&measurement.name)),
            Origin::Select(_) => None,
        });
        if run.needs_tags() {
            let leaf = |origin: &Origin| match origin {
                Origin::Measurement(measurement) => measurement.tags_leaf(),
                Origin::Select(_) => None,
            };
            run.tags_wanted = run.origins.iter().filter_map(leaf).collect();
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
        if let Some(leaf) = self.tags_wanted.pop_front() {
            return Ok(Some(leaf));
        }
        for origin in &self.origins {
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
        self.prepared = Some(Arc::new(Prepared::new(&self.select, &self.schema, &self.dimensions)?));
        Ok(None)
    }

    /// Takes the names that were asked for last.
    pub(super) fn names(&mut self, names: &[String]) {
        for origin in &mut self.origins {
            if let Origin::Select(inner) = origin
                && inner.prepared.is_none()
            {
                return inner.names(names);
            }
        }
        self.schema.tags.extend(names.iter().map(|name| Name::from(name.as_str())));
    }

    pub(super) fn next(&mut self) -> Result<SelectStep> {
        if let Some(leaf) = self.resolve()? {
            return Ok(SelectStep::Names(leaf));
        }
        loop {
            match std::mem::replace(&mut self.reading, Reading::None) {
                Reading::Rows(mut reader) => self.finish_group(&mut reader)?,
                Reading::Select(mut inner, mut groups) => match inner.next()? {
                    SelectStep::Parts(parts) => {
                        self.collect(parts, &mut groups);
                        self.reading = Reading::Select(inner, groups);
                    }
                    SelectStep::End => self.finish_groups(groups)?,
                    other => {
                        self.reading = Reading::Select(inner, groups);
                        return Ok(other);
                    }
                },
                Reading::None => match self.origins.pop_front() {
                    None if self.ready.is_empty() => return Ok(SelectStep::End),
                    None => {}
                    Some(Origin::Select(inner)) => self.reading = Reading::Select(inner, BTreeMap::new()),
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

    /// Returns how many rows may come of so many: each can be of another group, whose empty windows are filled.
    pub(super) fn work_for(&self, rows: usize) -> Option<usize> {
        let frame = self.frame().ok().filter(|_| !matches!(self.reading, Reading::Select(..)))?;
        let Some(windows) = &frame.windows else { return Some(rows) };
        let windows = usize::try_from(frame.end.saturating_sub(frame.start?) / windows.fixed()?.0).ok()?;
        Some(rows.max(if self.dimensions.is_empty() { windows } else { windows.saturating_mul(rows.max(1)) }))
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

    /// Takes rows of the scan that was asked for last.
    pub(super) fn rows(&mut self, rows: Vec<StoredRow>) -> Result<Vec<Part>> {
        match &mut self.reading {
            Reading::Select(inner, _) => {
                let parts = inner.rows(rows)?;
                if !parts.is_empty() {
                    let Reading::Select(inner, mut groups) = std::mem::replace(&mut self.reading, Reading::None) else {
                        return Ok(Vec::new());
                    };
                    self.collect(parts, &mut groups);
                    self.reading = Reading::Select(inner, groups);
                }
                return Ok(Vec::new());
            }
            Reading::Rows(_) => {}
            Reading::None => return Ok(Vec::new()),
        }
        let Reading::Rows(mut reader) = std::mem::replace(&mut self.reading, Reading::None) else {
            return Ok(Vec::new());
        };
        for row in rows {
            if !reader.is_of_group(&row) {
                self.context.stop.check()?;
                self.finish_group(&mut reader)?;
                reader.begin(&row);
            }
            reader.push(row);
        }
        too_large(reader.bytes())?;
        if self.prepared().is_raw() {
            self.stream(&mut reader);
        }
        self.reading = Reading::Rows(reader);
        Ok(std::mem::take(&mut self.ready))
    }

    /// Returns the head of the next series, unless `SLIMIT` and `SOFFSET` leave it out.
    fn head(&mut self, name: &Name, tags: &[Name]) -> Option<Arc<Head>> {
        self.series += 1;
        let number = self.series - 1;
        let (first, limit) = (self.select.series_offset, self.select.series_limit);
        if number < first || limit > 0 && number - first >= limit {
            return None;
        }
        let columns = std::iter::once(Name::from("time")).chain(self.prepared().names.iter().cloned()).collect();
        let tags = self.dimensions.iter().cloned().zip(tags.iter().cloned()).collect();
        Some(Arc::new(Head { name: Arc::clone(name), tags, columns }))
    }

    /// Sends the rows of a raw answer that are there.
    fn stream(&mut self, reader: &mut Reader) {
        let rows = reader.take_rows();
        if rows.is_empty() {
            return;
        }
        if reader.head.is_none() {
            reader.head = Some(self.head(&Arc::clone(&reader.measurement.name), &reader.tags.clone()));
        }
        let prepared = self.prepared();
        let rows = rows.into_iter().map(|row| raw_row(&prepared, row));
        let rows = self.limited(rows, &mut reader.sent);
        if let Some(Some(head)) = &reader.head
            && !rows.is_empty()
        {
            self.ready.push(Part { head: Arc::clone(head), rows });
        }
    }

    /// Returns the rows between `OFFSET` and `LIMIT`. `sent` counts those that came before.
    fn limited(&self, rows: impl Iterator<Item = Vec<Scalar>>, sent: &mut usize) -> Vec<Vec<Scalar>> {
        let (first, limit) = (self.select.offset, self.select.limit);
        let is_taken = |_: &Vec<Scalar>| {
            *sent += 1;
            let number = *sent - 1;
            number >= first && (limit == 0 || number - first < limit)
        };
        rows.filter(is_taken).collect()
    }

    fn finish_group(&mut self, reader: &mut Reader) -> Result<()> {
        if !reader.has_rows() {
            return Ok(());
        }
        if self.prepared().is_raw() {
            self.stream(reader);
            return Ok(());
        }
        let (name, tags) = (Arc::clone(&reader.measurement.name), reader.tags.clone());
        match reader.take() {
            GroupData::Rows(rows) => self.answer(&name, &tags, &Group::Rows(&rows)),
            GroupData::Called(series) => self.answer(&name, &tags, &Group::Called(series)),
        }
    }

    /// Computes and sends the rows of a group.
    fn answer(&mut self, name: &Name, tags: &[Name], group: &Group<'_>) -> Result<()> {
        let made = rows(&self.prepared(), &self.frame()?, group)?;
        let made = self.limited(made.into_iter(), &mut 0);
        if !made.is_empty()
            && let Some(head) = self.head(name, tags)
        {
            self.ready.push(Part { head, rows: made });
        }
        Ok(())
    }

    /// Puts rows of a subquery into the groups of this query.
    fn collect(&self, parts: Vec<Part>, groups: &mut BTreeMap<(Name, Vec<Name>), Vec<Row>>) {
        let prepared = self.prepared();
        for Part { head, rows } in parts {
            let tag = |name: &str| head.tags.iter().find(|(tag, _)| **tag == *name).map(|(_, value)| Arc::clone(value));
            let column = |name: &str| head.columns.iter().position(|column| **column == *name);
            let tags: Vec<_> = self.dimensions.iter().map(|name| tag(name).unwrap_or_else(|| "".into())).collect();
            let group = groups.entry((Arc::clone(&head.name), tags)).or_default();
            for row in rows {
                let value = |name: &str| match column(name) {
                    Some(at) => row[at].clone(),
                    None => tag(name).map_or(Scalar::Null, Scalar::Text),
                };
                if self.condition.as_ref().is_some_and(|condition| !condition::holds(condition, &value)) {
                    continue;
                }
                let Scalar::Time(time) = row[0] else { continue };
                group.push((time, prepared.inputs.iter().map(|(name, _)| value(name)).collect()));
            }
        }
    }

    fn finish_groups(&mut self, groups: BTreeMap<(Name, Vec<Name>), Vec<Row>>) -> Result<()> {
        let prepared = self.prepared();
        for ((name, tags), rows) in groups {
            if rows.is_empty() {
                continue;
            }
            if !prepared.is_raw() {
                self.answer(&name, &tags, &Group::Rows(&rows))?;
                continue;
            }
            let rows = self.limited(rows.into_iter().map(|row| raw_row(&prepared, row)), &mut 0);
            if !rows.is_empty()
                && let Some(head) = self.head(&name, &tags)
            {
                self.ready.push(Part { head, rows });
            }
        }
        Ok(())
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

/// Computes a row of the answer from a row of the source.
fn raw_row(prepared: &Prepared, (time, mut values): Row) -> Vec<Scalar> {
    use super::prepare::Node;
    fn value(node: &Node, values: &[Scalar]) -> Scalar {
        match node {
            Node::Literal(literal) => literal.clone(),
            Node::Input(input) => values[*input].clone(),
            Node::Math(first, others) => others.iter().fold(value(first, values), |left, (operator, other)| {
                super::math::apply(*operator, &left, &value(other, values))
            }),
            Node::OfOne(name, inner) => super::math::function(name)
                .map_or(Scalar::Null, |function| super::math::of_one(name, function, &value(inner, values))),
            Node::Call(_) | Node::Transformed(..) => Scalar::Null,
        }
    }
    let is_as_read = |(at, node): (usize, &Node)| matches!(node, Node::Input(input) if *input == at);
    if prepared.columns.len() == values.len() && prepared.columns.iter().enumerate().all(is_as_read) {
        values.insert(0, Scalar::Time(time));
        return values;
    }
    std::iter::once(Scalar::Time(time)).chain(prepared.columns.iter().map(|node| value(node, &values))).collect()
}

/// Returns the error for a database that does not exist.
pub(super) fn no_database(name: &str) -> Fault {
    let message = if name.is_empty() { "database name required".into() } else { format!("database not found: {name}") };
    Fault { code: meridian_types::Code::NoDatabase, ..Fault::new(message) }
}
