//! Nodes that leave the cluster, and moves that the cluster plans, as requests and answers have them.

use std::collections::BTreeSet;

use meridian_meta::{Catalogue, Command, Departure, MoveReason, PlannedMove, Reply, Reports, StuckMove, Verdict};
use meridian_proto::v1;
use meridian_types::limits::NODES_MAX;
use meridian_types::{Code, Failure, NodeId, ShardId, Timestamp};

use super::{FailureWithLeader, deadline_in, placements};
use crate::node::Node;

/// Serves `RemoveNodes`.
pub(super) async fn remove(
    node: &Node,
    request: &v1::RemoveNodesRequest,
) -> Result<v1::RemoveNodesReply, FailureWithLeader> {
    let command = command(&request.nodes, request.how(), node.env.clock.wall()).map_err(|failure| (failure, None))?;
    node.command(&command, deadline_in(&node.env, 0)).await?;
    Ok(v1::RemoveNodesReply { version: node.catalogue().version() })
}

/// Returns the command that has nodes leave, or lets them stay.
fn command(nodes: &[u32], how: v1::Departure, now: Timestamp) -> Result<Command, Failure> {
    if nodes.len() > NODES_MAX as usize {
        let message = format!("{} nodes are named, and a cluster has {NODES_MAX} at most", nodes.len());
        return Err(Failure::new(Code::OverLimit, message));
    }
    let nodes: BTreeSet<NodeId> = nodes.iter().copied().map(NodeId).collect();
    let how = match how {
        v1::Departure::Unspecified => None,
        v1::Departure::Leaves => Some(Departure::Leaves),
        v1::Departure::Lost => Some(Departure::IsLost),
    };
    Ok(Command::RemoveNodes { nodes, how, now })
}

/// Returns the moves that the cluster would make by itself if the commands of the request were applied first.
pub(super) fn plan(
    catalogue: &Catalogue,
    reports: &Reports,
    request: &v1::PlanMovesRequest,
) -> Result<v1::PlanMovesReply, Failure> {
    let mut after = catalogue.clone();
    let leave = (!request.nodes.is_empty()).then(|| command(&request.nodes, request.how(), reports.now));
    let place = request.placement.clone().map(placements::command);
    for command in leave.into_iter().chain(place) {
        if let Reply::Refused(refused) = after.apply(&command?) {
            return Err(Failure::new(refused.code(), refused.to_string()));
        }
    }
    let planned = meridian_meta::preview(&after, reports);
    let number = |node: Option<NodeId>| node.map_or(0, |node| node.0);
    let planned_move = |planned: PlannedMove| v1::PlannedMove {
        shard: planned.shard.0,
        from_node: number(planned.from),
        to_node: number(planned.to),
        reason: reason(planned.reason).into(),
    };
    let stuck = |StuckMove { shard, from, why }| v1::StuckMove { shard: shard.0, from_node: number(from), why };
    Ok(v1::PlanMovesReply {
        moves: planned.moves.into_iter().map(planned_move).collect(),
        stuck: planned.stuck.into_iter().map(stuck).collect(),
    })
}

/// Returns why each node has a copy of a shard, or why it has none.
pub(super) fn explain(
    catalogue: &Catalogue,
    reports: &Reports,
    shard: ShardId,
) -> Result<v1::ExplainShardReply, Failure> {
    let verdicts = meridian_meta::explain(catalogue, reports, shard);
    let verdicts = verdicts.ok_or_else(|| Failure::new(Code::NoGroup, format!("there is no shard {shard}")))?;
    let verdict = |Verdict { node, has_copy, why }| v1::NodeVerdict { node: node.0, has_copy, why };
    Ok(v1::ExplainShardReply { nodes: verdicts.into_iter().map(verdict).collect() })
}

pub(super) fn reason(reason: MoveReason) -> v1::MoveReason {
    match reason {
        MoveReason::Asked => v1::MoveReason::Asked,
        MoveReason::Leaves => v1::MoveReason::Leaves,
        MoveReason::Silent => v1::MoveReason::Silent,
        MoveReason::Balance => v1::MoveReason::Balance,
        MoveReason::Rules => v1::MoveReason::Rules,
    }
}

/// Returns how a node leaves, as the catalogue knows it.
pub(super) fn departure(catalogue: &Catalogue, node: NodeId) -> v1::Departure {
    match catalogue.departure(node) {
        None => v1::Departure::Unspecified,
        Some(Departure::Leaves) => v1::Departure::Leaves,
        Some(Departure::IsLost) => v1::Departure::Lost,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_nodes_than_a_cluster_has_are_refused_before_they_reach_the_log() {
        let named = |count| command(&vec![1; count], v1::Departure::Leaves, Timestamp::default());
        assert!(named(NODES_MAX as usize).is_ok());
        assert_eq!(named(NODES_MAX as usize + 1).map_err(|failure| failure.code), Err(Code::OverLimit));
    }
}
