//! `meridian db`: creates, alters, lists and drops databases. Drops nothing without a confirmation or `--yes`.

use std::io::IsTerminal as _;

use meridian_env::Class;
use meridian_proto::v1;
use meridian_types::{Code, DATABASE_NAMES, DatabaseId, Duration, Failure, database_name_is_valid, parse_duration};
use serde::Serialize;

use crate::failure::CliError;
use crate::server::Server;
use crate::{input, output, table};

const EXISTS_HELP: &str = "use it, choose another name, or add --if-absent";

/// Databases: each has its own measurements, retention and placement.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian db list")]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Create(Create),
    Alter(Alter),
    List(List),
    Drop(Drop),
}

/// Create a database
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian db create metrics --retention 30d")]
struct Create {
    /// Name: a letter of any script or _, then letters, digits, _ . - (64 at most)
    name: String,
    /// Age at which points are removed; 0 is never
    #[arg(long, value_name = "SPAN", default_value = "0", value_parser = parse_duration)]
    retention: Duration,
    /// Tags that decide where a series is stored; all tags where none is named
    #[arg(long, value_name = "TAG,…", value_delimiter = ',')]
    shard_by: Vec<String>,
    /// Largest lead of a point's time over the clock
    #[arg(long, value_name = "SPAN", default_value = "1d", value_parser = crate::positive_duration)]
    future: Duration,
    /// Where its copies go, as `meridian placement list` names it; never changes
    #[arg(long, value_name = "NAME", default_value = "default")]
    placement: String,
    /// Succeed if a database of this name exists already
    #[arg(long)]
    if_absent: bool,
    /// Check the name and the placement, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Print the database as one JSON object
    #[arg(long)]
    json: bool,
}

/// Change how long a database keeps its points, how far ahead of the clock they may be, or integers to floats
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A shorter retention takes what is older than it within a minute. A longer one brings nothing back,
and points from before that are still refused.

Integers that come for a field of floats are stored as floats. Floats that come for one of
integers are refused until it is made one of floats.

Examples:
  meridian db alter metrics --retention 90d
  meridian db alter metrics --float cpu usage")]
struct Alter {
    /// Name of the database
    name: String,
    /// Age at which points are removed; 0 is never
    #[arg(long, value_name = "SPAN", value_parser = parse_duration)]
    retention: Option<Duration>,
    /// Largest lead of a point's time over the clock
    #[arg(long, value_name = "SPAN", value_parser = crate::positive_duration)]
    future: Option<Duration>,
    /// Turn an integer field into a float field, with all that is stored in it; there is no way back
    #[arg(long, num_args = 2, value_names = ["MEASUREMENT", "FIELD"])]
    float: Vec<String>,
}

/// List the databases
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian db list --json")]
struct List {
    /// One JSON object a line
    #[arg(long)]
    json: bool,
}

/// Drop a database and all that is in it
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian db drop metrics --yes")]
struct Drop {
    /// Its name
    name: String,
    /// Do not ask
    #[arg(long)]
    yes: bool,
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    match args.command {
        Command::Create(args) => create(args, server).await,
        Command::Alter(args) => alter(args, server).await,
        Command::List(args) => list(&args, server).await,
        Command::Drop(args) => drop_database(args, server).await,
    }
}

async fn create(args: Create, server: &Server) -> Result<(), CliError> {
    if args.dry_run {
        return check_create(&args, server).await;
    }
    let request = v1::CreateDatabaseRequest {
        name: args.name.clone(),
        shard_by: args.shard_by,
        retention: args.retention.nanos(),
        future: args.future.nanos(),
        if_absent: args.if_absent,
        placement: args.placement,
    };
    let mut admin = server.admin().await?;
    let reply =
        server.change(admin.create_database(request), server.deadline()).await.map_err(|failure| {
            match failure.code {
                Code::DatabaseExists => CliError::with_help(failure, EXISTS_HELP),
                Code::Unknown => CliError::with_help(failure, "see `meridian db list`"),
                _ => failure.into(),
            }
        })?;
    let made = reply.into_inner().database.unwrap_or_default();
    output::say(&format!("database {:?} is ready ({})", args.name, DatabaseId(made.id)));
    if args.json { output::print(json(vec![made])) } else { Ok(()) }
}

/// Says what `create` would do.
async fn check_create(args: &Create, server: &Server) -> Result<(), CliError> {
    let Create { name, placement, .. } = args;
    if !database_name_is_valid(name) {
        return Err(
            Failure::new(Code::BadRequest, format!("{name:?} is no name of a database: {DATABASE_NAMES}")).into()
        );
    }
    let mut admin = server.admin().await?;
    let databases = server.ask(admin.list_databases(v1::ListDatabasesRequest {})).await?.into_inner().databases;
    let exists = databases.iter().any(|database| database.name == *name);
    if exists && !args.if_absent {
        let failure = Failure::new(Code::DatabaseExists, format!("database {name:?} exists"));
        return Err(CliError::with_help(failure, EXISTS_HELP));
    }
    let placements = server.ask(admin.list_placements(v1::ListPlacementsRequest {})).await?.into_inner().placements;
    if !exists && !placements.iter().any(|known| known.name == *placement && known.shards > 0) {
        let failure = Failure::new(Code::NoGroup, format!("there is no placement {placement:?} for databases"));
        return Err(CliError::with_help(failure, "see `meridian placement list`"));
    }
    output::say(&match exists {
        true => format!("database {name:?} exists, and would stay as it is"),
        false => format!("database {name:?} would be made in placement {placement}"),
    });
    let outcome = serde_json::json!({ "name": name, "state": if exists { "exists" } else { "planned" } });
    if args.json { output::print(format!("{outcome}\n")) } else { Ok(()) }
}

