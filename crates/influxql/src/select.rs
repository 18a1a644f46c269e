//! Plans a `SELECT`, and connects its steps: scans and subqueries, their merge, and the series of the answer. Columns
//! are resolved from the innermost query outwards. Range, groups and order pass inwards.

mod operands; // the columns that arithmetic takes
mod stream; // the series of the answer, with their limits

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use meridian_types::limits;

pub(super) use self::stream::SelectStream;
use meridian_language::{Budget, Catalogue, Fault, MetricView, Name, NamesLeaf, Result};

use crate::condition;
use crate::cover::Segment;
use crate::frame::TimeFrame;
use crate::held::HeldBytes;
use crate::merge::{MergedSources, SortScope, SortedSource};
use crate::parse::SUBQUERIES_MAX;
use crate::policies::{PolicyScope, measurements_in};
use crate::prepare::{Prepared, Schema};
use crate::row_test::RowFilter;
use crate::rows::RowSource;
use crate::scan::MeasurementScan;
use crate::source::Measurement;
use crate::subquery::SubquerySource;
use crate::syntax::{Dimension, Expression, Fill, Names, Select, Source};
use crate::times::{self, Times};

/// Settings and data that all statements of a query share.
#[derive(Debug)]
pub(super) struct Context {
    pub(super) catalogue: Arc<dyn Catalogue>,
    /// The metrics of the current statement.
    pub(super) metrics: MetricView,
    /// Time at which the query began.
    pub(super) now: i64,
    /// Has counted nothing; each step counts with a clone.
    pub(super) budget: Budget,
    /// Memory that the steps keep from batch to batch.
    pub(super) held: HeldBytes,
    /// Database of names without one; may be empty.
    pub(super) database: Name,
    /// Retention policy of names in that database without one; may be empty.
    pub(super) policy: Name,
    /// True if shards only return rows.
    pub(super) is_plain: bool,
}

/// A `SELECT` whose sources are found.
#[derive(Debug)]
pub(super) struct SelectTree {
    /// Without its sources and its condition.
    select: Select,
    /// Without time.
    condition: Option<Arc<Expression>>,
    times: Times,
    /// In the order of their names.
    measurements: Vec<Measurement>,
    subqueries: Vec<SelectTree>,
    /// True if it computes with a name that may be a tag.
    has_unknown_operand: bool,
    /// Tags of its own `GROUP BY`, once they are resolved.
    dimensions: Vec<Name>,
    /// Columns, once they are resolved.
    prepared: Arc<Prepared>,
}

/// All that the steps of a `SELECT` go by.
#[derive(Debug)]
pub(super) struct SelectPlan {
    pub(super) context: Arc<Context>,
    pub(super) prepared: Arc<Prepared>,
    pub(super) frame: TimeFrame,
    pub(super) condition: Option<Arc<Expression>>,
    /// Tags of the groups, in the order by which these are sorted.
    pub(super) dimensions: Vec<Name>,
    /// Numbers of the rows of a series that `OFFSET` and `LIMIT` take.
    pub(super) rows: Range<usize>,
    /// Numbers of the series of a measurement that `SOFFSET` and `SLIMIT` take.
    pub(super) series: Range<usize>,
    /// The range that the outermost query reads. As in InfluxDB, no subquery looks ahead of it.
    pub(super) bounds: Times,
}

impl Context {
    /// Returns the context for a statement that covers these metrics.
    pub(super) fn with_metrics(&self, metrics: MetricView) -> Self {
        Self {
            catalogue: Arc::clone(&self.catalogue),
            metrics,
            budget: self.budget.clone(),
            held: self.held.sibling(),
            database: Arc::clone(&self.database),
            policy: Arc::clone(&self.policy),
            ..*self
        }
    }
}

impl SelectTree {
    /// Finds the sources. `budget` counts those of the whole statement.
    pub(super) fn new(context: &Context, select: Select, budget: &mut Budget) -> Result<Self> {
        Self::nested(context, select, &BTreeSet::new(), budget)
    }

    /// The same inside of a query that computes with some of the columns.
    fn nested(context: &Context, mut select: Select, operands: &BTreeSet<Name>, budget: &mut Budget) -> Result<Self> {
        let mut operands = operands::operand_names(&select.fields, operands);
        let mut times = Times::default();
        if let Some(condition) = select.condition.take() {
            (times, select.condition) = times::split(condition, context.now, &select.zone)?;
        }
        select.condition.iter().try_for_each(condition::check_calls)?;
        let condition = select.condition.take().map(Arc::new);
        let mut measurements = Vec::new();
        let mut subqueries = Vec::new();
        for source in std::mem::take(&mut select.sources) {
            match source {
                Source::MeasurementSource(named) => {
                    measurements.extend(measurements_in(context, None, &[named], PolicyScope::Select, budget)?);
                }
                Source::Select(mut inner) => {
                    inner.inherits_windows = inner.every.is_none();
                    inner.every = inner.every.or(select.every);
                    inner.cover.clone_from(&select.cover);
                    inner.descending = inner.descending.or(select.descending);
                    if inner.fill == Fill::Null {
                        inner.fill = Fill::None;
                    }
                    subqueries.push(Self::nested(context, *inner, &operands, budget)?);
                }
            }
        }
        measurements.sort_by(|a, b| a.name.cmp(&b.name));
        for measurement in &measurements {
            budget.check()?;
            operands.retain(|name| !measurement.fields.contains_key(&**name));
        }
        Ok(Self {
            has_unknown_operand: !operands.is_empty(),
            condition,
            select,
            times,
            measurements,
            subqueries,
            dimensions: Vec::new(),
            prepared: Arc::default(),
        })
    }

