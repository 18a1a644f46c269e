//! Connection to the router that commands talk to: connects, bounds the wait for answers, and turns errors into
//! failures. Only [`until_settled`] sends a request twice.

mod diagnosis; // finds out what answers at a wrong address
mod retry; // repeats a request until its outcome is certain

use std::io;
use std::sync::OnceLock;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use meridian_backup::AdminSession;
use meridian_client::{BatchWriter, BearerToken, ChangeReader, connect_any};
use meridian_env::{Env, Instant, TlsError, deadline};
use meridian_proto::failure_of;
use meridian_proto::v1::ChangesRequest;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_proto::v1::data_client::DataClient;
use meridian_proto::v1::diagnostics_client::DiagnosticsClient;
use meridian_proto::v1::operations_client::OperationsClient;
use meridian_proto::v1::prometheus_client::PrometheusClient;
use meridian_proto::v1::tasks_client::TasksClient;
use meridian_types::{Code, Failure, limits};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tonic::Status;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Channel;

pub use self::diagnosis::ServerRole;
pub use self::retry::until_settled;
use crate::address;
use crate::failure::CliError;

/// Longest wait for a first connection. It is short, because a person waits.
const CONNECT_MAX: Duration = Duration::from_secs(5);

/// Longest wait of a worker process for one answer of its router.
const PARENT_TIMEOUT: Duration = Duration::from_secs(30);
/// Preface of HTTP/2, and empty settings.
const HTTP2_GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

/// A channel that sends the command's token with each call.
pub(crate) type RouterChannel = InterceptedService<Channel, BearerToken>;

/// A client of the service `Operations`.
pub(crate) type Operations = OperationsClient<RouterChannel>;

/// The routers of a command, and how long to wait for them.
#[derive(Debug)]
pub struct Server {
    /// Access to the clock, the network and the rest of the system.
    pub(crate) env: Env,
    /// Value of `--server`: one address, or several with commas between them.
    address: String,
    token: BearerToken,
    timeout: Duration,
    /// The first address that has accepted a connection.
    reached: OnceLock<String>,
    /// In a worker process, the only way to its router.
    parent: Option<Channel>,
}

impl Server {
    /// Makes a client of the router at `address`. Does not connect yet.
    pub fn new(env: Env, address: String, token: BearerToken, timeout: meridian_types::Duration) -> Self {
        Self {
            env,
            address,
            token,
            timeout: Duration::from_nanos(timeout.nanos().unsigned_abs()),
            reached: OnceLock::new(),
            parent: None,
        }
    }

    /// Makes the client of a worker process, whose network has one connection: that to its router.
    pub(crate) fn of_parent(env: Env, token: BearerToken) -> Self {
        let address = "router:7171".to_owned();
        let parent = Some(connect_any(&env, [&address]));
        Self { env, address, token, timeout: PARENT_TIMEOUT, reached: OnceLock::new(), parent }
    }

    /// Returns a client of the router's `Data` service, after a check that the router can be reached.
    pub(crate) async fn data(&self) -> Result<DataClient<RouterChannel>, CliError> {
        Ok(DataClient::new(self.channel().await?)
            .max_decoding_message_size(limits::MESSAGE_BYTES_MAX)
            .max_encoding_message_size(limits::MESSAGE_BYTES_MAX))
    }

    /// Returns a client of the router's `Admin` service, after a check that the router can be reached.
    pub(crate) async fn admin(&self) -> Result<AdminClient<RouterChannel>, CliError> {
        Ok(AdminClient::new(self.channel().await?).max_decoding_message_size(limits::MESSAGE_BYTES_MAX))
    }

    /// Returns a client of the router's `Prometheus` service, after a check that the router can be reached.
    pub(crate) async fn prometheus(&self) -> Result<PrometheusClient<RouterChannel>, CliError> {
        Ok(PrometheusClient::new(self.channel().await?).max_decoding_message_size(limits::MESSAGE_BYTES_MAX))
    }

    /// Returns a client of the service for tasks.
    pub(crate) async fn tasks(&self) -> Result<TasksClient<RouterChannel>, CliError> {
        Ok(TasksClient::new(self.channel().await?).max_decoding_message_size(limits::MESSAGE_BYTES_MAX))
    }

