//! Gives each expression the type and the meaning that it has in PostgreSQL, while DataFusion plans it. DataFusion has
//! hooks only for operators and functions, so `rewrite` puts each other kind of expression into a call of [`TYPED`].
//!
//! Clients of InfluxDB 3 keep DataFusion's types and the names of its columns. For them, only what DataFusion lacks or
//! gets wrong is replaced. Why: docs/internals/design/sql.md.

mod aggregates; // aggregates and window functions
mod arrays; // subscripts and comparisons of arrays
mod calls; // chooses among the signatures of a function
pub(crate) mod casts; // constants, casts and common types
mod operators; // arithmetic and comparisons
pub(crate) mod relations; // UNION and VALUES

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{DFSchema, Result};
use datafusion::logical_expr::expr::{Case, ScalarFunction};
use datafusion::logical_expr::planner::{
    ExprPlanner, PlannerResult, RawAggregateExpr, RawBinaryExpr, RawFieldAccessExpr, RawScalarExpr, TypePlanner,
};
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlanBuilder, Operator, Subquery, binary_expr};
use datafusion::sql::sqlparser::ast;
use parking_lot::Mutex;

use crate::calendar::Calendar;
use crate::error::unsupported;
use crate::functions::Functions;
use crate::identity::Identities;
use crate::value_type::{JSON, NUMERIC, ValueType};

/// Marks an expression for the resolver. With a second one, it takes the name of that.
pub(crate) const TYPED: &str = "_typed";
/// Stands for the sign `-`.
pub(crate) const NEGATIVE: &str = "_negative";
/// Stands for the sign `+`.
pub(crate) const POSITIVE: &str = "_positive";
/// Stands for `ANY` or `ALL` with an array. Takes the value, the array, the operator, and true for `ANY`.
pub(crate) const WITH_EACH: &str = "_with_each";
/// Follows a cast to `char(n)`. Takes the value and the length.
pub(crate) const BLANK_PADDED: &str = "_blank_padded";
/// Stands for a cast to `"char"`. Takes the value, and 1 for a cast to an array.
pub(crate) const ONE_BYTE: &str = "_one_byte";
/// Follows a cast to a type with a length or precision. Takes the value, that size, and the scale.
pub(crate) const WITH_MODIFIERS: &str = "_with_modifiers";

/// The hooks for one request.
#[derive(Debug)]
pub(crate) struct Resolver {
    pub(crate) calendar: Calendar,
    pub(crate) is_postgres: bool,
    functions: Arc<Functions>,
    checks_floats: AtomicBool,
    /// The type that each placeholder got first.
    pub(crate) parameters: Mutex<BTreeMap<String, DataType>>,
    pub(crate) identities: Identities,
}

/// The resolver, for expressions over some columns.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    resolver: &'a Resolver,
    schema: &'a DFSchema,
}

impl Resolver {
    pub(crate) fn new(calendar: Calendar, is_postgres: bool, functions: Arc<Functions>) -> Self {
        let (parameters, identities) = <_>::default();
        Self { calendar, is_postgres, functions, checks_floats: is_postgres.into(), parameters, identities }
    }

    /// True if an overflow of floats, or their division by zero, is an error. Queries of InfluxDB 3 get an infinity.
    pub(crate) fn checks_floats(&self) -> bool {
        self.checks_floats.load(Ordering::Relaxed)
    }

    /// Turns the checks on for any protocol, so that no such infinity changes what is stored.
    pub(crate) fn check_floats(&self) {
        self.checks_floats.store(true, Ordering::Relaxed);
    }

    pub(crate) fn over<'a>(&'a self, schema: &'a DFSchema) -> Scope<'a> {
        Scope { resolver: self, schema }
    }

    /// Replaces an expression. For clients of InfluxDB 3 it keeps its name, which may become that of a column.
    fn replace(&self, original: Expr, resolve: impl FnOnce(Expr) -> Result<Expr>) -> Result<Expr> {
        let name = (!self.is_postgres).then(|| original.schema_name().to_string());
        Ok(with_name(resolve(original)?, name))
    }
}

