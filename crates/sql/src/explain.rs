//! `EXPLAIN`: the steps of the worker, the plans of the shards, and why the shards do no more.

use std::sync::Arc;

use datafusion::arrow::array::{RecordBatch, StringArray};
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{Statement, UtilityOption};
use futures::TryStreamExt;

use crate::error::unsupported;
use crate::gapfill::GapFill;
use crate::inner_order::SortedRows;
use crate::output::{Answer, COLUMN_MARK};
use crate::planner::Planner;
use crate::pushdown::{provider_of, shard_scan_of};

/// True if the options in parentheses turn `ANALYZE` on. Those that ask for further details change nothing.
pub(crate) fn asks_to_run(options: &[UtilityOption]) -> Result<bool> {
    let mut runs = false;
    for option in options {
        let value = option.arg.as_ref().map(|value| value.to_string().trim_matches('\'').to_ascii_lowercase());
        match (&*option.name.value.to_ascii_lowercase(), value.as_deref()) {
            ("analyze" | "analyse", value) => runs = !matches!(value, Some("false" | "off" | "0")),
            ("format", Some(format)) if format != "text" => {
                return Err(unsupported(format!("EXPLAIN has only the format text, not {format}: leave FORMAT out")));
            }
            _ => {}
        }
    }
    Ok(runs)
}

/// With `runs`, the query is run, and the rows of each scan are counted.
pub(crate) async fn run(planner: &Planner, query: Statement, runs: bool, answer: Answer<'_>) -> Result<u64> {
    let mut lines = Vec::new();
    if !answer.describes_only() {
        let (plan, notes) = planner.optimize(planner.analyze(planner.plan_query(query)?)?).await?;
        describe(&plan, 0, &mut lines)?;
        lines.extend(notes.iter().map(|note| format!("Left to the worker: {note}")));
        if runs {
            let rows =
                planner.execute(&plan).await?.try_fold(0, async |rows, batch| Ok(rows + batch.num_rows())).await?;
            let scans = planner.catalog.link.scans.lock();
            lines.extend(scans.iter().map(|(plan, rows)| format!("Read {rows} rows of {plan}")));
            lines.push(format!("Returned {rows} rows"));
        }
    }
    let lines = StringArray::from_iter_values(lines.iter().map(|line| line.replace(COLUMN_MARK, "#")));
    answer.with_plain_lines().send_batch(RecordBatch::try_from_iter([("QUERY PLAN", Arc::new(lines) as _)])?).await
}

fn describe(plan: &LogicalPlan, depth: usize, lines: &mut Vec<String>) -> Result<()> {
    let indent = "  ".repeat(depth);
    if let LogicalPlan::SubqueryAlias(alias) = plan
        && matches!(*alias.input, LogicalPlan::TableScan(_))
    {
        return describe(&alias.input, depth, lines);
    }
    if let LogicalPlan::TableScan(scan) = plan {
        if let Some(filled) = provider_of::<GapFill>(scan) {
            lines.push(format!("{indent}GapFill"));
            return describe(&filled.input, depth + 1, lines);
        }
        if let Some(sorted) = provider_of::<SortedRows>(scan) {
            return describe(&sorted.input, depth, lines);
        }
        if let Some(scan) = shard_scan_of(scan)? {
            let plan = scan
                .plan
                .map_or_else(|| "nothing, since the range of time is empty".to_owned(), |plan| plan.to_string());
            lines.push(format!("{indent}Shards: {plan}"));
            return Ok(());
        }
    }
    lines.push(format!("{indent}{}", plan.display()));
    plan.apply_subqueries(|subquery| describe(subquery, depth + 1, lines).map(|()| TreeNodeRecursion::Continue))?;
    plan.inputs().into_iter().try_for_each(|input| describe(input, depth + 1, lines))
}
