//! Crashes and pauses commands after each of their disk jobs, and lets backups race with prunes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::future::BoxFuture;
use meridian_env::{Class, Env, Work};
use tokio::sync::watch;

use super::*;

/// Runs jobs at once, but holds back their results from one job on, as if the process stood still.
#[derive(Debug)]
struct PausingWork {
    jobs: AtomicU64,
    pause_after: u64,
    is_paused: watch::Sender<bool>,
}

impl Work for PausingWork {
    fn run(&self, _: Class, job: Box<dyn FnOnce() + Send>) -> BoxFuture<'static, ()> {
        job();
        if self.jobs.fetch_add(1, Ordering::Relaxed) == self.pause_after {
            self.is_paused.send_replace(true);
        }
        let mut is_paused = self.is_paused.subscribe();
        Box::pin(async move { drop(is_paused.wait_for(|is_paused| !is_paused).await) })
    }
}

/// An archive with the backups `old` and `kept`, and a process that can be paused.
struct PauseScene {
    host: SimHost,
    work: Arc<PausingWork>,
}

impl PauseScene {
    async fn new(seed: u64, pause_after: u64) -> Self {
        let host = host(seed * 1_000 + pause_after);
        back_up(&open(&host), &["old"]).await.unwrap();
        back_up(&open(&host), &["kept"]).await.unwrap();
        Self { host, work: Arc::new(PausingWork { jobs: 0.into(), pause_after, is_paused: watch::Sender::new(false) }) }
    }

    async fn back_up_and_prune(&self) -> Result<(), Failure> {
        let archive = Archive::folder(&Env { work: Arc::<PausingWork>::clone(&self.work), ..self.host.env() }, "/a");
        back_up(&archive, &["old", "new"]).await?;
        archive.prune(NEWEST, false).await.map(drop)
    }

    /// Runs the commands until the pause. Returns false if they end before it.
    async fn pauses(&self, commands: impl Future<Output = Result<(), Failure>>) -> bool {
        let mut is_paused = self.work.is_paused.subscribe();
        tokio::select! {
            biased;
            ended = commands => ended.map(|()| false).unwrap(),
            _ = is_paused.wait_for(|is_paused| *is_paused) => true,
        }
    }
}

async fn expire_markers(archive: &Archive) {
    archive.env.clock.sleep(Duration::from_mins(11)).await;
}

#[tokio::test(start_paused = true)]
async fn a_crash_at_any_step_leaves_whole_backups_and_a_prune_cleans_up() {
    for seed in 0..4 {
        for step in 0.. {
            let scene = PauseScene::new(seed, step).await;
            let mut commands = Box::pin(scene.back_up_and_prune());
            if !scene.pauses(&mut commands).await {
                assert!(step > 40, "only {step} steps");
                break;
            }
            scene.host.kill();
            drop(commands);
            expire_markers(&open(&scene.host)).await;
            // A backup after the kill builds on files whose names are not synced.
            let rerun = if seed % 2 == 0 { Some(back_up(&open(&scene.host), &["new"]).await.unwrap()) } else { None };
            scene.host.crash();
            let archive = open(&scene.host);
            let ids = verified_ids(&archive).await;
            assert!(rerun.is_none_or(|index| ids.contains(&index.id)), "seed {seed}, step {step}");
            archive.prune(NEWEST, false).await.unwrap();
            let needed = archive.index(None).await.unwrap().content.distinct_files().len();
            assert_eq!(scene.host.disk().files().len(), needed + 1, "seed {seed}, step {step}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_command_that_is_paused_beyond_its_marker_does_no_harm() {
    let mut stopped = 0;
    for (step, also_prune) in (0..).flat_map(|step| [(step, false), (step, true)]) {
        let scene = PauseScene::new(0, step).await;
        let mut commands = Box::pin(scene.back_up_and_prune());
        if !scene.pauses(&mut commands).await {
            break;
        }
        let archive = open(&scene.host);
        expire_markers(&archive).await;
        // The paused backup may count on `old`, and the paused prune may take `kept` for garbage.
        if also_prune {
            archive.prune(NEWEST, false).await.unwrap();
        }
        back_up(&archive, &["kept"]).await.unwrap();
        scene.work.is_paused.send_replace(false);
        stopped += u32::from(commands.await.is_err());
        assert!(!verified_ids(&archive).await.is_empty(), "step {step}");
    }
    assert!(stopped > 60, "only {stopped} commands have stopped");
}

#[tokio::test(start_paused = true)]
async fn a_marker_lasts_while_it_is_renewed_whatever_the_local_clock_says() {
    let host = host(1);
    let archive = open(&host);
    let writer = archive.begin(CLUSTER).await.unwrap();
    archive.env.clock.sleep(Duration::from_hours(1)).await;
    host.clock().set_offset_nanos(86_400_000_000_000);
    writer.put(&file("one"), parts_of("one")).await.unwrap();
    drop(writer);
    archive.env.clock.sleep(Duration::from_mins(8)).await;
    assert_fails(archive.prune(NEWEST, false).await, Code::ArchiveBusy, "a backup holds the lock /a/locks/backup-");
    archive.env.clock.sleep(Duration::from_mins(2)).await;
    archive.prune(NEWEST, false).await.unwrap();
    assert_eq!(host.disk().files(), []);
}

#[tokio::test(start_paused = true)]
async fn a_backup_and_prunes_that_race_take_turns() {
    for seed in 0..100 {
        let host = PauseScene::new(seed, 0).await.host;
        let backup = async { back_up(&open_soon(&host).await, &["old", "new"]).await.unwrap().id };
        let prunes = (0..2).map(|_| async { open_soon(&host).await.prune(NEWEST, false).await.unwrap() });
        let id = futures::future::join(backup, futures::future::join_all(prunes)).await.0;
        assert_eq!(verified_ids(&open(&host)).await.last(), Some(&id), "seed {seed}");
    }
}

async fn open_soon(host: &SimHost) -> Archive {
    let archive = open(host);
    archive.env.clock.sleep(Duration::from_millis(archive.env.rng.below(60))).await;
    archive
}
