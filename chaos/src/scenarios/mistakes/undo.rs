//! The operator deletes or overwrites rows by mistake, and undoes that while a client writes. The command may be killed
//! or meet faults, and is then run again. In the end the database must be as if the mistake had never been made.

use std::cell::Cell;

use meridian_backup::{Step, UndoOptions, undo};
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::ClientOutcome;
use meridian_trial::call::call;
use meridian_types::{TimeRange, Timestamp};

use super::archives::{beside_follower, wait_for_point};
use super::site::Site;
use crate::checks::Checked;
use crate::scenarios::backup::CommandRun;
use crate::scenarios::pods::{DATABASE, Pod, RowScope};
use crate::scenarios::resize::{SECOND, WriteForm};
use crate::scenarios::testbed::{TestCluster, must_succeed};

pub(crate) const WRONG_DELETE: &str = "undo of a delete";
pub(super) const WRONG_WRITES: &str = "undo of writes";

pub(super) async fn undo_a_mistake(site: &Site<'_>) -> Checked {
    let bed = site.bed;
    let undoing = async {
        site.write_recent().await?;
        let at = time_of_next_point(site).await?;
        site.write_recent().await?;
        let from = time_of_next_point(site).await?.saturating_add(1_000_000);
        // Restored rows that move to the cold store leave a gap, but only after the rows that matter.
        let (database, scratch) = (DATABASE.into(), "/scratch".into());
        let mut options = UndoOptions { database, at, scratch, accepts_data_loss: true, ..<_>::default() };
        if bed.rng.chance(0.5) {
            bed.count(WRONG_DELETE);
            site.clients.delete(0, RowScope::ALL).await?;
        } else {
            bed.count(WRONG_WRITES);
            let recent = Vec::from_iter(site.rows.borrow().keys().rev().take(5).copied());
            let wrong =
                recent.iter().flat_map(|(time, pod)| [*time, time + 1].map(|time| site.clients.row(*pod, time)));
            site.clients.write(WriteForm::Rows, 0, wrong.collect()).await?;
            options.skipped_writes = TimeRange::new(from, time_of_next_point(site).await?).ok();
            wait_for_point(site).await?;
        }
        let is_over = Cell::new(false);
        let completing = async { complete_undo(site.cluster, &options).await.inspect(|_| is_over.set(true)) };
        tokio::try_join!(completing, write_until(site, &is_over))?;
        let admin = AdminClient::new(site.cluster.channels[0].clone());
        for name in site.cluster.databases().await?.into_keys().filter(|name| name != DATABASE) {
            let request = v1::DropDatabaseRequest { name };
            bed.retry("db drop", async || call(&bed.env, admin.clone().drop_database(request.clone())).await).await?;
        }
        Ok(())
    };
    beside_follower(site, undoing).await
}

/// Runs the command until it succeeds.
pub(crate) async fn complete_undo(cluster: &TestCluster<'_>, options: &UndoOptions) -> Checked {
    for _ in 0..cluster.bed.rng.below(3) {
        let run = CommandRun::new(cluster);
        let steps = [Step::Stage, Step::Load, Step::CarryOver, Step::Pause, Step::Publish];
        let report = run.disturb(&steps, Box::pin(undo(&run.session, &run.archive, options))).await?;
        cluster.wait_healthy().await?;
        if report.is_some() {
            return Ok(());
        }
    }
    let run = CommandRun::new(cluster);
    must_succeed("backup undo", Box::pin(undo(&run.session, &run.archive, options)).await).map(drop)
}

/// Writes new rows and overwrites them, each until it is acknowledged.
async fn write_until(site: &Site<'_>, is_over: &Cell<bool>) -> Checked {
    let mut time = site.clients.now() + 400 * SECOND;
    while !is_over.get() {
        let rows = Vec::from_iter(Pod::all_of(0).map(|pod| site.clients.row(pod, time)));
        site.rows.borrow_mut().extend(rows.iter().map(|row| ((row.time, row.pod), *row)));
        let mut attempts = 1;
        while site.clients.post_once(0, &rows).await? != ClientOutcome::Acked {
            attempts += 1;
            site.bed.sleep_ms(50..100).await;
        }
        // An attempt without an answer may still land, and must then not replace a newer value.
        time += i64::from(attempts > 1 || site.bed.rng.chance(0.3));
        site.bed.sleep_ms(0..150).await;
    }
    Ok(())
}

async fn time_of_next_point(site: &Site<'_>) -> Checked<Timestamp> {
    wait_for_point(site).await?;
    let points = must_succeed("backup list", CommandRun::new(site.cluster).archive.list_points().await)?;
    Ok(points.last().expect("it has waited for one").0.id.time())
}
