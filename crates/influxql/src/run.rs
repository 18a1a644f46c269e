//! Answers InfluxQL statements, one after the other. If one fails, those behind it do not run.

use std::collections::BTreeMap;
use std::iter::Enumerate;
use std::ops::Range;
use std::sync::Arc;

use jiff::tz::TimeZone;
use meridian_language::{
    ANSWER_BYTES_MAX, Budget, Catalogue, Change, Fault, FoundRow, Leaf, MetricLookup, MetricView, NamesLeaf,
    PART_BYTES_MAX, QueryHandle, QueryRun, Result, RunRequest, Scalar,
};
use meridian_query::RowBatch;
use meridian_types::{Code, Failure, Kind, PolicyAction, TimeRange, Timestamp, split_policy};
use serde_json::Value as Json;

use crate::continuous::ContinuousQuery;
use crate::delete::{DeletePlanner, check_rollups};
use crate::find::FindRun;
use crate::held::HeldBytes;
use crate::into::{Destination, IntoRun};
use crate::metrics;
use crate::parse::parse;
use crate::policies::{PolicyScope, check_retention, stored_databases};
use crate::rows::{GroupKey, Pulled, RowSource, ScannedBatch, SeriesPart};
use crate::select::{Context, SelectStream, SelectTree};
use crate::show::ShowRun;
use crate::syntax::{Fill, MeasurementSource, Names, Select, Source, Statement, WantedValues};
use crate::write::{AnswerWriter, Format, ResultEnd, SeriesLayout};

/// Held bytes whose last pass, such as that of a median, costs about as much as one row.
const ROW_WORK_BYTES: usize = 64;
/// Size from which an answer in MessagePack begins again as JSON, if its client reads both.
const MESSAGE_PACK_BYTES_MAX: usize = 128 << 20;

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
    /// True if the client also reads JSON, which streams. It gets that in place of a very large MessagePack document.
    pub reads_json: bool,
    /// True if statements may change something.
    pub may_change: bool,
    /// True if the answer to a change warns that it should have come by `POST`.
    pub warns_of_changes: bool,
    /// Input of the request that has no effect, such as `parameter "pr"`. It may be a misspelt restriction, so no
    /// statement runs if one of them deletes or drops.
    pub ignored_input: Option<String>,
    /// True if a failed statement fails the whole query, instead of having an error in the answer.
    pub is_strict: bool,
    /// True if shards only return rows, and everything is computed here. The answer is the same.
    pub is_plain: bool,
}

/// InfluxQL statements that are being answered.
#[derive(Debug)]
struct InfluxqlRun {
    query: InfluxqlQuery,
    now: Timestamp,
    handle: QueryHandle,
    context: Arc<Context>,
    statements: Enumerate<std::vec::IntoIter<(Range<usize>, Statement)>>,
    current: StatementRun,
    warning: Option<String>,
    /// Those of the statements that have ended, until they are taken.
    ended_warnings: Vec<String>,
    /// The scan whose batch is on its way.
    asked: Option<Arc<Leaf>>,
    arrived: Option<ScannedBatch>,
    writer: AnswerWriter,
    /// True if the query is short, and one `SELECT` without subqueries.
    is_simple: bool,
    has_changes: bool,
    /// The error that was written into the answer.
    reported: Option<Failure>,
    /// True if the last part was full before all rows at hand were used.
    has_rows_left: bool,
    is_done: bool,
    found: Vec<FoundRow>,
    rows_written: u64,
}

#[derive(Debug)]
enum StatementRun {
    None,
    /// A statement whose metrics are not known yet.
    Parsed(Box<Statement>, MetricLookup),
    /// A `SELECT` whose columns are not known yet.
    Unresolved(Box<SelectTree>, SelectOutput),
    Select(Box<SelectStream>),
    Into(Box<IntoRun>),
    /// A `SELECT` whose rows are found, and not answered.
    Find(Box<FindRun>),
    Show(Box<ShowRun>),
    Delete(Box<DeletePlanner>),
    /// A change, until it is handed out.
    Change(Option<Change>),
    /// The writer has all rows of the statement.
    Written,
}

