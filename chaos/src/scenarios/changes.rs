//! Simulation of the change feed, of continuous queries and of tasks. Readers build copies of a database while clients
//! change it and faults strike. After each round the copies must equal the database, and at the end the rollups their
//! queries.

mod calm; // promises to readers in a cluster without faults
mod copy; // a database as its events or a query show it
mod disturbance; // the fault or operation of a round
mod load; // random writes and deletes
mod readers; // readers that stall, crash and continue
mod rollups; // continuous queries
mod situations; // what a sweep must meet
mod task; // a Flux task beside the continuous queries

use std::time::Duration;

use futures::future::try_join_all;
use meridian_node::StorageSettings;
use meridian_proto::v1;
use meridian_types::ClusterVersion;

pub(crate) use self::load::FeedLoad;
pub(crate) use self::readers::{FeedReader, ReaderKind, compare_copies};
pub(crate) use self::rollups::Rollups;
pub(crate) use self::situations::{count_logged, required};
use crate::checks::Checked;
use crate::scenarios::pods::DATABASE;
use crate::scenarios::resize::{ResizeClients, ResizeOperator};
use crate::scenarios::testbed::{ClusterPlan, TestCluster, Testbed};

/// Share of the seeds that have continuous queries. They take longer than the others.
const ROLLUP_SHARE: f64 = 0.4;

pub(crate) async fn play(bed: &Testbed) -> Checked {
    let (nodes, shards) = (bed.pick(&[3, 4]), bed.pick(&[1, 2, 2, 3]));
    let plan = ClusterPlan { nodes, replication: 3, shards, version: ClusterVersion::NEWEST, adjust_storage };
    let cluster = TestCluster::start(bed, "changes", plan).await?;
    cluster.create_database(v1::CreateDatabaseRequest { name: DATABASE.into(), ..Default::default() }).await?;
    let clients = ResizeClients::new(&cluster);
    let load = FeedLoad::new(&clients);
    let first = FeedReader::open(&load, ReaderKind::Following, "now").await?;
    let rollups = if bed.rng.chance(ROLLUP_SHARE) { Some(Rollups::create(&clients).await?) } else { None };
    let stalled = Box::pin(calm::play(&load)).await?;
    let readers = [
        first,
        FeedReader::open(&load, ReaderKind::Following, "start").await?,
        FeedReader::open(&load, ReaderKind::Periodic, "start").await?,
    ];
    let rounds = Box::pin(play_rounds(&load, &readers, rollups.as_ref()));
    tokio::select! {
        biased;
        failed = try_join_all(readers.iter().map(FeedReader::run)) => failed.map(drop)?,
        played = rounds => played?,
    }
    Box::pin(stalled.finish(&load)).await?;
    if let Some(rollups) = rollups {
        Box::pin(rollups.finish()).await?;
    }
    cluster.compare_replicas().await?;
    count_logged(bed);
    bed.events.check_no_shard_error()
}

/// Gives each node its own pace, so that a new leader has other rows in memory and in files than the last one.
pub(crate) fn adjust_storage(bed: &Testbed, storage: &mut StorageSettings) {
    storage.flush_after = Duration::from_millis(bed.pick(&[300, 1_000, 5_000]));
    storage.memory_bytes = bed.pick(&[256 << 10, 64 << 20]);
    storage.log_keep_bytes = bed.pick(&[16, 8 << 10]);
}

/// Compares the copies after each round, because later writes and scans would repair much of what a reader has missed.
async fn play_rounds(load: &FeedLoad<'_>, readers: &[FeedReader<'_>], rollups: Option<&Rollups<'_>>) -> Checked {
    let bed = load.bed;
    let operator = ResizeOperator::new(load.clients);
    for _ in 0..bed.pick(&[2, 3, 3]) {
        let late_rows = async { if let Some(rollups) = rollups { rollups.write_for_a_while().await } else { Ok(()) } };
        tokio::try_join!(Box::pin(load.during(disturbance::strike(load, &operator))), Box::pin(late_rows))?;
        compare_copies(load, readers).await?;
    }
    Ok(())
}
