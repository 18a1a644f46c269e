//! Resolves a call of a function: to the routine whose signature fits best, or else to DataFusion's function.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{DataFusionError, Result, ScalarValue};
use datafusion::config::ConfigOptions;
use datafusion::functions_nested::expr_fn::{array_replace_all, make_array};
use datafusion::logical_expr::expr::ScalarFunction;
use datafusion::logical_expr::type_coercion::functions::{UDFCoercionExt, fields_with_udf};
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, ScalarUDF, lit, when};

use super::casts::constant_of;
use super::{BLANK_PADDED, ONE_BYTE, Scope, WITH_EACH, WITH_MODIFIERS};
use crate::calendar::Calendar;
use crate::error::invalid;
use crate::routines::casts::type_name;
use crate::routines::kernel::KernelCall;
use crate::routines::{Overload, modifiers};
use crate::value_type::NUMERIC;
use crate::value_type::ValueType::{self, *};

/// These functions, and those of arrays, pass a value on whatever its type.
const PASS_ON: &str = "any_value arrow_typeof cardinality count first first_value get_field lag last last_value lead \
    locf make_array max min named_struct nth_value selector_first selector_last selector_max selector_min struct";

impl Scope<'_> {
    pub(super) fn function(self, ScalarFunction { func, args }: ScalarFunction) -> Result<Expr> {
        let (name, mut args) = (func.name(), self.adopt_all(args)?);
        let (types, is_postgres) = (self.types_of(&args)?, self.resolver.is_postgres);
        match (name, &types[..]) {
            ("pg_typeof", [_]) => return Ok(lit(self.type_names(&args).remove(0))),
            (WITH_MODIFIERS, [_, _, _]) => return self.narrowed(name, modifiers::with_modifiers, args),
            (BLANK_PADDED, [_, _]) => return self.narrowed(name, modifiers::blank_padded, args),
            (ONE_BYTE, [_, _]) => return self.one_byte(args),
            (WITH_EACH, [_, _, _, _]) => return self.compare_with_each(args),
            ("greatest" | "least", _) if ValueType::common(&types) == Some(Interval) => {
                return self.extreme_interval(args, name == "greatest");
            }
            ("coalesce" | "greatest" | "least" | "nvl", _) => args = self.unify(args)?,
            ("nullif", [_, _]) if is_postgres => return self.null_if(args),
            ("concat" | "concat_ws", _) if is_postgres => {
                args = args
                    .into_iter()
                    .zip(&types)
                    .map(|(one, own)| self.output_text(one, *own))
                    .collect::<Result<_>>()?;
            }
            ("array_to_string", [Other, ..]) if is_postgres => {
                let texts = self.cast(args[0].clone(), &DataType::new_list(DataType::Utf8, true))?;
                let has_flags = self.item_type(&args[0]).is_ok_and(|item| item == DataType::Boolean);
                let shorten = |texts, word: &str| array_replace_all(texts, lit(word), lit(&word[..1]));
                args[0] = if has_flags { shorten(shorten(texts, "true"), "false") } else { texts };
            }
            ("array_position" | "array_positions" | "array_remove_all" | "array_replace_all", _) if is_postgres => {
                self.prepare_search(&mut args)?;
            }
            ("generate_series", [_, _]) if is_postgres && !types.iter().any(|one| one.is_temporal()) => {
                args.push(lit(1_i32))
            }
            (_, [Unknown, _, ..])
                if name.contains("bucket") && name != "width_bucket" || name.starts_with("date_bin") =>
            {
                args[0] = self.coerce(args[0].clone(), Interval)?;
            }
            ("date_part", [_, Interval]) => args[1] = self.coerce(args[1].clone(), Interval)?,
            _ if let Some(resolved) = self.of_collected(name, &args)? => return Ok(resolved),
            _ => {}
        }
        if let (true, [_, time]) = (name.starts_with("date_bin_wallclock"), &args[..])
            && let DataType::Timestamp(_, Some(zone)) = time.get_type(self.schema)?
        {
            // As an argument, an offset has the sign of POSIX.
            let posix = zone
                .strip_prefix('+')
                .map(|rest| format!("-{rest}"))
                .or(zone.strip_prefix('-').map(|rest| format!("+{rest}")));
            args.push(lit(posix.as_deref().unwrap_or(&zone)));
        }
        if self.prefers_routine(&func, &args, &types)
            && let Some(resolved) = self.routine(name, &args)?
        {
            return Ok(resolved);
        }
        if name.starts_with("to_timestamp") && matches!(types[..], [number] if number.is_number()) {
            return self.counted_from_utc(&func, args);
        }
        Ok(func.call(self.native_arguments(&*func, args)?))
    }

    /// Clients of InfluxDB 3 keep DataFusion's function, unless that is wrong. A pattern with `%` is one of its own.
    fn prefers_routine(self, function: &ScalarUDF, args: &[Expr], types: &[ValueType]) -> bool {
        let pattern = args.get(1).and_then(constant_of).and_then(|pattern| pattern.try_as_str()?);
        let is_postgres = self.resolver.is_postgres;
        match (function.name(), types) {
            ("to_char", [first, _]) if first.is_number() => true,
            ("to_char" | "to_timestamp" | "to_date", [_, _]) => pattern.map_or(is_postgres, |one| !one.contains('%')),
            ("to_timestamp", [Unknown]) => {
                constant_of(&args[0]).and_then(|one| one.try_as_str()?).is_none_or(|one| one.parse::<f64>().is_ok())
            }
            ("to_timestamp", [Float4 | Float8]) | ("date_trunc", [_, Instant] | [_, _, _]) => true,
            ("date_part", [_, Interval]) if !is_postgres => constant_of(&args[0])
                .and_then(|one| one.try_as_str()?)
                .is_some_and(|one| one.eq_ignore_ascii_case("epoch")),
            ("date_bin", [_, Instant, ..]) => true,
            (name, _) => is_postgres || !self.resolver.functions.is_native(name),
        }
    }

    /// Returns `None` if no signature fits.
    pub(crate) fn routine(self, name: &str, args: &[Expr]) -> Result<Option<Expr>> {
        let types = self.types_of(args)?;
        let overloads = self.resolver.functions.overloads.get(name).into_iter().flatten();
        let is_operator = !name.contains(|c: char| c.is_ascii_alphabetic());
        let mut fitting: Vec<_> =
            overloads.filter_map(|one| Some((distance(one, &types, is_operator)?, one))).collect();
        fitting.sort_by_key(|(distance, _)| *distance);
        // A string may be invalid for one signature, and mean something for the next.
        let mut first_error = None;
        for (_, overload) in fitting {
            match args.iter().zip(&overload.parameters).map(|(one, to)| self.coerce(one.clone(), *to)).collect() {
                Ok(args) => return self.call(name, overload, args).map(Some),
                Err(error) => _ = first_error.get_or_insert(error),
            }
        }
        first_error.map_or(Ok(None), Err)
    }

    fn call(self, name: &str, overload: &Overload, mut args: Vec<Expr>) -> Result<Expr> {
        let instant = overload.parameters.iter().position(|one| *one == Instant);
        let calendar: Calendar = match instant {
            Some(place) => self.calendar_of(&args[place].get_type(self.schema)?)?,
            None if overload.result == Instant => self.resolver.calendar.clone(),
            None => self.resolver.calendar.in_zone("UTC")?,
        };
        let result = overload.result.to_arrow(&calendar.zone_name);
        let Some(kernel) = overload.kernel else {
            for (one, _) in args.iter_mut().zip(&overload.parameters).filter(|(_, own)| **own == Instant) {
                *one = self.cast(std::mem::take(one), &result)?;
            }
            return Ok(self.resolver.functions.scalars[name].call(args));
        };
        let result = if overload.is_list { DataType::new_list(result, true) } else { result };
        Ok(KernelCall::new(name, kernel, result, calendar).with(args))
    }

    /// Returns arguments that a function of DataFusion takes. It knows no `numeric`, and gives no string another type.
    pub(super) fn native_arguments(self, function: &impl UDFCoercionExt, args: Vec<Expr>) -> Result<Vec<Expr>> {
        let name = function.name();
        let passes_on =
            name.starts_with(['_']) || name.starts_with("array") || PASS_ON.split(' ').any(|one| one == name);
        let is_common = matches!(name, "coalesce" | "greatest" | "least" | "nvl");
        for (number, keeps_strings) in [(Float8, true), (Int8, true), (Float8, false), (Int8, false)] {
            let (mut tried, mut fields) = (Vec::new(), Vec::<FieldRef>::new());
            for one in &args {
                let is_numeric = !passes_on && !is_common && one.get_type(self.schema)? == NUMERIC;
                let one = if is_numeric { self.coerce(one.clone(), number)? } else { one.clone() };
                fields.push(match self.type_of(&one)? {
                    Unknown if !keeps_strings => Arc::new(Field::new("", DataType::Null, true)),
                    _ => one.to_field(self.schema)?.1,
                });
                tried.push(one);
            }
            let Ok(wanted) = fields_with_udf(&fields, function) else { continue };
            let typed = tried.into_iter().zip(fields.iter().zip(wanted)).map(|(one, (given, wanted))| {
                match (given.data_type(), ValueType::of(wanted.data_type())) {
                    (DataType::Null, wanted)
                        if !matches!(wanted, Unknown | Other)
                            && !matches!(one, Expr::Literal(ScalarValue::Null, _)) =>
                    {
                        self.coerce(one, wanted)
                    }
                    _ => Ok(one),
                }
            });
            return typed.collect();
        }
        Err(self.no_function(name, &args))
    }

    pub(super) fn no_function(self, name: &str, args: &[Expr]) -> DataFusionError {
        let (name, types) = (name.trim_start_matches('_'), self.type_names(args).join(", "));
        invalid("42883", format!("function {name}({types}) does not exist: cast its arguments"))
    }

    pub(super) fn type_names(self, values: &[Expr]) -> Vec<String> {
        let name = |value: &Expr| match (self.type_of(value), value.get_type(self.schema)) {
            (Ok(own), Ok(data_type)) if own != Unknown => type_name(&data_type),
            _ => "unknown".to_owned(),
        };
        values.iter().map(name).collect()
    }

    /// DataFusion's `to_timestamp_millis` and its relatives would count from 1970 on the clock of the session.
    fn counted_from_utc(self, function: &ScalarUDF, mut args: Vec<Expr>) -> Result<Expr> {
        let mut options = ConfigOptions::new();
        options.execution.time_zone = "UTC".parse().ok();
        if args[0].get_type(self.schema)? == NUMERIC {
            args = vec![self.coerce(args.remove(0), Int8)?];
        }
        let call = function.inner().with_updated_config(&options).unwrap_or_else(|| function.clone()).call(args);
        match self.resolver.is_postgres {
            true => self.cast(call, &Instant.to_arrow(&self.resolver.calendar.zone_name)),
            false => Ok(call),
        }
    }

    /// Unlike a cast, `concat` writes `t` and `f`.
    fn output_text(self, value: Expr, own: ValueType) -> Result<Expr> {
        match own {
            Bool => when(value.clone(), lit("t")).when(!value, lit("f")).end(),
            _ => self.coerce(value, Text),
        }
    }

    /// The result has the type of the first argument, unless no operator compares the two as they are.
    fn null_if(self, both: Vec<Expr>) -> Result<Expr> {
        let types = self.types_of(&both)?;
        let keeps_type = types.iter().all(|one| one.is_integer()) || types.iter().all(|one| one.is_point_in_time());
        let value = match types[0] {
            Float4 if types[1].is_number() => both[0].clone(),
            _ if keeps_type => both[0].clone(),
            _ if types[1] == Float4 && types[0] != Unknown => self.coerce(both[0].clone(), Float8)?,
            _ => self.unify(both.clone())?.remove(0),
        };
        let null = lit(ScalarValue::try_from(value.get_type(self.schema)?)?);
        when(self.binary(both[0].clone(), Operator::Eq, both[1].clone())?, null).otherwise(value)
    }

    /// DataFusion would compare the months first, then the days.
    fn extreme_interval(self, values: Vec<Expr>, is_greatest: bool) -> Result<Expr> {
        let values = values.into_iter().map(|one| self.coerce(one, Interval)).collect::<Result<Vec<_>>>()?;
        let list = make_array(values);
        Ok(self.of_collected("_first_in_order", &[list, lit(is_greatest)])?.unwrap_or_default())
    }
}

/// Returns how far arguments are from a signature, or `None` if they do not fit it. PostgreSQL prefers the widest type
/// of each kind. It refuses the narrowing casts that come last here, which releases without `numeric` did not need.
fn distance(overload: &Overload, types: &[ValueType], is_operator: bool) -> Option<u32> {
    let each = overload.parameters.iter().zip(types).map(|(to, from)| match (*from, *to) {
        (from, to) if from == to => Some(0),
        (Unknown, to) if is_operator && types.contains(&to) => Some(0),
        (Unknown, Text | Float8 | Instant | Interval | Int4) => Some(1),
        (Unknown, _) => Some(2),
        (from, to) if from.widens_to(to) => {
            Some(if to.is_integer() { 9 } else { 11 - u32::from(matches!(to, Float8 | Instant)) })
        }
        (Int8, Int4) | (Text, Json) => Some(50),
        (Numeric, Int4) if !is_operator => Some(60),
        _ => None,
    });
    each.sum::<Option<u32>>().filter(|_| overload.parameters.len() == types.len())
}