/// The use of the rows of a `SELECT`.
#[derive(Debug)]
enum SelectOutput {
    Answer,
    Into(Destination),
    Find(WantedValues),
}

impl InfluxqlQuery {
    /// True if the text is parsed and planned in no time: it is short, and has no regular expression, neither between
    /// slashes nor as a parameter.
    pub fn is_short(&self) -> bool {
        self.text.len() <= 4 << 10
            && !self.text.contains('/')
            && (!self.text.contains('$') || self.parameters.is_empty())
    }

    /// Parses the query, which begins at `now`.
    pub fn start(
        self,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Result<Box<dyn QueryRun>, Failure> {
        Ok(Box::new(InfluxqlRun::new(self, catalogue, now, handle)?))
    }
}

/// Starts a statement that was made of `text`, and that names the database of each measurement. It answers as JSON with
/// times in nanoseconds, or fails as a whole.
pub(super) fn start_statement(
    text: &str,
    statement: Statement,
    catalogue: Arc<dyn Catalogue>,
    now: Timestamp,
    handle: QueryHandle,
) -> Box<dyn QueryRun> {
    let query =
        InfluxqlQuery { text: text.into(), epoch: Some(1), may_change: true, is_strict: true, ..<_>::default() };
    Box::new(InfluxqlRun::with_statements(query, vec![(0..text.len(), statement)], catalogue, now, handle))
}

impl InfluxqlRun {
    /// Parses the statements of a query that begins at `now`.
    fn new(
        query: InfluxqlQuery,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Result<Self, Failure> {
        let statements = parse(&query.text, &query.parameters, Budget::new(&handle));
        let statements = statements.map_err(|fault| fault.in_text(&query.text))?;
        if let Some(input) = &query.ignored_input
            && statements.iter().any(|(_, statement)| is_removal(statement))
        {
            let text = format!("{input} is not supported in a request that deletes or drops: leave it out");
            return Err(Failure::new(Code::BadRequest, text));
        }
        Ok(Self::with_statements(query, statements, catalogue, now, handle))
    }

    fn with_statements(
        query: InfluxqlQuery,
        statements: Vec<(Range<usize>, Statement)>,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Self {
        let (database, policy) = match &*query.policy {
            "" => split_policy(&query.database),
            policy => (&*query.database, policy),
        };
        let context = Context {
            catalogue,
            metrics: MetricView::default(),
            now: now.nanos(),
            budget: Budget::new(&handle),
            held: HeldBytes::new(&Budget::new(&handle)),
            database: database.into(),
            policy: policy.into(),
            is_plain: query.is_plain,
        };
        let is_measurement = |source: &Source| matches!(source, Source::MeasurementSource(_));
        let is_one =
            matches!(&statements[..], [(_, Statement::Select(select))] if select.sources.iter().all(is_measurement));
        Self {
            is_simple: query.is_short() && is_one,
            reported: None,
            has_changes: statements.iter().any(|(_, statement)| is_change(statement)),
            writer: AnswerWriter::new(query.format, query.epoch, context.held.sibling()),
            query,
            now,
            handle,
            context: Arc::new(context),
            statements: statements.into_iter().enumerate(),
            current: StatementRun::None,
            warning: None,
            ended_warnings: Vec::new(),
            asked: None,
            arrived: None,
            has_rows_left: false,
            is_done: false,
            found: Vec::new(),
            rows_written: 0,
        }
    }

    fn begin(&mut self, place: Range<usize>, statement: Statement) -> Result<StatementRun> {
        let is_change = is_change(&statement);
        if is_change && !self.query.may_change {
            return Err(Fault::new(
                "this statement changes something: send it by POST, and without explain or read_only",
            ));
        }
        // Beginning again would repeat the change.
        self.query.reads_json &= !is_change;
        self.warning = (is_change && self.query.warns_of_changes).then(|| {
            let text = self.query.text[place].trim_end();
            format!("deprecated use of '{text}' in a read only context, please use a POST request instead")
        });
        let lookup = metrics::lookup(&self.context, &statement)?;
        Ok(StatementRun::Parsed(Box::new(statement), lookup))
    }

    fn take_metrics(&mut self, lists: Vec<Vec<String>>) -> Result<()> {
        if let StatementRun::Parsed(statement, lookup) = std::mem::replace(&mut self.current, StatementRun::None) {
            self.context = Arc::new(self.context.with_metrics(lookup.finish(lists)));
            self.current = self.plan(*statement)?;
        }
        Ok(())
    }

    fn plan(&mut self, statement: Statement) -> Result<StatementRun> {
        self.context.budget.check()?;
        let change = |change| Ok(StatementRun::Change(Some(change)));
        match statement {
            Statement::Select(select) => self.plan_select(*select, SelectOutput::Answer),
            Statement::Find { select, wanted } => self.plan_select(*select, SelectOutput::Find(wanted)),
            Statement::Into { mut select, target, compared } => {
                // As in InfluxDB, not even a count of 0 is written.
                if select.fill == Fill::Null {
                    select.fill = Fill::None;
                }
                self.plan_select(*select, SelectOutput::Into(Destination::new(&self.context, target, compared)?))
            }
            Statement::CreateContinuous(statement) => {
                let query = ContinuousQuery::new(&self.context, *statement)?;
                let warnings = self.warning.as_deref().into_iter().chain(query.warning());
                self.warning = warnings.map(str::to_owned).reduce(|first, second| format!("{first}; {second}"));
                change(Change::CreateContinuous(query.definition().clone()))
            }
            Statement::DropContinuous { database, name } => {
                change(Change::DropContinuous { database: database.to_string(), name: name.to_string() })
            }
            Statement::Show(show) => {
                let run = ShowRun::new(&self.context, show)?;
                self.warning = self.warning.take().or(run.warning().map(str::to_owned));
                Ok(StatementRun::Show(Box::new(run)))
            }
            Statement::Policy(policy) => {
                policy.retention.map_or(Ok(()), check_retention)?;
                change(Change::Policy(policy))
            }
            Statement::KillQuery(id) => change(Change::KillQuery(id)),
            Statement::DropDatabase(name) => change(Change::DropDatabase(name.to_string())),
            Statement::DropMeasurement(name) => {
                let stored = stored_databases(&self.context, &self.context.database, None, PolicyScope::Delete)?;
                let named = MeasurementSource { database: None, policy: None, name: Names::One(Arc::clone(&name)) };
                check_rollups(&self.context, &[named])?;
                let databases = stored.iter().map(ToString::to_string).collect();
                change(Change::DropMeasurement { databases, measurement: name.to_string() })
            }
            Statement::Delete { sources, condition } => {
                Ok(StatementRun::Delete(Box::new(DeletePlanner::new(&self.context, &sources, condition)?)))
            }
            Statement::Refused(instead) => Err(Fault::new(instead)),
        }
    }

    fn plan_select(&mut self, select: Select, output: SelectOutput) -> Result<StatementRun> {
        self.writer.layout.zone = Some(select.zone.clone());
        let tree = SelectTree::new(&self.context, select, &mut self.context.budget.clone())?;
        Ok(StatementRun::Unresolved(Box::new(tree), output))
    }

    /// Does a bounded piece of work. Returns what is needed to go on, if anything.
    fn advance(&mut self) -> Result<Option<RunRequest>> {
        if self.writer.write_waiting()? {
            return Ok(None);
        }
        let wanted = self.wanted_names()?;
        if !wanted.is_empty() {
            return Ok(Some(RunRequest::Names(wanted)));
        }
        match &mut self.current {
            StatementRun::None => match self.statements.next() {
                Some((number, (place, statement))) => {
                    self.writer.begin(number);
                    self.current = self.begin(place, statement)?;
                }
                None => {
                    self.writer.finish();
                    self.is_done = true;
                }
            },
            StatementRun::Parsed(..) => self.take_metrics(Vec::new())?,
            StatementRun::Unresolved(..) => self.start_select(Vec::new())?,
            StatementRun::Select(select) => match select.pull(&mut self.arrived)? {
                Pulled::Part(part) => self.writer.add(part),
                Pulled::Scan(_) if self.writer.ready_bytes() >= ANSWER_BYTES_MAX => {
                    return Ok(Some(RunRequest::Part(self.writer.take())));
                }
                Pulled::Scan(leaf) => return Ok(Some(RunRequest::Rows(Arc::clone(self.asked.insert(leaf))))),
                Pulled::End => self.end(),
            },
            StatementRun::Into(into) => match into.advance(&mut self.arrived)? {
                Some(RunRequest::Rows(leaf)) => return Ok(Some(RunRequest::Rows(Arc::clone(self.asked.insert(leaf))))),
                Some(write) => return Ok(Some(write)),
                None => {
                    let written = into.outcome()?;
                    self.rows_written += written;
                    self.found = into.take_found();
                    self.answer_written(written);
                }
            },
            StatementRun::Find(find) => match find.select.pull(&mut self.arrived)? {
                Pulled::Part(part) => find.take(&part, &mut self.found)?,
                Pulled::Scan(leaf) => return Ok(Some(RunRequest::Rows(Arc::clone(self.asked.insert(leaf))))),
                Pulled::End => self.current = StatementRun::Written,
            },
            StatementRun::Show(show) => {
                let columns = show.columns().iter().map(|column| (*column).into()).collect();
                self.writer.layout = SeriesLayout { columns, ..SeriesLayout::default() };
                show.finish().into_iter().for_each(|part| self.writer.add(part));
                self.current = StatementRun::Written;
            }
            StatementRun::Delete(planner) => self.current = StatementRun::Change(Some(planner.finish()?)),
            StatementRun::Change(change @ Some(_)) => return Ok(change.take().map(RunRequest::Change)),
            StatementRun::Change(None) | StatementRun::Written => self.end(),
        }
        Ok(None)
    }

    fn wanted_names(&mut self) -> Result<Vec<NamesLeaf>> {
        match &mut self.current {
            StatementRun::Parsed(_, lookup) => Ok(lookup.leaves(TimeRange::ALL)),
            StatementRun::Unresolved(tree, _) => tree.wanted_tags(),
            StatementRun::Show(show) => show.wanted(),
            StatementRun::Delete(planner) => planner.wanted(),
            _ => Ok(Vec::new()),
        }
    }

    fn start_select(&mut self, tags: Vec<Vec<String>>) -> Result<()> {
        if let StatementRun::Unresolved(tree, output) = std::mem::replace(&mut self.current, StatementRun::Written) {
            let names = if matches!(output, SelectOutput::Into(_)) { tree.names() } else { <_>::default() };
            let select = tree.start(&self.context, tags)?;
            let prepared = &select.plan.prepared;
            self.writer.layout.columns = std::iter::once(&prepared.time_name).chain(&prepared.names).cloned().collect();
            self.writer.layout.tags.clone_from(&select.plan.dimensions);
            self.current = match output {
                SelectOutput::Answer => StatementRun::Select(Box::new(select)),
                SelectOutput::Into(destination) => {
                    StatementRun::Into(Box::new(IntoRun::new(select, destination, names)?))
                }
                SelectOutput::Find(wanted) => StatementRun::Find(Box::new(FindRun::new(select, wanted))),
            };
        }
        Ok(())
    }

    /// Answers the statement with the number of rows that it has written.
    fn answer_written(&mut self, rows: u64) {
        let columns = vec!["time".into(), "written".into()];
        self.writer.layout = SeriesLayout { tags: Vec::new(), columns, zone: Some(TimeZone::UTC) };
        let mut part = SeriesPart::new(&Arc::new(GroupKey { name: "result".into(), tags: Vec::new() }), 1);
        part.push(0, [Scalar::Int(rows.cast_signed())]);
        self.writer.add(part);
        self.current = StatementRun::Written;
    }

    fn end(&mut self) {
        self.writer.end(self.warning.as_deref().map_or(ResultEnd::Complete, ResultEnd::Warning));
        self.ended_warnings.extend(self.warning.take());
        self.current = StatementRun::None;
    }
}

fn is_change(statement: &Statement) -> bool {
    !matches!(statement, Statement::Select(_) | Statement::Find { .. } | Statement::Show(_) | Statement::Refused(_))
}

fn is_removal(statement: &Statement) -> bool {
    match statement {
        Statement::Delete { .. }
        | Statement::DropMeasurement(_)
        | Statement::DropDatabase(_)
        | Statement::DropContinuous { .. } => true,
        Statement::Policy(change) => change.action == PolicyAction::Drop,
        _ => false,
    }
}

impl QueryRun for InfluxqlRun {
    fn next(&mut self) -> Result<RunRequest, Failure> {
        loop {
            self.has_rows_left = self.writer.ready_bytes() >= PART_BYTES_MAX;
            if self.has_rows_left || self.is_done {
                let part = self.writer.take();
                return Ok(if part.is_empty() { RunRequest::End } else { RunRequest::Part(part) });
            }
            if self.query.reads_json && self.writer.held_bytes() > MESSAGE_PACK_BYTES_MAX {
                let query = InfluxqlQuery { format: Format::Json, ..self.query.clone() };
                *self = Self::new(query, Arc::clone(&self.context.catalogue), self.now, self.handle.clone())?;
            }
            match self.advance() {
                Ok(Some(request)) => return Ok(request),
                Ok(None) => {}
                Err(fault) => self.failed(fault.in_text(&self.query.text))?,
            }
        }
    }

    fn rows(&mut self, rows: RowBatch, is_last: bool) -> Result<(), Failure> {
        self.arrived = self.asked.take().map(|leaf| ScannedBatch { leaf, rows, is_last });
        Ok(())
    }

    fn names(&mut self, names: Vec<Vec<String>>) -> Result<(), Failure> {
        let taken = match &mut self.current {
            StatementRun::Parsed(..) => self.take_metrics(names),
            StatementRun::Unresolved(..) => self.start_select(names),
            StatementRun::Show(show) => show.names(names),
            StatementRun::Delete(planner) => planner.names(names),
            _ => Ok(()),
        };
        taken.or_else(|fault| self.failed(fault.in_text(&self.query.text)))
    }

    fn rows_refused(&mut self, rows: u64, reason: String) {
        if let StatementRun::Into(into) = &mut self.current {
            into.note_refused(rows, reason);
        }
    }

    fn take_reported_failure(&mut self) -> Option<Failure> {
        self.reported.take()
    }

    fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.ended_warnings)
    }

