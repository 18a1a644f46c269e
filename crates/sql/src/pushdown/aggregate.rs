//! Lets the shards compute an aggregate whose groups are tags and at most one window of time.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef, TimestampNanosecondType};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Column, Result};
use datafusion::datasource::provider_as_source;
use datafusion::functions::core::expr_fn::named_struct;
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{
    Aggregate as AggregateNode, Expr, LogicalPlan, LogicalPlanBuilder, TableType, lit, when,
};
use datafusion::physical_plan::ExecutionPlan;
use meridian_language::Windows;
use meridian_query::{Aggregate, BORDERS_MAX, PlanBuilder, Window};
use meridian_types::{Duration, FieldType};

use super::window::windows_of;
use super::{table_below, without_casts};
use crate::functions::{SKIP_NAN, skip_nan};
use crate::scan::{ScanColumn, ShardScan, build};
use crate::table::{RowOrder, ShardTable, TableColumn, arrow_type, place_of, row_field};

/// The name by which the plan refers to the rows of the shards.
const SCAN_NAME: &str = "shards";

/// The groups that the shards return.
#[derive(Clone, Debug)]
pub(crate) struct ShardAggregate {
    pub(crate) scan: ShardScan,
    /// The expression of the window, if that alone tells groups apart. It grows with time.
    pub(super) only_window: Option<Expr>,
    /// `None` if there is no plan.
    pub(super) builder: Option<PlanBuilder>,
}

/// The plan for the shards, while it is put together.
struct Picks<'a> {
    table: &'a ShardTable,
    fields: Vec<(String, FieldType)>,
    picks: Vec<(usize, Aggregate)>,
    columns: Vec<(ScanColumn, DataType)>,
}

/// Returns the plan that replaces the node, if the shards can compute it.
pub(super) fn push(node: &AggregateNode, notes: &mut Vec<String>) -> Result<Option<LogicalPlan>> {
    let expressions =
        node.group_expr.iter().chain(&node.aggr_expr).map(|one| one.clone().unalias_nested().data).collect();
    let Some((table, expressions)) = table_below(&node.input, expressions) else { return Ok(None) };
    let (groups, aggregates) = expressions.split_at(node.group_expr.len());
    let mut picks = Picks { table, fields: Vec::new(), picks: Vec::new(), columns: Vec::new() };
    let (mut outputs, mut tags, mut windows) = (Vec::new(), Vec::new(), None);
    let mut stays = |what: String| {
        notes.push(what);
        Ok(None)
    };
    for group in groups {
        if let Some(TableColumn::Tag(tag)) = table.stored.column_of(group) {
            place_of(&mut tags, tag.to_owned());
            outputs.push(picks.column(ScanColumn::Tag(tag.to_owned()), DataType::Utf8));
        } else if let Some(found) = windows_of(group, &table.stored).filter(|_| windows.is_none()) {
            // The expression gives the same for the start of a window as for each of its rows.
            let start = picks.column(ScanColumn::Time, picks.time_type());
            let at_start = |one| {
                Ok(if let Expr::Column(_) = one { Transformed::yes(start.clone()) } else { Transformed::no(one) })
            };
            outputs.push(group.clone().transform_up(at_start).data()?);
            windows = Some(found);
        } else {
            return stays(format!("the aggregate, because the shards group by tags and one window, not by {group}"));
        }
    }
    for aggregate in aggregates {
        let Some(output) = picks.aggregate(aggregate) else {
            return stays(format!("the aggregate, because the shards cannot compute {aggregate}"));
        };
        outputs.push(output);
    }
    let only_window = outputs.first().filter(|_| windows.is_some() && tags.is_empty()).cloned();
    let builder = match windows {
        None => table.plan(),
        Some(windows) => match with_windows(table, &windows)? {
            Ok(builder) => builder,
            Err(why) => return stays(why),
        },
    };
    let (scan, builder) = picks.finish(builder.map(|builder| builder.group_by(tags)), groups.is_empty())?;
    let provider = provider_as_source(Arc::new(ShardAggregate { scan, only_window, builder }));
    let names = node.schema.iter().map(|(qualifier, field)| (qualifier.cloned(), field.name()));
    let outputs =
        outputs.into_iter().zip(names).map(|(output, (qualifier, name))| output.alias_qualified(qualifier, name));
    #[expect(clippy::disallowed_methods, reason = "`rename_shard_scans` follows the pushdown")]
    LogicalPlanBuilder::scan(SCAN_NAME, provider, None)?.project(outputs)?.build().map(Some)
}

