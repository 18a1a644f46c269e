//! `meridian debug bundle`: collects what every process can tell into one ZIP file. A part that cannot be had is named
//! in the file, and holds up no other.

mod redact; // hides rows, and on request names

use std::io::{self, Cursor, Write as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, stream};
use meridian_client::health::ClusterHealth;
use meridian_client::report::{ClusterRecord, DatabaseRecord, MoveRecord, QueryRecord};
use meridian_env::{Class, Open, deadline, real};
use meridian_proto::v1;
use meridian_types::{Code, Failure, Timestamp};
use serde_json::{Value, json};
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use self::redact::Redactor;
use crate::failure::CliError;
use crate::server::{Server, about_release};
use crate::terminal::output;

/// Longest wait for a part that needs a quorum.
const CATALOGUE_WAIT_MAX: Duration = Duration::from_secs(4);
const PROCESSES_AT_ONCE: usize = 8;
const QUERIES_MAX: u32 = 1_000;

/// Collect diagnostics for troubleshooting
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian debug bundle --out bundle.zip")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Bundle(BundleArgs),
}

/// Write the status, settings, versions, metrics, recent log lines and query logs of all processes into a ZIP file
#[derive(Debug, clap::Args)]
#[command(after_help = "\
It needs one router, and works without quorum. The file contains no secrets or rows. Its
manifest.json names the parts that are missing.

Examples:
  meridian debug bundle --out bundle.zip
  meridian debug bundle --out bundle.zip --redact")]
struct BundleArgs {
    /// The file to write, or - for stdout
    #[arg(long, default_value = "meridian-bundle.zip", value_name = "FILE")]
    out: PathBuf,
    /// Also redact query texts, and the names of databases, tokens, hosts and the like
    #[arg(long)]
    redact: bool,
}

/// A bundle that is being collected.
struct Bundle {
    zip: ZipWriter<Cursor<Vec<u8>>>,
    redactor: Redactor,
    processes: Vec<Value>,
    missing: Vec<String>,
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    let Command::Bundle(BundleArgs { out, redact }) = args.command;
    let client = server.diagnostics().await?;
    let listed = server.ask(client.clone().list_processes(v1::ListProcessesRequest {})).await.map_err(about_release)?;
    let v1::ListProcessesReply { processes, unanswered, names } = listed.into_inner();
    let redactor = Redactor::new(redact.then_some(names));
    let mut bundle =
        Bundle { zip: ZipWriter::new(Cursor::default()), redactor, processes: Vec::new(), missing: unanswered };
    bundle.add_cluster(server).await?;
    let read = async |process: v1::ProcessRef| {
        let queries = Some(v1::QueryFilter { limit: QUERIES_MAX, ..<_>::default() });
        let request = Some(v1::ReportRequest { queries, ..<_>::default() });
        let report = server
            .ask(client.clone().read_report(v1::ReadReportRequest { process: Some(process.clone()), request }))
            .await;
        (process, report.map(tonic::Response::into_inner))
    };
    let total = processes.len();
    let mut reports = stream::iter(processes).map(read).buffered(PROCESSES_AT_ONCE);
    while let Some((process, report)) = reports.next().await {
        match report {
            Ok(report) => bundle.add_process(&process, report).map_err(CliError::Output)?,
            Err(failure) => bundle.missing.push(format!("{} did not send its report: {failure}", process.name)),
        }
    }
    bundle.missing.iter().for_each(|sentence| output::say(&format!("warning: {sentence}")));
    let answered = bundle.processes.len();
    let bytes = bundle.finish(server.env.clock.wall(), redact).map_err(CliError::Output)?;
    let summary = format!(
        "wrote {}, with {answered} of {total} processes, to {}",
        output::size(bytes.len() as u64),
        out.display()
    );
    save(server, out, bytes).await?;
    output::say(&summary);
    Ok(())
}

