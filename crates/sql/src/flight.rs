//! The answers to Flight SQL's questions about the server and its tables. The protocol fixes their schemas.

use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, BinaryArray, BooleanArray, RecordBatch, StringArray, UInt32Array, UnionArray, new_empty_array,
};
use datafusion::arrow::compute::kernels::comparison::like;
use datafusion::arrow::datatypes::{DataType, Field, UnionFields};
use datafusion::common::Result;
use meridian_sql_wire::FlightMetadata;

use crate::catalog::Catalog;
use crate::output::arrow::{client_schema, schema_message};

const TABLE_KIND: &str = "BASE TABLE";
/// Properties by their numbers: name, version, version of Arrow, and the quote of names.
const TEXT_INFO: [(u32, &str); 4] = [(0, "Meridian"), (1, env!("CARGO_PKG_VERSION")), (2, "1.3"), (504, "\"")];
/// Likewise: read-only, SQL, Substrait, cancelling by an action, and creating catalogs, schemas and tables.
const FLAG_INFO: [(u32, bool); 7] =
    [(3, false), (4, true), (5, false), (9, false), (500, false), (501, false), (502, false)];

pub(crate) fn metadata(catalog: &Catalog, asked: &FlightMetadata) -> Result<RecordBatch> {
    let database = &*catalog.session.database;
    let is_asked = |named: &Option<String>| named.as_ref().is_none_or(|named| named == database);
    let texts = |all: Vec<&str>| Arc::new(StringArray::from(all)) as ArrayRef;
    Ok(RecordBatch::try_from_iter_with_nullable(match asked {
        FlightMetadata::Info(numbers) => return info(numbers),
        FlightMetadata::Catalogs => {
            vec![("catalog_name", texts(Vec::from_iter(Some(database).filter(|name| !name.is_empty()))), false)]
        }
        FlightMetadata::TableTypes => vec![("table_type", texts(vec![TABLE_KIND]), false)],
        FlightMetadata::Schemas { catalog: named, schema } => {
            let mut names = catalog.schema_names()?;
            names.retain(|(_, name)| is_asked(named) && is_like(name, schema));
            vec![
                ("catalog_name", texts(vec![database; names.len()]), true),
                ("db_schema_name", texts(names.iter().map(|(_, name)| &**name).collect()), false),
            ]
        }
        FlightMetadata::Tables { catalog: named, schema, table, kinds, has_columns } => {
            let mut all = catalog.list(*has_columns)?;
            let has_kind = kinds.is_empty() || kinds.iter().any(|kind| kind == TABLE_KIND || kind == "TABLE");
            all.retain(|one| {
                has_kind && is_asked(named) && is_like(&one.schema, schema) && is_like(&one.table.entry.name, table)
            });
            let schemas =
                all.iter().map(|one| schema_message(&client_schema(&one.table.schema))).collect::<Result<Vec<_>>>()?;
            let columns = [
                ("catalog_name", texts(vec![database; all.len()]), true),
                ("db_schema_name", texts(all.iter().map(|one| &*one.schema).collect()), true),
                ("table_name", texts(all.iter().map(|one| &*one.table.entry.name).collect()), false),
                ("table_type", texts(vec![TABLE_KIND; all.len()]), false),
                ("table_schema", Arc::new(BinaryArray::from_iter_values(schemas)) as ArrayRef, false),
            ];
            columns[..if *has_columns { 5 } else { 4 }].to_vec()
        }
    })?)
}

fn is_like(name: &str, pattern: &Option<String>) -> bool {
    let matches = |pattern| like(&StringArray::new_scalar(name), &StringArray::new_scalar(pattern));
    pattern.as_ref().is_none_or(|pattern| matches(pattern).is_ok_and(|found| found.value(0)))
}

fn info(numbers: &[u32]) -> Result<RecordBatch> {
    let is_asked = |number: &u32| numbers.is_empty() || numbers.contains(number);
    let (text_numbers, texts): (Vec<u32>, Vec<&str>) =
        TEXT_INFO.into_iter().filter(|(number, _)| is_asked(number)).unzip();
    let (flag_numbers, flags): (Vec<u32>, Vec<bool>) =
        FLAG_INFO.into_iter().filter(|(number, _)| is_asked(number)).unzip();
    let kinds = std::iter::repeat_n(0, texts.len()).chain(std::iter::repeat_n(1, flags.len())).collect();
    let offsets = (0..texts.len() as i32).chain(0..flags.len() as i32).collect();
    let (key, lists) = (
        Field::new("keys", DataType::Int32, false),
        Field::new("values", DataType::new_list(DataType::Int32, true), true),
    );
    let fields = [
        Field::new("string_value", DataType::Utf8, false),
        Field::new("bool_value", DataType::Boolean, false),
        Field::new("bigint_value", DataType::Int64, false),
        Field::new("int32_bitmask", DataType::Int32, false),
        Field::new("string_list", DataType::new_list(DataType::Utf8, true), false),
        Field::new_map("int32_to_int32_list_map", "entries", key, lists, false, false),
    ];
    let mut children: Vec<ArrayRef> = vec![Arc::new(StringArray::from(texts)), Arc::new(BooleanArray::from(flags))];
    children.extend(fields[2..].iter().map(|field| new_empty_array(field.data_type())));
    let values = UnionArray::try_new(UnionFields::from_fields(fields), kinds, Some(offsets), children)?;
    let numbers = Arc::new(UInt32Array::from([text_numbers, flag_numbers].concat())) as ArrayRef;
    Ok(RecordBatch::try_from_iter_with_nullable([
        ("info_name", numbers, false),
        ("value", Arc::new(values) as _, false),
    ])?)
}
