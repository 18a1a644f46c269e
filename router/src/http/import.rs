//! `POST /api/import`: has a worker process run `meridian import` on the body, and streams what that reports. The
//! worker can open no file and no socket. It calls this router by gRPC over its one connection, as the uploader.
//! Why: docs/internals/design/console.md.

use std::convert::Infallible;
use std::future::ready;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Uri, header};
use axum::response::{IntoResponse, Response};
use futures::future::Either;
use futures::{Stream, StreamExt, stream};
use meridian_client::ImportJob;
use meridian_env::{Clock, Instant, Io, SingleConnection, Worker, WorkerProcess, deadline};
use meridian_types::{Access, Code, Failure, limits};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use utoipa::openapi::path::{Parameter, ParameterIn};
use utoipa::openapi::{Object, Required, Type};

use super::answer::failure_response;
use super::body::{self, BodyError};
use super::openapi::ErrorsV2;
use super::parameters::Parameters;
use super::write::bad_request;
use super::{HttpState, Peer, Shared};
use crate::auth::{Caller, secret};
use crate::budget::RouterBudget;
use crate::clip::clip;
use crate::config::Config;
use crate::grpc;
use crate::named_database::DATABASE_PARAMETERS;

/// Imports that a router runs at a time. Each may take as much memory as a statement in SQL.
pub(super) const IMPORTS_MAX: usize = 2;
/// Longest time for the upload and the import together.
const IMPORT_TIMEOUT: Duration = Duration::from_mins(5);
/// Time between two checks of a worker's memory.
const SUPERVISE_EVERY: Duration = Duration::from_millis(10);
/// Most bytes that are taken from each output of a worker.
const PRINTED_BYTES_MAX: u64 = 16 << 20;

/// Parameters that become the flag of the same name. None of them names a file or a server.
const VALUES: [&str; 19] = [
    "format",
    "precision",
    "measurement",
    "tags",
    "ignore",
    "types",
    "null",
    "sheet",
    "member",
    "time_column",
    "time_format",
    "time_zone",
    "date_order",
    "ambiguous_time",
    "delimiter",
    "decimal",
    "encoding",
    "skip_lines",
    "header",
];
const SWITCHES: [&str; 2] = ["dry_run", "allow_overwrites"];

/// Imports a file, as `meridian import` does.
///
/// The body is the file, of up to 32 MiB. Each option is the flag of that name. The answer has one JSON object a line,
/// and is complete only if one of them has the key `done` or `error`.
#[utoipa::path(
    post, path = "/api/import", operation_id = "import", tag = "Write",
    params(ImportParameters),
    request_body(content = String, content_type = "application/octet-stream", example = "time,level\n2026-01-01,3.5"),
    responses(
        (status = 200, description = "The import has begun.", body = String, content_type = "application/x-ndjson"),
        ErrorsV2,
    ),
)]
pub(super) async fn import(State(router): Shared, Extension(caller): Peer, request: Request) -> Response {
    let headers = [(header::CONTENT_TYPE, "application/x-ndjson"), (header::CACHE_CONTROL, "no-store")];
    match start(&router, caller, request).await {
        // Without this header, nginx holds the progress back.
        Ok(events) => (headers, [("x-accel-buffering", "no")], events).into_response(),
        Err(failure) => failure_response(&failure),
    }
}

/// Describes the parameters in the OpenAPI document.
struct ImportParameters;

impl utoipa::IntoParams for ImportParameters {
    fn into_params(_: impl Fn() -> Option<ParameterIn>) -> Vec<Parameter> {
        let parameter = |name: &str, kind: Type| {
            let description = match name {
                "name" => "Name of the file, which suggests its format and its measurement.".to_owned(),
                "rp" => "The retention policy, if not the default one.".to_owned(),
                _ => format!("As `meridian import --{}`.", name.replace('_', "-")),
            };
            let required = if name == "db" { Required::True } else { Required::False };
            let builder = Parameter::builder().name(name).parameter_in(ParameterIn::Query).required(required);
            builder.description(Some(description)).schema(Some(Object::with_type(kind))).build()
        };
        let values = ["name", "db", "rp"].iter().chain(&VALUES).map(|name| parameter(name, Type::String));
        values.chain(SWITCHES.map(|name| parameter(name, Type::Boolean))).collect()
    }
}

