//! `meridian query --sql`, `--flux`, `--influxql` and `--promql`: sends the text of a query, and prints the answer. For
//! people, CSV becomes tables.

use meridian_proto::v1;
use meridian_tabular::{BYTE_ORDER_MARK, OutputZone};
use meridian_types::{Code, Failure};

use super::excel::FormulaFilter;
use super::rows::Format;
use super::{promql, say_staleness};
use crate::failure::CliError;
use crate::server::{Server, about_database};
use crate::terminal::output;
use crate::terminal::table;

/// Runs a query. CSV and JSON may be printed as they arrive, so only the exit code says that they are complete.
pub(crate) async fn print_answer(
    server: &Server,
    request: v1::AskRequest,
    format: Format,
    zone: &OutputZone,
) -> Result<(), CliError> {
    let explains = request.explain;
    let has_samples = request.language() == v1::Language::Promql && !explains;
    let is_one_table = request.language() == v1::Language::Sql;
    let mut text = Vec::new();
    let mut filter = (format == Format::ExcelCsv && !has_samples && !explains).then(FormulaFilter::default);
    let mut mark = filter.is_some().then_some(BYTE_ORDER_MARK);
    let staleness = receive(server, request, |part| {
        mark.take().map_or(Ok(()), output::print)?;
        if has_samples || format == Format::Table && !explains {
            text.extend_from_slice(&part.part);
            Ok(())
        } else if let Some(filter) = &mut filter {
            output::print(filter.push(&part.part, part.end))
        } else {
            output::print(&part.part)
        }
    });
    let staleness = staleness.await?;
    match has_samples {
        true => output::say(&promql::write(&text, format, zone, output::print)?),
        false => output::print(tables(&text, is_one_table))?,
    }
    say_staleness(staleness);
    Ok(())
}

/// Runs a query in any language, and returns its whole answer as CSV.
pub(crate) async fn answer_as_csv(server: &Server, request: v1::AskRequest) -> Result<Vec<u8>, CliError> {
    let has_samples = request.language() == v1::Language::Promql;
    let text = whole_answer(server, request).await?;
    if has_samples { promql::to_csv(&text) } else { Ok(text) }
}

/// Runs a query in PromQL, and returns its answer as a table, and the lines for stderr that follow it.
pub(crate) async fn promql_table(server: &Server, request: v1::AskRequest) -> Result<(String, String), CliError> {
    let mut table = Vec::new();
    let notes = promql::write(&whole_answer(server, request).await?, Format::Table, &OutputZone::UTC, |part| {
        table.extend(part);
        Ok(())
    })?;
    Ok((String::from_utf8_lossy(&table).into_owned(), notes))
}

async fn whole_answer(server: &Server, request: v1::AskRequest) -> Result<Vec<u8>, CliError> {
    let mut text = Vec::new();
    let collect = |part: &v1::AskReply| {
        text.extend_from_slice(&part.part);
        Ok(())
    };
    receive(server, request, collect).await?;
    Ok(text)
}

/// Hands each part of an answer to `take`, and returns its staleness. Dropping this cancels the query on the nodes.
async fn receive(
    server: &Server,
    request: v1::AskRequest,
    mut take: impl FnMut(&v1::AskReply) -> Result<(), CliError>,
) -> Result<Option<i64>, CliError> {
    let database = request.database.clone();
    let mut data = server.data().await?;
    let failed = |failure| about_database(failure, &database);
    let mut parts = server.ask(data.ask(server.timed(request))).await.map_err(failed)?.into_inner();
    loop {
        let cut = || Failure::new(Code::Unreachable, "the response was cut off");
        let part = server.ask(parts.message()).await.map_err(failed)?.ok_or_else(|| failed(cut()))?;
        take(&part)?;
        part.warnings.iter().for_each(|text| output::say(&format!("warning: {text}")));
        if let Some(rows) = part.rows_changed {
            output::say(&format!("{} affected", output::counted(rows, "row")));
        }
        if part.end {
            return Ok(part.staleness);
        }
    }
}

/// Turns CSV into tables, one for each header. An empty line stands between them.
pub(crate) fn tables(text: &[u8], is_one: bool) -> String {
    tables_by(table::render, text, is_one)
}

/// Like [`tables`], with a line for each value.
pub(crate) fn expanded_tables(text: &[u8], is_one: bool) -> String {
    tables_by(table::render_expanded, text, is_one)
}

fn tables_by(render: fn(&[table::Heading<'_>], Vec<Vec<String>>) -> String, text: &[u8], is_one: bool) -> String {
    let text = String::from_utf8_lossy(text).replace("\r\n", "\n");
    let table = |block: &str| {
        let mut reader = csv::ReaderBuilder::new().flexible(true).from_reader(block.as_bytes());
        let headings: Vec<String> =
            reader.headers().map(|row| row.iter().map(str::to_owned).collect()).unwrap_or_default();
        let rows: Vec<Vec<String>> =
            reader.records().filter_map(Result::ok).map(|row| row.iter().map(str::to_owned).collect()).collect();
        // Flux begins each line with an empty cell.
        let first = usize::from(!is_one && headings.first().is_some_and(String::is_empty));
        let headings: Vec<_> = headings[first..].iter().map(|name| table::text(name)).collect();
        render(&headings, rows.into_iter().map(|row| row[first.min(row.len())..].to_vec()).collect())
    };
    if is_one && !text.is_empty() {
        return table(&text);
    }
    let blocks = text.split("\n\n").map(str::trim).filter(|block| !block.is_empty());
    blocks.map(table).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn people_see_tables() {
        let flux = "\r\n,result,table,_value,host\r\n,_result,0,1,a\r\n,_result,1,25,b\r\n\r\n\
                    ,result,table,x\r\n,y,0,\"a\nb\"\r\n\r\n";
        let text = tables(flux.as_bytes(), false);
        let expected = "result   table  _value  host\n_result  0      1       a\n_result  1      25      b\n\n\
                        result  table  x\ny       0      a\\nb\n";
        assert_eq!(text, expected);
        assert!(tables(b"\r\n", false).is_empty());
    }
}
