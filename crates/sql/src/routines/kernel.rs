//! Runs the code of a routine for each row. A row with a NULL gives NULL.

use std::cell::RefCell;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Float64Array, Int64Array, IntervalMonthDayNanoArray, LargeBinaryArray,
    ListArray, StringArray, UInt64Array,
};
use datafusion::arrow::buffer::OffsetBuffer;
use datafusion::arrow::datatypes::{DataType, Float64Type, Int64Type};
use datafusion::common::{Result, ScalarValue};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

use super::patterns::CompiledPattern;
use crate::calendar::{Calendar, Interval, is_infinite, out_of_range, start_of_day};
use crate::error::invalid;
use crate::numeric::Numeric;
use crate::output::cell::{Cell, plain_array, strict_cast};
use crate::postgres_types::PostgresType;
use crate::value_type::{NUMERIC, ValueType};

pub(crate) type Kernel = fn(&Arguments<'_>) -> Result<Datum>;

/// The result for one row.
#[derive(Clone, Debug)]
pub(crate) enum Datum {
    Null,
    Bool(bool),
    /// An integer, the days of a date, or the nanoseconds of a time. It may be too large for its type.
    Int(i128),
    Float(f64),
    Numeric(Numeric),
    Text(String),
    Interval(Interval),
    List(Vec<Self>),
}

/// The arguments in one row. Each has the type of its signature, and a value.
pub(crate) struct Arguments<'a> {
    pub(crate) call: &'a KernelCall,
    /// A constant has one row.
    arrays: &'a [ArrayRef],
    row: usize,
    /// The pattern that an earlier row has compiled, which is nearly always that of this row too.
    pub(super) last_pattern: &'a RefCell<Option<CompiledPattern>>,
}

/// A routine whose types are chosen.
#[derive(Debug)]
pub(crate) struct KernelCall {
    pub(crate) name: String,
    pub(crate) result: DataType,
    /// Has the zone of the instants, and UTC for local times.
    pub(crate) calendar: Calendar,
    kernel: Kernel,
    signature: Signature,
}

impl KernelCall {
    pub(crate) fn new(name: &str, kernel: Kernel, result: DataType, calendar: Calendar) -> Self {
        let signature = Signature::variadic_any(Volatility::Immutable);
        Self { name: name.to_owned(), result, calendar, kernel, signature }
    }

    pub(crate) fn with(self, arguments: Vec<Expr>) -> Expr {
        ScalarUDF::from(self).call(arguments)
    }

    pub(crate) fn run(&self, arrays: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let arrays = arrays.iter().map(plain_array).collect::<Result<Vec<_>>>()?;
        let last_pattern = RefCell::default();
        let results = (0..rows).map(|row| match arrays.iter().all(|array| array.is_valid(row.min(array.len() - 1))) {
            true => (self.kernel)(&Arguments { call: self, arrays: &arrays, row, last_pattern: &last_pattern }),
            false => Ok(Datum::Null),
        });
        to_array(results.collect::<Result<_>>()?, &self.result)
    }
}

impl Arguments<'_> {
    fn at(&self, place: usize) -> (&ArrayRef, usize) {
        (&self.arrays[place], self.row.min(self.arrays[place].len() - 1))
    }

    pub(crate) fn count(&self) -> usize {
        self.arrays.len()
    }

    pub(crate) fn data_type(&self, place: usize) -> &DataType {
        self.arrays[place].data_type()
    }

    pub(crate) fn cell(&self, place: usize) -> Cell<'_> {
        let (array, row) = self.at(place);
        Cell::at(array, row).expect("a row with a NULL is not computed")
    }

    pub(crate) fn int(&self, place: usize) -> i64 {
        let (array, row) = self.at(place);
        array.as_primitive::<Int64Type>().value(row)
    }

    pub(crate) fn float(&self, place: usize) -> f64 {
        let (array, row) = self.at(place);
        array.as_primitive::<Float64Type>().value(row)
    }

    pub(crate) fn numeric(&self, place: usize) -> Numeric {
        let (array, row) = self.at(place);
        Numeric::decode(array.as_binary::<i64>().value(row))
    }

    pub(crate) fn text(&self, place: usize) -> &str {
        let (array, row) = self.at(place);
        array.as_string::<i32>().value(row)
    }

    pub(crate) fn list(&self, place: usize) -> ArrayRef {
        let (array, row) = self.at(place);
        array.as_list::<i32>().value(row)
    }

    /// A time of day is the interval since midnight.
    pub(crate) fn interval(&self, place: usize) -> Interval {
        match self.cell(place) {
            Cell::Interval(interval) => interval,
            Cell::TimeOfDay(nanos) => Interval::new(0, 0, nanos),
            other => unreachable!("{} has no interval in {other:?}", self.call.name),
        }
    }

    /// Returns the nanoseconds of a timestamp, which may be infinite, or of the start of a date.
    pub(crate) fn time(&self, place: usize) -> Result<i64> {
        match self.cell(place) {
            Cell::Time(nanos, _) => nanos.try_into().map_err(out_of_range),
            _ => self.finite(place)?.try_into().map_err(out_of_range),
        }
    }

    /// Like [`Self::time`], for all dates. Refuses an infinity.
    pub(crate) fn finite(&self, place: usize) -> Result<i128> {
        match self.cell(place) {
            Cell::Time(nanos, _) if !nanos.try_into().is_ok_and(is_infinite) => Ok(nanos),
            Cell::Date(days) if days != i32::MIN && days != i32::MAX => Ok(start_of_day(days)),
            _ => Err(invalid("22008", format!("{} needs a finite time", self.call.name))),
        }
    }

    /// Returns what the clock of the calendar shows at a time.
    pub(crate) fn local(&self, place: usize) -> Result<i128> {
        let (calendar, time) = (&self.call.calendar, self.finite(place)?);
        if calendar.is_utc() { Ok(time) } else { calendar.local(time) }
    }
}

