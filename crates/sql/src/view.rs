//! A table as its session sees it: with its declared columns, and with the rows that the open transaction has inserted.

use std::sync::Arc;

use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::catalog::{MemTable, TableProvider};
use datafusion::common::{Column, Result, ScalarValue};
use datafusion::datasource::ViewTable;
use datafusion::functions_aggregate::first_last::last_value_udaf;
use datafusion::logical_expr::expr::NullTreatment;
use datafusion::logical_expr::{Expr, ExprFunctionExt, LogicalPlanBuilder, lit};
use meridian_sql_wire::{FromWorker, InsertedRow, ToWorker, WireValue, decode_rows_of_insert};

use crate::identity::{Identities, Origin};
use crate::link::unexpected;
use crate::routines::kernel::{Datum, to_array};
use crate::table::{ShardTable, StoredTable, TableColumn};

/// The column that tells which of two rows with one time and the same tags is later. No field has such a name.
const SEQUENCE: &str = "::sequence";

pub(crate) fn of(table: StoredTable, identities: &Identities) -> Result<Arc<dyn TableProvider>> {
    let shards = ShardTable::new(table);
    let table = Arc::clone(&shards.stored);
    if table.declaration.is_none() && !table.entry.has_held_rows {
        return Ok(Arc::new(shards));
    }
    let stored = Origin::Stored { database: table.database.clone(), table: table.entry.name.clone() };
    let mut rows = identities.scan_name(stored).scan(Arc::new(shards))?;
    if table.entry.is_uncommitted {
        rows = rows.filter(lit(false))?;
    }
    if table.entry.has_held_rows {
        rows = with_held_rows(rows, &table, identities)?;
    }
    let columns = table.visible.iter().map(|(name, index)| column(table.schema.field(*index).name()).alias(name));
    Ok(Arc::new(ViewTable::new(rows.project(columns)?.build()?, None)))
}

fn column(name: &str) -> Expr {
    Expr::Column(Column::new_unqualified(name))
}

/// A held row replaces the values of a stored one. Only stored rows between the held times need a look for that.
fn with_held_rows(
    stored: LogicalPlanBuilder,
    table: &StoredTable,
    identities: &Identities,
) -> Result<LogicalPlanBuilder> {
    let question = FromWorker::HeldRows { database: table.database.clone(), table: table.entry.name.clone() };
    let (ToWorker::HeldRows, body) = table.link.ask(&question, &[])? else { return Err(unexpected()) };
    let rows = decode_rows_of_insert(&body);
    let times = || rows.iter().map(|row| row.time);
    let [first, last] = [times().min(), times().max()]
        .map(|time| lit(ScalarValue::TimestampNanosecond(time, Some((*table.zone).into()))));
    let all = Vec::from_iter(table.schema.fields().iter().map(|field| column(field.name())));
    let among = stored.clone().filter(column("time").between(first.clone(), last.clone()))?;
    let among = among.project(all.iter().cloned().chain([lit(0_i64).alias(SEQUENCE)]))?;
    let held = Origin::Held { database: table.database.clone(), table: table.entry.name.clone() };
    let held = identities.scan_name(held).scan(Arc::new(held_table(table, &rows)?))?;
    let (keys, fields) = all.split_at(1 + table.entry.tags.len());
    let newest = fields.iter().map(|field| {
        let call = last_value_udaf().call(vec![field.clone()]).order_by(vec![column(SEQUENCE).sort(true, false)]);
        Ok(call.null_treatment(NullTreatment::IgnoreNulls).build()?.alias(field.schema_name().to_string()))
    });
    let merged = among.union(held.build()?)?.aggregate(keys.to_vec(), newest.collect::<Result<Vec<_>>>()?)?;
    stored.filter(column("time").not_between(first, last))?.union(merged.build()?)
}

fn held_table(table: &StoredTable, rows: &[InsertedRow]) -> Result<MemTable> {
    let sequence = Field::new(SEQUENCE, DataType::Int64, false);
    let schema = Schema::new(Vec::from_iter(table.schema.fields().iter().cloned().chain([Arc::new(sequence)])));
    let columns = table.schema.fields().iter().enumerate().map(|(index, field)| {
        let value = |row: &InsertedRow| match table.column(index) {
            TableColumn::Time => Some(Datum::Int(row.time.into())),
            TableColumn::Tag(name) => row.tags.iter().find(|tag| tag.0 == name).map(|tag| Datum::Text(tag.1.clone())),
            TableColumn::Field(name, _) => {
                row.fields.iter().find(|field| field.0 == name).map(|field| match &field.1 {
                    WireValue::F64(value) => Datum::Float(*value),
                    WireValue::I64(value) => Datum::Int((*value).into()),
                    WireValue::U64(value) => Datum::Int((*value).into()),
                    WireValue::Bool(value) => Datum::Bool(*value),
                    WireValue::Str(value) => Datum::Text(value.clone()),
                })
            }
        };
        to_array(rows.iter().map(|row| value(row).unwrap_or(Datum::Null)).collect(), field.data_type())
    });
    let sequence = to_array((1..=rows.len() as i128).map(Datum::Int).collect(), &DataType::Int64);
    let batch = RecordBatch::try_new(Arc::new(schema), columns.chain([sequence]).collect::<Result<_>>()?)?;
    MemTable::try_new(batch.schema(), vec![vec![batch]])
}
