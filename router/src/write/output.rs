//! Stores rows that the router has computed, as for `SELECT … INTO`, by the same path as the rows of a client. Those of
//! a commit can all be checked before the first is stored.

use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join_all;
use meridian_client::PlausibleTime;
use meridian_language::OutputRow;
use meridian_proto::v1;
use meridian_types::{Code, DatabaseId, Failure, Kind, ShardId, Value};

use super::encoded_frame::EncodedFrame;
use super::{Cause, RefusedRows, RequestIds, Rules, Source, WriteAttempts, WriteOrigin, WritePath, WriteRequest};
use crate::auth::RequestContext;

/// Pause after an overload that names none.
const OVERLOAD_PAUSE_MS: u32 = 200;

/// A commit that the rate of its database has let in. Its rows are checked and stored by the time of that moment, so
/// none becomes too old in between.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AdmittedCommit(PlausibleTime);

impl WritePath {
    /// Waits until a database is within its rate.
    pub(crate) async fn admit_commit(
        &self,
        context: &RequestContext,
        database: &str,
    ) -> Result<AdmittedCommit, Failure> {
        let admit = || async { self.rates.admit_points(&self.cluster.map(), database, 0, self.env.clock.now()) };
        self.despite_overload(context, admit).await?;
        let clock = self.cluster.clock().plausible();
        super::check_birth(context.caller.key.ids()?, clock.latest)?;
        Ok(AdmittedCommit(clock))
    }

    /// Fails if a row of a batch would be refused. Stores nothing. The fields of tables that the commit itself creates
    /// are not in the map yet, so with `has_new_tables` no types are compared.
    pub(crate) async fn check_output(
        &self,
        context: &RequestContext,
        database: &str,
        rows: Vec<OutputRow>,
        AdmittedCommit(clock): AdmittedCommit,
        has_new_tables: bool,
    ) -> Result<(), Failure> {
        let (map, stored) = self.target(context, database, &WriteAttempts::default()).await?;
        let (source, ids) = (source_of(rows), context.caller.key.ids()?);
        let request = WriteRequest { database, source, ids, clock, origin: WriteOrigin::AdmittedCommit };
        let rules = Rules { assumes_fields: has_new_tables, ..request.rules(map, stored) };
        let mut prepared = self.prepare(&rules, &request.source).await?;
        if prepared.refused.total() == 0 && !prepared.new_fields.is_empty() {
            // The table was dropped meanwhile, and the write will bring its fields back.
            prepared = self.prepare(&Rules { assumes_fields: true, ..rules.clone() }, &request.source).await?;
        }
        if let Some(first) = prepared.refused.first().first() {
            return Err(Failure::new(first.code, format!("a row is rejected: {}", first.reason)));
        }
        let context = &self.for_one_write(context);
        let frames = prepared.frames.iter().flat_map(|(shard, frames)| frames.iter().map(move |frame| (*shard, frame)));
        let checks = frames.map(|(shard, frame)| self.check_series(context, shard, rules.database.id, frame));
        try_join_all(Vec::from_iter(checks)).await?;
        self.rates.add_points(&rules.map, database, prepared.points_total(), self.env.clock.now());
        Ok(())
    }

    async fn check_series(
        &self,
        context: &RequestContext,
        shard: ShardId,
        database: DatabaseId,
        frame: &EncodedFrame,
    ) -> Result<(), Failure> {
        let frame = frame.bytes.clone();
        let request = v1::RefusedSeriesRequest { shard: shard.0, database: database.0, frame, ..Default::default() };
        let v1::RefusedSeriesReply { series, reason } = self.cluster.refused_series(context, request).await?;
        if series.is_empty() {
            return Ok(());
        }
        // Nodes before 0.6 give no reason.
        let reason = if reason.is_empty() { "its database or a node is at its limit of series" } else { &reason };
        Err(Failure::new(Code::SeriesLimit, format!("a row is rejected: the series is new, and {reason}")))
    }

    /// Stores a batch, and returns the number of refused rows with the first reason, if there are any.
    pub(crate) async fn write_output(
        &self,
        context: &RequestContext,
        database: &str,
        rows: Vec<OutputRow>,
        ids: RequestIds,
        commit: Option<AdmittedCommit>,
    ) -> Result<Option<(u64, String)>, Failure> {
        if rows.is_empty() {
            return Ok(None);
        }
        let source = source_of(rows);
        let write = || async {
            let _held = self.budget.reserve(source.bytes())?;
            let (clock, origin) = match commit {
                Some(AdmittedCommit(clock)) => (clock, WriteOrigin::AdmittedCommit),
                None => (self.cluster.clock().plausible(), WriteOrigin::Statement),
            };
            let request = WriteRequest { database, source: source.clone(), ids, clock, origin };
            let mut attempts = WriteAttempts::default();
            attempts.is_counted = commit.is_some();
            self.write_rest(&self.for_one_write(context), &request, attempts).await.map_err(|failed| failed.failure)
        };
        Ok(describe(&self.despite_overload(context, write).await?.refused))
    }

    /// Waits out an overload, because the client could only begin the whole statement again.
    async fn despite_overload<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        context: &RequestContext,
        attempt: impl Fn() -> F,
    ) -> Result<T, Failure> {
        loop {
            let failure = match attempt().await {
                Ok(done) => return Ok(done),
                Err(failure) => failure,
            };
            let pause = Duration::from_millis(failure.retry_after_ms.unwrap_or(OVERLOAD_PAUSE_MS).into());
            if failure.kind() != Kind::Overloaded || self.env.clock.now() + pause >= context.deadline {
                return Err(failure);
            }
            self.env.clock.sleep(pause).await;
        }
    }

    fn for_one_write(&self, context: &RequestContext) -> RequestContext {
        context.until(context.deadline.min(self.env.clock.now() + self.config.request_timeout()))
    }
}

fn source_of(rows: Vec<OutputRow>) -> Source {
    let bytes = rows.iter().map(OutputRow::bytes).sum();
    Source::Rows { rows: Arc::new(rows.into_iter().map(wire_row).collect()), bytes }
}

/// Begins the reason with the words that clients of InfluxDB look for.
fn describe(refused: &RefusedRows) -> Option<(u64, String)> {
    let first = refused.first().first()?;
    let phrase = match first.cause {
        Cause::Age => "points beyond retention policy: ",
        Cause::Series => "max-series-per-database limit exceeded: ",
        Cause::Type | Cause::Form => "",
    };
    Some((refused.total(), format!("{phrase}{}", first.reason)))
}

fn wire_row(OutputRow { measurement, tags, time, fields }: OutputRow) -> v1::Row {
    let tags = tags.into_iter().map(|(key, value)| v1::Tag { key: key.to_string(), value: value.to_string() });
    let fields =
        fields.into_iter().map(|(name, value)| v1::Field { name: name.to_string(), value: Some(wire_value(value)) });
    v1::Row { measurement: measurement.to_string(), tags: tags.collect(), time: Some(time), fields: fields.collect() }
}

fn wire_value(value: Value) -> v1::field::Value {
    match value {
        Value::F64(number) => v1::field::Value::F64(number),
        Value::I64(number) => v1::field::Value::I64(number),
        Value::U64(number) => v1::field::Value::U64(number),
        Value::Bool(truth) => v1::field::Value::Boolean(truth),
        Value::Str(text) => v1::field::Value::Text(text),
    }
}
