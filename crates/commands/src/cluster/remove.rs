//! `meridian cluster remove` and `replace`: nodes leave the cluster, after their copies went to others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meridian_client::health::{group_names, list};
use meridian_client::report::MoveRecord;
use meridian_env::Instant;
use meridian_proto::v1;
use meridian_types::{Code, Failure, GroupId, Kind, NodeId};
use serde::Serialize;

use crate::cluster::ask_status;
use crate::cluster::moves;
use crate::cluster::node_name::NodeName;
use crate::cluster::plan::{PlannedRecord, StuckRecord};
use crate::cluster::status::Status;
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::confirm::Confirmation;
use crate::terminal::output::{self, counted};

const ASK_EVERY: Duration = Duration::from_secs(1);
/// Time for which a command that waits bears with a cluster that does not answer.
const SILENT_MAX: Duration = Duration::from_secs(60);
/// Bytes that a node sends a second, unless its setting `snapshot_bytes_per_second` says otherwise.
const BYTES_PER_SECOND: u64 = 64 << 20;

/// Decommission nodes: move their replicas to others, then remove them permanently
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Reads and writes continue. The nodes' replicas move to other nodes, two at a time to each; then the
nodes exit, and their addresses can be reused. Name all nodes to remove at once, so that no replica
moves twice. Rejected if the remaining nodes cannot hold all replicas, or if a shard has lost
quorum. Prompts for confirmation on a terminal. Interrupting the wait does not stop the removal.

Examples:
  meridian cluster remove n2 --dry-run
  meridian cluster remove n2 n3
  meridian cluster remove n2 --cancel")]
pub(super) struct RemoveArgs {
    /// Node ids, host names or addresses
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<NodeName>,
    /// Cancel the removal; replicas that have already moved are not moved back
    #[arg(long, conflicts_with = "dry_run")]
    cancel: bool,
    /// Do not wait until the nodes are gone
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    confirmation: Confirmation,
    /// Print the outcome as one JSON object
    #[arg(long)]
    json: bool,
}

/// Mark a node as permanently lost, and rebuild its replicas on others
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Its replicas are discarded, and other nodes rebuild them. Its addresses are free at once: a new node
in an empty directory may take its place, and gets an id of its own. Rejected if one of its shards
has lost quorum. Prompts for confirmation on a terminal. Once the replicas are rebuilt, the old node
cannot come back. Until then, `meridian cluster remove --cancel` undoes the command.

Examples:
  meridian cluster replace n2 --dry-run
  meridian cluster replace n2")]
pub(super) struct ReplaceArgs {
    /// Node id, host name or address
    node: NodeName,
    #[command(flatten)]
    confirmation: Confirmation,
    /// Print the outcome as one JSON object
    #[arg(long)]
    json: bool,
}

/// The object that `--json` prints.
#[derive(Debug, Serialize)]
struct Outcome {
    nodes: Vec<String>,
    /// `planned`, `stays`, `leaves`, `lost` or `removed`.
    state: &'static str,
    /// Size of the copies that were on the nodes.
    bytes: u64,
    moves: Vec<PlannedRecord>,
    /// Copies that wait until another node is there.
    stuck: Vec<StuckRecord>,
}

impl Outcome {
    fn new(nodes: &[NodeId], status: &Status, planned: &v1::PlanMovesReply) -> Self {
        let is_theirs = |from: &Option<String>| nodes.iter().any(|node| Some(node.to_string()) == *from);
        let moves = PlannedRecord::all(planned).into_iter().filter(|planned| is_theirs(&planned.from));
        let stuck = planned.stuck.iter().map(StuckRecord::from).filter(|stuck| is_theirs(&stuck.from));
        Self {
            nodes: nodes.iter().map(NodeId::to_string).collect(),
            state: "planned",
            bytes: nodes.iter().map(|node| status.bytes_on(*node)).sum(),
            moves: moves.collect(),
            stuck: stuck.collect(),
        }
    }

    /// Says what the nodes hold and where it goes.
    fn text(&self) -> String {
        let (who, copies) = (self.nodes.join(" and "), (self.moves.len() + self.stuck.len()) as u64);
        if copies == 0 {
            return format!("{who}: no replicas are left to move");
        }
        let mut to: BTreeMap<&str, u64> = BTreeMap::new();
        self.moves
            .iter()
            .filter_map(|planned| planned.to.as_deref())
            .for_each(|node| *to.entry(node).or_default() += 1);
        let to: Vec<String> = to.into_iter().map(|(node, count)| format!("{node} ({count})")).collect();
        let mut text = format!("{who}: {}", counted(copies, "replica"));
        if !to.is_empty() {
            let seconds = self.bytes.div_ceil(BYTES_PER_SECOND).max(1);
            let span = if seconds < 90 { counted(seconds, "second") } else { counted(seconds.div_ceil(60), "minute") };
            text += &format!(". They go to {}: {}, about {span}", to.join(", "), output::size(self.bytes));
        }
        self.stuck.iter().for_each(|stuck| text += &format!("\n{}", stuck.text()));
        text
    }

