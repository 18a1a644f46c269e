//! The target `[to.http]`: posts the events as lines, one request at a time and in their order.

mod settings; // keys of the file

mod answer; // the meaning of a response, pure

use std::ops::Range;
use std::time::Duration;

use http::header::RETRY_AFTER;
use http::{Method, Request};
use meridian_client::{WrittenRow, WrittenRows};
use meridian_env::real::HttpsDialer;
use meridian_env::{Class, HttpPool, ProxySettings, TransportError, run};
use meridian_types::{Code, Failure};

use self::answer::Answer;
pub(crate) use self::settings::HttpTargetSettings;
use super::{Change, ChangeTarget, RefusedRow, row_name};
use crate::context::{Outage, PipelineContext};

/// Size at which a request is sent. With its last line, it mostly stays below nginx's default limit of 1 MiB.
const BODY_BYTES: usize = 512 << 10;
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Longest pause that `Retry-After` can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);
/// Failures of one request after which its halves are tried. A proxy may hang up on a body that is too large for it,
/// and a slow endpoint may time out on it.
const FAILURES_BEFORE_HALVING: u32 = 3;

/// A client of one endpoint.
pub(crate) struct HttpTarget {
    settings: HttpTargetSettings,
    context: PipelineContext,
    pool: HttpPool<String>,
    outage: Outage,
}

/// Lines that wait to be sent.
#[derive(Default)]
struct RequestBody<'a> {
    text: Vec<u8>,
    lines: Vec<BodyLine<'a>>,
}

struct BodyLine<'a> {
    bytes: Range<usize>,
    /// The index of the change, its rows, and the row of this line. `None` for a delete.
    row: Option<(usize, &'a WrittenRows, WrittenRow<'a>)>,
}

impl<'a> RequestBody<'a> {
    /// Ends the line that was written last.
    fn end_line(&mut self, row: Option<(usize, &'a WrittenRows, WrittenRow<'a>)>) {
        self.text.push(b'\n');
        let start = self.lines.last().map_or(0, |line| line.bytes.end);
        self.lines.push(BodyLine { bytes: start..self.text.len(), row });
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

    /// Sends the lines. A request that the endpoint does not take is cut in halves, until the lines to blame are known.
    async fn send<'a>(&mut self, body: RequestBody<'a>, refused: &mut Vec<RefusedRow<'a>>) -> Result<(), Failure> {
        let mut parts = vec![&body.lines[..]];
        while let Some(part) = parts.pop() {
            let (Some(first), Some(last)) = (part.first(), part.last()) else { continue };
            match self.post(&body.text[first.bytes.start..last.bytes.end], part.len()).await? {
                Answer::Taken => {
                    let rows = part.iter().filter(|line| line.row.is_some()).count();
                    self.context.metrics.rows.inc_by(rows as u64);
                    self.context.metrics.deletes.inc_by((part.len() - rows) as u64);
                }
                Answer::Refused { why, can_be_mended, lines } if part.len() == 1 || lines == Some(part.len()) => {
                    for line in part {
                        let Some((change, rows, row)) = line.row else {
                            let text = format!("a delete cannot be sent: {why}, or set deletes = false");
                            return Err(Failure::new(Code::OverLimit, text));
                        };
                        match can_be_mended {
                            true => refused.push(RefusedRow { change, rows, row, reason: why.clone() }),
                            false => self.context.reject(row_name(rows.measurement(), row), &why),
                        }
                    }
                }
                Answer::Refused { .. } | Answer::Failed { .. } => {
                    let (earlier, later) = part.split_at(part.len() / 2);
                    parts.extend([later, earlier]);
                }
            }
        }
        Ok(())
    }

    /// Posts a body until the endpoint takes or refuses it. Gives up on a body of several lines that keeps failing.
    async fn post(&mut self, body: &[u8], lines: usize) -> Result<Answer, Failure> {
        let mut failures = 0;
        loop {
            let (answer, asked_pause) = self.post_once(body).await?;
            let Answer::Failed { why, is_rate_limit } = &answer else {
                self.outage.end();
                return Ok(answer);
            };
            tokio::join!(self.outage.pause(why.clone()), self.context.env.clock.sleep(asked_pause));
            failures += u32::from(!is_rate_limit && lines > 1);
            if failures == FAILURES_BEFORE_HALVING {
                return Ok(answer);
            }
        }
    }

    /// Returns the answer, and the pause that it asks for.
    async fn post_once(&self, body: &[u8]) -> Result<(Answer, Duration), Failure> {
        let mut request = Request::new(String::from_utf8_lossy(body).into_owned());
        *request.method_mut() = Method::POST;
        *request.uri_mut() = self.settings.url.clone();
        *request.headers_mut() = self.settings.headers.clone();
        let (head, text) = match self.pool.send(request).await {
            Ok(response) => response.into_parts(),
            Err(TransportError::Proxy(why)) => return Err(Failure::new(Code::BadRequest, why)),
            Err(error) => return Ok((Answer::Failed { why: error.to_string(), is_rate_limit: false }, Duration::ZERO)),
        };
        // An answer that is read to its end frees the connection for the next request.
        let text = text.beginning(64 << 10).await;
        let seconds = head.headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()?.parse().ok());
        let asked_pause = Duration::from_secs(seconds.unwrap_or(0)).min(RETRY_AFTER_MAX);
        Ok((Answer::read(head.status, text.trim(), body.len(), self.settings.format)?, asked_pause))
    }
}

impl ChangeTarget for HttpTarget {
    fn can_feed_back(&self) -> bool {
        self.settings.format.is_lines()
    }

    async fn apply<'a>(&mut self, changes: &'a [Change], _: Option<&str>) -> Result<Vec<RefusedRow<'a>>, Failure> {
        let (mut body, mut refused) = (RequestBody::default(), Vec::new());
        for (index, change) in changes.iter().enumerate() {
            match change {
                Change::Write(rows) => {
                    let mut encoder = self.settings.format.encoder(rows);
                    for row in rows.iter() {
                        match encoder.write(row, &mut body.text) {
                            Ok(()) => body.end_line(Some((index, rows, row))),
                            Err(why) => self.context.reject(row_name(rows.measurement(), row), why),
                        }
                        if body.text.len() >= BODY_BYTES {
                            self.send(std::mem::take(&mut body), &mut refused).await?;
                        }
                    }
                }
                Change::Delete(deleted) => {
                    self.settings.format.write_delete(deleted, &mut body.text);
                    body.end_line(None);
                }
            }
        }
        self.send(body, &mut refused).await?;
        Ok(refused)
    }
}
