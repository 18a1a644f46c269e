//! Tells the shards which rows come first, and how many are enough. The nodes of the plan stay, and get fewer rows.

use std::sync::Arc;

use datafusion::arrow::compute::SortOptions;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Aggregate, Expr, Filter, Join, LogicalPlan, Operator, Sort, SortExpr, Window};
use meridian_types::limits::TAGS_MAX;

use super::aggregate::ShardAggregate;
use super::filter::comparison;
use super::{provider_of, scan_below, table_below, with_provider, without_casts};
use crate::scan::build;
use crate::table::{RowOrder, ShardTable, TableColumn, place_of};

/// `ORDER BY time`, or by the only window of an aggregate.
pub(super) fn push_sort(plan: &LogicalPlan, node: &Sort) -> Result<Option<LogicalPlan>> {
    let [SortExpr { expr, asc, nulls_first }, further @ ..] = &node.expr[..] else { return Ok(None) };
    // Further keys decide among the rows of one time, so the shards cannot tell which of them are enough.
    let (descending, limit) = (!asc, node.fetch.filter(|_| further.is_empty()));
    if let Some((table, keys)) = table_below(&node.input, vec![expr.clone()])
        && table.stored.column_of(&keys[0]) == Some(TableColumn::Time)
    {
        let sort = Some(SortOptions { descending, nulls_first: *nulls_first });
        let order = RowOrder { sort, limit, ..RowOrder::default() };
        return with_provider(plan, ShardTable { order, ..table.clone() });
    }
    if let Some((scan, keys)) = scan_below(&node.input, vec![expr.clone()])
        && let Some(aggregate) = provider_of::<ShardAggregate>(scan)
        && let (Some(builder), Some(limit)) = (aggregate.builder.clone(), limit)
        && aggregate.only_window.as_ref() == keys.first()
    {
        let mut aggregate = aggregate.clone();
        aggregate.scan.plan = Some(build(builder.descending(descending).limit(Some(limit as u64)))?);
        return with_provider(plan, aggregate);
    }
    Ok(None)
}

/// `SELECT DISTINCT` of tags, and `DISTINCT ON`, which has become `first_value` by now.
pub(super) fn push_first_rows(plan: &LogicalPlan, node: &Aggregate) -> Result<Option<LogicalPlan>> {
    let mut order = None;
    for aggregate in &node.aggr_expr {
        let Expr::AggregateFunction(AggregateFunction { func, params }) = aggregate.clone().unalias_nested().data
        else {
            return Ok(None);
        };
        let is_plain = params.filter.is_none() && params.null_treatment.is_none() && !params.order_by.is_empty();
        let keys = match func.name() {
            "first_value" if is_plain => params.order_by,
            "last_value" if is_plain => params.order_by.iter().map(SortExpr::reverse).collect(),
            _ => return Ok(None),
        };
        if *order.get_or_insert_with(|| keys.clone()) != keys {
            return Ok(None);
        }
    }
    let table = in_groups(&node.input, &node.group_expr, order.as_deref(), Some(1));
    table.map_or(Ok(None), |table| with_provider(plan, table))
}

/// A condition such as `row_number() OVER (PARTITION BY tags ORDER BY time DESC) <= 3`.
pub(super) fn push_ranked_rows(plan: &LogicalPlan, node: &Filter) -> Result<Option<LogicalPlan>> {
    let table = || {
        let LogicalPlan::Window(window) = &*node.input else { return None };
        let [only] = &window.window_expr[..] else { return None };
        let Expr::WindowFunction(call) = only.clone().unalias_nested().data else { return None };
        let name = window.schema.fields().last().filter(|_| call.fun.name() == "row_number")?.name();
        let rows = split_conjunction(&node.predicate).into_iter().filter_map(comparison).filter_map(
            |(rank, operator, value)| {
                let is_rank = without_casts(rank).try_as_col().is_some_and(|column| column.name == *name);
                let is_bound = matches!(operator, Operator::Eq | Operator::Lt | Operator::LtEq);
                value.to_string().parse::<u64>().ok().filter(|_| is_rank && is_bound)
            },
        );
        in_groups(&window.input, &call.params.partition_by, Some(&call.params.order_by), Some(rows.min()?))
    };
    table().map_or(Ok(None), |table| with_provider(plan, table))
}

