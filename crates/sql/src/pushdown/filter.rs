//! Translates the conditions of SQL into those of the shards, which know no NULL. A translation holds for exactly the
//! rows for which the condition is true, so `NOT` moves to the leaves.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{BinaryExpr, Expr, Filter, Like, LogicalPlan, Operator};
use meridian_query::{CompareOp, Condition, MatchOp, Matcher, Predicate};
use meridian_types::{FieldType, Value};

use super::{table_below, with_provider};
use crate::table::{ShardTable, StoredTable, TableColumn};

/// A longer `NOT IN` becomes one pattern.
const EXCLUDED_MAX: usize = 32;
const NEVER: Predicate = Predicate::Any(Vec::new());

/// Returns `None` unless the filter is directly above a table.
pub(super) fn push(node: &Filter, notes: &mut Vec<String>) -> Result<Option<LogicalPlan>> {
    let (LogicalPlan::TableScan(_), Some((table, _))) = (&*node.input, table_below(&node.input, Vec::new())) else {
        return Ok(None);
    };
    let (table, rest) = narrow(table.clone(), &node.predicate);
    let Some(scan) = with_provider(&node.input, table)? else { return Ok(None) };
    let Some(rest) = conjunction(rest.into_iter().cloned()) else { return Ok(Some(scan)) };
    notes.push(format!("the condition {rest}, and so all aggregates and limits above it"));
    Ok(Some(LogicalPlan::Filter(Filter::try_new(rest, Arc::new(scan))?)))
}

/// Adds to a table the parts of a condition that the shards can test. Returns the others.
pub(crate) fn narrow(mut table: ShardTable, condition: &Expr) -> (ShardTable, Vec<&Expr>) {
    let mut rest = Vec::new();
    for part in split_conjunction(condition) {
        let times = time_bounds(part).filter(|(time, _)| table.stored.column_of(time) == Some(TableColumn::Time));
        if let Some((_, (start, end))) = times {
            table.filter.times = (table.filter.times.0.max(start), table.filter.times.1.min(end));
            continue;
        }
        let before = table.filter.predicates.len();
        let added =
            translate(&table.stored, part, false).map(|predicate| flatten(predicate, &mut table.filter.predicates));
        let field = table.stored.entry.fields.iter().take(1).cloned();
        // A plan has limits on the size of its conditions.
        if added.is_none() || table.plan().is_some_and(|plan| plan.fields(field).build().is_err()) {
            table.filter.predicates.truncate(before);
            rest.push(part);
        }
    }
    (table, rest)
}

/// Returns the column that a comparison limits to a half-open range of time, and that range.
pub(crate) fn time_bounds(condition: &Expr) -> Option<(&Expr, (i64, i64))> {
    let (time, operator, ScalarValue::TimestampNanosecond(Some(nanos), _)) = comparison(condition)? else {
        return None;
    };
    let time = match time {
        // Only the zone changes, in which the same instant is shown.
        Expr::Cast(cast) if matches!(cast.field.data_type(), DataType::Timestamp(TimeUnit::Nanosecond, Some(_))) => {
            &cast.expr
        }
        other => other,
    };
    let next = nanos.saturating_add(1);
    let bounds = match operator {
        Operator::Eq => (*nanos, next),
        Operator::Lt => (i64::MIN, *nanos),
        Operator::LtEq => (i64::MIN, next),
        Operator::Gt => (next, i64::MAX),
        Operator::GtEq => (*nanos, i64::MAX),
        _ => return None,
    };
    Some((time, bounds))
}

/// Returns the parts of an operation with a constant, as if that stood on the right.
pub(super) fn comparison(condition: &Expr) -> Option<(&Expr, Operator, &ScalarValue)> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return None };
    match (&**left, &**right) {
        (other, Expr::Literal(value, _)) => Some((other, *op, value)),
        (Expr::Literal(value, _), other) => Some((other, op.swap()?, value)),
        _ => None,
    }
}

fn flatten(predicate: Predicate, into: &mut Vec<Predicate>) {
    match predicate {
        Predicate::All(list) => list.into_iter().for_each(|one| flatten(one, into)),
        other if into.contains(&other) => {}
        other => into.push(other),
    }
}

