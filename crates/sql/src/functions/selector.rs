//! Aggregates that select one row by its time or its value. All skip NULL and NaN. Of several values at one time the
//! greatest is taken, and of several times with one value the earliest, as in the shards.

use std::cmp::Ordering;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, StructArray, make_comparator};
use datafusion::arrow::compute::SortOptions;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, Float64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::{Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility};

use super::wrong_arguments;

const NAMES: [&str; 6] = ["first", "last", "selector_first", "selector_last", "selector_min", "selector_max"];

#[derive(PartialEq, Eq, Hash, Debug)]
struct Selector(&'static str, Signature);

/// The best row so far. Its value is NULL while there is none.
#[derive(Debug)]
struct SelectedRow {
    name: &'static str,
    value: ScalarValue,
    time: ScalarValue,
}

pub(super) fn functions() -> impl Iterator<Item = AggregateUDF> {
    NAMES.into_iter().map(|name| Selector(name, Signature::user_defined(Volatility::Immutable)).into())
}

fn pair(value: &DataType, time: &DataType) -> Fields {
    vec![Field::new("value", value.clone(), true), Field::new("time", time.clone(), true)].into()
}

impl AggregateUDFImpl for Selector {
    fn name(&self) -> &str {
        self.0
    }

    fn signature(&self) -> &Signature {
        &self.1
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        if types.len() == 2 { Ok(types.to_vec()) } else { Err(wrong_arguments(self.0, types)) }
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        let [value, time] = types else { return Err(wrong_arguments(self.0, types)) };
        Ok(if self.0.starts_with("selector") { DataType::Struct(pair(value, time)) } else { value.clone() })
    }

    fn accumulator(&self, call: AccumulatorArgs<'_>) -> Result<Box<dyn Accumulator>> {
        let [value, time] = [0, 1].map(|place| ScalarValue::try_from(call.expr_fields[place].data_type()));
        Ok(Box::new(SelectedRow { name: self.0, value: value?, time: time? }))
    }

    fn state_fields(&self, call: StateFieldsArgs<'_>) -> Result<Vec<FieldRef>> {
        let field = |(part, input): (&str, &FieldRef)| {
            Field::new(format!("{}[{part}]", call.name), input.data_type().clone(), true)
        };
        Ok(["value", "time"].into_iter().zip(call.input_fields).map(field).map(Arc::new).collect())
    }
}

impl SelectedRow {
    /// Tells from the order of two rows' values and times whether the first is better.
    fn is_better(&self, by_value: impl Fn() -> Ordering, by_time: Ordering) -> bool {
        let order = match self.name.trim_start_matches("selector_") {
            "first" => by_time.then_with(|| by_value().reverse()),
            "last" => by_time.then_with(by_value).reverse(),
            "min" => by_value().then(by_time),
            _ => by_value().reverse().then(by_time),
        };
        order == Ordering::Less
    }
}

impl Accumulator for SelectedRow {
    fn update_batch(&mut self, columns: &[ArrayRef]) -> Result<()> {
        let (values, times) = (&columns[0], &columns[1]);
        let by_value = make_comparator(values, values, SortOptions::default())?;
        let by_time = make_comparator(times, times, SortOptions::default())?;
        let (floats, nulls) = (values.as_primitive_opt::<Float64Type>(), values.logical_nulls());
        let rows = (0..values.len()).filter(|row| {
            let has_value = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(*row));
            has_value && times.is_valid(*row) && floats.is_none_or(|floats| !floats.value(*row).is_nan())
        });
        let best = rows
            .reduce(|best, row| if self.is_better(|| by_value(row, best), by_time(row, best)) { row } else { best });
        let Some(best) = best else { return Ok(()) };
        let (value, time) = (ScalarValue::try_from_array(values, best)?, ScalarValue::try_from_array(times, best)?);
        let order = |new: &ScalarValue, old| new.partial_cmp(old).unwrap_or(Ordering::Equal);
        if self.value.is_null() || self.is_better(|| order(&value, &self.value), order(&time, &self.time)) {
            (self.value, self.time) = (value, time);
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        if !self.name.starts_with("selector") {
            return Ok(self.value.clone());
        }
        let fields = pair(&self.value.data_type(), &self.time.data_type());
        let both = StructArray::try_new(fields, vec![self.value.to_array()?, self.time.to_array()?], None)?;
        Ok(ScalarValue::Struct(Arc::new(both)))
    }

    fn size(&self) -> usize {
        self.value.size() + self.time.size()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.value.clone(), self.time.clone()])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }
}
