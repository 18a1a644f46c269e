//! `meridian placement`: where the copies of shards go, and who leads them.

mod change; // effect of new rules
mod removal; // `placement drop`

use std::path::{Path, PathBuf};
use std::sync::Arc;

use meridian_client::read_placement;
use meridian_env::Class;
use meridian_proto::v1;
use meridian_types::{Code, Failure};
use serde::Serialize;

use self::change::PlacementChange;
use crate::cluster::ask_status;
use crate::cluster::plan::{PlannedRecord, StuckRecord};
use crate::confirm::Confirmation;
use crate::failure::CliError;
use crate::input::Source;
use crate::output::{self, counted};
use crate::server::Server;
use crate::table::{self, number, text};

/// Largest file of a placement. Rules for a hundred regions take a tenth of it.
const FILE_BYTES_MAX: usize = 64 << 10;

/// Placements: where the copies of a database are, and who leads.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian placement list")]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Apply(Apply),
    List(List),
    Drop(removal::DropArgs),
}

/// Create a placement, or change the rules of one
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The file is TOML:

  name = \"asia\"
  shards = 8                                         # of a new placement; never changes
  voters = { seoul = 1, tokyo = 1, singapore = 1 }   # replicas by region; or anywhere: 3
  lead = [\"seoul\", \"tokyo\"]                          # regions of the leaders, the best first
  apart = [\"zone\", \"provider\"]                       # no two replicas of a shard share one

Refused if the nodes cannot fulfil the rules. When they change, replicas move while writes and reads
go on. On a terminal, it asks before it removes replicas. `default` is the placement of databases
that name none, and `catalogue` is that of the catalogue's voters. A cluster that began on one
machine gets further replicas by `voters = 3` for `default`.

Examples:
  meridian placement apply asia.toml --dry-run
  meridian placement apply asia.toml
  meridian db create orders --placement asia")]
struct Apply {
    /// The file; - is stdin
    file: PathBuf,
    #[command(flatten)]
    confirmation: Confirmation,
    /// Print the outcome as one JSON object
    #[arg(long)]
    json: bool,
}

/// List the placements and their rules
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian placement list --json")]
struct List {
    /// One JSON object a line
    #[arg(long)]
    json: bool,
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    match args.command {
        Command::Apply(args) => apply(&args, server).await,
        Command::List(args) => list(&args, server).await,
        Command::Drop(args) => removal::run(args, server).await,
    }
}

/// The object that `apply --json` prints.
#[derive(Debug, Serialize)]
struct Outcome {
    placement: String,
    /// `planned` or `applied`.
    state: &'static str,
    /// True if the placement did not exist.
    is_new: bool,
    removed_replicas: u64,
    /// Copies that move, or are made or given up, because of it.
    moves: Vec<PlannedRecord>,
    /// Copies that wait until another node is there.
    stuck: Vec<StuckRecord>,
}

async fn apply(args: &Apply, server: &Server) -> Result<(), CliError> {
    let placement = read_file(&args.file, server).await?;
    let name = placement.name.clone();
    let mut admin = server.admin().await?;
    let request = v1::PlanMovesRequest { placement: Some(placement.clone()), ..v1::PlanMovesRequest::default() };
    let planned = server.ask(admin.plan_moves(request)).await.map_err(about_placement)?.into_inner();
    let status = ask_status(server).await?;
    let change = PlacementChange::new(&placement, &status, &planned);
    output::say(&change::lead_warnings(&placement, &status));
    let goes_on = match change.loss() {
        Some(loss) => args.confirmation.confirm(&server.env, &loss, "yes").await?,
        None => !args.confirmation.dry_run,
    };
    if goes_on {
        let request = v1::ApplyPlacementRequest { placement: Some(placement.clone()) };
        server.change(admin.apply_placement(request), server.deadline()).await.map_err(about_placement)?;
    }
    output::say(&change.text(goes_on));
    let outcome = Outcome {
        placement: name,
        state: if goes_on { "applied" } else { "planned" },
        is_new: change.is_new,
        removed_replicas: change.removed,
        moves: planned.moves.iter().map(PlannedRecord::from).collect(),
        stuck: planned.stuck.iter().map(StuckRecord::from).collect(),
    };
    outcome.stuck.iter().for_each(|stuck| output::say(&stuck.text()));
    if args.json {
        output::print(serde_json::to_string(&outcome).expect("strings are always JSON") + "\n")?;
    }
    Ok(())
}

fn about_placement(failure: Failure) -> CliError {
    match failure.code {
        Code::Unknown => CliError::with_help(failure, "run it again: it changes nothing twice"),
        Code::BadRequest | Code::OverLimit => {
            CliError::with_help(failure, "see `meridian placement apply --help` and `meridian cluster nodes`")
        }
        _ => failure.into(),
    }
}

async fn read_file(path: &Path, server: &Server) -> Result<v1::Placement, CliError> {
    let (disk, file) = (Arc::clone(&server.env.disk), path.to_owned());
    let job = move || {
        let (mut source, mut text) = (Source::open(&*disk, &file)?, Vec::new());
        match source.fill(&mut text, FILE_BYTES_MAX) {
            Ok(true) => Ok(text),
            Ok(false) => Err(std::io::Error::other(format!("it has over {FILE_BYTES_MAX} bytes"))),
            Err(error) => Err(std::io::Error::other(error.to_string())),
        }
    };
    let shown = path.display();
    let help = "see `meridian placement apply --help` for an example";
    let text = meridian_env::run(&*server.env.work, Class::Scan, job).await;
    let text = text.map_err(|error| CliError::usage(format!("{shown}: {error}"), help))?;
    let text = String::from_utf8(text)
        .map_err(|_| CliError::usage(format!("{shown}: it is not UTF-8: save it in that encoding"), help))?;
    read_placement(&text).map_err(|error| CliError::usage(format!("{shown}: {error}"), help))
}

/// A placement as `--json` prints it.
#[derive(Debug, Serialize)]
struct View {
    name: String,
    shards: u32,
    /// Number of copies of each shard.
    copies: u32,
    /// Copies in each region; null if they may be anywhere.
    voters: Option<serde_json::Map<String, serde_json::Value>>,
    lead: Vec<String>,
    apart: Vec<&'static str>,
}

impl From<v1::Placement> for View {
    fn from(placement: v1::Placement) -> Self {
        let apart = placement.apart().map(|apart| if apart == v1::Apart::Zone { "zone" } else { "provider" });
        let (apart, v1::Placement { name, shards, voters, anywhere, lead, .. }) = (apart.collect(), placement);
        let copies = anywhere + voters.iter().map(|region| region.voters).sum::<u32>();
        let regions = voters.into_iter().map(|v1::RegionVoters { region, voters }| (region, voters.into()));
        Self { name, shards, copies, voters: (anywhere == 0).then(|| regions.collect()), lead, apart }
    }
}

impl View {
    fn row(self) -> Vec<String> {
        let Self { name, shards, copies, voters, lead, apart } = self;
        let regions = |voters: serde_json::Map<_, _>| {
            voters.iter().map(|(region, count)| format!("{region} {count}")).collect::<Vec<_>>().join(", ")
        };
        let voters = voters.map_or_else(|| format!("{copies} anywhere"), regions);
        let or_none = |text: String| if text.is_empty() { "-".to_owned() } else { text };
        vec![name, shards.to_string(), voters, or_none(lead.join(", ")), or_none(apart.join(", "))]
    }
}

async fn list(args: &List, server: &Server) -> Result<(), CliError> {
    let mut admin = server.admin().await?;
    let placements = server.ask(admin.list_placements(v1::ListPlacementsRequest {})).await?.into_inner().placements;
    let count = placements.len() as u64;
    output::print(shown(placements, args.json))?;
    output::say(&counted(count, "placement"));
    Ok(())
}

fn shown(placements: Vec<v1::Placement>, as_json: bool) -> String {
    let views = placements.into_iter().map(View::from);
    if as_json {
        return views.map(|view| serde_json::to_string(&view).expect("strings are always JSON") + "\n").collect();
    }
    let headings = [text("placement"), number("shards"), text("voters"), text("lead"), text("apart")];
    table::render(&headings, views.map(View::row))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placements_are_listed_with_their_rules() {
        let asia =
            "name = \"asia\"\nshards = 8\nvoters = { seoul = 1, tokyo = 2 }\nlead = [\"seoul\"]\napart = [\"zone\"]";
        let placements = || {
            vec![
                read_placement(asia).expect("it is right"),
                v1::Placement { name: "default".into(), shards: 4, anywhere: 3, ..v1::Placement::default() },
            ]
        };
        assert_eq!(
            shown(placements(), false),
            "placement  shards  voters            lead   apart\n\
             asia            8  seoul 1, tokyo 2  seoul  zone\n\
             default         4  3 anywhere        -      -\n"
        );
        let json = r#"{"name":"asia","shards":8,"copies":3,"voters":{"seoul":1,"tokyo":2},"lead":["seoul"],"#;
        assert!(shown(placements(), true).starts_with(json), "{}", shown(placements(), true));
    }
}
