//! Answers a query that needs a row of a system table which never has any: there are no indexes, constraints or
//! triggers. Tools ask about these with much syntax that DataFusion lacks, and none of it has to be planned.

use std::collections::BTreeSet;

use datafusion::sql::sqlparser::ast::{
    Expr, Function, FunctionArguments, GroupByExpr, Ident, JoinOperator, Query, Select, SelectItem, SetExpr,
    TableFactor, TableWithJoins, Value,
};

use super::names::{item_name, name_of};
use super::{folded, last_name, unnamed};
use crate::output::COLUMN_MARK;
use crate::system_tables::is_always_empty;
use crate::walk::{WalkStep, has_expression, walk};

/// The aggregates with which tools summarize such tables.
const AGGREGATES: [&str; 10] =
    ["count", "array_agg", "string_agg", "json_agg", "min", "max", "sum", "avg", "bool_and", "bool_or"];

/// Replaces each such `SELECT` of a query by one with the same columns and no table.
pub(super) fn shorten(query: &mut Query) {
    let mut parts = vec![&mut *query.body];
    let (is_single, mut is_replaced) = (matches!(parts[0], SetExpr::Select(_)), false);
    while let Some(part) = parts.pop() {
        match part {
            SetExpr::SetOperation { left, right, .. } => parts.extend([&mut **left, &mut **right]),
            SetExpr::Select(select) if select.from.iter().any(has_no_rows) => {
                is_replaced = remove_tables(select);
            }
            _ => {}
        }
    }
    if is_single && is_replaced {
        query.order_by = None;
    }
}

/// True for a query that [`shorten`] has left without rows.
pub(super) fn is_empty(query: &Query) -> bool {
    matches!(&*query.body, SetExpr::Select(select) if select.from.is_empty() && select.selection == Some(never()))
}

fn never() -> Expr {
    Expr::value(Value::Boolean(false))
}

fn has_no_rows(from: &TableWithJoins) -> bool {
    from.joins.iter().fold(is_empty_table(&from.relation), |is_empty, join| match join.join_operator {
        JoinOperator::Join(_) | JoinOperator::Inner(_) | JoinOperator::CrossJoin(_) => {
            is_empty || is_empty_table(&join.relation)
        }
        JoinOperator::Left(_) | JoinOperator::LeftOuter(_) => is_empty,
        JoinOperator::Right(_) | JoinOperator::RightOuter(_) => is_empty_table(&join.relation),
        _ => false,
    })
}

fn is_empty_table(table: &TableFactor) -> bool {
    match table {
        TableFactor::Table { name, args: None, .. } => {
            let schema = name.0.iter().rev().nth(1).and_then(|part| part.as_ident()).map(folded);
            is_always_empty(schema.as_deref(), &last_name(name))
        }
        // No table has options, and there are no keywords beyond the standard's.
        TableFactor::Table { name, args: Some(arguments), .. } => {
            matches!(&*last_name(name), "unnest" | "pg_get_keywords")
                && unnamed(&arguments.args).iter().all(|one| name_of(one) == "reloptions")
        }
        TableFactor::Derived { subquery, .. } => is_empty(subquery),
        TableFactor::NestedJoin { table_with_joins, .. } => has_no_rows(table_with_joins),
        _ => false,
    }
}

/// Returns false, and changes nothing, if the columns are not known.
fn remove_tables(select: &mut Select) -> bool {
    let Some(names) = select.projection.iter().map(item_name).collect::<Option<Vec<_>>>() else { return false };
    let is_grouped = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
    let (mut summary, mut has_aggregate) = (select.projection.clone(), false);
    walk(&mut summary, |step| {
        if let WalkStep::AfterExpression(expression) = step
            && let Expr::Function(call) = expression
            && AGGREGATES.contains(&&*last_name(&call.name))
            && call.over.is_none()
        {
            let is_count = last_name(&call.name) == "count";
            (*expression, has_aggregate) =
                (Expr::value(if is_count { Value::Number("0".into(), false) } else { Value::Null }), true);
        }
    });
    // Aggregates without groups have one row. Those of a subquery do not count, and stand beside other columns.
    let has_subquery = has_expression(&mut select.projection, |one| {
        matches!(one, Expr::Subquery(_) | Expr::Function(Function { args: FunctionArguments::Subquery(_), .. }))
    });
    let has_one_row = has_aggregate && !is_grouped && select.having.is_none() && !has_subquery;
    let mut seen = BTreeSet::new();
    let items = names.into_iter().zip(summary).enumerate().map(|(place, (name, item))| {
        let name = if seen.insert(name.clone()) { name } else { format!("{name}{COLUMN_MARK}{place}") };
        let expr = match item {
            SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } if has_one_row => expr,
            _ => Expr::value(Value::Null),
        };
        SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', name) }
    });
    select.projection = items.collect();
    (select.from, select.selection, select.having, select.distinct) =
        (Vec::new(), (!has_one_row).then(never), None, None);
    (select.group_by, select.named_window) = (GroupByExpr::Expressions(Vec::new(), Vec::new()), Vec::new());
    true
}
