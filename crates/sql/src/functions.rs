//! All functions: those of DataFusion, our own for time series, and the routines. Those that only stand for another
//! expression are in `rewrite`.

mod anomaly; // anomaly_score
pub(crate) mod bucket; // time_bucket and its relatives
pub(crate) mod calendar_frame; // window frames of local days
pub(crate) mod exact; // sums, means and deviations
pub(crate) mod finite; // arithmetic of floats that fails on overflow
mod forecast; // forecast
pub(crate) mod numeric_sum; // the sum of numeric values
mod regular_series; // a series at equal steps, and its seasons
mod selector; // first, last and the selectors

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, Int32Array, ListArray, StringArray};
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::compute::{cast, take};
use datafusion::arrow::datatypes::{DataType, Float64Type, Int64Type, TimeUnit};
use datafusion::catalog::TableFunction;
use datafusion::common::Result;
use datafusion::execution::SessionStateDefaults;
use datafusion::functions::math::expr_fn::round;
use datafusion::logical_expr::planner::ExprPlanner;
use datafusion::logical_expr::{
    AggregateUDF, ColumnarValue, Expr, Operator, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
    WindowUDF,
};

use crate::error::invalid;
use crate::postgres_types::PostgresType;
use crate::resolve::{BLANK_PADDED, NEGATIVE, ONE_BYTE, POSITIVE, TYPED, WITH_EACH, WITH_MODIFIERS};
use crate::routines::{self, Overload};

pub(crate) const SKIP_NAN: &str = "skip_nan";
/// Takes the list of a subquery's rows, and fails if it has several.
pub(crate) const ONLY_ROW: &str = "_only_row";
/// Takes the arguments of `locf`, and is true in the windows before the first value that it can carry forward.
pub(crate) const BEFORE_VALUES: &str = "_before_values";
/// The functions without a signature that the resolver replaces.
const RESOLVED: [&str; 13] = [
    TYPED,
    NEGATIVE,
    POSITIVE,
    WITH_MODIFIERS,
    BLANK_PADDED,
    ONE_BYTE,
    WITH_EACH,
    "pg_typeof",
    "_mode",
    "_percentile_cont",
    "_percentile_disc",
    "_counter_agg",
    "_time_weight",
];

/// The functions by their names and aliases. Names that begin with `_` are not for users.
#[derive(Debug)]
pub(crate) struct Functions {
    pub(crate) scalars: BTreeMap<String, Arc<ScalarUDF>>,
    pub(crate) aggregates: BTreeMap<String, Arc<AggregateUDF>>,
    pub(crate) windows: BTreeMap<String, Arc<WindowUDF>>,
    pub(crate) tables: Vec<Arc<TableFunction>>,
    pub(crate) planners: Vec<Arc<dyn ExprPlanner>>,
    pub(crate) overloads: BTreeMap<&'static str, Vec<Overload>>,
}

/// A function of whole arrays. Its name identifies it.
#[derive(Debug)]
struct ArrayFunction {
    name: &'static str,
    signature: Signature,
    /// Returns the types to which the arguments are cast, and that of the result. `None` if they do not fit.
    types: TypeRule,
    call: ArrayKernel,
}

type TypeRule = fn(&[DataType]) -> Option<(Vec<DataType>, DataType)>;
/// Computes a function for whole arrays.
type ArrayKernel = fn(&[ArrayRef]) -> Result<ArrayRef>;

impl Functions {
    pub(crate) fn new() -> Self {
        let mut scalars = SessionStateDefaults::default_scalar_functions();
        scalars.extend(bucket::functions().into_iter().chain(own_scalars()).map(Arc::new));
        let mut aggregates = SessionStateDefaults::default_aggregate_functions();
        aggregates.extend(selector::functions().chain([forecast::function(), numeric_sum::function()]).map(Arc::new));
        let mut windows = SessionStateDefaults::default_window_functions();
        windows.push(Arc::new(anomaly::function()));
        let (mut scalars, overloads) = (by_name(scalars, |one| (one.name(), one.aliases())), routines::overloads());
        // DataFusion must know a name before the resolver sees its call.
        for name in overloads.keys().copied().chain(RESOLVED) {
            let stand_in = || array_function(name, |_| None, |_| unreachable!("it takes no arguments"));
            scalars.entry(name.to_owned()).or_insert_with(|| Arc::new(stand_in()));
        }
        Self {
            scalars,
            aggregates: by_name(aggregates, |function| (function.name(), function.aliases())),
            windows: by_name(windows, |function| (function.name(), function.aliases())),
            tables: SessionStateDefaults::default_table_functions(),
            planners: SessionStateDefaults::default_expr_planners(),
            overloads,
        }
    }

