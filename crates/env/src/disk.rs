//! The file system. Every call but [`File::read_cached`] may wait for the disk, so call it inside jobs of
//! [`crate::Work`] only.
//!
//! A crash may lose, keep or tear everything that was not synced: the bytes of a file until `sync_data`, and the
//! entries of a directory (created, renamed and removed names) until `sync_dir`.

use std::fmt::Debug;
use std::io;
use std::path::Path;

use meridian_types::Timestamp;

/// True if the error says that the disk or a quota is full. Such an error is temporary.
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Mode in which a file is opened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Open {
    /// Opens an existing file for reading.
    Read,
    /// Opens an existing file for reading and writing.
    Write,
    /// Creates a file for reading and writing. Fails if the name is taken.
    Create,
}

/// Size of a file system, and the part of it that this process may still write.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VolumeSpace {
    /// Bytes that are free.
    pub free_bytes: u64,
    /// Bytes in all.
    pub total_bytes: u64,
}

/// Size and age of a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FileStatus {
    /// Size in bytes.
    pub bytes: u64,
    /// Time of the last write, by the file system's clock. On a network, that is not this host's.
    pub modified: Timestamp,
}

/// A file system.
pub trait Disk: Send + Sync + Debug + 'static {
    /// Opens or creates a file.
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>>;

    /// Renames `from` to `to` atomically and replaces a file that is there. Durable after `sync_dir`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Adds a hard link `to` to the file `from`; the name must be free. Durable after `sync_dir`. Some file systems do
    /// not support hard links.
    fn link(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a name. The file goes with its last name, once all handles to it are closed. Durable after `sync_dir`.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Returns the names in a directory, sorted. Fails with `NotFound` if the directory does not exist.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates a directory and its parents, durably. Succeeds if it exists already.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// Removes a directory. Fails with `DirectoryNotEmpty` if it has entries. Durable after `sync_dir` of its parent.
    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        Err(io::Error::new(io::ErrorKind::Unsupported, format!("this disk cannot remove {}", dir.display())))
    }

    /// Returns the size and age of a file. Fails with `IsADirectory` for a directory.
    fn status(&self, path: &Path) -> io::Result<FileStatus> {
        Err(io::Error::new(io::ErrorKind::Unsupported, format!("this disk has no status of {}", path.display())))
    }

    /// Makes the names in a directory durable. An error is final, as one of [`File::sync_data`] is.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Returns a new temporary file without a name, if this disk keeps those in a place of its own.
    fn scratch_file(&self) -> Option<Box<dyn File>> {
        None
    }

    /// Locks the lock file at `path` until the returned value is dropped, and creates the file if it is missing. Fails
    /// with `WouldBlock` if another process, or another value in this one, holds the lock.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>>;

    /// Returns the space of the file system of `path`.
    fn space(&self, path: &Path) -> io::Result<VolumeSpace> {
        let text = format!("the free space at {} is unknown", path.display());
        Err(io::Error::new(io::ErrorKind::Unsupported, text))
    }

    /// Reads a whole file of at most `max` bytes.
    fn read(&self, path: &Path, max: u64) -> io::Result<Vec<u8>> {
        let file = self.open(path, Open::Read)?;
        let len = file.len()?;
        if len > max {
            let text = format!("{} has {len} bytes, over the limit of {max}", path.display());
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
        }
        let mut bytes = vec![0; len as usize];
        file.read_exact_at(&mut bytes, 0)?;
        Ok(bytes)
    }

    /// Replaces the content of the file at `path` atomically: after a crash, the file has either its old or its new
    /// content. Writes a temporary file, syncs it, renames it, and syncs the directory.
    fn replace(&self, path: &Path, bytes: &[u8]) -> io::Result<()> {
        let temporary = path.with_extension("tmp");
        match self.remove(&temporary) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let file = self.open(&temporary, Open::Create)?;
        file.write_at(bytes, 0)?;
        file.sync_data()?;
        self.rename(&temporary, path)?;
        self.sync_dir(path.parent().unwrap_or(Path::new(".")))
    }
}

/// An open file.
#[expect(clippy::len_without_is_empty, reason = "a length in bytes that may fail, not a collection")]
pub trait File: Send + Sync + Debug {
    /// Reads at most `buffer.len()` bytes. Returns 0 at the end of the file.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Fills `buffer` from the page cache, without waiting for the disk. Returns false if it cannot.
    fn read_cached(&self, _buffer: &mut [u8], _offset: u64) -> bool {
        false
    }

    /// Writes all bytes. They are not durable before `sync_data`.
    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()>;

    /// Like `write_at`, for large files. The bytes go to the disk in pieces, because a sync that had to write all of
    /// them would hold up the log's commits. Any error for which [`is_full`] is false counts as a failed sync.
    fn write_bulk_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.write_at(bytes, offset)
    }

    /// Makes all written bytes durable. After an error, it is unknown which bytes are on disk: halt, and never try
    /// again. Therefore the error is never one for which [`is_full`] is true.
    fn sync_data(&self) -> io::Result<()>;

    /// Syncs the file and drops it from the page cache, so that reads return what is on disk. Call it before reading a
    /// file that an earlier process was writing: if a sync failed there, the cache still shows the lost bytes. The
    /// length may stay larger than on disk, until the end of the file is written again.
    fn sync_and_evict(&self) -> io::Result<()> {
        self.sync_data()
    }

    /// Returns the size in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Extends the file to `to` bytes by writing zeros in bulk, so that later writes only overwrite. Durable after
    /// `sync_data`.
    fn reserve_zeroed(&self, to: u64) -> io::Result<()>;

    /// Extends the file to `to` bytes that take space on the disk, if possible without writing them.
    fn allocate(&self, to: u64) -> io::Result<()> {
        self.reserve_zeroed(to)
    }

    /// Fills `buffer`, or fails with `UnexpectedEof`.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let mut done = 0;
        while done < buffer.len() {
            match self.read_at(&mut buffer[done..], offset + done as u64)? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                n => done += n,
            }
        }
        Ok(())
    }
}

/// A held file lock. Dropping it releases the lock.
pub trait Lock: Send + Sync + Debug {}