    /// Returns a client of the router's `Diagnostics` service.
    pub(crate) async fn diagnostics(&self) -> Result<DiagnosticsClient<RouterChannel>, CliError> {
        Ok(DiagnosticsClient::new(self.channel().await?).max_decoding_message_size(limits::MESSAGE_BYTES_MAX))
    }

    /// Calls the router's `Operations` service. Each of its calls may be repeated, and is until its outcome is known.
    pub(crate) async fn operate<R: Clone, T>(
        &self,
        method: impl AsyncFn(&mut Operations, R) -> Result<tonic::Response<T>, Status>,
        request: R,
    ) -> Result<T, CliError> {
        let client = OperationsClient::new(self.channel().await?).max_decoding_message_size(limits::MESSAGE_BYTES_MAX);
        let by = self.deadline();
        let call = async || self.change(method(&mut client.clone(), request.clone()), by).await;
        Ok(until_settled(&self.env, by, call).await.map_err(about_release)?.into_inner())
    }

    /// Returns a session for a backup, a restore or a recovery, after a check that the router can be reached.
    pub(crate) async fn session(&self) -> Result<AdminSession, CliError> {
        let session = AdminSession::new(&self.env, self.connect().await?, self.token.clone(), self.timeout);
        Ok(session.on_progress(crate::backup::say_progress))
    }

    /// Returns a reader of the change feed, after a check that the router can be reached.
    pub(crate) async fn changes(&self, request: ChangesRequest) -> Result<ChangeReader, CliError> {
        let reader = ChangeReader::open_with_token(&self.env, self.connect().await?, self.token.clone(), request);
        Ok(reader.with_patience(self.timeout))
    }

    /// Returns a writer with up to `parallel` requests under way, after a check that the router can be reached.
    pub(crate) async fn writer<T>(&self, parallel: usize) -> Result<BatchWriter<T>, CliError> {
        let router = (self.connect().await?, self.token.clone());
        Ok(BatchWriter::new(&self.env, router, &self.address, parallel, self.timeout))
    }

    async fn channel(&self) -> Result<RouterChannel, CliError> {
        Ok(InterceptedService::new(self.connect().await?, self.token.clone()))
    }

    /// Opens and closes one connection before it makes the channel. A channel reports a failed connect like any broken
    /// connection, after which the request may or may not have been executed. An address where nothing listens is the
    /// commonest mistake, and this check makes it a certain failure.
    async fn connect(&self) -> Result<Channel, CliError> {
        if let Some(parent) = &self.parent {
            return Ok(parent.clone());
        }
        let addresses = self.check_address()?;
        let at = self.env.clock.now() + CONNECT_MAX.min(self.timeout);
        let mut probes: FuturesUnordered<_> = addresses
            .iter()
            .map(|address| async move { (address, deadline(&*self.env.clock, at, self.probe(address)).await) })
            .collect();
        let mut causes = Vec::new();
        let mut tls_failure = None;
        while let Some((address, probed)) = probes.next().await {
            match probed {
                Ok(Ok(())) => {
                    self.reached.get_or_init(|| address.clone());
                    return Ok(connect_any(&self.env, &addresses));
                }
                Ok(Err(error)) if TlsError::of(&error).is_some() => {
                    tls_failure = Some(Failure::new(Code::Tls, error.to_string()));
                }
                Ok(Err(error)) => causes.push(format!("{address}: {error}")),
                Err(_) => causes.push(format!("{address}: no answer")),
            }
        }
        Err(tls_failure.map_or_else(|| unreachable(&causes), CliError::from))
    }

    /// Connects. With TLS, also waits for the server's first byte: it refuses a certificate only after the handshake.
    async fn probe(&self, address: &str) -> io::Result<()> {
        let mut connection = self.env.net.connect(address).await?;
        if !connection.peer.is_encrypted {
            return Ok(());
        }
        // If the server has closed the connection, the read tells why.
        drop(connection.write_all(HTTP2_GREETING).await);
        drop(connection.flush().await);
        match connection.read_u8().await {
            Err(error) if TlsError::of(&error).is_some() => Err(error),
            _ => Ok(()),
        }
    }