    /// Returns the lists of tags that wildcards and the check of types need.
    pub(super) fn wanted_tags(&self) -> Result<Vec<NamesLeaf>> {
        let mut leaves = self.with_unknown_tags().map(Measurement::tags_leaf).collect::<Result<Vec<_>>>()?;
        for inner in &self.subqueries {
            leaves.extend(inner.wanted_tags()?);
        }
        Ok(leaves)
    }

    fn with_unknown_tags(&self) -> impl Iterator<Item = &Measurement> {
        let Select { fields, dimensions, .. } = &self.select;
        let has_wildcard = fields.iter().any(|f| matches!(f.expression, Expression::All(_) | Expression::Pattern(_)))
            || dimensions.iter().any(|dimension| !matches!(dimension, Dimension::Tags(Names::One(_))));
        let needs_tags = has_wildcard || self.has_unknown_operand;
        self.measurements.iter().filter(move |measurement| needs_tags && !measurement.fields.is_empty())
    }

    /// Makes the steps, with the lists of [`SelectTree::wanted_tags`].
    pub(super) fn start(mut self, context: &Arc<Context>, tags: Vec<Vec<String>>) -> Result<SelectStream> {
        self.resolve(&mut tags.into_iter(), &mut context.budget.clone())?;
        if self.subquery_runs() > SUBQUERIES_MAX {
            return Err(Fault::limit(format!(
                "the statement runs over {SUBQUERIES_MAX} subqueries, since transformations run them again: split it"
            )));
        }
        self.open(context, Times::default(), None)
    }

    fn resolve(&mut self, tags: &mut std::vec::IntoIter<Vec<String>>, budget: &mut Budget) -> Result<()> {
        let mut schema = Schema::default();
        schema.tags.extend(tags.take(self.with_unknown_tags().count()).flatten().map(Name::from));
        for measurement in &self.measurements {
            budget.check()?;
            measurement.fields.iter().for_each(|(name, field_type)| schema.add_field(name, (*field_type).into()));
        }
        for inner in &mut self.subqueries {
            inner.resolve(tags, budget)?;
            schema.add_columns(&inner.prepared);
            schema.tags.extend(inner.dimensions.iter().cloned());
        }
        let mut dimensions = BTreeSet::new();
        for dimension in &self.select.dimensions {
            budget.check()?;
            match dimension {
                Dimension::All => dimensions.extend(&schema.tags),
                Dimension::Tags(Names::One(name)) => _ = dimensions.insert(name),
                Dimension::Tags(names) => dimensions.extend(schema.tags.iter().filter(|tag| names.has(tag))),
            }
        }
        crate::prepare::check_columns(dimensions.len())?;
        self.dimensions = dimensions.into_iter().cloned().collect();
        self.prepared = Prepared::new(&self.select, &schema, &self.dimensions, budget)?.into();
        budget.hold(size_of_val(&self.prepared.columns[..]) + size_of_val(&self.prepared.calls[..]))
    }

    /// Returns the names that its series can have.
    pub(super) fn names(&self) -> BTreeSet<Name> {
        let own = self.measurements.iter().map(|measurement| Arc::clone(&measurement.name));
        own.chain(self.subqueries.iter().flat_map(Self::names)).collect()
    }

    /// Returns the parts in which each measurement is read. `None` stands for all of it.
    fn segments(&self) -> Vec<Option<Segment>> {
        self.select.cover.as_ref().map_or(vec![None], |cover| cover.segments().into_iter().map(Some).collect())
    }

    /// Returns the least name that a series can have.
    fn first_name(&self) -> Option<Name> {
        let own = self.measurements.first().map(|measurement| Arc::clone(&measurement.name));
        self.subqueries.iter().filter_map(Self::first_name).chain(own).min()
    }

    /// Returns the most scans that a merge of the sources has open.
    fn open_scans(&self) -> usize {
        let namesakes = self.measurements.chunk_by(|a, b| a.name == b.name).map(<[_]>::len).max();
        let own = namesakes.unwrap_or(0) * self.segments().len();
        let once = own + self.subqueries.iter().map(Self::open_scans).sum::<usize>();
        once * self.prepared.aheads.len()
    }

    fn subquery_runs(&self) -> usize {
        let once = self.subqueries.iter().map(Self::subquery_runs).fold(self.subqueries.len(), usize::saturating_add);
        once.saturating_mul(self.prepared.aheads.len())
    }

