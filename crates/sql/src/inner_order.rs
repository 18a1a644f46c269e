//! Keeps the order of a subquery wherever PostgreSQL shows it: in the answer, below `LIMIT`, and in aggregates and
//! windows that take rows as they come. DataFusion removes each sort that no step demands.

use std::sync::Arc;

use async_trait::async_trait;
use datafusion::arrow::datatypes::SchemaRef;
use datafusion::catalog::{Session, TableProvider};
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, TableType};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::streaming::{PartitionStream, StreamingTableExec};
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::{TryStreamExt, stream};

use crate::identity::{Identities, Origin};
use crate::planner::{numbered_columns, scan_as};

/// The aggregates whose result depends on the order of their rows.
const ORDERED: [&str; 5] = ["array_agg", "string_agg", "first_value", "last_value", "nth_value"];

/// A sorted plan as a table of its own, which no rule looks into.
#[derive(Debug)]
pub(crate) struct SortedRows {
    pub(crate) input: LogicalPlan,
    schema: SchemaRef,
}

#[derive(Debug)]
struct SortedStream(Arc<dyn ExecutionPlan>, SchemaRef);

/// Removes the sorts whose order cannot be seen, since they would keep aggregates from the shards.
pub(crate) fn remove_needless_sorts(plan: LogicalPlan, is_seen: bool) -> Result<LogicalPlan> {
    let takes_order = |one: &Expr| match one {
        Expr::AggregateFunction(call) => Ok(ORDERED.contains(&call.func.name()) && call.params.order_by.is_empty()),
        _ => Ok(false),
    };
    let is_input_seen = match &plan {
        LogicalPlan::Sort(sort) if !is_seen && sort.fetch.is_none() => {
            return remove_needless_sorts(Arc::unwrap_or_clone(Arc::clone(&sort.input)), false);
        }
        LogicalPlan::Sort(_) | LogicalPlan::Join(_) => false,
        LogicalPlan::Limit(_) | LogicalPlan::Window(_) | LogicalPlan::Distinct(Distinct::On(_)) => true,
        LogicalPlan::Aggregate(node) => node.aggr_expr.iter().any(|one| one.exists(takes_order).unwrap_or(true)),
        _ => is_seen,
    };
    let plan = plan.map_subqueries(|subquery| remove_needless_sorts(subquery, false).map(Transformed::yes))?.data;
    plan.map_children(|input| remove_needless_sorts(input, is_input_seen).map(Transformed::yes)).data()
}

/// Hides each sort of an optimized plan, except that of the answer and those with a limit, which stay anyway.
pub(crate) fn protect_sorts(plan: LogicalPlan, is_top: bool, identities: &Identities) -> Result<LogicalPlan> {
    let is_plain = matches!(plan, LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) | LogicalPlan::Limit(_));
    let plan = plan.map_subqueries(|subquery| protect_sorts(subquery, false, identities).map(Transformed::yes))?.data;
    match plan.map_children(|input| protect_sorts(input, is_top && is_plain, identities).map(Transformed::yes))?.data {
        LogicalPlan::Sort(sort) if !is_top && sort.fetch.is_none() => {
            let schema = Arc::clone(sort.input.schema());
            let rows = SortedRows { input: LogicalPlan::Sort(sort), schema: numbered_columns(&schema) };
            scan_as(&identities.scan_name(Origin::Sorted(rows.input.clone())), Arc::new(rows), &schema)
        }
        other => Ok(other),
    }
}

#[async_trait]
impl TableProvider for SortedRows {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Temporary
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&[usize]>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let rows = SortedStream(session.create_physical_plan(&self.input).await?, self.schema());
        Ok(Arc::new(StreamingTableExec::try_new(self.schema(), vec![Arc::new(rows)], projection, None, false, None)?))
    }
}

impl PartitionStream for SortedStream {
    fn schema(&self) -> &SchemaRef {
        &self.1
    }

    fn execute(&self, context: Arc<TaskContext>) -> SendableRecordBatchStream {
        let (batches, schema) = (stream::iter([execute_stream(Arc::clone(&self.0), context)]), Arc::clone(&self.1));
        let renamed = batches
            .try_flatten()
            .and_then(move |batch| std::future::ready(crate::planner::with_schema(&batch, &schema)));
        Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.1), renamed))
    }
}
