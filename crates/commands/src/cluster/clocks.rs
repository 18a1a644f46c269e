//! `meridian cluster clocks`: shows the clocks of the nodes, confirms a jump of the time, and repairs the cutoffs that
//! a wrong clock has left in the future.

use std::time::Duration;

use meridian_client::health::describe_offset;
use meridian_proto::v1;
use meridian_types::{Code, Failure, GroupId, NodeId, ShardId, Timestamp};
use serde::Serialize;

use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::{output, table};

const ASK_EVERY: Duration = Duration::from_millis(200);

/// Compare node clocks, confirm a clock jump, or repair the cutoffs left by a wrong clock
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The cluster uses the time on which most nodes agree, and ignores a clock that is far from it. If
that time jumps by more than a minute, retention follows only after an hour.

Examples:
  meridian cluster clocks
  meridian cluster clocks confirm
  meridian cluster clocks repair --dry-run")]
pub(super) struct ClocksArgs {
    #[command(subcommand)]
    command: Option<Command>,
    /// One JSON object per line
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Apply retention to the new time after a clock jump now, instead of after an hour
    #[command(after_help = "\
Points that are too old by the new time are deleted permanently, so check that time first.

Examples:
  meridian cluster clocks confirm --dry-run
  meridian cluster clocks confirm")]
    Confirm(ChangeArgs),
    /// Confirm the time, and reset cutoffs that a wrong clock has moved into the future
    #[command(after_help = "\
Writes are accepted again afterwards. Expired points are not recovered: write them again, or restore
a backup. Set the clocks first.

Examples:
  meridian cluster clocks repair --dry-run
  meridian cluster clocks repair")]
    Repair(ChangeArgs),
}

#[derive(Debug, clap::Args)]
struct ChangeArgs {
    /// Show what would change, without changing anything
    #[arg(long)]
    dry_run: bool,
}

/// The clock of one node.
#[derive(Serialize)]
struct ClockRecord {
    node: String,
    /// By the node's own clock.
    clock: String,
    offset_seconds: f64,
    /// The time by which retention goes.
    steady_time: String,
}

pub(super) async fn run(args: ClocksArgs, server: &Server) -> Result<(), CliError> {
    let clocks = ask(server).await?;
    let (change, repair_cutoffs) = match args.command {
        None => return show(&clocks, args.json),
        Some(Command::Confirm(change)) => (change, false),
        Some(Command::Repair(change)) => (change, true),
    };
    output::say(&(describe_time(&clocks) + &describe_cutoffs(&clocks)));
    if change.dry_run {
        output::say("nothing was changed");
        return Ok(());
    }
    let (clock, by) = (&server.env.clock, server.deadline());
    // The time that was shown is confirmed, and no other one to which the clocks jump meanwhile.
    let (shown, shown_at) = (clocks[0].1.time, clock.now());
    let mut admin = server.admin().await?;
    loop {
        let time = shown.saturating_add(i64::try_from((clock.now() - shown_at).as_nanos()).unwrap_or(i64::MAX));
        server.change(admin.confirm_time(v1::ConfirmTimeRequest { time, repair_cutoffs }), by).await?;
        // A group that has changed its leader meanwhile needs another round.
        if !repair_cutoffs || ask(server).await?.iter().all(|(_, clock)| clock.future_cutoffs.is_empty()) {
            break;
        }
        clock.sleep(ASK_EVERY).await;
    }
    output::say(if repair_cutoffs {
        "the time is confirmed, and no cutoff is in the future"
    } else {
        "the time is confirmed"
    });
    Ok(())
}

/// Returns the clocks of the nodes that report one, at least one. Those that see a majority come first.
async fn ask(server: &Server) -> Result<Vec<(NodeId, v1::NodeClock)>, CliError> {
    let status = server.ask(server.admin().await?.cluster_status(v1::ClusterStatusRequest {})).await?.into_inner();
    let has_answers = status.nodes.iter().any(|state| state.reachable);
    let reported = status.nodes.into_iter().filter_map(|state| Some((NodeId(state.node?.id), state.clock?)));
    let mut clocks: Vec<_> = reported.collect();
    clocks.sort_by_key(|(_, clock)| !clock.has_majority);
    match (clocks.is_empty(), has_answers) {
        (false, _) => Ok(clocks),
        (true, true) => Err(Failure::new(Code::WrongVersion, "only nodes and routers of 0.4 report clocks").into()),
        (true, false) => Err(Failure::new(Code::Unreachable, "no node answers").into()),
    }
}

fn show(clocks: &[(NodeId, v1::NodeClock)], json: bool) -> Result<(), CliError> {
    output::say(&(describe_time(clocks) + &describe_cutoffs(clocks)));
    let records = clocks.iter().map(|(node, clock)| ClockRecord {
        node: node.to_string(),
        clock: time_text(clock.time.saturating_add(clock.offset)),
        offset_seconds: (clock.offset / 1_000_000) as f64 / 1e3,
        steady_time: time_text(clock.steady),
    });
    if json {
        return output::print(records.map(|record| output::json_line(&record)).collect::<String>());
    }
    let headings = [table::text("node"), table::text("clock"), table::number("offset_s"), table::text("retention_by")];
    let row = |one: ClockRecord| vec![one.node, one.clock, format!("{:+.3}", one.offset_seconds), one.steady_time];
    output::print(table::render(&headings, records.map(row)))
}

fn describe_time(clocks: &[(NodeId, v1::NodeClock)]) -> String {
    let clock = &clocks[0].1;
    let time = match clock.has_majority {
        true => format!("the time of the cluster is {}\n", time_text(clock.time)),
        false => "no quorum of nodes agrees on the time: start the nodes that are down, and set the clocks\n".into(),
    };
    time + &describe_jump(clocks.iter().map(|(_, clock)| clock))
}

/// Returns a line about a jump that retention has not followed yet, or nothing.
pub(super) fn describe_jump<'a>(mut clocks: impl Iterator<Item = &'a v1::NodeClock>) -> String {
    let Some((clock, jump)) = clocks.find_map(|clock| Some((clock, clock.jump?))) else { return String::new() };
    if clock.time < clock.steady {
        return format!(
            "the time has jumped and is {}: databases with a retention may reject points of that time. If it is \
             right, run `meridian cluster clocks repair`\n",
            describe_offset(clock.time.saturating_sub(clock.steady))
        );
    }
    format!(
        "the time has jumped{} and is {}: retention follows in {}, or after `meridian cluster clocks confirm`\n",
        if jump.may_be_downtime { ", as after a downtime," } else { "" },
        describe_offset(clock.time.saturating_sub(clock.steady)),
        output::counted(jump.remaining.unsigned_abs().div_ceil(60_000_000_000), "minute"),
    )
}

fn describe_cutoffs(clocks: &[(NodeId, v1::NodeClock)]) -> String {
    let line = |cutoff: &v1::FutureCutoff| {
        let group = if GroupId(cutoff.group) == GroupId::META {
            "the catalogue".into()
        } else {
            ShardId(cutoff.group).to_string()
        };
        let what =
            if cutoff.database.is_empty() { "request ids".into() } else { format!("points of {:?}", cutoff.database) };
        format!("{group} rejects {what} before {}, because of a wrong clock\n", time_text(cutoff.time))
    };
    clocks.iter().flat_map(|(_, clock)| &clock.future_cutoffs).map(line).collect()
}

fn time_text(nanos: i64) -> String {
    output::whole_seconds(Timestamp::default().saturating_add(nanos)).to_string()
}
