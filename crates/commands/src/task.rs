//! `meridian task`: lists the Flux tasks. Clients of InfluxDB 2 create and change them.

use meridian_proto::v1;
use meridian_types::Timestamp;
use serde_json::json;

use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::{output, table};

/// List Flux tasks
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian task list")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    List(List),
}

/// List the tasks, with their schedules and last runs
#[derive(Debug, clap::Args)]
#[command(after_help = "\
An admin sees all tasks, and any other token those that it has created.

Example:
  meridian task list --json")]
struct List {
    /// One JSON object per line
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(Args { command: Command::List(args) }: Args, server: &Server) -> Result<(), CliError> {
    let tasks = server.ask(server.tasks().await?.list_tasks(v1::ListTasksRequest {})).await?.into_inner().tasks;
    let status = |task: &v1::TaskSummary| if task.active { "active" } else { "inactive" };
    let completed = |task: &v1::TaskSummary| {
        output::whole_seconds(Timestamp::default().saturating_add(task.latest_completed)).to_string()
    };
    if args.json {
        let lines = tasks.iter().map(|task| {
            let [every, cron, offset, last_run, error] =
                [&task.every, &task.cron, &task.offset, &task.last_run_status, &task.last_run_error]
                    .map(|text| Some(text).filter(|text| !text.is_empty()));
            output::json_line(&json!({
                "id": task.id, "name": task.name, "status": status(task), "every": every, "cron": cron,
                "offset": offset, "token": task.token, "completed": completed(task), "last_run": last_run,
                "error": error,
            }))
        });
        return output::print(lines.collect::<String>());
    }
    let headings = ["id", "name", "status", "schedule", "token", "completed", "last run"].map(table::text);
    let rows = tasks.iter().map(|task| {
        let token = task.token.as_deref().map_or("none", |name| if name.is_empty() { "revoked" } else { name });
        let last_run = if task.last_run_status.is_empty() { "not yet" } else { &task.last_run_status };
        [&*task.id, &task.name, status(task), &schedule(task), token, &completed(task), last_run]
            .map(String::from)
            .into()
    });
    output::print(table::render(&headings, rows))?;
    for task in tasks.iter().filter(|task| !task.last_run_error.is_empty()) {
        output::say(&format!("task {:?}: {}", task.name, task.last_run_error));
    }
    Ok(())
}

fn schedule(v1::TaskSummary { every, cron, offset, .. }: &v1::TaskSummary) -> String {
    let times = if every.is_empty() { cron.clone() } else { format!("every {every}") };
    if offset.is_empty() { times } else { format!("{times}, offset {offset}") }
}
