//! The operating system's files. Errors name the path and the operation.
#![expect(clippy::disallowed_methods, reason = "the place that the bans name")]

use std::fs;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};

use meridian_types::Timestamp;

use super::system;
use crate::{Disk, File, FileStatus, Lock, Open, VolumeSpace, is_full};

/// Zeros for filling files. Static, because a buffer of zeros would have to be cleared anew for each write.
static ZEROS: [u8; PIECE_BYTES] = [0; PIECE_BYTES];

/// Most bytes of a bulk write that are on their way to the disk at a time.
const PIECE_BYTES: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct SystemDisk;

/// Adds the operation and the path to the text of an error. The kind stays the same.
pub(super) fn with_path<'a>(action: &'a str, path: &'a Path) -> impl Fn(io::Error) -> io::Error + 'a {
    move |error| io::Error::new(error.kind(), format!("{action} {}: {error}", path.display()))
}

/// As `with_path`, for a failed sync. An error about missing space becomes another kind here: the disk had accepted the
/// bytes before it ran out of space, so they are lost, and freeing space does not help.
fn not_synced<'a>(action: &'a str, path: &'a Path) -> impl Fn(io::Error) -> io::Error + 'a {
    move |error| match with_path(action, path)(error) {
        full if is_full(&full) => io::Error::other(full),
        error => error,
    }
}

/// Makes the names in `dir` durable.
pub(super) fn sync_dir(dir: &Path) -> io::Result<()> {
    // The parent of a plain name is the empty path. System calls do not take it for the working directory.
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    fs::File::open(dir).and_then(|dir| dir.sync_all()).map_err(not_synced("sync directory", dir))
}

/// Returns the directory that contains `path`.
pub(super) fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => path,
    }
}

/// Creates `dir` and its parents, durably. A process may die after creating a directory and before syncing its name.
/// Then only the deepest existing directory can be unsynced, so its name is synced, too.
pub(super) fn create_dir(dir: &Path) -> io::Result<()> {
    let made = match fs::create_dir(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound && parent(dir) != dir => {
            create_dir(parent(dir))?;
            fs::create_dir(dir)
        }
        made => made,
    };
    match made {
        Ok(()) => sync_dir(parent(dir)),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && dir.is_dir() => match sync_dir(parent(dir)) {
            // An operator may have created the directory inside one that this process may not read. Making it durable
            // is then the operator's task.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
            synced => synced,
        },
        Err(error) => Err(with_path("create directory", dir)(error)),
    }
}

impl Disk for SystemDisk {
    fn space(&self, path: &Path) -> io::Result<VolumeSpace> {
        super::limits::space(path).map_err(with_path("ask for the free space at", path))
    }

    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options.read(true);
        match how {
            Open::Read => {}
            Open::Write => drop(options.write(true)),
            Open::Create => drop(options.write(true).create_new(true)),
        }
        let file = options.open(path).map_err(with_path("open", path))?;
        Ok(Box::new(OpenFile { file, path: path.to_owned() }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to).map_err(with_path("rename", from))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to).map_err(with_path("link", from))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path).map_err(with_path("remove", path))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir).map_err(with_path("list", dir))? {
            names.push(entry.map_err(with_path("list", dir))?.file_name().to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        create_dir(dir)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        fs::remove_dir(dir).map_err(with_path("remove directory", dir))
    }

    fn status(&self, path: &Path) -> io::Result<FileStatus> {
        let metadata = fs::metadata(path)
            .and_then(|found| if found.is_dir() { Err(io::ErrorKind::IsADirectory.into()) } else { Ok(found) })
            .map_err(with_path("read the status of", path))?;
        let nanos = metadata.mtime().saturating_mul(1_000_000_000).saturating_add(metadata.mtime_nsec());
        Ok(FileStatus { bytes: metadata.len(), modified: Timestamp::default().saturating_add(nanos) })
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let mut options = fs::OpenOptions::new();
        let file = options.write(true).create(true).truncate(false).open(path).map_err(with_path("open", path))?;
        match file.try_lock() {
            Ok(()) => Ok(Box::new(HeldLock { _file: file })),
            Err(fs::TryLockError::WouldBlock) => {
                let text =
                    format!("{} is locked: another process, or another part of this one, uses it", path.display());
                Err(io::Error::new(io::ErrorKind::WouldBlock, text))
            }
            Err(fs::TryLockError::Error(error)) => Err(with_path("lock", path)(error)),
        }
    }
}

