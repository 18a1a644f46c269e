//! Answers InfluxQL statements, one after the other. If one fails, those behind it do not run.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use jiff::tz::TimeZone;
use meridian_query::{Predicate, Row};
use meridian_types::{Code, Duration, Failure, Kind, TimeRange, Timestamp, policy_database};
use serde_json::Value as Json;

use super::condition::Conditions;
use super::parse::parse;
use super::select::{Context, SelectRun, SelectStep};
use super::show::ShowRun;
use super::source::{Measurement, database_of};
use super::syntax::{Expression, MeasurementSource, Source, Statement};
use super::times::{self, Times};
use super::write::{Format, Writer};
use crate::answer::{ANSWER_BYTES_MAX, Answer, Change, Step};
use crate::budget::{Budget, QueryHandle};
use crate::catalogue::{Catalogue, Fields};
use crate::fault::{Fault, Result};
use crate::span::Span;
use crate::table::Name;

/// An InfluxQL query, as a client sends it.
#[derive(Clone, Default, Debug)]
pub struct InfluxqlQuery {
    /// The statements.
    pub text: String,
    /// Database of names without one; may be empty.
    pub database: String,
    /// Retention policy of names without one; may be empty.
    pub policy: String,
    /// Values of names such as `$host`.
    pub parameters: BTreeMap<String, Json>,
    /// Nanoseconds of the unit of times. `None` for RFC 3339.
    pub epoch: Option<i64>,
    /// Format of the answer.
    pub format: Format,
    /// True if statements may change something.
    pub may_change: bool,
    /// True if shards only return rows, and everything is computed here. The answer is the same.
    pub is_plain: bool,
}

/// InfluxQL statements that are being answered.
#[derive(Debug)]
pub struct InfluxqlRun {
    text: String,
    context: Arc<Context>,
    may_change: bool,
    statements: VecDeque<(usize, Statement)>,
    current: StatementRun,
    /// Rows of the shards that the statement has not taken yet.
    rows: VecDeque<Row>,
    writer: Writer,
    /// True if the query is short, and one `SELECT` without subqueries.
    is_simple: bool,
    is_done: bool,
}

#[derive(Debug)]
enum StatementRun {
    None,
    Select(Box<SelectRun>),
    Show(Box<ShowRun>),
    Changes(VecDeque<Change>),
    /// The writer has all rows of the statement.
    Written,
}

impl InfluxqlQuery {
    /// True if the text is parsed and planned in no time: it is short, and has no regular expression, neither between
    /// slashes nor as a parameter.
    pub fn is_short(&self) -> bool {
        self.text.len() <= 4 << 10
            && !self.text.contains('/')
            && (!self.text.contains('$') || self.parameters.is_empty())
    }
}

