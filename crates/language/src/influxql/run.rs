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
use super::syntax::{Expression, MeasurementSource, Statement};
use super::times::{self, Times};
use super::write::{Format, Writer};
use crate::answer::{ANSWER_BYTES_MAX, Answer, Change, Step, Stop};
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
    writer: Writer,
    is_short: bool,
    is_done: bool,
}

#[derive(Debug)]
enum StatementRun {
    None,
    Select(Box<SelectRun>),
    Show(Box<ShowRun>),
    Changes(VecDeque<Change>),
}

impl InfluxqlQuery {
    /// True if the text is parsed and planned in no time: it is short, and has no regular expression between slashes.
    pub fn is_short(&self) -> bool {
        self.text.len() <= 4 << 10 && !self.text.contains('/')
    }
}

impl InfluxqlRun {
    /// Parses the statements of a query that begins at `now`.
    pub fn new(
        query: InfluxqlQuery,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        stop: Stop,
    ) -> Result<Self, Failure> {
        let statements = parse(&query.text, &query.parameters).map_err(|fault| fault.in_text(&query.text))?;
        let (database, is_plain) = (query.database.as_str().into(), query.is_plain);
        let context = Context { catalogue, now: now.nanos(), stop, database, is_plain };
        let policy = Name::from(query.policy.as_str());
        let database = match database_of(&context, None, Some(&policy)) {
            Ok(database) => database,
            Err(_) => Arc::clone(&context.database),
        };
        Ok(Self {
            is_short: query.is_short(),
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
        let change = |change| Ok(StatementRun::Changes([change].into()));
        match statement {
            Statement::Select(select) => {
                Ok(StatementRun::Select(Box::new(SelectRun::new(&self.context, *select, Times::default())?)))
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
            Statement::Delete { sources, condition } => self.deletes(sources, condition).map(StatementRun::Changes),
            Statement::Refused(instead) => Err(Fault::new(instead)),
        }
    }

    fn deletes(&self, mut sources: Vec<MeasurementSource>, condition: Option<Expression>) -> Result<VecDeque<Change>> {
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
            found.extend(Measurement::find(&self.context, source)?);
        }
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
                SelectStep::Parts(parts) => parts.into_iter().for_each(|part| self.writer.part(part)),
                SelectStep::End => self.end(None),
            },
            StatementRun::Show(show) => match show.next()? {
                Some(leaf) => return Ok(Some(Step::Names(leaf))),
                None => {
                    show.parts().into_iter().for_each(|part| self.writer.part(part));
                    self.end(None);
                }
            },
            StatementRun::Changes(changes) => match changes.pop_front() {
                Some(change) => return Ok(Some(Step::Change(change))),
                None => self.end(None),
            },
        }
        Ok(Some(Step::Part(Vec::new())))
    }

    fn end(&mut self, error: Option<&str>) {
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
            let is_full = self.writer.out.len() >= ANSWER_BYTES_MAX;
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
        let StatementRun::Select(select) = &mut self.current else { return Ok(None) };
        match select.rows(rows) {
            Ok(parts) => parts.into_iter().for_each(|part| self.writer.part(part)),
            Err(fault) => self.failed(fault.in_text(&self.text))?,
        }
        let is_full = self.writer.out.len() >= ANSWER_BYTES_MAX;
        Ok(is_full.then(|| std::mem::take(&mut self.writer.out)))
    }

    fn names(&mut self, names: Vec<String>) -> Result<(), Failure> {
        match &mut self.current {
            StatementRun::Select(select) => select.names(&names),
            StatementRun::Show(show) => show.names(names),
            StatementRun::None | StatementRun::Changes(_) => {}
        }
        Ok(())
    }

    fn work_for(&self, rows: usize) -> Option<usize> {
        match &self.current {
            _ if !self.is_short => None,
            StatementRun::Select(select) => select.work_for(rows),
            StatementRun::Show(_) => None,
            StatementRun::None | StatementRun::Changes(_) => Some(rows),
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
