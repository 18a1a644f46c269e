//! `meridian dev --demo`: writes the readings of simulated sensors through the router, like any other client.
//!
//! A row that is written again replaces itself with the same values. So a restart or a retry need not know what is
//! stored, and leaves neither duplicates nor gaps.

mod expiry; // deletes old readings
mod weather; // readings of the sensors, pure

use std::convert::Infallible;
use std::ops::Range;
use std::time::Duration;

use meridian_client::{BearerToken, Writer, WriterSettings, connect};
use meridian_commands::server::until_settled;
use meridian_commands::terminal::output;
use meridian_env::{Env, Secret, deadline};
use meridian_proto::v1::admin_client::AdminClient;
use meridian_proto::{failure_of, v1};
use meridian_types::{Code, Failure, Kind, Timestamp, ValueRef};

use self::expiry::DemoExpiry;
use self::weather::{Device, SensorReading};
use super::READY_MAX;

const DATABASE: &str = "demo";
const MEASUREMENT: &str = "sensors";
const SECOND_NANOS: i64 = 1_000_000_000;
const MINUTE_SECONDS: i64 = 60;
const HISTORY_SECONDS: i64 = 24 * 60 * MINUTE_SECONDS;
/// Time that is filled in by the second after an outage or a suspend. The time before it is filled in by the minute.
const BACKLOG_SECONDS: i64 = 5 * MINUTE_SECONDS;

/// Writer of the demo data.
#[derive(Debug)]
pub(super) struct DemoWriter {
    env: Env,
    writer: Writer,
    expiry: DemoExpiry,
    /// Unix time from which rows are still to be written.
    next_second: i64,
}

impl DemoWriter {
    /// Stores the history through the router whose gRPC address is `router`.
    pub(super) async fn start(env: &Env, router: &str, secret: Option<&Secret>) -> Result<Self, Failure> {
        let token = secret.map(|secret| BearerToken::new(secret.expose())).transpose()?.unwrap_or_default();
        let database = create_database(env, router, token.clone()).await?;
        let expiry = DemoExpiry::new(env, router, token.clone());
        let writer = Writer::open_with_token(env, connect(env, router), token, DATABASE, WriterSettings::default());
        let next_second = env.clock.wall().nanos() / SECOND_NANOS;
        let mut demo = Self { env: env.clone(), writer, expiry, next_second };
        demo.store(history(&database, next_second)).await?;
        Ok(demo)
    }

    /// Writes new rows, and deletes old ones.
    pub(super) async fn run(self) -> Infallible {
        tokio::select! {
            biased;
            never = self.expiry.clone().run() => never,
            never = self.write_forever() => never,
        }
    }

    /// Writes a row for each device every second. Says once that writes do not succeed, and once that they do again.
    async fn write_forever(mut self) -> Infallible {
        let mut was_stored = true;
        loop {
            let end = self.env.clock.wall().nanos() / SECOND_NANOS + 1;
            let stored = self.store(backlog(self.next_second..end)).await;
            match &stored {
                Err(failure) if was_stored => output::say(&format!("demo: writes are interrupted: {failure}")),
                Ok(()) if !was_stored => output::say("demo: writes have resumed"),
                _ => {}
            }
            was_stored = stored.is_ok();
            if !stored.is_err_and(|failure| matches!(failure.kind(), Kind::Retry | Kind::Unknown)) {
                self.next_second = end;
            }
            let rest_nanos = SECOND_NANOS - self.env.clock.wall().nanos().rem_euclid(SECOND_NANOS);
            self.env.clock.sleep(Duration::from_nanos(rest_nanos.unsigned_abs())).await;
        }
    }

    /// Writes the rows of these Unix times, and waits for their outcome.
    async fn store(&mut self, seconds: impl Iterator<Item = i64>) -> Result<(), Failure> {
        let pushed = self.push(seconds).await;
        // A writer that has too many refused rows takes no more until it is flushed. The report has the cause.
        self.writer.flush().await?.all_stored().and(pushed)
    }

    async fn push(&mut self, seconds: impl Iterator<Item = i64>) -> Result<(), Failure> {
        let series: Vec<_> = Device::all().map(|device| self.writer.series(MEASUREMENT, &device.tags())).collect();
        for second in seconds {
            let time = Timestamp::default().saturating_add(second * SECOND_NANOS);
            for (device, series) in Device::all().zip(&series) {
                let SensorReading { temperature, humidity } = device.read(second);
                let fields = [("temperature", ValueRef::F64(temperature)), ("humidity", ValueRef::F64(humidity))];
                self.writer.push_to(series, time, &fields).await?;
            }
        }
        Ok(())
    }
}

/// Creates the database unless it exists, and returns its settings.
async fn create_database(env: &Env, router: &str, token: BearerToken) -> Result<v1::Database, Failure> {
    let mut admin = AdminClient::with_interceptor(connect(env, router), token);
    let request = v1::CreateDatabaseRequest { name: DATABASE.into(), if_absent: true, ..Default::default() };
    let end = env.clock.now() + READY_MAX;
    let reply = until_settled(env, end, async || {
        match deadline(&*env.clock, end, admin.create_database(request.clone())).await {
            Ok(reply) => reply.map_err(|status| failure_of(&status, true)),
            Err(_) => Err(Failure::new(Code::Unknown, format!("the router at {router} does not answer"))),
        }
    });
    Ok(reply.await?.into_inner().database.unwrap_or_default())
}

/// Returns the minutes of the day before `end`, without those that the database's retention refuses, or is about to.
fn history(database: &v1::Database, end: i64) -> impl Iterator<Item = i64> {
    let retained = (database.retention > 0).then(|| end - database.retention / SECOND_NANOS + MINUTE_SECONDS);
    let kept = database.kept_from.map(|nanos| nanos / SECOND_NANOS + 1);
    let start = [retained, kept].into_iter().flatten().fold(end - HISTORY_SECONDS, i64::max);
    (start..end).filter(|second| second % MINUTE_SECONDS == 0)
}

/// Returns the times to write of those that are due.
fn backlog(Range { start, end }: Range<i64>) -> impl Iterator<Item = i64> {
    let due = start.max(end - HISTORY_SECONDS)..end;
    due.filter(move |second| second % MINUTE_SECONDS == 0 || *second >= end - BACKLOG_SECONDS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000;

    #[test]
    fn every_start_writes_the_same_minutes() {
        let [first, later] = [NOW, NOW + 7].map(|end| history(&v1::Database::default(), end).collect::<Vec<_>>());
        assert_eq!((first.len(), later.len()), (1_440, 1_440));
        assert_eq!(first[1..], later[..1_439]);
    }

    #[test]
    fn the_history_stays_within_the_retention() {
        let hour = v1::Database { retention: 3_600 * SECOND_NANOS, ..Default::default() };
        assert_eq!(history(&hour, NOW).count(), 59);
        let extended = v1::Database { kept_from: Some((NOW - 150) * SECOND_NANOS), ..hour };
        assert!(history(&extended, NOW).eq([NOW - 120, NOW - 60]));
    }

    #[test]
    fn the_backlog_is_bounded() {
        assert!(backlog(NOW - 90..NOW).eq(NOW - 90..NOW));
        assert_eq!(backlog(0..NOW).count(), 1_435 + 300);
    }
}
