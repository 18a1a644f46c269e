//! Members of the groups that this node leads. Each pass looks at the present state, takes one step towards what the
//! catalogue says, and tells the catalogue what has become of it. So the next leader can go on at any point.
//!
//! A new replica follows the log before it votes. It votes once it lacks less than the writes of a second, and an old
//! replica leaves in the same change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use meridian_env::{Context, Instant};
use meridian_meta::{Catalogue, Move, MovePhase, MoveStep};
use meridian_proto::v1;
use meridian_raft::{Group, Members, MembershipId, Others};
use meridian_shard::Shard;
use meridian_types::{ClusterVersion, LogIndex, MoveId, Mutant, NodeId, ReplicaId, ShardId};

use crate::control::readers;
use crate::meta::MetaReplica;
use crate::process::Process;
use crate::replicas::Replicas;

/// Longest time for one step.
const STEP_MAX: Duration = Duration::from_secs(5);
/// A replica that has the entries from before this time is ready to vote.
const LACKS_MAX: Duration = Duration::from_secs(1);

type ReplicaNodes = BTreeMap<ReplicaId, NodeId>;

/// Keeps the members as the catalogue wants them, over all passes.
#[derive(Default)]
pub(crate) struct MemberKeeper {
    /// For each shard, a recent end of its log.
    recent: BTreeMap<ShardId, (Instant, Option<LogIndex>)>,
}

/// Members that a group should have.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Wanted {
    voters: ReplicaNodes,
    learners: ReplicaNodes,
    /// Phase of the move that is under way.
    phase: Option<MovePhase>,
}

/// Next step of a group's leader.
#[derive(Clone, PartialEq, Eq, Debug)]
enum MembershipStep {
    AddLearner(ReplicaId, NodeId),
    SetVoters,
    /// Ask the catalogue for leave to change the voters.
    Switch,
    /// Tell the catalogue that the members have changed.
    Finish,
    Nothing,
}

impl MemberKeeper {
    /// Takes the next step in each group that this node leads.
    pub(crate) async fn pass(&mut self, replicas: &Replicas) {
        let catalogue = replicas.meta.catalogue();
        let mut led = Vec::new();
        for (id, group) in replicas.all() {
            let Some(shard) = catalogue.shards().get(&id) else { continue };
            group.set_readers(catalogue.readers(id).iter().map(|reader| reader.id).collect());
            if group.is_leader() {
                led.push((shard, group));
            }
        }
        self.recent.retain(|id, _| led.binary_search_by_key(id, |(shard, _)| shard.id).is_ok());
        // All at once, so that they share a version of the catalogue.
        let confirmations =
            led.iter().map(|(shard, group)| confirm_formed(&replicas.process, &catalogue, shard, group));
        join_all(Vec::from_iter(confirmations)).await;
        for (shard, group) in led {
            self.tend(&replicas.meta, &catalogue, shard, &group).await;
        }
    }

