//! `meridian placement drop`: removes a placement that has no databases, and its shards.

use meridian_client::health::list;
use meridian_proto::v1;
use meridian_types::{Code, Failure};

use super::View;
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::confirm::Confirmation;
use crate::terminal::output::{self, counted};

/// Drop a placement that has no databases, and its shards
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Nodes remove their replicas of its shards; a node that is down does so after its start. `default`
cannot be dropped. `catalogue` only loses its rules. Prompts for confirmation on a terminal.

Examples:
  meridian placement drop asia --dry-run
  meridian placement drop asia")]
pub(super) struct DropArgs {
    /// Name of the placement
    name: String,
    #[command(flatten)]
    confirmation: Confirmation,
    /// Print the outcome as one JSON object
    #[arg(long)]
    json: bool,
}

/// Runs the command.
pub(super) async fn run(args: DropArgs, server: &Server) -> Result<(), CliError> {
    let placement = find_unused(&args.name, server).await?;
    let readers: u32 = placement.readers.iter().map(|region| region.readers).sum();
    let View { name, shards, old_shards, resize, copies, .. } = placement.into();
    let shards = u64::from(shards) + (old_shards + resize.and_then(|resize| resize.to).unwrap_or(0)) as u64;
    let replicas = shards * u64::from(copies + readers);
    let loss = match shards {
        0 => "This removes the rules of the catalogue: the cluster then chooses its voters.".to_owned(),
        _ => format!("This removes {} with {}.", counted(shards, "empty shard"), counted(replicas, "replica")),
    };
    let goes_on = args.confirmation.confirm(&server.env, &loss, "yes").await?;
    if goes_on {
        let mut admin = server.admin().await?;
        let request = v1::DropPlacementRequest { name: name.clone() };
        server.change(admin.drop_placement(request), server.deadline()).await.map_err(about_drop)?;
        output::say(&format!("placement {name} is dropped"));
    }
    if args.json {
        let state = if goes_on { "dropped" } else { "planned" };
        let outcome = serde_json::json!({ "placement": name, "state": state, "removed_replicas": replicas });
        output::print(format!("{outcome}\n"))?;
    }
    Ok(())
}

/// Returns the placement if it can be dropped, so that a dry run fails where the drop would.
async fn find_unused(name: &str, server: &Server) -> Result<v1::Placement, CliError> {
    if name == "default" {
        let failure = Failure::new(Code::BadRequest, "placement default cannot be dropped");
        return Err(CliError::with_help(failure, "change its rules with `meridian placement apply`"));
    }
    let mut admin = server.admin().await?;
    let placements = server.ask(admin.list_placements(v1::ListPlacementsRequest {})).await?.into_inner().placements;
    let Some(placement) = placements.into_iter().find(|placement| placement.name == name) else {
        return Err(about_drop(Failure::new(Code::NoGroup, format!("there is no placement {name:?}"))));
    };
    let databases = server.ask(admin.list_databases(v1::ListDatabasesRequest {})).await?.into_inner().databases;
    let held =
        list(databases.iter().filter(|database| database.placement == name).map(|database| &database.name), "and");
    if !held.is_empty() {
        let failure = Failure::new(Code::BadRequest, format!("placement {name} is in use by {held}"));
        return Err(CliError::with_help(failure, "only a placement without databases can be dropped"));
    }
    Ok(placement)
}

fn about_drop(failure: Failure) -> CliError {
    match failure.code {
        Code::NoGroup | Code::Unknown => CliError::with_help(failure, "see `meridian placement list`"),
        _ => failure.into(),
    }
}
