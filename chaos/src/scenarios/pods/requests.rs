//! Rows, deletes and queries of pods in the forms that routers take. Repeats nothing, and checks no answer.

use std::sync::Arc;

use meridian_client::{Pending, Series, Writer};
use meridian_env::Env;
use meridian_proto::v1;
use meridian_proto::v1::data_client::DataClient;
use meridian_trial::call::{call, query};
use meridian_types::{Failure, SeriesKey, Timestamp, Value, ValueRef};
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::{DATABASE, MEASUREMENTS, Pod, PodRow, RowScope};

impl Pod {
    pub(crate) fn series_in(self, writer: &mut Writer) -> Arc<Series> {
        let tags = self.tags();
        let key = SeriesKey::from_tags(&mut tags.each_ref().map(|(key, value)| (key.as_str(), value.as_str())));
        writer.series(self.measurement(), &key.expect("valid tags"))
    }
}

impl PodRow {
    /// Returns the row as line protocol. Each of the `further_fields` begins with a comma.
    pub(crate) fn line(self, further_fields: &str) -> String {
        format!("{} v={}i{further_fields} {}\n", self.pod.key(), self.value, self.time)
    }

    pub(crate) fn message(self) -> v1::Row {
        v1::Row {
            measurement: self.pod.measurement().into(),
            tags: self.pod.tags().map(|(key, value)| v1::Tag { key, value }).into(),
            time: Some(self.time),
            fields: vec![v1::Field { name: "v".into(), value: Some(v1::field::Value::I64(self.value)) }],
        }
    }

    /// Returns the number by which the writer's report names the row.
    pub(crate) async fn push(self, writer: &mut Writer) -> Result<u64, Failure> {
        let series = self.pod.series_in(writer);
        let time = Timestamp::new(self.time).expect("a time of this century");
        writer.push_to(&series, time, &[("v", ValueRef::I64(self.value))]).await
    }
}

impl RowScope {
    pub(crate) fn delete_request(&self, pending: &Pending) -> v1::DeleteRequest {
        v1::DeleteRequest {
            database: DATABASE.into(),
            measurement: self.measurement.map(Into::into),
            matchers: self.matchers(),
            range: Some(self.range()),
            request: Some(pending.id.into()),
            pending_from: pending.pending_from(),
            ..Default::default()
        }
    }

    /// Reads the rows by queries that name their field, for which a router does not check its map. Returns the lines
    /// that InfluxQL would.
    pub(crate) async fn select(&self, env: &Env, router: Channel) -> Result<Vec<String>, Failure> {
        let mut lines = Vec::new();
        for measurement in MEASUREMENTS.into_iter().filter(|name| self.measurement.is_none_or(|only| only == *name)) {
            let select = v1::Select {
                database: DATABASE.into(),
                measurement: measurement.into(),
                fields: vec!["v".into()],
                range: Some(self.range()),
                matchers: self.matchers(),
                ..Default::default()
            };
            for row in query(env, router.clone(), select).await?.1 {
                lines.push(match (&row.tags[..], &row.values[..]) {
                    ([.., pod], [Some(Value::I64(value))]) => {
                        format!("{measurement},,{},{},{value}", row.time, pod.value)
                    }
                    _ => format!("{row:?}"),
                });
            }
        }
        Ok(lines)
    }

    fn matchers(&self) -> Vec<v1::Matcher> {
        let op = v1::MatchOp::Eq.into();
        Vec::from_iter(self.app.map(|app| v1::Matcher { tag: "app".into(), op, value: app.to_string() }))
    }

    fn range(&self) -> v1::TimeRange {
        v1::TimeRange { start: self.times.start, end: self.times.end }
    }
}

/// Runs a query, and returns the lines of its CSV without the headers.
pub(crate) async fn ask_influxql(env: &Env, router: Channel, text: &str) -> Result<Vec<String>, Failure> {
    let csv = call(env, receive_csv(router, text)).await?;
    Ok(csv.lines().filter(|line| !line.is_empty() && !line.starts_with("name,")).map(Into::into).collect())
}

async fn receive_csv(router: Channel, text: &str) -> Result<Response<String>, Status> {
    let request = v1::AskRequest {
        database: DATABASE.into(),
        language: v1::Language::Influxql.into(),
        text: text.into(),
        strict: true,
        ..Default::default()
    };
    let mut replies = DataClient::new(router).ask(request).await?.into_inner();
    let mut csv = String::new();
    while let Some(reply) = replies.message().await? {
        csv += &String::from_utf8_lossy(&reply.part);
        if reply.end {
            return Ok(Response::new(csv));
        }
    }
    Err(Status::unavailable("the answer broke off"))
}
