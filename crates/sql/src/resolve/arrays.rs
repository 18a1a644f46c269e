//! Resolves subscripts, slices and comparisons of arrays.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DataFusionError, Result};
use datafusion::functions_nested::expr_fn::{array_element, make_array};
use datafusion::logical_expr::{Expr, ExprSchemable, GetFieldAccess, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator;

use super::Scope;
use crate::error::{invalid, unsupported};
use crate::routines::arrays;
use crate::routines::kernel::{Kernel, KernelCall};
use crate::value_type::{INTERVAL, NUMERIC, ValueType};

pub(super) fn several_dimensions() -> DataFusionError {
    unsupported("an array of several dimensions is not supported: use rows, or json")
}

impl Scope<'_> {
    /// DataFusion would count a negative place from the end.
    pub(super) fn subscript(self, array: Expr, access: GetFieldAccess) -> Result<Expr> {
        let place = |place: Box<Expr>| self.coerce(self.adopt(*place)?, ValueType::Int8);
        match access {
            GetFieldAccess::ListIndex { key } => {
                Ok(array_element(array, self.routine("_not_negative", &[place(key)?])?.unwrap_or_default()))
            }
            GetFieldAccess::ListRange { start, stop, stride } if *stride == lit(1_i64) => {
                let result = array.get_type(self.schema)?;
                Ok(self.array_call("_slice", arrays::slice, result, vec![array, place(start)?, place(stop)?]))
            }
            _ => Err(unsupported("an array takes a number or first:last as its subscript")),
        }
    }

    /// Returns `None` unless it is a comparison of arrays.
    pub(super) fn compare_arrays(self, left: &Expr, operator: &BinaryOperator, right: &Expr) -> Result<Option<Expr>> {
        use BinaryOperator::{ArrowAt, AtArrow, Eq, Gt, GtEq, Lt, LtEq, NotEq, PGOverlap};
        let (left, operator, right) = match operator {
            _ if !self.is_list(left) && !self.is_list(right) => return Ok(None),
            ArrowAt => (right, &AtArrow, left),
            AtArrow | PGOverlap | Eq | NotEq | Lt | LtEq | Gt | GtEq => (left, operator, right),
            _ => return Ok(None),
        };
        let to = DataType::new_list(self.common_item(self.item_type(left)?, self.item_type(right)?), true);
        let args = vec![self.cast(left.clone(), &to)?, self.cast(right.clone(), &to)?, lit(operator.to_string())];
        Ok(Some(self.array_call("_compare_arrays", arrays::compare, DataType::Boolean, args)))
    }

    /// Resolves a call of [`super::WITH_EACH`].
    pub(super) fn compare_with_each(self, mut args: Vec<Expr>) -> Result<Expr> {
        let own = if self.type_of(&args[0])? == ValueType::Unknown {
            DataType::Null
        } else {
            args[0].get_type(self.schema)?
        };
        let item = self.common_item(own, self.item_type(&args[1])?);
        args[0] = make_array(vec![self.cast(std::mem::take(&mut args[0]), &item)?]);
        args[1] = self.cast(std::mem::take(&mut args[1]), &DataType::new_list(item, true))?;
        args[2] = self.coerce(std::mem::take(&mut args[2]), ValueType::Text)?;
        Ok(self.array_call(super::WITH_EACH, arrays::compare_with_each, DataType::Boolean, args))
    }

    /// Prepares the arguments of a function that searches the first for the second.
    pub(super) fn prepare_search(self, args: &mut [Expr]) -> Result<()> {
        let [array, sought, ..] = args else { return Ok(()) };
        let item = self.item_type(array)?;
        if item == NUMERIC || item == INTERVAL {
            *sought = self.cast(std::mem::take(sought), &item)?;
            let both = vec![std::mem::take(array), make_array(vec![sought.clone()])];
            *array = self.array_call("_spell_alike", arrays::spell_alike, DataType::new_list(item, true), both);
        }
        Ok(())
    }

    /// The items of a string or a parameter have no type yet.
    pub(super) fn item_type(self, array: &Expr) -> Result<DataType> {
        match array.get_type(self.schema)? {
            DataType::List(item) => Ok(item.data_type().clone()),
            _ if self.type_of(array)? == ValueType::Unknown => Ok(DataType::Null),
            _ => Err(invalid("42809", format!("{} is not an array", self.type_names(std::slice::from_ref(array))[0]))),
        }
    }

    /// Without a common type, the second is cast to the first, which fails if there is no such cast.
    fn common_item(self, first: DataType, second: DataType) -> DataType {
        match ValueType::common(&[ValueType::of(&first), ValueType::of(&second)]) {
            Some(common) => common.to_arrow(&self.resolver.calendar.zone_name),
            None if first.is_null() => second,
            None => first,
        }
    }

    fn array_call(self, name: &str, kernel: Kernel, result: DataType, args: Vec<Expr>) -> Expr {
        KernelCall::new(name, kernel, result, self.resolver.calendar.clone()).with(args)
    }
}
