//! Applies the rules for thinning: the leader of a shard proposes the intervals that are due by the age of the samples.
//! Hides no row itself, so all replicas thin alike from the same entry on.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use meridian_meta::Catalogue;
use meridian_raft::Group;
use meridian_shard::{Reply, Shard, ShardCommand};
use meridian_types::{ClusterVersion, DatabaseId, ShardId, Thinning, Timestamp};

use super::pairs;
use crate::replicas::Replicas;

const PASS_EVERY: Duration = Duration::from_secs(1);
/// Longest time for one proposal.
const STEP_MAX: Duration = Duration::from_secs(5);

/// The thinning that a shard was last told for each database, while this node has led it.
type AppliedThinning = BTreeMap<DatabaseId, Thinning>;

/// Proposes thinning for as long as it is polled.
pub(crate) async fn run(replicas: Replicas) {
    let mut applied: BTreeMap<ShardId, AppliedThinning> = BTreeMap::new();
    loop {
        replicas.process.ticker.tick(PASS_EVERY).await;
        pairs::replace_replica_labels(&replicas.meta).await;
        let catalogue = replicas.meta.catalogue();
        let Some(now) =
            replicas.process.clock.earliest().filter(|_| catalogue.cluster_version() >= ClusterVersion::V0_4)
        else {
            continue;
        };
        let due = due(&catalogue, now);
        let groups = if due.is_empty() { BTreeMap::new() } else { replicas.running.read().clone() };
        let led = groups.iter().filter(|(_, group)| group.is_leader());
        // All shards at the same time, so that one without a majority does not delay the others.
        let proposing = led.map(|(shard, group)| {
            let known = applied.remove(shard).unwrap_or_default();
            let wanted = due.get(shard);
            propose(&replicas, *shard, group, known, wanted.map_or(&[], Vec::as_slice))
        });
        applied = join_all(Vec::from_iter(proposing)).await.into_iter().collect();
    }
}

/// Returns for each shard the thinning of all its databases that have ever had rules.
fn due(catalogue: &Catalogue, now: Timestamp) -> BTreeMap<ShardId, Vec<(DatabaseId, Thinning)>> {
    let mut due: BTreeMap<ShardId, Vec<_>> = BTreeMap::new();
    for database in catalogue.databases().values().take_while(|_| !catalogue.metric_settings().is_empty()) {
        let settings = catalogue.metric_settings().get(catalogue.policies().owner_of(&database.name));
        if let Some(settings) = settings.filter(|settings| settings.has_thinned()) {
            for shard in catalogue.shards_of(&database.placement) {
                due.entry(shard).or_default().push((database.id, settings.thinning.at(now)));
            }
        }
    }
    due
}

/// Proposes what a shard has not been told, up to the first failure.
async fn propose(
    replicas: &Replicas,
    shard: ShardId,
    group: &Group<Shard>,
    mut applied: AppliedThinning,
    wanted: &[(DatabaseId, Thinning)],
) -> (ShardId, AppliedThinning) {
    for (database, thinning) in wanted {
        if applied.get(database) == Some(thinning) {
            continue;
        }
        // A proposal without an answer may still be applied.
        applied.remove(database);
        let command = ShardCommand::Thin(thinning.clone());
        match replicas.propose_own(group, command, *database, replicas.env.clock.now() + STEP_MAX).await {
            Ok(Reply::Marked { .. }) => _ = applied.insert(*database, thinning.clone()),
            outcome => {
                tracing::debug!(%shard, %database, ?outcome, "the thinning is proposed again");
                break;
            }
        }
    }
    (shard, applied)
}