/// Begins a plan with windows, or returns why there can be none.
fn with_windows(table: &ShardTable, windows: &Windows) -> Result<std::result::Result<Option<PlanBuilder>, String>> {
    if let Some((every, offset)) = windows.fixed() {
        let window = Duration::from_nanos(every).zip(Duration::from_nanos(offset));
        return Ok(Ok(table.plan().map(|plan| plan.window(window.map(|(every, offset)| Window { every, offset })))));
    }
    // Windows that follow a calendar are listed, so an open range is first cut to the rows that there are.
    let mut table = table.clone();
    let is_short = |(start, end): (i64, i64)| end.saturating_sub(start) / windows.every.after(0).max(1) < 1_000;
    if !is_short(table.filter.times) {
        let (Some(first), Some(last)) = (edge_time(&table, false)?, edge_time(&table, true)?) else {
            return Ok(Ok(None));
        };
        table.filter.times = (first, last.saturating_add(1));
    }
    let Some(range) = table.filter.range() else { return Ok(Ok(None)) };
    Ok(match windows.borders(range.start().nanos(), range.end().nanos(), BORDERS_MAX - 1) {
        Ok(borders) => Ok(table.plan().map(|plan| plan.borders(borders.into()))),
        Err(_) => Err(format!("the aggregate, because it has over {BORDERS_MAX} windows of unequal length")),
    })
}

/// Returns the time of the first or the last row.
fn edge_time(table: &ShardTable, descending: bool) -> Result<Option<i64>> {
    let sort = Some(datafusion::arrow::compute::SortOptions { descending, nulls_first: false });
    let table = ShardTable { order: RowOrder { sort, ..RowOrder::default() }, ..table.clone() };
    for batch in table.raw_scan(Some(&[0]), Some(1))?.batches() {
        if let Some(time) = batch?.column(0).as_primitive::<TimestampNanosecondType>().values().first() {
            return Ok(Some(*time));
        }
    }
    Ok(None)
}

