//! `meridian shard`: lists shards, and changes their leaders. Reports a change only once the new leader leads.

mod list;

use meridian_client::report::MoveRecord;
use meridian_proto::v1;
use meridian_types::{NodeId, ShardId};
use serde::Serialize;

use crate::cluster::ask_status;
use crate::cluster::node_name::NodeName;
use crate::failure::CliError;
use crate::server::{Server, about_shard};
use crate::terminal::output;

/// Shards: which there are, and who leads them.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  meridian shard list
  meridian shard transfer-leader s3 --to n2")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    List(ListArgs),
    TransferLeader(TransferArgs),
    Move(MoveArgs),
}

/// List the shards: leader, replicas and contents
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each row is one shard. A lagging replica shows how many log entries it is behind its leader; one
that does not respond is shown as unreachable, which does not fail the command. After a resize, each
shard has the range of data time that it owns; a `pending` one waits for its resize to be published.

Examples:
  meridian shard list
  meridian shard list --json")]
struct ListArgs {
    /// One JSON object per line, with every replica's numbers
    #[arg(long)]
    json: bool,
}

/// Make a node the leader of a shard
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The node must have a replica of the shard that is nearly up to date. Writes to the shard pause
briefly during the transfer. The command returns once the node is the leader; if it already is,
nothing changes. After 30 seconds or more, leadership moves back to the node that the cluster
prefers; to keep leaders away from a node, use `meridian cluster drain`.

Examples:
  meridian shard transfer-leader s3 --to n2
  meridian shard transfer-leader 3 --to 2 --json")]
struct TransferArgs {
    /// The shard, as `meridian shard list` names it
    #[arg(value_parser = shard)]
    shard: ShardId,
    /// Node to transfer leadership to
    #[arg(long, value_name = "NODE")]
    to: NodeName,
    /// Print the outcome as one JSON object
    #[arg(long)]
    json: bool,
}

/// Move a replica of a shard to another node
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The new replica receives the data first, and then replaces the old one, whose files are removed.
Reads and writes continue. The command returns once the move has started: `meridian cluster moves`
shows its progress, and can cancel it.

Examples:
  meridian shard move s3 --from n2 --to n5
  meridian shard move s3 --from n2 --to n5 --dry-run")]
struct MoveArgs {
    /// The shard, as `meridian shard list` names it
    #[arg(value_parser = shard)]
    shard: ShardId,
    /// Node to move the replica from
    #[arg(long, value_name = "NODE")]
    from: NodeName,
    /// Node to move the replica to
    #[arg(long, value_name = "NODE")]
    to: NodeName,
    /// Check whether the replica can move, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Print the move as one JSON object
    #[arg(long, conflicts_with = "dry_run")]
    json: bool,
}

/// Reads `s3` or `3`.
pub(crate) fn shard(text: &str) -> Result<ShardId, &'static str> {
    id(text, 's').map(ShardId).ok_or("write s3 or 3; see `meridian shard list`")
}

/// Reads a number above zero, with or without its prefix.
pub(crate) fn id(text: &str, prefix: char) -> Option<u32> {
    let digits = text.strip_prefix(prefix).unwrap_or(text);
    let is_plain = digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|id| is_plain && *id > 0)
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    match args.command {
        Command::List(args) => list(&args, server).await,
        Command::TransferLeader(args) => transfer_leader(&args, server).await,
        Command::Move(args) => move_copy(&args, server).await,
    }
}

async fn list(args: &ListArgs, server: &Server) -> Result<(), CliError> {
    let status = ask_status(server).await?;
    output::print(if args.json { list::json(&status) } else { list::table(&status) })?;
    output::say(&list::summary(&status));
    Ok(())
}

async fn move_copy(args: &MoveArgs, server: &Server) -> Result<(), CliError> {
    let from = args.from.look_up(server).await?;
    let to = args.to.look_up(server).await?;
    if args.dry_run {
        let status = ask_status(server).await?;
        status.check_move(args.shard, from, to).map_err(about_shard)?;
        output::say(&format!("{} can move from {from} to {to}", args.shard));
        return Ok(());
    }
    let mut admin = server.admin().await?;
    let request = v1::MoveReplicaRequest { shard: args.shard.0, from_node: from.0, to_node: to.0 };
    let reply = server.change(admin.move_replica(request), server.deadline()).await.map_err(about_shard)?;
    let record = MoveRecord::from(&reply.into_inner().r#move.unwrap_or_default());
    output::say(&record.text());
    if args.json { output::print(output::json_line(&record)) } else { Ok(()) }
}

async fn transfer_leader(args: &TransferArgs, server: &Server) -> Result<(), CliError> {
    let mut admin = server.admin().await?;
    let to = args.to.look_up(server).await?;
    let request = v1::TransferShardLeaderRequest { shard: args.shard.0, to_node: to.0 };
    let reply = server.change(admin.transfer_leader(request), server.deadline()).await.map_err(about_shard)?;
    let done = TransferReply::new(args.shard, to, &reply.into_inner());
    if args.json {
        output::print(serde_json::to_string(&done).expect("strings and numbers are always JSON") + "\n")?;
    }
    output::say(&done.text());
    Ok(())
}

/// The object that `transfer-leader --json` prints.
#[derive(Debug, Serialize)]
struct TransferReply {
    shard: String,
    leader: String,
    /// False if that node led already.
    changed: bool,
    term: u64,
}

impl TransferReply {
    fn new(shard: ShardId, to: NodeId, reply: &v1::TransferShardLeaderReply) -> Self {
        Self { shard: shard.to_string(), leader: to.to_string(), changed: reply.changed, term: reply.term }
    }

    fn text(&self) -> String {
        let Self { shard, leader, changed, term } = self;
        let how = if *changed { "now" } else { "already" };
        format!("{shard} is led by {leader} {how}, in term {term}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_read_as_they_print() {
        assert_eq!((shard("s3"), shard("3")), (Ok(ShardId(3)), Ok(ShardId(3))));
        for bad in ["", "s", "s0", "0", "n3", "s-1", "s+1", "s4294967296", "ss1"] {
            assert!(shard(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn what_came_of_it_is_said() {
        let done = |changed| {
            let reply = v1::TransferShardLeaderReply { changed, term: 8 };
            TransferReply::new(ShardId(3), NodeId(2), &reply)
        };
        assert_eq!(done(true).text(), "s3 is led by n2 now, in term 8");
        assert_eq!(done(false).text(), "s3 is led by n2 already, in term 8");
        let json = serde_json::to_string(&done(true)).expect("JSON");
        assert_eq!(json, r#"{"shard":"s3","leader":"n2","changed":true,"term":8}"#);
    }
}
