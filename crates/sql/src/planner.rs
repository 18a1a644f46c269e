//! Turns syntax into a plan that runs. DataFusion sees only our tables and functions: no object store, no file format
//! and no disk.

use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::arrow::temporal_conversions::timestamp_ns_to_datetime;
use datafusion::catalog::TableFunctionArgs;
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::{DFSchema, Result, ScalarValue, TableReference};
use datafusion::config::ConfigOptions;
use datafusion::datasource::provider_as_source;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::memory_pool::GreedyMemoryPool;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{SendableRecordBatchStream, SessionState, SessionStateBuilder};
use datafusion::logical_expr::planner::{ContextProvider, ExprPlanner};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{
    AggregateUDF, Expr, HigherOrderUDF, LogicalPlan, ScalarUDF, TableSource, WindowUDF, lit,
};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::optimizer::{Analyzer, Optimizer};
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::execute_stream;
use datafusion::prelude::{SQLOptions, SessionConfig};
use datafusion::sql::planner::{ParserOptions, SqlToRel};
use datafusion::sql::sqlparser::ast::Statement;
use meridian_types::limits::SQL_POOL_BYTES_MAX;

use crate::catalog::Catalog;
use crate::error::{invalid, is_name_clash};
use crate::functions::Functions;
use crate::{arithmetic, gapfill, pushdown, rewrite};

/// These rules put projections between an aggregate and its table, where they would hide what the shards can do.
const SKIPPED_RULES: [&str; 3] =
    ["common_sub_expression_eliminate", "extract_leaf_expressions", "push_down_leaf_projections"];
/// This rule moves a projection below a filter that has one of its own, and then takes the wrong columns.
const SKIPPED_PHYSICAL_RULE: &str = "ProjectionPushdown";
/// These rules run again after the pushdown, which may have removed a filter.
const LATE_RULES: [&str; 2] = ["push_down_limit", "optimize_projections"];

/// Plans the statement of one request.
pub(crate) struct Planner<'a> {
    pub(crate) catalog: Catalog,
    pub(crate) functions: &'a Functions,
    /// Has no rules for logical plans, so it runs them as they are.
    state: SessionState,
    /// The time of `now()`, in nanoseconds.
    pub(crate) now: i64,
}

impl<'a> Planner<'a> {
    pub(crate) fn new(catalog: Catalog, functions: &'a Functions, now: i64) -> Result<Self> {
        let mut config = SessionConfig::new().with_target_partitions(1).with_create_default_catalog_and_schema(false);
        let options = config.options_mut();
        options.execution.time_zone = Some(catalog.session.zone.parse()?);
        // Columns from the shards are nullable, also where they replace an aggregate that is not.
        options.execution.skip_physical_aggregate_schema_check = true;
        // Without a disk, a sort has no use for memory that is set aside for spilling.
        options.execution.sort_spill_reservation_bytes = 0;
        let runtime = RuntimeEnvBuilder::new()
            .with_memory_pool(Arc::new(GreedyMemoryPool::new(SQL_POOL_BYTES_MAX)))
            .with_disk_manager_builder(DiskManagerBuilder::default().with_mode(DiskManagerMode::Disabled));
        let mut physical_rules = PhysicalOptimizer::new().rules;
        physical_rules.retain(|rule| rule.name() != SKIPPED_PHYSICAL_RULE);
        let mut state = SessionStateBuilder::new()
            .with_session_id(String::new())
            .with_config(config)
            .with_runtime_env(runtime.build_arc()?)
            .with_analyzer_rules(Vec::new())
            .with_optimizer_rules(Vec::new())
            .with_physical_optimizer_rules(physical_rules)
            .with_aggregate_functions(functions.aggregates.values().cloned().collect())
            .build();
        state.mark_start_execution();
        state.execution_props_mut().query_execution_start_time = timestamp_ns_to_datetime(now).map(|now| now.and_utc());
        Ok(Self { catalog, functions, state, now })
    }

    /// Plans a statement that is known to be allowed.
    pub(crate) fn plan(&self, mut statement: Statement) -> Result<LogicalPlan> {
        rewrite::to_datafusion(&mut statement, self)?;
        let options = ParserOptions::new().with_map_string_types_to_utf8view(false);
        let planner = SqlToRel::new_with_options(self, options);
        match planner.sql_statement_to_plan(statement.clone()) {
            Err(error) if is_name_clash(&error) => {
                rewrite::tell_casts_apart(&mut statement)?;
                planner.sql_statement_to_plan(statement)
            }
            planned => planned,
        }
    }

    /// Plans a query. Its syntax may still hide a change, as in `SELECT … INTO`.
    pub(crate) fn plan_query(&self, statement: Statement) -> Result<LogicalPlan> {
        let plan = self.plan(statement)?;
        check_is_query(&plan)?;
        Ok(plan)
    }

