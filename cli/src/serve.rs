//! The commands that serve, and what they share: settings, checks of listen addresses, readiness, signals and shutdown.

mod cold; // settings of the cold tier
pub(crate) mod dev; // a whole cluster on one machine
mod influx; // creates the database that InfluxDB's variables name
pub(crate) mod node; // a storage node
pub(crate) mod router; // a router
mod security; // settings of TLS and the audit log
pub(crate) mod settings; // settings from a file, variables and flags
pub(crate) mod sizing; // threads and memory
mod telemetry; // settings of traces and the query log

use std::time::Duration;

use meridian_commands::address::ready;
use meridian_commands::failure::CliError;
use meridian_env::{Env, deadline, real};
use meridian_node::RunError;
use meridian_types::{Code, Failure};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;
use tokio::task::JoinError;

use self::settings::{Args, Program, Values};

/// Longest wait for a clean stop of a whole cluster. After that the process just ends: acknowledged writes are on disk
/// already.
const STOP_MAX: Duration = Duration::from_secs(20);
/// With a lower limit on open files, a warning is logged.
const OPEN_FILES_GOOD: u64 = 4_096;
const CONFIG_BYTES_MAX: u64 = 1 << 20;

/// Warns if the limit on open files is so low that clients may reach it.
pub(crate) fn warn_of_few_files() {
    match real::open_files_limit() {
        Ok(limit) if limit < OPEN_FILES_GOOD => tracing::warn!(
            "this process may open only {limit} files, connections of clients among them; \
             allow {OPEN_FILES_GOOD} or more (ulimit -Hn, LimitNOFILE=)"
        ),
        _ => {}
    }
}

/// Refuses addresses that other machines can reach, unless that was asked for.
pub(crate) fn check_listen(addresses: &[&str], allowed: bool) -> Result<(), CliError> {
    for address in addresses {
        let checked = settings::address(address).and_then(|address| settings::listens(&address, allowed));
        checked.map_err(|why| {
            CliError::usage(format!("{address:?}: {why}"), "listen on 127.0.0.1, as in 127.0.0.1:8086")
        })?;
    }
    Ok(())
}

/// Reads the settings from the file, the environment and the command line.
pub(crate) fn read_settings<P: Program>(args: &Args<P>) -> Result<Values, CliError> {
    let text = match args.config.clone() {
        None => None,
        Some(path) => {
            let read = real::disk().read(&path, CONFIG_BYTES_MAX);
            let bytes = read.map_err(|error| CliError::usage(error.to_string(), "specify a readable file"))?;
            let text = String::from_utf8(bytes).map_err(|error| {
                CliError::usage(format!("{}: {error}", path.display()), "a settings file must be TOML in UTF-8")
            })?;
            Some((path, text))
        }
    };
    let file = text.as_ref().map(|(path, text)| (path.as_path(), text.as_str()));
    let variables = std::env::vars_os()
        .map(|(name, value)| (name.to_string_lossy().into_owned(), value.to_string_lossy().into_owned()));
    Ok(Values::read(args, file, variables))
}

/// Refuses an address that is in use, before anything is started or written.
pub(crate) async fn check_free(env: &Env, address: &str) -> Result<(), Failure> {
    let in_use = |error| Failure::new(Code::InUse, format!("{address} cannot be used: {error}"));
    env.net.listen(address).await.map(drop).map_err(in_use)
}

/// Asks the router at `http` until it can write and read.
pub(crate) async fn wait_ready(env: &Env, http: &str, within: Duration) -> Result<(), Failure> {
    let end = env.clock.now() + within;
    let mut last = String::from("it did not answer");
    while env.clock.now() < end {
        match deadline(&*env.clock, end, ready(env, http)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(why)) => last = why,
            Err(_) => break,
        }
        env.clock.sleep(Duration::from_millis(50)).await;
    }
    Err(Failure::new(Code::NotReady, format!("the cluster is not ready after {} s: {last}", within.as_secs())))
}

/// Returns the failure of a node that ended by itself. If the node halted, aborts the process instead, before it can
/// acknowledge anything else.
pub(crate) fn node_ended(ended: Result<Result<(), RunError>, JoinError>) -> Failure {
    match ended {
        Ok(Ok(())) => Failure::new(Code::Internal, "a node stopped unexpectedly"),
        Ok(Err(RunError::Start(failure))) => failure,
        Ok(Err(RunError::Halt(halt))) => {
            tracing::error!(%halt, "aborting");
            real::abort();
        }
        Err(error) => Failure::new(Code::Internal, format!("a node failed: {error}")),
    }
}

/// Returns the failure of a router that ended by itself.
pub(crate) fn router_ended(ended: Result<Result<(), meridian_router::RunError>, JoinError>) -> Failure {
    match ended {
        Ok(Ok(())) => Failure::new(Code::Internal, "the router stopped unexpectedly"),
        Ok(Err(error @ meridian_router::RunError::MixedClusters(_))) => {
            Failure::new(Code::WrongCluster, error.to_string())
        }
        Ok(Err(error @ meridian_router::RunError::Alerting(_))) => Failure::new(Code::BadRequest, error.to_string()),
        Ok(Err(error)) => Failure::new(Code::InUse, error.to_string()),
        Err(error) => Failure::new(Code::Internal, format!("the router failed: {error}")),
    }
}

/// Counts SIGINT (ctrl-C) and SIGTERM. The first signal asks for a clean stop, the second for an immediate one.
#[derive(Clone, Debug)]
pub(crate) struct Signals(watch::Receiver<u32>);

impl Signals {
    /// Starts to count signals, and to reload at SIGHUP.
    pub(crate) fn new(env: &Env) -> Self {
        real::reload_on_hangup(env);
        let (count, counted) = watch::channel(0);
        env.spawn(async move {
            let streams = signal(SignalKind::interrupt()).and_then(|one| Ok((one, signal(SignalKind::terminate())?)));
            let (mut interrupt, mut terminate) = match streams {
                Ok(streams) => streams,
                Err(error) => {
                    tracing::error!(
                        %error,
                        "no signal can be received: end this process with SIGKILL, which loses nothing"
                    );
                    return std::future::pending().await;
                }
            };
            loop {
                tokio::select! {
                    biased;
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                }
                count.send_modify(|count| *count += 1);
            }
        });
        Self(counted)
    }

    /// Resolves after the first signal.
    pub(crate) fn first(&self) -> impl Future<Output = ()> + Send + use<> {
        self.reached(1)
    }

    /// Resolves after the second signal.
    pub(crate) fn second(&self) -> impl Future<Output = ()> + Send + use<> {
        self.reached(2)
    }

    fn reached(&self, times: u32) -> impl Future<Output = ()> + Send + use<> {
        let mut count = self.0.clone();
        async move {
            if count.wait_for(|count| *count >= times).await.is_err() {
                std::future::pending().await
            }
        }
    }
}

/// Waits for a stop, but only for a bounded time, and not after a second signal.
pub(crate) async fn stop_within(env: &Env, signals: &Signals, stopping: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        ended = deadline(&*env.clock, env.clock.now() + STOP_MAX, stopping) => if ended.is_err() {
            tracing::warn!("not everything stopped in time: the process ends now, what was acknowledged is on disk");
        },
        () = signals.second() => {}
    }
}
