//! `meridian cluster moves`: shows the moves of replicas between nodes, and cancels them. `meridian shard move` begins
//! one.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_proto::v1;
use meridian_types::{Code, Failure, MoveId, NodeId, ShardId, Timestamp};
use serde::Serialize;

use crate::cluster::plan;
use crate::failure::CliError;
use crate::output;
use crate::server::Server;
use crate::table::{self, text};

const ASK_EVERY: Duration = Duration::from_secs(1);

/// Show the copies that move between nodes, and the last ones that have
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A move copies first, and changes nothing for writers and readers. Then the new copy takes the place
of the old one in one step. A move that is cancelled then, in `switching`, may still be done.

Examples:
  meridian cluster moves
  meridian cluster moves --watch
  meridian cluster moves --cancel m7")]
pub(super) struct MovesArgs {
    /// Show them until none is under way or planned
    #[arg(long, conflicts_with = "cancel")]
    watch: bool,
    /// Leave everything where it was, if it is not too late
    #[arg(long, value_name = "MOVE", value_parser = move_id)]
    cancel: Option<MoveId>,
    /// Say which move would be cancelled, and change nothing
    #[arg(long, requires = "cancel")]
    dry_run: bool,
    /// One JSON object a line
    #[arg(long)]
    json: bool,
}

/// Reads `m7` or `7`.
fn move_id(text: &str) -> Result<MoveId, &'static str> {
    let digits = text.strip_prefix('m').unwrap_or(text);
    let id = digits.parse().ok().filter(|id| *id > 0 && digits.bytes().all(|byte| byte.is_ascii_digit()));
    id.map(MoveId).ok_or("write m7 or 7; see `meridian cluster moves`")
}

/// One move as `--json` prints it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct MoveRecord {
    id: String,
    shard: String,
    /// Null if the shard gets a further copy.
    from: Option<String>,
    /// Null if the shard gives one up.
    to: Option<String>,
    /// `copying`, `switching`, `returning`, `done` or `cancelled`.
    phase: String,
    /// Reason for the move.
    reason: &'static str,
    /// Bytes of files that have arrived, while files are copied.
    arrived_bytes: Option<u64>,
    /// Size of these files.
    arriving_bytes: Option<u64>,
    /// Entries of the leader's log that the new copy has yet to apply. Null if nobody reports it.
    lag: Option<u64>,
    /// Entries that it has applied.
    applied_entries: Option<u64>,
    begun: String,
    ended: Option<String>,
}

impl MoveRecord {
    /// Makes a record of a move, with what the nodes say of the new copy.
    pub(crate) fn new(moving: &v1::Move, progress: &BTreeMap<(u32, u64), Progress>) -> Self {
        let node = |replica: Option<v1::Replica>| replica.map(|replica| NodeId(replica.node).to_string());
        let phase = moving.phase().as_str_name().trim_start_matches("MOVE_PHASE_").to_ascii_lowercase();
        let time = |nanos: i64| Timestamp::new(nanos).map(|time| time.to_string()).unwrap_or_default();
        let progress = moving.to.and_then(|to| progress.get(&(moving.shard, to.id))).filter(|_| moving.ended == 0);
        let arriving = progress.map(|progress| progress.arrived).filter(|(_, all)| *all > 0);
        Self {
            id: MoveId(moving.id).to_string(),
            shard: ShardId(moving.shard).to_string(),
            from: node(moving.from),
            to: node(moving.to),
            lag: progress.and_then(|progress| progress.lag),
            applied_entries: progress.map(|progress| progress.applied),
            phase,
            reason: plan::reason(moving.reason()),
            arrived_bytes: arriving.map(|(arrived, _)| arrived),
            arriving_bytes: arriving.map(|(_, all)| all),
            begun: time(moving.begun),
            ended: (moving.ended != 0).then(|| time(moving.ended)),
        }
    }

    pub(super) fn is_under_way(&self) -> bool {
        self.ended.is_none()
    }

    pub(crate) fn json(&self) -> String {
        serde_json::to_string(self).expect("strings and numbers are always JSON") + "\n"
    }

