//! Answers InfluxQL statements, one after the other. If one fails, those behind it do not run.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use jiff::tz::TimeZone;
use meridian_query::Row;
use meridian_types::{Code, Duration, Failure, Kind, Timestamp, split_policy};
use serde_json::Value as Json;

use super::delete::DeletePlanner;
use super::parse::parse;
use super::policies::{PolicyScope, stored_databases};
use super::select::{Context, SelectRun, SelectStep};
use super::show::ShowRun;
use super::syntax::{Source, Statement};
use super::times::Times;
use super::write::{Format, Writer};
use crate::answer::{ANSWER_BYTES_MAX, Answer, Change, Step};
use crate::budget::{Budget, QueryHandle};
use crate::catalogue::Catalogue;
use crate::fault::{Fault, Result};

/// Shortest retention of a policy, as in InfluxDB. It keeps `6m`, meant as months, from deleting nearly everything.
const RETENTION_NANOS_MIN: i64 = 3_600 * 1_000_000_000;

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
    /// True if a failed statement fails the whole query, instead of having an error in the answer.
    pub is_strict: bool,
    /// True if shards only return rows, and everything is computed here. The answer is the same.
    pub is_plain: bool,
}

/// InfluxQL statements that are being answered.
#[derive(Debug)]
struct InfluxqlRun {
    text: String,
    context: Arc<Context>,
    may_change: bool,
    is_strict: bool,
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
    Delete(Box<DeletePlanner>),
    /// A change, until it is handed out.
    Change(Option<Change>),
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

impl InfluxqlQuery {
    /// Parses the query, which begins at `now`.
    pub fn start(
        self,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Result<Box<dyn crate::QueryRun>, Failure> {
        InfluxqlRun::new(self, catalogue, now, handle).map(crate::answer::PulledAnswer::boxed)
    }
}

impl InfluxqlRun {
    /// Parses the statements of a query that begins at `now`.
    fn new(
        query: InfluxqlQuery,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Result<Self, Failure> {
        let statements = parse(&query.text, &query.parameters).map_err(|fault| fault.in_text(&query.text))?;
        let (database, policy) = match &*query.policy {
            "" => split_policy(&query.database),
            policy => (&*query.database, policy),
        };
        let context = Context {
            catalogue,
            now: now.nanos(),
            budget: Budget::new(&handle),
            database: database.into(),
            policy: policy.into(),
            is_plain: query.is_plain,
        };
        let is_measurement = |source: &Source| matches!(source, Source::MeasurementSource(_));
        let is_one =
            matches!(&statements[..], [Statement::Select(select)] if select.sources.iter().all(is_measurement));
        Ok(Self {
            is_simple: query.is_short() && is_one,
            rows: VecDeque::new(),
            text: query.text,
            context: Arc::new(context),
            may_change: query.may_change,
            is_strict: query.is_strict,
            statements: statements.into_iter().enumerate().collect(),
            current: StatementRun::None,
            writer: Writer::new(query.format, query.epoch),
            is_done: false,
        })
    }

    fn begin(&mut self, statement: Statement) -> Result<StatementRun> {
        let is_change = !matches!(statement, Statement::Select(_) | Statement::Show(_) | Statement::Refused(_));
        if is_change && !self.may_change {
            return Err(Fault::new("this statement changes something: send it by POST, and without explain"));
        }
        let mut budget = self.context.budget.clone();
        budget.check()?;
        let change = |change| Ok(StatementRun::Change(Some(change)));
        match statement {
            Statement::Select(select) => {
                let select = SelectRun::new(&self.context, *select, Times::default(), &mut budget)?;
                Ok(StatementRun::Select(Box::new(select)))
            }
            Statement::Show(show) => Ok(StatementRun::Show(Box::new(ShowRun::new(&self.context, show)?))),
            Statement::Policy(policy) => {
                policy.retention.map_or(Ok(()), check_retention)?;
                change(Change::Policy(policy))
            }
            Statement::DropDatabase(name) => change(Change::DropDatabase(name.to_string())),
            Statement::DropMeasurement(name) => {
                let stored = stored_databases(&self.context, &self.context.database, None, PolicyScope::Delete)?;
                let databases = stored.iter().map(ToString::to_string).collect();
                change(Change::DropMeasurement { databases, measurement: name.to_string() })
            }
            Statement::Delete { sources, condition } => {
                Ok(StatementRun::Delete(Box::new(DeletePlanner::new(&self.context, &sources, condition)?)))
            }
            Statement::Refused(instead) => Err(Fault::new(instead)),
        }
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
            StatementRun::Delete(planner) => match planner.next()? {
                Some(leaf) => return Ok(Some(Step::Names(leaf))),
                None => self.current = StatementRun::Change(Some(planner.finish()?)),
            },
            StatementRun::Change(change) => match change.take() {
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

fn check_retention(retention: Duration) -> Result<()> {
    match (1..RETENTION_NANOS_MIN).contains(&retention.nanos()) {
        false => Ok(()),
        true => Err(Fault::new(format!(
            "retention policy duration must be at least 1h0m0s, and is {retention}: m means minutes, so write months \
             as days, such as 180d"
        ))),
    }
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
            StatementRun::Delete(planner) => planner.names(names),
            StatementRun::None | StatementRun::Change(_) | StatementRun::Written => Ok(()),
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
        let needs_upgrade = failure.code == Code::WrongVersion && matches!(self.current, StatementRun::Change(_));
        let is_final = needs_upgrade || matches!(failure.kind(), Kind::Fix | Kind::NotFound | Kind::Exists);
        if self.is_strict || !is_final || failure.code == Code::TypeConflict {
            return Err(failure);
        }
        self.end(Some(&failure.message));
        Ok(())
    }
}
