//! `meridian placement withdraw`: takes back the last resize of a placement, while its shards are empty.

use meridian_proto::v1;
use meridian_types::{Code, Failure};

use super::resize::{subject, time};
use super::wait;
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output;

/// Undo the last resize of a placement, if its new shards have never stored a point
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The new shards are removed, and those from before the resize take the points of all later times
again. Use it for a border that lies too far ahead, since no resize can start before it. Each run
undoes one resize.

Examples:
  meridian placement withdraw asia --dry-run
  meridian placement withdraw asia")]
pub(super) struct WithdrawArgs {
    /// Name of the placement
    name: String,
    /// Show what would happen, without changing anything
    #[arg(long)]
    dry_run: bool,
}

/// Runs the command.
pub(super) async fn run(WithdrawArgs { name, dry_run }: WithdrawArgs, server: &Server) -> Result<(), CliError> {
    let listed = server.ask(server.admin().await?.list_placements(v1::ListPlacementsRequest {})).await?.into_inner();
    let Some(placement) = listed.placements.iter().find(|placement| placement.name == name) else {
        let failure = Failure::new(Code::NoGroup, format!("there is no placement {name:?}"));
        return Err(CliError::with_help(failure, "see `meridian placement list`"));
    };
    let [.., previous, newest] = &placement.epochs[..] else {
        let text = format!("placement {name} has no border: it was never resized, or its old shards have expired");
        let help = "to cancel a resize that is not published, apply the old number of shards";
        return Err(CliError::with_help(Failure::new(Code::BadRequest, text), help));
    };
    let border = time(newest.range.unwrap_or_default().start);
    let request = v1::WithdrawBorderRequest { placement: name.clone(), epoch: newest.id, dry_run };
    let after = wait::withdraw(&request, server).await?;
    if !dry_run && after.epochs.iter().any(|epoch| epoch.id == newest.id) {
        let text = format!("the border at {border} stays: one of its shards has received a point, or did not answer");
        let help = "see `meridian cluster status`, and run it again";
        return Err(CliError::with_help(Failure::new(Code::NotReady, text), help));
    }
    let verb = if dry_run { "would be" } else { "is" };
    let takers = subject(&previous.shards, "take", !dry_run);
    output::say(&format!("the border at {border} {verb} withdrawn: {takers} the points from then on"));
    output::say(&match dry_run {
        true => "dry run: nothing was changed".to_owned(),
        false => format!("the placement now has `shards = {}`: put that into its file", after.shards),
    });
    Ok(())
}
