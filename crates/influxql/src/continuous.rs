//! Continuous queries: statements of which any range of windows can be computed at any time, with the values that
//! these have over all time. Knows no schedule: the router decides which windows are due.

mod check; // refuses what cannot be kept equal to its SELECT
mod deletes; // refuses deletes that take a rollup with its source
mod neighbours; // the values around a range
mod overlap; // refuses cycles, and two queries for one point
mod refresh; // brings windows up to date
mod removal; // takes stale values out of a rollup
mod steps; // the functions that depend on other windows
mod trims; // the points of the target that a delete of old rows affects

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;

use meridian_language::{Catalogue, Fault, FoundRow, Name, QueryHandle, QueryRun, Result, Scalar, Windows};
use meridian_types::limits::CONTINUOUS_QUERY_BYTES_MAX;
use meridian_types::{Access, ContinuousDefinition, Failure, TimeRange, Timestamp};

pub use self::deletes::{DeletedMeasurement, check_delete};
use self::overlap::FieldNames;
pub use self::refresh::{Refreshed, SourceDelete};
pub use self::removal::Removal;
use self::steps::{StepFinder, SteppedSelect};
pub use self::trims::SeriesStarts;
use crate::cover::Cover;
use crate::frame::nominal_nanos;
use crate::parse::parse;
use crate::policies::locate;
use crate::run::start_statement;
use crate::select::Context;
use crate::syntax::{
    ColumnKind, ContinuousStatement, Dimension, Expression, Field, Fill, MeasurementSource, Names, Operator, Select,
    Source, Statement, WantedValues,
};
use crate::times::{self, Times};

/// A continuous query as the catalogue has it. One of an earlier release may fail its [check](Self::check).
#[derive(Clone, Debug)]
pub struct ContinuousQuery {
    definition: ContinuousDefinition,
    statement: ContinuousStatement,
    windows: Windows,
    /// The fields that it may write.
    fields: Vec<FieldNames>,
    /// The `SELECT` as it runs. A rejected query has no steps.
    stepped: Arc<SteppedSelect>,
    /// The reason why it must not run.
    rejection: Option<Failure>,
    /// The range of the WHERE clause.
    times: Times,
    /// The rest of the WHERE clause.
    condition: Option<Expression>,
    /// The tags by whose values alone its points differ from those of another query.
    separating_tags: BTreeSet<Name>,
}

/// Work on the windows of a query, which takes several statements.
#[derive(Clone, Copy, Debug)]
pub struct ContinuousRun<'a> {
    /// The query, which has passed its check.
    pub query: &'a ContinuousQuery,
    /// Runs the statements.
    pub runner: &'a dyn TaskRunner,
}

/// One statement of a [`ContinuousRun`].
#[derive(Clone, Debug)]
pub struct ContinuousTask(Statement);

/// The outcome of a task, as its [`QueryRun`] tells it.
#[derive(Default, Debug)]
pub struct TaskOutcome {
    /// The rows that it has found.
    pub found: Vec<FoundRow>,
    /// Number of rows that it has written.
    pub rows_written: u64,
}

/// A result that is still to come.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, Failure>> + Send + 'a>>;

/// The way to the stored rows.
pub trait TaskRunner: std::fmt::Debug + Sync {
    /// [Starts](ContinuousQuery::start) a task, and runs it to its end.
    fn run(&self, task: ContinuousTask) -> Pending<'_, TaskOutcome>;
}

impl ContinuousQuery {
    /// Reads the statement of a [`ContinuousDefinition`].
    pub fn parse(text: &str) -> Result<Self, Failure> {
        Self::read(text).map_err(|fault| fault.in_text(text))
    }

    /// Fails if its rollup could not be kept equal to its `SELECT`.
    pub fn check(&self) -> Result<(), Failure> {
        self.rejection.clone().map_or(Ok(()), Err)
    }

    /// Checks a statement of a client, and gives each of its measurements a database and a retention policy.
    pub(super) fn new(context: &Context, mut statement: ContinuousStatement) -> Result<Self> {
        check::statement(&statement)?;
        let own = Arc::clone(&statement.database);
        context.catalogue.authorize(Access::Read, &own, "")?;
        if !context.catalogue.policies().0.contains_key(&*own) {
            return Err(crate::select::no_database(&own));
        }
        let target = &mut statement.target;
        qualify(context, &own, &mut target.database, &mut target.policy)?;
        qualify_sources(context, &own, &mut statement.select)?;
        let text = statement.to_string();
        if text.len() > CONTINUOUS_QUERY_BYTES_MAX {
            let (bytes, limit) = (text.len(), CONTINUOUS_QUERY_BYTES_MAX);
            return Err(Fault::limit(format!("the continuous query has {bytes} bytes, over the limit of {limit}")));
        }
        // A place would be one in the printed text, which the client has not seen.
        let query = Self::read(&text).map_err(|fault| Fault { at: None, ..fault })?;
        query.check().map_err(|failure| Fault::with_code(failure.code, &failure.message))?;
        Ok(query)
    }

