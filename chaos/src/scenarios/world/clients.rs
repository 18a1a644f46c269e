//! The only client of a database. It writes one row after the other, and counts them after each through any router.

use std::cell::Cell;

use meridian_proto::v1;
use meridian_proto::v1::data_client::DataClient;
use meridian_trial::call::call;
use meridian_types::{Code, Failure};

use super::deployment::World;
use crate::checks::{Checked, violation};
use crate::scenarios::testbed::{is_transient, must_succeed};

const MEASUREMENT: &str = "m";
/// Series over which the rows are spread.
const SERIES: u64 = 50;

pub(super) struct CountingClient<'a> {
    world: &'a World<'a>,
    database: String,
    /// Number of rows that were acknowledged and counted.
    rows: Cell<u64>,
}

impl<'a> CountingClient<'a> {
    pub(super) fn new(world: &'a World<'a>, database: String) -> Self {
        Self { world, database, rows: Cell::new(0) }
    }

    /// Ends only if an answer is wrong. A row is sent until it is acknowledged, so each count is known exactly.
    pub(super) async fn run(&self) -> Checked {
        let start = self.world.bed.env.clock.wall().nanos();
        loop {
            let number = self.rows.get();
            self.insist("a write", async || self.write(number, start + number.cast_signed()).await).await?;
            let counted = self.insist("a count", async || self.count().await).await?;
            if counted != number + 1 {
                return Err(violation(format!("{} has {counted} of {} rows", self.database, number + 1)));
            }
            self.rows.set(counted);
            self.world.bed.count("counted row");
            self.world.bed.sleep_ms(0..1_500).await;
        }
    }

    /// Waits until a row that is sent after this call has been counted.
    pub(super) async fn wait_for_progress(&self) -> Checked {
        let wanted = self.rows.get() + 2;
        let stuck = || Failure::new(Code::NotReady, format!("{} stays at {} rows", self.database, self.rows.get()));
        let is_reached = async || if self.rows.get() >= wanted { Ok(()) } else { Err(stuck()) };
        self.world.bed.retry("a client goes on", is_reached).await
    }

    /// Repeats a call for as long as faults explain its failure.
    async fn insist<T>(&self, step: &str, attempt: impl AsyncFn() -> Result<T, Failure>) -> Checked<T> {
        loop {
            match attempt().await {
                Err(failure) if is_transient(&failure) => self.world.bed.sleep_ms(100..300).await,
                outcome => return must_succeed(step, outcome),
            }
        }
    }

    async fn write(&self, number: u64, time: i64) -> Result<(), Failure> {
        let row = v1::Row {
            measurement: MEASUREMENT.into(),
            tags: vec![v1::Tag { key: "host".into(), value: format!("h{}", number % SERIES) }],
            time: Some(time),
            fields: vec![v1::Field { name: "v".into(), value: Some(v1::field::Value::U64(number)) }],
        };
        let request = v1::WriteRequest { database: self.database.clone(), rows: vec![row], ..Default::default() };
        let reply = call(&self.world.bed.env, DataClient::new(self.world.draw_router()).write(request)).await?;
        reply.error.map_or(Ok(()), |error| Err(error.into()))
    }

    async fn count(&self) -> Result<u64, Failure> {
        let request = v1::CountRequest {
            database: self.database.clone(),
            measurement: MEASUREMENT.into(),
            range: Some(v1::TimeRange { start: 0, end: 1 << 62 }),
            ..Default::default()
        };
        Ok(call(&self.world.bed.env, DataClient::new(self.world.draw_router()).count(request)).await?.rows)
    }
}
