//! `meridian db drop`, `undrop` and `rename`, and the list of dropped databases.

use meridian_proto::v1;
use meridian_types::{Code, DatabaseId, Duration, Failure, TimeRange, Timestamp};
use serde_json::json;

use super::{loss, not_listed, policies};
use crate::failure::CliError;
use crate::server::{Operations, Server};
use crate::terminal::confirm::Confirmation;
use crate::terminal::{output, table};
use crate::token;

const SEE_DROPPED: &str = "see `meridian db list --dropped`";

/// Drop a database and all its data
#[derive(Debug, clap::Args)]
#[command(after_help = "\
With a grace period (`meridian db alter --drop-grace`), the rows stay on disk, and
`meridian db undrop` brings them back. The name is free at once.

Examples:
  meridian db drop metrics --yes
  meridian db drop metrics --now")]
pub(super) struct DropArgs {
    /// Name of the database, or DATABASE/POLICY for only one of its retention policies
    name: String,
    /// Free the space immediately, without a grace period; also works on an already dropped database
    #[arg(long)]
    now: bool,
    /// Database id, if the name belongs to both a live and a dropped database
    #[arg(long, requires = "now", value_name = "ID", value_parser = parse_id)]
    id: Option<DatabaseId>,
    #[command(flatten)]
    confirmation: Confirmation,
}

/// Restore a dropped database or retention policy within its grace period
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Restores its rows, retention policies, settings, continuous queries and rules.

Examples:
  meridian db undrop metrics
  meridian db undrop metrics --as metrics_old")]
pub(super) struct UndropArgs {
    /// Former name, as shown by `meridian db list --dropped`
    name: String,
    /// Give it another name, if its own is taken
    #[arg(long = "as", value_name = "NAME")]
    new_name: Option<String>,
    /// Database id, if several had this name [default: the most recently dropped]
    #[arg(long, value_name = "ID", value_parser = parse_id)]
    id: Option<DatabaseId>,
}

/// Rename a database, or exchange the names of two
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A rename takes retention policies, settings, continuous queries, rules and tasks along. A swap
exchanges only the rows, with their policies and settings: continuous queries, rules and tasks keep
using the same names. The roles of tokens always stay with the names.

Examples:
  meridian db rename metrics telemetry
  meridian db rename metrics_before metrics --swap")]