    fn read(text: &str) -> Result<Self> {
        let Some((_, Statement::CreateContinuous(statement))) = parse(text, &BTreeMap::new(), <_>::default())?.pop()
        else {
            return Err(Fault::new("expected CREATE CONTINUOUS QUERY"));
        };
        let windows = check::windows(&statement.select)?;
        let (times, condition) = split_time(&statement.select)?;
        let mut select = statement.select.clone();
        // As in `SELECT … INTO`, not even a count of 0 is written.
        if select.fill == Fill::Null {
            select.fill = Fill::None;
        }
        let stepped = check::statement(&statement).and_then(|()| StepFinder::new(&windows, times).find(select.clone()));
        let (database, name) = (statement.database.to_string(), statement.name.to_string());
        Ok(Self {
            definition: ContinuousDefinition { database, name, statement: text.to_owned() },
            fields: FieldNames::of(&statement.select)?,
            rejection: stepped.as_ref().err().map(|fault| Fault { at: None, ..fault.clone() }.in_text(text)),
            stepped: Arc::new(stepped.unwrap_or(SteppedSelect { select, steps: Vec::new() })),
            times,
            condition,
            statement: *statement,
            windows,
            separating_tags: BTreeSet::new(),
        })
    }

    /// Returns the query as the catalogue stores it.
    pub fn definition(&self) -> &ContinuousDefinition {
        &self.definition
    }

    /// Returns the query as it reads once the database `from` is called `to`; `None` if it does not name `from`.
    pub fn renamed(&self, from: &str, to: &str) -> Option<ContinuousDefinition> {
        let mut policies = self.source_policies().chain([self.target_policy()]);
        if self.definition.database != from && !policies.any(|(database, _)| database == from) {
            return None;
        }
        let rename = |name: &mut Name| *name = if **name == *from { to.into() } else { Arc::clone(name) };
        let mut statement = self.statement.clone();
        rename(&mut statement.database);
        statement.target.database.iter_mut().for_each(rename);
        rename_sources(&mut statement.select, &rename);
        let (database, name) = (statement.database.to_string(), self.definition.name.clone());
        Some(ContinuousDefinition { database, name, statement: statement.to_string() })
    }

    /// Returns the database and the retention policy that it writes into.
    pub fn target_policy(&self) -> (&str, &str) {
        policy_of(&self.statement.target.database, &self.statement.target.policy)
    }

    /// Returns the database and the retention policy of each of its sources.
    pub fn source_policies(&self) -> impl Iterator<Item = (&str, &str)> {
        self.statement.select.measurements().into_iter().map(|source| policy_of(&source.database, &source.policy))
    }

    /// Returns the usual length of its windows. Those that follow a calendar may be longer or shorter.
    pub fn window_nanos(&self) -> i64 {
        nominal_nanos(self.windows.every)
    }

    /// Returns the start and the end of the window that holds a time, as far as they can be stored.
    pub fn window_around(&self, time: Timestamp) -> (Timestamp, Timestamp) {
        let start = self.windows.start_of(time.nanos());
        [start, self.windows.next(start)].map(|nanos| Timestamp::default().saturating_add(nanos)).into()
    }

    /// Returns the number of whole earlier windows whose rows a window needs, unless there is a gap.
    pub fn look_back_windows(&self) -> usize {
        self.stepped.windows_back(&|kind| !kind.is_counted && !kind.is_fill)
    }

    /// Returns the border that is so many windows behind another.
    pub fn windows_behind(&self, border: Timestamp, count: usize) -> Timestamp {
        (0..count).fold(border, |border, _| self.window_around(border).1)
    }

    /// True if a window may depend on the rows of others.
    pub fn looks_around(&self) -> bool {
        !self.stepped.steps.is_empty()
    }

    /// True if a window may depend on later rows.
    pub fn looks_ahead(&self) -> bool {
        self.stepped.has_step(&|kind| kind.ahead > 0)
    }

    /// True if a new field of a source may give all windows a value, since a number fills the columns that a row lacks.
    pub fn fills_columns(&self) -> bool {
        fills_columns(&self.statement.select)
    }

