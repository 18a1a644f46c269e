//! `meridian schema`: shows the measurements of a database with their fields and tags, for people who want to query it.

use std::collections::BTreeMap;

use futures::{StreamExt, stream};
use meridian_proto::v1;
use meridian_tabular::TableSchema;
use meridian_types::{Failure, FieldType, Timestamp};
use serde::Serialize;

use crate::failure::CliError;
use crate::server::{Server, about_database};
use crate::terminal::output::{self, counted};
use crate::terminal::table;

/// Measurements whose first row is looked up at the same time.
const ASKED_MAX: usize = 8;

/// Show a database's measurements with their fields, types, tags and earliest time
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each row is one tag or one field. A field keeps the type of its first value; `meridian db alter`
converts integers to floats.

Examples:
  meridian schema --db metrics
  meridian schema cpu --db metrics --json")]
pub struct Args {
    /// Measurement to show [default: all]
    measurement: Option<String>,
    /// Database to inspect
    #[arg(long, value_name = "NAME")]
    db: String,
    /// One JSON object per measurement, one per line
    #[arg(long)]
    json: bool,
}

/// A measurement as `--json` prints it.
#[derive(Debug, Serialize)]
struct View {
    measurement: String,
    /// The time of its first row; null if there is none.
    since: Option<String>,
    /// Type of each field, by name.
    fields: BTreeMap<String, String>,
    tags: Vec<String>,
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    let request = v1::SchemaRequest { database: args.db.clone(), measurement: args.measurement, ..Default::default() };
    let mut data = server.data().await?;
    let reply = server.ask(data.schema(server.timed(request))).await;
    let measurements = reply.map_err(|failure| about_database(failure, &args.db))?.into_inner().measurements;
    let views = stream::iter(measurements).map(|one| async {
        let since = since(server, &args.db, &one.name).await?;
        Ok::<_, CliError>(view(one, since))
    });
    let views: Vec<Result<View, CliError>> = views.buffered(ASKED_MAX).collect().await;
    let views = views.into_iter().collect::<Result<Vec<View>, _>>()?;
    output::print(if args.json { json(&views) } else { plain(&views) })?;
    output::say(&counted(views.len() as u64, "measurement"));
    Ok(())
}

/// Returns the time of the first row.
async fn since(server: &Server, database: &str, measurement: &str) -> Result<Option<Timestamp>, CliError> {
    let select = v1::Select {
        database: database.to_owned(),
        measurement: measurement.to_owned(),
        limit: Some(1),
        ..v1::Select::default()
    };
    let mut data = server.data().await?;
    let failed = |failure: Failure| about_database(failure, database);
    let mut answer = server.ask(data.query(server.timed(select))).await.map_err(failed)?.into_inner();
    while let Some(part) = server.ask(answer.message()).await.map_err(failed)? {
        if let Some(time) = part.rows.and_then(|rows| rows.times.first().copied()) {
            return Ok(Timestamp::new(time).ok());
        }
    }
    Ok(None)
}

/// Converts the schema of a measurement to the columns of its table.
pub(crate) fn table_schema(schema: v1::MeasurementSchema) -> Result<TableSchema, CliError> {
    let fields = schema.fields.iter().map(|field| Ok((field.name.clone(), field.r#type().try_into()?)));
    let fields = fields.collect::<Result<_, Failure>>()?;
    Ok(TableSchema { measurement: schema.name, tags: schema.tags, fields })
}

fn view(schema: v1::MeasurementSchema, since: Option<Timestamp>) -> View {
    let field = |column: v1::Column| {
        let field_type =
            FieldType::try_from(column.r#type()).map_or_else(|_| "?".to_owned(), |known| known.to_string());
        (column.name, field_type)
    };
    View {
        measurement: schema.name,
        since: since.map(|time| time.to_string()),
        fields: schema.fields.into_iter().map(field).collect(),
        tags: schema.tags,
    }
}

fn json(views: &[View]) -> String {
    views.iter().map(|view| serde_json::to_string(view).expect("strings are always JSON") + "\n").collect()
}

fn plain(views: &[View]) -> String {
    let headings = ["measurement", "column", "type", "since"].map(table::text);
    let rows = views.iter().flat_map(|view| {
        let since = view.since.as_deref().unwrap_or("-");
        let tags = view.tags.iter().map(|name| (name.as_str(), "tag"));
        let columns = tags.chain(view.fields.iter().map(|(name, field_type)| (name.as_str(), field_type.as_str())));
        columns.map(move |(name, what)| [view.measurement.as_str(), name, what, since].map(str::to_owned).to_vec())
    });
    table::render(&headings, rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_column_is_a_row() {
        let column =
            |name: &str, field_type: v1::FieldType| v1::Column { name: name.into(), r#type: field_type.into() };
        let fields = vec![column("usage", v1::FieldType::Float), column("up", v1::FieldType::Boolean)];
        let cpu = v1::MeasurementSchema { name: "cpu".into(), fields, tags: vec!["host".into()] };
        let empty = v1::MeasurementSchema {
            name: "온도".into(),
            fields: vec![column("v", v1::FieldType::String)],
            tags: vec![],
        };
        let views = [view(cpu, Some(Timestamp::default())), view(empty, None)];
        let found = plain(&views) + &json(&views);
        assert_eq!(found, include_str!("../testdata/schema.txt"));
    }
}
