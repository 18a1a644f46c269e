//! Rewrites what clients of PostgreSQL write into syntax that DataFusion plans, with the same meaning. What has none is
//! refused here or by the planner, and never dropped.

mod calls; // functions that stand for other expressions
mod casts; // types that DataFusion lacks
mod empty; // queries of system tables that never have rows
mod formats; // patterns of to_char and to_timestamp
mod names; // names of columns
mod subqueries; // subqueries that DataFusion cannot join
mod tables; // functions in FROM
mod time_calls; // functions of time, as TimescaleDB and InfluxDB 3 take them

use datafusion::common::Result;
use datafusion::sql::sqlparser::ast::{
    BinaryOperator, DataType, DateTimeField, Expr, FunctionArg, FunctionArgExpr, Ident, ObjectName, Statement,
    UnaryOperator, Value,
};
use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::Parser;

pub(crate) use self::casts::{cast_type, tell_casts_apart};
pub(crate) use self::names::name_columns;
use crate::error::{syntax, unsupported};
use crate::functions::interval::interval_in_words;
use crate::planner::Planner;
use crate::walk::{WalkStep, try_walk};

pub(crate) fn to_datafusion(statement: &mut Statement, planner: &Planner<'_>) -> Result<()> {
    try_walk(statement, |step| {
        match step {
            WalkStep::BeforeQuery(query) => {
                empty::shorten(query);
                subqueries::fetch_as_limit(query)?;
                subqueries::list_in_order(&mut query.order_by)?;
            }
            // A subquery in its `FROM` may have turned out to be empty.
            WalkStep::AfterQuery(query) => empty::shorten(query),
            WalkStep::BeforeSelect(select) => calls::expand_forecasts(select)?,
            WalkStep::AfterTable(table) => tables::rewrite(table, planner)?,
            WalkStep::BeforeExpression(Expr::Function(call)) => time_calls::lift_zone(call),
            WalkStep::BeforeExpression(_) => {}
            WalkStep::AfterExpression(expression) => {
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
        other => matches!(other, Expr::Value(value) if value.value == Value::Null),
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
fn folded(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
}

fn last_name(name: &ObjectName) -> String {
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
fn rewritten(expression: &mut Expr, planner: &Planner<'_>) -> Result<Option<Expr>> {
    let catalog = &planner.catalog;
    Ok(match expression {
        Expr::Function(call) => calls::rewrite(call, catalog)?,
        Expr::Cast { expr, data_type, .. } => casts::rewrite(expr, data_type, catalog)?,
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
        Expr::Subquery(query) => subqueries::aggregate_correlated(query, planner.functions)?,
        Expr::Extract { field: DateTimeField::Second | DateTimeField::Seconds, expr, .. } if catalog.is_postgres => {
            Some(time_calls::exact_seconds(std::slice::from_ref(expr))?)
        }
        Expr::Interval(interval) if interval.leading_field.is_none() => {
            spell_interval(&mut interval.value);
            None
        }
        Expr::AnyOp { left, compare_op: BinaryOperator::Eq, right, .. } => {
            listed_items(right).map(|list| among(left, list, false))
        }
        Expr::AllOp { left, compare_op: BinaryOperator::NotEq, right } => {
            listed_items(right).map(|list| among(left, list, true))
        }
        Expr::BinaryOp { left, op, right } => {
            if let BinaryOperator::PGCustomBinaryOperator(name) = op {
                let named = template(&format!("$1 {} $1", name.last().map_or("", String::as_str)), &[text("")])?;
                *op = if let Expr::BinaryOp { op, .. } = named { op } else { op.clone() };
            }
            // A column of the type `regproc` has the name of a function, and equals 0 if there is none.
            if ["typreceive", "typsend"].contains(&&*names::name_of(left)) && right.to_string() == "0" {
                **right = text("-");
            }
            None
        }
        Expr::UnaryOp { op: UnaryOperator::PGAbs, expr } => Some(template("abs($1)", std::slice::from_ref(expr))?),
        _ => None,
    })
}

/// Puts the text of an interval into words that Arrow reads.
fn spell_interval(value: &mut Expr) {
    if let Some(words) = text_of(value).map(interval_in_words) {
        *value = text(&words);
    }
}

fn among(value: &Expr, list: Vec<Expr>, negated: bool) -> Expr {
    match list.is_empty() {
        true => Expr::value(Value::Boolean(negated)),
        false => Expr::InList { expr: Box::new(value.clone()), list, negated },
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
