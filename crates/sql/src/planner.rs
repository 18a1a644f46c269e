//! Turns syntax into a plan that runs. DataFusion sees only our tables and functions: no object store, no file format
//! and no disk.

use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::concat_batches;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::arrow::temporal_conversions::timestamp_ns_to_datetime;
use datafusion::catalog::TableProvider;
use datafusion::catalog::cte_worktable::CteWorkTable;
use datafusion::common::tree_node::TransformedResult;
use datafusion::common::{DFSchema, Result, TableReference};
use datafusion::config::ConfigOptions;
use datafusion::datasource::provider_as_source;
use datafusion::execution::disk_manager::{DiskManagerBuilder, DiskManagerMode};
use datafusion::execution::memory_pool::GreedyMemoryPool;
use datafusion::execution::runtime_env::RuntimeEnvBuilder;
use datafusion::execution::{SendableRecordBatchStream, SessionState, SessionStateBuilder};
use datafusion::logical_expr::planner::{ContextProvider, ExprPlanner, RelationPlanner, TypePlanner};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{AggregateUDF, Expr, HigherOrderUDF, LogicalPlan, ScalarUDF, TableSource, WindowUDF};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;
use datafusion::optimizer::{Analyzer, Optimizer};
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::physical_plan::execute_stream;
use datafusion::prelude::{SQLOptions, SessionConfig};
use datafusion::sql::planner::{ParserOptions, SqlToRel};
use datafusion::sql::sqlparser::ast::Statement;
use futures::TryStreamExt;
use meridian_types::limits::SQL_POOL_BYTES_MAX;

use crate::calendar::Calendar;
use crate::catalog::Catalog;
use crate::correlated::{self, is_correlated};
use crate::equality::compare_by_value;
use crate::error::{is_name_clash, names_no_input};
use crate::functions::Functions;
use crate::identity::ScanName;
use crate::resolve::Resolver;
use crate::{arithmetic, gapfill, inner_order, pushdown, rewrite, series, subquery_places};

/// These rules put projections between an aggregate and its table, where they would hide what the shards can do.
const SKIPPED_RULES: [&str; 3] =
    ["common_sub_expression_eliminate", "extract_leaf_expressions", "push_down_leaf_projections"];
/// This rule moves a projection below a filter that has one of its own, and then takes the wrong columns.
const SKIPPED_PHYSICAL_RULE: &str = "ProjectionPushdown";
/// These rules run again after the pushdown, which may have removed a filter.
const LATE_RULES: [&str; 2] = ["push_down_limit", "optimize_projections"];

/// Plans the statement of one request.
pub(crate) struct Planner {
    pub(crate) catalog: Catalog,
    pub(crate) functions: Arc<Functions>,
    pub(crate) resolver: Arc<Resolver>,
    /// The resolver, and then DataFusion's own hooks.
    expression_hooks: Vec<Arc<dyn ExprPlanner>>,
    relation_hooks: [Arc<dyn RelationPlanner>; 1],
    /// Has no rules for logical plans, so it runs them as they are.
    pub(crate) state: SessionState,
}

impl Planner {
    /// `now` is the time of `now()`, in nanoseconds.
    pub(crate) fn new(catalog: Catalog, functions: Arc<Functions>, now: i64) -> Result<Self> {
        let mut config = SessionConfig::new().with_target_partitions(1).with_create_default_catalog_and_schema(false);
        let options = config.options_mut();
        options.execution.time_zone = Some(catalog.session.zone.parse()?);
        // Columns from the shards are nullable, also where they replace an aggregate that is not.
        options.execution.skip_physical_aggregate_schema_check = true;
        options.sql_parser.enable_subquery_sort_elimination = false;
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
        let is_day_first = catalog.session.settings.get("datestyle").is_some_and(|style| style.ends_with("DMY"));
        let calendar = Calendar::new(&catalog.session.zone, now, is_day_first)?;
        let resolver = Arc::new(Resolver::new(calendar, catalog.is_postgres, Arc::clone(&functions)));
        let expression_hooks = [Arc::clone(&resolver) as _].into_iter().chain(functions.planners.clone()).collect();
        let relation_hooks = [Arc::clone(&resolver) as _];
        Ok(Self { catalog, functions, resolver, expression_hooks, relation_hooks, state })
    }

    /// Plans a statement that is known to be allowed.
    pub(crate) fn plan(&self, mut statement: Statement) -> Result<LogicalPlan> {
        rewrite::to_datafusion(&mut statement, self)?;
        let mut ordered = statement.clone();
        if rewrite::order_by_inputs(&mut ordered)? {
            match self.plan_rewritten(ordered) {
                // PostgreSQL would refuse the order, so a name in it may as well be that of a selected column.
                Err(error) if names_no_input(&error) => {}
                planned => return planned,
            }
        }
        self.plan_rewritten(statement)
    }