    /// Gives every expression its type. Later steps change none.
    pub(crate) fn analyze(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        arithmetic::make_exact(Analyzer::new().execute_and_check(plan, self.options(), |_, _| {})?)
    }

    /// Returns the plan that runs, and the reasons why parts of it stay in the worker.
    pub(crate) fn optimize(&self, plan: LogicalPlan) -> Result<(LogicalPlan, Vec<String>)> {
        let mut notes = Vec::new();
        let plan = gapfill::plan(self, plan, &mut notes)?;
        let plan = self.push_down(self.simplify(plan)?, &mut notes)?;
        Ok((plan, notes))
    }

    /// Applies DataFusion's own rules.
    pub(crate) fn simplify(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        self.apply_rules(plan, |name| !SKIPPED_RULES.contains(&name))
    }

    pub(crate) fn push_down(&self, plan: LogicalPlan, notes: &mut Vec<String>) -> Result<LogicalPlan> {
        if !self.catalog.session.pushes_down {
            notes.push("everything, because pushdown is off".to_owned());
            return Ok(plan);
        }
        self.apply_rules(pushdown::apply(plan, notes)?, |name| LATE_RULES.contains(&name))
    }

    fn apply_rules(&self, plan: LogicalPlan, is_wanted: fn(&str) -> bool) -> Result<LogicalPlan> {
        let mut optimizer = Optimizer::new();
        optimizer.rules.retain(|rule| is_wanted(rule.name()));
        optimizer.optimize(plan, &self.state, |_, _| {})
    }

    pub(crate) async fn execute(&self, plan: &LogicalPlan) -> Result<SendableRecordBatchStream> {
        execute_stream(self.state.create_physical_plan(plan).await?, self.state.task_ctx())
    }
}

pub(crate) fn check_is_query(plan: &LogicalPlan) -> Result<()> {
    SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false).verify_plan(plan)
}

impl ContextProvider for Planner<'_> {
    fn get_table_source(&self, name: TableReference) -> Result<Arc<dyn TableSource>> {
        self.catalog.provider(&name).map(provider_as_source)
    }

    fn get_table_function_source(&self, name: &str, arguments: Vec<Expr>) -> Result<Arc<dyn TableSource>> {
        let function = self.functions.tables.iter().find(|function| function.name().eq_ignore_ascii_case(name));
        let function = function.ok_or_else(|| invalid("42883", format!("function {name} does not return a table")))?;
        let context = SimplifyContext::builder()
            .with_config_options(Arc::clone(self.state.config_options()))
            .with_query_execution_start_time(self.state.execution_props().query_execution_start_time);
        let (simplifier, schema) = (ExprSimplifier::new(context.build()), DFSchema::empty());
        let arguments = arguments.into_iter().map(|one| {
            // A series takes integers of one type only, and NULL only without one.
            Ok(match simplifier.simplify(simplifier.coerce(one, &schema)?)? {
                Expr::Literal(ScalarValue::Int64(None), _) => lit(ScalarValue::Null),
                Expr::Literal(value, _) if value.data_type().is_integer() => lit(value.cast_to(&DataType::Int64)?),
                other => other,
            })
        });
        let arguments = arguments.collect::<Result<Vec<_>>>()?;
        function
            .create_table_provider_with_args(TableFunctionArgs::new(&arguments, &self.state))
            .map(provider_as_source)
    }

    fn create_cte_work_table(&self, name: &str, schema: SchemaRef) -> Result<Arc<dyn TableSource>> {
        Ok(provider_as_source(Arc::new(CteWorkTable::new(name, schema))))
    }

    fn get_expr_planners(&self) -> &[Arc<dyn ExprPlanner>] {
        &self.functions.planners
    }

    fn get_function_meta(&self, name: &str) -> Option<Arc<ScalarUDF>> {
        let function = self.functions.scalars.get(name)?;
        Some(function.inner().with_updated_config(self.options()).map_or_else(|| Arc::clone(function), Arc::new))
    }

    fn get_higher_order_meta(&self, _: &str) -> Option<Arc<HigherOrderUDF>> {
        None
    }

    fn get_aggregate_meta(&self, name: &str) -> Option<Arc<AggregateUDF>> {
        self.functions.aggregates.get(name).cloned()
    }

    fn get_window_meta(&self, name: &str) -> Option<Arc<WindowUDF>> {
        self.functions.windows.get(name).cloned()
    }

    fn get_variable_type(&self, _: &[String]) -> Option<DataType> {
        None
    }

    fn options(&self) -> &ConfigOptions {
        self.state.config_options()
    }

    fn udf_names(&self) -> Vec<String> {
        self.functions.scalars.keys().cloned().collect()
    }

    fn higher_order_function_names(&self) -> Vec<String> {
        Vec::new()
    }

    fn udaf_names(&self) -> Vec<String> {
        self.functions.aggregates.keys().cloned().collect()
    }

    fn udwf_names(&self) -> Vec<String> {
        self.functions.windows.keys().cloned().collect()
    }
}
