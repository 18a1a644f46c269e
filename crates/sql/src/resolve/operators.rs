//! Resolves arithmetic, comparisons and `||`. Integers and floats keep Arrow's kernels.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, binary_expr, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator;

use super::Scope;
use super::casts::{CAST, constant, constant_of, numeric_of};
use crate::error::invalid;
use crate::value_type::ValueType::{self, *};

/// Returns `None` for an operator that DataFusion plans.
pub(super) fn operator_of(written: &BinaryOperator) -> Option<Operator> {
    Some(match written {
        BinaryOperator::Plus => Operator::Plus,
        BinaryOperator::Minus => Operator::Minus,
        BinaryOperator::Multiply => Operator::Multiply,
        BinaryOperator::Divide => Operator::Divide,
        BinaryOperator::Modulo => Operator::Modulo,
        BinaryOperator::Eq => Operator::Eq,
        BinaryOperator::NotEq => Operator::NotEq,
        BinaryOperator::Lt => Operator::Lt,
        BinaryOperator::LtEq => Operator::LtEq,
        BinaryOperator::Gt => Operator::Gt,
        BinaryOperator::GtEq => Operator::GtEq,
        BinaryOperator::StringConcat => Operator::StringConcat,
        BinaryOperator::Arrow => Operator::Arrow,
        BinaryOperator::LongArrow => Operator::LongArrow,
        _ => return None,
    })
}

