//! Sums, means and deviations as the shards compute them: exact until the result is rounded, without NaN, and with an
//! error for an integer sum that does not fit.

use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Float64Type, Int64Type, UInt64Type};
use datafusion::common::{DataFusionError, Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::utils::AggregateOrderSensitivity;
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, ReversedUDAF, Signature, Volatility};
use meridian_query::kernels::{Moments, whole_mean};
use meridian_sql_wire::SqlError;
use meridian_types::Code;

use crate::error::external;

/// The names that DataFusion's own functions have.
const NAMES: [&str; 6] = ["sum", "avg", "stddev", "stddev_pop", "var", "var_pop"];

#[derive(PartialEq, Eq, Hash, Debug)]
struct ExactAggregate(&'static str, Signature);

#[derive(Debug)]
struct ExactSums {
    name: &'static str,
    input: DataType,
    needs_squares: bool,
    /// The finite floats.
    floats: Moments,
    /// The sum of the integers, their number, and the numbers of positive and of negative infinities.
    counts: [i128; 4],
}

/// Returns the function that replaces DataFusion's of this name.
pub(crate) fn exact_aggregate(name: &str) -> Option<Arc<AggregateUDF>> {
    let name = NAMES.into_iter().find(|known| *known == name)?;
    Some(Arc::new(ExactAggregate(name, Signature::any(1, Volatility::Immutable)).into()))
}

impl ExactAggregate {
    fn sums(&self, call: &AccumulatorArgs<'_>, slides: bool) -> Box<dyn Accumulator> {
        let (name, input) = (self.0, call.expr_fields[0].data_type().clone());
        let needs_squares = slides || !matches!(name, "sum" | "avg");
        Box::new(ExactSums { name, input, needs_squares, floats: Moments::default(), counts: [0; 4] })
    }
}

impl AggregateUDFImpl for ExactAggregate {
    fn name(&self) -> &str {
        self.0
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(if self.0 == "sum" { types[0].clone() } else { DataType::Float64 })
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(self.sums(&call, false))
    }

    fn create_sliding_accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        Ok(self.sums(&call, true))
    }

    fn state_fields(&self, call: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        Ok(vec![Arc::new(Field::new(format!("{}[sums]", call.name), DataType::Binary, true))])
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        ReversedUDAF::Identical
    }
}

impl ExactSums {
    /// Adds values, or with a sign of -1 takes them back.
    fn take(&mut self, values: &ArrayRef, sign: i128) {
        let [sum, count, positive, negative] = &mut self.counts;
        let mut whole = |value: i128| (*sum, *count) = (*sum + sign * value, *count + sign);
        match self.input {
            DataType::Int64 => {
                values.as_primitive::<Int64Type>().iter().flatten().for_each(|value| whole(value.into()))
            }
            DataType::UInt64 => {
                values.as_primitive::<UInt64Type>().iter().flatten().for_each(|value| whole(value.into()))
            }
            _ => {
                for value in values.as_primitive::<Float64Type>().iter().flatten().filter(|value| !value.is_nan()) {
                    match value {
                        f64::INFINITY => *positive += sign,
                        f64::NEG_INFINITY => *negative += sign,
                        _ if sign > 0 => self.floats.add(value, self.needs_squares),
                        _ => self.floats.remove_squared(value),
                    }
                }
            }
        }
    }

    fn float_result(&self) -> Option<f64> {
        let infinite = match self.counts {
            [.., 0, 0] if self.floats.count() == 0 => return None,
            [.., 0, 0] => None,
            [.., _, 0] => Some(f64::INFINITY),
            [.., 0, _] => Some(f64::NEG_INFINITY),
            _ => Some(f64::NAN),
        };
        let spread = match self.name {
            "sum" => return Some(infinite.unwrap_or_else(|| self.floats.sum())),
            "avg" => return Some(infinite.unwrap_or_else(|| self.floats.mean())),
            "var" => self.floats.sample_variance(),
            "var_pop" => self.floats.variance(),
            "stddev" => self.floats.sample_variance().sqrt(),
            _ => self.floats.variance().sqrt(),
        };
        Some(spread).filter(|spread| !spread.is_nan() && infinite.is_none())
    }
}

impl Accumulator for ExactSums {
    fn update_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.take(&values[0], 1);
        Ok(())
    }

    fn retract_batch(&mut self, values: &[ArrayRef]) -> Result<()> {
        self.take(&values[0], -1);
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        self.needs_squares
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let [sum, count, ..] = self.counts;
        let overflow = |_| {
            let text = "the sum does not fit an integer of 64 bits: cast the values to float8 or numeric";
            external(SqlError::new(Code::SumOverflow, "22003", text))
        };
        let whole = (count > 0).then_some(sum);
        Ok(match (self.name, &self.input) {
            (_, DataType::Float64) => ScalarValue::Float64(self.float_result()),
            ("sum", DataType::Int64) => ScalarValue::Int64(whole.map(i64::try_from).transpose().map_err(overflow)?),
            ("sum", _) => ScalarValue::UInt64(whole.map(u64::try_from).transpose().map_err(overflow)?),
            _ => ScalarValue::Float64(whole.map(|sum| whole_mean(sum, count as u64))),
        })
    }

    fn size(&self) -> usize {
        size_of::<Self>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        let counts = self.counts.iter().flat_map(|count| count.to_le_bytes());
        Ok(vec![ScalarValue::Binary(Some(counts.chain(self.floats.encode()).collect()))])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        for state in states[0].as_binary::<i32>().iter().flatten() {
            let (counts, floats) = state.split_at(size_of_val(&self.counts));
            self.counts.iter_mut().zip(counts.as_chunks().0).for_each(|(own, more)| *own += i128::from_le_bytes(*more));
            self.floats.join(Moments::decode(floats).map_err(|error| DataFusionError::Internal(error.to_string()))?);
        }
        Ok(())
    }
}
