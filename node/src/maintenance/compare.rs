//! Compares the replicas of each shard that this node leads. From time to time, all replicas hash their content as of
//! one entry of the log. A replica that differs from the majority is replaced. A fault of the program or of memory may
//! have caused the difference, and it must be found before anyone reads from that replica.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use meridian_env::{Context, Instant};
use meridian_proto::v1;
use meridian_raft::Group;
use meridian_shard::Shard;
use meridian_types::{LogIndex, NodeId, ReplicaId, ShardId};

use crate::process::Process;
use crate::replicas::Replicas;

/// Time between two checks of the clock, and between two requests for hashes.
const POLL_EVERY: Duration = Duration::from_secs(2);
/// Longest wait for one answer.
const STEP_MAX: Duration = Duration::from_secs(5);
/// Longest wait for a replica that has not reached the entry.
const CATCH_UP_MAX: Duration = Duration::from_secs(3_600);

/// Compares each shard once in `every`, one after the other, for as long as it is polled.
pub(crate) async fn run(replicas: Replicas, every: Duration) {
    let mut due: BTreeMap<ShardId, Instant> = BTreeMap::new();
    loop {
        replicas.process.ticker.tick(POLL_EVERY).await;
        let led: BTreeMap<ShardId, Group<Shard>> = replicas
            .running
            .read()
            .iter()
            .filter(|(_, group)| group.is_leader())
            .map(|(id, g)| (*id, g.clone()))
            .collect();
        due.retain(|shard, _| led.contains_key(shard));
        for (shard, group) in led {
            // The time is random, so that shards which got their leaders together are not all hashed together.
            let next = || {
                replicas.env.clock.now() + every.mul_f64(replicas.env.rng.u64() as f64 / u64::MAX as f64 / 2.0 + 0.5)
            };
            if *due.entry(shard).or_insert_with(next) <= replicas.env.clock.now() {
                compare(&replicas, shard, &group, every).await;
                due.insert(shard, next());
            }
        }
    }
}

/// Hash of a replica's content as of one entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReplicaHash {
    Known(u64),
    /// The replica has not reached the entry.
    Behind,
    /// The replica is still computing it.
    Computing,
    /// There will be none: the node is away, or the replica does not hash at this entry.
    Unknown,
}

impl ReplicaHash {
    /// True if it is worth a further wait. A replica reads all of its rows for it, which takes hours in a large shard.
    fn is_awaited(self, waited: Duration, every: Duration) -> bool {
        match self {
            Self::Behind => waited <= CATCH_UP_MAX,
            Self::Computing => waited <= every.max(CATCH_UP_MAX),
            Self::Known(_) | Self::Unknown => false,
        }
    }
}

async fn compare(replicas: &Replicas, shard: ShardId, group: &Group<Shard>, every: Duration) {
    let mut members = group.members().voters;
    let catalogue = replicas.meta.catalogue();
    members.extend(
        catalogue.readers(shard).iter().filter(|reader| reader.is_ready).map(|reader| (reader.id, reader.node)),
    );
    if members.len() < 2 {
        return;
    }
    let index = match replicas.checksum(shard, replicas.env.clock.now() + STEP_MAX).await {
        Ok(index) => index,
        Err((failure, _)) => return tracing::debug!(%shard, %failure, "the replicas are compared later"),
    };
    let began = replicas.env.clock.now();
    let hashes = loop {
        let asked = members.iter().map(|(replica, on)| async {
            (*replica, fetch_hash(&replicas.process, shard, index, *replica, *on).await)
        });
        let hashes: BTreeMap<ReplicaId, ReplicaHash> = join_all(asked).await.into_iter().collect();
        let waited = replicas.env.clock.now().saturating_duration_since(began);
        if !hashes.values().any(|hash| hash.is_awaited(waited, every)) {
            break hashes;
        }
        replicas.env.clock.sleep(POLL_EVERY).await;
    };
    if hashes.values().any(|hash| *hash == ReplicaHash::Computing) {
        tracing::warn!(%shard, ?hashes, ?every, "replicas take too long to be compared: raise compare_every");
    }
    match verdict(&hashes) {
        Verdict::TooFewHashes => {}
        Verdict::Equal => replicas.process.metrics.compared(0),
        Verdict::Different(odd) => {
            replicas.process.metrics.compared(odd.len() as u64);
            for replica in odd {
                tracing::error!(
                    %shard, %replica, %index, ?hashes,
                    "a replica's content differs from the others': it is replaced"
                );
                let context = Context::own(replicas.env.clock.now() + STEP_MAX);
                if let Err(failure) = replicas.process.client.replace_replica(&context, shard, replica).await {
                    tracing::warn!(
                        %shard, %replica, %failure,
                        "no other replica takes its place before they are compared again"
                    );
                }
            }
        }
        Verdict::Undecided => {
            replicas.process.metrics.compared(1);
            tracing::error!(
                %shard, %index, ?hashes,
                "replicas differ in content, and no majority says which are right"
            );
        }
    }
}