    fn has_changes(&self) -> bool {
        self.has_changes
    }

    fn take_found(&mut self) -> Vec<FoundRow> {
        std::mem::take(&mut self.found)
    }

    fn rows_written(&self) -> u64 {
        self.rows_written
    }

    fn work_for(&self, rows: usize) -> Option<usize> {
        match &self.current {
            _ if self.is_done => Some(0),
            _ if !self.is_simple || self.has_rows_left => None,
            StatementRun::Select(select) if self.asked.is_some() => {
                let rows = select.plan.work_for(rows)?.saturating_add(self.context.held.total() / ROW_WORK_BYTES);
                // A longer text has more to compute for each row.
                Some(rows.saturating_mul(self.query.text.len().div_ceil(1 << 10)))
            }
            _ => Some(rows),
        }
    }

    /// Writes errors of the query into the answer, as InfluxDB does. Others fail the whole request, so that clients try
    /// again.
    fn failed(&mut self, failure: Failure) -> Result<(), Failure> {
        let needs_upgrade = failure.code == Code::WrongVersion && matches!(self.current, StatementRun::Change(_));
        let is_final = needs_upgrade || matches!(failure.kind(), Kind::Fix | Kind::NotFound | Kind::Exists);
        if self.query.is_strict || !is_final || failure.code == Code::TypeConflict {
            return Err(failure);
        }
        self.writer.end(ResultEnd::Error(&failure.message));
        self.reported = Some(failure);
        self.current = StatementRun::None;
        self.asked = None;
        self.statements = Enumerate::default();
        Ok(())
    }
}
