//! A store in a folder of a [`Disk`]. A file gets its name only after its content is synced.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use meridian_env::{Class, Disk, Env, File, FileStatus, Open, is_full};
use meridian_types::{Code, Failure};

use super::{ArchiveStore, Download, NameFilter};
use crate::keys;
use crate::parts::{PART_BYTES, PartStream};

const READ: Class = Class::Scan;
/// The removal of a temporary file must follow the jobs that write it.
const WRITE: Class = Class::Serial;

#[derive(Clone)]
pub(crate) struct FolderStore {
    env: Env,
    root: PathBuf,
}

#[async_trait]
impl ArchiveStore for FolderStore {
    fn locate(&self, key: &str) -> String {
        self.root.join(key).display().to_string()
    }

    fn folder(&self) -> Option<&Path> {
        Some(&self.root)
    }

    async fn list(&self, dir: &str, filter: NameFilter) -> Result<BTreeMap<String, FileStatus>, Failure> {
        let names = self.names(dir, filter).await?;
        self.run(READ, dir, |disk, dir| {
            let mut files = BTreeMap::new();
            for name in names {
                files.extend(if_exists(disk.status(&dir.join(&name)))?.map(|status| (name, status)));
            }
            Ok(files)
        })
        .await
    }

    async fn list_dirs(&self, dir: &str, filter: NameFilter) -> Result<Vec<String>, Failure> {
        let mut names = self.names(dir, filter).await?;
        self.run(READ, dir, |disk, dir| {
            names.retain(|name| disk.status(&dir.join(name)).is_err_and(|e| e.kind() == ErrorKind::IsADirectory));
            Ok(names)
        })
        .await
    }

    async fn get(&self, key: &str) -> Result<Option<Download>, Failure> {
        let store = self.clone();
        self.run(READ, key, |disk, path| if_exists(store.download(disk, path))).await
    }

    async fn put(&self, key: &str, _: u64, parts: PartStream<'_>) -> Result<(), Failure> {
        let temporary = self.write_temporary(key, parts).await?;
        let from = temporary.path.clone();
        self.run(WRITE, key, move |disk, to| disk.rename(&from, to)).await
    }

    async fn put_new(&self, key: &str, content: Bytes) -> Result<bool, Failure> {
        let temporary = self.write_temporary(key, stream::iter([Ok(content)]).boxed()).await?;
        let from = temporary.path.clone();
        self.run(WRITE, key, move |disk, to| match disk.link(&from, to) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Ok(false),
            // Some file systems have no hard links.
            Err(_) if if_exists(disk.status(to))?.is_some() => Ok(false),
            Err(_) => disk.rename(&from, to).map(|()| true),
        })
        .await
    }

    async fn touch(&self, key: &str) -> Result<(), Failure> {
        self.run(WRITE, key, |disk, path| match if_exists(disk.open(path, Open::Write))? {
            Some(file) => file.write_at(b"\n", 0).and_then(|()| file.sync_data()),
            None => disk.open(path, Open::Create).map(drop),
        })
        .await
    }

    async fn delete(&self, key: &str) -> Result<(), Failure> {
        self.run(WRITE, key, |disk, path| if_exists(disk.remove(path)).map(drop)).await
    }

    async fn create_dir(&self, dir: &str) -> Result<(), Failure> {
        self.run(WRITE, dir, |disk, dir| disk.create_dir(dir)).await
    }

    async fn sync_dir(&self, dir: &str) -> Result<(), Failure> {
        self.run(WRITE, dir, |disk, dir| if_exists(disk.sync_dir(dir)).map(drop)).await
    }
}

impl FolderStore {
    pub(crate) fn new(env: &Env, root: PathBuf) -> Self {
        Self { env: env.clone(), root }
    }

    async fn names(&self, dir: &str, filter: NameFilter) -> Result<Vec<String>, Failure> {
        let names = self.run(READ, dir, |disk, dir| if_exists(disk.list(dir))).await?;
        if names.is_none() && self.run(READ, "", |disk, root| if_exists(disk.list(root))).await?.is_none() {
            return Err(Failure::new(Code::NoBackup, format!("there is no folder {}", self.root.display())));
        }
        Ok(names.into_iter().flatten().filter(|name| filter(name)).collect())
    }

    fn download(self, disk: &dyn Disk, path: &Path) -> io::Result<Download> {
        let bytes = disk.status(path)?.bytes;
        let file: Arc<dyn File> = disk.open(path, Open::Read)?.into();
        let parts = stream::iter((0..bytes).step_by(PART_BYTES)).then(move |offset| {
            let file = Arc::clone(&file);
            run_job(self.env.clone(), READ, move || {
                let mut part = vec![0; (bytes - offset).min(PART_BYTES as u64) as usize];
                file.read_exact_at(&mut part, offset).map(|()| part.into())
            })
        });
        Ok(Download { bytes, parts: parts.boxed() })
    }

    async fn write_temporary(&self, key: &str, mut parts: PartStream<'_>) -> Result<TemporaryFile, Failure> {
        let key = keys::temporary(key, self.env.rng.u64());
        let temporary = TemporaryFile { env: self.env.clone(), path: self.root.join(&key) };
        let mut file = self.run(WRITE, &key, |disk, path| disk.open(path, Open::Create)).await?;
        let mut offset = 0;
        while let Some(part) = parts.try_next().await? {
            let bytes = part.len() as u64;
            file = run_job(self.env.clone(), WRITE, move || file.write_bulk_at(&part, offset).map(|()| file)).await?;
            offset += bytes;
        }
        run_job(self.env.clone(), WRITE, move || file.sync_data()).await?;
        Ok(temporary)
    }

    /// Runs a job on the path of `key`.
    async fn run<T: Send + 'static>(
        &self,
        class: Class,
        key: &str,
        job: impl FnOnce(&dyn Disk, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Failure> {
        let disk = Arc::clone(&self.env.disk);
        let path = self.root.join(key);
        run_job(self.env.clone(), class, move || job(&*disk, &path)).await
    }
}

impl fmt::Debug for FolderStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.fmt(f)
    }
}

/// Removes a temporary name when dropped. If that fails, the next prune does it.
struct TemporaryFile {
    env: Env,
    path: PathBuf,
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        let disk = Arc::clone(&self.env.disk);
        let path = std::mem::take(&mut self.path);
        // A simulated host that has crashed has no runtime for jobs.
        if tokio::runtime::Handle::try_current().is_ok() {
            drop(self.env.work.run(WRITE, Box::new(move || drop(disk.remove(&path)))));
        }
    }
}

async fn run_job<T: Send + 'static>(
    env: Env,
    class: Class,
    job: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Failure> {
    meridian_env::run(&*env.work, class, job).await.map_err(|error| {
        let remedy = if is_full(&error) { "; free some space (`meridian backup prune` removes backups)" } else { "" };
        Failure::new(Code::ArchiveFailed, format!("{error}{remedy}"))
    })
}

/// Returns `None` if nothing of the expected kind is at the path.
fn if_exists<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result.as_ref().map_err(io::Error::kind) {
        Err(ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory) => Ok(None),
        _ => result.map(Some),
    }
}
