//! Runs a subquery that DataFusion cannot turn into a join, such as `LATERAL … LIMIT 1`, as PostgreSQL would: once for
//! each different value that it takes from its outer query. With constants in their place, the shards do its work.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, RecordBatch, UInt32Array};
use datafusion::arrow::compute::{concat_batches, take};
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::catalog::MemTable;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, DFSchema, NullEquality, Result, ScalarValue};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::{conjunction, merge_schema, split_conjunction};
use datafusion::logical_expr::{Expr, Join, JoinConstraint, LogicalPlan, LogicalPlanBuilder, Subquery, lit};
use datafusion::optimizer::OptimizerRule;
use datafusion::optimizer::push_down_filter::PushDownFilter;
use meridian_types::Map;

use crate::error::{invalid, over_limit, unsupported};
use crate::identity::Origin;
use crate::planner::{Planner, numbered_columns, scan_as, with_schema};

/// Limit on the runs of one subquery. Each is planned anew.
const RUNS_MAX: usize = 100_000;

/// The columns of an outer query with their values in one row.
type OuterValues = [(Column, ScalarValue)];

/// The rows of an outer query, and the results of a subquery for them.
struct Runs {
    outer: RecordBatch,
    /// The number of the run for each outer row.
    numbers: UInt32Array,
    results: Vec<RecordBatch>,
}

pub(crate) fn is_correlated(plan: &LogicalPlan) -> bool {
    first_correlated(plan).is_some()
}

/// Replaces each step that has such a subquery by one that reads its results.
pub(crate) async fn evaluate(planner: &Planner, mut plan: LogicalPlan) -> Result<LogicalPlan> {
    while let Some(step) = first_correlated(&plan) {
        let evaluated = match &step {
            LogicalPlan::Join(join) if is_lateral(&join.right) => lateral_join(planner, join).await?,
            _ => with_values(planner, &step).await?,
        };
        let replace = |one| Ok(if one == step { Transformed::yes(evaluated.clone()) } else { Transformed::no(one) });
        plan = plan.transform_down_with_subqueries(replace)?.data;
    }
    Ok(plan)
}

/// Moves a filter towards the tables, so that fewer outer rows are left. Its conditions with such a subquery stay,
/// since the names by which that refers to the outer query may not exist further down.
pub(crate) fn push_filter(step: LogicalPlan, planner: &Planner) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Filter(filter) = &step else { return Ok(Transformed::no(step)) };
    if correlated_value(&step).is_none() {
        let is_blocked = matches!(*filter.input, LogicalPlan::Filter(_)) && correlated_value(&filter.input).is_some();
        return if is_blocked {
            Ok(Transformed::no(step))
        } else {
            PushDownFilter::new().rewrite(step, &planner.state)
        };
    }
    let conditions = split_conjunction(&filter.predicate).into_iter().cloned();
    let (staying, moving): (Vec<_>, Vec<_>) =
        conditions.partition(|condition| condition.exists(|one| Ok(is_correlated_value(one))).unwrap_or(true));
    let input = LogicalPlanBuilder::from(Arc::clone(&filter.input));
    [moving, staying]
        .into_iter()
        .filter_map(conjunction)
        .try_fold(input, LogicalPlanBuilder::filter)?
        .build()
        .map(Transformed::yes)
}

fn is_correlated_value(one: &Expr) -> bool {
    matches!(one, Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_))
        && subquery_of(&mut one.clone()).is_some_and(|own| !own.outer_ref_columns.is_empty())
}

/// Returns the outermost step with such a subquery. No query lies around it whose columns it could use.
fn first_correlated(plan: &LogicalPlan) -> Option<LogicalPlan> {
    let mut found = None;
    let search = plan.apply_with_subqueries(|step| {
        if matches!(step, LogicalPlan::Join(join) if is_lateral(&join.right)) || correlated_value(step).is_some() {
            found = Some(step.clone());
            return Ok(TreeNodeRecursion::Stop);
        }
        Ok(TreeNodeRecursion::Continue)
    });
    search.ok().and(found)
}

fn is_lateral(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Subquery(_) => true,
        LogicalPlan::Join(_) => false,
        other => matches!(other.inputs()[..], [input] if is_lateral(input)),
    }
}

