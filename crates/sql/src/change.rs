//! `INSERT` and `DELETE`. The router makes the change, as it does for InfluxQL.

use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Float64Type, Int64Type, TimestampNanosecondType, UInt64Type};
use datafusion::common::Result;
use datafusion::common::tree_node::{TreeNode, TreeNodeRecursion};
use datafusion::datasource::source_as_provider;
use datafusion::logical_expr::dml::InsertOp;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable, LogicalPlan, WriteOp};
use datafusion::sql::sqlparser::ast::{Delete, FromTable, SetExpr, Statement};
use futures::TryStreamExt;
use meridian_query::{MatchOp, Matcher, Predicate, Selection};
use meridian_sql_wire::{FromWorker, InsertedRow, WireValue};
use meridian_types::FieldType;

use crate::error::{invalid, unsupported};
use crate::output::Answer;
use crate::planner::{Planner, check_is_query};
use crate::pushdown::filter::{listed_values, narrow};
use crate::pushdown::provider_of;
use crate::statement::parse;
use crate::table::{ShardTable, StoredTable, TableColumn};

/// Values, and bytes of text, from which rows are sent.
const BATCH_VALUES: usize = 10_000;
const BATCH_TEXT_BYTES: usize = 2 << 20;

/// Returns the number of rows. All are computed before the first is stored, so a statement never reads its own.
pub(crate) async fn insert(planner: &Planner<'_>, statement: Statement, answer: Answer<'_>) -> Result<u64> {
    if matches!(&statement, Statement::Insert(insert) if insert.on.is_some() || insert.returning.is_some()) {
        return Err(unsupported(
            "INSERT takes neither ON CONFLICT nor RETURNING: it always replaces the values of a row with the same tags \
             and time",
        ));
    }
    let LogicalPlan::Dml(change) = planner.plan(statement)? else {
        return Err(unsupported("this INSERT is not supported"));
    };
    check_is_query(&change.input)?;
    check_times(&change.input)?;
    let provider = source_as_provider(&change.target)?;
    let table = provider.downcast_ref::<ShardTable>().filter(|table| !table.stored.entry.is_metric);
    let (Some(ShardTable { stored: table, .. }), WriteOp::Insert(InsertOp::Append)) = (table, &change.op) else {
        return Err(unsupported("INSERT adds rows to measurements: metrics come by remote write or OTLP"));
    };
    let mut rows = Vec::new();
    if !answer.describes_only() {
        let plan = planner.optimize(planner.analyze(Arc::unwrap_or_clone(change.input))?)?.0;
        let mut batches = planner.execute(&plan).await?;
        while let Some(batch) = batches.try_next().await? {
            for row in 0..batch.num_rows() {
                rows.push(inserted_row(table, &batch, row, planner.now)?);
            }
        }
    }
    let (count, mut rest) = (rows.len() as u64, rows.into_iter().peekable());
    while rest.peek().is_some() {
        let (mut rows, mut values, mut bytes) = (Vec::new(), 0, 0);
        while let Some(row) = rest.next_if(|_| values < BATCH_VALUES && bytes < BATCH_TEXT_BYTES) {
            let texts = row.fields.iter().map(|field| if let WireValue::Str(text) = &field.1 { text.len() } else { 0 });
            values += row.fields.len();
            bytes += texts.chain(row.tags.iter().map(|tag| tag.1.len())).sum::<usize>();
            rows.push(row);
        }
        table.link.ask(
            &FromWorker::Insert { database: table.database.clone(), measurement: table.entry.name.clone(), rows },
            &[],
        )?;
    }
    answer.send_nothing().map(|()| count)
}

/// Refuses a number as a time. DataFusion would take it for nanoseconds.
fn check_times(rows: &LogicalPlan) -> Result<()> {
    let refused =
        || invalid("42804", "time is a timestamp, not a number: use to_timestamp(seconds), or to_timestamp_nanos");
    let checked = rows.apply(|node| {
        let schema = merge_schema(&node.inputs());
        node.apply_expressions(|expression| match expression.clone().unalias() {
            Expr::Cast(cast)
                if matches!(cast.field.data_type(), DataType::Timestamp(..))
                    && cast.expr.get_type(&schema).is_ok_and(|from| from.is_numeric()) =>
            {
                Err(refused())
            }
            _ => Ok(TreeNodeRecursion::Continue),
        })
    });
    checked.map(drop)
}

