//! Turns comparisons of rows, such as `(a, b) < (1, 2)`, into those of their values. DataFusion would compare records,
//! in which NULL is a value like any other.

use datafusion::common::Result;
use datafusion::sql::sqlparser::ast::{BinaryOperator, Expr, FunctionArguments};

use super::{last_name, template, unnamed};
use crate::error::invalid;

/// Leaves any other expression alone.
pub(super) fn compare_values(expression: &mut Expr) -> Result<()> {
    let replacement = match &*expression {
        Expr::BinaryOp { left, op, right } if let (Some(left), Some(right)) = (values_of(left), values_of(right)) => {
            compared(&left, op, &right)?
        }
        Expr::InList { expr, list, negated }
            if let Some(left) = values_of(expr)
                && let Some(rows) = list.iter().map(values_of).collect::<Option<Vec<_>>>() =>
        {
            let tests = rows.iter().filter_map(|right| compared(&left, &BinaryOperator::Eq, right).transpose());
            let any = joined(&tests.collect::<Result<Vec<_>>>()?, "OR")?;
            Some(template(if *negated { "(NOT $1)" } else { "$1" }, &[any])?)
        }
        Expr::IsNull(row) if let Some(values) = values_of(row) => {
            Some(joined(&Vec::from_iter(values.into_iter().map(Box::new).map(Expr::IsNull)), "AND")?)
        }
        Expr::IsNotNull(row) if let Some(values) = values_of(row) => {
            Some(joined(&Vec::from_iter(values.into_iter().map(Box::new).map(Expr::IsNotNull)), "AND")?)
        }
        _ => None,
    };
    if let Some(replacement) = replacement {
        *expression = replacement;
    }
    Ok(())
}

/// Returns the values of a row that is written out.
fn values_of(row: &Expr) -> Option<Vec<Expr>> {
    match row {
        Expr::Nested(inner) => values_of(inner),
        Expr::Tuple(values) => Some(values.clone()),
        Expr::Function(call) if let (FunctionArguments::List(list), "row") = (&call.args, &*last_name(&call.name)) => {
            Some(unnamed(&list.args))
        }
        _ => None,
    }
    .filter(|values| !values.is_empty())
}

/// Returns `None` unless the operator is a comparison.
fn compared(left: &[Expr], operator: &BinaryOperator, right: &[Expr]) -> Result<Option<Expr>> {
    if left.len() != right.len() {
        return Err(invalid(
            "42601",
            format!("a row of {} values is compared with one of {}", left.len(), right.len()),
        ));
    }
    let pairs = Vec::from_iter(left.iter().zip(right).map(|(left, right)| [left.clone(), right.clone()]));
    let test = |pair: &[Expr; 2]| template(&format!("($1 {operator} $2)"), pair);
    let strict = match operator {
        BinaryOperator::Eq | BinaryOperator::NotEq => {
            let word = if *operator == BinaryOperator::Eq { "AND" } else { "OR" };
            return joined(&pairs.iter().map(test).collect::<Result<Vec<_>>>()?, word).map(Some);
        }
        BinaryOperator::Lt | BinaryOperator::LtEq => '<',
        BinaryOperator::Gt | BinaryOperator::GtEq => '>',
        _ => return Ok(None),
    };
    let Some((last, earlier)) = pairs.split_last() else { return Ok(None) };
    let decide = |later, [left, right]: &[Expr; 2]| {
        template(&format!("($1 {strict} $2 OR ($1 = $2 AND $3))"), &[left.clone(), right.clone(), later])
    };
    earlier.iter().try_rfold(test(last)?, decide).map(Some)
}

/// Joins conditions by halves, since a long chain would be too deep.
fn joined(conditions: &[Expr], word: &str) -> Result<Expr> {
    match conditions {
        [] => template("false", &[]),
        [only] => Ok(only.clone()),
        _ => {
            let (first, second) = conditions.split_at(conditions.len() / 2);
            template(&format!("($1 {word} $2)"), &[joined(first, word)?, joined(second, word)?])
        }
    }
}
