//! Subqueries in forms that DataFusion cannot turn into joins, as forms that it can.

use std::borrow::Cow;
use std::collections::BTreeSet;

use datafusion::common::Result;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, FunctionArgumentClause, FunctionArguments, GroupByExpr, LimitClause, OrderBy, OrderByExpr,
    OrderByKind, Query, SelectItem, SetExpr, TableFactor, Value,
};
use meridian_sql_wire::SqlToken::{Sign, Word};
use meridian_sql_wire::tokens;

use super::calls::array_of;
use super::{folded, last_name, template};
use crate::error::unsupported;
use crate::functions::{Functions, ONLY_ROW};
use crate::walk::{WalkStep, has_expression, try_walk, walk};

/// Puts a call around the first subquery of a list such as `IN ((SELECT …), (SELECT …))`. The parser takes it for the
/// query of `IN`, and fails at the comma. So this works on the text.
pub(crate) fn shield_listed_subqueries(text: &str) -> Cow<'_, str> {
    let all = Vec::from_iter(tokens(text));
    let (mut open, mut insertions) = (Vec::new(), Vec::new());
    for (index, (place, token)) in all.iter().enumerate() {
        if *token == Sign('(') {
            open.push(index);
        } else if *token == Sign(')')
            && let Some(first) = open.pop()
            && let [.., (_, Word(keyword)), (_, Sign('(')), (start, _), (_, Word(query))] = &all[..first + 2]
            && keyword.eq_ignore_ascii_case("in")
            && ["select", "with", "values"].iter().any(|one| query.eq_ignore_ascii_case(one))
            && matches!(all.get(index + 1), Some((_, Sign(sign))) if *sign != ')')
        {
            insertions.extend([(*start, "coalesce("), (*place, ")")]);
        }
    }
    if insertions.is_empty() {
        return Cow::Borrowed(text);
    }
    insertions.sort_unstable();
    let (mut shielded, mut done) = (String::new(), 0);
    for (place, inserted) in insertions {
        shielded.extend([&text[done..place], inserted]);
        done = place;
    }
    Cow::Owned(shielded + &text[done..])
}

/// Turns `FETCH FIRST` into `LIMIT`.
pub(super) fn fetch_as_limit(query: &mut Query) -> Result<()> {
    let Some(fetch) = query.fetch.take() else { return Ok(()) };
    let offset = match query.limit_clause.take() {
        _ if fetch.with_ties || fetch.percent => return Err(unsupported("FETCH takes a number of rows, and ONLY")),
        None => None,
        Some(LimitClause::LimitOffset { limit: None, offset, .. }) => offset,
        Some(_) => return Err(unsupported("a query takes LIMIT or FETCH, not both")),
    };
    let limit = fetch.quantity.unwrap_or_else(|| Expr::value(Value::Number("1".to_owned(), false)));
    query.limit_clause = Some(LimitClause::LimitOffset { limit: Some(limit), offset, limit_by: Vec::new() });
    Ok(())
}

/// Replaces `IN (query)` in `ORDER BY`, where only a subquery with one value can stand.
pub(super) fn list_in_order(order: &mut Option<OrderBy>) -> Result<()> {
    try_walk(order, |step| {
        let WalkStep::AfterExpression(expression) = step else { return Ok(()) };
        let Expr::InSubquery { expr, subquery, negated } = expression else { return Ok(()) };
        let not = if *negated { "NOT" } else { "" };
        let sql = format!("({not} CASE WHEN $2 IS NULL THEN false ELSE ($1) = ANY(array_distinct($2)) END)");
        *expression = template(&sql, &[(**expr).clone(), array_of(subquery)?])?;
        Ok(())
    })
}

/// Makes an aggregate of `ANY` or `ALL` with a subquery that refers to its outer query.
pub(super) fn compare_with_each(expression: &mut Expr) -> Result<()> {
    let is_any = matches!(expression, Expr::AnyOp { .. });
    let (Expr::AnyOp { left, compare_op, right, .. } | Expr::AllOp { left, compare_op, right }) = expression else {
        return Ok(());
    };
    let Expr::Subquery(query) = &mut **right else { return Ok(()) };
    if !is_correlated(query) {
        return Ok(());
    }
    let list = array_of(query)?;
    *expression = match (is_any, &*compare_op) {
        (true, BinaryOperator::Eq) | (false, BinaryOperator::NotEq) => {
            Expr::InSubquery { expr: left.clone(), subquery: query.clone(), negated: !is_any }
        }
        _ => {
            let word = if is_any { "ANY" } else { "ALL" };
            let sql = format!(
                "(CASE WHEN $2 IS NULL THEN {} ELSE ($1) {compare_op} {word}(array_distinct($2)) END)",
                !is_any
            );
            template(&sql, &[(**left).clone(), list])?
        }
    };
    Ok(())
}