    /// True if the copy comes from this node.
    pub(super) fn is_from(&self, node: NodeId) -> bool {
        self.from == Some(node.to_string())
    }

    /// Says how much has arrived, in a few letters.
    fn copied(&self) -> String {
        match (self.arrived_bytes.zip(self.arriving_bytes), self.applied_entries.zip(self.lag)) {
            (Some((here, all)), _) => format!("{} of {}", output::size(here), output::size(all)),
            (None, Some((applied, lag))) => format!("{applied} of {} entries", applied + lag),
            (None, None) => "-".to_owned(),
        }
    }

    /// Says what becomes of the move.
    pub(crate) fn text(&self) -> String {
        let Self { id, shard, from, to, phase, .. } = self;
        match (from, to) {
            (Some(from), Some(to)) => format!("{id}: {shard} goes from {from} to {to}, {phase}"),
            (None, to) => format!("{id}: {shard} gets a copy on {}, {phase}", to.as_deref().unwrap_or("-")),
            (Some(from), None) => format!("{id}: {shard} gives up its copy on {from}, {phase}"),
        }
    }
}

/// Runs the command.
pub(super) async fn run(args: MovesArgs, server: &Server) -> Result<(), CliError> {
    if let Some(id) = args.cancel {
        let record = if args.dry_run { under_way(id, server).await? } else { cancel(id, server).await? };
        output::say(&(record.text() + if args.dry_run { ": it would be cancelled" } else { "" }));
        return if args.json { output::print(record.json()) } else { Ok(()) };
    }
    loop {
        // The plan is read first, so that a move that begins in between is not missed.
        let planned = plan::ask_plan(server).await?;
        let records = records(server).await?;
        output::print(match args.json {
            true => records.iter().map(MoveRecord::json).collect(),
            false => table(&records),
        })?;
        let left = records.iter().filter(|record| record.is_under_way()).count();
        if !args.watch || left + planned.moves.len() == 0 {
            planned.stuck.iter().for_each(|stuck| output::say(&plan::StuckRecord::from(stuck).text()));
            output::say(&format!("{left} under way, {} planned", planned.moves.len()));
            return Ok(());
        }
        server.env.clock.sleep(ASK_EVERY).await;
    }
}

