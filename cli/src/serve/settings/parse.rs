//! Parses the texts of settings. Errors say how to write them.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use meridian_commands::address::host;
use meridian_types::{DATABASE_NAMES, database_name_is_valid, parse_duration};

/// Accepts any text that is not empty.
pub(crate) fn text(text: &str) -> Result<String, String> {
    if text.is_empty() { Err("it must not be empty".into()) } else { Ok(text.to_owned()) }
}

/// Parses the name of a database.
pub(crate) fn database(name: &str) -> Result<String, String> {
    if database_name_is_valid(name) { Ok(name.to_owned()) } else { Err(format!("use {DATABASE_NAMES}")) }
}

/// Parses the path of a file or a directory.
pub(crate) fn path(path: &str) -> Result<PathBuf, String> {
    text(path).map(PathBuf::from)
}

/// Parses a path, or nothing.
pub(crate) fn optional_path(text: &str) -> Result<Option<PathBuf>, String> {
    Ok(path(text).ok())
}

/// Parses `true` or `false`.
pub(crate) fn switch(text: &str) -> Result<bool, String> {
    text.parse().map_err(|_| "use true or false".to_owned())
}

/// Parses a duration above zero.
pub(crate) fn span(text: &str) -> Result<Duration, String> {
    match parse_duration(text) {
        Ok(span) if span.nanos() > 0 => Ok(Duration::from_nanos(span.nanos().unsigned_abs())),
        Ok(_) => Err("it must be greater than zero".into()),
        Err(error) => Err(error.to_string()),
    }
}

/// Refuses to listen at an address that other machines can reach, unless `anywhere` is true.
pub(crate) fn listens(address: &str, anywhere: bool) -> Result<(), String> {
    let host = host(address);
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if is_local || anywhere {
        return Ok(());
    }
    Err(format!(
        "{address} can be reached from other machines, and accepts plaintext: listen on 127.0.0.1, require TLS with \
         --certs without --plaintext, or pass --insecure-listen"
    ))
}
