//! `meridian cluster init`: begins a cluster at one node, and reports the other nodes as they join.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_env::Instant;
use meridian_proto::v1;
use meridian_types::{Code, Failure, Kind, NodeId, TokenHash};

use crate::credentials;
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output::{self, counted};

const ASK_EVERY: Duration = Duration::from_millis(200);

/// Initialize a cluster; run once, against one uninitialized node
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Here --server is the gRPC address of a node [default: 127.0.0.1:7172]. The other nodes join
automatically if they were started with --join and this node's address. Once --nodes nodes have
joined, the shards are placed and the cluster accepts writes.

With --if-absent, a script may run this at each start: it succeeds once the cluster is formed, also
if an earlier run has initialized it, and warns of flags that differ from that run. A new cluster
needs --nodes distinct uninitialized nodes. So raise --nodes and set --join when a cluster grows:
with --nodes 1, a node that has lost its disk and cannot reach the others starts a second cluster.

Examples:
  meridian cluster init --server db-1:7172 --nodes 3 --certs certs --admin-token-file root.token
  meridian cluster init --server db-1:7172 --nodes 3 --if-absent --wait 5m")]
pub(super) struct InitArgs {
    /// Nodes that must have joined before the shards are placed
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    nodes: u32,
    /// Number of shards; `meridian placement apply` changes it later
    #[arg(long, default_value_t = 8, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    shards: u32,
    /// Replicas of each shard [default: 3, or --nodes if that is less]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    replication: Option<u32>,
    /// Succeed if the cluster exists; initialize one only if no node belongs to a cluster
    #[arg(long)]
    if_absent: bool,
    /// Start with authentication on, and with the secret in this file as the token `admin`
    #[arg(long, env = "MERIDIAN_ADMIN_TOKEN_FILE", hide_env_values = true, value_name = "FILE")]
    admin_token_file: Option<String>,
    /// Maximum time to wait for the other nodes; they can also join later
    #[arg(long, default_value = "60s", value_name = "SPAN", value_parser = crate::positive_duration)]
    wait: meridian_types::Duration,
}

/// Runs the command.
pub(super) async fn run(args: InitArgs, server: &Server) -> Result<(), CliError> {
    server.check_address()?;
    let clock = &*server.env.clock;
    let end = clock.now() + Duration::from_nanos(args.wait.nanos().unsigned_abs());
    let token = credentials::admin_token(&server.env, &args.admin_token_file).await?.map(|secret| secret.hash());
    let begun = match args.if_absent {
        true => begin_if_absent(&args, token, server, end).await?,
        false => begin(&args, token, server).await?,
    };
    output::print(format!("{}\n", begun.cluster))?;
    let found = if args.if_absent { "is" } else { "is initialized" };
    output::say(&format!("cluster {} {found} at {}", begun.cluster, NodeId(begun.node)));

    let mut admin = server.admin().await?;
    let mut told = BTreeSet::new();
    loop {
        let status = server.ask(admin.node_status(v1::NodeStatusRequest {})).await?.into_inner();
        let formation = status.formation.unwrap_or_default();
        if told.is_empty() && !formation.joined.is_empty() {
            output::say(&unapplied_flags(&args, &formation));
        }
        for node in &formation.joined {
            if told.insert(node.id) {
                output::say(&arrival(node, told.len(), formation.nodes));
            }
        }
        if formation.formed && status.waits_for.is_empty() {
            if token.is_some() {
                output::say(authentication(status.authentication));
            }
            output::say(&next_steps(&formation, server.env.net.tls().is_some(), status.authentication));
            return Ok(());
        }
        if clock.now() >= end {
            return Err(missing(&formation, &args.wait.to_string()));
        }
        clock.sleep(ASK_EVERY).await;
    }
}

async fn begin(args: &InitArgs, token: Option<TokenHash>, server: &Server) -> Result<v1::InitClusterReply, CliError> {
    let mut admin = server.admin().await.map_err(no_node)?;
    let request = v1::InitClusterRequest {
        nodes: args.nodes,
        shards: args.shards,
        replication: args.replication.unwrap_or(0),
        if_absent: args.if_absent,
    };
    let with_token =
        token.map(|hash| v1::InitWithTokenRequest { cluster: Some(request), admin_token_hash: hash.0.to_vec().into() });
    let begun = match with_token {
        Some(request) => server.change(admin.init_with_token(request), server.deadline()).await,
        None => server.change(admin.init_cluster(request), server.deadline()).await,
    };
    Ok(begun?.into_inner())
}

/// Tells if a cluster for which a token was named enforces tokens. One that was there before may not.
fn authentication(is_enabled: bool) -> &'static str {
    match is_enabled {
        true => "authentication is on",
        false => {
            "warning: --admin-token-file is not applied: the cluster exists with authentication off; run `meridian \
             token create admin --admin --from-file FILE`, then `meridian auth enable`"
        }
    }
}

