//! Moves the parts of a plan into its scans that the shards can run: conditions, aggregates, limits, and the first rows
//! of groups. An answer is the same with and without this.

mod aggregate; // groups, windows and aggregates
pub(crate) mod filter; // conditions
mod order; // limits, partitions, and the newest rows of groups
mod window; // the expressions that mean windows of time

use std::sync::Arc;

use datafusion::catalog::TableProvider;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::common::{Column, DFSchema, Result};
use datafusion::datasource::{DefaultTableSource, provider_as_source};
use datafusion::logical_expr::{Expr, LogicalPlan, TableScan};

use self::aggregate::ShardAggregate;
use crate::scan::ShardScan;
use crate::table::ShardTable;

/// Adds to `notes` why a part stays in the worker. The scans keep their names, which the caller must replace.
pub(crate) fn apply(plan: LogicalPlan, notes: &mut Vec<String>) -> Result<LogicalPlan> {
    let pushed = plan.transform_up_with_subqueries(|plan| {
        let pushed = match &plan {
            LogicalPlan::Filter(node) => match filter::push(node, notes)? {
                Some(pushed) => Some(pushed),
                None => order::push_ranked_rows(&plan, node)?,
            },
            LogicalPlan::Aggregate(node) if order::is_join(&node.input) => Some(order::push_join_keys(plan.clone())?),
            LogicalPlan::Aggregate(node) => match order::push_first_rows(&plan, node)? {
                Some(pushed) => Some(pushed),
                None => aggregate::push(node, notes)?,
            },
            LogicalPlan::Sort(node) => order::push_sort(&plan, node)?,
            LogicalPlan::Window(node) => order::push_partitions(&plan, node)?,
            _ => None,
        };
        Ok(pushed.map_or(Transformed::no(plan), Transformed::yes))
    });
    pushed.data()
}

/// Returns the provider of a scan, if it has this type.
pub(crate) fn provider_of<T: TableProvider>(scan: &TableScan) -> Option<&T> {
    let source: &dyn std::any::Any = &*scan.source;
    source.downcast_ref::<DefaultTableSource>()?.table_provider.downcast_ref()
}

/// Returns the request that a scan sends to the shards, or `None` if its rows come from elsewhere.
pub(crate) fn shard_scan_of(scan: &TableScan) -> Result<Option<ShardScan>> {
    let raw = provider_of::<ShardTable>(scan).map(|table| table.raw_scan(scan.projection.as_deref(), scan.fetch));
    Ok(raw.transpose()?.or_else(|| provider_of::<ShardAggregate>(scan).map(|groups| groups.scan.clone())))
}

/// Follows projections and aliases down to a scan. Returns it, and the expressions in terms of its columns.
fn scan_below(mut plan: &LogicalPlan, mut expressions: Vec<Expr>) -> Option<(&TableScan, Vec<Expr>)> {
    loop {
        (expressions, plan) = match plan {
            LogicalPlan::TableScan(scan) => return scan.fetch.is_none().then_some((scan, expressions)),
            LogicalPlan::Projection(node) => {
                (replace_columns(expressions, &node.schema, |index| node.expr[index].clone().unalias())?, &*node.input)
            }
            LogicalPlan::SubqueryAlias(node) => {
                let column = |index| Expr::Column(Column::from(node.input.schema().qualified_field(index)));
                (replace_columns(expressions, &node.schema, column)?, &*node.input)
            }
            _ => return None,
        };
    }
}

/// Like [`scan_below`], for a table that returns all rows that fulfil its conditions.
fn table_below(plan: &LogicalPlan, expressions: Vec<Expr>) -> Option<(&ShardTable, Vec<Expr>)> {
    let (scan, expressions) = scan_below(plan, expressions)?;
    let table = provider_of::<ShardTable>(scan)?;
    (table.order.limit.is_none() && table.order.group_limit.is_none()).then_some((table, expressions))
}

fn replace_columns(expressions: Vec<Expr>, schema: &DFSchema, by: impl Fn(usize) -> Expr) -> Option<Vec<Expr>> {
    let replace = |expression: Expr| match &expression {
        Expr::Column(column) => Ok(Transformed::yes(by(schema.index_of_column(column)?))),
        _ => Ok(Transformed::no(expression)),
    };
    expressions.into_iter().map(|expression| expression.transform_up(replace).data().ok()).collect()
}

/// Gives the one scan below a plan another provider with the same columns.
fn with_provider(plan: &LogicalPlan, provider: impl TableProvider) -> Result<Option<LogicalPlan>> {
    let source = provider_as_source(Arc::new(provider));
    let replaced = plan.clone().transform_down(|plan| match plan {
        LogicalPlan::TableScan(scan) => {
            Ok(Transformed::yes(LogicalPlan::TableScan(TableScan { source: Arc::clone(&source), ..scan })))
        }
        other => Ok(Transformed::no(other)),
    });
    replaced.data().map(Some)
}

/// Returns an expression without the casts around it.
pub(crate) fn without_casts(expression: &Expr) -> &Expr {
    match expression {
        Expr::Cast(cast) => without_casts(&cast.expr),
        other => other,
    }
}
