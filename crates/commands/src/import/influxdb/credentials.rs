//! Reads the credentials for InfluxDB from a file, or from the variables of its own command line. No error shows them.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::HeaderValue;
use meridian_env::{Class, Env, real};

use crate::failure::CliError;

const FILE_HELP: &str = "name a file whose only line is a token, or USER:PASSWORD";
const VARIABLES_HELP: &str = "set either INFLUX_TOKEN, or INFLUX_USERNAME and INFLUX_PASSWORD";

/// Returns the header `Authorization`, if there are credentials. A file wins over the variables.
pub(super) async fn authorization(env: &Env, file: Option<&Path>) -> Result<Option<HeaderValue>, CliError> {
    let text = match file {
        Some(file) => from_file(env, file).await?,
        None => match ["INFLUX_TOKEN", "INFLUX_USERNAME", "INFLUX_PASSWORD"].map(variable) {
            [None, None, None] => return Ok(None),
            [Some(token), None, None] => format!("Token {}", token.trim()),
            [None, Some(user), password] => basic(&format!("{user}:{}", password.unwrap_or_default())),
            [Some(_), ..] => return Err(CliError::usage("both a token and a login are set", VARIABLES_HELP)),
            [None, None, Some(_)] => return Err(CliError::usage("INFLUX_USERNAME is not set", VARIABLES_HELP)),
        },
    };
    let mut header = HeaderValue::from_bytes(text.as_bytes())
        .map_err(|_| CliError::usage("the token for InfluxDB has a control character", "remove it"))?;
    header.set_sensitive(true);
    Ok(Some(header))
}

async fn from_file(env: &Env, file: &Path) -> Result<String, CliError> {
    let file = file.to_owned();
    // The error leaves out the name, which may be the secret itself by mistake.
    let text = meridian_env::run(&*env.work, Class::Scan, move || real::read_text(&file)).await.map_err(|error| {
        CliError::usage(format!("the file of --influxdb-credentials cannot be read: {}", error.kind()), FILE_HELP)
    })?;
    match *text.lines().filter(|line| !line.trim().is_empty()).collect::<Vec<_>>() {
        [login] if login.contains(':') => Ok(basic(login)),
        [token] => Ok(format!("Token {}", token.trim())),
        _ => Err(CliError::usage("the file of --influxdb-credentials does not have exactly one line", FILE_HELP)),
    }
}

fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).filter(|value| !value.is_empty()).map(|value| value.to_string_lossy().into_owned())
}

fn basic(login: &str) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(login))
}