fn with_name(expression: Expr, name: Option<String>) -> Expr {
    match name.filter(|name| *name != expression.schema_name().to_string()) {
        Some(name) => expression.alias(name),
        None => expression,
    }
}

impl ExprPlanner for Resolver {
    fn plan_binary_op(&self, mut both: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        let scope = self.over(schema);
        if let Some(compared) = scope.compare_arrays(&both.left, &both.op, &both.right)? {
            return Ok(PlannerResult::Planned(compared));
        }
        let Some(operator) = operators::operator_of(&both.op) else { return Ok(PlannerResult::Original(both)) };
        // DataFusion's own hooks plan the operators of arrays.
        if operator == Operator::StringConcat && [&both.left, &both.right].into_iter().any(|one| scope.is_list(one)) {
            // A string beside an array is an array too.
            if self.is_postgres {
                scope.in_place(vec![&mut both.left, &mut both.right], Scope::unify)?;
            }
            return Ok(PlannerResult::Original(both));
        }
        self.replace(binary_expr(both.left, operator, both.right), |both| scope.resolve(both))
            .map(PlannerResult::Planned)
    }

    fn plan_scalar(&self, call: RawScalarExpr, schema: &DFSchema) -> Result<PlannerResult<RawScalarExpr>> {
        let (RawScalarExpr { func, mut args }, scope) = (call, self.over(schema));
        let planned = match (func.name(), &mut args[..]) {
            (
                TYPED,
                [marked @ (Expr::ScalarSubquery(_) | Expr::Exists(_) | Expr::InSubquery(_) | Expr::SetComparison(_))],
            ) => self.identities.name_subquery(scope.resolve(std::mem::take(marked))?)?,
            (TYPED, [marked]) => self.replace(std::mem::take(marked), |marked| scope.resolve(marked))?,
            (TYPED, [value, named]) => with_name(std::mem::take(value), Some(named.schema_name().to_string())),
            (NEGATIVE, [value]) => {
                self.replace(Expr::Negative(Box::new(std::mem::take(value))), |negative| scope.resolve(negative))?
            }
            (POSITIVE, [value]) => scope.positive(std::mem::take(value))?,
            _ => {
                let call = Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(&func), args.clone()));
                let resolved = scope.resolve(call.clone())?;
                // DataFusion itself names a call by the alias of its function.
                if resolved == call {
                    return Ok(PlannerResult::Original(RawScalarExpr { func, args }));
                }
                self.replace(call, |_| Ok(resolved))?
            }
        };
        Ok(PlannerResult::Planned(planned))
    }

    fn plan_array_literal(&self, items: Vec<Expr>, schema: &DFSchema) -> Result<PlannerResult<Vec<Expr>>> {
        let scope = self.over(schema);
        if self.is_postgres && items.iter().any(|item| scope.is_list(item)) {
            return Err(arrays::several_dimensions());
        }
        scope.unify(items).map(PlannerResult::Original)
    }

    fn plan_field_access(
        &self,
        access: RawFieldAccessExpr,
        schema: &DFSchema,
    ) -> Result<PlannerResult<RawFieldAccessExpr>> {
        let scope = self.over(schema);
        match self.is_postgres && scope.is_list(&access.expr) {
            true => scope.subscript(access.expr, access.field_access).map(PlannerResult::Planned),
            false => Ok(PlannerResult::Original(access)),
        }
    }

    /// In SQL, an aggregate of only outer columns summarizes the outer query. DataFusion knows no such aggregate.
    fn plan_aggregate(&self, call: RawAggregateExpr) -> Result<PlannerResult<RawAggregateExpr>> {
        let parts = || call.args.iter().chain(call.filter.as_deref()).chain(call.order_by.iter().map(|key| &key.expr));
        if parts().any(Expr::contains_outer) && !parts().any(Expr::any_column_refs) {
            return Err(unsupported(format!(
                "{} of only the columns of an outer query is not supported: compute it in that query",
                call.func.name()
            )));
        }
        Ok(PlannerResult::Original(call))
    }
}

