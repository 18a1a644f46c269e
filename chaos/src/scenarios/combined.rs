//! Simulation of all features at once, in a cluster with TLS and tokens. Backups, resizes, moves, series that come and
//! go, revocations and readers of the change feed meet each other, orderly stops, and faults that overlap.

mod faults; // draws the faults of a round
mod tokens; // clients whose tokens are revoked

use std::cell::RefCell;

use futures::future::try_join_all;
use meridian_proto::v1;
use meridian_trial::moves::begin_move;
use meridian_types::ClusterVersion;

use self::faults::FaultSeries;
use self::tokens::TokenHolders;
use crate::checks::Checked;
use crate::cluster::SimCluster;
use crate::scenarios::changes::{
    FeedLoad, FeedReader, ReaderKind, Rollups, adjust_storage, compare_copies, count_logged,
};
use crate::scenarios::pods::{DATABASE, Pod, RowScope};
use crate::scenarios::resize::{ResizeBackup, ResizeClients, ResizeOperator, WriteForm};
use crate::scenarios::testbed::{ClusterPlan, TestCluster, Testbed};

const BACKUP: &str = "backup";
const RESTORE: &str = "restore";
const RESIZE: &str = "resize";
const MOVE: &str = "move";
const GENERATION: &str = "generation of series";
/// Apps of the steady load. Each round has one more, which comes and goes.
const STEADY_APPS: u64 = 2;

/// Returns the situations without which a sweep proves too little.
pub(crate) fn required() -> Vec<&'static str> {
    let logged = ["series forgotten", "a snapshot is installed", "a feed is behind the buffer", "rollups"];
    [&[BACKUP, RESTORE, RESIZE, MOVE, GENERATION][..], &logged, &faults::REQUIRED, &tokens::REQUIRED].concat()
}

/// The parts of one run.
struct CombinedRun<'a> {
    load: &'a FeedLoad<'a>,
    operator: ResizeOperator<'a>,
    faults: FaultSeries<'a>,
    tokens: TokenHolders<'a>,
    rollups: Option<Rollups<'a>>,
    /// The newest one.
    backup: RefCell<Option<ResizeBackup>>,
}

pub(crate) async fn play(bed: &Testbed) -> Checked {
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
        played = Box::pin(run.play_rounds(&readers)) => played?,
    }
    Box::pin(run.finish()).await
}

impl CombinedRun<'_> {
    async fn play_rounds(&self, readers: &[FeedReader<'_>]) -> Checked {
        let FeedLoad { bed, clients, .. } = *self.load;
        for round in 0..bed.pick(&[2, 2, 3]) {
            self.load.during(Box::pin(self.play_round(STEADY_APPS + round))).await?;
            compare_copies(self.load, readers).await?;
            clients.select(clients.any_router(), RowScope::ALL).await?;
        }
        Ok(())
    }

    /// Runs some operations side by side, under two series of faults.
    async fn play_round(&self, app: u64) -> Checked {
        let late_rows =
            async { if let Some(rollups) = &self.rollups { rollups.write_for_a_while().await } else { Ok(()) } };
        let played = tokio::try_join!(
            Box::pin(self.faults.strike()),
            Box::pin(self.faults.strike()),
            Box::pin(self.sometimes(0.4, self.resize())),
            Box::pin(self.sometimes(0.5, self.take_backup())),
            Box::pin(self.sometimes(0.5, self.move_replica())),
            Box::pin(self.sometimes(0.6, self.play_generation(app))),
            Box::pin(self.sometimes(0.6, self.tokens.use_and_revoke(app))),
            Box::pin(late_rows),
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
        Box::pin(self.tokens.check_refusals(healthy_since)).await?;
        try_join_all([0, 1].map(|router| clients.select(router, RowScope::ALL))).await?;
        clients.cluster.compare_replicas().await?;
        count_logged(bed);
        if self.faults.may_log_errors() { Ok(()) } else { bed.events.check_no_shard_error() }
    }
}
