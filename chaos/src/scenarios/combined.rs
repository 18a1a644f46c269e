//! Simulation of all features at once, in a cluster with TLS and tokens. Backups, resizes, moves, series that come and
//! go, revocations and readers of the change feed meet each other, orderly stops, and faults that overlap. So do the
//! cold tier, metrics and restore points, each in half of the seeds. A seed with restore points ends in an undo.

mod faults; // draws the faults of a round
mod features; // the parts that only some seeds have
mod mistake; // a wrong delete or drop, and its undo
mod tokens; // clients whose tokens are revoked

use std::cell::{Cell, RefCell};

use futures::future::try_join_all;
use meridian_env::Rng;
use meridian_proto::v1;
use meridian_trial::moves::begin_move;
use meridian_types::ClusterVersion;

use self::faults::FaultSeries;
use self::features::{ColdTier, MetricsLoad, if_present, keep_following};
use self::mistake::make_and_undo_a_mistake;
use self::tokens::TokenHolders;
use crate::checks::Checked;
use crate::cluster::SimCluster;
use crate::scenarios::backup::wait_for_point;
use crate::scenarios::changes::{
    FeedLoad, FeedReader, ReaderKind, Rollups, adjust_storage, compare_copies, count_logged,
};
use crate::scenarios::cold::GarbageJudge;
use crate::scenarios::metrics::AlertLog;
use crate::scenarios::pods::{DATABASE, Pod, RowScope};
use crate::scenarios::resize::{ResizeBackup, ResizeClients, ResizeOperator, WriteForm};
use crate::scenarios::testbed::{ClusterPlan, SimStore, TestCluster, Testbed};

const BACKUP: &str = "backup";
const RESTORE: &str = "restore";
const RESTORE_POINT: &str = "restore point";
const RESIZE: &str = "resize";
const MOVE: &str = "move";
const GENERATION: &str = "generation of series";
/// Apps of the steady load. Each round has one more, which comes and goes.
const STEADY_APPS: u64 = 2;

/// Returns the situations without which a sweep proves too little.
pub(crate) fn required() -> Vec<&'static str> {
    let logged = ["series forgotten", "a snapshot is installed", "a feed is behind the buffer", "rollups"];
    let operations = [BACKUP, RESTORE, RESTORE_POINT, RESIZE, MOVE, GENERATION];
    [&operations[..], &logged, &faults::REQUIRED, &features::REQUIRED, &mistake::REQUIRED, &tokens::REQUIRED].concat()
}

/// The parts of one run.
struct CombinedRun<'a> {
    load: &'a FeedLoad<'a>,
    operator: ResizeOperator<'a>,
    faults: FaultSeries<'a>,
    tokens: TokenHolders<'a>,
    rollups: Option<Rollups<'a>>,
    cold: Option<ColdTier<'a>>,
    metrics: Option<MetricsLoad<'a>>,
    /// True if a follower makes the backups.
    is_followed: bool,
    /// The newest one.
    backup: RefCell<Option<ResizeBackup>>,
}

/// A plain run has no cold tier, no metrics and no follower.
pub(crate) async fn play(bed: &Testbed, is_plain: bool) -> Checked {
    let features = Rng::from_seed(bed.seed).child("features");
    let [is_tiered, has_metrics, is_followed] = [(); 3].map(|()| !is_plain && features.chance(0.5));
    let judge = is_tiered.then(|| GarbageJudge::new(bed, bed.cold_store.get_or_init(|| SimStore::new(bed))));
    let alerts = has_metrics.then(AlertLog::default);
    let without_tls = bed.operator.env();
    tokio::select! {
        biased;
        failed = if_present(judge.as_ref().map(GarbageJudge::run)) => failed.map(drop),
        never = if_present(alerts.as_ref().map(|alerts| alerts.serve(&without_tls))) => match never {},
        played = Box::pin(play_cluster(bed, judge.as_ref(), alerts.as_ref(), is_followed)) => played,
    }
}

async fn play_cluster(
    bed: &Testbed,
    judge: Option<&GarbageJudge<'_>>,
    alerts: Option<&AlertLog>,
    is_followed: bool,
) -> Checked {
    let (nodes, shards) = (bed.pick(&[3, 4]), bed.pick(&[1, 2, 2, 3]));
    let plan = ClusterPlan { nodes, replication: 3, shards, version: ClusterVersion::NEWEST, adjust_storage };
    let cluster = TestCluster::start(bed, "combined", plan).await?;
    // Queries of one app then ask only its shards.
    let shard_by = Vec::from_iter(bed.rng.chance(0.3).then(|| "app".into()));
    cluster
        .create_database(v1::CreateDatabaseRequest { name: DATABASE.into(), shard_by, ..Default::default() })
        .await?;
    let clients = ResizeClients::new(&cluster);
    let load = FeedLoad::new(&clients);
    let run = CombinedRun {
        load: &load,
        operator: ResizeOperator::new(&clients),
        faults: FaultSeries::new(&cluster),
        tokens: TokenHolders::enforce(&clients).await?,
        rollups: if bed.rng.chance(0.2) { Some(Rollups::create(&clients).await?) } else { None },
        cold: if let Some(judge) = judge { Some(ColdTier::begin(&cluster, judge).await?) } else { None },
        metrics: if let Some(alerts) = alerts { Some(MetricsLoad::begin(&cluster, alerts).await?) } else { None },
        is_followed,
        backup: RefCell::default(),
    };
    clients.write(WriteForm::Rows, 0, clients.row_of_every_pod(clients.now())).await?;
    let readers = [
        FeedReader::open(&load, ReaderKind::Following, "start").await?,
        FeedReader::open(&load, ReaderKind::Periodic, "start").await?,
    ];
    tokio::select! {
        biased;
        failed = try_join_all(readers.iter().map(FeedReader::run)) => failed.map(drop)?,
        failed = if_present(is_followed.then(|| Box::pin(keep_following(&cluster)))) => failed.map(drop)?,
        played = Box::pin(run.play_rounds(&readers)) => played?,
    }
    Box::pin(run.finish()).await
}

