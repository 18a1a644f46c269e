//! One Flux expression over the row `r`, for programs that check rows or compute fields outside of a query. It is
//! parsed once, and evaluated for each row.

use std::sync::Arc;

use jiff::tz::TimeZone;
use meridian_language::{Fault, Name, QueryHandle, Result, Scalar};
use meridian_types::{Failure, FieldType, Timestamp, ValueRef};

use crate::evaluate::Machine;
use crate::parse::parse;
use crate::syntax::{Expression, Form, Statement, Step};
use crate::value::{Scope, Value};
use crate::{check, library, operators};

/// Packages that need no import here.
const PACKAGES: [&str; 8] = ["array", "date", "dict", "math", "regexp", "strings", "timezone", "types"];
const ROW: &str = "r";
const TIME: &str = "_time";

/// An expression such as `r.value >= 0.0`. `r._time` is the time of the row, and a column that it lacks is null.
#[derive(Debug)]
pub struct RowExpression {
    text: String,
    expression: Expression,
    /// Columns that the expression reads.
    columns: Vec<Name>,
    packages: Scope,
    row_name: Name,
    handle: QueryHandle,
}

impl RowExpression {
    /// Parses an expression, and checks the names of its functions.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        Self::compile(text).map_err(|fault| placed(fault, text))
    }

    fn compile(text: &str) -> Result<Self> {
        let Ok([Statement::Value(expression)]) = <[_; 1]>::try_from(parse(text)?.statements) else {
            return Err(Fault::new("write one expression, such as r.value >= 0.0"));
        };
        let mut columns = Vec::new();
        collect_columns(&expression, &mut columns)?;
        let null = Expression { at: 0, form: Form::Literal(Scalar::Null) };
        let imports = PACKAGES.map(|name| Statement::Import { at: 0, path: name.into(), name: name.into() });
        let row = Statement::Assign { name: ROW.into(), value: null, is_option: false };
        let program = [&imports[..], &[row, Statement::Value(expression.clone())]].concat();
        check::statements(&program, &mut check::KnownNames::default())?;
        let packages = PACKAGES.into_iter().filter_map(library::package);
        let packages = packages.fold(Scope::default(), |scope, name| scope.with(&name.into(), Value::Package(name)));
        Ok(Self {
            text: text.into(),
            expression,
            columns,
            packages,
            row_name: ROW.into(),
            handle: QueryHandle::default(),
        })
    }

    /// Returns the columns that the expression reads, but for `_time`.
    pub fn columns(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().map(|name| &**name).filter(|name| *name != TIME)
    }

    /// True if the expression reads `_time`.
    pub fn reads_time(&self) -> bool {
        self.columns.iter().any(|name| **name == *TIME)
    }

    /// Returns the type of the result, as far as operators and the types of the columns tell it. Fails for an operator
    /// that cannot take its operands, and for a result that no field can hold.
    pub fn result_type(&self, type_of: &dyn Fn(&str) -> Option<FieldType>) -> Result<Option<FieldType>, Failure> {
        let result = example(&self.expression, type_of).and_then(field_value);
        Ok(result.map_err(|fault| placed(fault, &self.text))?.map(|value| value.field_type()))
    }

    /// Evaluates the expression for a row at `time`. Returns `None` for null.
    pub fn evaluate<'a>(
        &self,
        now: Timestamp,
        time: Timestamp,
        column: impl Fn(&str) -> Option<ValueRef<'a>>,
    ) -> Result<Option<meridian_types::Value>, Failure> {
        let row = Value::record(self.columns.iter().map(|name| {
            let value = if **name == *TIME { Scalar::Time(time.nanos()) } else { scalar(column(name)) };
            (Arc::clone(name), Value::Scalar(value))
        }));
        let mut machine = Machine::without_tables(now.nanos(), TimeZone::UTC, self.handle.clone());
        let result = machine.value(&self.expression, &self.packages.with(&self.row_name, row));
        result.and_then(field_value).map_err(|fault| placed(fault, &self.text))
    }
}

