//! `meridian cluster recover`: gives up nodes that are lost for good, although shards have no majority without them.

use std::collections::BTreeSet;

use meridian_backup::RecoveryReport;
use meridian_client::health::{group_names, list};
use meridian_types::{Code, Failure};

use crate::cluster::node_name::NodeName;
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output;

/// Recover shards from their surviving replicas after a permanent loss of quorum; may lose data
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Use it only if the nodes cannot come back: starting them loses nothing. They are removed, and must
stay off. Acknowledged writes may be lost, and deleted rows may return. A shard without survivors
starts empty. The catalogue must have a quorum; if not, see `meridian backup create --help`. The
recovery continues if the command is interrupted. Run it again to wait for it.

Examples:
  meridian cluster recover --lost n4,n5 --dry-run
  meridian cluster recover --lost n4,n5 --accept-data-loss")]
pub(super) struct RecoverArgs {
    /// All nodes that are lost
    #[arg(long, required = true, value_name = "NODE,…", value_delimiter = ',')]
    lost: Vec<NodeName>,
    /// Proceed even though writes may be lost and deleted rows may reappear
    #[arg(long, required_unless_present = "dry_run")]
    accept_data_loss: bool,
    /// Show what would happen, without changing anything
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(args: RecoverArgs, server: &Server) -> Result<(), CliError> {
    let mut lost = BTreeSet::new();
    for node in &args.lost {
        lost.insert(node.look_up(server).await?);
    }
    let nodes = list(&lost, "and");
    output::say(&format!(
        "warning: {nodes} must never be started again. Acknowledged writes may be lost, and deleted rows may return"
    ));
    let recovered = meridian_backup::recover(&server.session().await?, &lost, args.dry_run).await;
    let RecoveryReport { shards, emptied } = recovered.map_err(with_help)?;
    let start = if args.dry_run { "would start" } else { "started" };
    for (shards, how) in [(&shards - &emptied, "from the best survivor"), (emptied, "empty: no replica has survived")] {
        if !shards.is_empty() {
            output::say(&format!("{} {start} {how}", group_names(shards.into_iter().map(Into::into))));
        }
    }
    if shards.is_empty() {
        output::say("no shard depends on them for its quorum");
    }
    output::say(&match args.dry_run {
        true => "dry run: nothing was changed".to_owned(),
        false => format!("removed {nodes}; `meridian cluster status` shows if replicas still lack a node"),
    });
    Ok(())
}

fn with_help(failure: Failure) -> CliError {
    match failure.code {
        Code::Unknown => CliError::with_help(failure, "see `meridian cluster status`, and run it again to wait"),
        Code::BadRequest | Code::NoLeader | Code::NotReady => {
            CliError::with_help(failure, "see `meridian cluster status`")
        }
        _ => failure.into(),
    }
}
