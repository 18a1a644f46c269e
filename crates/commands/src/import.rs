//! `meridian import`: loads files, folders and stdin in any format, or copies a running server. Settles formats and
//! destinations before it writes anything, sends several requests at a time, and ends with an exact summary.

mod advice; // commands that would work
mod check; // reads all tables before the first write
mod counts; // values that the cluster has after a copy
mod destination; // rows that a database would reject
mod dry_run; // shows the mapping and the first rows
mod file; // one input and its format
mod findings; // bad cells, gaps and notes
mod flags; // options of tables
mod folder; // finds the files
mod influxdb; // copies a running InfluxDB
mod overwrites; // finds rows that replace each other
mod plan; // everything that is settled before the first write
mod policies; // creates databases and retention policies
mod prometheus; // copies a running Prometheus
mod reader; // the rows of all files
mod replacements; // stored rows with other text
mod routes; // destinations of InfluxDB's export files
mod spool; // temporary files
mod state; // the file from which a copy resumes
mod survey; // first pass over InfluxDB's export files
mod table; // the rows of one table
mod tally; // what an import would store and lose
mod uploaded; // a file that was uploaded to a router

use std::path::PathBuf;

use meridian_dialect::line_protocol::Precision;
use meridian_env::Class;
use serde::Serialize;

use self::findings::TableFindings;
use self::flags::{ColumnArgs, ImportFormat, TextArgs, TimeArgs};
use self::overwrites::OverwriteReport;
use self::plan::ImportPlan;
use self::reader::ImportReader;
use self::uploaded::ProgressEvents;
pub use self::uploaded::import_uploaded;
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output;
use crate::until_interrupt;
use crate::write::{self, BATCH_LINES_DEFAULT, Progress, Summary, Uploader};

/// The options of the command.
#[derive(Debug, clap::Args)]
#[command(about = "Bulk load with concurrent requests and an exact summary")]
#[command(after_help = "\
Files may be gzip or zstd. A folder or a ZIP archive is read with its subfolders, in the order of
the names, without those that begin with . or _. In CSV, JSON, Parquet and workbooks the time and
the types are inferred from the values, and other columns are fields unless they are tags. An export
file of InfluxDB goes to the databases and retention policies that it names; missing ones are
created, and none are merged.

Tables are read in full before anything is stored. If their rows would overwrite each other, a text
column that distinguishes them becomes a tag. If anything is ambiguous, nothing is written, and the
error lists the commands that would work, with the rows and series that each stores and loses.

Valid lines and cells are stored; invalid ones are counted, and the first ten are listed. In line
protocol, the later line wins if two have the same series, field and timestamp. Importing a file
again is safe if its lines have timestamps.

On Ctrl-C nothing more is sent, and the summary lists the lines that were written.

Exit codes besides the usual: 9 some lines or cells rejected, 3 all of them, 8 some lines may or may
not be stored, 130 interrupted.

Examples:
  meridian import points.lp.gz --db metrics
  meridian import readings.csv --db plant --measurement sensors --tags city,device --dry-run
  meridian import meter.xlsx --db home --sheet 2026 --time-zone Europe/Berlin
  meridian import plant/ --db copy
  meridian import influx-export.lp.gz
  meridian import --from-influxdb http://127.0.0.1:18086 --db telegraf
  meridian import --from-prometheus http://127.0.0.1:9090 --db prometheus --start -1y
  zcat day-*.gz | meridian import - --db metrics --precision s --json")]
pub struct ImportArgs {
    /// Files and folders, or - for stdin
    #[arg(value_name = "FILE", required_unless_present = "server_to_copy", conflicts_with = "server_to_copy")]
    paths: Vec<PathBuf>,
    /// The database, or DATABASE/POLICY [default: those that InfluxDB or its export file names]
    #[arg(long)]
    db: Option<String>,
    /// Format of the files [default: by name and content]
    #[arg(long, conflicts_with = "from_influxdb")]
    format: Option<ImportFormat>,
    /// Unit of timestamps: ns, us, ms or s [default: ns in line protocol, elsewhere by magnitude]
    #[arg(long, value_parser = write::precision, conflicts_with = "from_influxdb")]
    precision: Option<Precision>,
    /// Check the whole input, show the mapping and five rows, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Maximum lines per request; fewer if they are long
    #[arg(
        long,
        value_name = "N",
        default_value_t = BATCH_LINES_DEFAULT,
        value_parser = clap::value_parser!(u32).range(1..=100_000)
    )]
    batch_lines: u32,
    /// Concurrent requests
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=64))]
    parallel: u32,
    /// The summary as one JSON object
    #[arg(long)]
    json: bool,
    #[command(flatten, next_help_heading = "Columns of CSV, JSON, Parquet and workbooks")]
    columns: ColumnArgs,
    #[command(flatten)]
    times: TimeArgs,
    #[command(flatten, next_help_heading = "CSV dialect")]
    text: TextArgs,
    #[command(flatten, next_help_heading = "A running InfluxDB")]
    influx: influxdb::InfluxArgs,
    #[command(flatten, next_help_heading = "A running Prometheus")]
    prometheus: prometheus::PrometheusArgs,
    #[command(flatten, next_help_heading = "Either server")]
    copy: CopyArgs,
    /// True in the worker of a router, which prints events in place of text.
    #[arg(skip)]
    is_upload: bool,
}

