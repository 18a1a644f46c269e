//! Gives constants their types, and makes casts. A string has no type until its place gives it one.

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable, cast, lit};

use super::{ONE_BYTE, Scope};
use crate::calendar::Calendar;
use crate::error::invalid;
use crate::numeric::Numeric;
use crate::output::cell::{Cell, plain_array};
use crate::routines::casts::{self, can_convert, no_cast, type_name};
use crate::routines::kernel::{Datum, Kernel, KernelCall};
use crate::routines::modifiers;
use crate::value_type::{NUMERIC, ValueType};

/// Begins the name of each cast that is not DataFusion's.
pub(crate) const CAST: &str = "cast_to_";

/// Makes a constant. DataFusion reads each number as a `bigint`, so one that really is gets a cast that does nothing.
pub(crate) fn constant(value: ScalarValue) -> Expr {
    match value {
        ScalarValue::Int64(Some(_)) => cast(lit(value), DataType::Int64),
        other => lit(other),
    }
}

pub(crate) fn constant_of(expression: &Expr) -> Option<&ScalarValue> {
    match expression {
        Expr::Alias(alias) => constant_of(&alias.expr),
        Expr::Cast(cast) => cast.expr.as_literal().filter(|value| value.data_type() == *cast.field.data_type()),
        other => other.as_literal(),
    }
}

/// Returns a literal, with any signs before it applied, as in `-(0.5)`.
fn signed_literal(expression: &Expr) -> Option<ScalarValue> {
    match expression {
        Expr::Negative(inner) => signed_literal(inner)?.arithmetic_negate().ok(),
        _ => expression.as_literal().cloned(),
    }
}

pub(crate) fn numeric_constant(value: &Numeric) -> Expr {
    lit(ScalarValue::LargeBinary(Some(value.encode())))
}

pub(crate) fn numeric_of(value: &ScalarValue) -> Option<Numeric> {
    match value {
        ScalarValue::LargeBinary(bytes) => bytes.as_deref().map(Numeric::decode),
        other if other.data_type().is_integer() => Numeric::read(&other.to_string()).ok(),
        _ => None,
    }
}