fn subquery_of(expression: &mut Expr) -> Option<&mut Subquery> {
    match expression {
        Expr::ScalarSubquery(subquery) => Some(subquery),
        Expr::Exists(test) => Some(&mut test.subquery),
        Expr::InSubquery(test) => Some(&mut test.subquery),
        Expr::SetComparison(test) => Some(&mut test.subquery),
        _ => None,
    }
}

/// Returns the first expression of a step that is such a subquery.
fn correlated_value(step: &LogicalPlan) -> Option<Expr> {
    let mut found = None;
    let search = step.apply_expressions(|expression| {
        expression.apply(|one| {
            if is_correlated_value(one) {
                found = Some(one.clone());
                return Ok(TreeNodeRecursion::Stop);
            }
            Ok(TreeNodeRecursion::Continue)
        })
    });
    search.ok().and(found)
}

/// Gives the input of a step a column with the value of its first such subquery.
async fn with_values(planner: &Planner, step: &LogicalPlan) -> Result<LogicalPlan> {
    let refused = || unsupported("this subquery refers to its outer query in a way that is not supported: use a join");
    let (Some(value), [input]) = (correlated_value(step), &step.inputs()[..]) else { return Err(refused()) };
    let inner = match &value {
        Expr::ScalarSubquery(own) => LogicalPlanBuilder::from(Arc::clone(&own.subquery)).limit(0, Some(2))?,
        Expr::Exists(own) => LogicalPlanBuilder::from(Arc::clone(&own.subquery.subquery)).limit(0, Some(1))?,
        _ => return Err(refused()),
    };
    let inner = inner.build()?;
    let Runs { outer, numbers, results } = run_for_each(planner, input, &inner).await?;
    let values = results.iter().map(|rows| match (&value, rows.num_rows()) {
        (Expr::Exists(test), count) => Ok(ScalarValue::from((count > 0) != test.negated)),
        (_, 0) => ScalarValue::try_from(rows.column(0).data_type()),
        (_, 1) => ScalarValue::try_from_array(rows.column(0), 0),
        _ => Err(invalid("21000", "a subquery that stands for one value has several rows: aggregate, or add LIMIT 1")),
    });
    // One more value gives the array its type if there is no row.
    let data_type = if let Expr::Exists(_) = value { &DataType::Boolean } else { inner.schema().field(0).data_type() };
    let values =
        ScalarValue::iter_to_array(values.chain([ScalarValue::try_from(data_type)]).collect::<Result<Vec<_>>>()?)?;
    let (input, column) = table_with(planner, input.schema(), &outer, take(&values, &numbers, None)?)?;
    let (names, column) = (NamePreserver::new(step), Expr::Column(column));
    let replace = |one| Ok(if one == value { Transformed::yes(column.clone()) } else { Transformed::no(one) });
    let expressions = step.expressions().into_iter().map(|expression| {
        let name = names.save(&expression);
        expression.transform_down(replace).data().map(|expression| name.restore(expression))
    });
    let replaced = step.with_new_exprs(expressions.collect::<Result<_>>()?, vec![input])?;
    LogicalPlanBuilder::from(replaced).project(step.schema().columns().into_iter().map(Expr::Column))?.build()
}

/// Joins the outer rows with the results by the numbers of their runs.
async fn lateral_join(planner: &Planner, join: &Join) -> Result<LogicalPlan> {
    let Runs { outer, numbers, results } = run_for_each(planner, &join.left, &join.right).await?;
    let of_results = (0..).zip(&results).flat_map(|(number, rows)| std::iter::repeat_n(number, rows.num_rows()));
    let (rows, of_results) =
        (concat_batches(&numbered_columns(join.right.schema()), &results)?, UInt32Array::from_iter_values(of_results));
    let (left, left_number) = table_with(planner, join.left.schema(), &outer, Arc::new(numbers))?;
    let (right, right_number) = table_with(planner, join.right.schema(), &rows, Arc::new(of_results))?;
    let on = join.on.iter().cloned().chain([(Expr::Column(left_number), Expr::Column(right_number))]).collect();
    let (filter, kind, equality) = (join.filter.clone(), join.join_type, NullEquality::NullEqualsNothing);
    let joined = Join::try_new(Arc::new(left), Arc::new(right), on, filter, kind, JoinConstraint::On, equality, false)?;
    LogicalPlanBuilder::from(LogicalPlan::Join(joined))
        .project(join.schema.columns().into_iter().map(Expr::Column))?
        .build()
}

