//! `meridian cluster upgrade`: lets the cluster write the formats of a new release, once every node runs it. Only this
//! command does so: until then, each node can go back to the earlier release.

use std::io::IsTerminal;

use meridian_env::Class;
use meridian_proto::v1;
use meridian_types::{ClusterVersion, Code, Failure, NodeId};

use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::{input, output};

/// Raise the cluster version to the release that all nodes run
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Until the upgrade, all nodes write formats that the oldest release can read. Restart the nodes one
at a time with the new release, then the routers, and then run this command. It raises the cluster
version, which enables the new features; after that, no node can be downgraded. See
docs/operating/upgrading.md for all steps.

Examples:
  meridian cluster upgrade
  meridian cluster upgrade --yes")]
pub(super) struct UpgradeArgs {
    /// Do not prompt for confirmation
    #[arg(long)]
    yes: bool,
}

/// The next step of an upgrade, by the releases of the nodes.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Plan {
    /// The cluster writes the newest version that its nodes can read.
    Nothing(ClusterVersion),
    /// All nodes can read version `to`, and the cluster still writes `from`.
    Raise { from: ClusterVersion, to: ClusterVersion, nodes: usize },
}

pub(super) async fn run(args: UpgradeArgs, server: &Server) -> Result<(), CliError> {
    let mut admin = server.admin().await?;
    let status = server.ask(admin.cluster_status(v1::ClusterStatusRequest {})).await?.into_inner();
    let (from, to, nodes) = match plan(&status)? {
        Plan::Nothing(version) => {
            output::say(&format!("the cluster version is already {version}: nothing to do"));
            if version < ClusterVersion::NEWEST {
                output::say("(if all nodes run a later release, restart the routers with it, too)");
            }
            return Ok(());
        }
        Plan::Raise { from, to, nodes } => (from, to, nodes),
    };
    let (_, policies) = crate::db::policies(server).await?;
    for (database, policy) in policies.ambiguous().filter(|_| to >= ClusterVersion::V0_3) {
        let name = &policy.stored_as;
        output::say(&format!(
            "{name:?} becomes a retention policy of {database:?}, so deletes and drops there cover it, too. If it is \
             unrelated, run `meridian db alter {name} --detach` after the upgrade"
        ));
    }
    // Clusters before 0.3 have no continuous queries.
    if (ClusterVersion::V0_3..ClusterVersion::V0_6).contains(&from) && to >= ClusterVersion::V0_6 {
        for notice in meridian_backup::continuous_notices(&server.session().await?).await? {
            output::say(&notice);
        }
    }
    if !args.yes {
        if !std::io::stdin().is_terminal() {
            let message = "an upgrade needs --yes when stdin is not a terminal";
            return Err(CliError::usage(message, "meridian cluster upgrade --yes"));
        }
        let all = if nodes == 1 { "the node runs".to_owned() } else { format!("all {nodes} nodes run") };
        output::say(&format!(
            "{all} {to}. After the upgrade they write formats that {from} cannot read. Continue? [y/N]"
        ));
        let typed = meridian_env::run(&*server.env.work, Class::Scan, input::line).await.map_err(CliError::Start)?;
        if !["y", "yes"].contains(&typed.trim().to_lowercase().as_str()) {
            output::say("nothing was changed");
            return Ok(());
        }
    }
    let request = v1::RaiseVersionRequest { to: to.number() };
    let reply =
        server.change(admin.raise_version(request), server.deadline()).await.map_err(|failure| match failure.code {
            Code::Unknown => CliError::with_help(failure, "run it again: it is safe to repeat"),
            _ => failure.into(),
        })?;
    let version = ClusterVersion::from_number(reply.into_inner().cluster_version);
    output::say(&format!("the cluster version is now {version}"));
    Ok(())
}

fn plan(status: &v1::ClusterStatusReply) -> Result<Plan, Failure> {
    let names = |nodes: &[&v1::NodeState]| {
        let name = |state: &&v1::NodeState| NodeId(state.node.as_ref().map_or(0, |node| node.id)).to_string();
        nodes.iter().map(name).collect::<Vec<_>>().join(", ")
    };
    let silent: Vec<_> = status.nodes.iter().filter(|state| !state.reachable).collect();
    if !silent.is_empty() {
        let (names, verb) = (names(&silent), if silent.len() == 1 { "does" } else { "do" });
        let message =
            format!("{names} {verb} not answer, so the supported cluster version is unknown: start {names} first");
        return Err(Failure::new(Code::Unreachable, message));
    }
    let newest = |state: &v1::NodeState| ClusterVersion::from_number(state.newest);
    let from = ClusterVersion::from_number(status.cluster_version);
    let to = status.nodes.iter().map(newest).max().unwrap_or(from);
    if to <= from {
        return Ok(Plan::Nothing(from));
    }
    let old: Vec<_> = status.nodes.iter().filter(|state| newest(state) < to).collect();
    match old.first() {
        None => Ok(Plan::Raise { from, to, nodes: status.nodes.len() }),
        Some(first) => {
            let (names, verb) = (names(&old), if old.len() == 1 { "runs" } else { "run" });
            let message = format!(
                "{names} {verb} {}, the others {to}: restart {names} with {to} first. Until then the cluster version \
                 stays {from}, and you can roll back",
                newest(first)
            );
            Err(Failure::new(Code::WrongVersion, message))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(cluster_version: u32, newest: &[Option<u32>]) -> v1::ClusterStatusReply {
        let node = |(id, newest): (u32, &Option<u32>)| v1::NodeState {
            node: Some(v1::Node { id, ..v1::Node::default() }),
            reachable: newest.is_some(),
            newest: newest.unwrap_or(0),
            ..v1::NodeState::default()
        };
        let nodes = (1..).zip(newest).map(node).collect();
        v1::ClusterStatusReply { nodes, cluster_version, ..v1::ClusterStatusReply::default() }
    }

    #[test]
    fn all_nodes_must_answer_and_run_the_newest_release_among_them() {
        let version = ClusterVersion::from_number;
        assert_eq!(plan(&status(2, &[Some(2); 3])), Ok(Plan::Nothing(version(2))));
        assert_eq!(plan(&status(0, &[Some(0); 3])), Ok(Plan::Nothing(version(1))), "as 0.1 answers");
        let raise = Plan::Raise { from: version(1), to: version(2), nodes: 5 };
        assert_eq!(plan(&status(1, &[Some(2); 5])), Ok(raise));
        let says = |status| plan(&status).map_err(|failure| (failure.code, failure.message));
        let one = "n3 runs 0.1, the others 0.2: restart n3 with 0.2 first. Until then the cluster version stays 0.1, \
                   and you can roll back";
        assert_eq!(says(status(0, &[Some(2), Some(2), Some(0)])), Err((Code::WrongVersion, one.to_owned())));
        let Err((code, text)) = says(status(1, &[Some(2), None, None])) else { panic!("two are silent") };
        assert_eq!((code, text.starts_with("n2, n3 do not answer")), (Code::Unreachable, true), "{text}");
    }
}