impl InfluxqlRun {
    /// Parses the statements of a query that begins at `now`.
    pub fn new(
        query: InfluxqlQuery,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Result<Self, Failure> {
        let statements = parse(&query.text, &query.parameters).map_err(|fault| fault.in_text(&query.text))?;
        let (database, is_plain) = (query.database.as_str().into(), query.is_plain);
        let context = Context { catalogue, now: now.nanos(), budget: Budget::new(&handle), database, is_plain };
        let policy = Name::from(query.policy.as_str());
        let database = match database_of(&context, None, Some(&policy)) {
            Ok(database) => database,
            Err(_) => Arc::clone(&context.database),
        };
        let is_measurement = |source: &Source| matches!(source, Source::MeasurementSource(_));
        let is_one =
            matches!(&statements[..], [Statement::Select(select)] if select.sources.iter().all(is_measurement));
        Ok(Self {
            is_simple: query.is_short() && is_one,
            rows: VecDeque::new(),
            text: query.text,
            context: Arc::new(Context { database, ..context }),
            may_change: query.may_change,
            statements: statements.into_iter().enumerate().collect(),
            current: StatementRun::None,
            writer: Writer::new(query.format, query.epoch),
            is_done: false,
        })
    }

    fn begin(&mut self, statement: Statement) -> Result<StatementRun> {
        let is_change = !matches!(statement, Statement::Select(_) | Statement::Show(_) | Statement::Refused(_));
        if is_change && !self.may_change {
            return Err(Fault::new("this statement changes something: send it by POST"));
        }
        let mut budget = self.context.budget.clone();
        budget.check()?;
        let change = |change| Ok(StatementRun::Changes([change].into()));
        match statement {
            Statement::Select(select) => {
                let select = SelectRun::new(&self.context, *select, Times::default(), &mut budget)?;
                Ok(StatementRun::Select(Box::new(select)))
            }
            Statement::Show(show) => Ok(StatementRun::Show(Box::new(ShowRun::new(&self.context, show)?))),
            Statement::CreateDatabase { name, retention } => {
                change(Change::CreateDatabase { name: name.to_string(), retention: kept_for(retention)? })
            }
            Statement::DropDatabase(name) => change(Change::DropDatabase(name.to_string())),
            Statement::KeepFor { database, policy, retention } => {
                let name = policy_database(&database, &policy).unwrap_or_else(|| database.to_string());
                change(Change::KeepFor { name, retention: kept_for(retention)? })
            }
            Statement::Delete { sources, condition } => {
                self.deletes(sources, condition, budget).map(StatementRun::Changes)
            }
            Statement::Refused(instead) => Err(Fault::new(instead)),
        }
    }

    fn deletes(
        &self,
        mut sources: Vec<MeasurementSource>,
        condition: Option<Expression>,
        mut budget: Budget,
    ) -> Result<VecDeque<Change>> {
        let (times, rest) = match condition {
            Some(condition) => times::split(condition, self.context.now, &TimeZone::UTC)?,
            None => Default::default(),
        };
        let conditions = Conditions::of(rest.as_ref(), &Fields::default())?;
        let matcher = |condition| match condition {
            Predicate::Tag(matcher) => Ok(matcher),
            _ => Err(Fault::new("rows are deleted by time and by tags, joined by AND only")),
        };
        let matchers = conditions.pushed.into_iter().map(matcher).collect::<Result<Vec<_>>>()?;
        if !conditions.rest.is_empty() {
            return Err(Fault::new("rows are deleted by time and by tags, which are compared with texts"));
        }
        let at = |nanos| Timestamp::default().saturating_add(nanos);
        let (start, end) = (times.start.map_or(Timestamp::MIN, at), times.end.map_or(Timestamp::END, at));
        let Ok(range) = TimeRange::new(start, end) else { return Ok(VecDeque::new()) };
        if sources.is_empty() {
            sources.push(MeasurementSource { database: None, policy: None, name: super::parse_other::all_names()? });
        }
        let mut found = Vec::new();
        for source in &sources {
            found.extend(Measurement::find(&self.context, source, &mut budget)?);
        }
        let bytes = matchers.iter().map(|matcher| size_of_val(matcher) + matcher.tag().len() + matcher.value().len());
        budget.hold(bytes.sum::<usize>().saturating_mul(found.len()))?;
        let may_lack_tags = found.len() > 1;
        let changes = found.into_iter().map(|measurement| Change::Delete {
            database: measurement.database.to_string(),
            measurement: measurement.name.to_string(),
            matchers: matchers.clone(),
            range,
            may_lack_tags,
        });
        Ok(changes.collect())
    }

    /// Goes on until something is needed, or the statement ends.
    fn advance(&mut self) -> Result<Option<Step>> {
        match &mut self.current {
            StatementRun::None => {
                let Some((number, statement)) = self.statements.pop_front() else { return Ok(None) };
                let zone = if let Statement::Select(select) = &statement { select.zone.clone() } else { TimeZone::UTC };
                self.writer.begin(number, zone);
                self.current = self.begin(statement)?;
            }
            StatementRun::Select(select) => match select.next()? {
                SelectStep::Scan(leaf) => return Ok(Some(Step::Scan(leaf))),
                SelectStep::Names(leaf) => return Ok(Some(Step::Names(leaf))),
                SelectStep::Parts(parts) => self.writer.add(parts),
                SelectStep::End => self.end(None),
            },
            StatementRun::Show(show) => match show.next()? {
                Some(leaf) => return Ok(Some(Step::Names(leaf))),
                None => {
                    self.writer.add(show.parts());
                    self.current = StatementRun::Written;
                }
            },
            StatementRun::Changes(changes) => match changes.pop_front() {
                Some(change) => return Ok(Some(Step::Change(change))),
                None => self.end(None),
            },
            StatementRun::Written => self.end(None),
        }
        Ok(Some(Step::Part(Vec::new())))
    }

    /// Takes up the rows that wait. Returns false if the part of the answer is complete before that.
    fn drain(&mut self) -> Result<bool, Failure> {
        while self.writer.write_waiting() {
            let StatementRun::Select(select) = &mut self.current else { return Ok(true) };
            if self.rows.is_empty() {
                return Ok(true);
            }
            match select.rows(&mut self.rows) {
                Ok(parts) => self.writer.add(parts),
                Err(fault) => self.failed(fault.in_text(&self.text))?,
            }
        }
        Ok(false)
    }

    fn end(&mut self, error: Option<&str>) {
        self.rows.clear();
        self.writer.end(error);
        self.current = StatementRun::None;
        if error.is_some() {
            self.statements.clear();
        }
    }
}

/// Returns a retention that has a fixed length.
fn kept_for(retention: Option<Span>) -> Result<Option<Duration>> {
    let Some(span) = retention else { return Ok(None) };
    let duration = Duration::from_nanos(span.nanos).filter(|_| span.months == 0);
    duration.map(Some).ok_or_else(|| Fault::new("a retention is a duration without months, such as 30d"))
}

impl Answer for InfluxqlRun {
    fn next(&mut self) -> Result<Step, Failure> {
        loop {
            let is_full = !self.drain()? || self.writer.out.len() >= ANSWER_BYTES_MAX;
            if is_full || self.is_done {
                let part = std::mem::take(&mut self.writer.out);
                return Ok(if part.is_empty() { Step::End } else { Step::Part(part) });
            }
            match self.advance() {
                Ok(Some(Step::Part(_))) => {}
                Ok(Some(step)) => return Ok(step),
                Ok(None) => {
                    self.writer.finish();
                    self.is_done = true;
                }
                Err(fault) => self.failed(fault.in_text(&self.text))?,
            }
        }
    }

