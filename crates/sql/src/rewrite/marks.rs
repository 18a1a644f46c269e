//! Puts each expression for which DataFusion has no hook into a call that reaches the resolver. This is the last walk,
//! so it also meets what the rewrites have made.

use datafusion::common::Result;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, CastKind, Expr, FunctionArguments, LimitClause, Query, SelectItem, SetExpr, SetOperator,
    SetQuantifier, Statement, TableFactor, UnaryOperator, Value,
};

use super::{call, folded, last_name, select_all_from, subquery_of, template, text, unnamed};
use crate::functions::finite::overflow;
use crate::planner::Planner;
use crate::resolve::relations::COMBINED;
use crate::resolve::{NEGATIVE, POSITIVE, TYPED};
use crate::walk::{WalkStep, try_walk, walk};

/// DataFusion reads up to so many digits as a decimal.
const DECIMAL_DIGITS_MAX: usize = 38;

pub(crate) fn mark(statement: &mut Statement, planner: &Planner) -> Result<()> {
    let is_postgres = planner.catalog.is_postgres;
    try_walk(statement, |step| {
        match step {
            WalkStep::BeforeQuery(query) => type_limits(query)?,
            WalkStep::AfterQuery(query) if is_postgres || counts_equal_rows(&query.body) => combine_in_subquery(query)?,
            WalkStep::BeforeSelect(select) => {
                select.selection.iter_mut().try_for_each(|condition| give_type(condition, "boolean"))?;
                for item in &mut select.projection {
                    if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item
                        && is_number(expr)
                    {
                        wrap(expr, TYPED);
                    }
                }
            }
            WalkStep::BeforeExpression(expression) => match expression {
                Expr::BinaryOp { left, op: BinaryOperator::And | BinaryOperator::Or, right } => {
                    [left, right].into_iter().try_for_each(|condition| give_type(condition, "boolean"))?;
                }
                Expr::UnaryOp { op: UnaryOperator::Not, expr } => give_type(expr, "boolean")?,
                Expr::Value(value)
                    if let Value::Number(digits, _) = &value.value
                        && is_postgres
                        && (digits.len() > DECIMAL_DIGITS_MAX || digits.contains(['e', 'E'])) =>
                {
                    *expression = template("CAST($1 AS numeric)", &[text(digits)])?;
                }
                Expr::Value(value)
                    if let Value::Number(digits, _) = &value.value
                        && planner.resolver.checks_floats()
                        && digits.parse().is_ok_and(f64::is_infinite) =>
                {
                    return Err(overflow());
                }
                _ => {}
            },
            WalkStep::AfterExpression(Expr::UnaryOp { op: UnaryOperator::Minus, expr }) if is_number(expr) => {}
            WalkStep::AfterExpression(expression) => match expression {
                Expr::UnaryOp { op: UnaryOperator::Minus, expr } => {
                    *expression = call(NEGATIVE, vec![std::mem::replace(expr, text(""))]);
                }
                Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } => {
                    unwrap_subquery(right);
                    wrap(expression, TYPED);
                }
                Expr::UnaryOp { op: UnaryOperator::Plus, expr } => {
                    *expression = call(POSITIVE, vec![std::mem::replace(expr, text(""))]);
                }
                _ if lacks_hook(expression, planner) => wrap(expression, TYPED),
                _ => {}
            },
            WalkStep::AfterQuery(_) | WalkStep::AfterTable(_) => {}
        }
        Ok(())
    })
}

fn lacks_hook(expression: &Expr, planner: &Planner) -> bool {
    match expression {
        Expr::Function(own) => {
            let name = last_name(&own.name);
            own.over.is_some() || name != "count" && planner.functions.aggregates.contains_key(&name)
        }
        Expr::Cast { kind, .. } => matches!(kind, CastKind::Cast | CastKind::DoubleColon),
        Expr::Case { .. } | Expr::Between { .. } | Expr::InList { .. } => true,
        Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => true,
        Expr::IsDistinctFrom(..) | Expr::IsNotDistinctFrom(..) => true,
        Expr::Floor { .. } | Expr::Ceil { .. } | Expr::Extract { .. } | Expr::Substring { .. } => true,
        _ => false,
    }
}

