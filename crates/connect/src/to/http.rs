//! The target `[to.http]`: posts the events as JSON lines, one request at a time and in their order.

mod settings; // keys of the file

use std::ops::Range;
use std::time::Duration;

use http::header::RETRY_AFTER;
use http::{Method, Request, StatusCode};
use meridian_client::{RowJsonWriter, WrittenRow};
use meridian_env::real::HttpsDialer;
use meridian_env::{Class, HttpPool, ProxySettings, TransportError, run};
use meridian_types::{Code, Failure};

pub(crate) use self::settings::HttpTargetSettings;
use super::{Change, ChangeTarget, row_name};
use crate::context::{Outage, PipelineContext};

/// Size at which a request is sent. With its last line, it mostly stays below nginx's default limit of 1 MiB.
const BODY_BYTES: usize = 512 << 10;
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Longest pause that `Retry-After` can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);
/// Characters of an answer that a message quotes.
const QUOTED_CHARS_MAX: usize = 300;

/// A client of one endpoint.
pub(crate) struct HttpTarget {
    settings: HttpTargetSettings,
    context: PipelineContext,
    pool: HttpPool<String>,
    outage: Outage,
}

/// Lines that wait to be sent.
#[derive(Default)]
struct JsonLines<'a> {
    text: Vec<u8>,
    lines: Vec<JsonLine<'a>>,
}

struct JsonLine<'a> {
    bytes: Range<usize>,
    /// The measurement and the row, or `None` for a delete.
    row: Option<(&'a str, WrittenRow<'a>)>,
}

impl<'a> JsonLines<'a> {
    /// Ends the line that was written last.
    fn end_line(&mut self, row: Option<(&'a str, WrittenRow<'a>)>) {
        self.text.push(b'\n');
        let start = self.lines.last().map_or(0, |line| line.bytes.end);
        self.lines.push(JsonLine { bytes: start..self.text.len(), row });
    }
}

impl HttpTarget {
    pub(crate) async fn open(settings: HttpTargetSettings, context: &PipelineContext) -> Result<Self, Failure> {
        let mut https = None;
        if settings.url.scheme_str() == Some("https") {
            let ca_cert = settings.ca_cert.clone();
            let dialer = run(&*context.env.work, Class::Scan, move || HttpsDialer::new(ca_cert.as_deref())).await;
            https = Some(dialer.map_err(|error| Failure::new(Code::Tls, error.to_string()))?);
        }
        let pool = HttpPool::new(context.env.clone(), https, ProxySettings::of_process(), SILENCE_MAX);
        Ok(Self { settings, context: context.clone(), pool, outage: Outage::new(context, "http") })
    }

    /// Sends the lines. A request that is too large for the endpoint is cut in halves.
    async fn send(&mut self, JsonLines { text, lines }: JsonLines<'_>) -> Result<(), Failure> {
        let mut parts = vec![&lines[..]];
        while let Some(part) = parts.pop() {
            let (Some(first), Some(last)) = (part.first(), part.last()) else { continue };
            let body = &text[first.bytes.start..last.bytes.end];
            if self.post(body).await? {
                let rows = part.iter().filter(|line| line.row.is_some()).count();
                self.context.metrics.rows.inc_by(rows as u64);
                self.context.metrics.deletes.inc_by((part.len() - rows) as u64);
            } else if part.len() > 1 {
                let (earlier, later) = part.split_at(part.len() / 2);
                parts.extend([later, earlier]);
            } else {
                let why = format!("the endpoint answers 413 to {} bytes: raise its limit", body.len());
                let Some((measurement, row)) = first.row else {
                    return Err(Failure::new(Code::OverLimit, format!("a delete cannot be sent: {why}")));
                };
                self.context.reject(row_name(measurement, row), why);
            }
        }
        Ok(())
    }

    /// Posts a body until the endpoint takes or refuses it. Returns false if it is too large.
    async fn post(&mut self, body: &[u8]) -> Result<bool, Failure> {
        loop {
            let mut request = Request::new(String::from_utf8_lossy(body).into_owned());
            *request.method_mut() = Method::POST;
            *request.uri_mut() = self.settings.url.clone();
            *request.headers_mut() = self.settings.headers.clone();
            let (head, answer) = match self.pool.send(request).await {
                Ok(response) => response.into_parts(),
                Err(TransportError::Proxy(why)) => return Err(Failure::new(Code::BadRequest, why)),
                Err(error) => {
                    self.outage.pause(error).await;
                    continue;
                }
            };
            // An answer that is read to its end frees the connection for the next request.
            let answer: String = answer.beginning(64 << 10).await.trim().chars().take(QUOTED_CHARS_MAX).collect();
            if head.status.is_success() || head.status == StatusCode::PAYLOAD_TOO_LARGE {
                self.outage.end();
                return Ok(head.status.is_success());
            }
            let why = format!("the endpoint answers {}: {answer:?}", head.status);
            if let Some((code, remedy)) = refusal(head.status) {
                return Err(Failure::new(code, format!("{why}; {remedy}")));
            }
            let seconds = head.headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
            let asked = self.context.env.clock.sleep(Duration::from_secs(seconds.unwrap_or(0)).min(RETRY_AFTER_MAX));
            tokio::join!(self.outage.pause(why), asked);
        }
    }
}

impl ChangeTarget for HttpTarget {
    async fn apply(&mut self, changes: &[Change], _: Option<&str>) -> Result<(), Failure> {
        let mut body = JsonLines::default();
        for change in changes {
            match change {
                Change::Write(rows) => {
                    let mut json = RowJsonWriter::new(rows, self.settings.style);
                    for row in rows.iter() {
                        json.write(row, &mut body.text);
                        body.end_line(Some((rows.measurement(), row)));
                        if body.text.len() >= BODY_BYTES {
                            self.send(std::mem::take(&mut body)).await?;
                        }
                    }
                }
                Change::Delete(deleted) => {
                    deleted.write_json(self.settings.style, &mut body.text);
                    body.end_line(None);
                }
            }
        }
        self.send(body).await
    }
}

/// Returns the code and the remedy of a status that a retry would not change. No rows are dropped for one: it mostly
/// means a wrong setting, and would hit all of them.
fn refusal(status: StatusCode) -> Option<(Code, &'static str)> {
    match status.as_u16() {
        408 | 425 | 429 | 500.. => None,
        300..=399 => Some((Code::BadRequest, "redirects are not followed: set url to the final address")),
        401 => Some((Code::Unauthenticated, "check the token or password of [to.http]")),
        403 => Some((Code::Forbidden, "check the token or password of [to.http]")),
        404 | 405 => Some((Code::NoSuchPath, "check the url of [to.http]")),
        _ => Some((Code::BadRequest, "the same lines are sent again when the pipeline is restarted")),
    }
}
