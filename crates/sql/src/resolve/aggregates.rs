//! Gives aggregates and window functions PostgreSQL's types. The shards still compute what they can: the mean of
//! integers, for example, is made of their `avg` and their `count`.

use std::sync::Arc;

use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::functions::math::expr_fn::abs;
use datafusion::logical_expr::{
    Expr, ExprSchemable, Operator, WindowFrameUnits, WindowFunctionDefinition, cast, lit, when,
};

use super::Scope;
use super::arrays::several_dimensions;
use super::casts::constant_of;
use crate::equality::by_value;
use crate::error::unsupported;
use crate::functions::numeric_sum::NUMERIC_SUM;
use crate::routines::kernel::{Kernel, KernelCall};
use crate::routines::lists;
use crate::value_type::ValueType::{self, *};
use crate::value_type::{INTERVAL, JSON, NUMERIC};

impl Scope<'_> {
    pub(super) fn aggregate(self, mut call: Expr) -> Result<Expr> {
        let (name, args) = match &mut call {
            Expr::AggregateFunction(own) => (own.func.name().to_owned(), own.params.args.clone()),
            Expr::WindowFunction(own) => {
                let frame = &own.params.window_frame;
                if frame.units == WindowFrameUnits::Range && !frame.free_range() {
                    for key in &mut own.params.order_by {
                        // DataFusion adds the offset of a frame to its key.
                        if key.expr.get_type(self.schema)? == NUMERIC {
                            key.expr = self.coerce(key.expr.clone(), Float8)?;
                        }
                    }
                }
                (own.fun.name().to_owned(), own.params.args.clone())
            }
            _ => return Ok(call),
        };
        let mut args = self.adopt_all(args)?;
        // The mean of Arrow's decimals would be taken for one of whole numbers.
        if self.resolver.is_postgres
            && name == "avg"
            && let [value] = &mut args[..]
            && value.get_type(self.schema)?.is_decimal()
        {
            *value = self.coerce(std::mem::take(value), Numeric)?;
        }
        let types = self.types_of(&args)?;
        let with = |name: &str, args: Vec<Expr>| self.sibling(&call, name, args);
        let is_spread = name.starts_with("stddev") || name.starts_with("var");
        match (&*name, &types[..]) {
            ("min" | "max", [Interval]) if args[0].get_type(self.schema)? == INTERVAL => with(
                if name == "min" { "first" } else { "last" },
                vec![args[0].clone(), by_value(args.remove(0), self.schema, &self.resolver.calendar)],
            ),
            ("sum" | "avg", [Interval]) if args[0].get_type(self.schema)? == INTERVAL => {
                let parts = [0, 1, 2].map(|part| {
                    with(NUMERIC_SUM, Vec::from_iter(self.routine("_interval_part", &[args[0].clone(), lit(part)])?))
                });
                let sum =
                    self.routine("_interval_of", &parts.into_iter().collect::<Result<Vec<_>>>()?)?.unwrap_or_default();
                if name == "sum" { Ok(sum) } else { self.binary(sum, Operator::Divide, with("count", args)?) }
            }
            // PostgreSQL counts a level line as a perfect fit.
            ("regr_r2", [_, _]) if self.resolver.is_postgres => {
                let is_level =
                    with("regr_sxx", args.clone())?.gt(lit(0.0)).and(with("regr_syy", args.clone())?.eq(lit(0.0)));
                when(is_level, lit(1.0)).otherwise(self.finished("_correlation", &[with(&name, args)?])?)
            }
            ("corr" | "regr_r2", [_, _]) => self.finished("_correlation", &[with(&name, args)?]),
            ("sum", [Float8]) if self.resolver.checks_floats() => {
                self.finished("_no_overflow", &[with("sum", args.clone())?, with("avg", args)?])
            }
            (_, [Float4 | Float8]) if is_spread && self.resolver.checks_floats() => {
                self.spread_of_floats(&call, &name, args)
            }
            _ if !self.resolver.is_postgres => Ok(call),
            ("array_agg", _) if args.iter().any(|one| self.is_list(one)) => Err(several_dimensions()),
            ("sum", [Numeric]) if args[0].get_type(self.schema)? == NUMERIC => with(NUMERIC_SUM, args),
            ("avg", [Numeric]) if args[0].get_type(self.schema)? == NUMERIC => {
                let count = with("count", vec![self.finished("_skip_nan", &args)?])?;
                self.binary(with(NUMERIC_SUM, args)?, Operator::Divide, count)
            }
            ("sum", [Int8 | Numeric]) => self.coerce(with("sum", args)?, Numeric),
            ("sum", [Float4]) => self.coerce(with("sum", args)?, Float4),
            ("avg", [Int2 | Int4 | Int8 | Numeric]) => {
                self.finished("_mean", &[with("avg", args.clone())?, with("count", args)?])
            }
            (_, [Int2 | Int4 | Int8 | Numeric]) if is_spread => self.exact_spread(&call, &name, args.remove(0)),
            ("lag" | "lead", [_, _, _]) => {
                let [value, _, default] = &mut args[..] else { unreachable!("there are three") };
                self.in_place(vec![value, default], Self::unify)?;
                with(&name, args)
            }
            _ => {
                let resolved = with(&name, args)?;
                Ok(match resolved.get_type(self.schema)? {
                    JSON if name == "string_agg" => cast(resolved, DataType::Utf8),
                    DataType::UInt64 if name == "regr_count" => cast(resolved, DataType::Int64),
                    _ => resolved,
                })
            }
        }
    }

    /// Makes a variance or a deviation of integers or of `numeric` values.
    fn exact_spread(self, call: &Expr, name: &str, value: Expr) -> Result<Expr> {
        let of = |name: &str, value: &Expr| self.sibling(call, name, vec![value.clone()]);
        let is_distinct = matches!(call, Expr::AggregateFunction(own) if own.params.distinct);
        let (is_whole, is_deviation) = (value.get_type(self.schema)?.is_integer(), name.starts_with("stddev"));
        // The shards compute the deviation of a field. And two distinct values may have one square.
        let (routine, first, second) = if is_whole && (is_distinct || is_deviation && value.try_as_col().is_some()) {
            ("_spread_of_integers", of(name, &value)?, of("avg", &value)?)
        } else if is_distinct {
            return Err(unsupported(format!("{name} of DISTINCT numeric values is not supported: use a subquery")));
        } else {
            let exact = self.coerce(value.clone(), Numeric)?;
            let square = self.binary(exact.clone(), Operator::Multiply, exact.clone())?;
            ("_spread", of(NUMERIC_SUM, &exact)?, of(NUMERIC_SUM, &square)?)
        };
        let counted = if is_whole { value } else { self.finished("_skip_nan", &[value])? };
        self.finished(
            routine,
            &[first, second, of("count", &counted)?, lit(!name.ends_with("_pop")), lit(is_deviation)],
        )
    }

    /// The shards have no variance for values with an infinity, and PostgreSQL has NaN.
    fn spread_of_floats(self, call: &Expr, name: &str, args: Vec<Expr>) -> Result<Expr> {
        let of = |name: &str| self.sibling(call, name, args.clone());
        let has_enough = of("count")?.gt(lit(i64::from(!name.ends_with("_pop"))));
        let has_infinity = abs(of("avg")?).gt(lit(f64::MAX));
        when(has_enough.and(has_infinity), lit(f64::NAN))
            .otherwise(self.finished("_no_overflow", &[of(name)?, of("avg")?])?)
    }

    /// Calls the routine that makes a result of some aggregates.
    fn finished(self, routine: &str, parts: &[Expr]) -> Result<Expr> {
        self.routine(routine, parts)?.ok_or_else(|| self.no_function(routine, parts))
    }

    /// Resolves a function that takes the arrays of `array_agg`. Returns `None` for any other.
    pub(super) fn of_collected(self, name: &str, args: &[Expr]) -> Result<Option<Expr>> {
        let calendar = &self.resolver.calendar;
        let list = |item: ValueType| DataType::new_list(item.to_arrow(&calendar.zone_name), true);
        let Some(first) = args.first().filter(|_| name.starts_with('_')) else { return Ok(None) };
        let item = if let DataType::List(item) = first.get_type(self.schema)? {
            item.data_type().clone()
        } else {
            DataType::Null
        };
        let own = ValueType::of(&item);
        let (kernel, mut types, result): (Kernel, _, _) = match name {
            "_first_in_order" => (lists::first_in_order, vec![list(own), DataType::Boolean], own),
            "_mode" => (lists::mode, vec![list(own), DataType::Boolean], own),
            "_percentile_disc" => (lists::percentile_disc, vec![list(own), DataType::Float64, DataType::Boolean], own),
            "_percentile_cont" => {
                let own = if own == Interval { own } else { Float8 };
                (lists::percentile_cont, vec![list(own), DataType::Float64, DataType::Boolean], own)
            }
            "_counter_agg" => (lists::counter, vec![list(Instant), list(Float8)], Json),
            "_time_weight" => (lists::time_weight, vec![DataType::Utf8, list(Instant), list(Float8)], Json),
            _ => return Ok(None),
        };
        if types.len() != args.len() || result == Other {
            return Err(self.no_function(name, args));
        }
        let is_array = |text: &str| text.trim_start().starts_with('{');
        let has_fractions =
            self.is_list(&args[1]) || constant_of(&args[1]).and_then(|one| one.try_as_str()?).is_some_and(is_array);
        let mut result = result.to_arrow(&calendar.zone_name);
        if name.starts_with("_percentile") && has_fractions {
            (types[1], result) = (list(Float8), DataType::new_list(result, true));
        }
        let args = args.iter().zip(&types).map(|(one, to)| self.cast(one.clone(), to)).collect::<Result<_>>()?;
        Ok(Some(KernelCall::new(name, kernel, result, calendar.clone()).with(args)))
    }

    /// Returns the call of a function with the same filter, window and so on.
    fn sibling(self, call: &Expr, name: &str, args: Vec<Expr>) -> Result<Expr> {
        let (mut call, aggregates) = (call.clone(), &self.resolver.functions.aggregates);
        match &mut call {
            Expr::AggregateFunction(own) => {
                own.func = aggregates.get(name).map_or_else(|| Arc::clone(&own.func), Arc::clone);
                own.params.args = self.native_arguments(&*own.func, args)?;
            }
            Expr::WindowFunction(own) => {
                if own.fun.name() != name {
                    own.fun = WindowFunctionDefinition::AggregateUDF(Arc::clone(&aggregates[name]));
                }
                own.params.args = match &own.fun {
                    WindowFunctionDefinition::AggregateUDF(function) => self.native_arguments(&**function, args)?,
                    WindowFunctionDefinition::WindowUDF(function) => self.native_arguments(&**function, args)?,
                };
            }
            _ => {}
        }
        Ok(call)
    }
}
