//! `meridian cluster`: begins a cluster, shows its state, drains and removes nodes, shows where copies go, and lets it
//! write the formats of a new release.

mod clocks;
mod drain;
mod init;
mod moves;
pub(crate) mod node_name;
mod nodes;
pub(crate) mod plan;
mod recover;
mod remove;
pub(crate) mod status;
mod upgrade;

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use meridian_proto::v1;
use meridian_types::{Code, Failure};

pub use crate::cluster::init::is_final;
use crate::cluster::status::Status;
use crate::cluster::status::without::{self, Gone};
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output;

const WATCH_EVERY: Duration = Duration::from_secs(2);
/// Longest wait for a router that has just started to find its cluster.
const DISCOVERY_MAX: Duration = Duration::from_secs(10);
const ASK_EVERY: Duration = Duration::from_millis(100);

/// The cluster: its beginning, its nodes, shards and leaders.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian cluster status")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Init(init::InitArgs),
    Status(StatusArgs),
    Nodes(nodes::NodesArgs),
    Clocks(clocks::ClocksArgs),
    Drain(drain::DrainArgs),
    Undrain(drain::UndrainArgs),
    Remove(remove::RemoveArgs),
    Replace(remove::ReplaceArgs),
    Recover(recover::RecoverArgs),
    Moves(moves::MovesArgs),
    Plan(plan::PlanArgs),
    Explain(plan::ExplainArgs),
    Upgrade(upgrade::UpgradeArgs),
}

impl Args {
    /// True if the command talks to a node instead of a router.
    pub(crate) fn asks_a_node(&self) -> bool {
        matches!(self.command, Command::Init(_))
    }
}

/// Show cluster health, and the location, role and lag of every replica
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each row is one replica of one group: g0 holds the catalogue, s1, s2, … hold points. `lag` is the
number of leader log entries that it has yet to apply; `quorum` is the time since a quorum last
answered the leader. A summary on stderr names any problems and their remedies. Groups that have
lost quorum come first: they serve no reads or writes until enough of their nodes are up, and the
exit code is 6, as it is while cold rows cannot be read. A node that does not respond is shown as
unreachable; that alone is not an error.

`healthy` means that every node is up and has disk space, the clocks agree, every group has a leader
in contact with a quorum, every placement is satisfied, and the cold stores have all rows.

With --without it shows what would stay available if those nodes were lost, and how long a write
would wait for a quorum. The exit code is 6 if something would stop.

Examples:
  meridian cluster status
  meridian cluster status --brief
  meridian cluster status --json
  meridian cluster status --watch
  meridian cluster status --without region=eu")]
struct StatusArgs {
    /// Simulate the loss of region=NAME, zone=NAME, provider=NAME or node=n2; may be repeated
    #[arg(long, value_name = "PART=NAME")]
    without: Vec<Gone>,
    /// Refresh every two seconds until interrupted
    #[arg(long)]
    watch: bool,
    /// Totals by region and placement, and only the replicas in trouble [default in a terminal, above 200 replicas]
    #[arg(long, conflicts_with_all = ["all", "json", "without"])]
    brief: bool,
    /// A row for every replica, however many there are
    #[arg(long)]
    all: bool,
    /// One JSON object
    #[arg(long)]
    json: bool,
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    let args = match args.command {
        Command::Init(args) => return init::run(args, server).await,
        Command::Upgrade(args) => return upgrade::run(args, server).await,
        Command::Nodes(args) => return nodes::run(args, server).await,
        Command::Clocks(args) => return clocks::run(args, server).await,
        Command::Drain(args) => return drain::drain(args, server).await,
        Command::Undrain(args) => return drain::undrain(args, server).await,
        Command::Remove(args) => return remove::remove(args, server).await,
        Command::Replace(args) => return remove::replace(args, server).await,
        Command::Recover(args) => return Box::pin(recover::run(args, server)).await,
        Command::Moves(args) => return moves::run(args, server).await,
        Command::Plan(args) => return plan::plan(args, server).await,
        Command::Explain(args) => return plan::explain(args, server).await,
        Command::Status(args) => args,
    };
    let shown = show_status(&ask_status(server).await?, &args, server).await;
    if args.watch { watch_status(&args, server, shown).await } else { shown }
}

/// Shows the status again and again. A cluster that has no majority, or does not answer, is what people watch for.
async fn watch_status(args: &StatusArgs, server: &Server, mut shown: Result<(), CliError>) -> Result<(), CliError> {
    while matches!(shown, Ok(()) | Err(CliError::Unavailable)) {
        server.env.clock.sleep(WATCH_EVERY).await;
        output::say(&format!("\n{}", server.env.clock.wall()));
        match ask_status(server).await {
            Ok(status) => shown = show_status(&status, args, server).await,
            Err(error) => output::say(&format!("no status: {error}")),
        }
    }
    shown
}

async fn show_status(status: &Status, args: &StatusArgs, server: &Server) -> Result<(), CliError> {
    if !args.without.is_empty() {
        return say_without(status, args);
    }
    let moving =
        if status.is_served() { moves::lines_under_way(server).await.unwrap_or_default() } else { String::new() };
    output::say(&format!("{}\n{moving}", status.headline()));
    // Scripts get the same rows at any size.
    let is_brief = args.brief || !args.all && status.is_large() && io::stdout().is_terminal();
    output::print(match () {
        () if args.json => status.json(),
        () if is_brief => status.brief(),
        () => status.table(),
    })?;
    output::say(&status.summary());
    if status.is_served() && !status.lacks_cold_rows() { Ok(()) } else { Err(CliError::Unavailable) }
}

/// Asks a router for the state of the cluster.
pub(crate) async fn ask_status(server: &Server) -> Result<Status, CliError> {
    let mut admin = server.admin().await?;
    let clock = &server.env.clock;
    let by = server.deadline().min(clock.now() + DISCOVERY_MAX);
    loop {
        match server.ask(admin.cluster_status(v1::ClusterStatusRequest {})).await {
            Err(failure) if failure.code == Code::NotReady && clock.now() < by => clock.sleep(ASK_EVERY).await,
            reply => return Ok(reply?.into_inner().into()),
        }
    }
}

/// Says what would go on without some nodes.
fn say_without(status: &Status, args: &StatusArgs) -> Result<(), CliError> {
    let fates = status.without(&args.without).map_err(|why| Failure::new(Code::NoGroup, why))?;
    if fates.iter().any(without::Fate::stops) {
        output::say("placements marked STOP need replicas elsewhere: see `meridian placement apply --help`");
    }
    fates.iter().filter_map(without::Fate::reader_note).for_each(|note| output::say(&note));
    output::print(match args.json {
        true => serde_json::json!({ "without": fates }).to_string() + "\n",
        false => without::table(&fates),
    })?;
    if fates.iter().any(without::Fate::stops) { Err(CliError::Unavailable) } else { Ok(()) }
}