impl Bundle {
    async fn add_cluster(&mut self, server: &Server) -> Result<(), CliError> {
        let admin = server.admin().await?;
        let (mut one, mut two, mut three) = (admin.clone(), admin.clone(), admin);
        let (status, moves, databases, overrides) = tokio::join!(
            server.ask(one.cluster_status(v1::ClusterStatusRequest {})),
            briefly(server, two.list_moves(v1::ListMovesRequest {})),
            briefly(server, three.list_databases(v1::ListDatabasesRequest {})),
            crate::config::overrides(server),
        );
        let status = status.map(tonic::Response::into_inner);
        let moves = moves.map(|reply| MoveRecord::with_progress(&reply.moves, &status.clone().unwrap_or_default()));
        let parts = [
            ("status", status.map(|reply| json!(ClusterRecord::new(&reply, &ClusterHealth::of(&reply))))),
            ("moves", moves.map(|moves| json!(moves))),
            ("databases", databases.map(|reply| json!(DatabaseRecord::with_limits(reply.databases, &reply.limits)))),
        ];
        for (name, part) in parts {
            match part {
                Ok(mut value) => {
                    self.redactor.record(&mut value);
                    self.add(&format!("cluster/{name}.json"), format!("{value:#}\n")).map_err(CliError::Output)?;
                }
                Err(failure) => self.missing.push(format!("cluster/{name}.json is missing: {failure}")),
            }
        }
        self.add("cluster/overrides.jsonl", crate::config::json_lines(&overrides?)).map_err(CliError::Output)
    }

    fn add_process(&mut self, process: &v1::ProcessRef, report: v1::ProcessReport) -> io::Result<()> {
        let v1::ProcessReport { version, settings, overrides, metrics, log, queries, .. } = report;
        let name = self.redactor.text(&process.name);
        let folder = match process.router {
            0 => format!("nodes/n{}", process.node),
            // Routers in containers may share a host name and a port.
            id => {
                format!("routers/{}-{:04x}", name.replace(|c: char| !c.is_alphanumeric() && c != '.', "-"), id as u16)
            }
        };
        let settings = Value::from_iter(settings.into_iter().map(|one| (one.name, self.redactor.setting(&one.text))));
        let overrides = Value::from_iter(overrides.into_iter().map(|one| (one.name, one.text)));
        let info = json!({ "name": name, "version": version, "settings": settings, "overrides": overrides });
        self.add(&format!("{folder}/process.json"), format!("{info:#}\n"))?;
        self.add(&format!("{folder}/metrics.txt"), metrics)?;
        let log = log.into_iter().map(|line| output::json_line(&self.redactor.log_line(line))).collect();
        self.add(&format!("{folder}/log.jsonl"), log)?;
        if process.router != 0 {
            let line = |query| output::json_line(&QueryRecord::from(self.redactor.query(query)));
            let queries = queries.into_iter().rev().map(line).collect();
            self.add(&format!("{folder}/query-log.jsonl"), queries)?;
        }
        self.processes.push(json!({ "name": name, "version": version, "folder": folder }));
        Ok(())
    }

    fn add(&mut self, name: &str, content: String) -> io::Result<()> {
        self.zip.start_file(name, SimpleFileOptions::default())?;
        self.zip.write_all(content.as_bytes())
    }

    fn finish(mut self, now: Timestamp, is_redacted: bool) -> io::Result<Vec<u8>> {
        let manifest = json!({
            "time": now.to_string(),
            "version": env!("CARGO_PKG_VERSION"),
            "redacted": is_redacted,
            "processes": self.processes,
            "missing": Vec::from_iter(self.missing.iter().map(|sentence| self.redactor.text(sentence))),
        });
        self.add("manifest.json", format!("{manifest:#}\n"))?;
        Ok(self.zip.finish()?.into_inner())
    }
}

async fn briefly<T>(
    server: &Server,
    call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
) -> Result<T, Failure> {
    let clock = &*server.env.clock;
    let answered = deadline(clock, clock.now() + CATALOGUE_WAIT_MAX, server.ask(call)).await;
    Ok(answered.map_err(|_| Failure::new(Code::Unreachable, "the catalogue did not answer"))??.into_inner())
}

async fn save(server: &Server, path: PathBuf, bytes: Vec<u8>) -> Result<(), CliError> {
    if path.as_os_str() == "-" {
        return output::print(bytes);
    }
    // It tells more about the cluster than other users of this machine should know.
    real::make_files_private();
    let (disk, name) = (Arc::clone(&server.env.disk), path.display().to_string());
    let partial = PathBuf::from(format!("{name}.{:x}.partial", server.env.rng.u64() as u32));
    let write = move || {
        let written = disk.open(&partial, Open::Create).and_then(|file| file.write_at(&bytes, 0));
        written.and_then(|()| disk.rename(&partial, &path)).inspect_err(|_| drop(disk.remove(&partial)))
    };
    let written = meridian_env::run(&*server.env.work, Class::Serial, write).await;
    written.map_err(|error| CliError::usage(format!("--out {name}: {error}"), "specify a file in a writable folder"))
}