impl Scope<'_> {
    pub(super) fn binary(self, left: Expr, operator: Operator, right: Expr) -> Result<Expr> {
        let mut both = self.adopt_all(vec![left, right])?;
        let (types, described) = (self.types_of(&both)?, self.type_names(&both));
        let missing =
            || invalid("42883", format!("operator does not exist: {} {operator} {}", described[0], described[1]));
        both = match operator {
            Operator::Arrow | Operator::LongArrow => {
                return self.routine(&operator.to_string(), &both)?.ok_or_else(missing);
            }
            Operator::StringConcat if self.resolver.is_postgres && !types.contains(&Other) => {
                both.into_iter().map(|one| self.coerce(one, Text)).collect::<Result<_>>()?
            }
            _ if operator.is_numerical_operators() => {
                match self.arithmetic(&mut both, operator, [types[0], types[1]])? {
                    Some(resolved) => return Ok(resolved),
                    None => both,
                }
            }
            Operator::StringConcat => both,
            _ => self.comparable(both)?,
        };
        let native = both.into_iter().reduce(|left, right| binary_expr(left, operator, right)).unwrap_or_default();
        native.get_type(self.schema).map_err(|_| missing())?;
        Ok(native)
    }

    /// Returns the expression, or leaves the operands ready for DataFusion's operator.
    fn arithmetic(self, both: &mut Vec<Expr>, operator: Operator, types: [ValueType; 2]) -> Result<Option<Expr>> {
        if types.iter().any(|one| one.is_temporal()) {
            return self.time_arithmetic(both, operator, types);
        }
        let common = match operand_type(&types).filter(|_| self.resolver.is_postgres) {
            Some(Unknown) => Numeric,
            Some(common) if common.is_number() => common,
            _ => return Ok(None),
        };
        *both = both.drain(..).map(|one| self.coerce(one, common)).collect::<Result<_>>()?;
        match common {
            Numeric => self.routine(&operator.to_string(), both),
            Int2 | Int4 => Ok(widened(both, operator)),
            _ => Ok(None),
        }
    }

    fn time_arithmetic(self, both: &mut [Expr], operator: Operator, types: [ValueType; 2]) -> Result<Option<Expr>> {
        let is_duration = |one: &Expr| matches!(one.get_type(self.schema), Ok(DataType::Duration(_)));
        let adds_days = types.contains(&Date) && types.iter().any(|one| one.is_integer());
        if !self.resolver.is_postgres && !types.contains(&Interval) && !adds_days {
            // In InfluxDB 3, the difference of two times is a duration.
            let Ok(interval) = self.coerce(both[1].clone(), Interval).map(|one| (types[1] == Unknown).then_some(one))
            else {
                both[1] = self.cast(both[1].clone(), &both[0].get_type(self.schema)?)?;
                return Ok(None);
            };
            let Some(interval) = interval else { return Ok(None) };
            both[1] = interval;
        } else if both.iter().all(is_duration) {
            return Ok(None);
        }
        // The signatures have the time first, or else the interval.
        let rank = |one: ValueType| if one.is_temporal() { one } else { Other };
        let mut operands = both.to_vec();
        if matches!(operator, Operator::Plus | Operator::Multiply) && rank(types[1]) < rank(types[0]) {
            operands.reverse();
        }
        self.routine(&operator.to_string(), &operands)
    }

    pub(super) fn positive(self, value: Expr) -> Result<Expr> {
        let value = self.adopt(value)?;
        match self.type_of(&value)? {
            Unknown => self.coerce(value, Float8),
            own if own.is_number() || own.is_temporal() => Ok(value),
            _ => Err(invalid("42883", format!("operator does not exist: + {}", self.type_names(&[value])[0]))),
        }
    }

    pub(super) fn negative(self, value: Expr) -> Result<Expr> {
        let value = self.adopt(value)?;
        match self.type_of(&value)? {
            Interval if !matches!(value.get_type(self.schema)?, DataType::Duration(_)) => {
                self.binary(lit("0"), Operator::Minus, value)
            }
            Float4 | Float8 | Interval => Ok(Expr::Negative(Box::new(value))),
            // A subtraction is checked for overflow.
            Int2 | Int4 | Int8 | Numeric | Unknown => self.binary(lit(0_i16), Operator::Minus, value),
            _ => Err(invalid("42883", format!("operator does not exist: - {}", self.type_names(&[value])[0]))),
        }
    }

    /// Gives values one type in which they are compared, if they have one.
    pub(super) fn comparable(self, values: Vec<Expr>) -> Result<Vec<Expr>> {
        let values = self.adopt_all(values)?;
        let types = self.types_of(&values)?;
        let Some(common) =
            operand_type(&types).filter(|one| self.resolver.is_postgres || matches!(one, Instant | Interval))
        else {
            return Ok(values);
        };
        let own =
            values.iter().zip(&types).find(|(_, one)| **one == common).map(|(value, _)| value.get_type(self.schema));
        let to = match (common, own.transpose()?) {
            // As in InfluxDB 3, a string beside `AT TIME ZONE` is a time in that zone.
            (Instant, Some(DataType::Timestamp(_, Some(zone))))
                if !self.resolver.is_postgres && !self.resolver.calendar.in_zone(&zone)?.is_utc() =>
            {
                return Ok(values);
            }
            (Instant, Some(DataType::Timestamp(_, Some(zone)))) => Instant.to_arrow(&zone),
            (Numeric, _) if let Some(narrow) = self.type_of_column(&values) => narrow,
            _ => common.to_arrow(&self.resolver.calendar.zone_name),
        };
        let cast = |value: Expr| match constant_of(inside_casts(&value)).and_then(|given| self.as_bound(given, &to)) {
            Some(bound) => Ok(bound),
            None => self.cast(value, &to),
        };
        values.into_iter().map(cast).collect()
    }

    /// Returns a type in which the shards can compare a column of integers with constants, and get the same result.
    fn type_of_column(self, values: &[Expr]) -> Option<DataType> {
        let (constants, columns): (Vec<&Expr>, Vec<&Expr>) = values.iter().partition(|one| constant_of(one).is_some());
        let [column] = columns[..] else { return None };
        let own = column.get_type(self.schema).ok().filter(|own| matches!(own, DataType::Int64 | DataType::UInt64))?;
        let numbers = constants.into_iter().filter_map(constant_of).filter(|value| !value.is_null()).map(|value| {
            numeric_of(value)
                .or_else(|| crate::numeric::Numeric::read(value.try_as_str()??).ok())
                .map(|one| one.trimmed())
        });
        let texts = numbers.map(|number| Some(number?.to_string())).collect::<Option<Vec<_>>>()?;
        let fits = |text: &String| {
            if own == DataType::Int64 { text.parse::<i64>().is_ok() } else { text.parse::<u64>().is_ok() }
        };
        match texts.iter().all(fits) {
            true => Some(own),
            false => texts.iter().all(|text| text.len() <= 15).then_some(DataType::Float64),
        }
    }
}

/// `real` meets any other number as `float8`.
fn operand_type(types: &[ValueType]) -> Option<ValueType> {
    let is_mixed = types.iter().any(|one| !matches!(one, Float4 | Unknown));
    ValueType::common(types).map(|common| if common == Float4 && is_mixed { Float8 } else { common })
}

fn inside_casts(value: &Expr) -> &Expr {
    match value {
        Expr::Alias(alias) => inside_casts(&alias.expr),
        Expr::Cast(cast) => inside_casts(&cast.expr),
        Expr::ScalarFunction(call) if call.name().starts_with(CAST) => inside_casts(&call.args[0]),
        other => other,
    }
}

/// Computes small constants, whose result is a `bigint` if it fits no less. PostgreSQL refuses
/// `1000 * 60 * 60 * 24 * 30`.
fn widened(both: &[Expr], operator: Operator) -> Option<Expr> {
    let (first, [left, right]) =
        (constant_of(&both[0])?, [0, 1].map(|place| numeric_of(constant_of(&both[place])?)?.to_whole()));
    let result = ScalarValue::from(match operator {
        Operator::Plus => left? + right?,
        Operator::Minus => left? - right?,
        Operator::Multiply => left? * right?,
        _ => return None,
    } as i64);
    Some(constant(result.cast_to(&first.data_type()).unwrap_or(result)))
}
