//! `COPY … FROM STDIN`, as text, CSV or binary. The router passes the data on in parts, each as a request of its own.
//! A part may end inside a row, and the next one then begins with that row.

mod lines; // rows of text and CSV, pure

use datafusion::arrow::datatypes::{DataType, Field, Schema};
use datafusion::common::{DataFusionError, Result};
use datafusion::sql::sqlparser::ast::{CopySource, Statement};
use meridian_sql_wire::{Completion, CopyPart};

use self::lines::{Record, text_record};
use super::rows::NewRows;
use crate::error::{external, for_client, invalid};
use crate::output::{Answer, COPY_HEADER, CopyFormat};
use crate::parameters::decode::binary;
use crate::planner::Planner;
use crate::postgres_types::{ELEMENT_TYPES, PostgresType};
use crate::rewrite::folded;
use crate::routines::casts::read;
use crate::routines::kernel::Datum;
use crate::statement::parse;

/// Tells the client the format and the number of columns.
pub(crate) fn describe(planner: &Planner, statement: Statement, mut answer: Answer<'_>) -> Result<Completion> {
    let (rows, format) = read_statement(planner, statement)?;
    answer.copy_as(format)?;
    answer.describe(&Schema::new(Vec::from_iter(
        rows.columns().into_iter().map(|(name, own)| Field::new(name, own, true)),
    )))?;
    Ok(Completion::new("COPY", 0))
}

pub(crate) fn store(planner: &Planner, part: &CopyPart, mut data: &[u8], answer: Answer<'_>) -> Result<Completion> {
    let (mut rows, format) = read_statement(planner, parse(&part.statement)?)?;
    let (columns, mut skips) = (rows.columns(), part.rows_before.is_none() && format.has_header);
    if part.rows_before.is_none() {
        data = if format.is_binary() {
            without_header(data)?
        } else {
            data.strip_prefix("\u{feff}".as_bytes()).unwrap_or(data)
        };
    }
    for number in part.rows_before.unwrap_or(0) + 1.. {
        let in_row = |error: DataFusionError| {
            let own = for_client(&error);
            external(meridian_sql_wire::SqlError {
                message: format!("{} (in row {number} of COPY)", own.message),
                ..own
            })
        };
        let mut next = || match format.is_binary() {
            true => binary_record(&mut data, &columns),
            false => text_record(&mut data, format.syntax(), part.is_last),
        };
        if std::mem::take(&mut skips) {
            next().map_err(in_row)?;
        }
        let Some(record) = next().map_err(in_row)? else { break };
        if record.len() != columns.len() {
            return Err(in_row(malformed(&format!("a row has {} values for {} columns", record.len(), columns.len()))));
        }
        let value = |(text, (_, to)): (&Option<String>, &(String, DataType))| {
            text.as_ref().map_or(Ok(Datum::Null), |text| read(text, to, &planner.resolver.calendar)).map(Some)
        };
        record.iter().zip(&columns).map(value).collect::<Result<_>>().and_then(|row| rows.push(row)).map_err(in_row)?;
    }
    if part.is_last && !data.is_empty() {
        return Err(malformed("the data ends inside a row"));
    }
    let completion = Completion { unread_bytes: data.len(), ..Completion::new("COPY", rows.send()?) };
    answer.send_nothing().map(|()| completion)
}

fn read_statement(planner: &Planner, statement: Statement) -> Result<(NewRows, CopyFormat)> {
    let Statement::Copy { source: CopySource::Table { table_name, columns }, options, legacy_options, .. } = statement
    else {
        return Err(invalid("42601", "COPY FROM takes a table"));
    };
    let rows = NewRows::new(planner, &table_name, columns.iter().map(folded).collect())?;
    Ok((rows, CopyFormat::new(&options, &legacy_options)?))
}

fn malformed(text: &str) -> DataFusionError {
    invalid("22P04", text)
}

fn without_header(data: &[u8]) -> Result<&[u8]> {
    let rest = data.strip_prefix(&COPY_HEADER[..COPY_HEADER.len() - 4]).and_then(<[u8]>::split_first_chunk);
    let rest = rest.and_then(|(extension, rest)| rest.get(u32::from_be_bytes(*extension) as usize..));
    rest.ok_or_else(|| malformed("the data does not begin with the header of the binary format"))
}

/// Like [`text_record`]. A column stores all numbers in 64 bits, so the length of a value tells its declared type.
fn binary_record(data: &mut &[u8], columns: &[(String, DataType)]) -> Result<Option<Record>> {
    let Some((count, mut rest)) = data.split_first_chunk() else { return Ok(None) };
    let mut record = Vec::new();
    for place in 0..i16::from_be_bytes(*count) {
        let Some((length, after)) = rest.split_first_chunk() else { return Ok(None) };
        let length = usize::try_from(i32::from_be_bytes(*length)).ok();
        let Some((bytes, after)) = after.split_at_checked(length.unwrap_or(0)) else { return Ok(None) };
        let (name, own) = columns.get(place as usize).ok_or_else(|| malformed("a row has more values than columns"))?;
        let type_name = match (PostgresType::of(own).element.name, bytes.len()) {
            ("int8", 2) => "int2",
            ("int8", 4) => "int4",
            ("float8", 4) => "float4",
            (other, _) => other,
        };
        let text = || {
            ELEMENT_TYPES.iter().find(|element| element.name == type_name).and_then(|element| binary(bytes, element))
        };
        let wrong = || invalid("22P03", format!("column {name:?} has a value that is not {type_name}"));
        record.push(length.map(|_| text().ok_or_else(wrong)).transpose()?);
        rest = after;
    }
    *data = rest;
    Ok((*count != [0xff; 2]).then_some(record))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_binary_row_is_taken_whole_or_not_at_all(value: i64, cut in 0..14_usize) {
            let row = [&[0, 1, 0, 0, 0, 8][..], &value.to_be_bytes()].concat();
            let (columns, mut part) = ([("v".into(), DataType::Int64)], &row[..cut]);
            prop_assert_eq!((binary_record(&mut part, &columns).unwrap(), part.len()), (None, cut));
            prop_assert_eq!(binary_record(&mut &row[..], &columns).unwrap(), Some(vec![Some(value.to_string())]));
        }
    }
}