    fn print(&self, as_json: bool) -> Result<(), CliError> {
        if as_json {
            output::print(serde_json::to_string(self).expect("strings and numbers are always JSON") + "\n")?;
        }
        Ok(())
    }
}

/// Runs `meridian cluster remove`.
pub(super) async fn remove(args: RemoveArgs, server: &Server) -> Result<(), CliError> {
    let status = ask_status(server).await?;
    let nodes = args.nodes.iter().map(|name| name.resolve(&status)).collect::<Result<Vec<_>, _>>()?;
    if args.cancel {
        request(&nodes, v1::Departure::Unspecified, server).await?;
        let nodes: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
        output::say(&format!("{} may stay", nodes.join(" and ")));
        let outcome = Outcome { nodes, state: "stays", bytes: 0, moves: Vec::new(), stuck: Vec::new() };
        return outcome.print(args.json);
    }
    let outcome = plan(&nodes, v1::Departure::Leaves, &status, server).await?;
    if !args.confirmation.confirm(&server.env, &outcome.text(), "yes").await? {
        return outcome.print(args.json);
    }
    let earlier = moves::records(server).await?.into_iter().filter(|record| !record.is_under_way());
    let told = earlier.map(|record| record.text()).collect();
    request(&nodes, v1::Departure::Leaves, server).await?;
    if args.no_wait {
        output::say("removal started: `meridian cluster moves --watch` shows its progress");
        return Outcome { state: "leaves", ..outcome }.print(args.json);
    }
    wait(&nodes, server, told).await?;
    Outcome { state: "removed", ..outcome }.print(args.json)
}

/// Runs `meridian cluster replace`.
pub(super) async fn replace(args: ReplaceArgs, server: &Server) -> Result<(), CliError> {
    let status = ask_status(server).await?;
    let node = args.node.resolve(&status)?;
    status.check_node(node)?;
    if status.is_reachable(node) {
        let failure = Failure::new(Code::BadRequest, format!("{node} is up, so it is not lost"));
        return Err(CliError::with_help(failure, format!("meridian cluster remove {node}")));
    }
    let outcome = plan(&[node], v1::Departure::Lost, &status, server).await?;
    let replicas = counted(status.replicas_on(&node.to_string()) as u64, "replica");
    let loss = format!("{}\nThis marks {node} as lost, and discards its {replicas}.", outcome.text());
    if !args.confirmation.confirm(&server.env, &loss, "yes").await? {
        return outcome.print(args.json);
    }
    request(&[node], v1::Departure::Lost, server).await?;
    output::say(&format!("{node} is marked lost. A new node can reuse its addresses: start it in an empty directory"));
    Outcome { state: "lost", ..outcome }.print(args.json)
}

/// Refuses if the catalogue or a shard on these nodes has no quorum. The leader of the catalogue checks this as well,
/// but there may be none, and it needs some seconds to notice that a node is down.
fn check_quorums(nodes: &[NodeId], status: &Status) -> Result<(), CliError> {
    let groups = status.health().groups().iter().filter(|group| !group.is_quorum(group.serving.len()));
    let stalled: Vec<_> = groups
        .filter(|group| group.id == GroupId::META || nodes.iter().any(|node| group.voters.contains(node)))
        .collect();
    let Some(first) = stalled.first() else { return Ok(()) };
    let code = if first.id == GroupId::META { Code::Unreachable } else { Code::BadRequest };
    let names = group_names(stalled.iter().map(|group| group.id));
    let message = format!("the replicas of {} cannot be rebuilt: there is no quorum in {names}", list(nodes, "and"));
    let down: BTreeSet<_> = stalled.iter().flat_map(|group| group.voters.difference(&group.serving)).collect();
    let help = format!("keep the disks of {}: quorum can only be restored with these disks", list(down, "and"));
    Err(CliError::with_help(Failure::new(code, message), help))
}

