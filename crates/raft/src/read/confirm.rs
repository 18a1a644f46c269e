//! Confirms reads: asks the voters of each group if they still hold the vote by which this node's replica leads. All
//! groups that are read together share one call to each node.
//!
//! A read is linearizable once a majority has confirmed, as after a round of heartbeats (Ongaro, *Consensus: Bridging
//! Theory and Practice*, 6.4). A later leader was elected by another majority, and at least one replica of that
//! majority still held our vote after the read began. So all writes that were acknowledged before the read are in our
//! log. A confirmation counts only if the vote is in the log of the replica that confirms, and if it was requested
//! after the read began.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use meridian_env::{Elapsed, Instant, deadline};
use meridian_proto::v1;
use meridian_types::{GroupId, Mutant, NodeId};
use parking_lot::Mutex;

use crate::network::RpcError;
use crate::peers::Peers;
use crate::types::{StoredMembership, Vote};
use crate::wire;

/// A confirmation is late after this time, plus four times the usual time of the node.
const TIMEOUT_MIN: Duration = Duration::from_millis(2);
/// Time that is recorded for a failed call.
const FAILURE_TIME: Duration = Duration::from_secs(1);
/// Age at which the known time of a node is outdated.
const STALE_AFTER: Duration = Duration::from_secs(1);

/// Claim of a replica to lead its group: its vote, and the voters that must confirm it.
#[derive(Clone, Debug)]
pub(crate) struct Claim {
    vote: Vote,
    group: v1::GroupRef,
    /// A majority of every configuration is needed.
    membership: Arc<StoredMembership>,
    /// Other voters that still hold the vote.
    held: BTreeSet<u64>,
}

impl Claim {
    /// Makes the claim of the replica `group.from`, whose own log holds the vote.
    pub(crate) fn new(vote: Vote, group: v1::GroupRef, membership: Arc<StoredMembership>) -> Self {
        Self { vote, group, membership, held: BTreeSet::new() }
    }

    /// Returns the voters of each configuration.
    fn configs(&self) -> &[BTreeSet<u64>] {
        self.membership.membership().get_joint_config()
    }

    /// Returns all voters except this node's, with their nodes.
    fn others(&self) -> impl Iterator<Item = (u64, NodeId)> {
        let membership = self.membership.membership();
        let readers = membership.non_write_voter_ids().filter(|_| Mutant::CountReaderVote.is_planted());
        let others = membership.voter_ids().chain(readers).filter(|id| *id != self.group.from);
        others.filter_map(|id| Some((id, membership.get_node(&id)?.node)))
    }

    /// Returns the vote by which the replica leads.
    pub(crate) fn vote(&self) -> &Vote {
        &self.vote
    }

    /// Converts the claim for a client that has collected votes and confirms the claim with them.
    pub(crate) fn to_proto(&self) -> v1::Claim {
        let voters = |ids: &BTreeSet<u64>| v1::Voters { replicas: ids.iter().copied().collect() };
        let (shard, replica, term) = (self.group.group, self.group.from, self.vote.leader_id.term);
        v1::Claim { shard, replica, term, configurations: self.configs().iter().map(voters).collect() }
    }

    /// True once a majority of the voters holds the vote. Readers and other learners never count.
    pub(crate) fn is_confirmed(&self) -> bool {
        if Mutant::CountReaderVote.is_planted() {
            return self.configs().iter().all(|voters| 2 * (1 + self.held.len()) > voters.len());
        }
        let holds = |replica: &&u64| **replica == self.group.from || self.held.contains(replica);
        self.configs().iter().all(|voters| 2 * voters.iter().filter(holds).count() > voters.len())
    }

    fn ask(&self, replica: u64) -> v1::Leadership {
        let group = v1::GroupRef { to: replica, ..self.group };
        v1::Leadership { group: Some(group), vote: Some(wire::vote_out(&self.vote)) }
    }
}

/// Voters on one node that must be asked: for each, the index of its claim and its replica id.
type VotersOnNode = Vec<(usize, u64)>;

