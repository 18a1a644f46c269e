//! Arithmetic of floats that fails as PostgreSQL's does, where finite numbers would give an infinity or NaN.

use std::sync::Arc;

use datafusion::arrow::array::{Array, AsArray, Float64Array};
use datafusion::arrow::compute::cast;
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::{DataType, FieldRef, Float64Type};
use datafusion::common::{DataFusionError, Result};
use datafusion::logical_expr::{
    ColumnarValue, Operator, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};

use super::{ArrayKernel, array_function, same_types};
use crate::error::{for_client, invalid};
use crate::numeric::division_by_zero;
use crate::numeric::powers::no_logarithm;

/// The functions that can leave the finite numbers.
const CHECKED: [&str; 15] = [
    "acos", "acosh", "asin", "atanh", "cos", "degrees", "exp", "ln", "log", "log10", "log2", "power", "sin", "sqrt",
    "tan",
];

/// A function, and the check of its results.
#[derive(PartialEq, Eq, Hash, Debug)]
struct CheckedFunction(Arc<ScalarUDF>);

/// Returns the function that replaces an operator of two floats of one type.
pub(crate) fn checked_operator(operator: Operator) -> Option<ScalarUDF> {
    let (name, call): (_, ArrayKernel) = match operator {
        Operator::Plus => ("add_floats", |both| Ok(numeric::add(&both[0], &both[1])?)),
        Operator::Minus => ("subtract_floats", |both| Ok(numeric::sub(&both[0], &both[1])?)),
        Operator::Multiply => ("multiply_floats", |both| Ok(numeric::mul(&both[0], &both[1])?)),
        Operator::Divide => ("divide_floats", |both| Ok(numeric::div(&both[0], &both[1])?)),
        Operator::Modulo => ("remainder_of_floats", |both| Ok(numeric::rem(&both[0], &both[1])?)),
        _ => return None,
    };
    Some(CheckedFunction(Arc::new(array_function(name, same_types::<2>, call))).into())
}

/// Returns the function that replaces one whose result is a float, if it needs a check.
pub(crate) fn checked_function(function: &Arc<ScalarUDF>) -> Option<Arc<ScalarUDF>> {
    CHECKED.contains(&function.name()).then(|| Arc::new(CheckedFunction(Arc::clone(function)).into()))
}

pub(crate) fn overflow() -> DataFusionError {
    invalid("22003", "value out of range: a result is too large for a float")
}

/// Returns the error for a result that is not finite, unless its arguments justify it.
fn fault(name: &str, result: f64, arguments: &[f64]) -> Option<DataFusionError> {
    if arguments.iter().any(|one| one.is_nan()) {
        return None;
    }
    let is_finite = arguments.iter().all(|one| one.is_finite());
    match (name, arguments) {
        ("divide_floats" | "remainder_of_floats", [_, 0.0]) => Some(division_by_zero()),
        _ if name.ends_with("_floats") => is_finite.then(overflow),
        ("ln" | "log" | "log10" | "log2", _) => (result != f64::INFINITY || is_finite).then(no_logarithm),
        ("sqrt" | "power", [base, ..]) if result.is_nan() || *base == 0.0 => {
            Some(invalid("2201F", format!("{name} is not defined for {base} here")))
        }
        _ if result.is_nan() => Some(invalid("22003", format!("the argument of {name} is out of its range"))),
        _ => (is_finite && name != "atanh").then(overflow),
    }
}

impl ScalarUDFImpl for CheckedFunction {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.0.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.0.return_type(types)
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        self.0.return_field_from_args(call)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (arguments, rows) = (call.args.clone(), call.number_rows);
        let floats = |value: &ColumnarValue| -> Result<Float64Array> {
            Ok(cast(&value.to_array(rows)?, &DataType::Float64)?.as_primitive::<Float64Type>().clone())
        };
        // These two check their arguments themselves, but their errors have no SQLSTATE.
        let result = self.0.invoke_with_args(call).map_err(|error| match self.name() {
            "sqrt" | "power" => invalid("2201F", for_client(&error).message),
            _ => error,
        })?;
        let values = floats(&result)?;
        if values.values().iter().all(|value| value.is_finite()) {
            return Ok(result);
        }
        let arguments = arguments.iter().map(floats).collect::<Result<Vec<_>>>()?;
        for row in (0..values.len()).filter(|row| values.is_valid(*row) && !values.value(*row).is_finite()) {
            let own = Vec::from_iter(arguments.iter().map(|argument| argument.value(row)));
            fault(self.name(), values.value(row), &own).map_or(Ok(()), Err)?;
        }
        // Arrow sorts a NaN by its sign, and SQL puts all after the numbers.
        let unsigned = values.unary::<_, Float64Type>(|value| if value.is_nan() { f64::NAN } else { value });
        Ok(ColumnarValue::Array(cast(&unsigned, &result.data_type())?))
    }
}