    async fn tend(
        &mut self,
        meta: &MetaReplica,
        catalogue: &Catalogue,
        shard: &meridian_meta::Shard,
        group: &Group<Shard>,
    ) {
        let now = meta.env.clock.now();
        let status = group.status();
        let seen = group.membership_id();
        let members = without_readers(group, group.members());
        let (at, recent) = *self.recent.entry(shard.id).or_insert((now, None));
        if recent.is_none() || now >= at + LACKS_MAX {
            self.recent.insert(shard.id, (now, status.last));
        }
        let moving = catalogue.move_of(shard.id);
        let mut wanted = wanted(shard, moving, &members);
        let is_ready = |replica: ReplicaId| {
            Mutant::PromoteEarly.is_planted() || recent.is_some() && status.replication.get(&replica).copied() >= recent
        };
        let step = next_step(&members, &wanted, is_ready);
        if step == MembershipStep::Nothing {
            return readers::tend(&meta.process, group, catalogue.readers(shard.id), is_ready).await;
        }
        let context = Context::own(now + STEP_MAX);
        let own = group.spec().replica;
        if step == MembershipStep::SetVoters && members.voters.len() == 1 {
            // The only voter has nobody to hand over to, so it votes beside the new one for a while.
            wanted.voters.entry(own).or_insert(meta.process.id);
        }
        let done = match (step, moving) {
            // `leaders` hands the group over first, and the next leader changes the voters.
            (MembershipStep::SetVoters, _) if !wanted.voters.contains_key(&own) => return,
            (MembershipStep::AddLearner(replica, on), _) => {
                group.add_learner(replica, on, context.deadline).await.map_err(|error| error.to_string())
            }
            (MembershipStep::SetVoters, _) => set_voters(meta, catalogue, group, &wanted, &seen, moving).await,
            (MembershipStep::Switch, Some(moving))
                if hears_majorities(&meta.process, group, &wanted.voters, moving, recent) =>
            {
                let request = step_request(moving.id, &MoveStep::Switch);
                meta.process.client.step_move(&context, request).await.map(drop).map_err(|failure| failure.to_string())
            }
            // A membership holds before it is committed, and may still be undone.
            (MembershipStep::Finish, Some(moving)) if without_readers(group, group.committed_members()) == members => {
                if moving.phase == MovePhase::Returning && !is_settled(group, &seen, context.deadline).await {
                    return;
                }
                let members = members.voters.keys().copied().collect();
                let request = step_request(moving.id, &MoveStep::Finish(members));
                meta.process.client.step_move(&context, request).await.map(drop).map_err(|failure| failure.to_string())
            }
            _ => return,
        };
        match done {
            Ok(()) => {
                tracing::info!(shard = %shard.id, ?wanted, "the members of a shard come closer to what is wanted")
            }
            Err(error) => tracing::warn!(shard = %shard.id, error, "the members of a shard are changed later"),
        }
    }
}

/// Returns the members that vote or may come to.
fn without_readers(group: &Group<Shard>, mut members: Members) -> Members {
    members.learners.retain(|replica, _| !group.is_reader(*replica));
    members
}

/// Tells the catalogue that the group of a shard exists.
async fn confirm_formed(process: &Process, catalogue: &Catalogue, shard: &meridian_meta::Shard, group: &Group<Shard>) {
    let can_be_told = catalogue.cluster_version() >= ClusterVersion::V0_2;
    if shard.former.is_none() || !can_be_told || group.committed_members().voters.is_empty() {
        return;
    }
    // A group that starts from files has its members before a majority has the files.
    if shard.is_seed(group.spec().replica) && group.leading_position().is_none() {
        return;
    }
    let context = Context::own(process.env.clock.now() + STEP_MAX);
    if let Err(failure) = Box::pin(process.client.confirm_formed(&context, shard.id)).await {
        tracing::debug!(shard = %shard.id, %failure, "the catalogue is told later that the shard is formed");
    }
}

/// Changes the voters to those that are wanted.
async fn set_voters(
    meta: &MetaReplica,
    catalogue: &Catalogue,
    group: &Group<Shard>,
    wanted: &Wanted,
    seen: &MembershipId,
    moving: Option<&Move>,
) -> Result<(), String> {
    let (began, term) = (meta.env.clock.now(), group.status().term);
    // An old catalogue could undo a change that was made since.
    let newest = meta.newest_catalogue().await.ok_or("the newest catalogue is not known yet")?;
    let shard = ShardId(group.spec().group.0);
    if newest.move_of(shard) != moving
        || newest.shards().get(&shard) != catalogue.shards().get(&shard)
        || newest.readers(shard) != catalogue.readers(shard)
    {
        return Err("the catalogue has changed".into());
    }
    // The new voters were ready before that wait.
    if meta.env.clock.now() > began + LACKS_MAX && !new_voters_keep_up(&meta.process, group, &wanted.voters).await {
        return Err("a new replica has fallen behind".into());
    }
    // After an election, a leader knows nothing of how far its followers are.
    if group.status().term != term {
        return Err("there was an election".into());
    }
    let by = meta.env.clock.now() + STEP_MAX;
    group.set_voters(&wanted.voters, Others::Leave, seen, by).await.map_err(|error| error.to_string())
}

