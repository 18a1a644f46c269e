//! Reads the files that a client of a server outside the cluster needs. No error shows a secret.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::HeaderValue;

use crate::real::HttpsDialer;
use crate::{Class, Env, TlsError, run};

const FILE_BYTES_MAX: u64 = 64 << 10;

/// Returns the header `Authorization` for a file whose only line is `USER:PASSWORD`, or a bearer token.
pub async fn read_authorization(env: &Env, file: &Path) -> io::Result<HeaderValue> {
    let (disk, file) = (Arc::clone(&env.disk), file.to_owned());
    let bytes = run(&*env.work, Class::Scan, move || disk.read(&file, FILE_BYTES_MAX)).await;
    // The error leaves out the name, which may be the secret itself by mistake.
    let bytes = bytes.map_err(|error| io::Error::from(error.kind()))?;
    let text = String::from_utf8_lossy(&bytes);
    let header =
        match Vec::from_iter(text.trim_start_matches('\u{feff}').lines().filter(|line| !line.trim().is_empty()))[..] {
            [login] if login.contains(':') => format!("Basic {}", BASE64_STANDARD.encode(login)),
            [token] => format!("Bearer {}", token.trim()),
            _ => return Err(io::Error::other("it does not have exactly one line")),
        };
    let mut header = HeaderValue::from_bytes(header.as_bytes())
        .map_err(|_| io::Error::other("its token has a control character"))?;
    header.set_sensitive(true);
    Ok(header)
}

/// Loads the CAs of a file, or without one those of the operating system.
pub async fn load_https(env: &Env, ca_file: Option<PathBuf>) -> Result<HttpsDialer, TlsError> {
    run(&*env.work, Class::Scan, move || HttpsDialer::new(ca_file.as_deref())).await
}
