//! Changes and queries of a story, as clients send them.

use std::collections::BTreeMap;

use meridian_client::connect;
use meridian_env::Env;
use meridian_proto::v1;
use meridian_proto::v1::data_client::DataClient;
use meridian_trial::call;
use meridian_types::{Code, Failure, RequestId, SessionId};

use super::told::{ClientChange, Key};
use crate::script::{Change, Numbered, Series, Tag};

pub(super) const DATABASE: &str = "story";
const FIELD: &str = "value";
/// Number of series over which rows without tags are spread.
const SPREAD: i64 = 8;

/// Outcome of a request: the shards that executed it, or the failure.
pub(super) type RequestOutcome = Result<Vec<u32>, Failure>;

/// A change as it is sent, again and again.
#[derive(Clone, Debug)]
pub(super) enum Request {
    Write(v1::WriteRequest),
    Delete(v1::DeleteRequest),
    Statement(v1::AskRequest),
}

pub(super) fn address(via: Numbered<'r'>) -> String {
    format!("r{}:7171", via.0)
}

pub(super) fn key_of(series: &Series) -> Key {
    let Series::Of { measurement, tags } = series;
    (measurement.0.clone(), tags.0.iter().map(|Tag(tag)| tag.clone()).collect())
}

/// Returns the series of the row with this number. Without tags, rows are spread over several series.
pub(super) fn spread(series: &Series, number: i64) -> Key {
    let mut key = key_of(series);
    if key.1.is_empty() {
        key.1.insert("host".into(), format!("h{}", number % SPREAD));
    }
    key
}

pub(super) fn matchers(tags: &BTreeMap<String, String>) -> Vec<v1::Matcher> {
    let equal = |(tag, value): (&String, &String)| v1::Matcher {
        tag: tag.clone(),
        op: v1::MatchOp::Eq.into(),
        value: value.clone(),
    };
    tags.iter().map(equal).collect()
}

pub(super) fn select(series: &Series, range: Option<v1::TimeRange>, aggregate: Option<v1::Aggregate>) -> v1::Select {
    let (measurement, tags) = key_of(series);
    v1::Select {
        database: DATABASE.into(),
        measurement,
        range,
        matchers: matchers(&tags),
        aggregates: aggregate.into_iter().map(Into::into).collect(),
        ..Default::default()
    }
}

/// Makes the request for a change. It has a session of its own, so that it may be sent again at any time.
pub(super) fn request(env: &Env, deed: &ClientChange) -> Request {
    let session = SessionId { birth: env.clock.wall(), nonce: env.rng.u64() };
    let id = Some(RequestId { session, seq: 0 }.into());
    let row = |(((measurement, tags), time), value): (&(Key, i64), &i64)| v1::Row {
        measurement: measurement.clone(),
        tags: tags.iter().map(|(key, value)| v1::Tag { key: key.clone(), value: value.clone() }).collect(),
        time: Some(*time),
        fields: vec![v1::Field { name: FIELD.into(), value: Some(v1::field::Value::I64(*value)) }],
    };
    match deed {
        ClientChange::Write(rows) => Request::Write(v1::WriteRequest {
            database: DATABASE.into(),
            request: id,
            pending_from: 0,
            rows: rows.iter().map(row).collect(),
            ..Default::default()
        }),
        ClientChange::Delete((measurement, tags), start, end) => Request::Delete(v1::DeleteRequest {
            database: DATABASE.into(),
            measurement: Some(measurement.clone()),
            matchers: matchers(tags),
            range: Some(v1::TimeRange { start: *start, end: *end }),
            request: id,
            pending_from: 0,
            ..Default::default()
        }),
    }
}

/// Makes the request for a change that only InfluxQL has.
pub(super) fn statement(change: &Change) -> Option<Request> {
    let text = match change {
        Change::DropMeasurement { measurement } => format!("DROP MEASUREMENT {}", measurement.0),
        Change::NewDefault { .. } => format!("CREATE RETENTION POLICY new ON {DATABASE} DURATION INF DEFAULT"),
        _ => return None,
    };
    Some(Request::Statement(influxql(text)))
}

fn influxql(text: String) -> v1::AskRequest {
    let language = v1::Language::Influxql.into();
    v1::AskRequest { database: DATABASE.into(), language, text, strict: true, ..Default::default() }
}

/// Returns the number of tags and fields in the header of a measurement's rows.
pub(super) async fn count_columns(env: &Env, via: Numbered<'r'>, measurement: &str) -> Result<u64, Failure> {
    /// The header begins with `name,tags,time`.
    const OTHER_COLUMNS: usize = 3;
    let mut client = DataClient::new(connect(env, &address(via)));
    let first_part = async {
        let mut replies = client.ask(influxql(format!("SELECT * FROM {measurement}"))).await?.into_inner();
        replies.message().await.map(tonic::Response::new)
    };
    let part = call::call(env, first_part).await?.unwrap_or_default().part;
    Ok(String::from_utf8_lossy(&part)
        .lines()
        .next()
        .map_or(0, |line| line.split(',').skip(OTHER_COLUMNS).count() as u64))
}

/// Sends a change once.
pub(super) async fn send(env: Env, via: Numbered<'r'>, request: Request) -> RequestOutcome {
    let mut client = DataClient::new(connect(&env, &address(via)));
    let witnesses = match request {
        Request::Statement(request) => call::call(&env, client.ask(request)).await.map(|_| Vec::new())?,
        Request::Delete(request) => call::call(&env, client.delete(request)).await?.witnesses,
        Request::Write(request) => {
            let rows = request.rows.len() as u64;
            let reply = call::call(&env, client.write(request)).await?;
            if let Some(error) = reply.error {
                return Err(error.into());
            }
            if let Some(first) = reply.rejected.first() {
                // Either no row is stored, or a part of them.
                let code = u16::try_from(first.code).ok().and_then(Code::from_number);
                let code = code.filter(|_| reply.rejected_total == rows).unwrap_or(Code::PartlyRefused);
                return Err(Failure::new(code, first.text.clone()));
            }
            reply.witnesses
        }
    };
    Ok(witnesses.iter().map(|witness| witness.shard).collect())
}
