//! Lets the retention pass the borders, by setting all clocks ahead. The old shards must go, with nothing that is kept.

use futures::future::join_all;
use meridian_proto::v1;
use meridian_trial::call::{call, query};

use super::clients::{RepeatableRequest, ResizeClients};
use super::disturbance::ResizeDisturbance;
use super::operator::ResizeOperator;
use super::steps::{REMOVAL, REMOVAL_HELD, ResizeStep};
use super::{SECOND, play_resize};
use crate::checks::{Checked, violation};
use crate::scenarios::pods::DATABASE;
use crate::scenarios::testbed::TestCluster;

pub(super) const RETENTION_NANOS: i64 = 3_600 * SECOND;
/// A second database of the placement. It has one row in the first epoch, and at first a longer retention or none.
const ARCHIVE: &str = "archive";

pub(super) async fn create_databases(clients: &ResizeClients<'_>) -> Checked {
    let bed = clients.bed;
    for (name, retention) in [(DATABASE, RETENTION_NANOS), (ARCHIVE, bed.pick(&[0, 2 * RETENTION_NANOS]))] {
        let request = v1::CreateDatabaseRequest { name: name.into(), retention, ..Default::default() };
        clients.cluster.create_database(request).await?;
    }
    let line = format!("{ARCHIVE} v=1i {}", clients.now() + bed.pick(&[0, 0, 5 * SECOND]));
    bed.retry("a write to the archive", async || clients.post(1, ARCHIVE, &line, None).await).await
}

pub(super) async fn play(operator: &ResizeOperator<'_>) -> Checked {
    let clients = operator.clients;
    let ResizeClients { bed, cluster, .. } = *clients;
    let expiring = clients.borders.borrow().len();
    if expiring == 0 {
        return Ok(());
    }
    // Rows and a border from here on are kept.
    advance_clocks(cluster, RETENTION_NANOS / 2).await?;
    if bed.rng.chance(0.3) {
        play_resize(operator, false).await?;
    }
    let old_requests = clients.acknowledged.take();
    clients.write_every_pod().await?;
    let kept = clients.borders.borrow().len() + 1 - expiring;

    advance_clocks(cluster, RETENTION_NANOS * 5 / 4).await?;
    if bed.rng.chance(0.4) {
        check_archive_is_kept(cluster).await?;
    }
    let disturbance = ResizeDisturbance::prepare(operator).await?;
    clients.steps.restart();
    let removal = async {
        let request =
            v1::AlterDatabaseRequest { name: ARCHIVE.into(), retention: Some(RETENTION_NANOS), ..Default::default() };
        bed.retry("db alter", async || call(&bed.env, cluster.admin().alter_database(request.clone())).await).await?;
        operator.wait_for("the removal of expired epochs", |placement| placement.epochs.len() == kept).await.map(drop)
    };
    let crash = async { if bed.rng.chance(0.6) { disturbance.crash(ResizeStep::Removing).await } else { Ok(()) } };
    tokio::try_join!(crash, clients.during(removal))?;
    bed.count(REMOVAL);

    // The shards that knew these deletes are gone. They may be refused, but must not take effect again.
    let requests = old_requests.iter().map(|(request, _)| request);
    let deletes = Vec::from_iter(requests.filter(|request| matches!(request, RepeatableRequest::Delete { .. })));
    clients.overwrite(clients.any_router(), &deletes).await?;
    join_all(deletes.iter().map(|request| clients.send(clients.any_router(), request))).await;
    clients.check_every_epoch().await
}

async fn advance_clocks(cluster: &TestCluster<'_>, ahead_nanos: i64) -> Checked {
    let bed = cluster.bed;
    bed.act_on(&cluster.servers(), move |machines, host| machines.set_clock(host, ahead_nanos)).await;
    bed.operator.clock().set_offset_nanos(ahead_nanos);
    // Nodes compare their clocks once a second, and routers learn the result within another.
    bed.sleep_ms(3_000..3_500).await;
    let confirm = async || {
        let request = v1::ConfirmTimeRequest { time: bed.env.clock.wall().nanos(), repair_cutoffs: false };
        call(&bed.env, cluster.admin().confirm_time(request)).await
    };
    bed.retry("cluster clocks confirm", confirm).await.map(drop)
}

async fn check_archive_is_kept(cluster: &TestCluster<'_>) -> Checked {
    let bed = cluster.bed;
    // The catalogue's leader looks for expired epochs once a second.
    bed.sleep_ms(1_200..1_500).await;
    let select = v1::Select { database: ARCHIVE.into(), measurement: ARCHIVE.into(), ..Default::default() };
    let (_, rows) =
        bed.retry("a query", async || query(&bed.env, cluster.channels[0].clone(), select.clone()).await).await?;
    if rows.len() != 1 {
        return Err(violation(format!("after the retention of another database, the archive has {rows:?}")));
    }
    bed.count(REMOVAL_HELD);
    Ok(())
}