/// Asks voters until every claim is confirmed. Fails if all voters have answered or timed out before that; the error
/// names the first group that is not confirmed, and the reason.
///
/// Asks only as many nodes as are needed, the fastest ones. Asks the others as soon as one of these does not confirm or
/// is late.
pub(crate) async fn confirm(peers: &Arc<Peers>, claims: &mut [Claim]) -> Result<(), (GroupId, String)> {
    let mut by_node: BTreeMap<NodeId, VotersOnNode> = BTreeMap::new();
    for (index, claim) in claims.iter().enumerate().filter(|(_, claim)| !claim.is_confirmed()) {
        claim.others().for_each(|(replica, node)| by_node.entry(node).or_default().push((index, replica)));
    }
    let clock = Arc::clone(peers.clock());
    let (now, confirm_times) = (clock.now(), peers.confirm_times());
    let mut others: Vec<(NodeId, VotersOnNode)> = by_node.into_iter().collect();
    others.sort_by_key(|(node, _)| confirm_times.of(*node));
    let nodes_needed = nodes_needed(claims, &others);
    let timeout =
        others[..nodes_needed].last().map_or(Duration::ZERO, |(node, _)| TIMEOUT_MIN + 4 * confirm_times.of(*node));
    let mut place = 0..;
    let (first, mut others): (Vec<_>, Vec<_>) = others
        .into_iter()
        .partition(|(node, _)| place.next() < Some(nodes_needed) || confirm_times.is_stale(*node, now));
    let mut replies: FuturesUnordered<_> = first.into_iter().map(|asked| ask(peers, claims, asked)).collect();
    while !claims.iter().all(Claim::is_confirmed) {
        let reply = match others.is_empty() {
            true => Ok(replies.next().await),
            false => deadline(&*clock, now + timeout, replies.next()).await,
        };
        let is_enough = match reply {
            Ok(Some((asked, Ok(held)))) => {
                let all = held.iter().all(|held| *held);
                for ((index, replica), _) in asked.into_iter().zip(held).filter(|(_, held)| *held) {
                    claims[index].held.insert(replica);
                }
                all
            }
            Ok(None) if others.is_empty() => {
                let claim = claims.iter().find(|claim| !claim.is_confirmed());
                return claim.map_or(Ok(()), |claim| {
                    Err((
                        GroupId(claim.group.group),
                        no_majority(&claim.membership, |id| id == claim.group.from || claim.held.contains(&id)),
                    ))
                });
            }
            Ok(None | Some((_, Err(_)))) | Err(Elapsed) => false,
        };
        if !is_enough {
            replies.extend(others.drain(..).map(|asked| ask(peers, claims, asked)));
        }
    }
    if !replies.is_empty() {
        // Dropping a call resets its stream, and HTTP/2 takes many resets for an attack. So the remaining calls run to
        // their end.
        peers.env.spawn(async move { while replies.next().await.is_some() {} });
    }
    Ok(())
}

/// Returns the reason for an unconfirmed read, with the nodes of the voters that are missing.
pub(crate) fn no_majority(membership: &StoredMembership, has_confirmed: impl Fn(u64) -> bool) -> String {
    let membership = membership.membership();
    let missing = membership.voter_ids().filter(|id| !has_confirmed(*id));
    let nodes: Vec<_> = missing.filter_map(|id| Some(membership.get_node(&id)?.node.to_string())).collect();
    format!("no quorum: {} did not confirm the leader", nodes.join(" and "))
}

/// Returns the number of nodes, counted from the first, that are enough to confirm every claim if all of them confirm.
fn nodes_needed(claims: &[Claim], others: &[(NodeId, VotersOnNode)]) -> usize {
    let mut claims = claims.to_vec();
    let takes = others.iter().take_while(|(_, asked)| {
        let is_missing = !claims.iter().all(Claim::is_confirmed);
        for (index, replica) in asked {
            claims[*index].held.insert(*replica);
        }
        is_missing
    });
    takes.count()
}

/// Sends one call to a node. Records the time that it took, even if it failed.
fn ask(
    peers: &Arc<Peers>,
    claims: &[Claim],
    (node, asked): (NodeId, VotersOnNode),
) -> impl Future<Output = (VotersOnNode, Result<Vec<bool>, RpcError>)> + use<> {
    let leaderships = asked.iter().map(|(index, replica)| claims[*index].ask(*replica)).collect();
    let peers = Arc::clone(peers);
    async move {
        let begun = peers.clock().now();
        let held = peers.confirm(node, leaderships).await;
        let now = peers.clock().now();
        let took = if held.is_ok() { now.saturating_duration_since(begun) } else { FAILURE_TIME };
        peers.confirm_times().note(node, took, now);
        (asked, held)
    }
}

/// Usual time that each node takes to confirm.
#[derive(Debug, Default)]
pub(crate) struct ConfirmTimes(Mutex<BTreeMap<NodeId, (Duration, Instant)>>);

impl ConfirmTimes {
    /// Returns the usual time of a node; zero if the node has never answered.
    fn of(&self, node: NodeId) -> Duration {
        self.0.lock().get(&node).map_or(Duration::ZERO, |(took, _)| *took)
    }

    /// True if the time of a node is outdated. Such a node is asked in any case, to measure it again.
    fn is_stale(&self, node: NodeId, now: Instant) -> bool {
        self.0.lock().get(&node).is_none_or(|(_, at)| now.saturating_duration_since(*at) > STALE_AFTER)
    }