    /// Refuses an address that is not `HOST:PORT`. Returns the addresses, at least one.
    pub(crate) fn check_address(&self) -> Result<Vec<String>, CliError> {
        if let Some(addresses) = address::addresses(&self.address).ok().filter(|list| !list.is_empty()) {
            return Ok(addresses);
        }
        let help = "omit http:// and use the gRPC port: 7171 for a router, 7172 for `cluster init`";
        Err(CliError::usage(format!("--server {:?} is not HOST:PORT", self.address), help))
    }

    /// Returns the deadline of a call that is made now.
    pub(crate) fn deadline(&self) -> Instant {
        self.env.clock.now() + self.timeout
    }

    /// Adds a timeout to a request, which tells the router how long the answer is waited for. It is a little longer
    /// than our own wait, so that the call ends here, with our error text.
    pub(crate) fn timed<T>(&self, message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.set_timeout(self.timeout + Duration::from_millis(500));
        request
    }

    /// Awaits a call that changes nothing. If no answer comes, the call may be made again.
    pub(crate) async fn ask<T>(&self, call: impl Future<Output = Result<T, Status>>) -> Result<T, Failure> {
        self.call(call, self.deadline(), false).await
    }

    /// Awaits a call that changes something. If no answer comes until `by`, the change may or may not have happened.
    pub(crate) async fn change<T>(
        &self,
        call: impl Future<Output = Result<T, Status>>,
        by: Instant,
    ) -> Result<T, Failure> {
        self.call(call, by, true).await
    }

    async fn call<T>(
        &self,
        call: impl Future<Output = Result<T, Status>>,
        by: Instant,
        changes: bool,
    ) -> Result<T, Failure> {
        match deadline(&*self.env.clock, by, call).await {
            Ok(outcome) => outcome.map_err(|status| failure_of(&status, changes)),
            Err(_) => {
                let silence = format!("{} did not answer within {:?}", self.address, self.timeout);
                Err(match changes {
                    true => Failure::new(Code::Unknown, silence),
                    false => Failure::new(Code::Unreachable, silence + ": a slow query needs a longer --timeout"),
                })
            }
        }
    }
}

/// Makes the error for routers that cannot be reached. Each cause begins with an address.
pub(crate) fn unreachable(causes: &[String]) -> CliError {
    let failure =
        Failure::new(Code::Unreachable, format!("no router could be reached at {}", causes.join("; nor at ")));
    CliError::with_help(failure, "start one with `meridian dev`, or name another with --server HOST:PORT")
}

/// Makes the failure of a call that routers have served since 0.4.
pub(crate) fn about_release(failure: Failure) -> Failure {
    match failure.code {
        Code::NoSuchPath => Failure::new(Code::WrongVersion, "this command needs a router of release 0.4 or later"),
        _ => failure,
    }
}

/// Makes the error of a command that named a shard or a node. The help names the command that lists them.
pub(crate) fn about_shard(failure: Failure) -> CliError {
    match failure.code {
        Code::NoGroup => CliError::with_help(failure, "see `meridian shard list`"),
        Code::NotReady | Code::NoLeader | Code::Unreachable | Code::Unknown => {
            CliError::with_help(failure, "see `meridian shard list`, and run it again: it is safe to repeat")
        }
        _ => failure.into(),
    }
}

/// Makes the error of a command that named `database`. The router's message says how to create a missing one.
pub(crate) fn about_database(failure: Failure, database: &str) -> CliError {
    match failure.code {
        Code::NoDatabase if database.is_empty() => CliError::with_help(failure, "see `meridian db list`"),
        Code::NoDatabase => {
            CliError::with_help(failure, format!("check the spelling of {database:?}: see `meridian db list`"))
        }
        _ => failure.into(),
    }
}

/// Adds help to the error of a node whose `--join` names something other than a node's gRPC port.
pub fn about_join(error: CliError) -> CliError {
    match error {
        CliError::Failed { failure, .. } if failure.code == Code::NoSuchPath => {
            CliError::with_help(failure, "--join takes the --listen-data address of a node (port 7172 by default)")
        }
        other => other,
    }
}
