//! Conditions of `WHERE`, without those on time. Shards test all that compare a column with a literal; any other is
//! tested here, row by row.

use std::sync::Arc;

use meridian_query::{CompareOp, Condition, MatchOp, Matcher, Predicate};
use meridian_types::{FieldType, Value as Stored};

use super::math;
use super::syntax::{ColumnKind, Expression, Operator};
use crate::catalogue::Fields;
use crate::fault::{Fault, Result};
use crate::scalar::Scalar;

/// Stands for the name of the measurement in conditions of listings and deletes.
pub(crate) const MEASUREMENT_NAME: &str = "_name";

/// Conditions on the rows of a measurement.
#[derive(Clone, Default, Debug)]
pub(crate) struct Conditions {
    /// For the shards.
    pub(crate) pushed: Vec<Predicate>,
    /// The rest.
    pub(crate) rest: Vec<Expression>,
}

impl Conditions {
    /// Splits a condition.
    pub(crate) fn of(condition: Option<&Expression>, fields: &Fields) -> Result<Self> {
        let mut conditions = Self::default();
        let Some(condition) = condition else { return Ok(conditions) };
        let parts = match condition {
            Expression::Binary(first, others) if others.iter().all(|(operator, _)| *operator == Operator::And) => {
                std::iter::once(&**first).chain(others.iter().map(|(_, other)| other)).collect()
            }
            _ => vec![condition],
        };
        for part in parts {
            match predicate(part, fields)? {
                Some(predicate) => conditions.pushed.push(predicate),
                None => conditions.rest.push(part.clone()),
            }
        }
        Ok(conditions)
    }
}

/// Returns the condition as the shards test it, or `None` if they cannot.
fn predicate(expression: &Expression, fields: &Fields) -> Result<Option<Predicate>> {
    let Expression::Binary(first, others) = expression else {
        return match expression {
            Expression::Literal(Scalar::Bool(true)) => Ok(Some(Predicate::All(Vec::new()))),
            Expression::Literal(Scalar::Bool(false)) => Ok(Some(Predicate::Any(Vec::new()))),
            _ => Err(Fault::new("invalid condition expression: compare it with a value, as in a = 1")),
        };
    };
    let is_all = |wanted| others.iter().all(|(operator, _)| *operator == wanted);
    if is_all(Operator::And) || is_all(Operator::Or) {
        let parts = std::iter::once(&**first).chain(others.iter().map(|(_, other)| other));
        let parts: Option<Vec<_>> =
            parts.map(|part| predicate(part, fields)).collect::<Result<Vec<_>>>()?.into_iter().collect();
        return Ok(parts.map(|parts| if is_all(Operator::And) { Predicate::All(parts) } else { any_of(parts) }));
    }
    let [(operator, other)] = &others[..] else {
        return Err(Fault::new("invalid condition expression: join comparisons by AND or OR"));
    };
    if operator.is_arithmetic() {
        return Err(Fault::new("invalid condition expression: compare it with a value, as in a + b > 1"));
    }
    match (&**first, other) {
        (Expression::Column(name, only), literal) => compared(name, *only, *operator, literal, fields),
        (literal, Expression::Column(name, only)) => compared(name, *only, turned(*operator), literal, fields),
        _ => Ok(None),
    }
}

/// Joins conditions of which one must hold. Equal texts of one tag become a list, which the index answers.
fn any_of(parts: Vec<Predicate>) -> Predicate {
    let texts = parts.iter().map(|part| match part {
        Predicate::Tag(matcher) if matcher.op() == MatchOp::Eq => Some((matcher.tag(), matcher.value())),
        _ => None,
    });
    if let Some(texts) = texts.collect::<Option<Vec<_>>>()
        && texts.iter().all(|(tag, _)| *tag == texts[0].0)
        && let Some(matcher) = Matcher::one_of(texts[0].0, texts.iter().map(|(_, text)| *text))
    {
        return Predicate::Tag(matcher);
    }
    Predicate::Any(parts)
}

fn turned(operator: Operator) -> Operator {
    match operator {
        Operator::Lt => Operator::Gt,
        Operator::Le => Operator::Ge,
        Operator::Gt => Operator::Lt,
        Operator::Ge => Operator::Le,
        other => other,
    }
}

fn compared(
    name: &str,
    only: Option<ColumnKind>,
    operator: Operator,
    literal: &Expression,
    fields: &Fields,
) -> Result<Option<Predicate>> {
    let field_type = fields.get(name).copied().filter(|_| only != Some(ColumnKind::Tags));
    if let (Some(ColumnKind::Type(kind)), Some(field_type)) = (only, field_type)
        && kind != field_type.into()
    {
        return Ok(None);
    }
    let failed = |error: meridian_query::PlanError| Fault { code: error.code(), ..Fault::new(error.to_string()) };
    let never = Ok(Some(Predicate::Any(Vec::new())));
    match (literal, operator) {
        (Expression::Pattern(pattern), Operator::Matches | Operator::MatchesNot) => {
            let matcher = pattern.matcher(name, operator == Operator::Matches).map_err(failed)?;
            match field_type {
                Some(FieldType::Str) => Ok(Some(Predicate::Text(matcher))),
                Some(_) => never,
                None => Ok(Some(Predicate::Tag(matcher))),
            }
        }
        (Expression::Literal(literal), _) => {
            let (Some(op), Some(value)) = (compare_op(operator), stored(literal)) else { return never };
            let Some(field_type) = field_type else {
                let (Stored::Str(text), CompareOp::Eq | CompareOp::NotEq) = (value, op) else { return never };
                let op = if op == CompareOp::Eq { MatchOp::Eq } else { MatchOp::NotEq };
                return Ok(Some(Predicate::Tag(Matcher::new(name, op, text).map_err(failed)?)));
            };
            let condition = Condition { field: name.to_owned(), op, value };
            if condition.suits(field_type) { Ok(Some(Predicate::Field(condition, field_type))) } else { never }
        }
        _ => Ok(None),
    }
}

