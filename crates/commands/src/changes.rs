//! `meridian changes`: prints the change feed of a database as JSON lines. Saves no position.

use meridian_client::{Change, JsonStyle, RowJsonWriter};
use meridian_proto::v1;
use meridian_types::{Failure, Kind};
use serde::Serialize;

use crate::failure::CliError;
use crate::server::{Server, about_database};
use crate::terminal::output;

/// Size at which the lines of one event are printed. Their tags repeat, so they may be far larger than the event.
const PRINT_BYTES: usize = 64 << 10;

/// Print the writes and deletes of a database as they happen, one JSON object per line
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The key `event` is `write`, `delete` or `position`. Applied in their order, the events yield a copy
of the database; rows may repeat. To continue later, pass the last position to --after. An
interrupted stream resumes automatically, unless the outage lasts longer than --timeout.

Examples:
  meridian changes --db plant
  meridian changes --db plant --measurement sensors --after start --follow=false")]
pub struct Args {
    /// Database to read, or DATABASE/POLICY
    #[arg(long, value_name = "NAME")]
    db: String,
    /// Measurement to read [default: all]
    #[arg(long, value_name = "NAME")]
    measurement: Option<String>,
    /// Starting point: now, start, or a previously printed position
    #[arg(long, value_name = "POSITION", default_value = "now", allow_hyphen_values = true)]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    after: String,
    /// If false, stop after all writes that were acknowledged before the command started
    #[arg(long, value_name = "BOOL", default_value = "true", num_args = 0..=1, default_missing_value = "true")]
    #[arg(action = clap::ArgAction::Set)]
    follow: bool,
    /// Print tags and fields as keys of the row itself
    #[arg(long)]
    flat: bool,
}

/// A position as it is printed.
#[derive(Debug, Serialize)]
#[serde(tag = "event", rename = "position")]
struct PositionLine<'a> {
    position: &'a str,
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    let Args { db, measurement, after, follow, flat } = args;
    let request = v1::ChangesRequest { database: db.clone(), measurement, after, follow: Some(follow) };
    let mut reader = server.changes(request).await?;
    let style = if flat { JsonStyle::Flat } else { JsonStyle::Nested };
    while let Some(change) = reader.next().await.map_err(|failure| explain(failure, &db, reader.position()))? {
        print(&change, style)?;
    }
    Ok(())
}

fn print(change: &Change, style: JsonStyle) -> Result<(), CliError> {
    let mut lines = Vec::new();
    match change {
        Change::Write(rows) => {
            let mut json = RowJsonWriter::new(rows, style);
            for row in rows.iter() {
                json.write(row, &mut lines);
                lines.push(b'\n');
                if lines.len() >= PRINT_BYTES {
                    output::print(&lines)?;
                    lines.clear();
                }
            }
        }
        Change::Delete(deleted) => {
            deleted.write_json(style, &mut lines);
            lines.push(b'\n');
        }
        Change::Position(position) => lines = output::json_line(&PositionLine { position }).into_bytes(),
    }
    output::print(lines)
}

fn explain(failure: Failure, database: &str, position: &str) -> CliError {
    match failure.kind() {
        Kind::Retry | Kind::Overloaded | Kind::Unknown => {
            CliError::with_help(failure, format!("see `meridian cluster status`, and continue with --after {position}"))
        }
        _ => about_database(failure, database),
    }
}
