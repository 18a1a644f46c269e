//! `meridian cluster moves`: shows the moves of replicas between nodes, and cancels them. `meridian shard move` begins
//! one.

use std::time::Duration;

use meridian_client::report::MoveRecord;
use meridian_proto::v1;
use meridian_types::{Code, Failure, MoveId};

use crate::cluster::plan;
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output;
use crate::terminal::table::{self, text};

const ASK_EVERY: Duration = Duration::from_secs(1);

/// Show current and recent replica moves
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A move first copies the data, without affecting reads or writes. The new replica then replaces the
old one atomically. A move that is cancelled in that phase, `switching`, may still complete.

Examples:
  meridian cluster moves
  meridian cluster moves --watch
  meridian cluster moves --cancel m7")]
pub(super) struct MovesArgs {
    /// Refresh until no move is in progress or planned
    #[arg(long, conflicts_with = "cancel")]
    watch: bool,
    /// Cancel this move, if it is not too late
    #[arg(long, value_name = "MOVE", value_parser = move_id)]
    cancel: Option<MoveId>,
    /// Show which move would be cancelled, without changing anything
    #[arg(long, requires = "cancel")]
    dry_run: bool,
    /// One JSON object per line
    #[arg(long)]
    json: bool,
}

/// Reads `m7` or `7`.
fn move_id(text: &str) -> Result<MoveId, &'static str> {
    let digits = text.strip_prefix('m').unwrap_or(text);
    let id = digits.parse().ok().filter(|id| *id > 0 && digits.bytes().all(|byte| byte.is_ascii_digit()));
    id.map(MoveId).ok_or("write m7 or 7; see `meridian cluster moves`")
}

/// Runs the command.
pub(super) async fn run(args: MovesArgs, server: &Server) -> Result<(), CliError> {
    if let Some(id) = args.cancel {
        let record = if args.dry_run { under_way(id, server).await? } else { cancel(id, server).await? };
        output::say(&(record.text() + if args.dry_run { ": it would be cancelled" } else { "" }));
        return if args.json { output::print(output::json_line(&record)) } else { Ok(()) };
    }
    loop {
        // The plan is read first, so that a move that begins in between is not missed.
        let planned = plan::ask_plan(server).await?;
        let records = records(server).await?;
        output::print(match args.json {
            true => records.iter().map(output::json_line).collect(),
            false => table(&records),
        })?;
        let left = records.iter().filter(|record| record.is_under_way()).count();
        let readers = planned.reader_moves.len();
        if !args.watch || left + planned.moves.len() + readers == 0 {
            planned.stuck.iter().for_each(|stuck| output::say(&plan::StuckRecord::from(stuck).text()));
            output::say(&format!("{left} in progress, {} planned", planned.moves.len()));
            if readers > 0 {
                let readers = output::counted(readers as u64, "reader");
                output::say(&format!("{readers} to be added, moved or removed: see `meridian cluster plan`"));
            }
            return Ok(());
        }
        server.env.clock.sleep(ASK_EVERY).await;
    }
}

async fn cancel(id: MoveId, server: &Server) -> Result<MoveRecord, CliError> {
    let mut admin = server.admin().await?;
    let request = v1::StepMoveRequest { r#move: id.0, step: v1::MoveStep::Cancel.into(), members: Vec::new() };
    let reply = server.change(admin.step_move(request), server.deadline()).await.map_err(about_moves)?;
    Ok(MoveRecord::from(&reply.into_inner().r#move.unwrap_or_default()))
}

async fn under_way(id: MoveId, server: &Server) -> Result<MoveRecord, CliError> {
    let found = records(server).await?.into_iter().find(|record| record.id == id.to_string() && record.is_under_way());
    let none = || Failure::new(Code::BadRequest, format!("no move {id} is in progress"));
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
    Ok(MoveRecord::with_progress(&moves, &status))
}

/// Returns a line for each move that is under way.
pub(super) async fn lines_under_way(server: &Server) -> Result<String, CliError> {
    let mut admin = server.admin().await?;
    let moves = server.ask(admin.list_moves(v1::ListMovesRequest {})).await?.into_inner().moves;
    let records = moves.iter().map(MoveRecord::from);
    Ok(records.filter(MoveRecord::is_under_way).map(|record| record.text() + "\n").collect())
}

fn table(records: &[MoveRecord]) -> String {
    let headings = ["move", "shard", "from", "to", "phase", "copied", "lag", "begun", "ended", "reason"].map(text);
    let row = |record: &MoveRecord| {
        let copied = copied(record);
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

/// Says how much has arrived, in a few letters.
fn copied(record: &MoveRecord) -> String {
    match (record.arrived_bytes.zip(record.arriving_bytes), record.applied_entries.zip(record.lag)) {
        (Some((here, all)), _) => format!("{} of {}", output::size(here), output::size(all)),
        (None, Some((applied, lag))) => format!("{applied} of {} entries", applied + lag),
        (None, None) => "-".to_owned(),
    }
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
        let status = v1::ClusterStatusReply { nodes, ..v1::ClusterStatusReply::default() };
        let record = MoveRecord::with_progress(&[moving], &status).remove(0);
        assert_eq!(copied(&MoveRecord { arrived_bytes: None, ..record.clone() }), "40 of 100 entries");
        assert_eq!(record.text(), "m7: s3 moves from n2 to n5, copying");
        assert_eq!(
            table(&[record]),
            "move  shard  from  to  phase    copied              lag  begun                 ended  reason\n\
             m7    s3     n2    n5  copying  3.0 MiB of 5.0 MiB  60   2027-01-15T08:00:00Z  -      asked for\n"
        );
        assert_eq!((move_id("m7"), move_id("7")), (Ok(MoveId(7)), Ok(MoveId(7))));
        assert!(["", "m", "m0", "s1", "m-1"].iter().all(|bad| move_id(bad).is_err()));
    }
}
