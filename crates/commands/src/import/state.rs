//! The state file, from which an interrupted copy resumes. It is JSON, holds no credentials, and records only rows
//! that the cluster has answered for. Losing it costs time, never rows.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use meridian_env::{Class, Env, Instant, real};
use meridian_proto::v1;
use meridian_types::Code;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::output;

const VERSION: u32 = 1;
const FILE_BYTES_MAX: u64 = 256 << 20;
const SAVE_EVERY: Duration = Duration::from_secs(1);

#[derive(Debug, Serialize, Deserialize)]
struct SavedCopy<Identity, Progress> {
    version: u32,
    /// Source, target and selection, as they were typed.
    identity: Identity,
    /// The meaning of `--start` in the first run. `-1h` would otherwise move on, and leave a gap.
    start_nanos: i64,
    checkpoints: Progress,
}

/// The progress of a copy, and its file.
#[derive(Debug)]
pub(super) struct StateFile<Identity, Progress> {
    env: Env,
    path: PathBuf,
    content: SavedCopy<Identity, Progress>,
    saved_at: Instant,
}

impl<Identity, Progress> StateFile<Identity, Progress>
where
    Identity: PartialEq + Serialize + DeserializeOwned,
    Progress: Default + Serialize + DeserializeOwned,
{
    /// Reads the file if it exists. Refuses one of another copy, or of another program. `source` begins the
    /// default name.
    pub(super) async fn open(
        env: &Env,
        source: &str,
        path: Option<&Path>,
        identity: Identity,
        start_nanos: i64,
    ) -> Result<Self, CliError> {
        let path = path.map_or_else(|| default_path(source, &identity), Path::to_owned);
        let disk = Arc::clone(&env.disk);
        let file = path.clone();
        let content = match meridian_env::run(&*env.work, Class::Scan, move || disk.read(&file, FILE_BYTES_MAX)).await {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                SavedCopy { version: VERSION, identity, start_nanos, checkpoints: Progress::default() }
            }
            Err(error) => return Err(unusable(error)),
            Ok(bytes) => match serde_json::from_slice::<SavedCopy<Identity, Progress>>(&bytes) {
                Ok(saved) if saved.version == VERSION && saved.identity == identity => {
                    output::say(&format!("resuming from {}", path.display()));
                    saved
                }
                _ => {
                    let text = format!("{} is not a state file for this source, cluster and selection", path.display());
                    return Err(CliError::usage(text, "remove it, or name another with --state-file FILE"));
                }
            },
        };
        Ok(Self { env: env.clone(), path, content, saved_at: env.clock.now() })
    }

    pub(super) fn start_nanos(&self) -> i64 {
        self.content.start_nanos
    }

    pub(super) fn checkpoints(&mut self) -> &mut Progress {
        &mut self.content.checkpoints
    }

    /// Saves the progress, unless the last save was a moment ago.
    pub(super) async fn save_if_due(&mut self) -> Result<(), CliError> {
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

    /// Saves the progress of a copy that has failed, and returns its error.
    pub(super) async fn keep_for(mut self, error: CliError) -> CliError {
        if self.save().await.is_ok() {
            output::say(&format!("the same command resumes from {}", self.path.display()));
        }
        error
    }

    pub(super) async fn remove(self) -> Result<(), CliError> {
        let Self { env: Env { disk, work, .. }, path, .. } = self;
        match meridian_env::run(&*work, Class::Scan, move || disk.remove(&path)).await {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(unusable(error)),
            _ => Ok(()),
        }
    }
}

/// Returns the id of the cluster. It is empty for a token that may not see it.
pub(super) async fn cluster_id(server: &Server) -> Result<String, CliError> {
    match server.ask(server.admin().await?.cluster_status(v1::ClusterStatusRequest {})).await {
        Err(failure) if failure.code == Code::Forbidden => Ok(String::new()),
        status => Ok(status?.into_inner().cluster),
    }
}

/// Returns a path in the user's state folder, or without one in the working directory.
fn default_path(source: &str, identity: &impl Serialize) -> PathBuf {
    let home = absolute_path("XDG_STATE_HOME").or_else(|| Some(absolute_path("HOME")?.join(".local/state")));
    let hash = xxhash_rust::xxh3::xxh3_64(output::json_line(identity).as_bytes());
    home.map(|home| home.join("meridian")).unwrap_or_default().join(format!("{source}-{hash:016x}.json"))
}

fn absolute_path(variable: &str) -> Option<PathBuf> {
    std::env::var_os(variable).map(PathBuf::from).filter(|path| path.is_absolute())
}

fn unusable(error: io::Error) -> CliError {
    CliError::usage(format!("the state file cannot be used: {error}"), "name another place with --state-file FILE")
}
