//! Replaces operations whose results in DataFusion would be wrong, or unlike those of the shards: integers that wrap,
//! casts that cut, sums that depend on their order, aggregates that take NaN in, and times beyond the range.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    AggregateUDF, Expr, ExprSchemable, LogicalPlan, Operator, WindowFunctionDefinition, lit,
};

use crate::calendar;
use crate::functions::exact::exact_aggregate;
use crate::functions::{checked, nearest_whole, skip_nan};
use crate::pushdown::without_casts;

/// Years that have times which nanoseconds of 64 bits can express.
const YEARS: std::ops::RangeInclusive<u32> = 1678..=2261;

/// Rewrites a plan whose expressions have their types. Names and types stay.
pub(crate) fn make_exact(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_up_with_subqueries(|plan| {
        let (schema, names) = (merge_schema(&plan.inputs()), NamePreserver::new(&plan));
        let is_sort = matches!(plan, LogicalPlan::Sort(_));
        plan.map_expressions(|mut expression| {
            if is_sort {
                calendar::make_comparable(&mut expression, &|key| key.get_type(&schema).unwrap_or(DataType::Null));
            }
            let name = names.save(&expression);
            let rewritten = expression.transform_up(|one| rewrite(one, &schema).map(Transformed::yes))?;
            Ok(rewritten.update_data(|expression| name.restore(expression)))
        })
    });
    rewritten.data()
}

fn rewrite(mut expression: Expr, schema: &DFSchema) -> Result<Expr> {
    let type_of = |operand: &Expr| operand.get_type(schema).unwrap_or(DataType::Null);
    calendar::rewrite(&mut expression, &type_of);
    match &mut expression {
        Expr::BinaryExpr(both) => match both.op {
            Operator::Plus | Operator::Minus | Operator::Multiply => {
                let left = type_of(&both.left);
                if left.is_integer() && left == type_of(&both.right) {
                    let [left, right] = [&mut both.left, &mut both.right].map(|operand| std::mem::take(&mut **operand));
                    return Ok(checked(both.op, left, right));
                }
            }
            Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => {
                [&mut both.left, &mut both.right].into_iter().for_each(|operand| clamp_time(operand));
            }
            _ => {}
        },
        Expr::Between(between) => [&mut between.low, &mut between.high].into_iter().for_each(|bound| clamp_time(bound)),
        Expr::Cast(cast) if cast.field.data_type().is_integer() => {
            let from = type_of(&cast.expr);
            // A number in the text is a decimal in PostgreSQL, and halves of those go away from zero.
            let is_decimal = from.is_decimal() || cast.expr.as_literal().is_some();
            if from.is_floating() || from.is_decimal() {
                *cast.expr = nearest_whole(std::mem::take(&mut *cast.expr), is_decimal);
            }
        }
        Expr::AggregateFunction(call) if !call.params.distinct => {
            aggregate(&mut call.func, &mut call.params.args, &type_of)
        }
        Expr::WindowFunction(call) if !call.params.distinct => {
            if let WindowFunctionDefinition::AggregateUDF(function) = &mut call.fun {
                aggregate(function, &mut call.params.args, &type_of);
            }
        }
        _ => {}
    }
    Ok(expression)
}

fn aggregate(function: &mut Arc<AggregateUDF>, arguments: &mut [Expr], type_of: &dyn Fn(&Expr) -> DataType) {
    let [argument] = arguments else { return };
    let is_stored_type =
        |operand: &Expr| matches!(type_of(operand), DataType::Float64 | DataType::Int64 | DataType::UInt64);
    if let Some(exact) = exact_aggregate(function.name()).filter(|_| is_stored_type(argument)) {
        // A mean of integers is exact only if they do not become floats first.
        if let ("avg", Expr::Cast(cast)) = (function.name(), &mut *argument)
            && *cast.field.data_type() == DataType::Float64
            && is_stored_type(&cast.expr)
        {
            *argument = std::mem::take(&mut *cast.expr);
        }
        *function = exact;
    } else if matches!(function.name(), "min" | "max" | "median") && type_of(argument) == DataType::Float64 {
        *argument = skip_nan(std::mem::take(argument));
    }
}

/// Replaces a bound such as `'9999-12-31'` by the end of all time.
fn clamp_time(bound: &mut Expr) {
    let Expr::Cast(cast) = bound else { return };
    let DataType::Timestamp(TimeUnit::Nanosecond, zone) = cast.field.data_type().clone() else { return };
    let Some(Some(text)) = without_casts(bound).as_literal().and_then(ScalarValue::try_as_str) else { return };
    let year = text.trim().split_once('-').and_then(|(year, _)| year.parse::<u32>().ok().filter(|_| year.len() >= 4));
    let nanos = match (text.trim(), year) {
        ("infinity", _) => i64::MAX,
        ("-infinity", _) => i64::MIN,
        (_, Some(year)) if year < *YEARS.start() => i64::MIN,
        (_, Some(year)) if year > *YEARS.end() => i64::MAX,
        _ => return,
    };
    *bound = lit(ScalarValue::TimestampNanosecond(Some(nanos), zone));
}