    /// Returns the reason why releases before 0.6 may have stored other values than its `SELECT` has.
    pub fn corrected_in_0_6(&self) -> Option<&'static str> {
        if self.stepped.fills() {
            Some("fill() also gives values to the windows without rows")
        } else if self.looks_around() {
            Some("its functions take the rows around each window, across gaps of any length")
        } else {
            (self.times != Times::default()).then_some("its condition on time takes effect")
        }
    }

    /// Returns the time of `RESAMPLE EVERY`.
    pub fn resample_nanos(&self) -> Option<i64> {
        self.statement.resample_every.map(nominal_nanos)
    }

    /// Returns what its creator should know.
    pub(super) fn warning(&self) -> Option<&'static str> {
        check::lacks_columns(&self.statement.select).then_some(
            "the subquery has no column of the names that are read from it, so the query can never write: name its \
             columns by AS",
        )
    }

    /// Starts a task, which begins at `now`.
    pub fn start(
        &self,
        task: ContinuousTask,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Box<dyn QueryRun> {
        start_statement(&self.definition.statement, task.0, catalogue, now, handle)
    }

    /// Returns the windows of a range that its condition on time leaves.
    fn written(&self, range: TimeRange) -> Option<TimeRange> {
        let times = self.times.within(range.into()).range().ok()?;
        TimeRange::new(self.window_around(times.start()).0, self.window_around(times.end().saturating_add(-1)).1).ok()
    }

    /// Returns the windows before the start of its condition that transformations may read for their first values.
    fn read_before_start(&self) -> Option<TimeRange> {
        let start = self.written(TimeRange::ALL).filter(|_| self.times.start.is_some())?.start();
        let before = |start: Timestamp, _| self.window_around(start.saturating_add(-1)).0;
        TimeRange::new((0..=self.stepped.depth()).fold(start, before), self.window_around(start).1).ok()
    }

    /// Returns the part of a range whose rows it may read.
    fn readable(&self, range: TimeRange) -> Option<TimeRange> {
        let start = self.read_before_start().map(|early| early.start().nanos());
        Times { start, ..self.times }.within(range.into()).range().ok()
    }

    fn sources(&self) -> Vec<MeasurementSource> {
        self.statement.select.measurements().into_iter().cloned().collect()
    }

    /// Returns the measurements that it may write, as sources.
    fn targets(&self) -> Vec<MeasurementSource> {
        let target = &self.statement.target;
        let source =
            |name: Names| MeasurementSource { database: target.database.clone(), policy: target.policy.clone(), name };
        self.written_measurements().into_iter().map(source).collect()
    }

    /// Returns a `SELECT` of the first or the last row of each series.
    fn edge_rows(&self, sources: Vec<MeasurementSource>, is_last: bool) -> Select {
        Select {
            fields: vec![Field { expression: Expression::All(Some(ColumnKind::Fields)), alias: None }],
            sources: sources.into_iter().map(Source::MeasurementSource).collect(),
            condition: None,
            every: None,
            dimensions: vec![Dimension::All],
            fill: Fill::None,
            descending: Some(is_last),
            limit: 1,
            ..self.statement.select.clone()
        }
    }
}

impl ContinuousRun<'_> {
    /// Returns the rows of a `SELECT`, with up to `count_max` values in each column of a series.
    async fn find(self, select: &Select, cover: Cover, count_max: usize) -> Result<Vec<FoundRow>, Failure> {
        self.find_wanted(select, cover, WantedValues { range: None, count_max }).await
    }

    async fn find_wanted(self, select: &Select, cover: Cover, wanted: WantedValues) -> Result<Vec<FoundRow>, Failure> {
        let select = Box::new(Select { cover: Some(cover.into()), ..select.clone() });
        Ok(self.runner.run(ContinuousTask(Statement::Find { select, wanted })).await?.found)
    }
}

/// Returns the range of the condition, and the rest of it. Relative times count from 1970.
fn split_time(select: &Select) -> Result<(Times, Option<Expression>)> {
    select.condition.clone().map_or(Ok((Times::default(), None)), |condition| times::split(condition, 0, &select.zone))
}

fn fills_columns(select: &Select) -> bool {
    matches!(select.fill, Fill::Number(_)) && check::has_several_outputs(select)
        || select.sources.iter().any(|source| matches!(source, Source::Select(inner) if fills_columns(inner)))
}

fn qualify_sources(context: &Context, own: &str, select: &mut Select) -> Result<()> {
    select.sources.iter_mut().try_for_each(|source| match source {
        Source::MeasurementSource(named) => qualify(context, own, &mut named.database, &mut named.policy),
        Source::Select(inner) => qualify_sources(context, own, inner),
    })
}

fn rename_sources(select: &mut Select, rename: &impl Fn(&mut Name)) {
    for source in &mut select.sources {
        match source {
            Source::MeasurementSource(named) => named.database.iter_mut().for_each(rename),
            Source::Select(inner) => rename_sources(inner, rename),
        }
    }
}

/// Names the policy that is meant today, so that a later change of the default one does not affect the query.
fn qualify(context: &Context, own: &str, database: &mut Option<Name>, policy: &mut Option<Name>) -> Result<()> {
    let (owner, found) = locate(context, Access::Read, Some(database.as_deref().unwrap_or(own)), policy.as_deref())?;
    (*database, *policy) = (Some(owner.into()), Some(found.name.into()));
    Ok(())
}

fn policy_of<'a>(database: &'a Option<Name>, policy: &'a Option<Name>) -> (&'a str, &'a str) {
    (database.as_deref().unwrap_or_default(), policy.as_deref().unwrap_or_default())
}

/// Returns a condition that also limits time to a range.
fn within(times: Times, condition: Option<Expression>) -> Option<Expression> {
    let bounds =
        [(Operator::Ge, times.start), (Operator::Lt, times.end)].into_iter().filter_map(|(operator, nanos)| {
            let bound = Expression::Literal(Scalar::Int(nanos?));
            Some(Expression::Binary(Box::new(Expression::Column("time".into(), None)), vec![(operator, bound)]))
        });
    bounds.chain(condition).reduce(|first, other| Expression::Binary(Box::new(first), vec![(Operator::And, other)]))
}

#[cfg(test)]
mod tests;
