//! The state file, from which an interrupted copy resumes. It is JSON, holds no credentials, and records only rows
//! that the cluster has answered for. Losing it costs time, never rows.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Class, Env, Instant, real};
use serde::{Deserialize, Serialize};

use crate::failure::CliError;
use crate::terminal::output;

const VERSION: u32 = 1;
const FILE_BYTES_MAX: u64 = 256 << 20;
const SAVE_EVERY: Duration = Duration::from_secs(1);

/// Source, target and selection of a copy, as they were typed.
#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct CopyIdentity {
    pub(super) url: String,
    pub(super) cluster: String,
    pub(super) db: Option<String>,
    pub(super) into: Option<String>,
    pub(super) measurement: Option<String>,
    pub(super) start: Option<String>,
    pub(super) end: Option<String>,
}

/// Progress in one measurement.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct CopyCheckpoint {
    /// All rows before this time are copied.
    pub(super) until_nanos: i64,
    pub(super) values: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct SavedCopy {
    version: u32,
    identity: CopyIdentity,
    /// The meaning of `--start` in the first run. `-1h` would otherwise move on, and leave a gap.
    start_nanos: i64,
    /// By database id and measurement. A database that is dropped and created again has another id.
    checkpoints: BTreeMap<u32, BTreeMap<String, CopyCheckpoint>>,
}

/// The progress of a copy, and its file.
#[derive(Debug)]
pub(super) struct StateFile {
    env: Env,
    pub(super) path: PathBuf,
    content: SavedCopy,
    saved_at: Instant,
}

impl StateFile {
    /// Reads the file if it exists. Refuses one of another copy, or of another program.
    pub(super) async fn open(
        env: &Env,
        path: Option<&Path>,
        identity: CopyIdentity,
        start_nanos: i64,
    ) -> Result<Self, CliError> {
        let path = path.map_or_else(|| default_path(&identity), Path::to_owned);
        let disk = Arc::clone(&env.disk);
        let file = path.clone();
        let content = match meridian_env::run(&*env.work, Class::Scan, move || disk.read(&file, FILE_BYTES_MAX)).await {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                SavedCopy { version: VERSION, identity, start_nanos, checkpoints: BTreeMap::new() }
            }
            Err(error) => return Err(unusable(error)),
            Ok(bytes) => match serde_json::from_slice::<SavedCopy>(&bytes) {
                Ok(saved) if saved.version == VERSION && saved.identity == identity => {
                    output::say(&format!("resuming from {}", path.display()));
                    saved
                }
                _ => {
                    let text = format!("{} is no state file of this source, cluster and selection", path.display());
                    return Err(CliError::usage(text, "remove it, or name another by --state-file FILE"));
                }
            },
        };
        Ok(Self { env: env.clone(), path, content, saved_at: env.clock.now() })
    }

    pub(super) fn start_nanos(&self) -> i64 {
        self.content.start_nanos
    }

    pub(super) fn checkpoint(&self, database: u32, measurement: &str) -> Option<CopyCheckpoint> {
        self.content.checkpoints.get(&database)?.get(measurement).copied()
    }

    /// Notes progress, and saves it unless the last save was a moment ago.
    pub(super) async fn record(
        &mut self,
        database: u32,
        measurement: &str,
        reached: CopyCheckpoint,
    ) -> Result<(), CliError> {
        self.content.checkpoints.entry(database).or_default().insert(measurement.to_owned(), reached);
        if self.env.clock.now() < self.saved_at + SAVE_EVERY { Ok(()) } else { self.save().await }
    }

    pub(super) async fn save(&mut self) -> Result<(), CliError> {
        let text = output::json_line(&self.content);
        let path = self.path.clone();
        let saved =
            meridian_env::run(&*self.env.work, Class::Scan, move || real::replace_text(&path, &text, 0o600)).await;
        self.saved_at = self.env.clock.now();
        saved.map_err(unusable)
    }

    pub(super) async fn remove(self) -> Result<(), CliError> {
        let Self { env: Env { disk, work, .. }, path, .. } = self;
        match meridian_env::run(&*work, Class::Scan, move || disk.remove(&path)).await {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(unusable(error)),
            _ => Ok(()),
        }
    }
}

/// Returns a path in the user's state folder, or without one in the working directory.
fn default_path(identity: &CopyIdentity) -> PathBuf {
    let home = absolute_path("XDG_STATE_HOME").or_else(|| Some(absolute_path("HOME")?.join(".local/state")));
    let hash = xxhash_rust::xxh3::xxh3_64(output::json_line(identity).as_bytes());
    home.map(|home| home.join("meridian")).unwrap_or_default().join(format!("influxdb-{hash:016x}.json"))
}

fn absolute_path(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute())
}

fn unusable(error: io::Error) -> CliError {
    CliError::usage(format!("the state file cannot be used: {error}"), "name another place by --state-file FILE")
}