/// `OVER (PARTITION BY tags ORDER BY time)`. Rows that come in this order need no sort, so they are not all held.
pub(super) fn push_partitions(plan: &LogicalPlan, node: &Window) -> Result<Option<LogicalPlan>> {
    // All functions of one node need the same order.
    let table = node.window_expr.first().and_then(|first| match first.clone().unalias_nested().data {
        Expr::WindowFunction(call) if !call.params.order_by.is_empty() => {
            in_groups(&node.input, &call.params.partition_by, Some(&call.params.order_by), None)
        }
        _ => None,
    });
    table.map_or(Ok(None), |table| with_provider(plan, table))
}

/// True for a join, also behind projections.
pub(super) fn is_join(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(node) => is_join(&node.input),
        other => matches!(other, LogicalPlan::Join(_)),
    }
}

/// Lets both sides of the first join come series by series, which costs less than a merge by time. Only for a join
/// that is aggregated: any other may have a use for the order of time.
pub(super) fn push_join_keys(plan: LogicalPlan) -> Result<LogicalPlan> {
    let LogicalPlan::Join(join) = &plan else {
        return plan.map_children(|input| push_join_keys(input).map(Transformed::yes)).data();
    };
    let by_tags = |side: &Arc<LogicalPlan>, keys: Vec<Expr>| -> Result<Arc<LogicalPlan>> {
        let Some((table, keys)) = table_below(side, keys) else { return Ok(Arc::clone(side)) };
        let mut order = RowOrder::default();
        for key in keys.iter().take(TAGS_MAX) {
            if let Some(TableColumn::Tag(tag)) = table.stored.column_of(key) {
                place_of(&mut order.groups, tag.to_owned());
            }
        }
        Ok(with_provider(side, ShardTable { order, ..table.clone() })?.map_or_else(|| Arc::clone(side), Arc::new))
    };
    let (left_keys, right_keys) = join.on.iter().cloned().unzip();
    let (left, right) = (by_tags(&join.left, left_keys)?, by_tags(&join.right, right_keys)?);
    Ok(LogicalPlan::Join(Join { left, right, ..join.clone() }))
}

/// Returns the table with its rows in groups, if those are tags and the order is by time, or any.
fn in_groups(
    input: &LogicalPlan,
    groups: &[Expr],
    order: Option<&[SortExpr]>,
    group_limit: Option<u64>,
) -> Option<ShardTable> {
    let keys = order.unwrap_or_default().iter().map(|key| &key.expr);
    let (table, columns) = table_below(input, groups.iter().chain(keys).map(|one| one.clone().unalias()).collect())?;
    let (groups, keys) = columns.split_at(groups.len());
    let mut tags = Vec::new();
    for group in groups {
        let TableColumn::Tag(tag) = table.stored.column_of(group)? else { return None };
        place_of(&mut tags, tag.to_owned());
    }
    let deciding: Vec<_> =
        keys.iter().zip(order.unwrap_or_default()).filter(|(key, _)| !groups.contains(key)).collect();
    let descending = match deciding[..] {
        // Any row will do, and the newest is the cheapest to find.
        [] => true,
        [(key, sort)] if table.stored.column_of(key) == Some(TableColumn::Time) => !sort.asc,
        _ => return None,
    };
    let sort = Some(SortOptions { descending, nulls_first: false });
    let order = RowOrder { sort, limit: None, groups: tags, group_limit };
    (order.groups.len() <= TAGS_MAX).then(|| ShardTable { order, ..table.clone() })
}
