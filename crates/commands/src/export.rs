//! `meridian export`: writes the rows of a database to files, by measurement and day. Memory does not grow with the
//! rows: the cluster reads ahead and files are stored while this task encodes.

mod destination; // a folder, a bucket or stdout
mod format;
mod position; // the order of rows, for resuming
mod single_file; // formats by the name of a file
mod source; // the queries
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::io::IsTerminal as _;

use meridian_tabular::{FolderNames, OutputZone, SCHEMA_FILE, TableSchema, TableWriter, partition_name};
use meridian_types::{TimeRange, metrics};
use serde::Serialize;

use self::destination::{Destination, FileSink, STDOUT};
use self::format::{ExportFormat, ExportPrecision};
use self::source::{DayScan, ExportSource};
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output::{self, counted};
use crate::terminal::progress::ProgressLine;

/// Rows and bytes at which the next file of a day begins. A Parquet writer holds the footer, which grows with them.
const FILE_ROWS_MAX: u64 = 20_000_000;
const FILE_BYTES_MAX: u64 = 1 << 30;

/// Write the rows of a database to files: Parquet, CSV or line protocol
#[derive(Debug, clap::Args)]
#[command(after_help = AFTER_HELP)]
pub struct Args {
    /// The database, or DATABASE/POLICY for another retention policy than its default
    #[arg(long)]
    db: String,
    /// An empty or missing folder, s3://BUCKET/PREFIX, or - for stdout
    #[arg(long, value_name = "FOLDER", required_unless_present = "file")]
    out: Option<String>,
    /// One file instead of a folder: NAME.csv, NAME.parquet or NAME.lp, also with .gz or .zst
    #[arg(long, value_name = "NAME", conflicts_with = "out")]
    file: Option<String>,
    /// Format of the files [default: parquet, or the one that the name of --file has]
    #[arg(long, value_enum)]
    format: Option<ExportFormat>,
    /// Time zone of --start and --end, and of CSV timestamps: Europe/Berlin or -05:00 [default: UTC]
    #[arg(long, value_name = "ZONE", allow_hyphen_values = true)]
    time_zone: Option<OutputZone>,
    /// Unit of Parquet timestamps; Spark and BigQuery need us, which rounds them down
    #[arg(long, value_enum, default_value = "ns")]
    precision: ExportPrecision,
    /// Only this measurement or metric; may be repeated
    #[arg(long = "measurement", value_name = "NAME")]
    measurements: Vec<String>,
    /// Start of the range (inclusive): 2026-01-31T12:00:00Z, 2026-01-31, 1700000000s, or -1h for an hour ago
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    start: Option<String>,
    /// End of the range (exclusive)
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    end: Option<String>,
    /// Print the summary as one JSON object
    #[arg(long)]
    json: bool,
}

const AFTER_HELP: &str = "\
Files are MEASUREMENT/date=YYYY-MM-DD/part-00000.parquet, by days in UTC. Their rows are ordered by
tags, then by time. The folder has a file _INCOMPLETE until the export has ended, then _SUCCESS.
`meridian import FOLDER` reads it back. S3 takes the same AWS_ variables as `meridian backup`.
--file replaces a file of that name once the export is complete. CSV and Parquet then hold one
measurement.

An export contains every write acknowledged before it began, and may contain later writes. An
interrupted query is resumed, for up to --timeout.

Examples:
  meridian export --db plant --out plant/
  meridian export --db plant --measurement sensors --file sensors.csv --time-zone Europe/Oslo
  meridian export --db plant --format csv --measurement sensors --start -7d --out s3://lake/plant
  meridian export --db plant --format lp --out - | gzip > plant.lp.gz";

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    let zone = args.time_zone.clone().unwrap_or(OutputZone::UTC);
    let range = crate::query::range_in(args.start.as_deref(), args.end.as_deref(), server.env.clock.wall(), &zone)?;
    let format = args.chosen_format()?;
    let source = ExportSource::connect(server, &args, format, range).await?;
    let tables = source.tables().await?;
    args.check_single(format, tables.len())?;
    for name in source.metrics_with_histograms().await? {
        let remedy = format!("--measurement {} exports all metrics with theirs", metrics::MEASUREMENT);
        output::say(&format!("warning: the native histograms of {name:?} are left out; {remedy}"));
    }
    let mut export = ExportRun {
        source: &source,
        args: &args,
        format,
        summary: ExportSummary { other_policies: source.other_policies().await?, ..ExportSummary::default() },
        destination: match &args.file {
            Some(name) => Destination::open_file(&server.env, name).await?,
            None => Destination::open(&server.env, args.target()).await?,
        },
        progress: ProgressLine::new(server.env.clock.now()),
        total_rows: &Cell::new(None),
    };
    let counting = count_rows(&source, &tables, export.total_rows);
    let outcome = tokio::select! {
        biased;
        Ok(()) = tokio::signal::ctrl_c() => Err(CliError::Interrupted),
        outcome = export.write_tables(&tables) => outcome,
        never = counting => match never {},
    };
    export.progress.clear();
    if outcome.is_err() {
        export.destination.abandon(&server.env).await;
        return outcome;
    }
    if !source.keeps_stale_markers && tables.iter().any(|table| table.measurement == metrics::MEASUREMENT) {
        output::say("note: the stale markers of metrics are left out; --format parquet keeps them");
    }
    if args.out.as_deref().is_some_and(single_file::has_data_extension) {
        output::say(&format!("note: {} is a folder; --file writes a single file", args.target()));
    }
    export.summary.print(&args)
}

