//! Proposes the seals of the catalogue's leader, and the times that routers reserve. Either may be applied twice, so
//! neither has a request id.

use meridian_env::Instant;
use meridian_proto::v1;
use meridian_raft::{Group, ProposeError};
use meridian_shard::{Reply, Seal, Shard, ShardCommand};
use meridian_types::{ClusterVersion, Code, DatabaseId, Failure, ShardId, Timestamp};

use super::proposal::{FailureWithLeader, check_log_space, check_log_writes, check_not_stalled, read_machine};
use crate::node::Node;
use crate::service::{RequiredVersion, deadline_in, not_leader};

/// Proposes a seal. Answers with the seal and the marks as of its entry or a later one.
pub(crate) async fn serve(node: &Node, request: v1::SealRequest) -> Result<v1::SealReply, FailureWithLeader> {
    let seal = Seal { attempt: request.attempt, border: request.border.map(checked_time).transpose()? };
    let at = deadline_in(&node.env, request.deadline_ms);
    let group = led_group(node, request.shard, request.incarnation, at).await?;
    // This replica follows the rules of 0.3, so it has applied every write that left no mark.
    let stored = read_machine(node, &group, Shard::unmarked_times).await;
    propose(node, &group, ShardCommand::Seal { seal, stored }, DatabaseId(0), at).await?;
    let state = read_machine(node, &group, |shard| shard.seal_state().clone()).await;
    let marks =
        state.marks.iter().map(|(database, time)| v1::HighWaterMark { database: database.0, time: time.nanos() });
    Ok(v1::SealReply {
        attempt: state.seal.attempt,
        border: state.seal.border.map(Timestamp::nanos),
        marks: marks.collect(),
    })
}

/// Raises a high-water mark, unless the seal refuses the time.
pub(crate) async fn reserve_time(
    node: &Node,
    request: v1::ReserveTimeRequest,
) -> Result<v1::ReserveTimeReply, FailureWithLeader> {
    let command = ShardCommand::ReserveTime(checked_time(request.time)?);
    let at = deadline_in(&node.env, request.deadline_ms);
    let group = led_group(node, request.shard, request.incarnation, at).await?;
    propose(node, &group, command, DatabaseId(request.database), at).await?;
    Ok(v1::ReserveTimeReply {})
}

pub(crate) fn checked_time(nanos: i64) -> Result<Timestamp, FailureWithLeader> {
    Timestamp::new(nanos).map_err(|error| (Failure::new(Code::BadRequest, error.to_string()), None))
}

/// Returns a shard that this node leads, once it follows the rules of 0.3.
async fn led_group(node: &Node, shard: u32, incarnation: u32, at: Instant) -> Result<Group<Shard>, FailureWithLeader> {
    let group = node.shard(shard, incarnation).map_err(|failure| (failure, None))?;
    if !group.is_leader() {
        let leader = group.next_leader(at).await;
        if leader != Some(node.id) {
            return Err(not_leader(&ShardId(shard), leader));
        }
    }
    check_log_writes(node)
        .and(check_log_space(node))
        .and(check_not_stalled(&group))
        .map_err(|failure| (failure, None))?;
    node.ensure_version(&group, RequiredVersion::Cluster(ClusterVersion::V0_3), at).await?;
    Ok(group)
}

async fn propose(
    node: &Node,
    group: &Group<Shard>,
    command: ShardCommand,
    database: DatabaseId,
    at: Instant,
) -> Result<(), FailureWithLeader> {
    let proposed = node.propose_own(group, command, database, at).await;
    node.backups.cuts.delay_reply(&*node.env.clock).await;
    match proposed {
        Ok(Reply::Refused(failure)) => Err((failure, None)),
        Ok(_) => Ok(()),
        Err(ProposeError::Moved(leader)) => Err(not_leader(&group.spec().group, leader)),
        Err(ProposeError::Unknown(why)) => Err((Failure::new(Code::Unknown, why), None)),
    }
}