/// Names the place by its character, because the lines that matter are those of the file around the expression.
fn placed(fault: Fault, text: &str) -> Failure {
    let Some(at) = fault.place() else { return Failure::new(fault.code, fault.message) };
    let character = text[..text.floor_char_boundary(at)].chars().count() + 1;
    Failure::new(fault.code, format!("character {character}: {}", fault.message))
}

fn scalar(value: Option<ValueRef<'_>>) -> Scalar {
    match value {
        None => Scalar::Null,
        Some(ValueRef::F64(value)) => Scalar::Float(value),
        Some(ValueRef::I64(value)) => Scalar::Int(value),
        Some(ValueRef::U64(value)) => Scalar::UInt(value),
        Some(ValueRef::Bool(value)) => Scalar::Bool(value),
        Some(ValueRef::Str(text)) => Scalar::text(text),
    }
}

fn field_value(value: Value) -> Result<Option<meridian_types::Value>> {
    use meridian_types::Value as Field;
    Ok(Some(match value {
        Value::Scalar(Scalar::Null) => return Ok(None),
        Value::Scalar(Scalar::Float(value)) => Field::F64(value),
        Value::Scalar(Scalar::Int(value)) => Field::I64(value),
        Value::Scalar(Scalar::UInt(value)) => Field::U64(value),
        Value::Scalar(Scalar::Bool(value)) => Field::Bool(value),
        Value::Scalar(Scalar::Text(text)) => Field::Str(String::from(&*text)),
        other => {
            return Err(Fault::new(format!("the result is a {}: give a number, bool or string", other.type_name())));
        }
    }))
}

/// Adds the names behind `r.` to `columns`. Refuses other uses of `r`, for which the whole row would be needed.
fn collect_columns(expression: &Expression, columns: &mut Vec<Name>) -> Result<()> {
    let mut parts = expression.parts();
    match &expression.form {
        Form::Name(name) if **name == *ROW => {
            return Err(Fault::at(expression.at, "name a column of the row, as in r.value or r[\"a b\"]"));
        }
        Form::Function(function) if function.parameters.iter().any(|parameter| *parameter.name == *ROW) => {
            return Err(Fault::at(expression.at, "r is the row: give the parameter another name"));
        }
        Form::Chain(first, steps) if matches!(&first.form, Form::Name(name) if **name == *ROW) => {
            if let Some(Step::Member(column)) = steps.first() {
                parts.remove(0);
                if !columns.contains(column) {
                    columns.push(Arc::clone(column));
                }
            }
        }
        _ => {}
    }
    parts.into_iter().try_for_each(|part| collect_columns(part, columns))
}

/// Returns a value of the expression's type, or null if a call or a column leaves that open. Every number is 1, so an
/// operator fails only because of types.
fn example(expression: &Expression, type_of: &dyn Fn(&str) -> Option<FieldType>) -> Result<Value> {
    let inner = expression.parts().into_iter().map(|part| example(part, type_of)).collect::<Result<Vec<_>>>()?;
    let value = match (&expression.form, expression.as_member()) {
        (_, Some((ROW, column))) if **column == *TIME => Value::Scalar(Scalar::Time(0)),
        (_, Some((ROW, column))) => Value::Scalar(scalar(type_of(column).map(example_of_type))),
        (Form::Literal(value), _) => Value::Scalar(value.clone()),
        (Form::Date(_), _) => Value::Scalar(Scalar::Time(0)),
        (Form::Pattern(pattern), _) => Value::Pattern(Arc::clone(pattern)),
        (Form::Text(_), _) => Value::text(""),
        (Form::Not(_) | Form::Exists(_), _) => Value::Scalar(Scalar::Bool(true)),
        (Form::Negative(_), _) => inner[0].clone(),
        (Form::Binary(_, others), _) => {
            others.iter().zip(&inner[1..]).try_fold(inner[0].clone(), |left, (other, right)| {
                operators::apply(other.0, &left, right).map(with_number_one).map_err(|fault| fault.or_at(other.1.at))
            })?
        }
        (Form::If(..), _) => example_of_branches(&inner).map_err(|fault| fault.or_at(expression.at))?,
        _ => Value::NULL,
    };
    Ok(with_number_one(value))
}

