//! A channel to one server, or to any of several routers. It chooses a router for each connection, and never repeats a
//! call.

mod connection; // a connection that can be given up
#[cfg(test)]
mod tests;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use meridian_env::{ChannelSettings, Conn, Env, Listener, Net, TlsEndpoint, channel, deadline};
use meridian_proto::{failure_of, v1};
use meridian_types::{Code, Failure};
use tonic::transport::Channel;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use self::connection::AbortableIo;

/// Time that a router has to answer before the next one is asked as well.
const HEAD_START: Duration = Duration::from_millis(250);
/// Longest wait for a router to report that it is ready.
const PROBE_MAX: Duration = Duration::from_secs(2);
/// Pause between two health checks of the router in use.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Makes a channel to a server at `host:port`, for programs that call one server's services themselves.
pub fn connect(env: &Env, address: &str) -> Channel {
    channel(Arc::clone(&env.net), address, ChannelSettings::default())
}

/// Makes a channel to the first of these routers (`host:port`) that is ready. They must belong to one cluster.
///
/// The channel moves on when its router is dead or silent, or is not ready while another one is. Calls that are under
/// way then end with an unknown outcome; a [`crate::Writer`] sends them again under the same request ids. Without any
/// address, every call fails.
pub fn connect_any(env: &Env, addresses: impl IntoIterator<Item = impl AsRef<str>>) -> Channel {
    let addresses: Arc<[String]> = addresses.into_iter().map(|address| address.as_ref().to_owned()).collect();
    if let [only] = &*addresses {
        return connect(env, only);
    }
    let mut settings = ChannelSettings::default();
    settings.connect += PROBE_MAX + HEAD_START * addresses.len() as u32;
    let authority = addresses.first().cloned().unwrap_or_default();
    channel(Arc::new(RouterList { env: env.clone(), addresses }), &authority, settings)
}

/// Routers in the order of preference. As a network, it leads every connection to one of them.
#[derive(Clone, Debug)]
struct RouterList {
    env: Env,
    addresses: Arc<[String]>,
}

/// Result of asking one router.
#[derive(Debug)]
enum RouterHealth {
    Ready,
    /// The server answers, but has not reported that it is ready.
    Alive,
    Unreachable(Failure),
}

impl RouterList {
    async fn open(self) -> io::Result<Conn> {
        let chosen = match self.first_ready().await {
            Ok(ready) => ready,
            Err(health) => self.fallback(&health)?,
        };
        let address = &self.addresses[chosen];
        tracing::debug!(address, "connecting to a router");
        let connection = self.env.net.connect(address).await?;
        let io = Box::new(AbortableIo::new(connection.io, self.superseded(chosen).boxed()));
        Ok(Conn { io, ..connection })
    }

    /// Returns the index of the first router that reports to be ready, or else the health of each one.
    async fn first_ready(&self) -> Result<usize, Vec<RouterHealth>> {
        let mut waiting = 0..self.addresses.len();
        let mut probes = FuturesUnordered::new();
        let mut unready = Vec::new();
        loop {
            if let Some(index) = waiting.next() {
                probes.push(self.probe(&self.addresses[index]).map(move |health| (index, health)));
            }
            match deadline(&*self.env.clock, self.env.clock.now() + HEAD_START, probes.next()).await {
                Ok(Some((index, RouterHealth::Ready))) => return Ok(index),
                Ok(Some(probed)) => unready.push(probed),
                Ok(None) => break,
                Err(_) => {}
            }
        }
        unready.sort_unstable_by_key(|(index, _)| *index);
        Err(unready.into_iter().map(|(_, health)| health).collect())
    }

    /// Asks for a router's health. Unlike a check, a watch opens at once, which tells a slow router from a dead one.
    async fn probe(&self, address: &str) -> RouterHealth {
        let clock = &*self.env.clock;
        let end = clock.now() + PROBE_MAX;
        let mut client = HealthClient::new(connect(&self.env, address));
        let mut reports = match deadline(clock, end, client.watch(health_request())).await {
            Ok(Ok(opened)) => opened.into_inner(),
            // A proxy need not pass health checks on.
            Ok(Err(status)) if matches!(status.code(), tonic::Code::Unimplemented | tonic::Code::NotFound) => {
                return RouterHealth::Alive;
            }
            Ok(Err(status)) => return RouterHealth::Unreachable(failure_of(&status, false)),
            Err(_) => return RouterHealth::Unreachable(Failure::new(Code::Unreachable, "no answer")),
        };
        match deadline(clock, end, reports.message()).await {
            Ok(Ok(Some(report))) if report.status() == ServingStatus::Serving => RouterHealth::Ready,
            _ => RouterHealth::Alive,
        }
    }

    /// Chooses among routers of which none is ready. One that answers may serve some calls, or explain the outage.
    fn fallback(&self, health: &[RouterHealth]) -> io::Result<usize> {
        let mut failures = Vec::new();
        for (index, health) in health.iter().enumerate() {
            let RouterHealth::Unreachable(failure) = health else { return Ok(index) };
            failures.push(failure);
        }
        if failures.is_empty() {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the list of routers is empty"));
        }
        // The caller needs the original error, to know that retries are futile.
        if failures.iter().all(|failure| failure.code == Code::Tls) {
            return Ok(0);
        }
        let causes: Vec<_> = self.addresses.iter().zip(failures).map(|(at, why)| format!("{at}: {why}")).collect();
        Err(io::Error::other(format!("no router could be reached: {}", causes.join("; "))))
    }

    /// Resolves when the router in use is not ready and another one is. Keep-alive pings detect a silent one.
    async fn superseded(self, current: usize) -> io::Error {
        let address = &self.addresses[current];
        let mut client = HealthClient::new(connect(&self.env, address));
        loop {
            self.env.clock.sleep(CHECK_INTERVAL).await;
            let report = client.check(health_request()).await;
            if report.is_ok_and(|report| report.get_ref().status() == ServingStatus::NotServing)
                && self.first_ready().await.is_ok_and(|ready| ready != current)
            {
                return io::Error::new(io::ErrorKind::ConnectionAborted, format!("the router {address} is not ready"));
            }
        }
    }
}

/// Asks for a service that routers have and storage nodes do not.
fn health_request() -> HealthCheckRequest {
    HealthCheckRequest { service: v1::data_server::SERVICE_NAME.to_owned() }
}

impl Net for RouterList {
    fn listen(&self, at: &str) -> BoxFuture<'static, io::Result<Box<dyn Listener>>> {
        self.env.net.listen(at)
    }

    fn connect(&self, _: &str) -> BoxFuture<'static, io::Result<Conn>> {
        self.clone().open().boxed()
    }

    fn tls(&self) -> Option<&TlsEndpoint> {
        self.env.net.tls()
    }

    fn resolve(&self, to: &str) -> BoxFuture<'static, io::Result<()>> {
        self.env.net.resolve(to)
    }
}
