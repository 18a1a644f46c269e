//! Writes of one row for each of many series, over all shards, and their count at the end.

use std::cell::Cell;
use std::time::Duration;

use meridian_client::Sessions;
use meridian_env::{Env, deadline};
use meridian_proto::v1;
use meridian_proto::v1::data_client::DataClient;
use meridian_types::{Failure, Value};
use tonic::transport::Channel;

use crate::call;
use crate::registers::TrialError;
use crate::rows::DATABASE;

const MEASUREMENT: &str = "beat";
/// Pause between two tries of a write.
const AGAIN: Duration = Duration::from_millis(10);
/// Time after which a write is given up, and the trial has failed.
const WRITE_MAX: Duration = Duration::from_secs(30);

/// A client that writes through one router.
pub(crate) struct Beat {
    env: Env,
    channel: Channel,
    sessions: Sessions,
    series: u64,
    /// Acknowledged so far.
    rows: Cell<u64>,
    /// Time of the last rows. Each request has a later one, so that none overwrites another.
    time: Cell<i64>,
    has_given_up: Cell<bool>,
}

impl Beat {
    /// Writes rows of so many series at a time to the router at `front`.
    pub(crate) fn new(env: &Env, front: &str, series: u64) -> Self {
        let (channel, sessions) = (meridian_client::connect(env, front), Sessions::new(env));
        Self {
            env: env.clone(),
            channel,
            sessions,
            series,
            rows: Cell::new(0),
            time: Cell::new(0),
            has_given_up: Cell::new(false),
        }
    }

    /// Returns the number of acknowledged rows.
    pub(crate) fn rows(&self) -> u64 {
        self.rows.get()
    }

    /// Sends one row of each series until they are acknowledged. Returns the time that this took.
    pub(crate) async fn write(&self) -> Duration {
        let began = self.env.clock.now();
        if deadline(&*self.env.clock, began + WRITE_MAX, self.write_until_acked()).await.is_err() {
            self.has_given_up.set(true);
        }
        self.env.clock.now() - began
    }

    async fn write_until_acked(&self) {
        self.time.set(self.env.clock.wall().nanos().max(self.time.get() + 1));
        let (pending, time, count) = (self.sessions.request(), self.time.get(), self.rows.get());
        let row = |host: u64| v1::Row {
            measurement: MEASUREMENT.into(),
            tags: vec![v1::Tag { key: "host".into(), value: format!("h{host}") }],
            time: Some(time),
            fields: vec![v1::Field { name: "count".into(), value: Some(v1::field::Value::U64(count)) }],
        };
        let request = v1::WriteRequest {
            database: DATABASE.into(),
            request: Some(pending.id.into()),
            pending_from: pending.pending_from(),
            rows: (0..self.series).map(row).collect(),
            ..Default::default()
        };
        loop {
            let mut client = DataClient::new(self.channel.clone());
            match call::call(&self.env, client.write(request.clone())).await {
                Ok(reply) if reply.error.is_none() && reply.rejected_total == 0 => break,
                _ => self.env.clock.sleep(AGAIN).await,
            }
        }
        self.rows.set(self.rows.get() + self.series);
    }

    /// Checks that every write was acknowledged, and that all their rows are there.
    pub(crate) async fn check(&self) -> Result<(), TrialError> {
        if self.has_given_up.get() {
            return Err(TrialError::Liveness(format!("a write was not acknowledged in {} s", WRITE_MAX.as_secs())));
        }
        let found = self.count().await?;
        if found == self.rows() {
            return Ok(());
        }
        Err(TrialError::Liveness(format!("{} rows were acknowledged and {found} are there", self.rows())))
    }

    async fn count(&self) -> Result<u64, TrialError> {
        let select = v1::Select {
            database: DATABASE.into(),
            measurement: MEASUREMENT.into(),
            aggregates: vec![v1::Aggregate::Count.into()],
            ..Default::default()
        };
        let answer = call::query(&self.env, self.channel.clone(), select).await;
        let (_, rows) = answer.map_err(|failure: Failure| TrialError::Liveness(failure.message))?;
        match rows.first().and_then(|row| row.values.first()) {
            Some(Some(Value::U64(count))) => Ok(*count),
            other => Err(TrialError::Harness(format!("a count of {other:?}"))),
        }
    }
}
