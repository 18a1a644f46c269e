//! Arrow Flight as InfluxDB 3 serves it, and Flight SQL. Tickets and handles carry their whole statement, so a router
//! keeps nothing between calls. Workers encode the data.

mod messages; // the protobuf messages, pure

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::http;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt, TryStreamExt};
use meridian_influxql::InfluxqlQuery;
use meridian_proto::{failure_of, status_of};
use meridian_sql_wire::{AnswerFormat, FlightMetadata, Parameters, SqlInput, SqlRequest, SqlSession};
use meridian_types::limits::SQL_STATEMENT_BYTES_MAX;
use meridian_types::{Code, Failure};
use prost::Message;
use serde::Deserialize;
use serde_json::value::RawValue;
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::codegen::{BoxFuture, Service};
use tonic::server::{Grpc, NamedService};
use tonic::{Request, Response, Status, Streaming};

use self::messages::{
    FlightData, FlightDescriptor, FlightInfo, InfoCommand, Number, PreparedHandle, PreparedResult, TablesCommand,
    Typed, Wrapped, decode,
};
use super::arrival::decoded_bytes;
use super::bytes_codec::BytesCodec;
use super::consistency::AdmittedCall;
use super::query_context;
use crate::clip::clip;
use crate::consistency::{ConsistencyRequest, RequestKind};
use crate::named_database::NamedDatabase;
use crate::query::{JsonParameters, SqlAnswer, SqlPart};
use crate::services::Services;

/// The status of `CloseSession` that means success.
const CLOSED: i64 = 1;

type Replies = BoxStream<'static, Result<Vec<u8>, Status>>;

/// The service. Its calls must have passed a guard.
#[derive(Clone, Debug)]
pub(crate) struct FlightService(pub(crate) Arc<Services>);

/// The ticket that clients of InfluxDB 3 make themselves.
#[derive(Deserialize)]
struct JsonTicket {
    #[serde(alias = "namespace_name", alias = "bucket", alias = "bucket-name")]
    database: String,
    sql_query: String,
    query_type: Option<String>,
    params: Option<Box<RawValue>>,
}

/// One call, with the database that it names.
struct FlightCall {
    admitted: AdmittedCall,
    database: NamedDatabase,
}

impl NamedService for FlightService {
    const NAME: &str = "arrow.flight.protocol.FlightService";
}

impl Service<http::Request<Body>> for FlightService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let router = Arc::clone(&self.0);
        let method = request.uri().path().rsplit('/').next().unwrap_or_default().to_owned();
        let mut grpc = Grpc::new(BytesCodec)
            .accept_compressed(CompressionEncoding::Gzip)
            .max_decoding_message_size(2 * SQL_STATEMENT_BYTES_MAX);
        // On the wire, a single message is a stream of one.
        let handler = tower::service_fn(move |request| serve(Arc::clone(&router), method.clone(), request));
        Box::pin(async move { Ok(grpc.streaming(handler, request).await) })
    }
}

async fn serve(
    router: Arc<Services>,
    method: String,
    request: Request<Streaming<Bytes>>,
) -> Result<Response<Replies>, Status> {
    let headers: &http::HeaderMap = request.metadata().as_ref();
    if method == "Handshake" {
        return Ok(handshake(headers));
    }
    let database =
        NamedDatabase::default().with_headers(&router.config, headers).map_err(|failure| status_of(&failure))?;
    let asked = ConsistencyRequest::from_headers(headers).map_err(|failure| status_of(&failure))?;
    let context = query_context(&router, &request);
    let admitted = AdmittedCall::new(&router, context, asked, RequestKind::Read).await;
    let mut call = FlightCall { admitted: admitted.map_err(|failure| status_of(&failure))?, database };
    let mut messages = request.into_inner();
    let first = messages.message().await?.unwrap_or_default();
    // It may have been compressed.
    let _held = router.budget.queries.reserve(decoded_bytes(&first)).map_err(|failure| status_of(&failure))?;
    let reply = match &*method {
        "DoGet" => {
            let data = call.get(first).await.map_err(|failure| call.admitted.status(&failure))?.into_data();
            let encode = async |part: Bytes| {
                let data =
                    FlightData::from_ipc(&part).ok_or_else(|| Failure::new(Code::Internal, "invalid Arrow data"));
                data.map(|data| data.encode_to_vec())
            };
            return Ok(Response::new(data.and_then(encode).map_err(|failure| status_of(&failure)).boxed()));
        }
        "GetFlightInfo" => call.info(first, true).await.map(|info| info.encode_to_vec()),
        "GetSchema" => call.info(first, false).await.map(|info| wrap(info.schema)),
        "DoAction" => call.action(first).await,
        "DoPut" => call.put(first, messages).await,
        "ListFlights" | "ListActions" => return Ok(Response::new(stream::empty().boxed())),
        _ => Err(not_offered(&method)),
    };
    let reply = reply.map_err(|failure| match failure.code {
        Code::NoSuchPath => Status::unimplemented(failure.message),
        _ => call.admitted.status(&failure),
    })?;
    Ok(Response::new(stream::iter([Ok(reply)]).boxed()))
}

