//! The operations that an archive needs of a folder or a bucket, and the URLs that name one. A key is a path below the
//! root. Knows nothing of backups.

mod folder;
mod s3;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use meridian_env::{Env, FileStatus};
use meridian_types::{Code, Failure};

pub(crate) use self::folder::FolderStore;
use self::s3::S3Store;
use crate::parts::PartStream;

/// Selects the names that a listing returns.
pub(crate) type NameFilter = fn(&str) -> bool;

/// Files by their keys. A file appears whole or not at all. Reading never writes.
#[async_trait]
pub(crate) trait ArchiveStore: Send + Sync + Debug {
    /// Returns the path or URL of a key, for messages.
    fn locate(&self, key: &str) -> String;

    /// Returns the root, if it is a folder.
    fn folder(&self) -> Option<&Path> {
        None
    }

    /// Returns the files in `dir` by their names. A missing `dir` is empty, but a missing root is `NoBackup`.
    async fn list(&self, dir: &str, filter: NameFilter) -> Result<BTreeMap<String, FileStatus>, Failure>;

    /// Returns the names of the directories in `dir`.
    async fn list_dirs(&self, dir: &str, filter: NameFilter) -> Result<Vec<String>, Failure>;

    /// Opens a file, if it exists.
    async fn get(&self, key: &str) -> Result<Option<Download>, Failure>;

    /// Creates or replaces a file of at most `bytes` bytes, if `parts` ends without an error.
    async fn put(&self, key: &str, bytes: u64, parts: PartStream<'_>) -> Result<(), Failure>;

    /// Creates a file. Returns false if the key is taken.
    async fn put_new(&self, key: &str, content: Bytes) -> Result<bool, Failure>;

    /// Fails if the store does not support [`Self::put_new`]. May try it on an empty file that exists.
    async fn check_put_new(&self, _taken_key: &str) -> Result<(), Failure> {
        Ok(())
    }

    /// Creates an empty file, or updates the time of one whose content does not matter.
    async fn touch(&self, key: &str) -> Result<(), Failure>;

    /// Deletes a file, if it exists.
    async fn delete(&self, key: &str) -> Result<(), Failure>;

    /// Prepares `dir` for new files.
    async fn create_dir(&self, _dir: &str) -> Result<(), Failure> {
        Ok(())
    }

    /// Makes all puts and deletes in `dir` durable, also those of other processes.
    async fn sync_dir(&self, _dir: &str) -> Result<(), Failure> {
        Ok(())
    }
}

/// A file that is being read.
pub(crate) struct Download {
    pub(crate) bytes: u64,
    pub(crate) parts: PartStream<'static>,
}

/// Never repeats the URL in an error, because it may hold a password.
pub(crate) async fn open(
    env: &Env,
    url: &str,
    variables: &BTreeMap<String, String>,
) -> Result<Arc<dyn ArchiveStore>, Failure> {
    let problem = match url.split_once("://") {
        Some(("s3", rest)) => return Ok(Arc::new(S3Store::open(env, rest, variables).await?)),
        Some(("file", path)) if path.starts_with('/') => return Ok(Arc::new(FolderStore::new(env, path.into()))),
        Some(("file", _)) => "has no absolute path".to_owned(),
        Some((scheme, _)) => format!("has the unknown scheme {scheme:?}"),
        None if url.is_empty() => "is empty".to_owned(),
        None if url.starts_with("s3:") || url.starts_with("file:") => "lacks // after its scheme".to_owned(),
        None => return Ok(Arc::new(FolderStore::new(env, url.into()))),
    };
    let message = format!("the URL {problem}: name a folder, file:///folder or s3://bucket/prefix");
    Err(Failure::new(Code::BadRequest, message))
}