/// Starts a worker, and returns its events. Dropping them kills it.
async fn start(router: &HttpState, caller: Arc<Caller>, request: Request) -> Result<Body, Failure> {
    let (parts, body) = request.into_parts();
    let (database, job) = parse_job(&router.config, &parts.uri, &parts.headers)?;
    let context = router.auth.context(Arc::clone(&caller), IMPORT_TIMEOUT, None);
    router.auth.authorize(&caller, &[Access::Write], &router.cluster.map(), &database)?;
    let workers = router.env.import_workers.as_ref();
    let workers =
        workers.ok_or_else(|| bad_request("this router cannot import files: use `meridian import`".into()))?;
    let (content, mut held) =
        body::receive(router, &router.budget.queries, &context, &parts.headers, body).await.map_err(about_body)?;
    let permit = Arc::clone(&router.imports).try_acquire_owned().map_err(|_| {
        Failure::new(Code::Overloaded, format!("this router already runs {IMPORTS_MAX} imports: try again shortly"))
    })?;
    held.add(content.len())?;
    let token = String::from_utf8_lossy(&secret(&parts.headers, &parts.uri).unwrap_or_default()).into_owned();
    let Worker { mut io, printed, process } = workers.start().map_err(not_started)?;
    let [reports, messages] = printed.ok_or_else(|| not_started(io::ErrorKind::BrokenPipe.into()))?;
    let (clock, frame) = (Arc::clone(&router.env.clock), ImportJob { token, content, ..job }.to_frame());
    let sent = deadline(&*clock, context.deadline, io.write_all(&frame)).await;
    sent.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())).map_err(not_started)?;
    drop((frame, held));

    let connection = Box::new(SingleConnection::new(io, caller.peer.clone()));
    let (serving, end) = (grpc::serve(Arc::clone(&router.services), connection), context.deadline);
    let budget = router.budget.clone();
    let over_limit = async move {
        let _permit = permit;
        tokio::select! {
            biased;
            failure = supervise(&*clock, &*process, &budget, end) => {
                Some(error_event(failure.code, &failure.message, "use `meridian import`"))
            }
            _ = serving => None,
        }
    };
    // Either stream ends the answer with a `None`.
    let printed = worker_events(lines(reports), lines(messages)).map(Some).chain(stream::iter([None]));
    let events = stream::select(printed, stream::once(over_limit).chain(stream::iter([None])));
    let events = events.scan((), |(), event| ready(event));
    Ok(Body::from_stream(events.map(|line| Ok::<_, Infallible>(line + "\n"))))
}

/// Merges a worker's reports and messages into events, and adds an `error` if it dies without reporting an outcome.
fn worker_events(
    reports: impl Stream<Item = String>,
    messages: impl Stream<Item = String>,
) -> impl Stream<Item = String> {
    let (mut has_outcome, mut cause) = (false, None);
    let printed = stream::select(reports.map(Either::Left), messages.map(Either::Right));
    printed.map(Some).chain(stream::iter([None])).filter_map(move |line| {
        ready(match line {
            Some(Either::Left(report)) => {
                has_outcome |= report.starts_with("{\"done\":") || report.starts_with("{\"error\":");
                Some(report)
            }
            Some(Either::Right(message)) => {
                cause = message.strip_prefix("error: ").map(str::to_owned).or(cause.take());
                Some(json!({"message": message}).to_string())
            }
            None if has_outcome => None,
            // A corrupt file that makes its decoder panic ends the worker with such a message.
            None => Some(match &cause {
                Some(cause) => error_event(Code::BadRequest, cause, "write or copy the file again"),
                None => error_event(Code::Internal, "the import crashed", "use `meridian import`"),
            }),
        })
    })
}

/// Counts the memory of a worker. Resolves when that has exceeded a limit, or the budget has no room for it.
async fn supervise(clock: &dyn Clock, process: &dyn WorkerProcess, budget: &RouterBudget, end: Instant) -> Failure {
    let stopped =
        |limit| Failure::new(Code::OverLimit, format!("the import exceeded its limit of {limit}, and was stopped"));
    let mut held = budget.queries.hold();
    while clock.now() < end {
        let bytes = process.private_bytes().unwrap_or_default() as usize;
        if bytes > budget.worker_bytes_max {
            return stopped(format!("{} MiB of memory", budget.worker_bytes_max >> 20));
        }
        if let Err(failure) = held.resize(bytes) {
            return failure;
        }
        clock.sleep(SUPERVISE_EVERY).await;
    }
    stopped(format!("{} s", IMPORT_TIMEOUT.as_secs()))
}