async fn run_for_each(planner: &Planner, outer: &LogicalPlan, inner: &LogicalPlan) -> Result<Runs> {
    let mut used = Vec::new();
    inner.apply_with_subqueries(|step| {
        for reference in step.all_out_ref_exprs() {
            if let Expr::OuterReferenceColumn(_, column) = reference {
                used.extend(outer.schema().maybe_index_of_column(&column).map(|place| (place, column)));
            }
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    used.sort();
    used.dedup();
    let outer = Box::pin(planner.collect(outer.clone())).await?;
    let (mut known, mut numbers) = (Map::default(), Vec::new());
    for row in 0..outer.num_rows() {
        let value = |(place, column): &(usize, Column)| {
            Ok((column.clone(), ScalarValue::try_from_array(outer.column(*place), row)?))
        };
        let next = known.len() as u32;
        numbers.push(*known.entry(used.iter().map(value).collect::<Result<Vec<_>>>()?).or_insert(next));
    }
    if known.len() > RUNS_MAX {
        let remedy = "aggregate the outer rows first, or use ASOF JOIN or a window function";
        return Err(over_limit(format!(
            "a subquery would run {} times, over the limit of {RUNS_MAX}: {remedy}",
            known.len()
        )));
    }
    let mut runs = Vec::from_iter(known);
    runs.sort_by_key(|(_, number)| *number);
    let mut results = Vec::new();
    for (values, _) in runs {
        results.push(Box::pin(planner.collect(bind(inner.clone(), &values)?)).await?);
    }
    Ok(Runs { outer, numbers: numbers.into(), results })
}

/// Puts constants in the place of references to an outer query.
fn bind(plan: LogicalPlan, values: &OuterValues) -> Result<LogicalPlan> {
    let (schema, names) = (merge_schema(&plan.inputs()), NamePreserver::new(&plan));
    // In a deeper subquery, the columns of this step hide those of the same name.
    let visible = Vec::from_iter(values.iter().filter(|(column, _)| !schema.has_column(column)).cloned());
    let bind_subquery = |own: &mut Subquery, values: &OuterValues| {
        own.subquery = Arc::new(bind(Arc::unwrap_or_clone(Arc::clone(&own.subquery)), values)?);
        own.outer_ref_columns = own.subquery.all_out_ref_exprs();
        Result::<_>::Ok(())
    };
    if let LogicalPlan::Subquery(mut own) = plan {
        bind_subquery(&mut own, values)?;
        let is_bound = own.outer_ref_columns.is_empty();
        return Ok(if is_bound { Arc::unwrap_or_clone(own.subquery) } else { LogicalPlan::Subquery(own) });
    }
    let bound = plan.map_expressions(|expression| {
        let name = names.save(&expression);
        let bound = expression.transform_up(|mut one| {
            if let Expr::OuterReferenceColumn(_, column) = &one
                && let Some((_, value)) = values.iter().find(|(known, _)| known == column)
            {
                one = lit(value.clone());
            }
            subquery_of(&mut one).map(|own| bind_subquery(own, &visible)).transpose()?;
            Ok(Transformed::yes(one))
        });
        Ok(bound?.update_data(|expression| name.restore(expression)))
    });
    bound?.data.map_children(|input| bind(input, values).map(Transformed::yes)).data()
}

/// Returns a plan that has the rows under the names of `schema`, and the further column that it has after them.
fn table_with(
    planner: &Planner,
    schema: &DFSchema,
    rows: &RecordBatch,
    further: ArrayRef,
) -> Result<(LogicalPlan, Column)> {
    let identities = &planner.resolver.identities;
    let number = identities.next_number();
    let name = format!("subquery {number}");
    let added = DFSchema::try_from(Schema::new(vec![Field::new(&name, further.data_type().clone(), true)]))?;
    let schema = schema.join(&added)?;
    let columns = rows.columns().iter().cloned().chain([further]).enumerate();
    let batch = RecordBatch::try_from_iter(columns.map(|(place, column)| (place.to_string(), column)))?;
    let batch = with_schema(&batch, &numbered_columns(&schema))?;
    let table = MemTable::try_new(batch.schema(), vec![vec![batch]])?;
    let scan = scan_as(&identities.scan_name(Origin::Computed(number)), Arc::new(table), &schema)?;
    Ok((scan, Column::new_unqualified(name)))
}
