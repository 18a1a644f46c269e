//! `meridian placement`: where the copies of shards go, and who leads them.

mod change; // effect of new rules
mod removal; // `placement drop`
mod resize; // effect of another number of shards
mod wait; // applies a placement, and waits for its resize
mod withdrawal; // `placement withdraw`

use std::path::{Path, PathBuf};
use std::sync::Arc;

use meridian_client::read_placement;
use meridian_client::report::ResizeRecord;
use meridian_env::Class;
use meridian_proto::v1;
use meridian_types::limits::{START_IN_DEFAULT_NANOS, START_IN_NANOS_MAX, START_IN_NANOS_MIN};
use meridian_types::{Code, Duration, Failure, parse_duration};
use serde::Serialize;

use self::change::PlacementChange;
use self::resize::ResizeEffect;
use crate::cluster::ask_status;
use crate::cluster::plan::{PlannedRecord, StuckRecord};
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::confirm::Confirmation;
use crate::terminal::input::Source;
use crate::terminal::output::{self, counted};
use crate::terminal::table::{self, number, text};

/// Largest file of a placement. Rules for a hundred regions take a tenth of it.
const FILE_BYTES_MAX: usize = 64 << 10;

/// Placements: where the copies of a database are, and who leads.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian placement list")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Apply(Apply),
    List(List),
    Drop(removal::DropArgs),
    Withdraw(withdrawal::WithdrawArgs),
}