    fn rows(&mut self, rows: Vec<Row>) -> Result<Option<Vec<u8>>, Failure> {
        if self.wants_rows() {
            self.rows.extend(rows);
        }
        self.drain()?;
        let is_full = self.writer.out.len() >= ANSWER_BYTES_MAX;
        Ok(is_full.then(|| std::mem::take(&mut self.writer.out)))
    }

    fn has_rows_left(&self) -> bool {
        !self.rows.is_empty()
    }

    fn wants_rows(&self) -> bool {
        matches!(self.current, StatementRun::Select(_))
    }

    fn names(&mut self, names: Vec<String>) -> Result<(), Failure> {
        let taken = match &mut self.current {
            StatementRun::Select(select) => select.names(&names),
            StatementRun::Show(show) => show.names(names),
            StatementRun::None | StatementRun::Changes(_) | StatementRun::Written => Ok(()),
        };
        taken.or_else(|fault| self.failed(fault.in_text(&self.text)))
    }

    fn work_for(&self, rows: usize) -> Option<usize> {
        match &self.current {
            _ if !self.is_simple || self.writer.has_waiting() => None,
            StatementRun::Select(select) => {
                // A longer text has more to compute for each row.
                Some(select.work_for(rows + self.rows.len())?.saturating_mul(self.text.len().div_ceil(1 << 10)))
            }
            _ => Some(rows),
        }
    }

    /// Writes errors of the query into the answer, as InfluxDB does. Others fail the whole request, so that clients try
    /// again.
    fn failed(&mut self, failure: Failure) -> Result<(), Failure> {
        if !matches!(failure.kind(), Kind::Fix | Kind::NotFound | Kind::Exists) || failure.code == Code::TypeConflict {
            return Err(failure);
        }
        self.end(Some(&failure.message));
        Ok(())
    }
}
