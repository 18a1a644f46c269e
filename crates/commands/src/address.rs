//! Addresses as `HOST:PORT`: parses them, and asks the process at one whether it is ready.

use meridian_env::Env;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// Parses `HOST:PORT`. Port 0 is for listening only.
pub fn address(address: &str) -> Result<String, String> {
    if let Some((scheme, _)) = address.split_once("://") {
        return Err(format!("use HOST:PORT, without {scheme}://"));
    }
    if address.contains(|c: char| c.is_whitespace() || c == ';') {
        return Err("use HOST:PORT without spaces, and separate multiple addresses with commas".into());
    }
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok());
    if port.is_none() {
        return Err("use HOST:PORT with a port from 0 to 65535, as in 127.0.0.1:8086".into());
    }
    Ok(address.to_owned())
}

/// Parses any number of `HOST:PORT` with commas between them.
pub fn addresses(list: &str) -> Result<Vec<String>, String> {
    list.split(',').map(str::trim).filter(|one| !one.is_empty()).map(address).collect()
}

/// Returns the host of `HOST:PORT`, without the brackets of IPv6.
pub fn host(address: &str) -> &str {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    host.trim_start_matches('[').trim_end_matches(']')
}

/// Asks the process at `http` once whether it is ready. The error is its reason.
pub async fn ready(env: &Env, http: &str) -> Result<(), String> {
    let mut conn = env.net.connect(http).await.map_err(|e| e.to_string())?;
    let ask = format!("GET /ready HTTP/1.1\r\nhost: {http}\r\nconnection: close\r\n\r\n");
    conn.write_all(ask.as_bytes()).await.map_err(|e| e.to_string())?;
    let mut answer = Vec::new();
    conn.read_to_end(&mut answer).await.map_err(|e| e.to_string())?;
    let answer = String::from_utf8_lossy(&answer);
    if answer.starts_with("HTTP/1.1 200") {
        return Ok(());
    }
    Err(answer.split("\r\n\r\n").nth(1).unwrap_or(&answer).trim().to_owned())
}
