//! `meridian cluster drain` and `undrain`: keep a node from leading while it is restarted or repaired.

use std::time::Duration;

use meridian_proto::v1;
use meridian_types::{Code, Failure, NodeId};
use serde::Serialize;

use crate::cluster::ask_status;
use crate::cluster::node_name::NodeName;
use crate::cluster::status::Status;
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output;

const ASK_EVERY: Duration = Duration::from_millis(200);

/// Move all leadership off a node for a restart or maintenance
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Leadership moves to other nodes immediately, so stopping the node does not interrupt writes. The
node keeps its replicas. After a restart, the drain ends automatically once the node has caught up,
and leadership moves back. Rejected if the other nodes could not keep quorum without it.

Examples:
  meridian cluster drain n2
  meridian cluster drain n2 --for 4h --dry-run")]
pub(super) struct DrainArgs {
    /// Node id, host name or address
    node: NodeName,
    /// Time after which the node may lead again, whether it was restarted or not
    #[arg(long = "for", default_value = "1h", value_name = "SPAN", value_parser = crate::positive_duration)]
    span: meridian_types::Duration,
    /// Show which groups the node leads, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Print the outcome as one JSON object
    #[arg(long)]
    json: bool,
}

/// Let a drained node lead again
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Leadership moves back within a minute. Nothing changes if the node is not drained.

Example:
  meridian cluster undrain n2")]
pub(super) struct UndrainArgs {
    /// Node id, host name or address
    node: NodeName,
    /// Show whether the node is drained, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Print the outcome as one JSON object
    #[arg(long)]
    json: bool,
}

/// The object that `--json` prints.
#[derive(Debug, Serialize)]
struct Outcome {
    node: String,
    /// Time at which the drain ends by itself; null if the node is not drained.
    drained_until: Option<String>,
    /// Groups that the node leads.
    leads: Vec<String>,
    /// False if only a change was tried.
    changed: bool,
}

impl Outcome {
    fn of(status: &Status, node: NodeId, changed: bool) -> Self {
        let (node, leads) = (node.to_string(), status.led_by(node));
        Self { drained_until: status.drained_until(&node), node, leads, changed }
    }

    fn print(&self, as_json: bool) -> Result<(), CliError> {
        if as_json {
            output::print(serde_json::to_string(self).expect("strings are always JSON") + "\n")?;
        }
        Ok(())
    }
}

/// Runs `meridian cluster drain`.
pub(super) async fn drain(args: DrainArgs, server: &Server) -> Result<(), CliError> {
    let before = ask_status(server).await?;
    let node = args.node.resolve(&before)?;
    check(&before, node)?;
    let led = before.led_by(node);
    if args.dry_run {
        output::say(&match &*led {
            [] => format!("{node} leads no groups, and would lead none until the drain ends"),
            led => format!("{node} leads {}: other nodes would take over", led.join(", ")),
        });
        return Outcome::of(&before, node, false).print(args.json);
    }
    let mut admin = server.admin().await?;
    let request = v1::DrainNodeRequest { node: node.0, span: args.span.nanos(), begun: 0 };
    let by = server.deadline();
    server.change(admin.drain_node(request), by).await?;
    let after = loop {
        let status = ask_status(server).await?;
        let left = status.led_by(node);
        if left.is_empty() {
            break status;
        }
        if server.env.clock.now() >= by {
            let message = format!("{node} is drained, but still leads {}", left.join(", "));
            let help = "the leadership transfer continues: see `meridian cluster status`";
            return Err(CliError::with_help(Failure::new(Code::NotReady, message), help));
        }
        server.env.clock.sleep(ASK_EVERY).await;
    };
    let until = after.drained_until(&node.to_string()).unwrap_or_default();
    output::say(&format!(
        "{node} leads no groups until {until}. Restart it: once it has caught up, leadership moves back"
    ));
    Outcome::of(&after, node, true).print(args.json)
}

/// Runs `meridian cluster undrain`.
pub(super) async fn undrain(args: UndrainArgs, server: &Server) -> Result<(), CliError> {
    let before = ask_status(server).await?;
    let node = args.node.resolve(&before)?;
    before.check_node(node)?;
    let drained = before.drained_until(&node.to_string());
    let Some(until) = drained.filter(|_| !args.dry_run) else {
        output::say(&match before.drained_until(&node.to_string()) {
            Some(until) => format!("{node} is drained until {until}"),
            None => format!("{node} is not drained"),
        });
        return Outcome::of(&before, node, false).print(args.json);
    };
    let mut admin = server.admin().await?;
    let request = v1::DrainNodeRequest { node: node.0, span: 0, begun: 0 };
    server.change(admin.drain_node(request), server.deadline()).await?;
    output::say(&format!("{node} was drained until {until}, and may lead again: leadership moves back"));
    Outcome::of(&ask_status(server).await?, node, true).print(args.json)
}

/// Refuses to drain a node that the others cannot do without.
fn check(status: &Status, node: NodeId) -> Result<(), CliError> {
    status.check_node(node)?;
    let (stopped, absent) = status.stopped_without(node);
    if stopped.is_empty() {
        return Ok(());
    }
    let message = format!("while {node} is down, {stopped} would lose quorum and reject reads and writes");
    let help = match absent.join(" and ") {
        absent if absent.is_empty() => "a group with one or two replicas cannot tolerate the loss of a node".to_owned(),
        absent => format!("wait until {absent} can serve again: see `meridian cluster status`"),
    };
    Err(CliError::with_help(Failure::new(Code::NotReady, message), help))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::status::tests::cluster;

    /// The fourth node of a cluster has no vote on the catalogue.
    #[test]
    fn a_node_can_be_drained_while_the_others_are_there() {
        let state = |role: &str, replica| v1::GroupState { replica, role: role.into(), ..v1::GroupState::default() };
        let node = |(id, role): (u32, &&str)| v1::NodeState {
            node: Some(v1::Node { id, ..v1::Node::default() }),
            reachable: *role != "away",
            groups: if *role == "away" { Vec::new() } else { vec![state(role, id.into())] },
            ..v1::NodeState::default()
        };
        let can_go = |roles: [&str; 4]| {
            let nodes = (1..).zip(&roles).map(node).collect();
            let status = Status::from(v1::ClusterStatusReply { nodes, ..v1::ClusterStatusReply::default() });
            check(&status, NodeId(2)).is_ok()
        };
        assert!(can_go(["leader", "follower", "follower", "learner"]));
        assert!(!can_go(["leader", "follower", "away", "learner"]));
    }

    #[test]
    fn a_node_that_is_needed_stays() {
        let status = Status::from(cluster());
        let says = |node| check(&status, NodeId(node)).map_err(|error| error.render());
        assert_eq!(says(4), Ok(()), "it holds nothing");
        let refused = says(1).expect_err("n3 is gone, and n2 is drained");
        assert_eq!(
            refused,
            "error[E0015]: while n1 is down, g0, s1, s2 would lose quorum and reject reads and writes\n\
             help: wait until n2 and n3 can serve again: see `meridian cluster status`\n"
        );
        let unknown = says(9).expect_err("there is no n9");
        assert!(unknown.contains("there is no n9: the cluster has n1, n2, n3, n4"), "{unknown}");
        let outcome = Outcome::of(&status, NodeId(1), false);
        let json = serde_json::to_string(&outcome).expect("JSON");
        assert_eq!(json, r#"{"node":"n1","drained_until":null,"leads":["g0","s1"],"changed":false}"#);
    }
}
