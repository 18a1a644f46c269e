//! `generate_series` and `range` in `FROM`, with constant bounds. DataFusion's series stream, and have no limit on
//! their length. They serve wherever no step depends on a clock change.

use std::sync::Arc;

use datafusion::arrow::array::{AsArray, RecordBatch, new_empty_array};
use datafusion::arrow::datatypes::DataType;
use datafusion::catalog::{MemTable, TableFunctionArgs, TableProvider};
use datafusion::common::{DFSchema, Result, ScalarValue};
use datafusion::datasource::ViewTable;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlanBuilder, cast, col, lit};

use crate::error::invalid;
use crate::identity::{Origin, ScanName};
use crate::planner::Planner;
use crate::value_type::ValueType;

/// Returns a view, since DataFusion would name the scan of a table after its function alone.
pub(crate) fn table(planner: &Planner, name: &str, arguments: Vec<Expr>) -> Result<Arc<dyn TableProvider>> {
    let origin = Origin::Series { function: name.to_owned(), arguments: arguments.clone() };
    let rows = rows_of(planner, name, arguments, &planner.resolver.identities.scan_name(origin))?;
    Ok(Arc::new(ViewTable::new(rows.build()?, None)))
}

fn rows_of(
    planner: &Planner,
    name: &str,
    mut arguments: Vec<Expr>,
    scan_name: &ScanName,
) -> Result<LogicalPlanBuilder> {
    let function = planner.functions.tables.iter().find(|function| function.name() == name);
    let function = function.ok_or_else(|| invalid("42883", format!("function {name} does not return a table")))?;
    let native = |arguments: &[Expr]| {
        let values = arguments.iter().map(|one| {
            // A series takes integers of one type only, and NULL only without one.
            Ok(match planner.fold(one.clone())? {
                Expr::Literal(value, _) if value.is_null() => lit(ScalarValue::Null),
                Expr::Literal(value, _) if value.data_type().is_integer() => lit(value.cast_to(&DataType::Int64)?),
                other => other,
            })
        });
        let values = values.collect::<Result<Vec<_>>>()?;
        function.create_table_provider_with_args(TableFunctionArgs::new(&values, &planner.state))
    };
    let schema = DFSchema::empty();
    let scope = planner.resolver.over(&schema);
    arguments = scope.adopt_all(arguments)?;
    if arguments.len() == 2 && !scope.types_of(&arguments)?.iter().any(|one| one.is_temporal()) {
        arguments.push(lit(1_i32));
    }
    let is_date = arguments.first().is_some_and(|first| matches!(scope.type_of(first), Ok(ValueType::Date)));
    let call =
        if is_date && !planner.catalog.is_postgres { None } else { scope.routine("generate_series", &arguments)? };
    let Some(Expr::ScalarFunction(call)) = call else { return scan_name.scan(native(&arguments)?) };
    let item = call.args[0].get_type(&schema)?;
    let step = planner.fold(call.args[2].clone())?;
    let is_fixed = match step.as_literal() {
        Some(ScalarValue::IntervalMonthDayNano(Some(step))) => (step.months, step.days) == (0, 0),
        _ => item.is_integer(),
    };
    let has_null = call
        .args
        .iter()
        .any(|one| planner.fold(one.clone()).is_ok_and(|one| one.as_literal().is_some_and(ScalarValue::is_null)));
    if name == "range" || is_fixed && !has_null {
        let rows = scan_name.scan(native(&call.args)?)?;
        let item = if planner.catalog.is_postgres { item } else { rows.schema().field(0).data_type().clone() };
        return rows.project([cast(col("value"), item).alias("value")]);
    }
    let list = call.func.invoke_with_args(datafusion::logical_expr::ScalarFunctionArgs {
        args: call.args.iter().map(|one| constant(planner, one)).collect::<Result<_>>()?,
        arg_fields: Vec::new(),
        number_rows: 1,
        return_field: Expr::ScalarFunction(call.clone()).to_field(&schema)?.1,
        config_options: Arc::clone(planner.state.config_options()),
    })?;
    let values = list.to_array(1)?.as_list::<i32>().iter().flatten().next().unwrap_or_else(|| new_empty_array(&item));
    let batch = RecordBatch::try_from_iter([("value", values)])?;
    scan_name.scan(Arc::new(MemTable::try_new(batch.schema(), vec![vec![batch]])?))
}

fn constant(planner: &Planner, bound: &Expr) -> Result<datafusion::logical_expr::ColumnarValue> {
    match planner.fold(bound.clone())? {
        Expr::Literal(value, _) => Ok(value.into()),
        _ => Err(invalid("22023", "a bound of this series cannot be computed: select it to see why")),
    }
}
