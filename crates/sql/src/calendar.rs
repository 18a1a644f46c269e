//! Gives dates, times and intervals the meaning that they have in PostgreSQL. Arrow compares intervals part by part,
//! begins each date in UTC, and adds only whole days to one.

use datafusion::arrow::datatypes::{DataType, IntervalUnit, TimeUnit};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::functions::datetime::expr_fn::to_local_time;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawBinaryExpr};
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, binary_expr, cast, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator;

use crate::functions::interval::{by_length, in_days_and_time, interval_in_words};

const LOCAL_TIME: DataType = DataType::Timestamp(TimeUnit::Nanosecond, None);
const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);
const COMPARISONS: [Operator; 8] = {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    [Eq, NotEq, Lt, LtEq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom]
};

/// Plans `date ± interval`, which is a time, and text that stands for an interval, as in `time - '1 day'`.
#[derive(Debug)]
pub(crate) struct TimeOperators;

impl ExprPlanner for TimeOperators {
    fn plan_binary_op(&self, both: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        let operator = match both.op {
            BinaryOperator::Plus => Operator::Plus,
            BinaryOperator::Minus => Operator::Minus,
            BinaryOperator::Eq => Operator::Eq,
            BinaryOperator::NotEq => Operator::NotEq,
            BinaryOperator::Lt => Operator::Lt,
            BinaryOperator::LtEq => Operator::LtEq,
            BinaryOperator::Gt => Operator::Gt,
            BinaryOperator::GtEq => Operator::GtEq,
            _ => return Ok(PlannerResult::Original(both)),
        };
        let [left, right] = [&both.left, &both.right].map(|one| one.get_type(schema).unwrap_or(DataType::Null));
        let words = both.right.as_literal().and_then(|value| value.try_as_str()?).map(interval_in_words);
        let interval = words.and_then(|words| ScalarValue::from(words).cast_to(&INTERVAL).ok());
        let (left, right) = match (left, right, interval) {
            (DataType::Interval(_) | DataType::Duration(_), _, Some(interval)) => (both.left, lit(interval)),
            _ if COMPARISONS.contains(&operator) => return Ok(PlannerResult::Original(both)),
            (DataType::Timestamp(..), _, Some(interval)) => (both.left, lit(interval)),
            (time @ DataType::Timestamp(..), DataType::Utf8, None) => (both.left, cast(both.right, time)),
            (DataType::Date32, DataType::Interval(_) | DataType::Duration(_), _) => {
                (cast(both.left, LOCAL_TIME), both.right)
            }
            (DataType::Interval(_) | DataType::Duration(_), DataType::Date32, _) => {
                (both.left, cast(both.right, LOCAL_TIME))
            }
            _ => return Ok(PlannerResult::Original(both)),
        };
        Ok(PlannerResult::Planned(binary_expr(left, operator, right)))
    }
}

/// Changes the operands of an expression that has its types. Its own type stays the same.
pub(crate) fn rewrite(expression: &mut Expr, type_of: &dyn Fn(&Expr) -> DataType) {
    count_from_utc(expression, type_of);
    let mut compared: Vec<&mut Expr> = Vec::new();
    match expression {
        Expr::BinaryExpr(both) if COMPARISONS.contains(&both.op) => {
            compared.extend([&mut *both.left, &mut *both.right]);
        }
        Expr::Between(all) => compared.extend([&mut *all.expr, &mut *all.low, &mut *all.high]),
        Expr::InList(all) => compared.extend(all.list.iter_mut().chain([&mut *all.expr])),
        Expr::AggregateFunction(call) if matches!(call.func.name(), "min" | "max") => {
            compared.extend(&mut call.params.args);
        }
        Expr::Cast(outer) => match (type_of(&outer.expr), outer.field.data_type()) {
            (DataType::Date32, DataType::Timestamp(_, Some(_))) => wrap(&mut outer.expr, |date| cast(date, LOCAL_TIME)),
            (DataType::Timestamp(_, Some(zone)), DataType::Timestamp(_, None)) if &*zone != "UTC" => {
                wrap(&mut outer.expr, |time| to_local_time(vec![time]));
            }
            _ => {}
        },
        Expr::ScalarFunction(call) => match (call.func.name(), &mut call.args[..]) {
            ("greatest" | "least", all) => all.iter_mut().for_each(|one| make_comparable(one, type_of)),
            ("date_part", [_, span]) if matches!(type_of(span), DataType::Duration(_)) => {
                wrap(span, |span| in_days_and_time(cast(span, INTERVAL)));
            }
            ("date_bin", [_, time, origin]) => {
                // An origin without a zone has been taken for one in UTC.
                let zoned = type_of(time);
                wrap(origin, |origin| match origin {
                    Expr::Cast(outer) if *outer.field.data_type() != LOCAL_TIME => cast(*outer.expr, zoned),
                    other => cast(other, zoned),
                });
            }
            ("date_bin_wallclock" | "date_bin_wallclock_gapfill", [_, time, rest @ ..]) => {
                let has_zone = rest.iter().any(|one| type_of(one) == DataType::Utf8);
                if let (DataType::Timestamp(_, Some(zone)), false) = (type_of(time), has_zone) {
                    call.args.push(lit(&*zone));
                }
            }
            _ => {}
        },
        _ => {}
    }
    compare_as_instants(&mut compared, type_of);
    compared.into_iter().for_each(|operand| make_comparable(operand, type_of));
}

/// `to_timestamp` and its relatives would count a number from 1970 on the clock of the session.
fn count_from_utc(expression: &mut Expr, type_of: &dyn Fn(&Expr) -> DataType) {
    let Expr::ScalarFunction(call) = &*expression else { return };
    if !call.name().starts_with("to_timestamp") || !matches!(&call.args[..], [number] if type_of(number).is_numeric()) {
        return;
    }
    let (mut options, zoned) = (ConfigOptions::new(), type_of(expression));
    options.execution.time_zone = "UTC".parse().ok();
    if let Some(in_utc) = call.func.inner().with_updated_config(&options) {
        *expression = cast(in_utc.call(call.args.clone()), zoned);
    }
}

/// DataFusion compares a time with dates by casting all to local times. Shards can only compare the time itself.
fn compare_as_instants(operands: &mut [&mut Expr], type_of: &dyn Fn(&Expr) -> DataType) {
    let is_date = |one: &Expr| matches!(one, Expr::Cast(cast) if type_of(&cast.expr) == DataType::Date32);
    let others: Vec<&Expr> = operands.iter().map(|one| &**one).filter(|one| !is_date(one)).collect();
    let [Expr::Cast(outer)] = others[..] else { return };
    let Expr::ScalarFunction(call) = &*outer.expr else { return };
    if call.name() == "to_local_time" && operands.len() > 1 {
        let (time, data_type) = (call.args[0].clone(), type_of(&call.args[0]));
        for operand in operands {
            wrap(operand, |one| if is_date(&one) { cast(one, data_type.clone()) } else { time.clone() });
        }
    }
}

/// Gives an interval the form in which the order of its parts is that of its length.
pub(crate) fn make_comparable(operand: &mut Expr, type_of: &dyn Fn(&Expr) -> DataType) {
    if type_of(operand) == INTERVAL {
        wrap(operand, by_length);
    }
}

fn wrap(operand: &mut Expr, around: impl FnOnce(Expr) -> Expr) {
    *operand = around(std::mem::take(operand));
}
