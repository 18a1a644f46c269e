//! `meridian config`: overrides settings of the running nodes and routers. The catalogue stores the overrides.

use meridian_proto::{overrides_from_wire, v1};
use meridian_types::{Code, Duration, SettingKey, SettingOverride, SettingScope};
use serde_json::json;

use crate::failure::CliError;
use crate::server::{Operations, Server};
use crate::terminal::{output, table};

/// Change node and router settings at runtime
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian config set log debug --for 10m")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Set(SetArgs),
    Reset(ResetArgs),
    List(ListArgs),
}

/// Override a setting in all processes that have it
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The override takes precedence over flags, environment variables and files. It survives restarts and
also applies to new processes, until it expires or is reset.

Examples:
  meridian config set log debug --for 10m
  meridian config set log meridian_raft=debug --on n2 --for 1h
  meridian config set slow_query_threshold 250ms
  meridian config set snapshot_bytes_per_second 256MiB")]
struct SetArgs {
    /// log, request_timeout, query_timeout, slow_query_threshold, trace_ratio or snapshot_bytes_per_second
    #[arg(value_parser = SettingKey::named)]
    key: SettingKey,
    /// The value, as for the flag of this name
    value: String,
    /// Revert to the previous value after this duration [default: never]
    #[arg(long = "for", value_name = "SPAN", value_parser = crate::positive_duration)]
    lifetime: Option<Duration>,
    /// The processes: all, routers, nodes, or one node such as n2
    #[arg(long, default_value = "all", value_name = "SCOPE", value_parser = SettingScope::named)]
    on: SettingScope,
}

/// Remove a setting's overrides, so that each process uses its own value again
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian config reset log")]
struct ResetArgs {
    /// The setting
    #[arg(value_parser = SettingKey::named)]
    key: SettingKey,
    /// Only the overrides that were set with this --on
    #[arg(long, value_name = "SCOPE", value_parser = SettingScope::named)]
    on: Option<SettingScope>,
}

/// List the overrides
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian config list --json")]
struct ListArgs {
    /// One JSON object per line
    #[arg(long)]
    json: bool,
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    match args.command {
        Command::Set(args) => set(args, server).await,
        Command::Reset(ResetArgs { key, on }) => {
            let is_meant = |one: &SettingOverride| one.key == key && on.is_none_or(|scope| scope == one.scope);
            let had_override = overrides(server).await?.iter().any(is_meant);
            let scope = on.map(|scope| scope.to_string()).unwrap_or_default();
            let request = v1::ChangeSettingRequest { key: key.name().into(), scope, value: None, lifetime: 0 };
            change(request, server).await?;
            let outcome = if had_override { "is reset" } else { "has no such override: see `meridian config list`" };
            output::say(&format!("{} {outcome}", key.name()));
            Ok(())
        }
        Command::List(ListArgs { json: true }) => output::print(json_lines(&overrides(server).await?)),
        Command::List(_) => {
            let row = |one: SettingOverride| {
                let until =
                    one.until.map_or_else(|| "reset".to_owned(), |time| output::whole_seconds(time).to_string());
                vec![one.key.name().to_owned(), one.value, one.scope.to_string(), until]
            };
            let headings = ["setting", "value", "on", "until"].map(table::text);
            output::print(table::render(&headings, overrides(server).await?.into_iter().map(row)))
        }
    }
}

async fn set(args: SetArgs, server: &Server) -> Result<(), CliError> {
    let SetArgs { key, value, lifetime, on } = args;
    let name = key.name();
    key.parse(&value).map_err(|why| CliError::usage(format!("invalid value {value:?} of {name}"), why))?;
    let (scope, nanos) = (on.to_string(), lifetime.map_or(0, Duration::nanos));
    let request = v1::ChangeSettingRequest { key: name.into(), scope, value: Some(value.clone()), lifetime: nanos };
    change(request, server).await?;
    let processes = match (on, key.applies_to(SettingScope::Routers), key.applies_to(SettingScope::Nodes)) {
        (SettingScope::Node(node), ..) => node.to_string(),
        (SettingScope::All, true, true) => "all nodes and routers".to_owned(),
        (SettingScope::Routers, ..) | (_, _, false) => "all routers".to_owned(),
        _ => "all nodes".to_owned(),
    };
    let end = lifetime.map_or_else(|| format!("until `meridian config reset {name}`"), |span| format!("for {span}"));
    output::say(&format!("{name} is {value} on {processes}, {end}"));
    let goes_first =
        |other: &&SettingOverride| other.key == key && (other.until.is_some(), other.scope) > (lifetime.is_some(), on);
    for other in overrides(server).await.unwrap_or_default().iter().filter(goes_first) {
        output::say(&format!(
            "note: the override {:?} on {} takes precedence: see `meridian config list`",
            other.value, other.scope
        ));
    }
    Ok(())
}

async fn change(request: v1::ChangeSettingRequest, server: &Server) -> Result<(), CliError> {
    server.operate(Operations::change_setting, request).await.map(drop).map_err(|error| match error {
        CliError::Failed { failure, .. } if failure.code == Code::Unknown => {
            CliError::with_help(failure, "run the command again; it needs a quorum: see `meridian cluster status`")
        }
        other => other,
    })
}

pub(crate) async fn overrides(server: &Server) -> Result<Vec<SettingOverride>, CliError> {
    Ok(overrides_from_wire(server.operate(Operations::list_settings, v1::ListSettingsRequest {}).await?))
}

pub(crate) fn json_lines(overrides: &[SettingOverride]) -> String {
    let line = |one: &SettingOverride| {
        let until = one.until.map(|time| time.to_string());
        output::json_line(
            &json!({ "setting": one.key.name(), "value": one.value, "on": one.scope.to_string(), "until": until }),
        )
    };
    overrides.iter().map(line).collect()
}
