//! The global options by which a command connects with TLS, and sends a token. No secret is ever an argument, because
//! other users of the machine can read those.

use std::path::PathBuf;

use meridian_client::{BearerToken, TlsSettings, with_tls};
use meridian_env::{Class, Env, Secret, real};

use crate::GLOBAL;
use crate::failure::CliError;
use crate::server::ServerRole;

const TOKEN_VARIABLE: &str = "MERIDIAN_TOKEN";

/// TLS and token options of the command line. A variable that is empty counts as not set.
#[derive(Clone, Default, Debug, clap::Args)]
pub struct CredentialArgs {
    /// Connect with TLS, and trust the CAs in this file
    #[arg(long, global = true, help_heading = GLOBAL, value_name = "FILE")]
    #[arg(env = "MERIDIAN_CA_CERT", hide_env_values = true)]
    ca_cert: Option<String>,
    /// Connect with TLS, and trust the CAs of the system
    #[arg(long, global = true, help_heading = GLOBAL)]
    tls: bool,
    /// Connect with TLS, present the certificate in this folder, and trust its ca.crt
    #[arg(long, global = true, help_heading = GLOBAL, value_name = "DIR")]
    #[arg(env = "MERIDIAN_CERTS", hide_env_values = true)]
    certs: Option<String>,
    /// File containing the token; by default the token is read from MERIDIAN_TOKEN
    #[arg(long, global = true, help_heading = GLOBAL, value_name = "FILE")]
    #[arg(env = "MERIDIAN_TOKEN_FILE", hide_env_values = true)]
    token_file: Option<String>,
}

impl CredentialArgs {
    /// Returns the environment for connections to a server of this role.
    pub async fn env(&self, env: &Env, server: ServerRole) -> Result<Env, CliError> {
        let settings = TlsSettings {
            ca_cert: path(&self.ca_cert),
            certs: path(&self.certs),
            system_cas: self.tls,
            to_nodes: false,
        };
        if settings == TlsSettings::default() {
            return Ok(env.clone());
        }
        Ok(with_tls(env, TlsSettings { to_nodes: server == ServerRole::Node, ..settings }).await?)
    }

    /// Returns the arguments that give another program the same options.
    pub fn arguments(&self) -> impl Iterator<Item = String> {
        let files = [("ca-cert", &self.ca_cert), ("certs", &self.certs), ("token-file", &self.token_file)];
        let files = files.into_iter().filter_map(|(flag, file)| Some(format!("--{flag}={}", file.as_ref()?)));
        files.chain(self.tls.then(|| "--tls".to_owned()))
    }

    /// Returns the token to send, which may be none.
    pub async fn token(&self, env: &Env) -> Result<BearerToken, CliError> {
        let variable = std::env::var_os(TOKEN_VARIABLE).filter(|value| !value.is_empty());
        let secret = match (path(&self.token_file), variable) {
            (Some(file), _) => read_secret(env, file).await?,
            (None, Some(text)) => Secret::parse(&text.to_string_lossy()).map_err(|error| {
                CliError::usage(format!("variable {TOKEN_VARIABLE}: {error}"), "set it to the secret of a token")
            })?,
            (None, None) => return Ok(BearerToken::default()),
        };
        Ok(BearerToken::new(secret.expose())?)
    }
}

/// Returns the path of an option, unless it is empty.
fn path(option: &Option<String>) -> Option<PathBuf> {
    option.as_ref().filter(|text| !text.is_empty()).map(PathBuf::from)
}

/// Reads the secret of a token from a file.
async fn read_secret(env: &Env, file: PathBuf) -> Result<Secret, CliError> {
    const HELP: &str = "name a file that has only the secret, as `meridian token create` prints it";
    if file.to_string_lossy().starts_with("mrd_") && !file.exists() {
        // The error would quote the secret.
        return Err(CliError::usage("expected a file name, but got a token", HELP));
    }
    let read = move || {
        let text = real::read_text(&file).map_err(|error| format!("token file {error}"))?;
        Secret::parse(&text).map_err(|error| format!("token file {}: {error}", file.display()))
    };
    meridian_env::run(&*env.work, Class::Scan, read).await.map_err(|why| CliError::usage(why, HELP))
}

/// Returns the secret in the file of `--admin-token-file`, if that is given.
pub async fn admin_token(env: &Env, option: &Option<String>) -> Result<Option<Secret>, CliError> {
    let Some(file) = path(option) else { return Ok(None) };
    Ok(Some(adopt_secret(env, file).await?))
}

/// Reads a secret that somebody else has chosen, and warns if it is easy to guess.
pub(crate) async fn adopt_secret(env: &Env, file: PathBuf) -> Result<Secret, CliError> {
    const SAFE_BYTES: usize = 20;
    let secret = read_secret(env, file).await?;
    if secret.expose().len() < SAFE_BYTES {
        crate::terminal::output::say(&format!(
            "warning: the token is shorter than {SAFE_BYTES} characters, and may be guessed"
        ));
    }
    Ok(secret)
}