fn wrap(expression: &mut Expr, function: &str) {
    *expression = call(function, vec![std::mem::replace(expression, text(""))]);
}

/// Takes the mark from the subquery of `ANY` or `ALL`, which stands for rows, and not for one value.
fn unwrap_subquery(operand: &mut Expr) {
    if let Expr::Function(mark) = operand
        && last_name(&mark.name) == TYPED
        && let FunctionArguments::List(list) = &mark.args
        && let [subquery @ Expr::Subquery(_)] = &unnamed(&list.args)[..]
    {
        *operand = subquery.clone();
    }
}

fn is_number(expression: &Expr) -> bool {
    match expression {
        Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } => is_number(inner),
        Expr::Value(value) => matches!(value.value, Value::Number(..)),
        _ => false,
    }
}

/// Casts a string or a placeholder to the one type that its place takes.
fn give_type(expression: &mut Expr, name: &str) -> Result<()> {
    match expression {
        Expr::Nested(inner) => give_type(inner, name)?,
        Expr::Value(value) if matches!(value.value, Value::SingleQuotedString(_) | Value::Placeholder(_)) => {
            *expression = template(&format!("CAST($1 AS {name})"), std::slice::from_ref(expression))?;
        }
        _ => {}
    }
    Ok(())
}

fn type_limits(query: &mut Query) -> Result<()> {
    let Some(LimitClause::LimitOffset { limit, offset, .. }) = &mut query.limit_clause else { return Ok(()) };
    for count in limit.iter_mut().chain(offset.iter_mut().map(|offset| &mut offset.value)) {
        let is_integer = match &*count {
            Expr::Value(value) => matches!(&value.value, Value::Number(digits, _) if !digits.contains('.')),
            _ => false,
        };
        if !is_integer {
            *count = template("CAST($1 AS bigint)", std::slice::from_ref(count))?;
        }
    }
    Ok(())
}

/// True if it has `EXCEPT ALL` or `INTERSECT ALL`.
fn counts_equal_rows(mut body: &SetExpr) -> bool {
    while let SetExpr::SetOperation { op, set_quantifier, left, right } = body {
        if (*op != SetOperator::Union && *set_quantifier == SetQuantifier::All) || counts_equal_rows(right) {
            return true;
        }
        body = left;
    }
    false
}

/// Moves `VALUES` or a set operation into a subquery of its own.
fn combine_in_subquery(query: &mut Query) -> Result<()> {
    for table in query.with.iter_mut().filter(|with| with.recursive).flat_map(|with| &mut with.cte_tables) {
        // DataFusion must see the `UNION` of a query that reads itself.
        let (name, mut reads_itself) = (folded(&table.alias.name), false);
        walk(&mut table.query, |step| {
            reads_itself |=
                matches!(step, WalkStep::AfterTable(TableFactor::Table { name: read, .. }) if last_name(read) == name);
        });
        if let SetExpr::Select(select) = &*table.query.body
            && let (true, Some(TableFactor::Derived { subquery, .. })) =
                (reads_itself, select.from.first().map(|from| &from.relation))
        {
            table.query.body = subquery.body.clone();
        }
    }
    let mut first = &*query.body;
    while let SetExpr::SetOperation { left, set_quantifier, .. } = first {
        if !matches!(set_quantifier, SetQuantifier::All | SetQuantifier::Distinct | SetQuantifier::None) {
            return Ok(());
        }
        first = left;
    }
    if matches!(*query.body, SetExpr::SetOperation { .. } | SetExpr::Values(_)) {
        let mut outer = select_all_from(&[])?;
        let body = std::mem::replace(&mut *query.body, SetExpr::Select(outer.clone()));
        outer.from[0].relation = subquery_of(body, Some(COMBINED))?;
        *query.body = SetExpr::Select(outer);
    }
    Ok(())
}
