//! The leader of a shard looks for series without rows, and proposes to forget them. Removes nothing itself: replicas
//! have different files, so only the log may decide that a series is gone. Design: `docs/internals/design/series.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use meridian_engine::SearchScope;
use meridian_env::{Class, Instant};
use meridian_raft::Group;
use meridian_shard::{Reply, Shard, ShardCommand};
use meridian_types::{ClusterVersion, DatabaseId, LogIndex, SeriesNumber, ShardId};

use crate::replicas::Replicas;

const PASS_EVERY: Duration = Duration::from_secs(1);
/// Time for which the last batch stays marked, so that series which are deleted and written again keep their numbers.
const GRACE: Duration = Duration::from_secs(1);
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Series of one search and of one entry, which delays the shard's writes while it is applied.
const BATCH_SERIES: usize = 10_000;

/// The last sweep of a shard that has covered expired rows, if none has failed since.
#[derive(Clone, Copy)]
struct FullSweep {
    term: u64,
    began: Instant,
}

/// Forgets series for as long as it is polled. Any series may be hit by expiry, so it looks for these only once in
/// `expired_every`.
pub(crate) async fn run(replicas: Replicas, expired_every: Duration) {
    let mut swept: BTreeMap<ShardId, FullSweep> = BTreeMap::new();
    loop {
        replicas.process.ticker.tick(PASS_EVERY).await;
        let sweeps = replicas
            .all()
            .into_iter()
            .filter(|(shard, group)| group.is_leader() && replicas.versions.of(*shard) >= ClusterVersion::V0_3)
            .map(|(shard, group)| {
                SeriesSweep { replicas: &replicas, shard, group }.run(swept.get(&shard).copied(), expired_every)
            });
        swept = join_all(sweeps).await.into_iter().flatten().collect();
    }
}

/// One pass over one shard. A step that fails returns `None`, and the next pass looks at all series.
struct SeriesSweep<'a> {
    replicas: &'a Replicas,
    shard: ShardId,
    group: Group<Shard>,
}

impl SeriesSweep<'_> {
    async fn run(self, last: Option<FullSweep>, expired_every: Duration) -> Option<(ShardId, FullSweep)> {
        let current = FullSweep { term: self.group.status().term, began: self.replicas.env.clock.now() };
        let (scope, full) = match last.filter(|last| last.term == current.term) {
            None => (SearchScope::All, current),
            Some(last) if current.began - last.began >= expired_every => (SearchScope::DeletedOrExpired, current),
            Some(last) => (SearchScope::Deleted, last),
        };
        if self.group.machine().try_read().is_none_or(|machine| machine.engine().has_suspects(scope)) {
            Box::pin(self.forget_suspects(scope)).await?;
        }
        Some((self.shard, full))
    }

    async fn forget_suspects(&self, scope: SearchScope) -> Option<()> {
        let group = self.group.clone();
        let suspects = meridian_env::run(&*self.replicas.env.work, Class::Control, move || {
            group.machine().write().engine_mut().take_suspects(scope)
        });
        let mut suspects = suspects.await.peekable();
        while suspects.peek().is_some() {
            let candidates = self.find_empty(suspects.by_ref().take(BATCH_SERIES).collect(), LogIndex(0)).await?;
            if candidates.is_empty() {
                continue;
            }
            let mark = self.propose(ShardCommand::Mark(candidates.clone())).await?;
            // A write between the search and the mark has removed no mark.
            let series = self.find_empty(candidates, mark).await?;
            if suspects.peek().is_none() {
                self.replicas.env.clock.sleep(GRACE).await;
            }
            self.propose(ShardCommand::Forget { mark, series }).await?;
        }
        Some(())
    }

    /// Returns the series that have no row as of the entry `since`, or of a later one.
    async fn find_empty(&self, series: Vec<SeriesNumber>, since: LogIndex) -> Option<Vec<SeriesNumber>> {
        let replicas = self.replicas.clone();
        let group = self.group.clone();
        let shard = self.shard;
        meridian_env::run(&*self.replicas.env.work, Class::Checksum, move || {
            // A replica that has restarted from its files is behind what it had applied.
            let machine = Some(group.machine().read()).filter(|machine| machine.witness().index >= since);
            let search = machine.map(|machine| machine.engine().search_empty(&series))?;
            search
                .run()
                .map_err(|error| replicas.files_failed(shard, error, |engine| search.has_only_files_of(engine)))
                .ok()
        })
        .await
    }

    async fn propose(&self, command: ShardCommand) -> Option<LogIndex> {
        let deadline = self.replicas.env.clock.now() + PROPOSAL_TIMEOUT;
        match self.replicas.propose_own(&self.group, command, DatabaseId(0), deadline).await {
            Ok(Reply::Marked { index }) => Some(index),
            outcome => {
                tracing::debug!(shard = %self.shard, ?outcome, "series without rows are sought again");
                None
            }
        }
    }
}
