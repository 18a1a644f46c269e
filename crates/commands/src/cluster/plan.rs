//! `meridian cluster plan` and `explain`: the moves that the cluster will make by itself, and why copies are where they
//! are.

use meridian_client::report::move_reason;
use meridian_proto::v1;
use meridian_types::{NodeId, ShardId};
use serde::Serialize;

use crate::failure::CliError;
use crate::server::{Server, about_shard};
use crate::terminal::output;
use crate::terminal::table::{self, text};

/// Show the replica moves that the cluster has planned
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Replicas move off nodes that are removed or lost, or that have been down for five minutes while
others in their region are up, to nodes that their placement allows. After that, the other replicas
are balanced across regions, zones and nodes. A node receives at most two replicas at a time.

Examples:
  meridian cluster plan
  meridian cluster plan --json")]
pub(super) struct PlanArgs {
    /// One JSON object per line
    #[arg(long)]
    json: bool,
}

/// Explain why each node does or does not have a replica of a shard
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian cluster explain s3")]
pub(super) struct ExplainArgs {
    /// The shard, as `meridian shard list` names it
    #[arg(value_parser = crate::shard::shard)]
    shard: ShardId,
    /// One JSON object per line
    #[arg(long)]
    json: bool,
}

/// A planned move as `--json` prints it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct PlannedRecord {
    shard: String,
    /// Null if the shard gets a further copy.
    pub(super) from: Option<String>,
    /// Null if the shard has one copy too many.
    pub(super) to: Option<String>,
    reason: &'static str,
    /// True for a read-only replica.
    is_reader: bool,
}

impl PlannedRecord {
    /// Returns the moves of voters, and then those of readers.
    pub(crate) fn all(plan: &v1::PlanMovesReply) -> Vec<Self> {
        let voters = plan.moves.iter().map(|planned| Self::new(planned, false));
        voters.chain(plan.reader_moves.iter().map(|planned| Self::new(planned, true))).collect()
    }

    fn new(planned: &v1::PlannedMove, is_reader: bool) -> Self {
        let (from, to) = (node(planned.from_node), node(planned.to_node));
        Self { shard: ShardId(planned.shard).to_string(), from, to, reason: move_reason(planned.reason()), is_reader }
    }
}

/// A copy that should move and cannot, as `--json` prints it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct StuckRecord {
    pub(super) shard: String,
    /// Null if a copy is missing.
    pub(super) from: Option<String>,
    pub(super) why: String,
}

impl From<&v1::StuckMove> for StuckRecord {
    fn from(stuck: &v1::StuckMove) -> Self {
        Self { shard: ShardId(stuck.shard).to_string(), from: node(stuck.from_node), why: stuck.why.clone() }
    }
}

impl StuckRecord {
    /// Says what waits, and why.
    pub(crate) fn text(&self) -> String {
        let Self { shard, from, why } = self;
        match from {
            Some(from) => format!("{shard} stays on {from}: {why}"),
            None => format!("{shard} is under-replicated: {why}"),
        }
    }
}

fn node(id: u32) -> Option<String> {
    (id > 0).then(|| NodeId(id).to_string())
}

/// Runs `meridian cluster plan`.
pub(super) async fn plan(args: PlanArgs, server: &Server) -> Result<(), CliError> {
    let reply = ask_plan(server).await?;
    let moves = PlannedRecord::all(&reply);
    let stuck: Vec<_> = reply.stuck.iter().map(StuckRecord::from).collect();
    if moves.is_empty() && stuck.is_empty() {
        output::say("no further move is planned: `meridian cluster moves` shows those in progress");
    }
    if args.json {
        return output::print(
            moves.iter().map(output::json_line).chain(stuck.iter().map(output::json_line)).collect::<String>(),
        );
    }
    stuck.iter().for_each(|stuck| output::say(&stuck.text()));
    let headings = ["shard", "from", "to", "reason"].map(text);
    let row = |planned: PlannedRecord| {
        let node = |node: Option<String>| node.unwrap_or_else(|| "-".to_owned());
        let reason = planned.reason.to_owned() + if planned.is_reader { " (reader)" } else { "" };
        vec![planned.shard, node(planned.from), node(planned.to), reason]
    };
    output::print(table::render(&headings, moves.into_iter().map(row)))
}

/// Returns the moves that will follow those under way.
pub(super) async fn ask_plan(server: &Server) -> Result<v1::PlanMovesReply, CliError> {
    let mut admin = server.admin().await?;
    Ok(server.ask(admin.plan_moves(v1::PlanMovesRequest::default())).await?.into_inner())
}

/// A verdict as `--json` prints it.
#[derive(Debug, Serialize)]
struct VerdictRecord {
    node: String,
    has_copy: bool,
    why: String,
}

/// Runs `meridian cluster explain`.
pub(super) async fn explain(args: ExplainArgs, server: &Server) -> Result<(), CliError> {
    let mut admin = server.admin().await?;
    let request = v1::ExplainShardRequest { shard: args.shard.0 };
    let verdicts = server.ask(admin.explain_shard(request)).await.map_err(about_shard)?.into_inner().nodes;
    let record = |verdict: v1::NodeVerdict| VerdictRecord {
        node: NodeId(verdict.node).to_string(),
        has_copy: verdict.has_copy,
        why: verdict.why,
    };
    let records = verdicts.into_iter().map(record);
    if args.json {
        return output::print(records.map(|record| output::json_line(&record)).collect::<String>());
    }
    let row = |record: VerdictRecord| vec![record.node, if record.has_copy { "yes" } else { "no" }.into(), record.why];
    output::print(table::render(&["node", "replica", "why"].map(text), records.map(row)))
}
