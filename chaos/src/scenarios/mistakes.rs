//! Simulation of an operator who makes mistakes with copies of a cluster, its cold store and its archive. The rule:
//! acknowledged rows can be read, or the status and the commands say exactly which cannot. Each mistake is then mended
//! as the manual says, and no row may be missing afterwards.

mod archives; // lost restore points, and clocks that step back
mod copies; // a cluster that is copied or rolled back
mod site; // the cluster, the rows that it must have, and the rule
mod stores; // old and empty stores, and bad objects
mod undo; // wrong deletes and writes

use std::convert::Infallible;

use meridian_types::ClusterVersion;

use self::site::Site;
pub(crate) use self::undo::{WRONG_DELETE, complete_undo};
use crate::checks::Checked;
use crate::scenarios::resize::ResizeClients;
use crate::scenarios::testbed::{ClusterPlan, SimStore, TestCluster, Testbed};

/// Situations that a sweep must meet.
pub(crate) const REQUIRED: &[&str] = &[
    copies::ROLLBACK,
    copies::COPY,
    copies::SNAPSHOT,
    stores::OLD_STORE_ON_ONE_NODE,
    stores::STORE_ROLLBACK,
    stores::EMPTY_STORE,
    stores::BAD_OBJECT,
    archives::LOST_POINT,
    archives::ARCHIVE_ROLLBACK,
    archives::CLOCK_STEP,
    undo::WRONG_DELETE,
    undo::WRONG_WRITES,
    site::UNREADABLE_ROWS,
    site::INCOMPLETE_BACKUP,
];

pub(crate) async fn play(bed: &Testbed) -> Checked {
    let store = bed.cold_store.get_or_init(|| SimStore::new(bed));
    let old_store = SimStore::new(bed);
    tokio::select! {
        biased;
        never = land_changes(bed, [store, &old_store]) => match never {},
        played = Box::pin(play_cluster(bed, store, &old_store)) => played?,
    }
    bed.events.check_no_shard_error()
}

async fn play_cluster(bed: &Testbed, store: &SimStore, old_store: &SimStore) -> Checked {
    let plan = ClusterPlan { shards: bed.pick(&[1, 1, 2]), ..ClusterPlan::draw(bed, 3, 3, ClusterVersion::NEWEST) };
    let cluster = TestCluster::start(bed, "site", plan).await?;
    let clients = ResizeClients::new(&cluster);
    let site = Site::open(&clients, store).await?;
    for _ in 0..bed.pick(&[1, 2]) {
        match bed.rng.below(11) {
            0 | 1 => Box::pin(copies::go_back_to_a_copy(&site)).await?,
            2 => Box::pin(copies::start_a_copy(&site)).await?,
            3 => Box::pin(stores::give_one_node_the_old_store(&site, old_store)).await?,
            4 => Box::pin(stores::lose_the_store(&site)).await?,
            5 | 6 => Box::pin(stores::damage_an_object(&site)).await?,
            7 => Box::pin(archives::lose_points(&site)).await?,
            8 | 9 => Box::pin(undo::undo_a_mistake(&site)).await?,
            _ => Box::pin(archives::step_the_clock_back(&site)).await?,
        }
        site.check_all_rows().await?;
        site.work().await?;
    }
    site.check_all_rows().await?;
    cluster.compare_replicas().await
}

async fn land_changes(bed: &Testbed, stores: [&SimStore; 2]) -> Infallible {
    loop {
        stores.iter().for_each(|store| drop(store.advance()));
        bed.sleep_ms(3..4).await;
    }
}