/// The guard has checked the password. It is the token, so the client may go on with that.
fn handshake(headers: &http::HeaderMap) -> Response<Replies> {
    let mut response = Response::new(stream::iter([Ok(Vec::new())]).boxed());
    let secret = crate::auth::secret(headers, &http::Uri::default());
    if let Ok(bearer) = format!("Bearer {}", String::from_utf8_lossy(secret.as_deref().unwrap_or(b"none"))).parse() {
        response.metadata_mut().insert("authorization", bearer);
    }
    response
}

impl FlightCall {
    async fn get(&mut self, ticket: Bytes) -> Result<SqlAnswer, Failure> {
        let ticket = decode::<Wrapped>(ticket)?.content;
        if !ticket.trim_ascii_start().starts_with(b"{") {
            let Typed { name: database, content: command } = decode(ticket)?;
            self.database.add("the ticket", &database)?;
            let (input, parameters) = input_of(command)?;
            return self.run(input, parameters, false).await;
        }
        let JsonTicket { database, sql_query: text, query_type, params } = serde_json::from_slice(&ticket)
            .map_err(|error| Failure::new(Code::BadRequest, format!("invalid ticket: {error}")))?;
        let parameters = JsonParameters::new(params.as_deref().map(RawValue::get))?;
        self.database.add("the ticket", &database)?;
        let database = self.database.name()?;
        match query_type.as_deref() {
            None | Some("sql") => self.run(SqlInput::Statement(text), parameters.for_sql(), false).await,
            Some("influxql") => {
                let AdmittedCall { router, context } = &self.admitted;
                let mut held = router.budget.queries.hold();
                let parameters = parameters.for_influxql(&mut held)?;
                let query = InfluxqlQuery { text, database, parameters, may_change: true, ..InfluxqlQuery::default() };
                let request = self.request(SqlInput::InfluxqlAnswer, Parameters::None, false);
                let answer = router.queries.query_influxql_table(context.clone(), query, request).await;
                answer.map_err(|error| error.to_failure())
            }
            Some(other) => {
                let text = format!("query_type is {:?}: use sql or influxql", clip(other, 32));
                Err(Failure::new(Code::BadRequest, text))
            }
        }
    }

    /// Runs a change at once if it `executes`. Clients take the statement for done by then, and may fetch nothing.
    async fn info(&self, descriptor: Bytes, executes: bool) -> Result<FlightInfo, Failure> {
        let descriptor: FlightDescriptor = decode(descriptor)?;
        let (input, parameters) = input_of(descriptor.command.clone())?;
        let described = self.run(input.clone(), parameters.clone(), true).await?;
        let is_change = described.description.columns.is_empty();
        let [schema, _] = schemas_of(described).await?;
        let ticket = Typed { name: self.database.name()?, content: descriptor.command.clone() }.encode_to_vec();
        let endpoint = (!is_change).then(|| Wrapped { content: wrap(ticket.into()).into() });
        if is_change && executes {
            self.run(input, parameters, false).await?.into_data().try_collect::<Vec<_>>().await?;
        }
        Ok(FlightInfo { schema, descriptor: Some(descriptor), endpoint, total_records: -1, total_bytes: -1 })
    }

    async fn action(&self, action: Bytes) -> Result<Vec<u8>, Failure> {
        let Typed { name, content } = decode(action)?;
        Ok(wrap(match &*name {
            "CreatePreparedStatement" => {
                let text = text_of(decode::<Typed>(content)?.content)?;
                let [schema, parameter_schema] =
                    schemas_of(self.run(SqlInput::Statement(text.clone()), Parameters::None, true).await?).await?;
                let handle = PreparedHandle { text, parameters: Vec::new() }.encode_to_vec();
                Typed::pack("ActionCreatePreparedStatementResult", &PreparedResult { handle, schema, parameter_schema })
            }
            "ClosePreparedStatement" => Bytes::new(),
            "CloseSession" => Number { value: CLOSED }.encode_to_vec().into(),
            other => return Err(not_offered(other)),
        }))
    }