fn error_event(code: Code, cause: &str, help: &str) -> String {
    let (message, exit_code) = (format!("{cause}; some rows may have been written"), meridian_proto::exit_code(code));
    json!({"error": {"message": message, "help": help, "code": code.to_string(), "exit_code": exit_code}}).to_string()
}

/// Returns the database, and the job without its file and its token.
fn parse_job(config: &Config, uri: &Uri, headers: &HeaderMap) -> Result<(String, ImportJob), Failure> {
    let parameters = Parameters::of_uri(uri, &[&["name"][..], &DATABASE_PARAMETERS, &VALUES, &SWITCHES].concat())?;
    let database = parameters.database(config, headers)?.required("db")?;
    let name = parameters.given("name").unwrap_or("upload");
    if matches!(name, "-" | "." | "..") || name.contains(['/', '\0']) {
        return Err(bad_request(format!("invalid file name {:?}: use one such as data.csv", clip(name, 100))));
    }
    let flag = |name: &str| format!("--{}", name.replace('_', "-"));
    let with_value = |name: &&str| Some(format!("{}={}", flag(name), parameters.given(name)?));
    let mut flags = vec![format!("--db={database}")];
    flags.extend(VALUES.iter().filter_map(with_value));
    for switch in SWITCHES {
        flags.extend(parameters.switch(switch)?.then(|| flag(switch)));
    }
    Ok((database, ImportJob { name: name.to_owned(), flags, ..<_>::default() }))
}

/// Returns the lines that a worker prints, until it ends or has printed too much.
fn lines(output: Box<dyn Io>) -> impl Stream<Item = String> + Send {
    let lines = BufReader::new(output.take(PRINTED_BYTES_MAX)).lines();
    stream::unfold(lines, async |mut lines| Some((lines.next_line().await.ok()??, lines)))
}

fn about_body(error: BodyError) -> Failure {
    let BodyError::TooLarge = error else { return error.into() };
    let limit = limits::REQUEST_BYTES_MAX >> 20;
    Failure::new(
        Code::OverLimit,
        format!("the file is over the limit of {limit} MiB: gzip it, or use `meridian import`"),
    )
}

fn not_started(error: io::Error) -> Failure {
    Failure::new(Code::Internal, format!("cannot start the import, so nothing was written: {error}"))
}

#[cfg(test)]
mod tests {
    use meridian_env::Rng;
    use meridian_env::sim::SimHost;
    use serde_json::Value;

    use super::*;

    async fn last_event(reports: &[&str], messages: &[&str]) -> Value {
        let owned = |lines: &[&str]| stream::iter(Vec::from_iter(lines.iter().map(|line| line.to_string())));
        let events: Vec<String> = worker_events(owned(reports), owned(messages)).collect().await;
        serde_json::from_str(events.last().unwrap()).unwrap()
    }

    #[tokio::test]
    async fn a_worker_that_dies_gets_an_error_with_its_last_words() {
        assert_eq!(last_event(&[r#"{"done":true}"#], &[]).await, json!({"done": true}));
        assert_eq!(last_event(&[r#"{"progress":{}}"#], &[]).await["error"]["exit_code"], 1);
        let event = last_event(&[], &["error: a.parquet: the file is corrupt", "help: copy it again"]).await;
        assert_eq!(event["error"]["message"], "a.parquet: the file is corrupt; some rows may have been written");
    }

    #[derive(Debug)]
    struct OfSize(u64);

    impl WorkerProcess for OfSize {
        fn is_alive(&self) -> bool {
            true
        }

        fn private_bytes(&self) -> Option<u64> {
            Some(self.0)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_is_stopped_at_its_limit_of_memory_or_time() {
        let clock = SimHost::new("router", &Rng::from_seed(1)).env_inline().clock;
        let (start, budget) = (clock.now(), RouterBudget::for_memory(512 << 20));
        let ending =
            async |bytes: usize| supervise(&*clock, &OfSize(bytes as u64), &budget, start + IMPORT_TIMEOUT).await;
        assert!(ending(budget.worker_bytes_max + 1).await.message.contains("limit of 170 MiB of memory"));
        let others = budget.queries.reserve(100 << 20);
        assert_eq!(ending(budget.worker_bytes_max).await.code, Code::Overloaded);
        drop(others);
        assert!(ending(budget.worker_bytes_max).await.message.contains("limit of 300 s"));
        assert!(clock.now() >= start + IMPORT_TIMEOUT);
    }
}