/// Asks for the hash of the content of `replica` as of `index`.
async fn fetch_hash(process: &Process, shard: ShardId, index: LogIndex, replica: ReplicaId, on: NodeId) -> ReplicaHash {
    let context = Context::own(process.env.clock.now() + STEP_MAX);
    let Ok(status) = process.client.node_status(&context, on).await else { return ReplicaHash::Unknown };
    // Another release may compute hashes in another way.
    if status.version != env!("CARGO_PKG_VERSION") {
        return ReplicaHash::Unknown;
    }
    let is_meant = |state: &&v1::GroupState| (state.group, state.replica) == (shard.0, replica.0);
    status.groups.iter().find(is_meant).map_or(ReplicaHash::Unknown, |state| hash_of(state, index))
}

fn hash_of(state: &v1::GroupState, index: LogIndex) -> ReplicaHash {
    match state {
        _ if state.checksum_index == index.0 => ReplicaHash::Known(state.checksum),
        _ if state.role == "damaged" => ReplicaHash::Unknown,
        _ if state.checksum_due == index.0 => ReplicaHash::Computing,
        _ if state.applied_index.is_none_or(|applied| applied < index.0) => ReplicaHash::Behind,
        // The replica has hashed a later entry since, or was opened with files that already contain this entry.
        _ => ReplicaHash::Unknown,
    }
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum Verdict {
    TooFewHashes,
    Equal,
    /// These replicas differ from a majority of all replicas.
    Different(Vec<ReplicaId>),
    Undecided,
}

fn verdict(hashes: &BTreeMap<ReplicaId, ReplicaHash>) -> Verdict {
    let known = || {
        hashes
            .iter()
            .filter_map(|(id, hash)| if let ReplicaHash::Known(hash) = hash { Some((*id, *hash)) } else { None })
    };
    let votes = |hash: u64| known().filter(|(_, other)| *other == hash).count();
    let right = known().map(|(_, hash)| hash).find(|hash| 2 * votes(*hash) > hashes.len());
    let first = known().next();
    match right {
        _ if known().count() < 2 => Verdict::TooFewHashes,
        _ if known().all(|(_, hash)| Some(hash) == first.map(|(_, hash)| hash)) => Verdict::Equal,
        Some(right) => Verdict::Different(known().filter(|(_, hash)| *hash != right).map(|(id, _)| id).collect()),
        None => Verdict::Undecided,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_that_was_opened_behind_the_entry_is_not_waited_for() {
        let state = |applied, due, hashed| v1::GroupState {
            applied_index: Some(applied),
            checksum_due: due,
            checksum_index: hashed,
            checksum: 7,
            ..v1::GroupState::default()
        };
        let ask = |state: v1::GroupState| hash_of(&state, LogIndex(40));
        assert_eq!(ask(state(39, 0, 0)), ReplicaHash::Behind);
        assert_eq!(ask(state(45, 40, 12)), ReplicaHash::Computing);
        assert_eq!(ask(state(45, 40, 40)), ReplicaHash::Known(7));
        assert_eq!(ask(state(45, 0, 0)), ReplicaHash::Unknown, "it was opened");
        assert_eq!(ask(state(60, 50, 40)), ReplicaHash::Known(7), "it hashes as of a later one");
        assert_eq!(ask(state(60, 50, 50)), ReplicaHash::Unknown);
        assert_eq!(ask(v1::GroupState { role: "damaged".into(), ..state(0, 0, 0) }), ReplicaHash::Unknown);
    }

    #[test]
    fn a_majority_of_all_replicas_says_which_content_is_right() {
        let of = |hashes: &[ReplicaHash]| verdict(&(1..).map(ReplicaId).zip(hashes.iter().copied()).collect());
        let (a, b) = (ReplicaHash::Known(1), ReplicaHash::Known(2));
        assert_eq!(of(&[a, a, a]), Verdict::Equal);
        assert_eq!(of(&[a, b, a]), Verdict::Different(vec![ReplicaId(2)]));
        assert_eq!(of(&[b, a, a]), Verdict::Different(vec![ReplicaId(1)]), "the leader is no better than others");
        assert_eq!(of(&[a, b, ReplicaHash::Unknown]), Verdict::Undecided, "one of three is away");
        assert_eq!(of(&[a, a, ReplicaHash::Unknown]), Verdict::Equal, "nothing contradicts");
        assert_eq!(of(&[a, ReplicaHash::Unknown, ReplicaHash::Computing]), Verdict::TooFewHashes);
        assert_eq!(of(&[a, b]), Verdict::Undecided);
        assert_eq!(of(&[ReplicaHash::Computing; 3]), Verdict::TooFewHashes);
    }

    #[test]
    fn a_large_shard_has_the_whole_interval_for_its_hashes() {
        let day = Duration::from_hours(24);
        assert!(ReplicaHash::Computing.is_awaited(day / 2, day));
        assert!(!ReplicaHash::Computing.is_awaited(day * 2, day));
        assert!(!ReplicaHash::Behind.is_awaited(day / 2, day), "it would hold up the other shards");
        assert!(ReplicaHash::Computing.is_awaited(Duration::from_secs(60), Duration::from_secs(5)));
    }
}
