//! Restores a backup, often after attempts that were killed or hit by faults. Meanwhile a client keeps asking for the
//! databases, which must be complete when it first sees them.

use std::cell::Cell;
use std::collections::BTreeSet;

use meridian_archive::BackupId;
use meridian_backup::{DatabaseChoice, RestoreOptions, Step, restore};
use meridian_proto::v1;
use meridian_types::{ClusterVersion, Code};

use super::clients::{SERIES, expect_contents, expect_points, read, read_all, send, write_lines};
use super::commands::CommandRun;
use super::history::{COMMON_FIELD, Contents, DATABASES, Mutation, Points, RowKey};
use crate::checks::{Checked, violation};
use crate::cluster::HostFault;
use crate::scenarios::testbed::{ClusterPlan, TestCluster, Testbed, must_succeed};

/// Starts a cluster without databases. It may have used their ids and names, with another sharding and field type.
pub(super) async fn start_target(bed: &Testbed, nodes: u32, replication: u32) -> Checked<TestCluster<'_>> {
    let target = TestCluster::start(
        bed,
        "target",
        ClusterPlan::draw(bed, nodes, replication.min(nodes), ClusterVersion::NEWEST),
    )
    .await?;
    if bed.rng.chance(0.5) {
        return Ok(target);
    }
    bed.count("used target");
    let rows = (0..SERIES).map(|series| RowKey { series, time: 1 }).collect();
    let float = format!("{COMMON_FIELD}=0.5");
    for name in bed.pick(&[[DATABASES[0], DATABASES[1]], [DATABASES[1], "smoke"]]) {
        let request =
            v1::CreateDatabaseRequest { name: name.into(), shard_by: vec!["host".into()], ..Default::default() };
        target.create_database(request).await?;
        for router in [0, 1, 0, 1] {
            bed.retry("a write to the target", async || write_lines(&target, router, name, &rows, &float).await)
                .await?;
        }
        must_succeed("db drop", send(&target, 0, name, &Mutation::DropDatabase).await)?;
    }
    Ok(target)
}

/// Restores all databases, and returns their contents.
pub(super) async fn everything(target: &TestCluster<'_>, id: &BackupId) -> Checked<Contents> {
    let bed = target.bed;
    let options =
        RestoreOptions { id: Some(id.clone()), ignore_placement: target.nodes.len() == 1, ..Default::default() };
    let steps = [Step::Stage, Step::Load, Step::Replicate, Step::Publish];
    watch(target, bed.pick(&DATABASES[..2]), complete(target, &options, &steps, bed.rng.below(3))).await?;
    bed.count("full restore");
    if target.plan.replication == 1 || bed.rng.chance(0.6) {
        return read_all(target).await;
    }
    // The databases are replicated by now, so any node may fail.
    let outage = HostFault::PowerLoss(vec![bed.pick(&target.nodes)]);
    outage.set(bed, true).await;
    let contents = read_all(target).await?;
    outage.set(bed, false).await;
    target.wait_healthy().await?;
    expect_contents(target, &contents, "with all nodes").await?;
    Ok(contents)
}

/// Restores one database under another name, and returns its points.
pub(super) async fn one_database(
    target: &TestCluster<'_>,
    id: &BackupId,
    name: &str,
    new_name: &str,
) -> Checked<Option<Points>> {
    let choice = DatabaseChoice { name: name.into(), new_name: Some(new_name.into()), scratch: "/scratch".into() };
    let options =
        RestoreOptions { id: Some(id.clone()), database: Some(choice), ignore_placement: true, ..Default::default() };
    let disturbed = target.bed.rng.chance(0.25).into();
    watch(target, new_name, complete(target, &options, &[Step::Stage, Step::Load, Step::Publish], disturbed)).await?;
    target.bed.count("restore of one database");
    read(target, new_name).await
}

/// Runs the command until it succeeds: up to `disturbed` times under faults, and then once without.
async fn complete(target: &TestCluster<'_>, options: &RestoreOptions, steps: &[Step], disturbed: u64) -> Checked {
    for attempt in 0..=disturbed {
        let run = CommandRun::new(target);
        let command = async {
            match restore(&run.session, &run.archive, options).await {
                // An earlier attempt has published the databases without learning so.
                Err(failure) if failure.code == Code::DatabaseExists && attempt > 0 => Ok(()),
                outcome => outcome.map(drop),
            }
        };
        if attempt == disturbed {
            return must_succeed("a restore without faults", command.await);
        }
        let is_done = run.disturb(steps, command).await?.is_some();
        target.wait_healthy().await?;
        if is_done {
            break;
        }
    }
    Ok(())
}

/// Checks that the list of databases changes in one step, and that `database` does not change once it can be read.
async fn watch(target: &TestCluster<'_>, database: &str, restoring: impl Future<Output = Checked>) -> Checked {
    let mut lists = BTreeSet::from([target.databases().await?]);
    let mut first = None;
    let is_over = Cell::new(false);
    let looking = async {
        while !is_over.get() && first.is_none() {
            lists.insert(target.databases().await?);
            first = read(target, database).await?;
            target.bed.sleep_ms(0..60).await;
        }
        Ok(())
    };
    tokio::try_join!(looking, async { restoring.await.map(|()| is_over.set(true)) })?;
    lists.insert(target.databases().await?);
    let last = read(target, database).await?;
    if lists.len() != 2 || last.is_none() {
        return Err(violation(format!("a restore of {database} has shown the databases {lists:?}")));
    }
    expect_points(first.as_ref().or(last.as_ref()), last.as_ref(), &format!("{database} when it appeared"))
}