/// Takes examples of the conditions and values of an `if` in turn, and that of its `else`.
fn example_of_branches(examples: &[Value]) -> Result<Value> {
    let mut result = Value::NULL;
    for branch in examples.chunks(2) {
        if let [condition, _] = branch
            && !matches!(condition, Value::Scalar(Scalar::Bool(_) | Scalar::Null))
        {
            return Err(Fault::new(format!("a condition is a bool, and this is a {}", condition.type_name())));
        }
        let Some(value) = branch.last().filter(|value| !value.is_null()) else { continue };
        let (first, other) = (result.type_name(), value.type_name());
        if !result.is_null() && first != other {
            return Err(Fault::new(format!(
                "one branch gives a {first} and another a {other}: give all the same type"
            )));
        }
        result = value.clone();
    }
    Ok(result)
}

fn example_of_type(field_type: FieldType) -> ValueRef<'static> {
    match field_type {
        FieldType::F64 => ValueRef::F64(1.0),
        FieldType::I64 => ValueRef::I64(1),
        FieldType::U64 => ValueRef::U64(1),
        FieldType::Bool => ValueRef::Bool(true),
        FieldType::Str => ValueRef::Str(""),
    }
}

fn with_number_one(value: Value) -> Value {
    match value {
        Value::Scalar(Scalar::Int(_)) => Value::Scalar(Scalar::Int(1)),
        Value::Scalar(Scalar::UInt(_)) => Value::Scalar(Scalar::UInt(1)),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn column(name: &str) -> Option<ValueRef<'static>> {
        match name {
            "value" => Some(ValueRef::F64(-2.5)),
            "quality" => Some(ValueRef::I64(96)),
            "the city" => Some(ValueRef::Str("oslo")),
            _ => None,
        }
    }

    fn outcome(text: &str) -> String {
        let [now, time] = [7, 3_600_000_000_000].map(|nanos| Timestamp::new(nanos).expect("in range"));
        let result = RowExpression::parse(text).and_then(|expression| {
            let expected = expression.result_type(&|name| column(name).map(ValueRef::field_type))?;
            let value = expression
                .evaluate(now, time, column)
                .map_err(|failure| Failure::new(failure.code, format!("for the row: {failure}")))?;
            assert!(expected.is_none() || expected == value.as_ref().map(|value| value.field_type()), "{text}");
            Ok(value)
        });
        result.map_or_else(|failure| failure.message, |value| format!("{value:?}"))
    }

    #[test]
    fn expressions_see_the_row_and_the_packages() {
        for (text, expected) in [
            ("r.value >= -50.0 and r.value <= 100", "Some(Bool(true))"),
            ("if r.quality >= 95 then \"excellent\" else \"good\"", "Some(Str(\"excellent\"))"),
            ("math.abs(x: r.value) * 2.0", "Some(F64(5.0))"),
            ("strings.toUpper(v: r[\"the city\"]) + \"${r.quality}\"", "Some(Str(\"OSLO96\"))"),
            ("r[\"the city\"] =~ /^os/", "Some(Bool(true))"),
            ("date.hour(t: r._time) + int(v: now())", "Some(I64(8))"),
            ("100 / (r.quality - 1)", "Some(I64(1))"),
            ("r.absent > 1.0", "None"),
            ("not exists r.absent or r.absent > 1.0", "Some(Bool(true))"),
        ] {
            assert_eq!(outcome(text), expected, "{text}");
        }
    }

    #[test]
    fn mistakes_are_found_before_there_is_a_row() {
        for (text, start) in [
            ("r.value >=", "character 11: expected"),
            ("x = 1", "write one expression"),
            ("value > 1", "character 1: \"value\" is not defined"),
            ("math.absolute(x: 1.0)", "character 1: math.absolute() is not supported"),
            ("r.value * 2", "character 11: float * int is not possible"),
            ("if r.quality then 1 else 2", "character 1: a condition is a bool"),
            ("if r.value > 0.0 then 1 else 0.5", "character 1: one branch gives a int and another a float"),
            ("r._time", "the result is a time"),
            ("exists r", "character 8: name a column"),
            ("1 / (r.quality - 96)", "for the row: character"),
        ] {
            assert!(outcome(text).starts_with(start), "{text}: {}", outcome(text));
        }
    }
}
