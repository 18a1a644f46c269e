//! Adds a row for each window without one, to an aggregate that groups by `time_bucket_gapfill` or its relatives. The
//! aggregate becomes a table of its own, so that no rule of DataFusion takes its new NULLs for impossible.

mod fill; // the rows, and the values of locf and interpolate

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, Result, ScalarValue};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Aggregate, Expr, LogicalPlan, LogicalPlanBuilder, TableType};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::streaming::StreamingTableExec;
use meridian_types::limits::QUERY_WINDOWS_MAX;

use self::fill::{Fill, FillMethod, FilledRows, GapLayout};
use crate::error::{invalid, over_limit, unsupported};
use crate::functions::BEFORE_VALUES;
use crate::functions::bucket::{bucket_bounds, bucket_windows};
use crate::identity::Origin;
use crate::planner::Planner;
use crate::pushdown::filter::time_bounds;
use crate::pushdown::without_casts;
use crate::table::{ShardFilter, place_of};

/// The rows of an aggregate, and those of its gaps.
#[derive(Debug)]
pub(crate) struct GapFill {
    /// The aggregate, and after its columns the argument of each fill. It is optimized already.
    pub(crate) input: LogicalPlan,
    layout: Arc<GapLayout>,
}

/// Replaces each such aggregate in a plan that has its types.
pub(crate) fn plan(planner: &Planner, plan: LogicalPlan, notes: &mut Vec<String>) -> Result<LogicalPlan> {
    let mut has_filled = false;
    let planned = plan.transform_up_with_subqueries(|plan| {
        let LogicalPlan::Projection(_) = &plan else { return recomputed(plan, has_filled) };
        let mut above = vec![&plan];
        while let [input @ (LogicalPlan::Filter(_) | LogicalPlan::Window(_))] = above[above.len() - 1].inputs()[..] {
            above.push(input);
        }
        let LogicalPlan::Aggregate(aggregate) = above[above.len() - 1].inputs()[0] else {
            return recomputed(plan, has_filled);
        };
        let Some(time) = time_column(aggregate)? else { return recomputed(plan, has_filled) };
        has_filled = true;
        replace(planner, (aggregate, time), &above, notes).map(Transformed::yes)
    });
    let planned = planned.data()?;
    planned.apply_with_subqueries(|step| {
        step.apply_expressions(|expression| match expression.exists(|one| Ok(is_gapfill(one)))? {
            true => {
                Err(invalid("42803", "a function that fills gaps must be a group: name it in GROUP BY by its number"))
            }
            false => Ok(TreeNodeRecursion::Continue),
        })
    })?;
    Ok(planned)
}

/// The nodes above a filled aggregate must learn that its columns are nullable.
fn recomputed(plan: LogicalPlan, has_filled: bool) -> Result<Transformed<LogicalPlan>> {
    if has_filled { plan.recompute_schema().map(Transformed::yes) } else { Ok(Transformed::no(plan)) }
}

fn is_gapfill(expression: &Expr) -> bool {
    matches!(expression, Expr::ScalarFunction(call) if call.name().ends_with("_gapfill"))
}

/// Returns the place of the group that is filled, if there is one.
fn time_column(aggregate: &Aggregate) -> Result<Option<usize>> {
    let mut found = None;
    for (place, group) in aggregate.group_expr.iter().enumerate() {
        if group.exists(|one| Ok(is_gapfill(one)))?
            && (found.replace(place).is_some() || !is_gapfill(&group.clone().unalias()))
        {
            return Err(unsupported("GROUP BY must have one function that fills gaps, and nothing around it"));
        }
    }
    Ok(found)
}

/// Returns the fill and the argument of a call. A NULL is missing by default if `skips_null`.
fn fill_of(expression: &Expr, skips_null: bool) -> Result<Option<(Fill, Expr)>> {
    let Expr::ScalarFunction(call) = expression else { return Ok(None) };
    let method = match call.name() {
        "locf" => FillMethod::Previous,
        "interpolate" => FillMethod::Linear,
        BEFORE_VALUES => FillMethod::BeforeValues,
        _ => return Ok(None),
    };
    let skips_null = match call.args.get(1).map(|flag| without_casts(flag).as_literal()) {
        None => skips_null,
        Some(Some(ScalarValue::Boolean(Some(flag)))) => *flag,
        Some(_) => return Err(unsupported("treat_null_as_missing takes true or false")),
    };
    Ok(Some((Fill { method, skips_null }, call.args[0].clone())))
}