pub(super) struct RenameArgs {
    /// Name of the database
    from: String,
    /// New name
    to: String,
    /// Swap the names of the two databases atomically
    #[arg(long)]
    swap: bool,
    /// Show what would happen, without changing anything
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn drop_database(args: DropArgs, server: &Server) -> Result<(), CliError> {
    let DropArgs { name, now, id, confirmation } = args;
    confirmation.require_yes_in_scripts("dropping a database")?;
    let (databases, policies) = policies(server).await?;
    let (stored, names): (Vec<&str>, Vec<&str>) = match policies.0.get(&name) {
        Some(known) => {
            let own = known.all.iter().filter(|policy| !policies.is_ambiguous(&name, policy));
            own.map(|policy| (&*policy.stored_as, &*policy.name)).unzip()
        }
        None => (policies.find(&name).into_iter().collect(), Vec::new()),
    };
    let live = Vec::from_iter(databases.iter().filter(|database| stored.contains(&&*database.name)));
    if now && let Some(dropped) = choose_dropped(&name, id, &live, server).await? {
        let loss = format!("This removes the dropped {name:?} permanently.");
        return if confirmation.confirm(&server.env, &loss, &name).await? {
            purge(dropped, server).await
        } else {
            Ok(())
        };
    }
    if !policies.0.contains_key(&name) {
        policies.find(&name).map_err(not_listed)?;
    }
    let rows = loss::rows(server, confirmation, &stored, TimeRange::ALL).await.unwrap_or_else(|| "no rows".to_owned());
    let parts =
        if names.len() > 1 { format!(" in its retention policies {}", names.join(", ")) } else { String::new() };
    let effect = format!("outlive {name:?}, and apply to any database that gets this name");
    token::warning_of_roles(&name, &effect, server).await.iter().for_each(|warning| output::say(warning));
    let grace =
        live.first().and_then(|database| Duration::from_nanos(database.drop_grace)).filter(|grace| grace.nanos() > 0);
    let undo = grace.filter(|_| !now).map(|grace| format!(" It can be undropped for {grace}.")).unwrap_or_default();
    if !confirmation.confirm(&server.env, &format!("This drops {name:?}, with {rows}{parts}.{undo}"), &name).await? {
        return Ok(());
    }
    let (mut admin, request) = (server.admin().await?, v1::DropDatabaseRequest { name: name.clone() });
    server.change(admin.drop_database(request), server.deadline()).await.map_err(|failure| match failure.code {
        Code::NoDatabase | Code::Unknown => not_listed(failure),
        _ => failure.into(),
    })?;
    output::say(&format!("database {name:?} is dropped"));
    let mut kept = if grace.is_some() { dropped(server).await? } else { Vec::new() };
    kept.retain(|dropped| live.iter().any(|database| database.id == dropped.id));
    if now {
        return purge(kept, server).await;
    }
    for v1::DroppedDatabase { name, until, .. } in kept {
        output::say(&format!(
            "its rows stay on disk until {}: `meridian db undrop {name}` brings them back",
            time(until)
        ));
    }
    Ok(())
}

/// Returns the dropped databases that `db drop --now` means; `None` if it means the one that is in use.
async fn choose_dropped(
    name: &str,
    id: Option<DatabaseId>,
    live: &[&v1::Database],
    server: &Server,
) -> Result<Option<Vec<v1::DroppedDatabase>>, CliError> {
    if id.is_some_and(|id| live.iter().any(|database| database.id == id.0)) {
        return Ok(None);
    }
    let named = match dropped(server).await {
        // An older cluster keeps nothing.
        Err(CliError::Failed { failure, .. }) if failure.code == Code::WrongVersion => Vec::new(),
        listed => named(listed?, name, id),
    };
    match (named.last(), live.first(), id) {
        (None, _, Some(id)) => Err(CliError::with_help(no_dropped(name, Some(id)), SEE_DROPPED)),
        (None, ..) => Ok(None),
        (Some(dropped), Some(live), None) => Err(CliError::usage(
            format!("{name:?} is both a database in use and a dropped one"),
            format!(
                "add --id {} for the dropped one, or --id {} for the one in use",
                DatabaseId(dropped.id),
                DatabaseId(live.id)
            ),
        )),
        _ => Ok(Some(named)),
    }
}

async fn purge(all: Vec<v1::DroppedDatabase>, server: &Server) -> Result<(), CliError> {
    for v1::DroppedDatabase { id, name, dropped, .. } in all {
        server.operate(Operations::purge_database, v1::PurgeDatabaseRequest { id, dropped }).await?;
        output::say(&format!("the rows of {name:?} ({}) are removed permanently", DatabaseId(id)));
    }
    Ok(())
}

pub(super) async fn undrop(args: UndropArgs, server: &Server) -> Result<(), CliError> {
    let mut all = named(dropped(server).await?, &args.name, args.id);
    let help = "a database is kept only during its --drop-grace; `meridian db list --dropped` shows those that are, \
                and `meridian backup restore --db` brings back others";
    let chosen = all.pop().ok_or_else(|| CliError::with_help(no_dropped(&args.name, args.id), help))?;
    let name = args.new_name.unwrap_or_else(|| chosen.name.clone());
    let request = v1::UndropDatabaseRequest {
        request: server.env.rng.u64(),
        id: chosen.id,
        name: name.clone(),
        statements: Vec::new(),
    };
    let undropped = server.operate(Operations::undrop_database, request).await;
    undropped.map_err(|error| with_help(error, Code::DatabaseExists, "give it another name with --as NAME"))?;
    let id = DatabaseId(chosen.id);
    output::say(&format!(
        "database {name:?} is back ({id}), as it was when it was dropped at {}",
        time(chosen.dropped)
    ));
    if name != chosen.name {
        output::say(&format!("note: tasks, tokens and the queries of other databases still name {:?}", chosen.name));
    }
    if !all.is_empty() {
        output::say(&format!(
            "{} of this name still kept: {SEE_DROPPED}",
            output::counted(all.len() as u64, "earlier database")
        ));
    }
    Ok(())
}

pub(super) async fn rename(args: RenameArgs, server: &Server) -> Result<(), CliError> {
    let RenameArgs { from, to, swap, dry_run } = args;
    let request = server.env.rng.u64();
    let request =
        v1::RenameDatabaseRequest { request, from: from.clone(), to: to.clone(), swap, dry_run, ..<_>::default() };
    let done = server.operate(Operations::rename_database, request).await.map_err(|error| {
        let error = with_help(error, Code::DatabaseExists, "choose a free name, or exchange the two names with --swap");
        with_help(
            with_help(error, Code::NoDatabase, "see `meridian db list`"),
            Code::Unknown,
            "see the ids in `meridian db list`",
        )
    })?;
    output::say(&match (swap, dry_run) {
        (false, false) => format!("database {from:?} is now {to:?}"),
        (false, true) => format!("database {from:?} would become {to:?}"),
        (true, false) => format!("databases {from:?} and {to:?} have exchanged their names"),
        (true, true) => format!("databases {from:?} and {to:?} would exchange their names"),
    });
    done.notices.iter().for_each(|notice| output::say(notice));
    let lost =
        if swap { format!("now cover the rows that {to:?} had") } else { "no longer cover this database".to_owned() };
    for (name, effect) in [(&from, lost), (&to, format!("now cover the rows that {from:?} had"))] {
        if let Some(tokens) = token::holders_of_roles(name, server).await {
            output::say(&format!("warning: the roles of {tokens} on {name:?} {effect}: see `meridian token alter`"));
        }
    }
    if dry_run {
        output::say("dry run: nothing was changed");
    }
    Ok(())
}

pub(super) async fn set_grace(database: &str, grace: Duration, server: &Server) -> Result<(), CliError> {
    let request = v1::SetDropGraceRequest { database: database.to_owned(), grace: grace.nanos() };
    server.operate(Operations::set_drop_grace, request).await?;
    output::say(&match grace.nanos() {
        0 => format!("a drop of database {database:?} frees its space at once"),
        _ => format!("database {database:?} can be undropped for {grace} after a drop"),
    });
    Ok(())
}

pub(super) async fn list_dropped(as_json: bool, server: &Server) -> Result<(), CliError> {
    let all = dropped(server).await?;
    if as_json {
        let line = |one: &v1::DroppedDatabase| {
            let [dropped, until] =
                [one.dropped, one.until].map(|nanos| Timestamp::default().saturating_add(nanos).to_string());
            let id = DatabaseId(one.id).to_string();
            let (name, policies) = (&one.name, &one.policies);
            output::json_line(
                &json!({ "name": name, "id": id, "policies": policies, "dropped": dropped, "kept_until": until }),
            )
        };
        return output::print(all.iter().map(line).collect::<String>());
    }
    let row = |one: v1::DroppedDatabase| {
        vec![one.name, DatabaseId(one.id).to_string(), time(one.dropped), time(one.until), one.policies.join(", ")]
    };
    let headings = ["name", "id", "dropped", "kept until", "policies"].map(table::text);
    output::print(table::render(&headings, all.into_iter().map(row)))
}

async fn dropped(server: &Server) -> Result<Vec<v1::DroppedDatabase>, CliError> {
    Ok(server.operate(Operations::list_dropped, v1::ListDroppedRequest { id: 0 }).await?.databases)
}

/// Keeps those that had a name. That of a policy may be written with a dot, as `meridian db list` shows it.
fn named(mut all: Vec<v1::DroppedDatabase>, name: &str, id: Option<DatabaseId>) -> Vec<v1::DroppedDatabase> {
    let is_exact = all.iter().any(|one| one.name == name);
    all.retain(|one| one.name == name || !is_exact && one.name.replace('/', ".") == name);
    all.retain(|one| id.is_none_or(|id| id.0 == one.id));
    all
}

fn no_dropped(name: &str, id: Option<DatabaseId>) -> Failure {
    let id = id.map(|id| format!(" with the id {id}")).unwrap_or_default();
    Failure::new(Code::NoDatabase, format!("there is no dropped database {name:?}{id}"))
}

fn with_help(error: CliError, code: Code, help: &str) -> CliError {
    match error {
        CliError::Failed { failure, .. } if failure.code == code => CliError::with_help(failure, help),
        other => other,
    }
}

fn time(nanos: i64) -> String {
    output::whole_seconds(Timestamp::default().saturating_add(nanos)).to_string()
}

fn parse_id(text: &str) -> Result<DatabaseId, String> {
    let number = text.trim_start_matches(|c: char| c.is_ascii_alphabetic()).parse();
    number.map(DatabaseId).map_err(|_| format!("write an id as `meridian db list` shows it, such as {}", DatabaseId(7)))
}
