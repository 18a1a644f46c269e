//! Replaces operations whose results in DataFusion would be wrong, or unlike those of the shards: integers that wrap,
//! floats that overflow, casts that cut or know no zone, sums that depend on their order, and aggregates that take NaN
//! in.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::logical_expr::expr_rewriter::NamePreserver;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{
    AggregateUDF, BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, WindowFunctionDefinition,
};

use crate::functions::exact::exact_aggregate;
use crate::functions::{calendar_frame, checked, finite, nearest_whole, skip_nan};
use crate::pushdown::without_casts;
use crate::resolve::Resolver;
use crate::value_type::{NUMERIC, ValueType};

/// Rewrites a plan whose expressions have their types. Names and types stay.
pub(crate) fn make_exact(plan: LogicalPlan, resolver: &Resolver) -> Result<LogicalPlan> {
    let rewritten = plan.transform_up_with_subqueries(|plan| {
        let (schema, names) = (merge_schema(&plan.inputs()), NamePreserver::new(&plan));
        plan.map_expressions(|expression| {
            let name = names.save(&expression);
            let rewritten = expression.transform_up(|one| rewrite(one, &schema, resolver).map(Transformed::yes))?;
            Ok(rewritten.update_data(|expression| name.restore(expression)))
        })
    });
    rewritten.data()
}

fn rewrite(mut expression: Expr, schema: &DFSchema, resolver: &Resolver) -> Result<Expr> {
    let type_of = |operand: &Expr| operand.get_type(schema).unwrap_or(DataType::Null);
    let is_ours = |one: &DataType| *one == NUMERIC || resolver.is_postgres && ValueType::of(one).is_temporal();
    if resolver.checks_floats()
        && matches!(expression, Expr::BinaryExpr(_) | Expr::ScalarFunction(_))
        && type_of(&expression).is_floating()
    {
        return Ok(with_float_check(expression, &type_of));
    }
    let result = if let Expr::WindowFunction(_) = expression { type_of(&expression) } else { DataType::Null };
    match &mut expression {
        // The names of columns are settled by now, and an alias would hide a constant from the optimizer.
        Expr::Alias(alias) => return Ok(std::mem::take(&mut *alias.expr)),
        Expr::BinaryExpr(both) if matches!(both.op, Operator::Plus | Operator::Minus | Operator::Multiply) => {
            let left = type_of(&both.left);
            if left.is_integer() && left == type_of(&both.right) {
                let [left, right] = [&mut both.left, &mut both.right].map(|operand| std::mem::take(&mut **operand));
                return Ok(checked(both.op, left, right));
            }
        }
        // DataFusion adds casts where the resolver has no hook, as in `USING` and in a recursive query.
        Expr::Cast(cast) if is_ours(&type_of(&cast.expr)) || *cast.field.data_type() == NUMERIC => {
            return resolver.over(schema).cast(std::mem::take(&mut *cast.expr), cast.field.data_type());
        }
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
    if let Expr::WindowFunction(call) = &mut expression
        && let Some(DataType::Timestamp(_, Some(zone))) = call.params.order_by.first().map(|key| type_of(&key.expr))
    {
        calendar_frame::replace(call, result, resolver.calendar.in_zone(&zone)?)?;
    }
    Ok(expression)
}

/// Makes an operation with a float as its result fail where PostgreSQL's does.
fn with_float_check(expression: Expr, type_of: &dyn Fn(&Expr) -> DataType) -> Expr {
    match expression {
        Expr::BinaryExpr(both)
            if !is_scaled_time(&both)
                && type_of(&both.left) == type_of(&both.right)
                && let Some(function) = finite::checked_operator(both.op) =>
        {
            function.call(vec![*both.left, *both.right])
        }
        Expr::ScalarFunction(call) if let Some(function) = finite::checked_function(&call.func) => {
            function.call(call.args)
        }
        other => other,
    }
}

/// True for the steps of `floor(date_part('epoch', time) / N) * N`. They cannot fail, and the pushdown must see them.
fn is_scaled_time(both: &BinaryExpr) -> bool {
    let factor = without_casts(&both.right).as_literal().and_then(|value| value.cast_to(&DataType::Float64).ok());
    let is_moderate = matches!(factor, Some(ScalarValue::Float64(Some(1.0..1e18))));
    is_moderate
        && match (&*both.left, both.op) {
            (Expr::ScalarFunction(call), Operator::Divide) => call.name() == "date_part",
            (Expr::ScalarFunction(call), Operator::Multiply) => {
                call.name() == "floor" && matches!(&call.args[0], Expr::BinaryExpr(inner) if is_scaled_time(inner))
            }
            _ => false,
        }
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
