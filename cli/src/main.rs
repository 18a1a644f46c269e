//! The binary `meridian`: reads the command line, builds the real `Env`, and hands both to a subcommand. Those that
//! need the code of nodes or routers are here. All others are in `crates/commands`, which compiles beside that code.
//!
//! Data goes to stdout, talk to stderr, and the exit code tells the kind of a failure. Nothing is decided here that a
//! library could decide.

mod allocator;
mod completion;
mod import_worker;
mod inspect;
mod log;
mod serve;
#[cfg(feature = "sql")]
mod sql_worker;

#[cfg(test)]
mod manual; // tests that docs/reference/cli.md is current
#[cfg(test)]
mod surface; // tests that everything stays that releases offer

use std::process::ExitCode;

use clap::parser::ValueSource;
use clap::{ArgMatches, CommandFactory as _, FromArgMatches as _, Parser};
use meridian_client::BearerToken;
use meridian_commands::credentials::CredentialArgs;
use meridian_commands::failure::CliError;
use meridian_commands::server::{Server, ServerRole, about_join};
use meridian_commands::terminal::output;
use meridian_commands::{ClientCommand, GLOBAL, positive_duration, until_interrupt};
use meridian_env::{Env, real};
use meridian_types::Duration;

use crate::log::{LogArgs, RunningLog};
use crate::serve::settings::{self, Values};
use crate::serve::{dev, node, router, sizing};

/// Meridian, a time-series database cluster.
#[derive(Debug, Parser)]
#[command(name = "meridian", version, after_help = AFTER_HELP)]
struct Cli {
    /// gRPC address of a router, or a comma-separated list for failover [default: 127.0.0.1:7171]
    #[arg(
        long,
        global = true,
        help_heading = GLOBAL,
        env = "MERIDIAN_SERVER",
        hide_env_values = true,
        value_name = "HOST:PORT"
    )]
    server: Option<String>,
    /// Timeout for each request, including retries
    #[arg(
        long,
        global = true,
        help_heading = GLOBAL,
        value_name = "SPAN",
        default_value = "30s",
        value_parser = positive_duration
    )]
    timeout: Duration,
    #[command(flatten)]
    credentials: CredentialArgs,
    #[command(flatten)]
    log: LogArgs,
    #[command(subcommand)]
    command: Command,
}

const AFTER_HELP: &str = "\
Examples:
  meridian shell
  meridian db create metrics
  echo 'cpu,host=a usage=0.5' | meridian write --db metrics
  meridian query cpu --db metrics --start -1h --every 1m --agg mean --group-by host

Exit codes: 0 done, 1 internal error, 2 usage error, 3 rejected, 4 not found or already exists,
5 permission denied, 6 try again, 7 overloaded, 8 outcome unknown, 9 partly rejected,
130 interrupted.";

#[derive(Debug, clap::Subcommand)]
enum Command {
    Dev(Box<dev::Args>),
    Node(settings::Args<node::Node>),
    Router(settings::Args<router::Router>),
    #[command(flatten)]
    Client(ClientCommand),
    Inspect(inspect::Args),
    Completion(completion::Args),
}

impl Command {
    /// Returns the kind of process that `--server` must name.
    fn server_role(&self) -> ServerRole {
        match self {
            Self::Client(command) => command.server_role(),
            _ => ServerRole::Router,
        }
    }

    /// Reads the settings of a node or a router. Other commands have none.
    fn settings(&self) -> Result<Values, CliError> {
        match self {
            Self::Node(args) => serve::read_settings(args),
            Self::Router(args) => serve::read_settings(args),
            _ => Ok(Values::default()),
        }
    }

    /// Returns the log filter to use if neither `--log` nor `RUST_LOG` names one.
    fn log_default(&self) -> &'static str {
        match self {
            // openraft logs an absent peer at every heartbeat. Our own log lines cover what matters of it.
            Self::Node(_) | Self::Router(_) => "info,openraft=off",
            // The whole cluster shares one terminal. Elections and stopped peers are routine there, and our own log
            // lines cover an error that halts a node.
            Self::Dev(_) => "warn,openraft=off",
            _ => "warn",
        }
    }
}

