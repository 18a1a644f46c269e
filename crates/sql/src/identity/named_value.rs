//! A function that returns its argument, and only gives it a name. An alias would not do: the resolver and DataFusion
//! both remove those from the parts of an expression.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, FieldRef};
use datafusion::common::Result;
use datafusion::logical_expr::simplify::{ExprSimplifyResult, SimplifyContext};
use datafusion::logical_expr::{
    ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDFImpl, Signature, Volatility,
};

#[derive(PartialEq, Eq, Hash, Debug)]
pub(super) struct NamedValue {
    name: String,
    /// The name of a column that selects the value.
    column: String,
    signature: Signature,
}

impl NamedValue {
    pub(super) fn new(name: String, column: String) -> Self {
        Self { name, column, signature: Signature::any(1, Volatility::Immutable) }
    }
}

impl ScalarUDFImpl for NamedValue {
    fn name(&self) -> &str {
        &self.name
    }

    fn schema_name(&self, _: &[Expr]) -> Result<String> {
        Ok(self.column.clone())
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(types[0].clone())
    }

    fn return_field_from_args(&self, arguments: ReturnFieldArgs<'_>) -> Result<FieldRef> {
        Ok(Arc::clone(&arguments.arg_fields[0]))
    }

    /// The steps of the plan have their names by now, and later rules look for the bare subquery.
    fn simplify(&self, mut arguments: Vec<Expr>, _: &SimplifyContext) -> Result<ExprSimplifyResult> {
        Ok(ExprSimplifyResult::Simplified(arguments.remove(0)))
    }

    fn invoke_with_args(&self, mut call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(call.args.remove(0))
    }
}