async fn cancel(id: MoveId, server: &Server) -> Result<MoveRecord, CliError> {
    let mut admin = server.admin().await?;
    let request = v1::StepMoveRequest { r#move: id.0, step: v1::MoveStep::Cancel.into(), members: Vec::new() };
    let reply = server.change(admin.step_move(request), server.deadline()).await.map_err(about_moves)?;
    Ok(MoveRecord::new(&reply.into_inner().r#move.unwrap_or_default(), &BTreeMap::new()))
}

async fn under_way(id: MoveId, server: &Server) -> Result<MoveRecord, CliError> {
    let found = records(server).await?.into_iter().find(|record| record.id == id.to_string() && record.is_under_way());
    let none = || Failure::new(Code::BadRequest, format!("no move {id} is under way"));
    found.ok_or_else(|| CliError::with_help(none(), "see `meridian cluster moves`"))
}

fn about_moves(failure: Failure) -> CliError {
    match failure.code {
        Code::Unknown => CliError::with_help(failure, "see `meridian cluster moves`, and run it again"),
        _ => failure.into(),
    }
}

/// Returns the moves under way, and the last ones that have ended.
pub(super) async fn records(server: &Server) -> Result<Vec<MoveRecord>, CliError> {
    let mut admin = server.admin().await?;
    let moves = server.ask(admin.list_moves(v1::ListMovesRequest {})).await?.into_inner().moves;
    let status = server.ask(admin.cluster_status(v1::ClusterStatusRequest {})).await?.into_inner();
    let progress = progress(&status);
    Ok(moves.iter().map(|moving| MoveRecord::new(moving, &progress)).collect())
}

/// Returns a line for each move that is under way.
pub(super) async fn lines_under_way(server: &Server) -> Result<String, CliError> {
    let mut admin = server.admin().await?;
    let moves = server.ask(admin.list_moves(v1::ListMovesRequest {})).await?.into_inner().moves;
    let records = moves.iter().map(|moving| MoveRecord::new(moving, &BTreeMap::new()));
    Ok(records.filter(MoveRecord::is_under_way).map(|record| record.text() + "\n").collect())
}

/// Progress of a replica that follows its leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Progress {
    /// Entries of the leader's log that it has yet to apply.
    lag: Option<u64>,
    applied: u64,
    /// Bytes of files that have arrived, and the size of all; both 0 if none arrive.
    arrived: (u64, u64),
}

/// Returns the progress of each replica, by shard and replica.
fn progress(status: &v1::ClusterStatusReply) -> BTreeMap<(u32, u64), Progress> {
    let groups = || status.nodes.iter().flat_map(|node| &node.groups);
    let last = |shard| {
        let leaders = groups().filter(|state| state.group == shard && state.role == "leader");
        leaders.max_by_key(|state| state.term).and_then(|leader| leader.last_index)
    };
    let progress = |state: &v1::GroupState| {
        let applied = state.applied_index.map_or(0, |applied| applied + 1);
        let lag = last(state.group).map(|last| (last + 1).saturating_sub(applied));
        ((state.group, state.replica), Progress { lag, applied, arrived: (state.arrived_bytes, state.arriving_bytes) })
    };
    groups().map(progress).collect()
}

fn table(records: &[MoveRecord]) -> String {
    let headings = ["move", "shard", "from", "to", "phase", "copied", "lag", "begun", "ended", "reason"].map(text);
    let row = |record: &MoveRecord| {
        let copied = record.copied();
        let node = |node: Option<String>| node.unwrap_or_else(|| "-".to_owned());
        let MoveRecord { id, shard, from, to, phase, lag, begun, ended, reason, .. } = record.clone();
        let lag = lag.map_or_else(|| "-".to_owned(), |lag| lag.to_string());
        vec![
            id,
            shard,
            node(from),
            node(to),
            phase,
            copied,
            lag,
            begun,
            ended.unwrap_or_else(|| "-".to_owned()),
            reason.to_owned(),
        ]
    };
    table::render(&headings, records.iter().map(row))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_is_shown_with_what_its_new_copy_lacks() {
        let place = |id, node| Some(v1::Replica { id, node });
        let moving = v1::Move {
            id: 7,
            shard: 3,
            from: place(4, 2),
            to: place(9, 5),
            phase: v1::MovePhase::Copying.into(),
            begun: 1_800_000_000_000_000_000,
            ended: 0,
            reason: v1::MoveReason::Asked.into(),
        };
        let state = |replica, role: &str, last, applied| v1::GroupState {
            group: 3,
            replica,
            role: role.into(),
            last_index: Some(last),
            applied_index: Some(applied),
            ..v1::GroupState::default()
        };
        let node = |state| v1::NodeState { groups: vec![state], ..v1::NodeState::default() };
        let arrives = v1::GroupState { arrived_bytes: 3 << 20, arriving_bytes: 5 << 20, ..state(9, "learner", 40, 39) };
        let nodes = vec![node(state(4, "leader", 99, 99)), node(arrives)];
        let progress = progress(&v1::ClusterStatusReply { nodes, ..v1::ClusterStatusReply::default() });
        let record = MoveRecord::new(&moving, &progress);
        assert_eq!(MoveRecord { arrived_bytes: None, ..record.clone() }.copied(), "40 of 100 entries");
        assert_eq!(record.text(), "m7: s3 goes from n2 to n5, copying");
        assert_eq!(
            table(&[record]),
            "move  shard  from  to  phase    copied              lag  begun                 ended  reason\n\
             m7    s3     n2    n5  copying  3.0 MiB of 5.0 MiB  60   2027-01-15T08:00:00Z  -      asked for\n"
        );
        assert_eq!((move_id("m7"), move_id("7")), (Ok(MoveId(7)), Ok(MoveId(7))));
        assert!(["", "m", "m0", "s1", "m-1"].iter().all(|bad| move_id(bad).is_err()));
    }
}
