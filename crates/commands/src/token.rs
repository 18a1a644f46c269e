//! `meridian token`: creates, lists and revokes tokens. The secret is drawn here, and only its hash is sent.

use std::collections::BTreeSet;
use std::path::PathBuf;

use meridian_client::health;
use meridian_env::real;
use meridian_proto::v1;
use meridian_types::{ALL_DATABASES, Access, Code, Duration, Failure, Timestamp, Token};
use serde_json::json;

use crate::credentials::adopt_secret;
use crate::db;
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::{output, table};

/// Create, list and revoke the tokens of clients
#[derive(Debug, clap::Args)]
#[command(after_help = "Tokens are enforced after `meridian auth enable`.\n\nExample:\n  meridian token list")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Create(Create),
    List(List),
    Revoke(Revoke),
}

/// Create a token, and print its secret, which is never shown again
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("roles").required(true).multiple(true), after_help = "\
A role on a database covers its retention policies. '*' is every database.

Examples:
  meridian token create root --admin > root.token
  meridian token create agent --write metrics --expires 90d
  meridian token create grafana --read metrics,logs --from-file old.token")]
struct Create {
    /// Name in listings and in the audit log
    name: String,
    /// Allow queries of these databases
    #[arg(long, group = "roles", value_name = "DB,…", value_delimiter = ',')]
    read: Vec<String>,
    /// Allow writes to these databases, and their creation with default settings
    #[arg(long, group = "roles", value_name = "DB,…", value_delimiter = ',')]
    write: Vec<String>,
    /// Allow deletes of rows and measurements in these databases
    #[arg(long, group = "roles", value_name = "DB,…", value_delimiter = ',')]
    delete: Vec<String>,
    /// Allow everything
    #[arg(long, group = "roles", conflicts_with_all = ["read", "write", "delete"])]
    admin: bool,
    /// Time after which the token is refused [default: never]
    #[arg(long, value_name = "SPAN", value_parser = crate::positive_duration)]
    expires: Option<Duration>,
    /// Adopt the secret in this file, such as one that clients of InfluxDB have, and print nothing
    #[arg(long, value_name = "FILE")]
    from_file: Option<PathBuf>,
}

/// List the tokens, without their secrets
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian token list --json")]
struct List {
    /// One JSON object a line
    #[arg(long)]
    json: bool,
}

/// Revoke a token; every router refuses it within 10 seconds
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian token revoke agent")]
struct Revoke {
    /// Name of the token
    name: String,
}

/// Runs the command.
pub(crate) async fn run(args: Args, server: &Server) -> Result<(), CliError> {
    match args.command {
        Command::Create(args) => create(args, server).await,
        Command::List(args) => list(args.json, server).await,
        Command::Revoke(args) => revoke(args.name, server).await,
    }
}

async fn create(args: Create, server: &Server) -> Result<(), CliError> {
    let Create { name, read, write, delete, admin, expires, from_file } = args;
    let is_new = from_file.is_none();
    let secret = match from_file {
        Some(file) => adopt_secret(&server.env, file).await?,
        None => real::new_secret().map_err(CliError::Start)?,
    };
    let [read, write, delete]: [Vec<String>; 3] =
        [read, write, delete].map(|names| names.iter().map(|name| name.trim().into()).collect());
    let databases: BTreeSet<String> = [&read, &write, &delete].into_iter().flatten().cloned().collect();
    let request = v1::CreateTokenRequest {
        name: name.clone(),
        hash: secret.hash().0.to_vec().into(),
        roles: Some(v1::Roles { admin, read, write, delete }),
        lifetime: expires.map_or(0, Duration::nanos),
    };
    let created = server.change(server.admin().await?.create_token(request), server.deadline()).await;
    created.map_err(|failure| match failure.code {
        Code::Unknown => {
            CliError::with_help(failure, "if `meridian token list` has it, revoke it; then create it again")
        }
        _ => failure.into(),
    })?;
    if is_new {
        output::print(format!("{}\n", secret.expose()))?;
    }
    output::say(&format!("token {name:?} is created"));
    warn_of_unknown_databases(&databases, server).await;
    Ok(())
}