impl Scope<'_> {
    pub(crate) fn type_of(self, expression: &Expr) -> Result<ValueType> {
        match expression {
            Expr::Literal(ScalarValue::Utf8(_), _) | Expr::Placeholder(_) => Ok(ValueType::Unknown),
            other => Ok(ValueType::of(&other.get_type(self.schema)?)),
        }
    }

    pub(crate) fn types_of(self, expressions: &[Expr]) -> Result<Vec<ValueType>> {
        expressions.iter().map(|one| self.type_of(one)).collect()
    }

    /// Gives a number of the text its type: `integer` if it fits, and `numeric` if it has decimals.
    pub(super) fn adopt(self, expression: Expr) -> Result<Expr> {
        Ok(match signed_literal(&expression).filter(|_| self.resolver.is_postgres) {
            Some(ScalarValue::Int64(Some(whole))) if let Ok(small) = i32::try_from(whole) => lit(small),
            Some(ScalarValue::UInt64(Some(whole))) => numeric_constant(&Numeric::scaled((whole.into(), 0))),
            Some(ScalarValue::Decimal128(Some(digits), _, scale)) => {
                numeric_constant(&Numeric::read(&format!("{digits}e{}", -i32::from(scale)))?)
            }
            _ => expression,
        })
    }

    pub(crate) fn adopt_all(self, expressions: Vec<Expr>) -> Result<Vec<Expr>> {
        expressions.into_iter().map(|one| self.adopt(one)).collect()
    }

    /// Gives the branches of `CASE` and the like their common type, if they have one.
    pub(super) fn unify(self, values: Vec<Expr>) -> Result<Vec<Expr>> {
        let values = self.adopt_all(values)?;
        if let Some(array) = values.iter().find(|one| self.resolver.is_postgres && self.is_list(one)) {
            let to = array.get_type(self.schema)?;
            let typed =
                |one: Expr| if self.type_of(&one)? == ValueType::Unknown { self.cast(one, &to) } else { Ok(one) };
            return values.into_iter().map(typed).collect();
        }
        match ValueType::common(&self.types_of(&values)?).filter(|_| self.resolver.is_postgres) {
            Some(common) => values.into_iter().map(|value| self.coerce(value, common)).collect(),
            None => Ok(values),
        }
    }

    pub(super) fn condition(self, value: Expr) -> Result<Expr> {
        if self.type_of(&value)? == ValueType::Unknown { self.coerce(value, ValueType::Bool) } else { Ok(value) }
    }

    /// An instant keeps its zone.
    pub(crate) fn coerce(self, value: Expr, to: ValueType) -> Result<Expr> {
        match value.get_type(self.schema)? {
            DataType::Timestamp(_, Some(zone)) if to == ValueType::Instant => self.cast(value, &to.to_arrow(&zone)),
            _ => self.cast(value, &to.to_arrow(&self.resolver.calendar.zone_name)),
        }
    }

    /// Resolves a cast of the statement.
    pub(super) fn written_cast(self, value: Expr, to: &DataType) -> Result<Expr> {
        let (value, own) = (self.adopt(value)?, ValueType::of(to));
        let from = self.type_of(&value)?;
        let is_ours = matches!(own, ValueType::Interval | ValueType::Json) && !from.is_number()
            || (from, own) == (ValueType::Instant, ValueType::Timestamp)
            || to.is_floating() && self.resolver.checks_floats()
            || matches!(value, Expr::Placeholder(_));
        if self.resolver.is_postgres || is_ours { self.cast(value, to) } else { Ok(cast(value, to.clone())) }
    }

    /// Fits the first argument to a type with the modifiers that follow it.
    pub(super) fn narrowed(self, name: &str, kernel: Kernel, mut args: Vec<Expr>) -> Result<Expr> {
        let data_type = args[0].get_type(self.schema)?;
        for modifier in &mut args[1..] {
            *modifier = self.coerce(std::mem::take(modifier), ValueType::Int4)?;
        }
        let calendar = self.calendar_of(&data_type)?;
        Ok(KernelCall::new(name, kernel, data_type, calendar).with(args))
    }

    /// Resolves a call of [`ONE_BYTE`]. Integers are codes, and all else is text.
    pub(super) fn one_byte(self, mut args: Vec<Expr>) -> Result<Expr> {
        let (value, is_array) = (args.remove(0), constant_of(&args[0]).is_some_and(|flag| flag.to_string() == "1"));
        let to = if is_array { DataType::new_list(DataType::Utf8, true) } else { DataType::Utf8 };
        let value = match value.get_type(self.schema)? {
            DataType::List(item) if is_array && item.data_type().is_integer() => value,
            own if !is_array && own.is_integer() => value,
            _ => self.cast(value, &to)?,
        };
        Ok(KernelCall::new(ONE_BYTE, modifiers::one_byte, to, self.resolver.calendar.clone()).with(vec![value]))
    }

    /// Casts a value that is stored in a column. Unlike DataFusion, it takes no number for a time.
    pub(crate) fn assign(self, value: Expr, column: &str, to: &DataType) -> Result<Expr> {
        let value = self.adopt(value)?;
        let from = value.get_type(self.schema)?;
        if can_convert(&from, to) {
            return self.cast(value, to);
        }
        let is_time = ValueType::of(to) == ValueType::Instant;
        let remedy = if is_time { "use to_timestamp(seconds), or to_timestamp_nanos" } else { "cast the value" };
        Err(invalid("42804", format!("column {column:?} is {}, not {}: {remedy}", type_name(to), type_name(&from))))
    }

    pub(crate) fn cast(self, value: Expr, to: &DataType) -> Result<Expr> {
        let (from, value) = (value.get_type(self.schema)?, value.unalias());
        if let Expr::Placeholder(placeholder) = &value {
            self.resolver.parameters.lock().entry(placeholder.id.clone()).or_insert_with(|| to.clone());
            return Ok(lit(ScalarValue::try_from(to)?));
        }
        let (source, target, given) = (ValueType::of(&from), ValueType::of(to), constant_of(&value));
        let calendar = self.calendar_of(&from)?;
        // These casts of Arrow are exact, and DataFusion's rules and the pushdown see through them.
        let is_native = from.is_integer() && (to.is_integer() || to.is_floating())
            || (source, target) == (ValueType::Float4, ValueType::Float8)
            || [source, target].iter().all(|one| matches!(one, ValueType::Timestamp | ValueType::Instant))
                && (source == target || calendar.is_utc());
        let call = KernelCall::new(&format!("{CAST}{}", type_name(to)), casts::cast, to.clone(), calendar);
        Ok(match given {
            _ if from == *to => value,
            Some(null) if null.is_null() => lit(ScalarValue::try_from(to)?),
            // As InfluxDB 3 does, it takes an integer for seconds.
            _ if source.is_integer() && matches!(to, DataType::Timestamp(..)) => {
                let seconds = DataType::Timestamp(TimeUnit::Second, Some("UTC".into()));
                cast(cast(cast(value, DataType::Int64), seconds), to.clone())
            }
            _ if !can_convert(&from, to) && (from == NUMERIC || *to == NUMERIC) => return Err(no_cast(&from, to)),
            _ if !can_convert(&from, to) => value.cast_to(to, self.schema).map_err(|_| no_cast(&from, to))?,
            Some(given) if from != DataType::Float32 => match call.run(&[given.to_array()?], 1) {
                Ok(array) => constant(ScalarValue::try_from_array(&array, 0)?),
                // A time beyond the range can still be a bound, and other values may be in a branch that is not taken.
                Err(error) if source == ValueType::Text && self.as_bound(given, to).is_none() => return Err(error),
                Err(_) => call.with(vec![value]),
            },
            _ if is_native => cast(value, to.clone()),
            _ => call.with(vec![value]),
        })
    }

    /// Returns the end of all time for a constant such as `'9999-12-31'`, which no timestamp can hold.
    pub(super) fn as_bound(self, value: &ScalarValue, to: &DataType) -> Option<Expr> {
        let DataType::Timestamp(TimeUnit::Nanosecond, zone) = to else { return None };
        let array = plain_array(&value.to_array().ok().filter(|array| can_convert(array.data_type(), to))?).ok()?;
        match casts::convert(&Cell::at(&array, 0)?, array.data_type(), to, &self.resolver.calendar).ok()? {
            Datum::Int(nanos) if i64::try_from(nanos).is_err() => Some(lit(ScalarValue::TimestampNanosecond(
                Some(if nanos < 0 { i64::MIN } else { i64::MAX }),
                zone.clone(),
            ))),
            _ => None,
        }
    }

    /// Returns the calendar with the zone of an instant, or else that of the session.
    pub(super) fn calendar_of(self, data_type: &DataType) -> Result<Calendar> {
        let session = &self.resolver.calendar;
        match data_type {
            DataType::Timestamp(_, Some(zone)) if *zone != session.zone_name => session.in_zone(zone),
            _ => Ok(session.clone()),
        }
    }
}
