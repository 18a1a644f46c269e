//! `meridian auth`: turns the enforcement of tokens on and off, and shows which clients are not ready for it.

use meridian_proto::v1;
use meridian_types::NodeId;
use serde_json::json;

use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::{output, table};
use crate::token;

/// Turn authentication on or off, and see who still lacks a token or TLS
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian auth status")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Require a valid token on every router; needs an admin token
    #[command(after_help = "Example:\n  meridian auth enable --token-file root.token")]
    Enable,
    /// Serve requests without a token again; the tokens are kept
    #[command(after_help = "Example:\n  meridian auth disable --token-file root.token")]
    Disable,
    /// Show whether authentication is on, and this router's recent clients without TLS or a valid token
    #[command(after_help = "Each router lists only its own clients: check each.\n\nExample:\n  meridian auth status \
             --json")]
    Status {
        /// Print one JSON object
        #[arg(long)]
        json: bool,
    },
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    match args.command {
        Command::Enable => enable(server).await,
        Command::Disable => set(false, server).await,
        Command::Status { json } => status(json, server).await,
    }
}

async fn set(enabled: bool, server: &Server) -> Result<(), CliError> {
    let request = v1::SetAuthenticationRequest { enabled, ..Default::default() };
    server.change(server.admin().await?.set_authentication(request), server.deadline()).await?;
    output::say(state(enabled));
    Ok(())
}

fn state(is_enabled: bool) -> &'static str {
    if is_enabled { "authentication is on" } else { "authentication is off" }
}

async fn enable(server: &Server) -> Result<(), CliError> {
    set(true, server).await?;
    // Anyone could create a token until now.
    output::say("these tokens exist; revoke any that you do not know");
    token::list(false, server).await?;
    let status = server.ask(server.admin().await?.cluster_status(v1::ClusterStatusRequest {})).await?.into_inner();
    for state in status.nodes.into_iter().filter(|state| !state.requires_tls) {
        let node = state.node.unwrap_or_default();
        let accepts = if state.reachable { "accepts" } else { "does not answer, and may accept" };
        output::say(&format!(
            "warning: {} {accepts} plaintext at {} and {}, where no token is needed: start it with --certs and without \
             --plaintext cluster",
            NodeId(node.id),
            node.data_address,
            node.raft_address
        ));
    }
    Ok(())
}

async fn status(as_json: bool, server: &Server) -> Result<(), CliError> {
    let request = v1::AuthenticationStatusRequest {};
    let status = server.ask(server.admin().await?.authentication_status(request)).await?.into_inner();
    output::print(if as_json { json_line(&status) } else { plain(&status) })
}

fn json_line(status: &v1::AuthenticationStatusReply) -> String {
    let clients = status.clients.iter().map(|client| {
        json!({
            "address": client.address,
            "without_tls": client.without_tls,
            "without_token": client.without_token,
            "last_ms": client.last_ms,
        })
    });
    let line = json!({
        "enabled": status.enabled,
        "refuses_anonymous": status.refuses_anonymous,
        "clients": clients.collect::<Vec<_>>(),
        "has_more": status.has_more,
    });
    format!("{line}\n")
}

fn plain(status: &v1::AuthenticationStatusReply) -> String {
    let public = match status.refuses_anonymous && !status.enabled {
        true => ", but this router has a public address and rejects anonymous clients",
        false => "",
    };
    let (head, minutes) = (state(status.enabled), status.recent_seconds / 60);
    if status.clients.is_empty() {
        return format!("{head}{public}\nall requests of the last {minutes} minutes had TLS and a valid token\n");
    }
    let headings = [
        table::text("address"),
        table::number("without TLS"),
        table::number("without a valid token"),
        table::number("last"),
    ];
    let rows = status.clients.iter().map(|client| {
        let last = format!("{} s ago", client.last_ms / 1_000);
        vec![client.address.clone(), output::grouped(client.without_tls), output::grouped(client.without_token), last]
    });
    let more = if status.has_more { "the list is full, so others may be missing\n" } else { "" };
    let table = table::render(&headings, rows);
    format!("{head}{public}\nrequests of this router's clients of the last {minutes} minutes:\n\n{table}{more}")
}
