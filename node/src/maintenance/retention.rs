//! Applies retention: for each database with a limited retention, the leader of a shard proposes a cutoff, before which
//! points are too old. Removes no points itself: every replica applies the cutoff at the same entry, whatever its own
//! clock says. Shards ignore a cutoff below their own.

use std::collections::BTreeMap;
use std::time::Duration as Wait;

use futures::future::join_all;
use meridian_raft::Group;
use meridian_shard::{Reply, Shard, ShardCommand};
use meridian_types::{DatabaseId, Duration, ShardId, Timestamp};

use crate::replicas::Replicas;

/// Time between two checks of the clock, which is also the shortest step of a cutoff.
const PASS_EVERY: Wait = Wait::from_secs(1);
/// Longest time for one cutoff.
const STEP_MAX: Wait = Wait::from_secs(5);
/// A cutoff moves on by this fraction of the retention, within the limits below. Shorter steps remove points sooner,
/// but add more entries to the log. It also stays one step behind, so that a shard does not refuse a write whose
/// oldest point expires on the way from the router.
const STEPS: i64 = 128;
const STEP_NANOS_MIN: i64 = 1_000_000_000;
const STEP_NANOS_MAX: i64 = 30 * 1_000_000_000;

/// Proposes cutoffs for as long as it is polled.
pub(crate) async fn run(replicas: Replicas) {
    let mut cutoffs = CutoffSchedule::default();
    loop {
        replicas.process.ticker.tick(PASS_EVERY).await;
        pass(&replicas, &mut cutoffs).await;
    }
}

async fn pass(replicas: &Replicas, cutoffs: &mut CutoffSchedule) {
    let Some(now) = replicas.process.clock.earliest() else { return };
    let kept = |database: &meridian_meta::Database| (database.id, database.retention);
    let catalogue = replicas.meta.catalogue();
    let databases = catalogue.databases().values().map(kept).filter(|(_, r)| r.nanos() > 0).collect();
    let is_home = |shard, database| {
        let placement = catalogue.database_by_id(database).map(|database| database.placement.as_str());
        let home = catalogue.epoch_of(shard).map(|epoch| catalogue.placement_of_epoch(epoch.id));
        catalogue.placements().len() == 1 || home.is_some() && placement == home
    };
    let groups = replicas.running.read().clone();
    let shards = groups.iter().map(|(id, group)| (*id, group.is_leader())).collect();
    let due = cutoffs.due(now, &shards, &databases, is_home);
    // All shards at the same time, so that one without a majority does not delay the others.
    let proposing =
        due.into_iter().filter_map(|(shard, list)| Some(propose(replicas, groups.get(&shard)?, shard, list)));
    for (shard, applied) in join_all(proposing).await {
        cutoffs.applied(shard, applied);
    }
}

/// Proposes the cutoffs of one shard in turn, up to the first that fails. Returns those that were applied.
async fn propose(
    replicas: &Replicas,
    group: &Group<Shard>,
    shard: ShardId,
    list: Vec<Cutoff>,
) -> (ShardId, Vec<Cutoff>) {
    let mut applied = Vec::new();
    for cutoff in list {
        let Cutoff { database, time } = cutoff;
        match replicas
            .propose_own(group, ShardCommand::Cutoff(time), database, replicas.env.clock.now() + STEP_MAX)
            .await
        {
            Ok(reply @ Reply::Cut) => {
                replicas.process.metrics.applied(&reply);
                applied.push(cutoff);
            }
            Ok(reply) => tracing::debug!(%shard, %database, cutoff = %time, ?reply, "the shard took no cutoff"),
            Err(error) => {
                tracing::debug!(%shard, %database, cutoff = %time, %error, "the cutoff is proposed again");
                break;
            }
        }
    }
    (shard, applied)
}

/// Time before which all points of a database are removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Cutoff {
    database: DatabaseId,
    time: Timestamp,
}

/// Last applied cutoffs of the shards that this node has led ever since. Pure: callers pass the time in.
#[derive(Debug, Default)]
struct CutoffSchedule {
    last: BTreeMap<(ShardId, DatabaseId), Timestamp>,
}

impl CutoffSchedule {
    /// Returns the cutoffs to propose at `now`, by shard. `shards` are the shards on this node, each with true if this
    /// node leads it. Only shards that `is_home` names can have anything of a database.
    fn due(
        &mut self,
        now: Timestamp,
        shards: &BTreeMap<ShardId, bool>,
        databases: &BTreeMap<DatabaseId, Duration>,
        is_home: impl Fn(ShardId, DatabaseId) -> bool,
    ) -> BTreeMap<ShardId, Vec<Cutoff>> {
        // Another leader may propose earlier or later cutoffs. So when this node leads again, its first does not wait.
        self.last.retain(|(shard, database), _| shards.get(shard) == Some(&true) && databases.contains_key(database));
        let mut due: BTreeMap<ShardId, Vec<Cutoff>> = BTreeMap::new();
        let led = shards.iter().filter(|(_, is_led)| **is_led).map(|(shard, _)| *shard);
        let pairs = led.flat_map(|shard| databases.iter().map(move |(database, kept)| (shard, *database, *kept)));
        for (shard, database, retention) in pairs.filter(|(shard, database, _)| is_home(*shard, *database)) {
            let time = now.saturating_add(-retention.nanos()).saturating_add(-step(retention));
            // A time that has gone back counts too, because the last cutoff may have been taken back.
            let has_moved = |last: &Timestamp| time.nanos().abs_diff(last.nanos()) >= step(retention).unsigned_abs();
            if time > Timestamp::MIN && self.last.get(&(shard, database)).is_none_or(has_moved) {
                due.entry(shard).or_default().push(Cutoff { database, time });
            }
        }
        due
    }

