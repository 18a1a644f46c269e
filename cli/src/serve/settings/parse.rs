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
        Ok(_) => Err("it must be above zero".into()),
        Err(error) => Err(error.to_string()),
    }
}

/// Parses a number of bytes above zero, alone or with a unit. Units are powers of 1,024.
pub(crate) fn bytes(text: &str) -> Result<u64, String> {
    let digits = text.len() - text.trim_start_matches(|c: char| c.is_ascii_digit()).len();
    let (number, unit) = text.split_at(digits);
    let shift = match unit.trim() {
        "" | "B" => 0,
        "KiB" => 10,
        "MiB" => 20,
        "GiB" => 30,
        "TiB" => 40,
        _ => return Err("use a whole number of bytes, or one with KiB, MiB, GiB or TiB, such as 64MiB".into()),
    };
    let number: u64 = number.parse().map_err(|_| "use a whole number, such as 64MiB".to_owned())?;
    let bytes = number.checked_mul(1 << shift).ok_or("it is beyond any machine")?;
    if bytes == 0 { Err("it must be above zero".into()) } else { Ok(bytes) }
}

/// Refuses to listen at an address that other machines can reach, unless `anywhere` is true.
pub(crate) fn listens(address: &str, anywhere: bool) -> Result<(), String> {
    let host = host(address);
    let is_local = host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
    if is_local || anywhere {
        return Ok(());
    }
    Err(format!(
        "{address} can be reached from other machines, and takes plaintext: listen on 127.0.0.1, require TLS by \
         --certs without --plaintext, or say --insecure-listen"
    ))
}