/// Returns the predicate for the rows in which a condition is true, or with `is_negated` false.
fn translate(table: &StoredTable, condition: &Expr, is_negated: bool) -> Option<Predicate> {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::And | Operator::Or), right }) => {
            let both = [translate(table, left, is_negated)?, translate(table, right, is_negated)?];
            Some(if (*op == Operator::And) == is_negated { any(both) } else { Predicate::All(both.into()) })
        }
        Expr::Not(inner) => translate(table, inner, !is_negated),
        Expr::IsNotNull(inner) => presence(table.column_of(inner)?, !is_negated),
        Expr::IsNull(inner) => presence(table.column_of(inner)?, is_negated),
        Expr::Column(_) => compare(table.column_of(condition)?, CompareOp::Eq, Value::Bool(!is_negated)),
        Expr::InList(list) => {
            let values = list.list.iter().map(|item| value_of(item.as_literal()?)).collect::<Option<Vec<_>>>()?;
            among(column_of(table, &list.expr)?, values, list.negated != is_negated)
        }
        Expr::Like(Like { negated, expr, pattern, escape_char: None | Some('\\'), case_insensitive }) => {
            let pattern = like_pattern(pattern.as_literal()?.try_as_str()??, *case_insensitive);
            matches(table.column_of(expr)?, &pattern, *negated != is_negated)
        }
        _ => {
            let (operand, operator, value) = comparison(condition)?;
            let (column, operator) =
                (column_of(table, operand)?, if is_negated { negate(operator)? } else { operator });
            let search = |flags: &str, is_negated| {
                matches(column, &format!("(?s:.*)(?{flags}:{})(?s:.*)", value.try_as_str()??), is_negated)
            };
            let operator = match operator {
                Operator::Eq => CompareOp::Eq,
                Operator::NotEq => CompareOp::NotEq,
                Operator::Lt => CompareOp::Lt,
                Operator::LtEq => CompareOp::Le,
                Operator::Gt => CompareOp::Gt,
                Operator::GtEq => CompareOp::Ge,
                Operator::RegexMatch | Operator::RegexNotMatch => {
                    return search("", operator == Operator::RegexNotMatch);
                }
                Operator::RegexIMatch | Operator::RegexNotIMatch => {
                    return search("i", operator == Operator::RegexNotIMatch);
                }
                _ => return None,
            };
            compare(column, operator, value_of(value)?)
        }
    }
}

fn negate(operator: Operator) -> Option<Operator> {
    match operator {
        Operator::RegexMatch => Some(Operator::RegexNotMatch),
        Operator::RegexNotMatch => Some(Operator::RegexMatch),
        other => other.negate(),
    }
}

/// Also takes integers that are compared as floats. The shards compare numbers of any type.
fn column_of<'a>(table: &'a StoredTable, operand: &Expr) -> Option<TableColumn<'a>> {
    match operand {
        Expr::Cast(cast) if *cast.field.data_type() == DataType::Float64 => table
            .column_of(&cast.expr)
            .filter(|column| matches!(column, TableColumn::Field(_, kind) if kind.is_whole())),
        other => table.column_of(other),
    }
}

fn value_of(literal: &ScalarValue) -> Option<Value> {
    match literal {
        ScalarValue::Float64(value) => value.filter(|value| !value.is_nan()).map(Value::F64),
        ScalarValue::Int64(value) => value.map(Value::I64),
        ScalarValue::UInt64(value) => value.map(Value::U64),
        ScalarValue::Boolean(value) => value.map(Value::Bool),
        other => other.try_as_str()?.map(|text| Value::Str(text.to_owned())),
    }
}

fn tag(name: &str, operator: MatchOp, value: &str) -> Option<Predicate> {
    Matcher::new(name, operator, value).ok().map(Predicate::Tag)
}

fn field(name: &str, kind: FieldType, op: CompareOp, value: Value) -> Predicate {
    Predicate::Field(Condition { field: name.to_owned(), op, value }, kind)
}

/// Returns the predicate that a column has a value, or that it has none.
fn presence(column: TableColumn<'_>, is_present: bool) -> Option<Predicate> {
    let present = match column {
        TableColumn::Time => return None,
        TableColumn::Tag(name) => return tag(name, if is_present { MatchOp::NotEq } else { MatchOp::Eq }, ""),
        TableColumn::Field(name, kind @ FieldType::Str) => field(name, kind, CompareOp::Ge, Value::Str(String::new())),
        TableColumn::Field(name, kind @ FieldType::Bool) => {
            Predicate::Any([true, false].map(|value| field(name, kind, CompareOp::Eq, Value::Bool(value))).into())
        }
        // Every number differs from NaN, and so does NaN.
        TableColumn::Field(name, kind) => field(name, kind, CompareOp::NotEq, Value::F64(f64::NAN)),
    };
    Some(if is_present { present } else { Predicate::Not(Box::new(present)) })
}

