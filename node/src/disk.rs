//! Watches the space on the node's volume, and keeps a reserve there: a file that is removed when the disk is full, so
//! that drops, deletes and flushes still have room. Publishes the level; leaders, flushes and admission act on it.

mod levels; // thresholds

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use meridian_env::{Class, Disk, Env, Open, VolumeSpace, is_full};
use meridian_proto::v1;
use meridian_raft::{DiskLevel, Groups};
use parking_lot::Mutex;
use tokio::sync::watch;

use self::levels::{SpaceGauge, SpaceSample, fit_log};
use crate::config::Config;
use crate::ticker::{IDLE_EVERY, Ticker};

/// Name of the reserve in the data directory.
const RESERVE: &str = "reserve";
/// Time between two measurements while the log is written, or space is short.
const BUSY_EVERY: Duration = Duration::from_millis(100);
/// On a small volume, a group's tail for slow followers takes at most one part in so many of the log.
const TAIL_SHARE: u64 = 64;

/// Remedy for a full disk, for messages.
pub(crate) const REMEDY: &str = "drop a database, delete rows, shorten a retention, or grow the volume";

/// Result of the last measurement, for the rest of the node.
#[derive(Debug, Default)]
pub(crate) struct DiskStatus {
    level: watch::Sender<DiskLevel>,
    /// `None` if the file system does not tell.
    volume: Mutex<Option<VolumeSpace>>,
    /// Bytes of writes that may still be admitted before the next measurement.
    write_room: watch::Sender<u64>,
    merge_room: AtomicU64,
    usable_bytes: AtomicU64,
    unflushed_bytes: AtomicU64,
}

impl DiskStatus {
    pub(crate) fn level(&self) -> DiskLevel {
        *self.level.borrow()
    }

    pub(crate) fn levels(&self) -> watch::Receiver<DiskLevel> {
        self.level.subscribe()
    }

    /// Returns the bytes that a merge may write.
    pub(crate) fn merge_room(&self) -> u64 {
        self.merge_room.load(Ordering::Relaxed)
    }

    /// Sets the estimated size of the files for the rows in memory.
    pub(crate) fn set_unflushed_bytes(&self, bytes: u64) {
        self.unflushed_bytes.store(bytes, Ordering::Relaxed);
    }

    /// Counts a write. Waits for the next measurement if the writes since the last one may have filled the disk.
    pub(crate) async fn admit(&self, bytes: u64) {
        if *self.write_room.borrow() == 0 {
            // The sender lives as long as `self`.
            drop(self.write_room.subscribe().wait_for(|room| *room > 0).await);
        }
        self.write_room.send_if_modified(|room| {
            *room = room.saturating_sub(bytes);
            false
        });
    }

    /// Returns an error with the remedy if the disk is full.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.level() < DiskLevel::Full { Ok(()) } else { Err(format!("the disk is full: {REMEDY}")) }
    }

    /// Returns the disk's part of the node's status; `None` if nothing is known.
    pub(crate) fn report(&self) -> Option<v1::DiskSpace> {
        let state = match self.level() {
            DiskLevel::Enough => v1::DiskState::Unspecified,
            DiskLevel::Low => v1::DiskState::Low,
            DiskLevel::Full | DiskLevel::Exhausted => v1::DiskState::Full,
        };
        let unknown = (state == v1::DiskState::Full).then_some(VolumeSpace { free_bytes: 0, total_bytes: 0 });
        let VolumeSpace { free_bytes, total_bytes } = self.volume.lock().or(unknown)?;
        let usable_bytes = Some(self.usable_bytes.load(Ordering::Relaxed));
        Some(v1::DiskSpace { free_bytes, total_bytes, state: state.into(), usable_bytes })
    }
}

/// Shrinks the log of a node whose volume is too small for it.
pub(crate) async fn fit_to_volume(env: &Env, config: &mut Config) {
    let Some(VolumeSpace { total_bytes, .. }) = measure(env, &config.data).await.0 else { return };
    let log = fit_log(&config.log, total_bytes);
    if log.bytes_max < config.log.bytes_max {
        tracing::info!(total_bytes, log_bytes = log.bytes_max, "the volume is small, so the log stays below log_bytes");
        config.storage.log_bytes = config.storage.log_bytes.min(log.bytes_max);
        config.storage.log_keep_bytes = config.storage.log_keep_bytes.min(log.bytes_max / TAIL_SHARE);
    }
    config.log = log;
}

