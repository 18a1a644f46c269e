//! Rewrites what clients of PostgreSQL write into syntax that DataFusion plans, with the same meaning. What has none is
//! refused here or by the planner, and never dropped.

mod aggregates; // percentiles, modes and counters
mod calls; // functions that stand for other expressions
mod casts; // types that DataFusion lacks
mod empty; // queries of system tables that never have rows
mod frames; // counts of rows in windows
mod marks; // expressions that the resolver must see
mod names; // names of columns
mod order; // names in ORDER BY
mod rows; // comparisons of rows
mod scopes; // names in WITH
mod subqueries; // subqueries that DataFusion cannot join
mod tables; // functions in FROM
mod time_calls; // functions of time, as TimescaleDB and InfluxDB 3 take them
mod using; // joins by the names of columns

use datafusion::common::Result;
use datafusion::sql::sqlparser::ast::{
    AccessExpr, BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList,
    FunctionArguments, Ident, NamedWindowExpr, ObjectName, Query, Select, SetExpr, Statement, Subscript, TableAlias,
    TableFactor, UnaryOperator, Value, WindowType,
};
use datafusion::sql::sqlparser::dialect::{GenericDialect, PostgreSqlDialect};
use datafusion::sql::sqlparser::parser::Parser;

pub(crate) use self::casts::tell_casts_apart;
pub(crate) use self::marks::mark;
pub(crate) use self::names::name_columns;
pub(crate) use self::order::order_by_inputs;
pub(crate) use self::subqueries::shield_listed_subqueries;
pub(crate) use self::using::join_on_columns;
#[cfg(test)]
pub(crate) use self::{aggregates::COLLECTING, calls::MACROS, calls::OF_SESSION};
use crate::error::{syntax, unsupported};
use crate::planner::Planner;
use crate::resolve::{TYPED, WITH_EACH};
use crate::routines::patterns::TRANSLATED;
use crate::routines::patterns::syntax::translate;
use crate::walk::{WalkStep, try_walk};

pub(crate) fn to_datafusion(statement: &mut Statement, planner: &Planner) -> Result<()> {
    scopes::rename_repeated(statement);
    try_walk(statement, |step| {
        match step {
            WalkStep::BeforeQuery(query) => {
                empty::shorten(query);
                scopes::materialize_random(query);
                subqueries::fetch_as_limit(query)?;
                subqueries::list_in_order(&mut query.order_by)?;
            }
            // A subquery in its `FROM` may have turned out to be empty.
            WalkStep::AfterQuery(query) => empty::shorten(query),
            WalkStep::BeforeSelect(select) => {
                for named in &mut select.named_window {
                    if let NamedWindowExpr::WindowSpec(window) = &mut named.1 {
                        frames::compute_counts(window, planner)?;
                    }
                }
                tables::chain_laterals(select);
                tables::qualify_wildcards(select);
                calls::expand_forecasts(select)?;
            }
            WalkStep::AfterTable(table) => tables::rewrite(table, planner)?,
            WalkStep::BeforeExpression(Expr::Function(call)) => {
                if let Some(WindowType::WindowSpec(window)) = &mut call.over {
                    frames::compute_counts(window, planner)?;
                }
                time_calls::lift_zone(call);
            }
            WalkStep::BeforeExpression(expression) => {
                negate_base(expression);
                subqueries::compare_with_each(expression)?;
            }
            WalkStep::AfterExpression(expression) => {
                rows::compare_values(expression)?;
                if let Some(replacement) = rewritten(expression, planner)? {
                    *expression = replacement;
                }
            }
        }
        Ok(())
    })
}