/// Create a placement, or change its rules or its number of shards
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The file is TOML:

  name = \"asia\"
  shards = 8                                         # another number resizes the placement
  voters = { seoul = 1, tokyo = 1, singapore = 1 }   # replicas by region; or anywhere: 3
  readers = { london = 1 }                           # read-only replicas by region
  cold_store = \"eu\"                                  # the NAME of a node's --cold-store
  lead = [\"seoul\", \"tokyo\"]                          # regions of the leaders, the best first
  apart = [\"zone\", \"provider\"]                       # no two replicas of a shard share one

Rejected if the nodes cannot satisfy the rules. When they change, replicas move while reads and
writes continue. On a terminal, it prompts before it removes replicas. `default` is the placement of
databases that name none, and `catalogue` is that of the catalogue's voters. A cluster that began on
one machine gets further replicas by `voters = 3` for `default`.

A resize moves no data: new shards take the points from a certain time on, and the old ones keep the
earlier points until they expire. The command returns once that time is published. Until then,
applying the old number cancels the resize; interrupting the command does not.

Examples:
  meridian placement apply asia.toml --dry-run
  meridian placement apply asia.toml
  meridian placement apply asia.toml --start-in 1h
  meridian db create orders --placement asia")]
struct Apply {
    /// The file; - is stdin
    file: PathBuf,
    /// For a resize: delay until the new shards accept points, at least 1s [default: 10m]
    #[arg(long, value_name = "SPAN", value_parser = start_in)]
    start_in: Option<Duration>,
    /// For a resize: maximum delay beyond --start-in caused by future timestamps or the last border
    #[arg(long, value_name = "SPAN", default_value = "2d", value_parser = crate::positive_duration)]
    max_delay: Duration,
    #[command(flatten)]
    confirmation: Confirmation,
    /// Print the outcome as one JSON object
    #[arg(long)]
    json: bool,
}

fn start_in(text: &str) -> Result<Duration, String> {
    let span = parse_duration(text).map_err(|error| error.to_string())?;
    let is_allowed = (START_IN_NANOS_MIN..=START_IN_NANOS_MAX).contains(&span.nanos());
    is_allowed.then_some(span).ok_or_else(|| "it must be at least 1s, and at most 365d".to_owned())
}

/// List the placements and their rules
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian placement list --json")]
struct List {
    /// One JSON object per line
    #[arg(long)]
    json: bool,
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    match args.command {
        Command::Apply(args) => apply(&args, server).await,
        Command::List(args) => list(&args, server).await,
        Command::Drop(args) => removal::run(args, server).await,
        Command::Withdraw(args) => withdrawal::run(args, server).await,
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
    /// Time from which the newest shards take the points, if a resize has made them.
    #[serde(skip_serializing_if = "Option::is_none")]
    border: Option<String>,
    /// True if `border` is only the earliest possible one, as in the dry run of a resize.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_border_estimated: bool,
}

async fn apply(args: &Apply, server: &Server) -> Result<(), CliError> {
    let placement = read_file(&args.file, server).await?;
    let name = placement.name.clone();
    let start_in = args.start_in.map(Duration::nanos);
    let status = ask_status(server).await?;
    let before = status.reply().placements.iter().find(|known| known.name == name);
    change::check_supported(&placement, before, status.reply())?;
    let planned = wait::plan(&placement, start_in, server).await?;
    let change = PlacementChange::new(&placement, &status, &planned);
    output::say(&change::lead_warnings(&placement, &status));
    if before.is_some_and(|before| before.resize.is_none()) {
        check_delay(args, &planned, status.reply(), server)?;
    }
    let goes_on = match change.loss() {
        Some(loss) => args.confirmation.confirm(&server.env, &loss, "yes").await?,
        None => !args.confirmation.dry_run,
    };
    let resize = match goes_on {
        true => ResizeEffect::applied(&placement, &planned, &wait::apply(&placement, start_in, server).await?)?,
        false => ResizeEffect::planned(&planned, before),
    };
    let resized = resize.text(goes_on);
    output::say(&resized);
    if resized.is_empty() || change.affects_replicas() {
        output::say(&change.text(goes_on));
    }
    if start_in.is_some() && (planned.resize.is_none() || before.is_some_and(|before| before.resize.is_some())) {
        output::say("--start-in has no effect, because this command begins no resize");
    }
    let outcome = Outcome {
        placement: name,
        state: if goes_on { "applied" } else { "planned" },
        is_new: change.is_new,
        removed_replicas: change.removed,
        moves: PlannedRecord::all(&planned),
        border: resize.border().map(|border| border.to_string()),
        is_border_estimated: !goes_on && matches!(resize, ResizeEffect::Resized(_)),
        stuck: planned.stuck.iter().map(StuckRecord::from).collect(),
    };
    outcome.stuck.iter().for_each(|stuck| output::say(&stuck.text()));
    if args.json {
        output::print(serde_json::to_string(&outcome).expect("strings are always JSON") + "\n")?;
    }
    Ok(())
}

/// Refuses a resize whose border is far later than was asked for. A dry run only warns, and goes on to show it.
fn check_delay(
    args: &Apply,
    planned: &v1::PlanMovesReply,
    status: &v1::ClusterStatusReply,
    server: &Server,
) -> Result<(), CliError> {
    let now = if status.time_nanos == 0 { server.env.clock.wall().nanos() } else { status.time_nanos };
    let asked = now.saturating_add(args.start_in.map_or(START_IN_DEFAULT_NANOS, Duration::nanos));
    let Some((problem, remedy)) = resize::excessive_delay(planned, asked, args.max_delay) else { return Ok(()) };
    if !args.confirmation.dry_run {
        return Err(CliError::with_help(Failure::new(Code::BadRequest, problem), remedy));
    }
    output::say(&format!("warning: this would be rejected: {problem}; {remedy}"));
    Ok(())
}

fn about_placement(failure: Failure) -> CliError {
    match failure.code {
        Code::Unknown => CliError::with_help(failure, "run it again: it is safe to repeat"),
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

type RegionCounts = serde_json::Map<String, serde_json::Value>;

/// A placement as `--json` prints it.
#[derive(Debug, Serialize)]
struct View {
    name: String,
    /// Number of shards in the newest epoch.
    shards: u32,
    /// Number of copies of each shard.
    copies: u32,
    /// Copies in each region; null if they may be anywhere.
    voters: Option<RegionCounts>,
    lead: Vec<String>,
    apart: Vec<&'static str>,
    /// Read-only replicas in each region.
    readers: RegionCounts,
    /// Number of shards in earlier epochs, which have not expired yet.
    old_shards: usize,
    resize: Option<ResizeRecord>,
    /// Name of the cold store; absent for the default one.
    #[serde(skip_serializing_if = "String::is_empty")]
    cold_store: String,
}

impl From<v1::Placement> for View {
    fn from(placement: v1::Placement) -> Self {
        let apart = placement.apart().map(|apart| if apart == v1::Apart::Zone { "zone" } else { "provider" });
        let apart = apart.collect();
        let resize = ResizeRecord::of(&placement);
        let v1::Placement { name, shards, voters, anywhere, lead, readers, epochs, cold_store, .. } = placement;
        let copies = anywhere + voters.iter().map(|region| region.voters).sum::<u32>();
        let regions = voters.into_iter().map(|v1::RegionVoters { region, voters }| (region, voters.into()));
        Self {
            name,
            shards,
            copies,
            voters: (anywhere == 0).then(|| regions.collect()),
            lead,
            apart,
            readers: readers
                .into_iter()
                .map(|v1::RegionReaders { region, readers }| (region, readers.into()))
                .collect(),
            old_shards: epochs.iter().rev().skip(1).map(|epoch| epoch.shards.len()).sum(),
            resize,
            cold_store,
        }
    }
}

impl View {
    fn row(self) -> Vec<String> {
        let Self { name, shards, copies, voters, lead, apart, readers, .. } = self;
        let voters = voters.as_ref().map_or_else(|| format!("{copies} anywhere"), by_region);
        let cells = [name, shards.to_string(), voters, lead.join(", "), apart.join(", "), by_region(&readers)];
        cells.map(|text| if text.is_empty() { "-".to_owned() } else { text }).into()
    }
}

fn by_region(counts: &RegionCounts) -> String {
    counts.iter().map(|(region, count)| format!("{region} {count}")).collect::<Vec<_>>().join(", ")
}

async fn list(args: &List, server: &Server) -> Result<(), CliError> {
    let mut admin = server.admin().await?;
    let placements = server.ask(admin.list_placements(v1::ListPlacementsRequest {})).await?.into_inner().placements;
    let count = placements.len() as u64;
    let resizes: String = placements.iter().filter_map(ResizeRecord::of).map(|resize| resize.text() + "\n").collect();
    let chosen = placements.iter().filter(|placement| !placement.cold_store.is_empty());
    let stores: String = chosen.map(|one| format!("{} has the cold store {:?}\n", one.name, one.cold_store)).collect();
    output::print(shown(placements, args.json))?;
    output::say(&(resizes + &stores));
    output::say(&counted(count, "placement"));
    Ok(())
}

fn shown(placements: Vec<v1::Placement>, as_json: bool) -> String {
    let views = placements.into_iter().map(View::from);
    if as_json {
        return views.map(|view| serde_json::to_string(&view).expect("strings are always JSON") + "\n").collect();
    }
    let headings = [text("placement"), number("shards"), text("voters"), text("lead"), text("apart"), text("readers")];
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
                read_placement("name = 'default'\nshards = 4\nvoters = 3\nreaders.london = 1").expect("it is right"),
            ]
        };
        assert_eq!(
            shown(placements(), false),
            "placement  shards  voters            lead   apart  readers\n\
             asia            8  seoul 1, tokyo 2  seoul  zone   -\n\
             default         4  3 anywhere        -      -      london 1\n"
        );
        let json = r#"{"name":"asia","shards":8,"copies":3,"voters":{"seoul":1,"tokyo":2},"lead":["seoul"],"#;
        assert!(shown(placements(), true).starts_with(json), "{}", shown(placements(), true));
    }
}