/// Asks until there is a cluster. The node may not have started yet, and the others may still be on their way.
async fn begin_if_absent(
    args: &InitArgs,
    token: Option<TokenHash>,
    server: &Server,
    end: Instant,
) -> Result<v1::InitClusterReply, CliError> {
    let mut last = String::new();
    loop {
        let failure = match begin(args, token, server).await {
            Err(CliError::Failed { failure, .. }) if !is_final(&failure) => failure,
            ended => return ended,
        };
        if server.env.clock.now() >= end {
            return Err(failure.into());
        }
        if last != failure.message {
            output::say(&format!("not yet: {failure}"));
            last = failure.message;
        }
        server.env.clock.sleep(ASK_EVERY).await;
    }
}

/// Names what could not be reached. Most commands talk to a router, and this one to a node.
fn no_node(error: CliError) -> CliError {
    let CliError::Failed { failure, .. } = error else { return error };
    let message = failure.message.replacen("no router", "no node", 1);
    let help = "start it with `meridian node`, or name another with --server HOST:PORT";
    CliError::with_help(Failure { message, ..failure }, help)
}

/// True if the same request would fail again.
pub fn is_final(failure: &Failure) -> bool {
    !matches!(failure.kind(), Kind::Retry | Kind::Overloaded | Kind::Unknown)
}

/// Returns a warning for each flag that differs from the settings of the existing cluster.
fn unapplied_flags(args: &InitArgs, formation: &v1::Formation) -> String {
    let replication = args.replication.unwrap_or(args.nodes.min(3));
    let flags = [
        ("nodes", args.nodes, formation.nodes, "further nodes only need --join"),
        ("shards", args.shards, formation.shards, "`meridian placement apply` changes that"),
        ("replication", replication, formation.replication, "`meridian placement apply` changes that"),
    ];
    let warnings = flags.into_iter().filter(|(_, asked, has, _)| asked != has).map(|(flag, asked, has, remedy)| {
        format!("warning: --{flag} {asked} is not applied: the cluster was initialized with {has}, and {remedy}\n")
    });
    warnings.collect()
}

fn arrival(node: &v1::Node, count: usize, wanted: u32) -> String {
    let id = NodeId(node.id);
    format!("{id} has joined: region {}, {} ({count} of {wanted})", node.region, node.data_address)
}

fn next_steps(formation: &v1::Formation, has_tls: bool, has_tokens: bool) -> String {
    let (certs, ca_cert) = if has_tls { (" --certs DIR", " --ca-cert FILE") } else { ("", "") };
    let token = if has_tokens { " --token-file FILE" } else { "" };
    let nodes: Vec<_> = formation.joined.iter().map(|node| node.data_address.as_str()).collect();
    format!(
        "formed: {}, {}, {} of each\n\nNext, on any machine that reaches the nodes:\n\n\
         \x20 meridian router --nodes {}{certs}\n\
         \x20 meridian db create metrics{ca_cert}{token}\n",
        counted(nodes.len() as u64, "node"),
        counted(formation.shards.into(), "shard"),
        counted(formation.replication.into(), "replica"),
        nodes.join(","),
    )
}

/// Describes what is still missing after the wait: nodes, or leaders of shards. The cluster goes on forming by itself.
fn missing(formation: &v1::Formation, wait: &str) -> CliError {
    let joined: Vec<_> = formation.joined.iter().map(|n| format!("{} at {}", NodeId(n.id), n.data_address)).collect();
    let (here, wanted) = (joined.len(), formation.nodes as usize);
    let seed = formation.joined.first().map_or("HOST:7172", |node| &node.data_address);
    let (message, help) = if here < wanted {
        let message = format!("after {wait} {here} of {wanted} nodes have joined: {}", joined.join(", "));
        let help = format!(
            "start the others with `meridian node --join {seed} …`: the cluster forms automatically when they join"
        );
        (message, help)
    } else {
        let message = format!("all {wanted} nodes have joined, but the shards have no leaders after {wait}");
        (message, "meridian cluster status".to_owned())
    };
    CliError::with_help(Failure::new(Code::NotReady, message), help)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_says_what_happened_and_what_to_do_next() {
        let node = |id: u32| v1::Node {
            id,
            region: format!("r{id}"),
            data_address: format!("db-{id}:7172"),
            ..v1::Node::default()
        };
        let formation = |joined: u32| v1::Formation {
            nodes: 3,
            shards: 8,
            replication: 3,
            joined: (1..=joined).map(node).collect(),
            formed: joined == 3,
        };
        let lines = [
            arrival(&node(2), 2, 3) + "\n",
            next_steps(&formation(3), false, false),
            missing(&formation(2), "1m").render(),
            missing(&formation(3), "1m").render(),
        ];
        assert_eq!(lines.join("\n"), include_str!("../../testdata/init.txt"));
    }
}
