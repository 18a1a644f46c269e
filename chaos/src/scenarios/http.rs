//! Single HTTP requests. Each has its own connection and is written by hand, so that no library repeats it.

use std::time::Duration;

use meridian_env::{Env, deadline};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const ANSWER_MAX: Duration = Duration::from_secs(4);

/// A complete response.
#[derive(Debug)]
pub(super) struct HttpResponse {
    pub(super) status: u16,
    head: String,
    pub(super) body: String,
}

/// Sends a POST request. Each of `headers` is a line without its end. Returns `None` without a complete response.
pub(super) async fn post(env: &Env, address: &str, path: &str, headers: &[&str], body: &[u8]) -> Option<HttpResponse> {
    request(env, address, &format!("POST {path}"), headers, body).await
}

/// Like [`post`], for any method. `target` has the method and the path.
pub(super) async fn request(
    env: &Env,
    address: &str,
    target: &str,
    headers: &[&str],
    body: &[u8],
) -> Option<HttpResponse> {
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    let head = format!(
        "{target} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}Content-Length: {}\r\n\r\n",
        body.len()
    );
    let mut response = String::new();
    let exchange = async {
        let mut connection = env.net.connect(address).await?;
        connection.write_all(&[head.as_bytes(), body].concat()).await?;
        connection.read_to_string(&mut response).await
    };
    // A failure leaves the response incomplete.
    drop(deadline(&*env.clock, env.clock.now() + ANSWER_MAX, exchange).await);
    HttpResponse::parse(&response)
}

impl HttpResponse {
    /// Returns the value of a header, whose name is given in lower case.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    fn parse(text: &str) -> Option<Self> {
        let (head, body) = text.split_once("\r\n\r\n")?;
        let response = Self { status: head.split(' ').nth(1)?.parse().ok()?, head: head.into(), body: String::new() };
        let body = match response.header("transfer-encoding") {
            Some(_) => join_chunks(body)?,
            None => body.get(..response.header("content-length").unwrap_or("0").parse().ok()?)?.to_owned(),
        };
        Some(Self { body, ..response })
    }
}

fn join_chunks(mut body: &str) -> Option<String> {
    let mut text = String::new();
    loop {
        let (size, rest) = body.split_once("\r\n")?;
        let (chunk, rest) = rest.split_at_checked(usize::from_str_radix(size, 16).ok()?)?;
        if chunk.is_empty() {
            return Some(text);
        }
        text += chunk;
        body = rest.strip_prefix("\r\n")?;
    }
}
