//! Checks of a cluster whose faults are over. Nothing is uncertain then, so listings and counts must be exact.

use std::collections::{BTreeMap, BTreeSet};

use meridian_client::connect;
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::TrialError;
use meridian_trial::call::call;
use meridian_types::{Code, Failure};

use super::clients::{ChurnClients, FIRST_SLOT, RowLifetime, WritePath};
use crate::checks::Checked;
use crate::scenarios::pods::{DATABASE, QueryKind, RowScope};
use crate::scenarios::testbed::{PATIENCE, TestCluster};

pub(super) async fn check(clients: &ChurnClients<'_>) -> Checked {
    let cluster = clients.cluster;
    cluster.wait_healthy().await?;
    for path in WritePath::ALL {
        let pods = clients.draw_pods();
        wait_until(cluster, "rows are acknowledged", async || clients.write(path, &pods, RowLifetime::Lasting).await)
            .await?;
    }
    let expiring = RowScope { times: 0..FIRST_SLOT, ..RowScope::ALL };
    wait_until(cluster, "rows expire", async || Ok(clients.read(QueryKind::Rows, expiring.clone()).await?.is_empty()))
        .await?;
    let rows = clients.read(QueryKind::Rows, RowScope::ALL).await?;
    let series = clients.model.borrow_mut().settle(&rows).len() as u64;
    check_settled(clients, series).await?;
    if cluster.bed.rng.chance(0.5) {
        cluster.restart().await?;
        check_settled(clients, series).await?;
    }
    cluster.compare_replicas().await
}

async fn wait_until(cluster: &TestCluster<'_>, goal: &str, is_reached: impl AsyncFn() -> Checked<bool>) -> Checked {
    let clock = &cluster.bed.env.clock;
    let end = clock.now() + PATIENCE;
    while !is_reached().await? {
        if clock.now() > end {
            return Err(TrialError::Liveness(format!("after {PATIENCE:?} without faults it is not true that {goal}")));
        }
        cluster.bed.sleep_ms(200..300).await;
    }
    Ok(())
}

/// Waits until all series without rows are forgotten, and then runs each kind of query.
async fn check_settled(clients: &ChurnClients<'_>, series: u64) -> Checked {
    let cluster = clients.cluster;
    let database = cluster.databases().await?[DATABASE];
    cluster.bed.retry("the count of series", async || expect_series(cluster, database, series).await).await?;
    for kind in QueryKind::ALL {
        tokio::try_join!(clients.read(kind, RowScope::ALL), clients.read(kind, clients.draw_scope()))?;
    }
    Ok(())
}

/// Fails unless all replicas of each shard count the same series, in their status and for limits, with this sum.
async fn expect_series(cluster: &TestCluster<'_>, database: u32, expected: u64) -> Result<(), Failure> {
    let env = &cluster.bed.env;
    let mut counts = BTreeMap::<u32, BTreeSet<u64>>::new();
    let status = cluster.status(1).await?;
    for replica in status.nodes.iter().flat_map(|node| &node.groups).filter(|replica| replica.group != 0) {
        counts.entry(replica.group).or_default().insert(replica.series);
    }
    expect_sum(&counts, expected)?;
    for address in cluster.addresses() {
        let request = v1::CountSeriesRequest { databases: vec![database] };
        let reply = call(env, AdminClient::new(connect(env, &address)).count_series(request)).await?;
        for shard in reply.shards {
            let count = reply.counts.iter().find(|count| count.shard == shard);
            counts.entry(shard).or_default().insert(count.map_or(0, |count| count.series));
        }
    }
    expect_sum(&counts, expected)
}

fn expect_sum(counts: &BTreeMap<u32, BTreeSet<u64>>, expected: u64) -> Result<(), Failure> {
    if counts.values().all(|counts| counts.len() == 1) && counts.values().flatten().sum::<u64>() == expected {
        return Ok(());
    }
    Err(Failure::new(Code::NotReady, format!("{expected} series have rows, and the shards count {counts:?}")))
}