/// Parses an expression of our own, in which `$1` and so on stand for the arguments.
pub(crate) fn template(sql: &str, arguments: &[Expr]) -> Result<Expr> {
    let parsed = Parser::new(&PostgreSqlDialect {}).try_with_sql(sql).and_then(|mut parser| parser.parse_expr());
    let mut expression = parsed.map_err(syntax)?;
    // The walk goes on above what it has replaced, so the placeholders of an argument stay.
    try_walk(&mut expression, |step| {
        if let WalkStep::AfterExpression(one) = step
            && let Expr::Value(value) = one
            && let Value::Placeholder(name) = &value.value
        {
            match name[1..].parse::<usize>().ok().and_then(|number| arguments.get(number.checked_sub(1)?)) {
                Some(argument) => *one = argument.clone(),
                None => return Err(unsupported("a function lacks an argument")),
            }
        }
        Ok(())
    })?;
    Ok(expression)
}

/// Makes the call of a function.
fn call(name: &str, arguments: Vec<Expr>) -> Expr {
    let args = arguments.into_iter().map(|one| FunctionArg::Unnamed(FunctionArgExpr::Expr(one))).collect();
    Expr::Function(Function {
        name: ObjectName::from(vec![Ident::new(name)]),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList { duplicate_treatment: None, args, clauses: Vec::new() }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

/// Parses a query of our own.
fn own_query(sql: &str) -> Result<Box<Query>> {
    Parser::new(&GenericDialect {}).try_with_sql(sql).and_then(|mut parser| parser.parse_query()).map_err(syntax)
}

/// Returns a `SELECT` of all but some columns. The caller replaces its table.
fn select_all_from(excluded: &[String]) -> Result<Box<Select>> {
    let list = if excluded.is_empty() { String::new() } else { format!("EXCLUDE (\"{}\")", excluded.join("\", \"")) };
    let SetExpr::Select(select) = *own_query(&format!("SELECT * {list} FROM t"))?.body else {
        unreachable!("it is one")
    };
    Ok(select)
}

/// Makes a subquery for `FROM`. Its alias is in backticks, which no client can write.
pub(crate) fn subquery_of(body: SetExpr, alias: Option<&str>) -> Result<TableFactor> {
    let subquery = Box::new(Query { body: Box::new(body), ..*own_query("SELECT 1")? });
    let alias =
        alias.map(|name| TableAlias { explicit: true, name: Ident::with_quote('`', name), columns: vec![], at: None });
    Ok(TableFactor::Derived { lateral: false, subquery, alias, sample: None })
}

pub(crate) fn text(value: &str) -> Expr {
    Expr::value(Value::SingleQuotedString(value.to_owned()))
}

pub(crate) fn quote_text(value: &str) -> String {
    format!("'{}'", value.replace('\'', "''"))
}

/// Returns the value of a string, also inside parentheses or a cast to text.
fn text_of(expression: &Expr) -> Option<&str> {
    match expression {
        Expr::Value(value) => {
            if let Value::SingleQuotedString(text) = &value.value {
                Some(text)
            } else {
                None
            }
        }
        Expr::Nested(inner) | Expr::Cast { expr: inner, data_type: DataType::Text | DataType::Varchar(None), .. } => {
            text_of(inner)
        }
        _ => None,
    }
}

/// A parameter is NULL while its statement is only described.
fn is_null(expression: &Expr) -> bool {
    match expression {
        Expr::Nested(inner) | Expr::Cast { expr: inner, .. } => is_null(inner),
        other => matches!(other, Expr::Value(value) if matches!(value.value, Value::Null | Value::Placeholder(_))),
    }
}

fn unnamed(arguments: &[FunctionArg]) -> Vec<Expr> {
    let values = arguments.iter().filter_map(|one| match one {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => Some(value.clone()),
        _ => None,
    });
    values.collect()
}

/// Returns a name as it is meant: in lower case, unless it is quoted.
pub(crate) fn folded(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
}

pub(crate) fn last_name(name: &ObjectName) -> String {
    name.0.last().and_then(|part| part.as_ident()).map(folded).unwrap_or_default()
}

/// Reads the text of an array with one dimension, such as `{a,"b c",NULL}`.
pub(crate) fn array_items(text: &str) -> Option<Vec<Option<String>>> {
    let inner = text.trim().strip_prefix('{')?.strip_suffix('}')?;
    let (mut items, mut characters) = (Vec::new(), inner.chars().chain([',']));
    let (mut item, mut is_quoted, mut was_quoted) = (String::new(), false, false);
    while let Some(character) = characters.next().filter(|_| !inner.trim().is_empty()) {
        match character {
            '\\' => item.push(characters.next()?),
            '"' => (is_quoted, was_quoted) = (!is_quoted, true),
            '{' | '}' if !is_quoted => return None,
            ',' if !is_quoted => {
                let (whole, is_bare) = (std::mem::take(&mut item), !std::mem::take(&mut was_quoted));
                let value = if is_bare { whole.trim_end().to_owned() } else { whole };
                items.push(Some(value).filter(|value| !is_bare || !value.eq_ignore_ascii_case("null")));
            }
            _ if character.is_whitespace() && !is_quoted && (was_quoted || item.is_empty()) => {}
            _ => item.push(character),
        }
    }
    (!is_quoted).then_some(items)
}

/// Returns the items of an array that is written out, as `ARRAY[…]` or as text.
fn listed_items(array: &Expr) -> Option<Vec<Expr>> {
    match array {
        Expr::Array(array) => Some(array.elem.clone()),
        Expr::Nested(inner) => listed_items(inner),
        other => {
            let items = array_items(text_of(other)?)?.into_iter();
            Some(items.map(|item| item.map_or(Expr::value(Value::Null), |item| text(&item))).collect())
        }
    }
}

/// Returns what replaces an expression, if anything does. May also change it in place.
fn rewritten(expression: &mut Expr, planner: &Planner) -> Result<Option<Expr>> {
    let catalog = &planner.catalog;
    Ok(match expression {
        Expr::Function(call) => calls::rewrite(call, catalog)?,
        Expr::Cast { expr, data_type, .. } => casts::rewrite(expr, data_type, catalog)?,
        Expr::TypedString(typed) => {
            Some(casts::cast(Expr::Value(typed.value.clone()), typed.data_type.clone(), catalog)?)
        }
        Expr::Identifier(name) if name.quote_style.is_none() && name.value.eq_ignore_ascii_case("current_schema") => {
            calls::constant("current_schema", &[], catalog)?
        }
        Expr::Collate { expr, collation } => match &*last_name(collation) {
            "default" | "C" | "POSIX" | "ucs_basic" => Some((**expr).clone()),
            other => {
                return Err(unsupported(format!("collation {other:?} is not supported: text is sorted by its bytes")));
            }
        },
        Expr::Exists { subquery, negated } if empty::is_empty(subquery) => Some(Expr::value(Value::Boolean(*negated))),
        Expr::InSubquery { subquery, negated, .. } if empty::is_empty(subquery) => {
            Some(Expr::value(Value::Boolean(*negated)))
        }
        Expr::Subquery(query) if empty::is_empty(query) => Some(Expr::value(Value::Null)),
        Expr::Subquery(query) => subqueries::aggregate_correlated(query, &planner.functions)?,
        Expr::Extract { field, expr, .. } if catalog.is_postgres => {
            Some(call("extract", vec![text(&field.to_string().trim_matches('\'').to_lowercase()), (**expr).clone()]))
        }
        Expr::AtTimeZone { timestamp, time_zone } => {
            Some(time_calls::at_time_zone(timestamp, time_zone, catalog.is_postgres)?)
        }
        Expr::Interval(interval) => {
            time_calls::spell_interval(interval)?;
            None
        }
        Expr::AnyOp { .. } | Expr::AllOp { .. } => compare_with_items(expression, catalog.is_postgres),
        Expr::CompoundFieldAccess { access_chain, .. } => {
            for access in access_chain {
                if let AccessExpr::Subscript(Subscript::Slice { lower_bound, upper_bound, .. }) = access {
                    lower_bound.get_or_insert(template("1", &[])?);
                    upper_bound.get_or_insert(template(&i32::MAX.to_string(), &[])?);
                }
            }
            None
        }
        Expr::BinaryOp { left, op: BinaryOperator::PGExp, right } => {
            Some(call("power", vec![(**left).clone(), (**right).clone()]))
        }
        Expr::BinaryOp { left, op, right } => {
            if let BinaryOperator::PGCustomBinaryOperator(name) = op {
                let named = template(&format!("$1 {} $1", name.last().map_or("", String::as_str)), &[text("")])?;
                *op = if let Expr::BinaryOp { op, .. } = named { op } else { op.clone() };
            }
            casts::compare_functions(left, right)?;
            if catalog.is_postgres && matches!(&*op.to_string(), "~" | "~*" | "!~" | "!~*") {
                translate_pattern(right)?;
            }
            None
        }
        Expr::Substring { expr, substring_from: Some(pattern), substring_for: None, shorthand: false, .. }
            if catalog.is_postgres && text_of(pattern).is_some() =>
        {
            Some(call("_matched_part", vec![(**expr).clone(), (**pattern).clone()]))
        }
        Expr::UnaryOp { op: UnaryOperator::PGAbs, expr } => Some(template("abs($1)", std::slice::from_ref(expr))?),
        _ => None,
    })
}

/// Puts a regular expression into the syntax that DataFusion and the shards read.
fn translate_pattern(pattern: &mut Expr) -> Result<()> {
    *pattern = match text_of(pattern) {
        Some(own) => translate(own, "").map(|own| text(&(own.flags + &own.body)))?,
        None => call(TRANSLATED, vec![pattern.clone()]),
    };
    Ok(())
}

/// In PostgreSQL, `-2 ^ 2` is 4.
fn negate_base(expression: &mut Expr) {
    if let Expr::UnaryOp { op: UnaryOperator::Minus, expr } = expression
        && let Expr::BinaryOp { left, op: BinaryOperator::PGExp, .. } = &mut **expr
    {
        **left = Expr::UnaryOp { op: UnaryOperator::Minus, expr: left.clone() };
        *expression = (**expr).clone();
    }
}

/// Replaces `ANY` or `ALL` with an array. DataFusion's would not be NULL where an item is.
fn compare_with_items(expression: &Expr, is_postgres: bool) -> Option<Expr> {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    let (Expr::AnyOp { left, compare_op, right, .. } | Expr::AllOp { left, compare_op, right }) = expression else {
        return None;
    };
    let (is_any, flag) = (matches!(expression, Expr::AnyOp { .. }), |is_set| Expr::value(Value::Boolean(is_set)));
    match (compare_op, is_any, listed_items(right)) {
        (_, _, Some(items)) if items.is_empty() => Some(flag(!is_any)),
        (Eq, true, Some(list)) | (NotEq, false, Some(list)) => {
            Some(Expr::InList { expr: left.clone(), list, negated: !is_any })
        }
        (Eq | NotEq | Lt | LtEq | Gt | GtEq, ..) if !matches!(**right, Expr::Subquery(_)) => {
            let arguments = vec![(**left).clone(), (**right).clone(), text(&compare_op.to_string()), flag(is_any)];
            let replaced = call(WITH_EACH, arguments);
            Some(if is_postgres { replaced } else { call(TYPED, vec![replaced, expression.clone()]) })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_an_array_has_quotes_escapes_and_nulls() {
        let items = array_items(r#"{a b , " c,\"", NULL,"null",""}"#).unwrap();
        assert_eq!(
            items,
            [Some("a b"), Some(" c,\""), None, Some("null"), Some("")].map(|item| item.map(str::to_owned))
        );
        assert_eq!(["{}", "{{a}}", "{\"a}", "a"].map(array_items), [Some(Vec::new()), None, None, None]);
    }
}