    /// True if DataFusion has a function of this name.
    pub(crate) fn is_native(&self, name: &str) -> bool {
        self.scalars.get(name).is_some_and(|function| function.inner().downcast_ref::<ArrayFunction>().is_none())
    }
}

fn by_name<T>(functions: Vec<Arc<T>>, names: fn(&T) -> (&str, &[String])) -> BTreeMap<String, Arc<T>> {
    let entries = functions.iter().flat_map(|function| {
        let (name, aliases) = names(function);
        aliases.iter().cloned().chain([name.to_owned()]).map(|name| (name, Arc::clone(function)))
    });
    entries.collect()
}

fn own_scalars() -> [ScalarUDF; 8] {
    let unfilled = |_: &[ArrayRef]| {
        Err(invalid(
            "42000",
            "locf and interpolate need GROUP BY time_bucket_gapfill or date_bin_gapfill in their query",
        ))
    };
    [
        array_function(
            "epoch_ns",
            |types| Some((vec![in_nanos(only(types)?)?], DataType::Int64)),
            |arrays| Ok(cast(&arrays[0], &DataType::Int64)?),
        ),
        array_function("locf", |types| fill_types(types, types.first()?, types.first()?), unfilled),
        array_function(BEFORE_VALUES, |types| fill_types(types, types.first()?, &DataType::Boolean), unfilled),
        array_function(
            "interpolate",
            |types| fill_types(types, &DataType::Float64, &DataType::Float64).filter(|_| types[0].is_numeric()),
            unfilled,
        ),
        array_function(
            "format_type",
            |types| (types.len() == 2).then(|| (vec![DataType::Int64; 2], DataType::Utf8)),
            |arrays| {
                let ids = arrays[0].as_primitive::<Int64Type>().iter();
                let name = |id: i64| {
                    PostgresType::with_id(id as u32).map_or_else(|| "???".to_owned(), PostgresType::display_name)
                };
                Ok(Arc::new(StringArray::from_iter(ids.map(|id| id.map(name)))))
            },
        ),
        array_function(
            "quote_ident",
            |types| only(types).map(|_| (vec![DataType::Utf8], DataType::Utf8)),
            |arrays| {
                Ok(Arc::new(StringArray::from_iter(
                    arrays[0].as_string::<i32>().iter().map(|name| name.map(quote_name)),
                )))
            },
        ),
        skip_nan_function(),
        array_function(
            ONLY_ROW,
            |types| {
                if let [DataType::List(item)] = types { Some((types.to_vec(), item.data_type().clone())) } else { None }
            },
            |arrays| only_rows(arrays[0].as_list()),
        ),
    ]
}

fn only_rows(lists: &ListArray) -> Result<ArrayRef> {
    let places = (0..lists.len()).map(|row| match if lists.is_valid(row) { lists.value_length(row) } else { 0 } {
        0 => Ok(None),
        1 => Ok(Some(lists.value_offsets()[row])),
        _ => Err(invalid("21000", "a subquery that stands for one value has several rows: aggregate, or add LIMIT 1")),
    });
    Ok(take(lists.values(), &places.collect::<Result<Int32Array>>()?, None)?)
}

fn quote_name(name: &str) -> String {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
    let is_reserved =
        ["time", "user", "group", "order", "table", "end", "from", "limit", "offset", "to"].contains(&name);
    match name.chars().all(is_plain) && name.starts_with(|c: char| !c.is_ascii_digit()) && !is_reserved {
        true => name.to_owned(),
        false => format!("\"{}\"", name.replace('"', "\"\"")),
    }
}