    /// Runs an update, or returns a handle that has the parameters of a query.
    async fn put(&self, first: Bytes, mut rest: Streaming<Bytes>) -> Result<Vec<u8>, Failure> {
        let (first, mut parameters) = (decode::<FlightData>(first)?, Vec::new());
        first.put_ipc(&mut parameters);
        let broken = |status: Status| match status.code() {
            tonic::Code::ResourceExhausted => failure_of(&status, false),
            _ => Failure::new(Code::BadRequest, status.message()),
        };
        let mut held = self.admitted.router.budget.queries.hold();
        // A statement with more is refused for its size.
        while parameters.len() <= SQL_STATEMENT_BYTES_MAX
            && let Some(next) = rest.message().await.map_err(broken)?
        {
            decode::<FlightData>(next)?.put_ipc(&mut parameters);
            held.grow_to(2 * parameters.len())?;
        }
        let command: Typed = decode(first.descriptor.unwrap_or_default().command)?;
        let text = match command.short_name() {
            "CommandStatementUpdate" => text_of(command.content)?,
            "CommandPreparedStatementUpdate" => handle_of(command.content)?.text,
            "CommandPreparedStatementQuery" => {
                let handle = PreparedHandle { parameters, ..handle_of(command.content)? };
                return Ok(wrap(wrap(handle.encode_to_vec().into()).into()));
            }
            other => return Err(not_offered(other)),
        };
        let parts = self.run(SqlInput::Statement(text), Parameters::Arrow(parameters), false).await?.parts;
        let rows = parts.try_fold(-1, async |rows, part| match part {
            SqlPart::End(done) => Ok(done.rows.cast_signed()),
            _ => Ok(rows),
        });
        Ok(wrap(Number { value: rows.await.map_err(|error| error.to_failure())? }.encode_to_vec().into()))
    }

    async fn run(&self, input: SqlInput, parameters: Parameters, describes_only: bool) -> Result<SqlAnswer, Failure> {
        let AdmittedCall { router, context } = &self.admitted;
        let answer = router.queries.query_sql(context.clone(), self.request(input, parameters, describes_only)).await;
        answer.map_err(|error| error.to_failure())
    }

    fn request(&self, input: SqlInput, parameters: Parameters, describes_only: bool) -> SqlRequest {
        let session = SqlSession::of(&self.database.name_or(""));
        SqlRequest { input, parameters, session, format: AnswerFormat::Arrow, describes_only }
    }
}

/// Returns the schemas of the answer and of the parameters.
async fn schemas_of(described: SqlAnswer) -> Result<[Bytes; 2], Failure> {
    let parts: Vec<Bytes> = described.into_data().try_collect().await?;
    parts.try_into().map_err(|_| Failure::new(Code::Internal, "the description does not have two schemas"))
}

/// Reads a command of Flight SQL that has an answer.
fn input_of(command: Bytes) -> Result<(SqlInput, Parameters), Failure> {
    let command: Typed = decode(command)?;
    let content = command.content.clone();
    let metadata = match command.short_name() {
        "CommandStatementQuery" => return Ok((SqlInput::Statement(text_of(content)?), Parameters::None)),
        "CommandPreparedStatementQuery" => {
            let PreparedHandle { text, parameters } = handle_of(content)?;
            return Ok((SqlInput::Statement(text), Parameters::Arrow(parameters)));
        }
        "CommandGetSqlInfo" => FlightMetadata::Info(decode::<InfoCommand>(content)?.numbers),
        "CommandGetCatalogs" => FlightMetadata::Catalogs,
        "CommandGetTableTypes" => FlightMetadata::TableTypes,
        "CommandGetDbSchemas" => {
            let TablesCommand { catalog, schema, .. } = decode(content)?;
            FlightMetadata::Schemas { catalog, schema }
        }
        "CommandGetTables" => {
            let TablesCommand { catalog, schema, table, kinds, has_columns } = decode(content)?;
            FlightMetadata::Tables { catalog, schema, table, kinds, has_columns }
        }
        other => return Err(not_offered(other)),
    };
    Ok((SqlInput::Flight(metadata), Parameters::None))
}

fn text_of(command: Bytes) -> Result<String, Failure> {
    let text = String::from_utf8(decode::<Wrapped>(command)?.content.into());
    text.map_err(|_| Failure::new(Code::BadRequest, "the statement is not valid UTF-8"))
}

fn handle_of(command: Bytes) -> Result<PreparedHandle, Failure> {
    decode(decode::<Wrapped>(command)?.content)
}

fn wrap(content: Bytes) -> Vec<u8> {
    Wrapped { content }.encode_to_vec()
}

fn not_offered(what: &str) -> Failure {
    Failure::new(Code::NoSuchPath, format!("{:?} of Flight is not supported", clip(what, 100)))
}
