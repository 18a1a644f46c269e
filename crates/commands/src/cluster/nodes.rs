//! `meridian cluster nodes`: one row for each node, with its state, its disk and its replicas.

use meridian_proto::v1;
use meridian_types::{Code, NodeId};
use serde::Serialize;

use crate::cluster::ask_status;
use crate::cluster::status::Status;
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output;
use crate::terminal::table::{self, number, text};

/// List the nodes: state, disk use, replicas and leaders
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The state is up, drained, decommissioning, down, lost, other-cluster (a node of another cluster has
the address) or no-member (the node there is starting, or its directory is empty).

Examples:
  meridian cluster nodes
  meridian cluster nodes --json")]
pub(super) struct NodesArgs {
    /// One JSON object per line
    #[arg(long)]
    json: bool,
}

/// A node as `--json` prints it. Values that it has not reported are null.
#[derive(Debug, Serialize)]
struct NodeRecord<'a> {
    id: String,
    address: &'a str,
    region: &'a str,
    zone: Option<&'a str>,
    provider: Option<&'a str>,
    state: &'static str,
    version: Option<&'a str>,
    /// Replicas of shards that belong on the node.
    replicas: usize,
    /// Shards that it leads.
    leaders: usize,
    /// Size of its replicas, with the rows that are not flushed yet.
    data_bytes: Option<u64>,
    disk: Option<DiskRecord>,
}

#[derive(Debug, Serialize)]
struct DiskRecord {
    /// `ok`, `low` or `full`.
    state: &'static str,
    free_bytes: u64,
    total_bytes: u64,
}

/// Runs the command.
pub(super) async fn run(args: NodesArgs, server: &Server) -> Result<(), CliError> {
    let status = ask_status(server).await?;
    output::print(render(&status, args.json))?;
    output::say(&format!("{}\n{}", status.headline(), status.warnings()));
    Ok(())
}

fn render(status: &Status, as_json: bool) -> String {
    let records = status.node_states().map(|(node, state)| NodeRecord::new(status, node, state));
    if as_json {
        return records.map(|record| serde_json::to_string(&record).expect("plain values are JSON") + "\n").collect();
    }
    let texts = ["node", "address", "region", "zone", "provider", "state", "version", "disk"].map(text);
    let numbers = ["free", "capacity", "data", "replicas", "leaders"].map(number);
    table::render(&texts.into_iter().chain(numbers).collect::<Vec<_>>(), records.map(|record| record.row()))
}

impl<'a> NodeRecord<'a> {
    fn new(status: &Status, node: &'a v1::Node, state: &'a v1::NodeState) -> Self {
        let id = NodeId(node.id).to_string();
        let sizes = state.groups.iter().map(|replica| replica.file_bytes.saturating_add(replica.unflushed_bytes));
        Self {
            address: &node.data_address,
            region: &node.region,
            zone: reported(&node.zone),
            provider: reported(&node.provider),
            state: state_name(node, state),
            version: reported(&state.version),
            replicas: status.replicas_on(&id),
            leaders: status.shards().filter(|shard| shard.leader.as_ref() == Some(&id)).count(),
            data_bytes: state.reachable.then(|| sizes.fold(0, u64::saturating_add)),
            disk: state.disk.map(DiskRecord::from),
            id,
        }
    }

    fn row(&self) -> Vec<String> {
        let disk = self.disk.as_ref();
        let texts = [self.zone, self.provider, Some(self.state), self.version, disk.map(|disk| disk.state)];
        let sizes = [disk.map(|disk| disk.free_bytes), disk.map(|disk| disk.total_bytes), self.data_bytes];
        let mut row = vec![self.id.clone(), self.address.to_owned(), self.region.to_owned()];
        row.extend(texts.map(|text| text.unwrap_or("-").to_owned()));
        row.extend(sizes.map(|bytes| bytes.map_or_else(|| "-".to_owned(), output::size)));
        row.extend([self.replicas, self.leaders].map(|count| count.to_string()));
        row
    }
}

impl From<v1::DiskSpace> for DiskRecord {
    fn from(disk: v1::DiskSpace) -> Self {
        let state = match disk.state() {
            v1::DiskState::Unspecified => "ok",
            v1::DiskState::Low => "low",
            v1::DiskState::Full => "full",
        };
        Self { state, free_bytes: disk.free_bytes, total_bytes: disk.total_bytes }
    }
}

fn reported(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

fn state_name(node: &v1::Node, state: &v1::NodeState) -> &'static str {
    match node.departure() {
        v1::Departure::Lost => "lost",
        _ if state.error_code == Code::WrongCluster as u32 => "other-cluster",
        _ if state.error_code == Code::NotReady as u32 => "no-member",
        _ if !state.reachable => "down",
        v1::Departure::Leaves => "decommissioning",
        _ if node.drained_until != 0 => "drained",
        v1::Departure::Unspecified => "up",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::tests::cluster;

    #[test]
    fn each_node_is_one_row() {
        let mut reply = cluster();
        reply.nodes[0].disk =
            Some(v1::DiskSpace { free_bytes: 5 << 20, total_bytes: 1 << 30, state: 1, usable_bytes: None });
        reply.nodes[0].groups[1].unflushed_bytes = 2_048;
        let table = render(&Status::from(reply), false);
        let rows: Vec<_> = table.lines().map(|row| row.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
        let expected = [
            "node address region zone provider state version disk free capacity data replicas leaders",
            "n1 10.0.0.1:7172 a - - up 0.2.0 low 5.0 MiB 1.0 GiB 2.0 KiB 2 1",
            "n2 10.0.0.2:7172 b 7 acme drained - - - - 0 B 2 0",
            "n3 10.0.0.3:7172 c - - down 0.2.0 - - - - 2 0",
            "n4 10.0.0.4:7172 a - - decommissioning 0.2.0 - - - 0 B 0 0",
        ];
        assert_eq!(rows, expected);
    }
}
