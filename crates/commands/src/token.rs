//! `meridian token`: creates, alters, lists and revokes tokens. The secret is drawn here, and only its hash is sent.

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
use crate::server::{Operations, Server};
use crate::terminal::{output, table};

/// Create, alter, list and revoke the tokens of clients
#[derive(Debug, clap::Args)]
#[command(after_help = "Tokens are enforced after `meridian auth enable`.\n\nExample:\n  meridian token list")]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    Create(Create),
    Alter(Alter),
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
  meridian token create nightly --backup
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
    /// Allow creating backups, which have all rows, but no restore
    #[arg(long, group = "roles")]
    backup: bool,
    /// Allow seeing the status of the cluster, its moves and its settings, but no rows
    #[arg(long, group = "roles")]
    monitor: bool,
    /// Allow everything
    #[arg(long, group = "roles", conflicts_with_all = ["read", "write", "delete", "backup", "monitor"])]
    admin: bool,
    /// Time until the token expires [default: never]
    #[arg(long, value_name = "SPAN", value_parser = crate::positive_duration)]
    expires: Option<Duration>,
    /// Adopt the secret in this file, such as one that clients of InfluxDB have, and print nothing
    #[arg(long, value_name = "FILE")]
    from_file: Option<PathBuf>,
}

/// Change the roles or the expiry of a token; its secret stays
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("changes").required(true).multiple(true), after_help = "\
Each flag replaces its role, and the others stay. An empty list removes a role.

Examples:
  meridian token alter grafana --read metrics,logs
  meridian token alter agent --delete '' --expires 30d
  meridian token alter nightly --admin=false --backup")]
struct Alter {
    /// Name of the token
    name: String,
    /// All databases that it may query
    #[arg(long, group = "changes", value_name = "DB,…", value_delimiter = ',')]
    read: Option<Vec<String>>,
    /// All databases that it may write to
    #[arg(long, group = "changes", value_name = "DB,…", value_delimiter = ',')]
    write: Option<Vec<String>>,
    /// All databases that it may delete from
    #[arg(long, group = "changes", value_name = "DB,…", value_delimiter = ',')]
    delete: Option<Vec<String>>,
    /// Grant or revoke the right to create backups
    #[arg(long, group = "changes", value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true")]
    backup: Option<bool>,
    /// Grant or revoke the right to see the cluster status
    #[arg(long, group = "changes", value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true")]
    monitor: Option<bool>,
    /// Grant or revoke the admin role, which replaces all others
    #[arg(long, group = "changes", value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true")]
    admin: Option<bool>,
    /// Time from now until the token expires, or `never`
    #[arg(long, group = "changes", value_name = "SPAN", value_parser = lifetime)]
    expires: Option<Duration>,
}

/// List the tokens, without their secrets
#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  meridian token list --json")]
struct List {
    /// One JSON object per line
    #[arg(long)]
    json: bool,
}

/// Revoke a token; every router rejects it within 10 seconds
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
        Command::Alter(args) => alter(args, server).await,
        Command::List(args) => list(args.json, server).await,
        Command::Revoke(args) => revoke(args.name, server).await,
    }
}

async fn create(args: Create, server: &Server) -> Result<(), CliError> {
    let Create { name, read, write, delete, backup, monitor, admin, expires, from_file } = args;
    if backup || monitor {
        // An older router would create the token without these roles.
        server.operate(Operations::list_settings, v1::ListSettingsRequest {}).await?;
    }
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
        roles: Some(v1::Roles { admin, read, write, delete, backup, monitor }),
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

async fn alter(args: Alter, server: &Server) -> Result<(), CliError> {
    let Alter { name, read, write, delete, backup, monitor, admin, expires } = args;
    let [read, write, delete] = [read, write, delete].map(|names| {
        let names = names?.iter().map(|name| name.trim().to_owned()).filter(|name| !name.is_empty()).collect();
        Some(v1::RoleDatabases { names })
    });
    let databases = [&read, &write, &delete].into_iter().flatten().flat_map(|list| list.names.clone()).collect();
    let lifetime = expires.map(Duration::nanos);
    let request = v1::AlterTokenRequest { name: name.clone(), admin, read, write, delete, backup, monitor, lifetime };
    let is_about_roles =
        |failure: &Failure| failure.code == Code::BadRequest && !failure.message.contains("last valid");
    server.operate(Operations::alter_token, request).await.map_err(|error| match error {
        CliError::Failed { failure, .. } if is_about_roles(&failure) => CliError::with_help(
            failure,
            "a token needs a role, and an admin token takes others only with --admin=false: see `meridian token list`",
        ),
        other => other,
    })?;
    // The token may have been the caller's own.
    let altered = all_tokens(server).await.and_then(|tokens| tokens.into_iter().find(|token| token.name == name));
    output::say(&format!(
        "token {name:?} is changed{}",
        altered.map(|token| format!(": {}", token.roles)).unwrap_or_default()
    ));
    warn_of_unknown_databases(&databases, server).await;
    Ok(())
}

/// Parses a lifetime, of which 0 has no end.
fn lifetime(text: &str) -> Result<Duration, String> {
    if text == "never" { Ok(Duration::default()) } else { crate::positive_duration(text) }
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
                format!("warning: {name:?} is a retention policy, and roles apply to whole databases: name {owner:?}")
            }
            _ => {
                format!("warning: there is no database {name:?}: the role applies to any future database of this name")
            }
        });
    }
}

/// Returns a warning that names the tokens with a role on a database of this name, if there are any. Roles go by
/// name, so they outlive a drop. `effect` says what that means.
pub(crate) async fn warning_of_roles(database: &str, effect: &str, server: &Server) -> Option<String> {
    let tokens = holders_of_roles(database, server).await?;
    Some(format!("warning: the roles of {tokens} {effect}: see `meridian token list` and `meridian token revoke`"))
}

/// Names the tokens that have a role on a database of this name, as in `tokens "a" and "b"`.
pub(crate) async fn holders_of_roles(database: &str, server: &Server) -> Option<String> {
    let has_role = |token: &Token| Access::ALL.iter().any(|access| token.roles.databases(*access).contains(database));
    let names =
        Vec::from_iter(all_tokens(server).await?.into_iter().filter(has_role).map(|token| format!("{:?}", token.name)));
    let subject = if names.len() == 1 { "token" } else { "tokens" };
    (!names.is_empty()).then(|| format!("{subject} {}", health::list(names, "and")))
}

/// Returns `None` if they cannot be listed. Clusters before 0.3 have none, and no command may fail for a remark.
async fn all_tokens(server: &Server) -> Option<Vec<Token>> {
    let listed = server.ask(server.admin().await.ok()?.list_tokens(v1::ListTokensRequest {})).await.ok()?;
    Some(listed.into_inner().tokens.into_iter().filter_map(|token| Token::try_from(token).ok()).collect())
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
        "backup": token.roles.cluster.backup,
        "monitor": token.roles.cluster.monitor,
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