fn main() -> ExitCode {
    real::use_small_pages();
    #[cfg(feature = "sql")]
    if sql_worker::is_asked_for() {
        return sql_worker::run();
    }
    meridian_env::abort_on_panic();
    if import_worker::is_asked_for() {
        return import_worker::run();
    }
    let matches = Cli::command().get_matches();
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
    match check_client_flags(&matches).and_then(|()| start(cli)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            output::say(&error.render());
            ExitCode::from(error.exit_code())
        }
    }
}

/// Refuses the global flags of clients on a server, where they could be mistaken for its settings.
fn check_client_flags(matches: &ArgMatches) -> Result<(), CliError> {
    if matches.subcommand_name() == Some("connect") && matches.value_source("timeout") == Some(ValueSource::CommandLine)
    {
        return Err(CliError::usage("`meridian connect` has no --timeout: it retries without limit", "leave it out"));
    }
    let Some(command @ ("node" | "router" | "dev")) = matches.subcommand_name() else { return Ok(()) };
    // Nodes and routers have --certs as a setting.
    let mut flags =
        ["server", "timeout", "ca_cert", "tls", "token_file"].into_iter().chain((command == "dev").then_some("certs"));
    match flags.find(|flag| matches.value_source(flag) == Some(ValueSource::CommandLine)).map(|id| id.replace('_', "-"))
    {
        Some(flag) => Err(CliError::usage(
            format!("--{flag} is only for client commands: `meridian {command}` does not use it"),
            format!("leave it out; `meridian {command} --help` lists the settings"),
        )),
        None => Ok(()),
    }
}

fn start(mut cli: Cli) -> Result<(), CliError> {
    if matches!(
        cli.command,
        Command::Node(_) | Command::Router(_) | Command::Dev(_) | Command::Client(ClientCommand::Connect(_))
    ) {
        let was_ignored = real::ignore_hangup();
        if let Command::Dev(args) = &mut cli.command {
            args.ends_with_terminal = !was_ignored && real::is_in_foreground();
        }
    }
    if let Command::Client(ClientCommand::Connect(args)) = &cli.command {
        let server = cli.server.iter().map(|server| format!("--server={server}"));
        return Err(args.exec(server.chain(cli.credentials.arguments()).chain(cli.log.arguments())));
    }
    let cli = Cli { log: cli.log.or(cli.command.log_default()), ..cli };
    let log = cli.log.start()?;
    let mut values = cli.command.settings()?;
    let threads = match &cli.command {
        // A wrong number is reported together with the mistakes in the other settings.
        Command::Node(_) | Command::Router(_) => values.take("threads", sizing::threads),
        Command::Dev(args) => args.machine.threads,
        _ => real::available_cores(),
    };
    let runtime = sizing::runtime(threads).map_err(CliError::Start)?;
    // Made within the runtime, so that the tasks of worker threads go there too.
    let env = runtime.block_on(async { real::env_with_threads(threads) }).map_err(CliError::Start)?;
    #[cfg(feature = "sql")]
    let env = Env { sql_workers: Some(real::workers(sql_worker::ARGUMENT)), ..env };
    let env = Env { import_workers: Some(real::printing_workers(import_worker::ARGUMENT)), ..env };
    env.spawn(allocator::trim(env.clone()));
    let outcome = runtime.block_on(run(cli, env, values, log));
    // A thread may still wait for stdin; the end of the process ends it.
    runtime.shutdown_background();
    outcome
}