fn inserted_row(table: &StoredTable, batch: &RecordBatch, row: usize, now: i64) -> Result<InsertedRow> {
    let mut inserted = InsertedRow { time: now, ..InsertedRow::default() };
    for (index, column) in batch.columns().iter().enumerate().filter(|(_, column)| column.is_valid(row)) {
        match table.column(index) {
            TableColumn::Time => inserted.time = column.as_primitive::<TimestampNanosecondType>().value(row),
            TableColumn::Tag(_) if column.as_string::<i32>().value(row).is_empty() => {}
            TableColumn::Tag(name) => {
                inserted.tags.push((name.to_owned(), column.as_string::<i32>().value(row).to_owned()))
            }
            TableColumn::Field(name, kind) => inserted.fields.push((name.to_owned(), value_of(column, kind, row))),
        }
    }
    match inserted.fields.is_empty() {
        true => {
            Err(invalid("23502", format!("a row of {:?} has no value in any field: give it one", table.entry.name)))
        }
        false => Ok(inserted),
    }
}

fn value_of(column: &ArrayRef, kind: FieldType, row: usize) -> WireValue {
    match kind {
        FieldType::F64 => WireValue::F64(column.as_primitive::<Float64Type>().value(row)),
        FieldType::I64 => WireValue::I64(column.as_primitive::<Int64Type>().value(row)),
        FieldType::U64 => WireValue::U64(column.as_primitive::<UInt64Type>().value(row)),
        FieldType::Bool => WireValue::Bool(column.as_boolean().value(row)),
        FieldType::Str => WireValue::Str(column.as_string::<i32>().value(row).to_owned()),
    }
}

/// Returns the number of rows that there were just before.
pub(crate) async fn delete(planner: &Planner<'_>, delete: Delete, answer: Answer<'_>) -> Result<u64> {
    let rows = planner.analyze(planner.plan_query(deleted_rows(delete.clone(), "*")?)?)?;
    let mut count = 0;
    if !answer.describes_only()
        && let Some((table, selection)) = selection_of(&planner.simplify(rows)?)?
    {
        let counting = planner.optimize(planner.analyze(planner.plan_query(deleted_rows(delete, "count(*)")?)?)?)?.0;
        for batch in planner.execute(&counting).await?.try_collect::<Vec<_>>().await? {
            count += batch.column(0).as_primitive::<Int64Type>().values().iter().sum::<i64>().unsigned_abs();
        }
        table.link.ask(&FromWorker::Delete(table.database.clone(), vec![selection.encode()]), &[])?;
    }
    answer.send_nothing().map(|()| count)
}

/// Returns the query for the rows of a delete.
fn deleted_rows(delete: Delete, columns: &str) -> Result<Statement> {
    let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = delete.from;
    let is_plain = from.len() == 1 && from[0].joins.is_empty() && delete.tables.is_empty() && delete.using.is_none();
    if !is_plain || delete.returning.is_some() || delete.output.is_some() || delete.limit.is_some() {
        return Err(unsupported("DELETE takes one table and WHERE, without USING, RETURNING or LIMIT"));
    }
    let mut query = parse(&format!("SELECT {columns}"))?;
    if let Statement::Query(query) = &mut query
        && let SetExpr::Select(select) = &mut *query.body
    {
        (select.from, select.selection) = (from, delete.selection);
    }
    Ok(query)
}

/// Returns `None` if the conditions can never hold.
fn selection_of(plan: &LogicalPlan) -> Result<Option<(Arc<StoredTable>, Selection)>> {
    let refused = || {
        unsupported(
            "DELETE takes conditions on time, and on tags with =, <>, IN and IS NULL, joined by AND: find the series \
             and times with SELECT first",
        )
    };
    let (condition, input) = match plan {
        LogicalPlan::EmptyRelation(_) => return Ok(None),
        LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => return selection_of(plan.inputs()[0]),
        LogicalPlan::Filter(node) => (Some(&node.predicate), &*node.input),
        other => (None, other),
    };
    let LogicalPlan::TableScan(scan) = input else { return Err(refused()) };
    let table = provider_of::<ShardTable>(scan).ok_or_else(refused)?.clone();
    let (table, rest) = condition.map_or((table.clone(), Vec::new()), |condition| narrow(table, condition));
    let matchers = table.filter.predicates.iter().map(|predicate| match predicate {
        Predicate::Tag(matcher) if matcher.op() == MatchOp::NotEq => Some(matcher.clone()),
        Predicate::Tag(matcher) => Matcher::among(matcher.tag(), &listed_values(matcher)?).ok(),
        _ => None,
    });
    let matchers = matchers.collect::<Option<Vec<_>>>().filter(|_| rest.is_empty()).ok_or_else(refused)?;
    let (Some(range), entry) = (table.filter.range(), &table.stored.entry) else { return Ok(None) };
    let selection = Selection::builder(range).measurement(Some(entry.name.clone())).include_metric(entry.is_metric);
    let selection = selection.matchers(matchers).build().map_err(|error| invalid("22023", error.to_string()))?;
    Ok(Some((table.stored, selection)))
}