/// Returns the nodes `above` the aggregate on top of its filled rows. The first of them is the top.
fn replace(
    planner: &Planner,
    (aggregate, time): (&Aggregate, usize),
    above: &[&LogicalPlan],
    notes: &mut Vec<String>,
) -> Result<LogicalPlan> {
    // InfluxDB 3 fills every NULL, and TimescaleDB only the windows without a row.
    let group = aggregate.group_expr[time].clone().unalias();
    let skips_null = !matches!(group, Expr::ScalarFunction(call) if call.name() == "time_bucket_gapfill");
    let mut fills = Vec::new();
    for expression in above.iter().flat_map(|node| node.expressions()) {
        expression.apply(|one| {
            Ok(fill_of(one, skips_null)?
                .map(|fill| place_of(&mut fills, fill))
                .map_or(TreeNodeRecursion::Continue, |_| TreeNodeRecursion::Jump))
        })?;
    }
    let own = aggregate.schema.columns().into_iter().map(Expr::Column);
    let inputs = own.chain(fills.iter().map(|(_, argument)| argument.clone()));
    let inputs = inputs.enumerate().map(|(place, input)| input.alias(format!("c{place}")));
    let input = planner
        .simplify(LogicalPlanBuilder::from(LogicalPlan::Aggregate(aggregate.clone())).project(inputs)?.build()?)?;
    let methods = aggregate.schema.fields().iter().map(|_| None).chain(fills.iter().map(|(fill, _)| Some(fill.method)));
    let fields = input.schema().fields().iter().zip(methods).map(|(field, method)| {
        let is_flag = method == Some(FillMethod::BeforeValues);
        Field::new(field.name(), if is_flag { DataType::Boolean } else { field.data_type().clone() }, true)
    });
    let layout = Arc::new(GapLayout {
        schema: Arc::new(Schema::new(fields.collect::<Vec<_>>())),
        groups: aggregate.group_expr.len(),
        time,
        starts: window_starts(&input, &planner.catalog.session.zone)?,
        fills: fills.iter().map(|(fill, _)| *fill).collect(),
    });
    let table = Arc::new(GapFill { input: planner.push_down(input, notes)?, layout });
    let scan_name = planner.resolver.identities.scan_name(Origin::Filled(above[0].clone()));
    let names = aggregate.schema.iter().enumerate();
    let outputs = names
        .map(|(place, (qualifier, field))| scan_name.column(place).alias_qualified(qualifier.cloned(), field.name()));
    let filled = |fill: usize| scan_name.column(aggregate.schema.fields().len() + fill);
    let mut plan = scan_name.scan(table)?.project(outputs.chain((0..fills.len()).map(filled)))?.build()?;
    for node in above.iter().rev() {
        let expressions = node.expressions().into_iter().map(|expression| {
            let name = NamePreserver::new(node).save(&expression);
            let replaced = expression.transform_down(|one| {
                let place = fill_of(&one, skips_null)?.and_then(|fill| fills.iter().position(|known| *known == fill));
                Ok(place.map_or(Transformed::no(one), |place| Transformed::yes(filled(place))))
            });
            replaced.data().map(|expression| name.restore(expression))
        });
        plan = node.with_new_exprs(expressions.collect::<Result<_>>()?, vec![plan])?;
    }
    Ok(plan)
}

/// Returns the start of each window between the bounds of the query. Its constants are computed by now.
fn window_starts(input: &LogicalPlan, zone: &str) -> Result<Vec<i64>> {
    let mut found = None;
    input.apply(|node| {
        let LogicalPlan::Aggregate(aggregate) = node else { return Ok(TreeNodeRecursion::Continue) };
        let call = aggregate.group_expr.iter().map(|group| group.clone().unalias_nested().data).find(is_gapfill);
        found = call.map(|call| (call, Arc::clone(&aggregate.input)));
        Ok(if found.is_some() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    // The optimizer removes an aggregate whose conditions can never hold.
    let Some((Expr::ScalarFunction(call), rows)) = found else { return Ok(Vec::new()) };
    let constants = call.args.iter().filter_map(|argument| argument.as_literal().cloned()).collect::<Vec<_>>();
    let (Some(time), true) = (call.args[1].try_as_col(), constants.len() + 1 == call.args.len()) else {
        return Err(unsupported(format!("{} takes a column as its time, and otherwise constants", call.name())));
    };
    let windows = bucket_windows(call.name(), &constants[0], &constants[1..]).expect("it is one of these functions")?;
    let ((start, end), [from, to]) = (bounds_of(&rows, time), bucket_bounds(call.name(), &constants[1..], zone)?);
    let (start, end) = (from.unwrap_or(start), to.unwrap_or(end));
    if start == i64::MIN || end == i64::MAX {
        let text = format!("{} needs both bounds of time: add WHERE time >= … AND time < …", call.name());
        return Err(invalid("22023", text));
    }
    let borders =
        windows.borders(start, end, QUERY_WINDOWS_MAX).map_err(|fault| over_limit(fault.in_text("").message))?;
    Ok(if start < end { borders[..borders.len() - 1].to_vec() } else { Vec::new() })
}

/// Returns the range to which the filters of a plan limit one of its columns.
fn bounds_of(plan: &LogicalPlan, column: &Column) -> (i64, i64) {
    let index = plan.schema().maybe_index_of_column(column);
    let below = match (plan, index) {
        (LogicalPlan::Projection(node), Some(index)) => node.expr[index].clone().unalias().try_as_col().cloned(),
        (LogicalPlan::SubqueryAlias(node), Some(index)) => Some(node.input.schema().qualified_field(index).into()),
        _ => Some(column.clone()),
    };
    let inputs = plan.inputs().into_iter().filter_map(|input| match (plan, index) {
        // A table with uncommitted rows is a union.
        (LogicalPlan::Union(_), Some(index)) => Some(bounds_of(input, &input.schema().qualified_field(index).into())),
        _ => below.as_ref().filter(|below| input.schema().has_column(below)).map(|below| bounds_of(input, below)),
    });
    let conditions = if let LogicalPlan::Filter(node) = plan { split_conjunction(&node.predicate) } else { Vec::new() };
    let own = conditions.into_iter().filter_map(time_bounds).filter(|(time, _)| time.try_as_col() == Some(column));
    let inputs = inputs.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1))).unwrap_or(ShardFilter::ALL_TIME);
    own.fold(inputs, |all, (_, (start, end))| (all.0.max(start), all.1.min(end)))
}

#[async_trait]
impl TableProvider for GapFill {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.layout.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&[usize]>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let rows =
            FilledRows { input: session.create_physical_plan(&self.input).await?, layout: Arc::clone(&self.layout) };
        Ok(Arc::new(StreamingTableExec::try_new(self.schema(), vec![Arc::new(rows)], projection, None, false, None)?))
    }
}