/// Returns NULL in place of NaN.
pub(crate) fn skip_nan(value: Expr) -> Expr {
    skip_nan_function().call(vec![value])
}

fn skip_nan_function() -> ScalarUDF {
    array_function(
        SKIP_NAN,
        |types| only(types).map(|_| floats()),
        |arrays| {
            let values = arrays[0].as_primitive::<Float64Type>();
            Ok(Arc::new(values.unary_opt::<_, Float64Type>(|value| (!value.is_nan()).then_some(value))))
        },
    )
}

/// Adds, subtracts or multiplies integers of one type, and fails if the result does not fit it.
pub(crate) fn checked(operator: Operator, left: Expr, right: Expr) -> Expr {
    let function = match operator {
        Operator::Plus => array_function("add", same_types::<2>, |both| Ok(numeric::add(&both[0], &both[1])?)),
        Operator::Minus => array_function("subtract", same_types::<2>, |both| Ok(numeric::sub(&both[0], &both[1])?)),
        _ => array_function("multiply", same_types::<2>, |both| Ok(numeric::mul(&both[0], &both[1])?)),
    };
    function.call(vec![left, right])
}

/// Rounds as PostgreSQL's casts do: halves of decimals away from zero, and those of floats to the even neighbour.
pub(crate) fn nearest_whole(value: Expr, is_decimal: bool) -> Expr {
    if is_decimal {
        return round(vec![value]);
    }
    let function = array_function("round_half_even", same_types::<1>, |arrays| {
        let floats = cast(&arrays[0], &DataType::Float64)?;
        Ok(Arc::new(floats.as_primitive::<Float64Type>().unary::<_, Float64Type>(f64::round_ties_even)))
    });
    function.call(vec![value])
}

fn only(types: &[DataType]) -> Option<&DataType> {
    types.first().filter(|_| types.len() == 1)
}

fn same_types<const N: usize>(types: &[DataType]) -> Option<(Vec<DataType>, DataType)> {
    (types.len() == N).then(|| (types.to_vec(), types[0].clone()))
}

/// A function that fills gaps takes a value, and perhaps `treat_null_as_missing`.
fn fill_types(types: &[DataType], value: &DataType, result: &DataType) -> Option<(Vec<DataType>, DataType)> {
    let arguments = [value.clone(), DataType::Boolean];
    matches!(types.len(), 1 | 2).then(|| (arguments[..types.len()].to_vec(), result.clone()))
}

fn floats() -> (Vec<DataType>, DataType) {
    (vec![DataType::Float64], DataType::Float64)
}

/// Returns the type of nanoseconds to which a time, a date or their text is cast.
fn in_nanos(data_type: &DataType) -> Option<DataType> {
    match data_type {
        DataType::Timestamp(_, zone) => Some(DataType::Timestamp(TimeUnit::Nanosecond, zone.clone())),
        DataType::Date32 | DataType::Utf8 | DataType::Null => Some(DataType::Timestamp(TimeUnit::Nanosecond, None)),
        _ => None,
    }
}

/// Makes the error for arguments of the wrong types.
fn wrong_arguments(name: &str, types: &[DataType]) -> datafusion::common::DataFusionError {
    let types: Vec<String> = types.iter().map(|one| PostgresType::of(one).display_name()).collect();
    invalid("42883", format!("function {name}({}) does not exist", types.join(", ")))
}

fn array_function(name: &'static str, types: TypeRule, call: ArrayKernel) -> ScalarUDF {
    ArrayFunction { name, signature: Signature::user_defined(Volatility::Immutable), types, call }.into()
}

impl PartialEq for ArrayFunction {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl Eq for ArrayFunction {}

impl Hash for ArrayFunction {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for ArrayFunction {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        (self.types)(types).map(|(arguments, _)| arguments).ok_or_else(|| wrong_arguments(self.name, types))
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        (self.types)(types).map(|(_, result)| result).ok_or_else(|| wrong_arguments(self.name, types))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays =
            call.args.iter().map(|argument| argument.to_array(call.number_rows)).collect::<Result<Vec<_>>>()?;
        Ok(ColumnarValue::Array(cast(&(self.call)(&arrays)?, call.return_field.data_type())?))
    }
}