    /// Records cutoffs as applied.
    fn applied(&mut self, shard: ShardId, list: Vec<Cutoff>) {
        self.last.extend(list.into_iter().map(|Cutoff { database, time }| ((shard, database), time)));
    }
}

/// Returns the shortest step of a cutoff.
fn step(retention: Duration) -> i64 {
    (retention.nanos() / STEPS).clamp(STEP_NANOS_MIN, STEP_NANOS_MAX)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const SECOND: i64 = 1_000_000_000;
    const DAY: i64 = 86_400 * SECOND;

    fn span(nanos: i64) -> Duration {
        Duration::from_nanos(nanos).expect("not negative")
    }

    fn at(seconds: i64) -> Timestamp {
        Timestamp::default().saturating_add(seconds * SECOND)
    }

    /// Returns the cutoffs of one database at `seconds`, in seconds. `led` tells which shards this node leads. If
    /// `through` is true, all cutoffs are applied.
    fn due(
        cutoffs: &mut CutoffSchedule,
        seconds: i64,
        led: [bool; 2],
        retention: i64,
        through: bool,
    ) -> Vec<(u32, i64)> {
        let shards = led.into_iter().zip(1..).map(|(led, id)| (ShardId(id), led)).collect();
        let databases = BTreeMap::from([(DatabaseId(7), span(retention))]);
        let due = cutoffs.due(at(seconds), &shards, &databases, |_, _| true);
        let flat = due.iter().flat_map(|(shard, list)| list.iter().map(|c| (shard.0, c.time.nanos() / SECOND)));
        let flat = flat.collect();
        if through {
            due.into_iter().for_each(|(shard, list)| cutoffs.applied(shard, list));
        }
        flat
    }

    #[test]
    fn cutoffs_move_on_in_steps_where_this_node_leads() {
        let mut cutoffs = CutoffSchedule::default();
        let mut due = |seconds, led, through| due(&mut cutoffs, seconds, led, 640 * SECOND, through);
        assert_eq!(due(1_000, [true, false], true), [(1, 355)], "the first does not wait");
        assert_eq!(due(1_004, [true, false], true), []);
        assert_eq!(due(1_005, [true, false], false), [(1, 360)], "a 128th of 640 s");
        assert_eq!(due(1_006, [true, false], true), [(1, 361)], "the last did not get through");
        assert_eq!(due(1_007, [false, true], true), [(2, 362)], "another shard is led now");
        assert_eq!(due(1_008, [true, true], true), [(1, 363)], "led again: does not wait");
        assert_eq!(due(700, [true, false], true), [(1, 55)], "the time was corrected, and the cutoff repaired");
    }

    #[test]
    fn steps_are_bounded() {
        assert_eq!(step(span(1)), SECOND);
        assert_eq!(step(span(640 * SECOND)), 5 * SECOND);
        assert_eq!(step(span(30 * DAY)), 30 * SECOND);
    }

    #[test]
    fn what_is_gone_is_forgotten_and_all_of_time_is_no_cutoff() {
        let mut cutoffs = CutoffSchedule::default();
        assert_eq!(due(&mut cutoffs, 0, [true, true], i64::MAX, true), [], "nothing is as old");
        assert_eq!(due(&mut cutoffs, 0, [true, true], DAY, true).len(), 2);
        cutoffs.due(at(0), &BTreeMap::from([(ShardId(1), true)]), &BTreeMap::new(), |_, _| true);
        assert!(cutoffs.last.is_empty());
    }

    proptest! {
        /// For any clocks, elections and network: no cutoff for a shard that another node leads, and none that expires
        /// a point within the retention.
        #[test]
        fn only_leaders_propose_and_no_cutoff_is_early(
            passes in proptest::collection::vec((0_i64..10_000, any::<[bool; 2]>(), any::<bool>()), 0..60),
        ) {
            let mut cutoffs = CutoffSchedule::default();
            for (seconds, led, through) in passes {
                for (shard, cutoff) in due(&mut cutoffs, seconds, led, 640 * SECOND, through) {
                    let index = shard as usize - 1;
                    prop_assert!(led[index], "s{shard} is led elsewhere");
                    prop_assert_eq!(cutoff, seconds - 645);
                }
            }
        }
    }
}