impl TypePlanner for Resolver {
    fn plan_type_field(&self, written: &ast::DataType) -> Result<Option<FieldRef>> {
        let data_type = match written {
            ast::DataType::JSON | ast::DataType::JSONB => JSON,
            ast::DataType::Numeric(_) | ast::DataType::Decimal(_) | ast::DataType::Dec(_) if self.is_postgres => {
                NUMERIC
            }
            _ => return Ok(None),
        };
        Ok(Some(Arc::new(Field::new("", data_type, true))))
    }
}

impl Scope<'_> {
    /// Resolves the top of an expression. Its parts are resolved already.
    pub(crate) fn resolve(self, expression: Expr) -> Result<Expr> {
        Ok(match expression {
            Expr::Alias(alias) => self.resolve(*alias.expr)?,
            Expr::Literal(..) => self.adopt(expression)?,
            Expr::Cast(cast) => self.written_cast(*cast.expr, cast.field.data_type())?,
            Expr::BinaryExpr(both) => self.binary(*both.left, both.op, *both.right)?,
            Expr::Negative(value) => self.negative(*value)?,
            Expr::ScalarFunction(call) => self.function(call)?,
            Expr::AggregateFunction(_) | Expr::WindowFunction(_) => self.aggregate(expression)?,
            Expr::Case(case) if self.resolver.is_postgres => self.case(case)?,
            Expr::Between(mut between) => {
                self.in_place(vec![&mut between.expr, &mut between.low, &mut between.high], Self::comparable)?;
                Expr::Between(between)
            }
            Expr::InList(mut list) => {
                self.in_place([&mut *list.expr].into_iter().chain(&mut list.list).collect(), Self::comparable)?;
                Expr::InList(list)
            }
            Expr::InSubquery(mut test) if self.resolver.is_postgres => {
                self.compare_with_rows(&mut test.expr, &mut test.subquery)?;
                Expr::InSubquery(test)
            }
            Expr::SetComparison(mut test) if self.resolver.is_postgres => {
                self.compare_with_rows(&mut test.expr, &mut test.subquery)?;
                Expr::SetComparison(test)
            }
            other => other,
        })
    }

    fn in_place(self, mut places: Vec<&mut Expr>, change: fn(Self, Vec<Expr>) -> Result<Vec<Expr>>) -> Result<()> {
        let changed = change(self, places.iter_mut().map(|place| std::mem::take(*place)).collect())?;
        places.into_iter().zip(changed).for_each(|(place, value)| *place = value);
        Ok(())
    }

    fn case(self, mut case: Case) -> Result<Expr> {
        let (mut tests, results): (Vec<&mut Expr>, Vec<&mut Expr>) =
            case.when_then_expr.iter_mut().map(|(test, result)| (&mut **test, &mut **result)).unzip();
        match case.expr.as_deref_mut() {
            Some(value) => {
                tests.push(value);
                self.in_place(tests, Self::comparable)?;
            }
            None => self.in_place(tests, |scope, tests| tests.into_iter().map(|one| scope.condition(one)).collect())?,
        }
        self.in_place(results.into_iter().chain(case.else_expr.as_deref_mut()).collect(), Self::unify)?;
        Ok(Expr::Case(case))
    }

    fn compare_with_rows(self, value: &mut Expr, rows: &mut Subquery) -> Result<()> {
        let [column] = &rows.subquery.schema().columns()[..] else { return Ok(()) };
        let (inner, column) = (self.resolver.over(rows.subquery.schema()), Expr::Column(column.clone()));
        *value = self.adopt(std::mem::take(value))?;
        let Some(common) = ValueType::common(&[self.type_of(value)?, inner.type_of(&column)?]) else { return Ok(()) };
        *value = self.coerce(std::mem::take(value), common)?;
        let coerced = inner.coerce(column.clone(), common)?;
        if coerced != column {
            let plan = LogicalPlanBuilder::from(Arc::clone(&rows.subquery)).project([coerced.alias("compared")])?;
            rows.subquery = Arc::new(plan.build()?);
        }
        Ok(())
    }

    fn is_list(self, expression: &Expr) -> bool {
        matches!(expression.get_type(self.schema), Ok(DataType::List(_)))
    }
}