/// Gives an aggregate to a subquery with one value that refers to its outer query. Returns what replaces the subquery,
/// if it has one now.
pub(super) fn aggregate_correlated(query: &mut Query, functions: &Functions) -> Result<Option<Expr>> {
    if !is_correlated(query) {
        return Ok(None);
    }
    let read = tables_read(query);
    let SetExpr::Select(select) = &mut *query.body else { return Ok(None) };
    let [SelectItem::UnnamedExpr(value) | SelectItem::ExprWithAlias { expr: value, .. }] = &mut select.projection[..]
    else {
        return Ok(None);
    };
    let summarizes = has_expression(value, |one| match one {
        Expr::Function(call) => call.over.is_some() || functions.aggregates.contains_key(&last_name(&call.name)),
        _ => false,
    });
    let is_grouped = !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
    let is_plain = !summarizes && !is_grouped && select.having.is_none() && select.distinct.is_none();
    // An aggregate without a column of this query would belong to the outer one.
    let is_own = |one: &Expr| match one {
        Expr::CompoundIdentifier(parts) => parts.iter().rev().nth(1).is_some_and(|table| read.contains(&folded(table))),
        other => matches!(other, Expr::Identifier(_)),
    };
    let is_outer =
        !has_expression(value, is_own) && has_expression(value, |one| matches!(one, Expr::CompoundIdentifier(_)));
    if !is_plain || is_outer || select.from.is_empty() {
        return Ok(None);
    }
    let (aggregate, around) = match query.limit_clause.as_ref().map(ToString::to_string).as_deref().map(str::trim) {
        None => (template("array_agg($1)", std::slice::from_ref(value))?, format!("{ONLY_ROW}($1)")),
        Some("LIMIT 1") => (first_value(value, query.order_by.as_ref())?, "$1".to_owned()),
        Some(_) => return Ok(None),
    };
    let (mut select, mut query) = (select.clone(), Query { order_by: None, limit_clause: None, ..query.clone() });
    select.projection = vec![SelectItem::UnnamedExpr(aggregate)];
    *query.body = SetExpr::Select(select);
    template(&around, &[Expr::Subquery(Box::new(query))]).map(Some)
}

fn first_value(value: &Expr, order: Option<&OrderBy>) -> Result<Expr> {
    let mut first = template("first_value($1)", std::slice::from_ref(value))?;
    if let (Expr::Function(call), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) = (&mut first, order)
        && let FunctionArguments::List(list) = &mut call.args
    {
        // A number can only stand for the one column.
        let key = |key: &OrderByExpr| match key.expr {
            Expr::Value(_) => OrderByExpr { expr: value.clone(), ..key.clone() },
            _ => key.clone(),
        };
        list.clauses.push(FunctionArgumentClause::OrderBy(keys.iter().map(key).collect()));
    }
    Ok(first)
}

/// True if a column has the name of a table before it that the query does not read.
fn is_correlated(query: &mut Query) -> bool {
    let read = tables_read(query);
    has_expression(query, |one| match one {
        Expr::CompoundIdentifier(parts) => {
            parts.iter().rev().nth(1).is_some_and(|table| !read.contains(&folded(table)))
        }
        _ => false,
    })
}

fn tables_read(query: &mut Query) -> BTreeSet<String> {
    let mut read = BTreeSet::new();
    walk(query, |step| {
        if let WalkStep::AfterTable(table) = step {
            read.extend(table_name(table));
        }
    });
    read
}

/// Returns the name by which columns refer to a table.
fn table_name(table: &TableFactor) -> Option<String> {
    match table {
        TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::UNNEST { alias: Some(alias), .. } => Some(folded(&alias.name)),
        TableFactor::Table { name, .. } => Some(last_name(name)),
        _ => None,
    }
}