async fn run(cli: Cli, env: Env, values: Values, log: RunningLog) -> Result<(), CliError> {
    let role = cli.command.server_role();
    let address = cli.server.unwrap_or_else(|| role.default_address().to_owned());
    if role == ServerRole::Node && address.contains(',') {
        let message = format!("--server {address:?} is a list, but this command is sent to one node");
        return Err(CliError::usage(message, "name the gRPC port of one storage node (7172 by default)"));
    }
    let server = match matches!(&cli.command, Command::Client(command) if command.calls_a_server()) {
        true => Server::new(
            cli.credentials.env(&env, role).await?,
            address,
            cli.credentials.token(&env).await?,
            cli.timeout,
        ),
        false => Server::new(env.clone(), address, BearerToken::default(), cli.timeout),
    };
    let outcome = match cli.command {
        Command::Dev(args) => dev::run(env, *args, &cli.log, log).await,
        Command::Node(_) => node::run(env, values, log).await.map_err(about_join),
        Command::Router(_) => router::run(env, values, log).await,
        Command::Client(command) => command.run(env, &server).await,
        Command::Inspect(args) => until_interrupt(inspect::run(env, args)).await,
        Command::Completion(args) => completion::run(&args),
    };
    match outcome {
        Err(error) => Err(server.diagnose(error, role).await),
        done => done,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `line`, one argument per word. Returns the first part of clap's message if it refuses.
    fn parsed(line: &str) -> Result<Cli, String> {
        let words = std::iter::once("meridian").chain(line.split_whitespace());
        Cli::try_parse_from(words).map_err(|e| {
            assert_eq!(e.exit_code(), 2, "a refusal is a usage error: {line}");
            e.to_string().split("\n\n").next().unwrap_or_default().trim_end().to_owned()
        })
    }

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn good_lines_are_understood() {
        for line in [
            "db create metrics --retention 30d --shard-by host,region --future 1d --if-absent",
            "db alter metrics --retention 90d --future 1h",
            "db list --json",
            "db alter metrics --max-series 1000000 --max-points-per-second 500000 --max-queries 0",
            "cert create node db-1 10.0.0.1 *.db.example --ca ca --out certs",
            "token create agent --write metrics --read a,b --expires 90d",
            "auth enable --token-file root.token --ca-cert ca/ca.crt",
            "schema --db metrics",
            "schema cpu --db metrics --json",
            "db drop metrics --yes",
            "cluster status --json --server 10.0.0.1:7171",
            "write --db metrics",
            "write --db metrics --precision ms -",
            "write --db metrics points.txt --timeout 5s",
            "import points.lp.gz --db metrics",
            "import - --db metrics --precision s --batch-lines 1000 --parallel 1 --json",
            "shard list --json",
            "shard transfer-leader s3 --to n2",
            "shard transfer-leader 3 --to 2 --json",
            "inspect ./meridian-data/n1 --force --json",
            "smoke --json --server r1:7171",
            "query cpu --db m --max-staleness 5s --server r1:7171,r2:7171",
            "smoke --quick 127.0.0.1:8086 --timeout 2s",
            "completion elvish",
            "connect sensors.toml upload.toml --state state --http 127.0.0.1:9273",
            "connect --dry-run 5 sensors.toml",
            "query cpu --db m --fields a,b --where host=a --where region!~eu.* --start -1h --end now --desc --limit 5",
            "query cpu --db m --where usage>90 --where usage<=99.5 --where up==true --where state<>idle --where host=a",
            "delete cpu --db m --where host=a --where region!=eu --start -1h --end now --yes",
            "query cpu --db m --every 1m --offset 10s --agg mean,max --group-by host,region --format csv",
        ] {
            assert!(parsed(line).is_ok(), "{line}: {:?}", parsed(line));
        }
    }

    #[test]
    fn bad_lines_are_refused_with_a_reason() {
        let expected = include_str!("../testdata/usage.txt");
        let lines = expected.lines().filter_map(|line| line.strip_prefix("$ meridian "));
        let found = lines.map(|line| match parsed(line) {
            Ok(_) => format!("$ meridian {line}\nis understood\n"),
            Err(refusal) => format!("$ meridian {line}\n{refusal}\n"),
        });
        assert_eq!(found.collect::<String>(), expected);
    }
}