fn compare(column: TableColumn<'_>, operator: CompareOp, value: Value) -> Option<Predicate> {
    match (column, operator, value) {
        // The shards see a missing tag as an empty one.
        (TableColumn::Tag(_), CompareOp::Eq, Value::Str(text)) if text.is_empty() => Some(NEVER),
        (TableColumn::Tag(name), CompareOp::Eq, Value::Str(text)) => tag(name, MatchOp::Eq, &text),
        (TableColumn::Tag(name), CompareOp::NotEq, Value::Str(text)) => {
            Some(Predicate::All(vec![tag(name, MatchOp::NotEq, &text)?, presence(column, true)?]))
        }
        // In SQL, NaN is greater than every number. In the shards, it is neither greater nor less.
        (TableColumn::Field(name, kind @ FieldType::F64), CompareOp::Gt | CompareOp::Ge, value) => {
            let below = field(name, kind, if operator == CompareOp::Gt { CompareOp::Le } else { CompareOp::Lt }, value);
            Some(Predicate::All(vec![presence(column, true)?, Predicate::Not(Box::new(below))]))
        }
        (TableColumn::Field(name, kind), _, value) => Some(field(name, kind, operator, value)),
        _ => None,
    }
}

fn among(column: TableColumn<'_>, values: Vec<Value>, is_negated: bool) -> Option<Predicate> {
    let operator = if is_negated && values.len() <= EXCLUDED_MAX { CompareOp::NotEq } else { CompareOp::Eq };
    let each = values.into_iter().map(|value| compare(column, operator, value)).collect::<Option<Vec<_>>>()?;
    Some(match (is_negated, operator) {
        (false, _) => any(each),
        (true, CompareOp::NotEq) => Predicate::All(each),
        (true, _) => Predicate::All(vec![presence(column, true)?, Predicate::Not(Box::new(any(each)))]),
    })
}

/// Joins alternatives. Values of one tag become one matcher, for which the shards have an index.
fn any(alternatives: impl IntoIterator<Item = Predicate>) -> Predicate {
    let flat = |one| if let Predicate::Any(list) = one { list } else { vec![one] };
    let list: Vec<Predicate> = alternatives.into_iter().flat_map(flat).collect();
    let Some(Predicate::Tag(first)) = list.first() else { return Predicate::Any(list) };
    let values = list.iter().map(|one| match one {
        Predicate::Tag(matcher) if matcher.tag() == first.tag() => listed_values(matcher),
        _ => None,
    });
    let values = values.collect::<Option<Vec<_>>>();
    let joined = values.and_then(|values| Matcher::one_of(first.tag(), values.into_iter().flatten()));
    joined.map_or(Predicate::Any(list), Predicate::Tag)
}

/// Returns the values of a matcher that holds for just these.
pub(crate) fn listed_values(matcher: &Matcher) -> Option<Vec<&str>> {
    match matcher.op() {
        MatchOp::Eq => Some(vec![matcher.value()]),
        MatchOp::Re => matcher.texts().map(|texts| texts.iter().map(String::as_str).collect()),
        MatchOp::NotEq | MatchOp::NotRe => None,
    }
}

fn matches(column: TableColumn<'_>, pattern: &str, is_negated: bool) -> Option<Predicate> {
    let operator = if is_negated { MatchOp::NotRe } else { MatchOp::Re };
    match column {
        TableColumn::Tag(name) => Some(Predicate::All(vec![tag(name, operator, pattern)?, presence(column, true)?])),
        TableColumn::Field(name, FieldType::Str) => Matcher::new(name, operator, pattern).ok().map(Predicate::Text),
        _ => None,
    }
}

fn like_pattern(like: &str, ignores_case: bool) -> String {
    let (mut pattern, mut characters) = (String::from(if ignores_case { "(?si)" } else { "(?s)" }), like.chars());
    while let Some(character) = characters.next() {
        match character {
            '%' => pattern.push_str(".*"),
            '_' => pattern.push('.'),
            _ => {
                let literal = if character == '\\' { characters.next().unwrap_or('\\') } else { character };
                pattern.extend(r"\.+*?()|[]{}^$".contains(literal).then_some('\\').into_iter().chain([literal]));
            }
        }
    }
    pattern
}