    fn plan_rewritten(&self, mut statement: Statement) -> Result<LogicalPlan> {
        let options = ParserOptions::new().with_map_string_types_to_utf8view(false);
        let planner = SqlToRel::new_with_options(self, options.with_parse_float_as_decimal(self.catalog.is_postgres));
        let plan = |mut statement| {
            rewrite::mark(&mut statement, self)?;
            self.resolver.identities.forget();
            planner.sql_statement_to_plan(statement)
        };
        match plan(statement.clone()) {
            Err(error) if is_name_clash(&error) => {
                rewrite::tell_casts_apart(&mut statement).and_then(|()| plan(statement))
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
        // The analyzer's own check would refuse the subqueries that `correlated` runs.
        let plan = Analyzer::new().rules.iter().try_fold(plan, |plan, rule| rule.analyze(plan, self.options()))?;
        let plan = inner_order::remove_needless_sorts(arithmetic::make_exact(plan, &self.resolver)?, true)?;
        compare_by_value(plan, &self.resolver.calendar, false)
    }

    /// Returns the plan that runs, and the reasons why parts of it stay in the worker.
    pub(crate) async fn optimize(&self, plan: LogicalPlan) -> Result<(LogicalPlan, Vec<String>)> {
        let mut notes = Vec::new();
        self.resolver.identities.forget();
        let plan = subquery_places::move_to_projections(plan, &self.resolver.identities)?;
        let plan = gapfill::plan(self, plan, &mut notes)?;
        let original = is_correlated(&plan).then(|| plan.clone());
        let plan = match (self.simplify(plan), original) {
            (simplified, Some(original)) if simplified.as_ref().map_or(true, is_correlated) => {
                notes.push("a subquery that runs for each of its outer rows".to_owned());
                let filtered = original.transform_down_with_subqueries(|step| correlated::push_filter(step, self));
                self.simplify(correlated::evaluate(self, filtered.data()?).await?)?
            }
            (simplified, _) => simplified?,
        };
        Ok((self.push_down(plan, &mut notes)?, notes))
    }

    /// Returns all rows of a plan that has its types, with [`numbered_columns`].
    pub(crate) async fn collect(&self, plan: LogicalPlan) -> Result<RecordBatch> {
        let schema = numbered_columns(plan.schema());
        let batches =
            self.execute(&self.optimize(plan).await?.0).await?.and_then(async |batch| with_schema(&batch, &schema));
        Ok(concat_batches(&schema, &batches.try_collect::<Vec<_>>().await?)?)
    }

    /// Computes an expression without columns, as far as that is possible.
    pub(crate) fn fold(&self, expression: Expr) -> Result<Expr> {
        let context = SimplifyContext::builder()
            .with_config_options(Arc::clone(self.state.config_options()))
            .with_query_execution_start_time(self.state.execution_props().query_execution_start_time);
        let simplifier = ExprSimplifier::new(context.build());
        simplifier.simplify(simplifier.coerce(expression.unalias_nested().data, &DFSchema::empty())?)
    }

    /// Applies DataFusion's own rules.
    pub(crate) fn simplify(&self, plan: LogicalPlan) -> Result<LogicalPlan> {
        self.apply_rules(plan, |name| !SKIPPED_RULES.contains(&name))
    }

    /// Makes a simplified plan ready to run.
    pub(crate) fn push_down(&self, mut plan: LogicalPlan, notes: &mut Vec<String>) -> Result<LogicalPlan> {
        let identities = &self.resolver.identities;
        if self.catalog.session.pushes_down {
            let pushed = identities.rename_shard_scans(pushdown::apply(plan, notes)?)?;
            plan = self.apply_rules(pushed, |name| LATE_RULES.contains(&name))?;
        } else {
            notes.push("everything, because pushdown is off".to_owned());
        }
        inner_order::protect_sorts(compare_by_value(plan, &self.resolver.calendar, true)?, true, identities)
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

/// Returns columns of the same types for a table of the worker, in which no two may have one name.
pub(crate) fn numbered_columns(schema: &DFSchema) -> SchemaRef {
    let fields = schema.fields().iter().enumerate();
    let fields = fields.map(|(place, field)| Field::new(format!("c{place}"), field.data_type().clone(), true));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

pub(crate) fn with_schema(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows())).with_match_field_names(false);
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), batch.columns().to_vec(), &options)?)
}

/// Scans a table with [`numbered_columns`], and gives them their names back.
pub(crate) fn scan_as(name: &ScanName, table: Arc<dyn TableProvider>, names: &DFSchema) -> Result<LogicalPlan> {
    let columns = names
        .iter()
        .enumerate()
        .map(|(place, (qualifier, field))| name.column(place).alias_qualified(qualifier.cloned(), field.name()));
    name.scan(table)?.project(columns)?.build()
}

impl ContextProvider for Planner {
    fn get_table_source(&self, name: TableReference) -> Result<Arc<dyn TableSource>> {
        self.catalog.provider(&name, &self.resolver.identities).map(provider_as_source)
    }

    fn get_table_function_source(&self, name: &str, arguments: Vec<Expr>) -> Result<Arc<dyn TableSource>> {
        series::table(self, &name.to_ascii_lowercase(), arguments).map(provider_as_source)
    }

    fn create_cte_work_table(&self, name: &str, schema: SchemaRef) -> Result<Arc<dyn TableSource>> {
        Ok(provider_as_source(Arc::new(CteWorkTable::new(name, schema))))
    }

    fn get_expr_planners(&self) -> &[Arc<dyn ExprPlanner>] {
        &self.expression_hooks
    }

    fn get_relation_planners(&self) -> &[Arc<dyn RelationPlanner>] {
        &self.relation_hooks
    }

    fn get_type_planner(&self) -> Option<Arc<dyn TypePlanner>> {
        Some(Arc::clone(&self.resolver) as _)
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
        self.functions.scalars.keys().filter(|name| name.starts_with(char::is_alphabetic)).cloned().collect()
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
