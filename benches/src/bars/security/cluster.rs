//! A cluster of four processes, plain or with TLS, set up by the commands that an operator types. `meridian dev` has no
//! TLS.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use meridian_client::{TlsSettings, with_tls};
use meridian_env::real::Process;
use meridian_env::{Class, Env, listen_anywhere};
use tempfile::TempDir;

use super::SecurityResult;
use crate::cpu;
use crate::servers::DATABASE;

/// A running cluster. Fields are dropped in their order: the processes before their files.
pub(super) struct ProcessCluster {
    /// Three nodes, then the router.
    processes: Vec<Process>,
    /// Environment of a client, with TLS if the cluster has it.
    pub(super) env: Env,
    pub(super) http: String,
    pub(super) grpc: String,
    /// Secret of a token that may write, once authentication is on.
    pub(super) secret: Option<String>,
    has_tls: bool,
    program: PathBuf,
    dir: TempDir,
}

impl ProcessCluster {
    /// Starts a cluster with the database of all runs. Authentication is still off.
    pub(super) async fn start(env: &Env, program: &Path, parent: &Path, has_tls: bool) -> SecurityResult<Self> {
        let mut held = Vec::new();
        for _ in 0..11 {
            held.push(listen_anywhere(&*env.net, &env.rng).await?);
        }
        let addresses: Vec<String> = held.into_iter().map(|listener| listener.local_addr()).collect();
        let mut cluster = Self {
            processes: Vec::new(),
            env: env.clone(),
            http: addresses[9].clone(),
            grpc: addresses[10].clone(),
            secret: None,
            has_tls,
            program: std::path::absolute(program)?,
            dir: tempfile::Builder::new().prefix("meridian-benches-security-").tempdir_in(parent)?,
        };
        if has_tls {
            cluster.create_certificates().await?;
        }
        let nodes = addresses[..3].join(",");
        for (node, data) in addresses[..3].iter().enumerate() {
            let (raft, http) = (&addresses[3 + node], &addresses[6 + node]);
            let listen = format!("--listen-data {data} --listen-raft {raft} --listen-http {http}");
            cluster.spawn("node", &format!("--data n{node} --region r{node} --join {nodes} {listen}"))?;
        }
        let certs = if has_tls { "--certs node" } else { "" };
        cluster.run(&format!("cluster init --server {} --nodes 3 --if-absent {certs}", addresses[0])).await?;
        cluster.spawn("router", &format!("--nodes {nodes} --http {} --grpc {}", cluster.http, cluster.grpc))?;
        while env.net.connect(&cluster.grpc).await.is_err() && !cpu::has_ended(cluster.router_pid()) {
            env.clock.sleep(Duration::from_millis(20)).await;
        }
        cluster.ask(&format!("db create {DATABASE}")).await?;
        Ok(cluster)
    }

    async fn create_certificates(&mut self) -> SecurityResult<()> {
        self.run("cert create-ca --out ca").await?;
        self.run("cert create admin --ca ca --out admin").await?;
        for role in ["node", "router"] {
            self.run(&format!("cert create {role} 127.0.0.1 --ca ca --out {role}")).await?;
        }
        let ca_cert = Some(self.dir.path().join("ca/ca.crt"));
        self.env = with_tls(&self.env, TlsSettings { ca_cert, ..TlsSettings::default() }).await?;
        Ok(())
    }

    /// Turns authentication on, if the cluster has TLS.
    pub(super) async fn require_tokens(&mut self) -> SecurityResult<()> {
        if self.has_tls {
            self.ask("token create root --admin").await?;
            self.secret = Some(self.ask(&format!("token create agent --write {DATABASE}")).await?.trim().to_owned());
            self.ask("auth enable").await?;
        }
        Ok(())
    }

    /// Runs a command against the router, as an admin, and returns its output.
    pub(super) async fn ask(&self, line: &str) -> SecurityResult<String> {
        self.run(&format!("{line} --server {} {}", self.grpc, if self.has_tls { "--certs admin" } else { "" })).await
    }

    pub(super) fn router_pid(&self) -> u32 {
        self.processes.last().map_or(0, Process::id)
    }

    /// Returns the CPU time of all processes so far.
    pub(super) fn cpu_seconds(&self) -> SecurityResult<f64> {
        Ok(self.processes.iter().map(|process| cpu::seconds_of(process.id())).sum::<Result<f64, _>>()?)
    }

    fn spawn(&mut self, role: &str, flags: &str) -> SecurityResult<()> {
        let mut command = self.command(&format!("{role} {flags}"));
        command.args(self.has_tls.then(|| format!("--certs={role}"))).stdout(Stdio::null()).stderr(Stdio::null());
        self.processes.push(Process::start(command)?);
        Ok(())
    }

    async fn run(&self, line: &str) -> SecurityResult<String> {
        let mut command = self.command(line);
        let output = meridian_env::run(&*self.env.work, Class::Scan, move || command.output()).await?;
        match output.status.success() {
            true => Ok(String::from_utf8(output.stdout)?),
            false => Err(format!("meridian {line}: {}", String::from_utf8_lossy(&output.stderr)).into()),
        }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(&self.program);
        command.args(line.split_whitespace()).current_dir(self.dir.path()).env_clear().stdin(Stdio::null());
        command
    }
}