impl Picks<'_> {
    /// Returns the expression that gives an aggregate from the columns of the scan.
    fn aggregate(&mut self, expression: &Expr) -> Option<Expr> {
        let Expr::AggregateFunction(AggregateFunction { func, params }) = expression else { return None };
        if params.distinct || params.filter.is_some() || !params.order_by.is_empty() {
            return None;
        }
        let stored = &self.table.stored;
        let (name, argument) = match (func.name(), params.args.first()?) {
            (name @ ("min" | "max"), Expr::ScalarFunction(call)) if call.name() == SKIP_NAN => (name, &call.args[0]),
            (name @ ("stddev" | "stddev_pop"), Expr::Cast(cast)) if *cast.field.data_type() == DataType::Float64 => {
                (name, &*cast.expr)
            }
            other => other,
        };
        let is_constant = without_casts(argument).as_literal().is_some_and(|value| !value.is_null());
        let (field, kind) = match (name, stored.column_of(argument)) {
            (_, Some(TableColumn::Field(field, kind))) => (field.to_owned(), kind),
            ("count", column) if is_constant || column == Some(TableColumn::Time) => match &stored.entry.fields[..] {
                [only] => only.clone(),
                _ => stored.has_row_field.then(row_field)?,
            },
            ("min", Some(TableColumn::Time)) if stored.has_row_field => {
                return self.pick(row_field(), Aggregate::FirstTime);
            }
            ("max", Some(TableColumn::Time)) if stored.has_row_field => {
                return self.pick(row_field(), Aggregate::LastTime);
            }
            _ => return None,
        };
        let is_by_time = params.args.get(1).is_some_and(|time| stored.column_of(time) == Some(TableColumn::Time));
        let mut pick = |aggregate| self.pick((field.clone(), kind), aggregate);
        let (value, time) = match name {
            "count" => {
                // It is NULL only in the one row of an aggregate over no rows.
                let count = pick(Aggregate::Count)?;
                return when(count.clone().is_null(), lit(0_i64)).otherwise(count).ok();
            }
            "sum" => return pick(Aggregate::Sum),
            "avg" => return pick(Aggregate::Mean),
            "min" => return pick(Aggregate::Min),
            "max" => return pick(Aggregate::Max),
            "stddev" => return pick(Aggregate::SampleDeviation).map(skip_nan),
            "stddev_pop" => return pick(Aggregate::PopulationDeviation).map(skip_nan),
            _ if !is_by_time => return None,
            "first" => return pick(Aggregate::FirstGreatest),
            "last" => return pick(Aggregate::LastGreatest),
            "selector_first" => (Aggregate::FirstGreatest, Aggregate::FirstTime),
            "selector_last" => (Aggregate::LastGreatest, Aggregate::LastTime),
            "selector_min" => (Aggregate::Min, Aggregate::MinTime),
            "selector_max" => (Aggregate::Max, Aggregate::MaxTime),
            _ => return None,
        };
        Some(named_struct(vec![lit("value"), pick(value)?, lit("time"), pick(time)?]))
    }

    fn pick(&mut self, field: (String, FieldType), aggregate: Aggregate) -> Option<Expr> {
        let data_type = match aggregate {
            _ if !aggregate.supports(field.1) => return None,
            Aggregate::Count => DataType::Int64,
            Aggregate::Mean | Aggregate::SampleDeviation | Aggregate::PopulationDeviation => DataType::Float64,
            Aggregate::FirstTime | Aggregate::LastTime | Aggregate::MinTime | Aggregate::MaxTime => self.time_type(),
            _ => arrow_type(field.1),
        };
        let place = place_of(&mut self.picks, (place_of(&mut self.fields, field), aggregate));
        Some(self.column(ScanColumn::Value(place), data_type))
    }

    fn column(&mut self, column: ScanColumn, data_type: DataType) -> Expr {
        Expr::Column(Column::new(Some(SCAN_NAME), format!("c{}", place_of(&mut self.columns, (column, data_type)))))
    }

    fn time_type(&self) -> DataType {
        self.table.stored.schema.field(0).data_type().clone()
    }

    fn finish(mut self, builder: Option<PlanBuilder>, has_one_row: bool) -> Result<(ShardScan, Option<PlanBuilder>)> {
        // A group exists even if its rows have none of the fields. The one row without groups exists anyway.
        if !has_one_row || self.fields.is_empty() || self.table.stored.entry.is_metric {
            self.table.stored.complete_fields(&mut self.fields);
        }
        if self.picks.is_empty() {
            self.picks.push((0, Aggregate::Count));
        }
        let builder = builder.map(|builder| builder.fields(self.fields).picks(self.picks));
        let (columns, types): (Vec<_>, Vec<_>) = self.columns.into_iter().unzip();
        let fields =
            types.into_iter().enumerate().map(|(place, data_type)| Field::new(format!("c{place}"), data_type, true));
        let (plan, schema) =
            (builder.clone().map(build).transpose()?, Arc::new(Schema::new(fields.collect::<Vec<_>>())));
        Ok((ShardScan { table: Arc::clone(&self.table.stored), plan, columns, schema, has_one_row }, builder))
    }
}

#[async_trait]
impl TableProvider for ShardAggregate {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.scan.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    async fn scan(
        &self,
        _: &dyn Session,
        projection: Option<&[usize]>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.scan.clone().into_plan(projection, None)
    }
}