    fn open(&self, context: &Arc<Context>, outer_times: Times, outer: Option<&SelectPlan>) -> Result<SelectStream> {
        // Sources that are too many to be read side by side are read one after the other, and held.
        let is_crowded = self.open_scans() > limits::QUERY_OPEN_SCANS_MAX;
        let Self { condition, select, times, measurements, subqueries, dimensions, prepared, .. } = self;
        let series = taken(select.series_offset, select.series_limit);
        // With the outer tags first, each outer group comes in one piece. SLIMIT counts in the usual order.
        let outer_tags = outer.map_or(&[][..], |outer| &outer.dimensions);
        let inherited: BTreeSet<&Name> = outer_tags.iter().collect();
        let own = dimensions.iter().filter(|tag| !inherited.contains(tag));
        let mut dimensions: Vec<Name> = outer_tags.iter().chain(own).cloned().collect();
        if series != taken(0, 0) {
            dimensions.sort();
        }
        let frame = TimeFrame::new(select, times.within(outer_times), context.now)?;
        let widest = frame.with_ahead(prepared.aheads.last().copied().unwrap_or(0));
        let plan = Arc::new(SelectPlan {
            context: Arc::clone(context),

            rows: taken(select.offset, select.limit),
            condition: condition.clone(),
            bounds: outer.map_or(widest, |outer| outer.bounds),
            frame,
            prepared: Arc::clone(prepared),
            dimensions,
            series,
        });
        let mut sources = Vec::new();
        for namesakes in measurements.chunk_by(|a, b| a.name == b.name) {
            let is_alone = namesakes.len() == 1 && subqueries.is_empty();
            for (measurement, ahead) in plan.readings(namesakes) {
                for segment in self.segments() {
                    let scan = Box::new(MeasurementScan::new(&plan, measurement.clone(), segment, is_alone, ahead));
                    let scope = is_crowded.then_some(SortScope::All);
                    sources.push((Arc::clone(&measurement.name), sorted(scan, scope, &plan)));
                }
            }
        }
        let mut is_by_time = true;
        let filter = Arc::new(RowFilter::new(plan.condition.as_deref().filter(|_| !subqueries.is_empty()))?);
        for (inner, ahead) in plan.readings(subqueries) {
            let first_name = inner.first_name().unwrap_or_default();
            let inner = inner.open(context, plan.frame.with_ahead(ahead), Some(&plan))?;
            let mut scope = if is_crowded { Some(SortScope::All) } else { plan.disorder_of(&inner.plan) };
            if scope == Some(SortScope::Group) && !plan.prepared.needs_time_order() {
                scope = None;
                is_by_time = false;
            }
            sources
                .push((first_name, sorted(Box::new(SubquerySource::new(&plan, ahead, inner, &filter)?), scope, &plan)));
        }
        Ok(SelectStream::new(MergedSources::boxed(sources, &plan), plan, is_by_time))
    }
}

impl SelectPlan {
    /// Returns each source once for each number of windows that calls look ahead.
    fn readings<'a, T>(&'a self, sources: &'a [T]) -> impl Iterator<Item = (&'a T, usize)> {
        sources.iter().flat_map(|source| self.prepared.aheads.iter().map(move |ahead| (source, *ahead)))
    }

    /// Returns the rows of a subquery that must be sorted to be in the order of this query.
    fn disorder_of(&self, inner: &Self) -> Option<SortScope> {
        if !inner.dimensions.starts_with(&self.dimensions) {
            return Some(SortScope::All);
        }
        let is_in_order = inner.dimensions == self.dimensions && inner.frame.descending == self.frame.descending;
        (!is_in_order).then_some(SortScope::Group)
    }

    /// Returns how many rows may come of so many: each can be of another group, whose empty windows are filled. Wide
    /// rows count several times. A forecast takes long even for few rows.
    pub(super) fn work_for(&self, rows: usize) -> Option<usize> {
        if self.prepared.has_forecast() {
            return None;
        }
        let width = self.prepared.columns.len().div_ceil(32);
        let Some(windows) = &self.frame.windows else { return Some(rows.saturating_mul(width)) };
        let Times { start, end } = self.frame.times;
        let windows = usize::try_from(end?.saturating_sub(start?) / windows.fixed()?.0).ok()?;
        let made = if self.dimensions.is_empty() { windows } else { windows.saturating_mul(rows.max(1)) };
        Some(rows.max(made).saturating_mul(width))
    }
}

fn sorted(source: Box<dyn RowSource>, scope: Option<SortScope>, plan: &Arc<SelectPlan>) -> Box<dyn RowSource> {
    match scope {
        Some(scope) => Box::new(SortedSource::new(source, scope, plan)),
        None => source,
    }
}

/// Returns the numbers that an offset and a limit take. A limit of 0 is none, and ends at `usize::MAX`.
pub(super) fn taken(offset: usize, limit: usize) -> Range<usize> {
    offset..if limit == 0 { usize::MAX } else { offset.saturating_add(limit) }
}

/// Returns the error for a database that does not exist.
pub(super) fn no_database(name: &str) -> Fault {
    let message = if name.is_empty() { "database name required".into() } else { format!("database not found: {name}") };
    Fault { code: meridian_types::Code::NoDatabase, ..Fault::new(message) }
}