impl Args {
    /// Returns the value of `--out` or `--file`.
    fn target(&self) -> &str {
        self.out.as_deref().or(self.file.as_deref()).unwrap_or_default()
    }

    fn chosen_format(&self) -> Result<ExportFormat, CliError> {
        let format = match &self.file {
            Some(name) => single_file::format_of(name, self.format)?,
            None => self.format.unwrap_or(ExportFormat::Parquet),
        };
        let has_range = self.start.is_some() || self.end.is_some();
        if self.time_zone.is_some() && !has_range && matches!(format, ExportFormat::Parquet | ExportFormat::Lp) {
            let message =
                "--time-zone applies only to CSV, --start and --end: Parquet and line protocol count time from 1970";
            return Err(CliError::usage(message, "leave it out, or use --format csv"));
        }
        if self.precision != ExportPrecision::Ns && format != ExportFormat::Parquet {
            let message = "--precision applies only to Parquet: the other formats always have nanoseconds";
            return Err(CliError::usage(message, "leave it out, or use --format parquet"));
        }
        Ok(format)
    }

    /// Refuses what a single file or stdout cannot hold.
    fn check_single(&self, format: ExportFormat, tables: usize) -> Result<(), CliError> {
        let (message, help) = match format {
            ExportFormat::Lp if self.file.is_some() => return Ok(()),
            _ if self.file.is_some() && tables != 1 => {
                (format!("{} can hold one measurement, not {tables}", self.target()), "choose one with --measurement")
            }
            _ if self.target() != STDOUT => return Ok(()),
            _ if self.json => ("--json and --out - would both write to stdout".to_owned(), "leave out --json"),
            ExportFormat::Parquet => ("Parquet cannot go to stdout".to_owned(), "use --format lp or --format csv"),
            ExportFormat::Csv | ExportFormat::ExcelCsv if tables > 1 => {
                (format!("CSV on stdout holds one measurement, not {tables}"), "choose one with --measurement")
            }
            _ => return Ok(()),
        };
        Err(CliError::usage(message, format!("{help}, or name a folder with --out")))
    }
}

/// Counts the rows for the progress bar, beside the export. If that fails, the progress has no total.
async fn count_rows(
    source: &ExportSource<'_>,
    tables: &[TableSchema],
    total: &Cell<Option<u64>>,
) -> std::convert::Infallible {
    if std::io::stderr().is_terminal() {
        total.set(source.count(tables).await.ok());
    }
    std::future::pending().await
}

struct ExportRun<'a> {
    source: &'a ExportSource<'a>,
    args: &'a Args,
    format: ExportFormat,
    destination: Destination,
    summary: ExportSummary,
    progress: ProgressLine,
    total_rows: &'a Cell<Option<u64>>,
}

/// A file that is being written.
struct PartFile {
    writer: Box<dyn TableWriter>,
    sink: FileSink,
    rows: u64,
    bytes: u64,
}