/// A role may precede its database, so an unknown name is not an error. Neither is a failure to look: the token exists.
async fn warn_of_unknown_databases(names: &BTreeSet<String>, server: &Server) {
    if names.iter().all(|name| name == ALL_DATABASES) {
        return;
    }
    let Ok((_, policies)) = db::policies(server).await else {
        return output::say("warning: the names of its databases could not be checked: see `meridian db list`");
    };
    for name in names.iter().filter(|name| *name != ALL_DATABASES && !policies.0.contains_key(*name)) {
        output::say(&match policies.owner_of(name) {
            owner if owner != name => {
                format!("warning: {name:?} is a retention policy, and roles hold for whole databases: name {owner:?}")
            }
            _ => format!("warning: there is no database {name:?}: the role holds for any that gets this name"),
        });
    }
}

/// Returns a warning that names the tokens with a role on a database of this name, if there are any. Roles go by
/// name, so they outlive a drop. `effect` says what that means.
pub(crate) async fn warning_of_roles(database: &str, effect: &str, server: &Server) -> Option<String> {
    let listed =
        async { Ok::<_, CliError>(server.ask(server.admin().await?.list_tokens(v1::ListTokensRequest {})).await?) };
    // Clusters before 0.3 have no tokens, and no drop may fail for the sake of a warning.
    let tokens = listed.await.ok()?.into_inner().tokens.into_iter().filter_map(|token| Token::try_from(token).ok());
    let has_role = |token: &Token| Access::ALL.iter().any(|access| token.roles.databases(*access).contains(database));
    let names: Vec<String> = tokens.filter(has_role).map(|token| format!("{:?}", token.name)).collect();
    let subject = if names.len() == 1 { "token" } else { "tokens" };
    (!names.is_empty()).then(|| {
        let names = health::list(names, "and");
        format!(
            "warning: the roles of {subject} {names} {effect}: see `meridian token list` and `meridian token revoke`"
        )
    })
}

/// Prints all tokens.
pub(crate) async fn list(as_json: bool, server: &Server) -> Result<(), CliError> {
    let tokens = server.ask(server.admin().await?.list_tokens(v1::ListTokensRequest {})).await?.into_inner().tokens;
    let tokens: Result<Vec<Token>, _> = tokens.into_iter().map(Token::try_from).collect();
    let tokens = tokens.map_err(Failure::from)?;
    let now = server.env.clock.wall();
    if as_json {
        return output::print(tokens.iter().map(|token| json_line(token, now)).collect::<String>());
    }
    let headings = ["name", "roles", "created", "expires"].map(table::text);
    output::print(table::render(&headings, tokens.iter().map(|token| row(token, now))))
}

fn row(token: &Token, now: Timestamp) -> Vec<String> {
    let expires = match token.expires.map(output::whole_seconds) {
        None => "never".to_owned(),
        Some(time) if token.is_valid_at(now) => time.to_string(),
        Some(time) => format!("{time} (expired)"),
    };
    vec![token.name.clone(), token.roles.to_string(), output::whole_seconds(token.created).to_string(), expires]
}

fn json_line(token: &Token, now: Timestamp) -> String {
    let line = json!({
        "name": token.name,
        "admin": token.roles.is_admin,
        "read": token.roles.read,
        "write": token.roles.write,
        "delete": token.roles.delete,
        "created": token.created.to_string(),
        "expires": token.expires.map(|time| time.to_string()),
        "expired": !token.is_valid_at(now),
    });
    format!("{line}\n")
}

async fn revoke(name: String, server: &Server) -> Result<(), CliError> {
    if name.starts_with("mrd_") && name.len() > 64 {
        // The error would quote the secret.
        return Err(CliError::usage("a token is revoked by its name, not by its secret", "see `meridian token list`"));
    }
    let request = v1::RevokeTokenRequest { name: name.clone() };
    let revoked = server.change(server.admin().await?.revoke_token(request), server.deadline()).await;
    revoked.map_err(|failure| match failure.code {
        Code::BadRequest => CliError::with_help(failure, "meridian token create NAME --admin"),
        Code::Unknown => CliError::with_help(failure, "see `meridian token list`"),
        _ => failure.into(),
    })?;
    output::say(&format!("token {name:?} is revoked"));
    Ok(())
}