impl CombinedRun<'_> {
    async fn play_rounds(&self, readers: &[FeedReader<'_>]) -> Checked {
        let FeedLoad { bed, clients, .. } = *self.load;
        for round in 0..bed.pick(&[2, 2, 3]) {
            let is_over = Cell::new(false);
            let round = async { Box::pin(self.play_round(STEADY_APPS + round)).await.map(|()| is_over.set(true)) };
            let samples = async {
                if let Some(metrics) = &self.metrics { Box::pin(metrics.work_until(&is_over)).await } else { Ok(()) }
            };
            tokio::try_join!(self.load.during(round), samples)?;
            compare_copies(self.load, readers).await?;
            clients.select(clients.any_router(), RowScope::ALL).await?;
        }
        if self.is_followed {
            clients.cluster.wait_healthy().await?;
            self.backup.replace(Some(ResizeBackup::by(clients, wait_for_point(bed)).await?));
            bed.count(RESTORE_POINT);
        }
        Ok(())
    }

    /// Runs some operations side by side, under two series of faults.
    async fn play_round(&self, app: u64) -> Checked {
        let late_rows =
            async { if let Some(rollups) = &self.rollups { rollups.write_for_a_while().await } else { Ok(()) } };
        let moves = async { if let Some(cold) = &self.cold { cold.sync_under_faults().await } else { Ok(()) } };
        let played = tokio::try_join!(
            Box::pin(self.faults.strike()),
            Box::pin(self.faults.strike()),
            Box::pin(self.sometimes(0.4, self.resize())),
            Box::pin(self.sometimes(if self.is_followed { 0.0 } else { 0.5 }, self.take_backup())),
            Box::pin(self.sometimes(0.5, self.move_replica())),
            Box::pin(self.sometimes(0.6, self.play_generation(app))),
            Box::pin(self.sometimes(0.6, self.tokens.use_and_revoke(app))),
            Box::pin(late_rows),
            Box::pin(moves),
        );
        played.map(drop)
    }

    /// Begins an operation at a drawn time, or not at all.
    async fn sometimes(&self, chance: f64, operation: impl Future<Output = Checked>) -> Checked {
        if !self.load.bed.rng.chance(chance) {
            return Ok(());
        }
        self.load.bed.sleep_ms(0..1_500).await;
        operation.await
    }

    async fn resize(&self) -> Checked {
        self.operator.resize(false).await.map(|()| self.load.bed.count(RESIZE))
    }

    async fn take_backup(&self) -> Checked {
        self.backup.replace(Some(ResizeBackup::take(self.load.clients).await?));
        self.load.bed.count(BACKUP);
        Ok(())
    }

    async fn move_replica(&self) -> Checked {
        let FeedLoad { bed, clients, .. } = *self.load;
        let router = format!("{}:7171", bed.pick(&clients.cluster.routers));
        begin_move(&bed.env, &router, |_, _| true).await.into_iter().for_each(|_| bed.count(MOVE));
        Ok(())
    }

    /// Writes new series and deletes them. Some return at about the time at which they are forgotten.
    async fn play_generation(&self, app: u64) -> Checked {
        let FeedLoad { bed, clients, .. } = *self.load;
        let rows = Pod::all_of(app).map(|pod| clients.row(pod, clients.now())).collect();
        clients.write(bed.pick(&WriteForm::ALL), clients.any_router(), rows).await?;
        clients.delete(clients.any_router(), RowScope { app: Some(app), ..RowScope::ALL }).await?;
        bed.sleep_ms(500..3_000).await;
        let rows = Pod::all_of(app).step_by(3).map(|pod| clients.row(pod, clients.now())).collect();
        clients.write(bed.pick(&WriteForm::ALL), clients.any_router(), rows).await?;
        bed.count(GENERATION);
        Ok(())
    }

    async fn finish(self) -> Checked {
        let FeedLoad { bed, clients, .. } = *self.load;
        clients.cluster.wait_healthy().await?;
        let healthy_since = bed.env.clock.now();
        // Before the restore, whose cluster has the same rules and sends alerts too.
        if let Some(metrics) = &self.metrics {
            Box::pin(metrics.finish()).await?;
        }
        if let Some(backup) = self.backup.take() {
            let plan = ClusterPlan::draw(bed, 1, 1, ClusterVersion::NEWEST);
            let target = TestCluster::start(bed, "target", plan).await?;
            Box::pin(backup.restore_into(&target, clients)).await?;
            bed.act_on(&target.servers(), SimCluster::crash).await;
            bed.count(RESTORE);
        }
        if let Some(rollups) = &self.rollups {
            Box::pin(rollups.finish()).await?;
        }
        if let Some(cold) = &self.cold {
            Box::pin(cold.finish()).await?;
        }
        Box::pin(self.tokens.check_refusals(healthy_since)).await?;
        if self.is_followed {
            Box::pin(make_and_undo_a_mistake(clients, self.cold.is_some())).await?;
            if let Some(rollups) = &self.rollups {
                Box::pin(rollups.wait_until_right()).await?;
            }
            if let Some(cold) = &self.cold {
                Box::pin(cold.finish()).await?;
            }
        }
        try_join_all([0, 1].map(|router| clients.select(router, RowScope::ALL))).await?;
        clients.cluster.compare_replicas().await?;
        count_logged(bed);
        if self.faults.may_log_errors() { Ok(()) } else { bed.events.check_no_shard_error() }
    }
}
