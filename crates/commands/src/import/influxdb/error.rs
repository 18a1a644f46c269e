//! Reasons why InfluxDB gives no answer, their remedies, and the pauses between tries.

use meridian_archive::TransportError;
use meridian_env::{Backoff, Instant};
use meridian_types::{Code, Failure};

use crate::failure::CliError;
use crate::server::Server;

const BACKOFF: Backoff = Backoff::from_millis(100, 5_000);

#[derive(Debug, thiserror::Error)]
pub(super) enum SourceError {
    /// The same request may succeed after a pause.
    #[error("InfluxDB is unavailable: {0}")]
    Unavailable(String),
    /// A query for a shorter time may succeed.
    #[error("InfluxDB did not complete a query: {0}")]
    Incomplete(String),
    #[error("InfluxDB requires valid credentials")]
    Unauthenticated,
    #[error("InfluxDB does not let these credentials read the database")]
    Forbidden,
    #[error("{0}")]
    Tls(String),
    #[error("{0}")]
    Proxy(String),
    #[error("the server does not respond like InfluxDB: {0}")]
    Malformed(String),
}

impl SourceError {
    pub(super) fn malformed(reason: impl ToString) -> Self {
        Self::Malformed(reason.to_string())
    }

    pub(super) fn from_json(error: serde_json::Error) -> Self {
        Self::Malformed(format!("unexpected JSON: {error}"))
    }
}

impl From<TransportError> for SourceError {
    fn from(error: TransportError) -> Self {
        match error {
            TransportError::Network(text) => Self::Unavailable(text),
            TransportError::Tls(text) => Self::Tls(text),
            TransportError::Proxy(text) => Self::Proxy(text),
        }
    }
}

impl From<SourceError> for CliError {
    fn from(error: SourceError) -> Self {
        let (code, help) = match error {
            SourceError::Unavailable(_) => (Code::Unreachable, "check the URL, and that InfluxDB is running"),
            SourceError::Incomplete(_) => {
                (Code::BadQuery, "see InfluxDB's log, and its settings max-select-*, max-row-limit and query-timeout")
            }
            SourceError::Unauthenticated => (
                Code::Unauthenticated,
                "set INFLUX_USERNAME and INFLUX_PASSWORD, or INFLUX_TOKEN, or give --influxdb-credentials FILE",
            ),
            SourceError::Forbidden => (Code::Forbidden, "use a user or a token of InfluxDB that may read it"),
            SourceError::Tls(_) => (Code::Tls, "check the URL, or name InfluxDB's CA with --influxdb-ca-cert FILE"),
            SourceError::Proxy(_) => (Code::BadRequest, "NO_PROXY lists the hosts that are reached without a proxy"),
            SourceError::Malformed(_) => {
                (Code::BadRequest, "check the scheme, port and path of the URL: /ping and /query are added to it")
            }
        };
        Self::with_help(Failure::new(code, error.to_string()), help)
    }
}

/// Pauses between the tries of one request, for as long as `--timeout` from its first failure.
#[derive(Debug, Default)]
pub(super) struct Retries {
    deadline: Option<Instant>,
    failures: u32,
}

impl Retries {
    /// Waits for the next try, or returns the error if there is none.
    pub(super) async fn wait(&mut self, server: &Server, error: SourceError) -> Result<(), SourceError> {
        let deadline = *self.deadline.get_or_insert_with(|| server.deadline());
        if !matches!(error, SourceError::Unavailable(_)) || server.env.clock.now() >= deadline {
            return Err(error);
        }
        tracing::debug!(%error, "asking again");
        server.env.clock.sleep(BACKOFF.pause(&server.env.rng, self.failures)).await;
        self.failures += 1;
        Ok(())
    }
}