/// Returns what would become of the copies on the nodes. Fails if the cluster would refuse to let them go.
async fn plan(nodes: &[NodeId], how: v1::Departure, status: &Status, server: &Server) -> Result<Outcome, CliError> {
    check_quorums(nodes, status)?;
    let mut admin = server.admin().await?;
    let request =
        v1::PlanMovesRequest { nodes: nodes.iter().map(|node| node.0).collect(), how: how.into(), ..<_>::default() };
    let planned = server.ask(admin.plan_moves(request)).await.map_err(about_nodes)?.into_inner();
    Ok(Outcome::new(nodes, status, &planned))
}

async fn request(nodes: &[NodeId], how: v1::Departure, server: &Server) -> Result<(), CliError> {
    let mut admin = server.admin().await?;
    let request = v1::RemoveNodesRequest { nodes: nodes.iter().map(|node| node.0).collect(), how: how.into() };
    server.change(admin.remove_nodes(request), server.deadline()).await.map(drop).map_err(about_nodes)
}

fn about_nodes(failure: Failure) -> CliError {
    match failure.code {
        Code::Unknown => CliError::with_help(failure, "run it again: it is safe to repeat"),
        Code::BadRequest | Code::NoGroup => CliError::with_help(failure, "see `meridian cluster nodes`"),
        _ => failure.into(),
    }
}

/// Tells of the moves until the nodes are gone. `told` is what needs no telling.
async fn wait(nodes: &[NodeId], server: &Server, mut told: BTreeSet<String>) -> Result<(), CliError> {
    let mut heard = server.env.clock.now();
    loop {
        match look(nodes, server, &mut told).await {
            Ok(left) if left.is_empty() => break,
            Ok(_) => heard = server.env.clock.now(),
            Err(error) => bear(error, heard, server)?,
        }
        server.env.clock.sleep(ASK_EVERY).await;
    }
    for node in nodes {
        output::say(&format!("{node} is removed: its directory can no longer be used, and its addresses are free"));
    }
    Ok(())
}

/// Returns the error, unless the cluster may soon answer again.
fn bear(error: CliError, heard: Instant, server: &Server) -> Result<(), CliError> {
    let CliError::Failed { failure, .. } = error else { return Err(error) };
    let may_pass = matches!(failure.kind(), Kind::Retry | Kind::Overloaded | Kind::Unknown);
    if may_pass && server.env.clock.now() < heard + SILENT_MAX {
        return Ok(());
    }
    Err(CliError::with_help(failure, "the removal continues: see `meridian cluster moves`"))
}

/// Tells of moves off the nodes that were not told of yet. Returns the nodes that are still there.
async fn look(nodes: &[NodeId], server: &Server, told: &mut BTreeSet<String>) -> Result<Vec<NodeId>, CliError> {
    let records = moves::records(server).await?;
    let is_meant = |record: &&MoveRecord| nodes.iter().any(|node| record.is_from(*node));
    for text in records.iter().filter(is_meant).map(MoveRecord::text) {
        if told.insert(text.clone()) {
            output::say(&text);
        }
    }
    let status = ask_status(server).await?;
    Ok(nodes.iter().copied().filter(|node| status.check_node(*node).is_ok()).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::tests::cluster;

    #[test]
    fn it_says_where_the_copies_go() {
        let planned = |shard, from_node, to_node| v1::PlannedMove { shard, from_node, to_node, reason: 2 };
        let reply = v1::PlanMovesReply {
            moves: vec![planned(1, 2, 4), planned(2, 2, 5), planned(1, 1, 4)],
            reader_moves: vec![planned(3, 2, 4)],
            resize: None,
            stuck: vec![v1::StuckMove { shard: 4, from_node: 2, why: "start another one".into() }],
        };
        let outcome = Outcome { bytes: 41 << 30, ..Outcome::new(&[NodeId(2)], &Status::from(cluster()), &reply) };
        assert_eq!(
            outcome.text(),
            "n2: 4 replicas. They go to n4 (2), n5 (1): 41.0 GiB, about 11 minutes\n\
             s4 stays on n2: start another one"
        );
        let json = serde_json::to_string(&Outcome { moves: vec![], ..outcome }).expect("JSON");
        let stuck = r#"[{"shard":"s4","from":"n2","why":"start another one"}]"#;
        assert_eq!(
            json,
            format!(r#"{{"nodes":["n2"],"state":"planned","bytes":44023414784,"moves":[],"stuck":{stuck}}}"#)
        );
        let nothing = Outcome::new(&[NodeId(4)], &Status::from(cluster()), &v1::PlanMovesReply::default());
        assert_eq!(nothing.text(), "n4: no replicas are left to move");
    }
}