/// Fails if a value does not fit the type.
pub(crate) fn to_array(values: Vec<Datum>, to: &DataType) -> Result<ArrayRef> {
    macro_rules! all {
        ($variant:ident) => {
            values.into_iter().map(|value| if let Datum::$variant(value) = value { Some(value) } else { None })
        };
    }
    let too_large = |value: &dyn std::fmt::Display| match ValueType::of(to).is_temporal() {
        true => out_of_range(()),
        false => invalid("22003", format!("{value} is out of range for type {}", PostgresType::of(to).display_name())),
    };
    let array: ArrayRef = match to {
        DataType::Boolean => Arc::new(BooleanArray::from_iter(all!(Bool))),
        &NUMERIC => Arc::new(LargeBinaryArray::from_iter(all!(Numeric).map(|value| Some(value?.encode())))),
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => Arc::new(StringArray::from_iter(all!(Text))),
        DataType::Interval(_) => Arc::new(IntervalMonthDayNanoArray::from_iter(all!(Interval))),
        DataType::Float32 | DataType::Float64 => Arc::new(Float64Array::from_iter(all!(Float))),
        DataType::List(item) => {
            let lists: Vec<_> = all!(List).collect();
            let offsets = OffsetBuffer::from_lengths(lists.iter().map(|list| list.as_ref().map_or(0, Vec::len)));
            let nulls = lists.iter().map(Option::is_some).collect();
            let items = to_array(lists.into_iter().flatten().flatten().collect(), item.data_type())?;
            Arc::new(ListArray::try_new(Arc::clone(item), offsets, items, Some(nulls))?)
        }
        DataType::UInt64 => {
            let checked = all!(Int).map(|value| value.map(|value| value.try_into().map_err(|_| too_large(&value))));
            Arc::new(checked.map(Option::transpose).collect::<Result<UInt64Array>>()?)
        }
        _ => {
            let bits = 8 * to.primitive_width().unwrap_or(8) - 1;
            let check = |value: i128| match (-1 << bits..1 << bits).contains(&value) {
                true => Ok(value as i64),
                false => Err(too_large(&value)),
            };
            let whole = all!(Int).map(|value| value.map(check).transpose()).collect::<Result<Int64Array>>()?;
            // Arrow makes dates only of 32 bits.
            if bits == 31 { strict_cast(&(Arc::new(whole) as _), &DataType::Int32)? } else { Arc::new(whole) }
        }
    };
    match to {
        // A cast would take the numbers for local times.
        DataType::Timestamp(..) => {
            Ok(datafusion::arrow::array::make_array(array.to_data().into_builder().data_type(to.clone()).build()?))
        }
        _ => strict_cast(&array, to),
    }
}

impl PartialEq for KernelCall {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, &self.result, &self.calendar.zone_name) == (&other.name, &other.result, &other.calendar.zone_name)
    }
}

impl Eq for KernelCall {}

impl Hash for KernelCall {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

impl ScalarUDFImpl for KernelCall {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        Ok(self.result.clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let arrays = call.args.iter().map(|argument| argument.to_array(1)).collect::<Result<Vec<_>>>()?;
        // Without a row, a constant that would fail is not computed.
        match call.number_rows > 0 && call.args.iter().all(|argument| matches!(argument, ColumnarValue::Scalar(_))) {
            true => ScalarValue::try_from_array(&self.run(&arrays, 1)?, 0).map(ColumnarValue::Scalar),
            false => self.run(&arrays, call.number_rows).map(ColumnarValue::Array),
        }
    }
}
