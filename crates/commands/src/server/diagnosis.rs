//! Finds out, after a command has failed, whether `--server` names the wrong port or process. Changes the message and
//! the help, never the error code.

use std::sync::OnceLock;
use std::time::Duration;

use meridian_env::deadline;
use meridian_proto::{failure_of, v1};
use meridian_types::{Code, Failure, Kind};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::Server;
use crate::failure::CliError;

/// Longest delay of an error message. A router needs one second to say that it has no cluster.
const DIAGNOSIS_MAX: Duration = Duration::from_millis(1_500);

/// Kind of process that a command talks to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ServerRole {
    /// Most commands talk to a router.
    Router,
    /// A storage node, before there is a cluster.
    Node,
}

impl ServerRole {
    /// Returns the address to use if neither `--server` nor `MERIDIAN_SERVER` names one.
    pub fn default_address(self) -> &'static str {
        match self {
            Self::Router => "127.0.0.1:7171",
            Self::Node => "127.0.0.1:7172",
        }
    }

    fn help(self) -> &'static str {
        match self {
            Self::Router => "give --server the gRPC port of a router (7171 by default)",
            Self::Node => "give --server the gRPC port of a storage node (7172 by default)",
        }
    }
}

impl Server {
    /// Returns the error with its real cause, if that lies in the address or in a router without a cluster.
    pub async fn diagnose(&self, error: CliError, wanted: ServerRole) -> CliError {
        let CliError::Failed { failure, .. } = &error else { return error };
        let is_suspect = failure.code == Code::NoSuchPath || matches!(failure.kind(), Kind::Retry | Kind::Unknown);
        let Some(address) = self.reached.get().filter(|_| is_suspect).cloned() else { return error };
        let suspect = Self {
            env: self.env.clone(),
            address,
            token: self.token.clone(),
            reached: OnceLock::new(),
            parent: None,
            ..*self
        };
        let clock = &*self.env.clock;
        match deadline(clock, clock.now() + DIAGNOSIS_MAX, suspect.find_cause(failure, wanted)).await {
            Ok(Some((message, help))) => CliError::with_help(Failure::new(failure.code, message), help),
            _ => error,
        }
    }

    /// Returns a message and its help.
    async fn find_cause(&self, failure: &Failure, wanted: ServerRole) -> Option<(String, &'static str)> {
        let mut admin = self.admin().await.ok()?;
        let found = match (admin.node_status(v1::NodeStatusRequest {}).await.map_err(|status| status.code()), wanted) {
            (Ok(_), ServerRole::Node) => return None,
            (Ok(_), ServerRole::Router) => "a storage node, not a router",
            (Err(tonic::Code::NotFound), ServerRole::Node) => "a router, not a storage node",
            (Err(tonic::Code::NotFound), ServerRole::Router) if failure.code == Code::NoSuchPath => {
                let message = format!("the cluster does not support this command ({failure})");
                return Some((message, "upgrade its nodes and routers to this release"));
            }
            (Err(tonic::Code::NotFound), ServerRole::Router) => {
                let cause = failure_of(&admin.cluster_status(v1::ClusterStatusRequest {}).await.err()?, false);
                let help = "start the nodes; only a new cluster needs `meridian cluster init`";
                return (cause.code == Code::NotReady).then_some((cause.message, help));
            }
            _ if self.speaks_http().await.unwrap_or(false) => "an HTTP port",
            (Err(tonic::Code::Unimplemented), _) => "a Raft port, or the gRPC port of another program",
            _ => return None,
        };
        Some((format!("{} is {found}", self.address), wanted.help()))
    }

    /// True if the address answers a health check over HTTP/1. A proxy before a router that is down does not.
    async fn speaks_http(&self) -> std::io::Result<bool> {
        const OK: &[u8] = b"HTTP/1.1 200";
        let mut connection = self.env.net.connect(&self.address).await?;
        let request = format!("GET /health HTTP/1.1\r\nhost: {}\r\nconnection: close\r\n\r\n", self.address);
        connection.write_all(request.as_bytes()).await?;
        let mut start = [0; OK.len()];
        connection.read_exact(&mut start).await?;
        Ok(start == OK)
    }
}