async fn alter(args: Alter, server: &Server) -> Result<(), CliError> {
    let (retention, future) = (args.retention.map(Duration::nanos), args.future.map(Duration::nanos));
    let name = |names: &[String; 2]| {
        let [measurement, field] = names.clone();
        v1::FieldName { measurement, field }
    };
    let floats: Vec<v1::FieldName> = args.float.as_chunks().0.iter().map(name).collect();
    let made: Vec<String> =
        floats.iter().map(|one| format!("field {:?} of {:?} is one of floats", one.field, one.measurement)).collect();
    let request = v1::AlterDatabaseRequest { name: args.name, retention, future, floats };
    let mut admin = server.admin().await?;
    let reply = server.change(admin.alter_database(request), server.deadline()).await;
    let reply = reply.map_err(|failure| match failure.code {
        Code::NoDatabase | Code::Unknown => CliError::with_help(failure, "see `meridian db list`"),
        Code::NoMeasurement => CliError::with_help(failure, "see `meridian schema`"),
        _ => failure.into(),
    })?;
    made.iter().for_each(|made| output::say(made));
    let View { name, retention, future, .. } = reply.into_inner().database.unwrap_or_default().into();
    let retention = retention.unwrap_or_else(|| "for ever".into());
    output::say(&format!(
        "database {name:?} keeps points {retention}, and takes them up to {future} ahead of the clock"
    ));
    Ok(())
}

async fn list(args: &List, server: &Server) -> Result<(), CliError> {
    let mut admin = server.admin().await?;
    let reply = server.ask(admin.list_databases(v1::ListDatabasesRequest {})).await?;
    let databases = reply.into_inner().databases;
    output::print(if args.json { json(databases) } else { plain(databases) })
}

async fn drop_database(args: Drop, server: &Server) -> Result<(), CliError> {
    let name = args.name;
    if !args.yes && !std::io::stdin().is_terminal() {
        let message = "dropping a database needs --yes where nobody can be asked (stdin is no terminal)";
        return Err(CliError::usage(message, format!("meridian db drop {name} --yes")));
    }
    let mut admin = server.admin().await?;
    if !args.yes {
        output::say("This deletes the database and all its points. Type its name to go on:");
        let typed = meridian_env::run(&*server.env.work, Class::Scan, input::line).await;
        if typed.map_err(CliError::Start)? != name {
            let message = format!("what was typed is not {name:?}: nothing was dropped");
            return Err(CliError::usage(message, format!("meridian db drop {name} --yes")));
        }
    }
    let request = v1::DropDatabaseRequest { name: name.clone() };
    server.change(admin.drop_database(request), server.deadline()).await.map_err(|failure| match failure.code {
        Code::NoDatabase | Code::Unknown => CliError::with_help(failure, "see `meridian db list`"),
        _ => failure.into(),
    })?;
    output::say(&format!("database {name:?} is dropped"));
    Ok(())
}

/// A database as `--json` prints it. Durations have the form in which they are typed, such as `30d`. A retention of
/// null means for ever.
#[derive(Debug, Serialize)]
struct View {
    name: String,
    id: String,
    retention: Option<String>,
    future: String,
    /// Tags that decide the shard of a series; null if all tags do.
    shard_by: Option<Vec<String>>,
    placement: String,
}

impl From<v1::Database> for View {
    fn from(database: v1::Database) -> Self {
        let span = |nanos: i64| Duration::from_nanos(nanos).unwrap_or_default();
        Self {
            name: database.name,
            id: DatabaseId(database.id).to_string(),
            retention: (database.retention > 0).then(|| span(database.retention).to_string()),
            future: span(database.future).to_string(),
            shard_by: database.shard_by_some.then_some(database.shard_by),
            placement: if database.placement.is_empty() { "default".into() } else { database.placement },
        }
    }
}

fn json(databases: Vec<v1::Database>) -> String {
    let line = |database| serde_json::to_string(&View::from(database)).expect("strings are always JSON") + "\n";
    databases.into_iter().map(line).collect()
}

fn plain(databases: Vec<v1::Database>) -> String {
    let headings = ["name", "id", "retention", "future", "shard by", "placement"].map(table::text);
    let row = |database| {
        let view = View::from(database);
        let retention = view.retention.unwrap_or_else(|| "for ever".into());
        let shard_by = view.shard_by.map_or_else(|| "all tags".into(), |tags| tags.join(","));
        vec![view.name, view.id, retention, view.future, shard_by, view.placement]
    };
    table::render(&headings, databases.into_iter().map(row))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn databases_are_listed() {
        let day = 86_400_000_000_000;
        let databases = || {
            let metrics = v1::Database { id: 1, name: "metrics".into(), future: day, ..Default::default() };
            let logs = v1::Database {
                id: 12,
                name: "logs".into(),
                shard_by_some: true,
                shard_by: vec!["host".into(), "region".into()],
                retention: 30 * day,
                future: 3_600_000_000_000,
                placement: "asia".into(),
                ..Default::default()
            };
            vec![metrics, logs]
        };
        let found = plain(databases()) + &json(databases());
        assert_eq!(found, include_str!("../testdata/databases.txt"));
    }
}