/// Task that measures the volume and sizes the reserve.
pub(crate) struct DiskMonitor {
    env: Env,
    dir: PathBuf,
    groups: Groups,
    status: Arc<DiskStatus>,
    gauge: SpaceGauge,
    /// True if the last change of the reserve failed.
    has_failed: bool,
}

impl DiskMonitor {
    /// Makes a monitor, and takes the first measurement.
    pub(crate) async fn start(env: &Env, config: &Config, groups: &Groups, status: &Arc<DiskStatus>) -> Self {
        let mut monitor = Self {
            env: env.clone(),
            dir: config.data.clone(),
            groups: groups.clone(),
            status: Arc::clone(status),
            gauge: SpaceGauge::new(&config.log),
            has_failed: false,
        };
        monitor.pass().await;
        monitor
    }

    /// Measures for as long as the node lives.
    pub(crate) async fn run(mut self, ticker: Ticker) {
        loop {
            let (written, due) = (self.groups.log_figures().bytes, ticker.next(IDLE_EVERY));
            if self.status.level() > DiskLevel::Enough {
                ticker.tick(BUSY_EVERY).await;
            } else {
                while self.env.clock.now() < due && self.groups.log_figures().bytes == written {
                    ticker.tick_or_rest(BUSY_EVERY).await;
                }
            }
            self.pass().await;
        }
    }

    async fn pass(&mut self) {
        let (volume, reserve) = measure(&self.env, &self.dir).await;
        let mut sample = SpaceSample {
            free: volume.map_or(u64::MAX, |volume| volume.free_bytes),
            reserve,
            log: self.groups.log_bytes(),
            unflushed: self.status.unflushed_bytes.load(Ordering::Relaxed),
            is_refused: self.groups.lacks_space(),
        };
        let wanted = self.gauge.reserve_bytes(&sample);
        if wanted != reserve {
            sample.is_refused |= self.resize_reserve(reserve, wanted).await.is_err_and(|error| is_full(&error));
        }
        let level = self.gauge.observe(&sample, self.env.clock.now());
        log_change(self.status.level(), level, sample.free);
        self.groups.set_disk(level, self.gauge.replication_room(&sample));
        self.status.usable_bytes.store(self.gauge.usable_bytes(&sample), Ordering::Relaxed);
        *self.status.volume.lock() = volume;
        self.status.level.send_if_modified(|known| std::mem::replace(known, level) != level);
        self.status.merge_room.store(self.gauge.merge_room(&sample), Ordering::Relaxed);
        self.status.write_room.send_replace(self.gauge.write_room(&sample));
    }

    async fn resize_reserve(&mut self, from: u64, to: u64) -> io::Result<()> {
        let disk = Arc::clone(&self.env.disk);
        let path = self.dir.join(RESERVE);
        let resized =
            meridian_env::run(&*self.env.work, Class::Preallocate, move || resize(&*disk, &path, from, to)).await;
        if !std::mem::replace(&mut self.has_failed, resized.is_err())
            && let Err(error) = &resized
        {
            tracing::warn!(%error, "no disk space is reserved for now");
        }
        resized
    }
}

/// Returns the space of the volume, and the size of the reserve.
async fn measure(env: &Env, dir: &Path) -> (Option<VolumeSpace>, u64) {
    let disk = Arc::clone(&env.disk);
    let dir = dir.to_owned();
    // Writes may wait for the result, so it must not queue behind scans or flushes.
    meridian_env::run(&*env.work, Class::Answer, move || {
        let reserve = disk.open(&dir.join(RESERVE), Open::Write).and_then(|file| file.len());
        (disk.space(&dir).ok(), reserve.unwrap_or(0))
    })
    .await
}

/// Changes the size of the reserve. It is never synced: if a crash takes it, its space is free.
fn resize(disk: &dyn Disk, path: &Path, from: u64, to: u64) -> io::Result<()> {
    if to < from {
        disk.remove(path)?;
    }
    if to == 0 {
        return Ok(());
    }
    let file = disk.open(path, Open::Write).or_else(|_| disk.open(path, Open::Create))?;
    file.allocate(to).or_else(|error| disk.remove(path).and(Err(error)))
}

fn log_change(before: DiskLevel, level: DiskLevel, free_bytes: u64) {
    match level.min(DiskLevel::Full) {
        same if same == before.min(DiskLevel::Full) => {}
        DiskLevel::Enough => tracing::info!(free_bytes, "the disk has space again"),
        DiskLevel::Low => tracing::warn!(free_bytes, "disk space is low: nodes with more space take over the leaders"),
        _ => tracing::error!(free_bytes, "the disk is full: {REMEDY}"),
    }
}
