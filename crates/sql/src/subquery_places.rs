//! Moves subqueries from the places where DataFusion cannot run them into projections, where it can.

use std::sync::Arc;

use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{Column, Result};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Union, Values};

use crate::identity::Identities;

pub(crate) fn move_to_projections(plan: LogicalPlan, identities: &Identities) -> Result<LogicalPlan> {
    let moved = plan.transform_up_with_subqueries(|step| match &step {
        LogicalPlan::Values(values) if has_part(&step, is_subquery)? => as_union(values).map(Transformed::yes),
        LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) if has_part(&step, tests_rows)? => {
            with_tests_below(&step, identities).map(Transformed::yes)
        }
        _ => Ok(Transformed::no(step)),
    });
    moved.data()
}

/// True for `EXISTS`, `IN`, `ANY` and `ALL`.
fn tests_rows(expression: &Expr) -> bool {
    matches!(expression, Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_))
}

fn is_subquery(expression: &Expr) -> bool {
    tests_rows(expression) || matches!(expression, Expr::ScalarSubquery(_))
}

/// True if a part of an expression of this step meets the condition.
fn has_part(step: &LogicalPlan, condition: fn(&Expr) -> bool) -> Result<bool> {
    let search = step.apply_expressions(|expression| {
        expression.apply(|part| Ok(if condition(part) { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue }))
    });
    Ok(search? == TreeNodeRecursion::Stop)
}

/// DataFusion computes `VALUES` while it plans, before any subquery has run.
fn as_union(values: &Values) -> Result<LogicalPlan> {
    let rows = values.values.iter().map(|row| {
        let columns = row.iter().zip(values.schema.fields()).map(|(value, field)| value.clone().alias(field.name()));
        LogicalPlanBuilder::empty(true).project(columns)?.build().map(Arc::new)
    });
    let mut rows = rows.collect::<Result<Vec<_>>>()?;
    match rows.len() {
        1 => Ok(Arc::unwrap_or_clone(rows.remove(0))),
        _ => Union::try_new_with_loose_types(rows).map(LogicalPlan::Union),
    }
}

/// Gives the input of a step a column for each of its tests.
fn with_tests_below(step: &LogicalPlan, identities: &Identities) -> Result<LogicalPlan> {
    let (input, names) = (step.inputs()[0], NamePreserver::new(step));
    let mut columns = Vec::from_iter(input.schema().columns().into_iter().map(Expr::Column));
    let mut as_column = |one: Expr| {
        if !tests_rows(&one) {
            return Ok(Transformed::no(one));
        }
        let name = format!("subquery {}", identities.next_number());
        columns.push(one.alias(&name));
        Ok(Transformed::yes(Expr::Column(Column::new_unqualified(name))))
    };
    let expressions = step.expressions().into_iter().map(|expression| {
        let name = names.save(&expression);
        expression.transform_down(&mut as_column).data().map(|expression| name.restore(expression))
    });
    let expressions = expressions.collect::<Result<_>>()?;
    let input = LogicalPlanBuilder::from(input.clone()).project(columns)?.build()?;
    let replaced = step.with_new_exprs(expressions, vec![input])?;
    if replaced.schema().fields().len() == step.schema().fields().len() {
        return Ok(replaced);
    }
    LogicalPlanBuilder::from(replaced).project(step.schema().columns().into_iter().map(Expr::Column))?.build()
}
