//! Deletes the old readings of the demo's own devices. A retention of the database would also take the rows that people
//! write there, and refuse their old files.

use std::convert::Infallible;
use std::time::Duration;

use meridian_client::{BearerToken, connect};
use meridian_commands::terminal::output;
use meridian_env::{Env, deadline};
use meridian_proto::v1::data_client::DataClient;
use meridian_proto::{failure_of, v1};
use meridian_types::{Code, Failure, Timestamp};

use super::weather::Device;
use super::{DATABASE, HISTORY_SECONDS, MEASUREMENT, READY_MAX, SECOND_NANOS};

/// Age at which a reading is deleted.
const KEPT_NANOS: i64 = 2 * HISTORY_SECONDS * SECOND_NANOS;
const DELETE_EVERY: Duration = Duration::from_hours(1);

/// See the module.
#[derive(Clone, Debug)]
pub(super) struct DemoExpiry {
    env: Env,
    router: String,
    token: BearerToken,
}

impl DemoExpiry {
    pub(super) fn new(env: &Env, router: &str, token: BearerToken) -> Self {
        Self { env: env.clone(), router: router.to_owned(), token }
    }

    /// Deletes at once, and then every hour.
    pub(super) async fn run(self) -> Infallible {
        loop {
            if let Err(failure) = self.delete_old_readings().await {
                output::say(&format!("demo: old readings may stay for another hour: {failure}"));
            }
            self.env.clock.sleep(DELETE_EVERY).await;
        }
    }

    async fn delete_old_readings(&self) -> Result<(), Failure> {
        let clock = &*self.env.clock;
        let mut data = DataClient::with_interceptor(connect(&self.env, &self.router), self.token.clone());
        let range = v1::TimeRange { start: Timestamp::MIN.nanos(), end: clock.wall().nanos() - KEPT_NANOS };
        let equals = |(tag, value): (&str, &str)| v1::Matcher {
            tag: tag.to_owned(),
            op: v1::MatchOp::Eq.into(),
            value: value.to_owned(),
        };
        for device in Device::all() {
            let request = v1::DeleteRequest {
                database: DATABASE.to_owned(),
                measurement: Some(MEASUREMENT.to_owned()),
                matchers: device.tags().tags().map(equals).collect(),
                range: Some(range),
                ..Default::default()
            };
            let reply = deadline(clock, clock.now() + READY_MAX, data.delete(request)).await;
            let reply = reply.map_err(|_| Failure::new(Code::Unknown, "the router does not answer"))?;
            reply.map_err(|status| failure_of(&status, true))?;
        }
        Ok(())
    }
}