/// True if those of `voters` that do not vote yet have all present entries after [`LACKS_MAX`].
async fn new_voters_keep_up(process: &Process, group: &Group<Shard>, voters: &ReplicaNodes) -> bool {
    let last = group.status().last;
    let old = group.members().voters;
    process.env.clock.sleep(LACKS_MAX).await;
    let replication = group.status().replication;
    voters.keys().all(|replica| old.contains_key(replica) || replication.get(replica).copied() >= last)
}

/// True if the members are still those that were seen, and a majority confirms that this replica leads. Then no change
/// from before a move was cancelled can come any more: whoever wants to make one has seen other members.
async fn is_settled(group: &Group<Shard>, seen: &MembershipId, at: Instant) -> bool {
    group.read_index(at).await.is_ok() && group.membership_id() == *seen
}

/// True if a majority has answered just now and has the entry `recent`, both of the voters before a move and of those
/// after it.
fn hears_majorities(
    process: &Process,
    group: &Group<Shard>,
    before: &ReplicaNodes,
    moving: &Move,
    recent: Option<LogIndex>,
) -> bool {
    let mut heard: Vec<ReplicaId> =
        group.successors().iter().filter(|other| other.last >= recent).map(|other| other.replica).collect();
    heard.push(group.spec().replica);
    heard.extend(moving.to.filter(|to| process.raft.reachable().contains(&(to.node, true))).map(|to| to.id));
    let is_majority = |voters: &[ReplicaId]| 2 * voters.iter().filter(|id| heard.contains(id)).count() > voters.len();
    let before: Vec<ReplicaId> = before.keys().copied().collect();
    let stay = before.iter().copied().filter(|id| moving.from.is_none_or(|from| from.id != *id));
    let after: Vec<ReplicaId> = stay.chain(moving.to.map(|to| to.id)).collect();
    is_majority(&before) && is_majority(&after)
}

fn wanted(shard: &meridian_meta::Shard, moving: Option<&Move>, members: &Members) -> Wanted {
    let phase = moving.map(|moving| moving.phase);
    let (voters, learners) = match moving {
        Some(moving) if moving.phase == MovePhase::Copying => {
            (shard.members(), moving.to.map(|to| (to.id, to.node)).into_iter().collect())
        }
        // A change that has begun before the move was cancelled is finished.
        Some(moving) if moving.phase == MovePhase::Switching || has_begun(moving, members) => {
            (moving.voters_of(shard), ReplicaNodes::new())
        }
        _ => (shard.members(), ReplicaNodes::new()),
    };
    Wanted { voters, learners, phase }
}

/// True if the voters are changing by this move, or have changed.
fn has_begun(moving: &Move, members: &Members) -> bool {
    match (moving.to, moving.from) {
        (Some(to), _) => members.voters.contains_key(&to.id),
        (None, from) => from.is_some_and(|from| !members.voters.contains_key(&from.id)),
    }
}

/// Returns the next step towards the wanted members. `is_ready` is true for a replica that has nearly all entries.
fn next_step(members: &Members, wanted: &Wanted, is_ready: impl Fn(ReplicaId) -> bool) -> MembershipStep {
    if members.voters.is_empty() {
        return MembershipStep::Nothing;
    }
    let follows = |id: &ReplicaId| members.voters.contains_key(id) || members.learners.contains_key(id);
    if let Some((replica, on)) = wanted.voters.iter().chain(&wanted.learners).find(|(id, _)| !follows(id)) {
        return MembershipStep::AddLearner(*replica, *on);
    }
    let is_reached = members.voters == wanted.voters && members.learners == wanted.learners && !members.is_changing;
    let mut new = wanted.voters.keys().filter(|id| !members.voters.contains_key(id));
    match wanted.phase {
        Some(MovePhase::Copying) if is_reached && wanted.learners.keys().all(|id| is_ready(*id)) => {
            MembershipStep::Switch
        }
        Some(MovePhase::Switching | MovePhase::Returning) if is_reached => MembershipStep::Finish,
        _ if is_reached || !new.all(|id| is_ready(*id)) => MembershipStep::Nothing,
        _ => MembershipStep::SetVoters,
    }
}

