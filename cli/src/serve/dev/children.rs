//! Runs each part of a cluster as a child process: this binary, with the command `node` or `router`.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use meridian_commands::terminal::output;
use meridian_env::Env;
use meridian_env::real::Process;
use meridian_types::{Code, Failure};

use super::{Parts, record};
use crate::log::LogArgs;

const LOOK_EVERY: Duration = Duration::from_millis(50);

/// A running node or router.
#[derive(Debug)]
struct Child {
    name: String,
    /// Data directory; empty for the router.
    data: PathBuf,
    process: Process,
    /// Shell command that starts it again.
    command_line: String,
}

/// All child processes. Dropping this kills them.
#[derive(Debug)]
pub(super) struct Children {
    env: Env,
    binary: PathBuf,
    /// Log arguments, the same for every child.
    log: Vec<String>,
    /// Further arguments of each node, and of the router.
    of_nodes: Vec<String>,
    of_router: Vec<String>,
    router: Option<Child>,
    nodes: Vec<Child>,
    tolerates_node_exits: bool,
}

impl Children {
    /// Starts nothing yet. All children will log as this process does.
    pub(super) fn new(
        env: &Env,
        log: &LogArgs,
        audit_log: &Path,
        (of_nodes, of_router): (Vec<String>, Vec<String>),
    ) -> Result<Self, Failure> {
        let binary = std::env::current_exe();
        let binary =
            binary.map_err(|error| Failure::new(Code::Internal, format!("cannot locate this binary: {error}")))?;
        let log = log.arguments().chain([format!("--audit-log={}", audit_log.display())]).collect();
        Ok(Self {
            env: env.clone(),
            binary,
            log,
            of_nodes,
            of_router,
            router: None,
            nodes: Vec::new(),
            tolerates_node_exits: false,
        })
    }

    fn start(&self, name: &str, arguments: &[String], at: &str) -> Result<Child, Failure> {
        let mut command = Command::new(&self.binary);
        command.args(arguments).args(&self.log).stdin(Stdio::null()).stdout(Stdio::null());
        command.arg(format!("--threads={}", self.env.work.threads()));
        // Variables that are set for other clusters must not reach this one.
        for (variable, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("MERIDIAN_")) {
            command.env_remove(variable);
        }
        let command_line = command_line(&command);
        let process = Process::start(command)
            .map_err(|error| Failure::new(Code::Internal, format!("{name} cannot be started: {error}")))?;
        output::say(&format!("{name} is process {}: {at}", process.id()));
        Ok(Child { name: name.to_owned(), data: PathBuf::new(), process, command_line })
    }

    fn all(&mut self) -> impl Iterator<Item = &mut Child> {
        self.router.iter_mut().chain(&mut self.nodes)
    }
}

impl Child {
    /// Returns a failure if the process has ended.
    fn ended(&mut self) -> Option<Failure> {
        let status = self.process.ended();
        let how = match status {
            Ok(None) => return None,
            Ok(Some(status)) => status.to_string(),
            Err(error) => error.to_string(),
        };
        Some(Failure::new(Code::Internal, format!("{} exited unexpectedly, see above: {how}", self.name)))
    }

    async fn stop(&mut self, env: &Env) {
        if let Err(error) = self.process.terminate() {
            tracing::warn!(name = self.name, %error, "it cannot be asked to end");
        }
        while self.ended().is_none() {
            env.clock.sleep(LOOK_EVERY).await;
        }
    }
}

impl Parts for Children {
    fn start_node(&mut self, name: &str, config: meridian_node::Config) -> Result<(), Failure> {
        let listen = &config.listen;
        let host = config.advertise.data.rsplit_once(':').map_or("127.0.0.1", |(host, _)| host);
        let arguments = [
            "node".to_owned(),
            format!("--data={}", std::path::absolute(&config.data).as_ref().unwrap_or(&config.data).display()),
            format!("--region={}", config.region),
            format!("--join={}", config.join.join(",")),
            format!("--listen-data={}", listen.data),
            format!("--listen-raft={}", listen.raft),
            format!("--listen-http={}", listen.http),
            format!("--advertise={host}"),
            format!("--memory-limit-bytes={}", config.storage.memory_limit_bytes),
        ];
        let at = format!("grpc {}, raft {}, http {}", listen.data, listen.raft, listen.http);
        let child = self.start(name, &[&arguments[..], &self.of_nodes].concat(), &at)?;
        self.nodes.push(Child { data: config.data, ..child });
        Ok(())
    }

    fn start_router(&mut self, config: meridian_router::Config) -> Result<(), Failure> {
        let arguments = [
            "router".to_owned(),
            format!("--nodes={}", config.nodes.join(",")),
            format!("--http={}", config.http),
            format!("--grpc={}", config.grpc),
            format!("--postgres={}", config.postgres.as_deref().unwrap_or_default()),
            format!("--auto-create-databases={}", config.auto_create_databases),
            format!("--prometheus-database={}", config.prometheus_database),
            format!("--ignore-tenant-headers={}", config.ignores_tenant_headers),
            format!("--request-timeout={}ms", config.request_timeout.as_millis()),
            format!("--query-timeout={}ms", config.query_timeout.as_millis()),
            format!("--memory-limit-bytes={}", config.memory_limit_bytes),
            format!("--allowed-origins={}", config.allowed_origins.join(",")),
            format!("--alertmanager={}", config.alerting.alertmanagers.join(",")),
            "--insecure-listen".to_owned(),
        ];
        let at = format!("http {}, grpc {}", config.http, config.grpc);
        self.router = Some(self.start("router", &[&arguments[..], &self.of_router].concat(), &at)?);
        Ok(())
    }

    async fn ended(&mut self) -> Failure {
        loop {
            let ended = self.all().find_map(|child| child.ended().map(|failure| (child.data.clone(), failure)));
            if let Some((data, failure)) = ended {
                if !record::is_removed(&self.env, &data).await {
                    let node = self.nodes.iter().find(|node| self.tolerates_node_exits && node.data == data);
                    let Some(Child { name, command_line, .. }) = node else { return failure };
                    output::say(&format!(
                        "{name} has exited. To start it again, restart `meridian dev`, or run in another terminal:\n  \
                         {command_line}"
                    ));
                }
                self.nodes.retain(|node| node.data != data);
            }
            self.env.clock.sleep(LOOK_EVERY).await;
        }
    }

    fn tolerate_node_exits(&mut self) {
        self.tolerates_node_exits = true;
    }

    async fn stop(&mut self) {
        let env = self.env.clone();
        for child in self.all() {
            child.stop(&env).await;
        }
    }
}

/// Renders a command for a POSIX shell.
fn command_line(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args()).map(|word| {
        let word = word.to_string_lossy();
        let is_plain = word.chars().all(|letter| letter.is_alphanumeric() || "-_=/.,:".contains(letter));
        if is_plain { word.into_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
    });
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_can_be_pasted_into_a_shell() {
        let line = command_line(Command::new("/bin/meridian").args(["--join=a:1,b:2", "--data=it's $HOME"]));
        assert_eq!(line, r"/bin/meridian --join=a:1,b:2 '--data=it'\''s $HOME'");
    }
}