impl ExportRun<'_> {
    async fn write_tables(&mut self, tables: &[TableSchema]) -> Result<(), CliError> {
        let mut folders = FolderNames::default();
        for table in tables {
            self.write_table(table, &folders.assign(&table.measurement)).await?;
        }
        self.destination.complete().await
    }

    async fn write_table(&mut self, table: &TableSchema, folder: &str) -> Result<(), CliError> {
        let mut day = self.source.next_day(table, None).await?;
        self.summary.measurements += u64::from(day.is_some());
        let mut file = None;
        if self.destination.is_single() {
            file = Some(self.open(table, String::new()).await?);
        } else if let Some(schema) = self.format.csv_schema(table).filter(|_| day.is_some()) {
            let sink = self.destination.create(format!("{folder}/{SCHEMA_FILE}")).await?;
            self.destination.close(sink, output::json_line(&schema).into()).await?;
        }
        while let Some(range) = day {
            self.write_day(table, folder, range, &mut file).await?;
            if !self.destination.is_single() {
                self.close(file.take()).await?;
            }
            day = self.source.next_day(table, day).await?;
        }
        self.close(file).await
    }

    /// Writes the rows of one day. Opens `file` as needed, and leaves the last one open.
    async fn write_day(
        &mut self,
        table: &TableSchema,
        folder: &str,
        day: TimeRange,
        file: &mut Option<PartFile>,
    ) -> Result<(), CliError> {
        let mut scan = DayScan::new(self.source, table, day);
        let mut parts: u32 = 0;
        while let Some(rows) = scan.next().await? {
            let part = match file {
                Some(part) => part,
                None => {
                    let path = format!("{folder}/{}/part-{parts:05}.", partition_name(day.start()));
                    parts += 1;
                    file.insert(self.open(table, path + self.format.extension()).await?)
                }
            };
            let bytes = part.writer.write(&rows)?;
            part.rows += rows.times.len() as u64;
            part.bytes += bytes.len() as u64;
            self.advance(rows.times.len(), bytes.len());
            self.destination.write(&part.sink, bytes).await?;
            if (part.rows >= FILE_ROWS_MAX || part.bytes >= FILE_BYTES_MAX) && !self.destination.is_single() {
                self.close(file.take()).await?;
            }
        }
        self.summary.late_rows += scan.late_rows;
        Ok(())
    }

    async fn open(&mut self, table: &TableSchema, path: String) -> Result<PartFile, CliError> {
        let name = self.args.file.as_deref();
        self.summary.files = if name.is_some() { 1 } else { self.summary.files + 1 };
        let utc = OutputZone::UTC;
        let zone = self.args.time_zone.as_ref().unwrap_or(&utc);
        let writer = self.format.writer(table, zone, self.args.precision, name.is_some())?;
        let writer = single_file::packed_for(name.unwrap_or_default(), writer)?;
        Ok(PartFile { writer, sink: self.destination.create(path).await?, rows: 0, bytes: 0 })
    }

    async fn close(&mut self, file: Option<PartFile>) -> Result<(), CliError> {
        let Some(file) = file else { return Ok(()) };
        let rest = file.writer.finish()?;
        self.advance(0, rest.len());
        self.destination.close(file.sink, rest).await
    }

    fn advance(&mut self, rows: usize, bytes: usize) {
        self.summary.rows += rows as u64;
        self.summary.bytes += bytes as u64;
        if self.destination.is_stdout() && std::io::stdout().is_terminal() {
            return;
        }
        let ExportSummary { rows, bytes, .. } = self.summary;
        let total = self.total_rows.get().map(|total| total.max(rows));
        let now = self.source.server.env.clock.now();
        self.progress.show(now, rows, total, |_| format!("{}, {}", counted(rows, "row"), output::size(bytes)));
    }
}

#[derive(Default, Serialize)]
struct ExportSummary {
    rows: u64,
    /// Measurements that have rows.
    measurements: u64,
    files: u64,
    bytes: u64,
    /// Rows that are left out, because one of their tags was first written during the export.
    late_rows: u64,
    /// The policies that are not exported, as `DATABASE/POLICY`.
    other_policies: Vec<String>,
}

impl ExportSummary {
    fn print(&self, args: &Args) -> Result<(), CliError> {
        for policy in &self.other_policies {
            output::say(&format!("warning: an export holds one retention policy: export --db {policy:?} separately"));
        }
        if self.late_rows > 0 {
            let rows = counted(self.late_rows, "row");
            output::say(&format!("warning: left out {rows} with tags that were first written during the export"));
        }
        let rows = format!("exported {} of {}", counted(self.rows, "row"), counted(self.measurements, "measurement"));
        if args.json {
            output::print(output::json_line(self))
        } else if args.target() == STDOUT {
            output::say(&rows);
            Ok(())
        } else {
            let size = output::size(self.bytes);
            output::print(format!("{rows} to {}: {}, {size}\n", args.target(), counted(self.files, "file")))
        }
    }
}