/// Returns the request for a step of a move.
fn step_request(id: MoveId, step: &MoveStep) -> v1::StepMoveRequest {
    let (step, members) = match step {
        MoveStep::Switch => (v1::MoveStep::Switch, &BTreeSet::new()),
        MoveStep::Finish(members) => (v1::MoveStep::Finish, members),
        MoveStep::Cancel => (v1::MoveStep::Cancel, &BTreeSet::new()),
    };
    v1::StepMoveRequest { r#move: id.0, step: step.into(), members: members.iter().map(|member| member.0).collect() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(ids: &[u64]) -> ReplicaNodes {
        ids.iter().map(|id| (ReplicaId(*id), NodeId(u32::try_from(*id % 3).expect("small")))).collect()
    }

    fn members(voters: &[u64], learners: &[u64], is_changing: bool) -> Members {
        Members { voters: all(voters), learners: all(learners), is_changing }
    }

    #[test]
    fn a_new_replica_follows_before_it_votes_and_the_old_one_goes() {
        let wanted = Wanted { voters: all(&[1, 2, 6]), learners: ReplicaNodes::new(), phase: None };
        let step = |m: Members, is_ready| next_step(&m, &wanted, |_| is_ready);
        assert_eq!(step(members(&[], &[], false), true), MembershipStep::Nothing, "not formed");
        assert_eq!(step(members(&[1, 2, 3], &[], false), true), MembershipStep::AddLearner(ReplicaId(6), NodeId(0)));
        assert_eq!(step(members(&[1, 2, 3], &[6], false), false), MembershipStep::Nothing, "it lacks too much");
        assert_eq!(step(members(&[1, 2, 3], &[6], false), true), MembershipStep::SetVoters);
        assert_eq!(step(members(&[1, 2, 3, 6], &[], true), true), MembershipStep::SetVoters, "left half done");
        assert_eq!(step(members(&[1, 2, 6], &[3], false), true), MembershipStep::SetVoters, "a learner nobody wants");
        assert_eq!(step(members(&[1, 2, 6], &[], false), true), MembershipStep::Nothing);
    }

    #[test]
    fn a_move_copies_then_switches_then_is_told() {
        let copying = Wanted { voters: all(&[1, 2, 3]), learners: all(&[7]), phase: Some(MovePhase::Copying) };
        let step = |wanted: &Wanted, m: Members, is_ready| next_step(&m, wanted, |_| is_ready);
        let add = MembershipStep::AddLearner(ReplicaId(7), NodeId(1));
        assert_eq!(step(&copying, members(&[1, 2, 3], &[], false), true), add);
        assert_eq!(step(&copying, members(&[1, 2, 3], &[7], false), false), MembershipStep::Nothing, "it copies");
        assert_eq!(step(&copying, members(&[1, 2, 3], &[7], false), true), MembershipStep::Switch);
        let switching =
            Wanted { voters: all(&[2, 3, 7]), learners: ReplicaNodes::new(), phase: Some(MovePhase::Switching) };
        assert_eq!(step(&switching, members(&[1, 2, 3], &[7], false), true), MembershipStep::SetVoters);
        assert_eq!(step(&switching, members(&[1, 2, 3, 7], &[], true), true), MembershipStep::SetVoters);
        assert_eq!(step(&switching, members(&[2, 3, 7], &[], false), true), MembershipStep::Finish);
        let returning = Wanted { phase: Some(MovePhase::Returning), ..switching };
        assert_eq!(step(&returning, members(&[2, 3, 7], &[], false), true), MembershipStep::Finish);
        let cancelled = Wanted { voters: all(&[1, 2, 3]), learners: ReplicaNodes::new(), phase: None };
        assert_eq!(step(&cancelled, members(&[1, 2, 3], &[7], false), true), MembershipStep::SetVoters);
    }
}