/// A held file lock. The kernel releases it when the descriptor is closed, at the latest at the end of the process.
#[derive(Debug)]
struct HeldLock {
    _file: fs::File,
}

impl Lock for HeldLock {}

#[derive(Debug)]
struct OpenFile {
    file: fs::File,
    path: PathBuf,
}

/// Decides what an error of `sync_file_range` means for the file at `path`.
fn after_writeback_error(error: io::Error, path: &Path) -> io::Result<()> {
    match error.raw_os_error() {
        // Some sandboxes lack or forbid the call. The next sync then writes everything.
        Some(libc::ENOSYS | libc::EPERM) => Ok(()),
        // The kernel reports a lost page only once, so the next sync would succeed.
        _ => Err(not_synced("write back", path)(error)),
    }
}

impl File for OpenFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        loop {
            match self.file.read_at(buffer, offset) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => return read.map_err(with_path("read", &self.path)),
            }
        }
    }

    fn read_cached(&self, buffer: &mut [u8], offset: u64) -> bool {
        system::read_cached(&self.file, buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file.write_all_at(bytes, offset).map_err(with_path("write", &self.path))
    }

    fn write_bulk_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        for (piece, at) in bytes.chunks(PIECE_BYTES).zip((offset..).step_by(PIECE_BYTES)) {
            self.write_at(piece, at)?;
            system::start_writeback(&self.file).or_else(|error| after_writeback_error(error, &self.path))?;
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data().map_err(not_synced("sync", &self.path))
    }

    fn sync_and_evict(&self) -> io::Result<()> {
        // The kernel drops only clean pages.
        self.sync_data()?;
        system::evict(&self.file).map_err(with_path("drop the cached pages of", &self.path))
    }

    fn len(&self) -> io::Result<u64> {
        self.file.metadata().map(|m| m.len()).map_err(with_path("read the length of", &self.path))
    }

    fn allocate(&self, to: u64) -> io::Result<()> {
        match system::allocate(&self.file, to) {
            Ok(()) => Ok(()),
            Err(error) if is_full(&error) => Err(with_path("allocate", &self.path)(error)),
            // Not every file system has the call.
            Err(_) => self.reserve_zeroed(to),
        }
    }

    fn reserve_zeroed(&self, to: u64) -> io::Result<()> {
        let mut end = self.len()?;
        while end < to {
            let piece = (to - end).min(ZEROS.len() as u64);
            self.write_bulk_at(&ZEROS[..piece as usize], end)?;
            end += piece;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_that_finds_no_space_does_not_pass() {
        let full = || io::Error::from(io::ErrorKind::StorageFull);
        assert!(is_full(&with_path("write", Path::new("f"))(full())), "what was not taken can be written later");
        let lost = not_synced("sync", Path::new("f"))(full());
        assert!(!is_full(&lost));
        assert_eq!(lost.to_string(), "sync f: no storage space");
    }

    #[test]
    fn a_failed_writeback_is_a_failed_sync_unless_the_call_is_missing() {
        let after = |code| after_writeback_error(io::Error::from_raw_os_error(code), Path::new("f"));
        assert!(after(libc::ENOSYS).is_ok() && after(libc::EPERM).is_ok());
        for code in [libc::EIO, libc::ENOSPC, libc::EDQUOT] {
            let lost = after(code).expect_err("pages are lost");
            assert!(!is_full(&lost) && lost.to_string().starts_with("write back f: "), "{lost}");
        }
    }
}