    fn note(&self, node: NodeId, took: Duration, now: Instant) {
        let mut known = self.0.lock();
        let before = known.get(&node).map_or(took, |(before, _)| *before);
        known.insert(node, ((before + took) / 2, now));
    }
}

#[cfg(test)]
mod tests {
    use openraft::impls::leader_id_adv::LeaderId;

    use super::*;
    use crate::types::{Member, Membership};

    fn claim(configs: &[&[u64]]) -> Claim {
        let configs: Vec<BTreeSet<u64>> = configs.iter().map(|ids| ids.iter().copied().collect()).collect();
        let ids: BTreeSet<u64> = configs.iter().flatten().copied().collect();
        let nodes: BTreeMap<u64, Member> = ids.iter().map(|id| (*id, Member { node: NodeId(*id as u32) })).collect();
        let membership = Membership::new(configs, nodes).expect("every voter has its node");
        let vote = Vote { leader_id: LeaderId { term: 3, node_id: 1 }, committed: true };
        Claim::new(
            vote,
            v1::GroupRef { group: 7, incarnation: 1, from: 1, to: 0 },
            Arc::new(StoredMembership::new(None, membership)),
        )
    }

    fn confirmed(mut claim: Claim, by: &[u64]) -> bool {
        claim.held.extend(by);
        claim.is_confirmed()
    }

    #[test]
    fn a_majority_of_every_configuration_is_needed() {
        assert!(confirmed(claim(&[&[1]]), &[]));
        assert!(!confirmed(claim(&[&[1, 2]]), &[]));
        assert!(!confirmed(claim(&[&[1, 2, 3]]), &[]) && confirmed(claim(&[&[1, 2, 3]]), &[3]));
        assert!(!confirmed(claim(&[&[1, 2, 3, 4]]), &[2]) && confirmed(claim(&[&[1, 2, 3, 4]]), &[2, 3]));
        let joint = claim(&[&[1, 2, 3], &[1, 4, 5]]);
        assert!(!confirmed(joint.clone(), &[2]) && !confirmed(joint.clone(), &[4]) && confirmed(joint, &[2, 4]));
        assert!(!confirmed(claim(&[&[2, 3, 4]]), &[2]), "a leader that is no voter does not count itself");
    }

    #[test]
    fn no_more_nodes_are_asked_than_it_takes() {
        let all = |node: u32, claims: &[usize]| -> (NodeId, VotersOnNode) {
            (NodeId(node), claims.iter().map(|claim| (*claim, node.into())).collect())
        };
        let three = claim(&[&[1, 2, 3]]);
        let five = claim(&[&[1, 2, 3, 4, 5]]);
        assert_eq!(nodes_needed(&[], &[]), 0);
        assert_eq!(nodes_needed(std::slice::from_ref(&three), &[all(3, &[0]), all(2, &[0])]), 1);
        assert_eq!(
            nodes_needed(&[three.clone(), claim(&[&[1, 2, 4]])], &[all(3, &[0]), all(2, &[0, 1]), all(4, &[1])]),
            2
        );
        assert_eq!(nodes_needed(&[five], &[2, 3, 4, 5].map(|node| all(node, &[0]))), 2);
        assert_eq!(nodes_needed(&[claim(&[&[1, 2, 3], &[1, 4, 5]])], &[2, 3, 4, 5].map(|node| all(node, &[0]))), 3);
        assert_eq!(nodes_needed(&[three], &[]), 0, "nobody can be asked");
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "any instant will do")]
    fn the_quickest_is_known_until_it_is_long_ago() {
        let (confirm_times, begin) = (ConfirmTimes::default(), Instant::now());
        let at = |millis| begin + Duration::from_millis(millis);
        assert!(confirm_times.of(NodeId(1)).is_zero() && confirm_times.is_stale(NodeId(1), begin));
        confirm_times.note(NodeId(1), Duration::from_millis(4), at(0));
        confirm_times.note(NodeId(1), Duration::from_millis(2), at(10));
        confirm_times.note(NodeId(2), FAILURE_TIME, at(10));
        assert_eq!(
            (confirm_times.of(NodeId(1)), confirm_times.of(NodeId(2))),
            (Duration::from_millis(3), FAILURE_TIME)
        );
        assert!(!confirm_times.is_stale(NodeId(2), at(1_010)) && confirm_times.is_stale(NodeId(2), at(1_011)));
    }

    #[test]
    fn each_other_voter_is_asked_for_itself() {
        let claim = claim(&[&[1, 2, 3], &[1, 4]]);
        assert_eq!(claim.others().map(|(replica, _)| replica).collect::<Vec<_>>(), [2, 3, 4]);
        let asked = claim.ask(4);
        assert_eq!(asked.group.map(|group| (group.group, group.from, group.to)), Some((7, 1, 4)));
        assert_eq!(asked.vote.map(|vote| (vote.term, vote.replica)), Some((3, 1)));
    }
}