/// Options of a copy from any server.
#[derive(Debug, clap::Args)]
#[group(requires = "server_to_copy", conflicts_with = "paths")]
struct CopyArgs {
    /// Start of the range (inclusive): 2026-01-31T12:00:00Z, 2026-01-31 (UTC), 1700000000s, or -1h for an hour ago
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    start: Option<String>,
    /// End of the range to copy (exclusive)
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    end: Option<String>,
    /// File from which the same command resumes; by default one in ~/.local/state/meridian
    #[arg(long, value_name = "FILE")]
    state_file: Option<PathBuf>,
}

/// The object that `--json` prints.
#[derive(Serialize)]
struct ImportSummary<'a> {
    #[serde(flatten)]
    summary: &'a Summary,
    #[serde(flatten)]
    findings: Option<&'a TableFindings>,
    #[serde(skip_serializing_if = "Option::is_none")]
    overwrites: Option<&'a OverwriteReport>,
}

/// Runs the command.
pub(crate) async fn run(args: ImportArgs, server: &Server) -> Result<(), CliError> {
    if args.influx.from_influxdb.is_some() {
        args.refuse_table_flags("--from-influxdb")?;
        return influxdb::run(&args, server).await;
    }
    if args.prometheus.from_prometheus.is_some() {
        args.refuse_table_flags("--from-prometheus")?;
        return prometheus::run(&args, server).await;
    }
    if args.dry_run {
        return until_interrupt(dry_run::run(&args, server)).await;
    }
    let clock = &server.env.clock;
    let began = clock.now();
    let database = args.db.as_deref().unwrap_or_default();
    let plan = until_interrupt(prepare(&args, server)).await?;
    let mut uploader = Uploader::connect(server, args.parallel as usize).await?;
    let has_tables = plan.has_tables();
    let names = plan.names.clone();
    let (overwrites, replaced) = (plan.tables.overwrites.report(&names), plan.tables.overwrites.points);
    let reader = ImportReader::new(&server.env, plan);
    let meter = reader.meter();
    let findings = reader.findings();
    let batches = write::read_ahead(&server.env, reader, args.batch_lines as usize);
    let (ledger, stop) = match args.is_upload {
        true => uploader.run(database, batches, &mut ProgressEvents { meter, next: began }).await,
        false => uploader.run(database, batches, &mut Progress::new(meter, began)).await,
    };

    let mut summary = Summary::new(&ledger, stop.as_ref(), (clock.now() - began).as_secs_f64(), &names);
    let findings = findings.lock();
    summary.count_tables(findings.empty, (stop.is_none() && ledger.rejected == 0).then_some(replaced));
    findings.notes.iter().for_each(|note| output::say(&format!("note: {note}")));
    if args.json {
        let findings = has_tables.then_some(&*findings);
        args.print_json("summary", &ImportSummary { summary: &summary, findings, overwrites: overwrites.as_ref() })?;
    } else if !(has_tables && ledger.lines == 0 && stop.is_some()) {
        // A table that is refused as a whole needs only its error.
        output::print(summary.text(&findings.text("rejected")))?;
    }
    output::say(&overwrites.as_ref().map(OverwriteReport::warning).unwrap_or_default());
    findings.outcome(write::outcome(&ledger, stop, database), "rejected")
}

/// Plans the import, checks its tables, and creates the databases and policies that export files name.
async fn prepare(args: &ImportArgs, server: &Server) -> Result<ImportPlan, CliError> {
    if args.db.is_some() && args.paths.iter().any(|path| path.as_os_str() == "-") {
        // Stdin cannot be read again, so a wrong address is reported first.
        server.data().await?;
    }
    let mut plan = ImportPlan::new(args, &server.env).await?;
    if let Some(database) = args.db.as_ref().filter(|_| plan.has_tables()) {
        let stored = plan::stored_tables(server, database).await?.unwrap_or_default();
        let env = server.env.clone();
        // A token that may only write gets no list.
        let times = crate::db::policies(server).await.map_or(destination::ALL_TIMES, |catalogue| {
            destination::accepted_times(&catalogue, database, env.clock.wall().nanos())
        });
        let check =
            move || plan.check_tables(&env, stored, &times).map(|texts| (plan, texts)).map_err(|(refusal, _)| refusal);
        let texts;
        (plan, texts) = meridian_env::run(&*server.env.work, Class::Scan, check).await?;
        texts.warn(server, database).await;
    }
    output::say(&plan.routing.describe());
    policies::create_missing(server, &plan.routing.policies).await?;
    Ok(plan)
}

impl ImportArgs {
    /// Prints the object of `--json`. For an upload, it is an event of this kind.
    fn print_json(&self, kind: &str, report: &impl Serialize) -> Result<(), CliError> {
        if self.is_upload { uploaded::print_event(kind, report) } else { output::print(output::json_line(report)) }
    }
}