fn compare_op(operator: Operator) -> Option<CompareOp> {
    Some(match operator {
        Operator::Eq => CompareOp::Eq,
        Operator::NotEq => CompareOp::NotEq,
        Operator::Lt => CompareOp::Lt,
        Operator::Le => CompareOp::Le,
        Operator::Gt => CompareOp::Gt,
        Operator::Ge => CompareOp::Ge,
        _ => return None,
    })
}

fn stored(literal: &Scalar) -> Option<Stored> {
    Some(match literal {
        Scalar::Bool(value) => Stored::Bool(*value),
        Scalar::Int(value) => Stored::I64(*value),
        Scalar::UInt(value) => Stored::U64(*value),
        Scalar::Float(value) => Stored::F64(*value),
        Scalar::Text(value) => Stored::Str(value.to_string()),
        Scalar::Null | Scalar::Time(_) | Scalar::Span(_) => return None,
    })
}

/// Returns the columns that an expression names.
pub(crate) fn columns<'e>(expression: &'e Expression, found: &mut Vec<(&'e Arc<str>, Option<ColumnKind>)>) {
    match expression {
        Expression::Column(name, only) => found.push((name, *only)),
        Expression::Binary(first, others) => {
            columns(first, found);
            others.iter().for_each(|(_, other)| columns(other, found));
        }
        Expression::Call(_, _, arguments) => arguments.iter().for_each(|argument| columns(argument, found)),
        Expression::Literal(_) | Expression::Pattern(_) | Expression::All(_) => {}
    }
}

/// Refuses the functions in a condition that cannot be computed from one row.
pub(crate) fn check_calls(expression: &Expression) -> Result<()> {
    match expression {
        Expression::Binary(first, others) => {
            check_calls(first)?;
            others.iter().try_for_each(|(_, other)| check_calls(other))
        }
        Expression::Call(at, name, arguments) => {
            match (math::function(name), math::function_of_two(name), arguments.len()) {
                (Some(_), _, 1) | (_, Some(_), 2) => arguments.iter().try_for_each(check_calls),
                _ => Err(Fault::at(*at, format!("invalid function call in condition: {name}(): use a subquery"))),
            }
        }
        _ => Ok(()),
    }
}

/// Returns a condition with its comparisons of `_name` decided for one measurement.
pub(crate) fn for_measurement(condition: &Expression, measurement: &str) -> Expression {
    let Expression::Binary(first, others) = condition else { return condition.clone() };
    if matches!(&**first, Expression::Column(name, None) if &**name == MEASUREMENT_NAME) {
        return Expression::Literal(Scalar::Bool(holds(condition, &|_| Scalar::text(measurement))));
    }
    let others = others.iter().map(|(operator, other)| (*operator, for_measurement(other, measurement)));
    Expression::Binary(Box::new(for_measurement(first, measurement)), others.collect())
}

/// True if a row fulfils a condition. `value` returns the value of a column.
pub(crate) fn holds(expression: &Expression, value: &dyn Fn(&str) -> Scalar) -> bool {
    let Expression::Binary(first, others) = expression else {
        return computed(expression, value) == Scalar::Bool(true);
    };
    match &others[..] {
        [(Operator::And, _), ..] => holds(first, value) && others.iter().all(|(_, other)| holds(other, value)),
        [(Operator::Or, _), ..] => holds(first, value) || others.iter().any(|(_, other)| holds(other, value)),
        [(Operator::Matches | Operator::MatchesNot, Expression::Pattern(pattern))] => match computed(first, value) {
            Scalar::Text(text) => pattern.is_match(&text) == matches!(others[0].0, Operator::Matches),
            _ => false,
        },
        [(operator, other)] => math::holds(*operator, &computed(first, value), &computed(other, value)),
        _ => false,
    }
}

fn computed(expression: &Expression, value: &dyn Fn(&str) -> Scalar) -> Scalar {
    match expression {
        Expression::Literal(literal) => literal.clone(),
        Expression::Column(name, _) => value(name),
        Expression::Binary(first, others) => others.iter().fold(computed(first, value), |left, (operator, other)| {
            math::apply(*operator, &left, &computed(other, value))
        }),
        Expression::Call(_, name, arguments) => {
            match (math::function(name), math::function_of_two(name), &arguments[..]) {
                (Some(function), _, [one]) => math::of_one(name, function, &computed(one, value)),
                (_, Some(operator), [left, right]) => {
                    math::apply(operator, &computed(left, value), &computed(right, value))
                }
                _ => Scalar::Null,
            }
        }
        _ => Scalar::Null,
    }
}
