//! Bounds the number of file descriptors that readers hold. Any number of files may be open for reading: only the
//! recently read ones have a descriptor, and the others are reopened at their next read. So the limit on open files
//! does not limit the size of a database.
//!
//! Readers must never lose a file that is removed or replaced. Without an open descriptor, the operating system would
//! free it. So the file gets another name until its last reader is dropped. A crash may leave such a file behind; at
//! its next start, the owner of the directory removes all files that it does not know.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use crate::{Disk, File, FileStatus, Lock, Open, VolumeSpace};

/// A [`Disk`] with a bounded number of files open for reading. Files that are opened for writing pass through, and so
/// do whole files that are read at once.
#[derive(Debug)]
pub struct BoundedDisk {
    disk: Arc<dyn Disk>,
    readers: Mutex<Readers>,
    open: Arc<OpenFiles>,
    /// Number of files that were set aside so far. Makes their names unique.
    set_aside: AtomicU64,
    hidden: Arc<HiddenFiles>,
}

/// The files that are set aside. Listings leave them out, so that whoever empties a directory spares them.
#[derive(Debug)]
struct HiddenFiles {
    disk: Arc<dyn Disk>,
    paths: Mutex<BTreeSet<PathBuf>>,
}

/// Readers of each file, by its current path.
type Readers = BTreeMap<PathBuf, Vec<Weak<Reader>>>;

impl BoundedDisk {
    /// Wraps `disk`. At most `max` files stay open for reading, not counting those that are being read.
    pub fn new(disk: Arc<dyn Disk>, max: usize) -> Self {
        let open = OpenFiles { max: max.max(1), queue: Mutex::default() };
        let hidden = Arc::new(HiddenFiles { disk: Arc::clone(&disk), paths: Mutex::default() });
        Self { disk, hidden, readers: Mutex::default(), open: Arc::new(open), set_aside: AtomicU64::new(0) }
    }

    /// Gives the removed or replaced file at `path` a name of its own. The `readers` find it there until the last of
    /// them is dropped.
    fn set_aside(
        &self,
        path: &Path,
        readers: &[Arc<Reader>],
        name: impl FnOnce(&dyn Disk, &Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let number = self.set_aside.fetch_add(1, Ordering::Relaxed);
        let mut aside = path.as_os_str().to_owned();
        aside.push(format!(".removed-{number}"));
        let aside = PathBuf::from(aside);
        self.hidden.paths.lock().insert(aside.clone());
        let location = Arc::new(FileLocation { path: aside, removed_from: Some(Arc::clone(&self.hidden)) });
        name(&*self.disk, &location.path)?;
        readers.iter().for_each(|reader| reader.state.lock().location = Arc::clone(&location));
        Ok(())
    }
}

/// Returns the readers that are still in use.
fn alive(readers: Option<Vec<Weak<Reader>>>) -> Vec<Arc<Reader>> {
    readers.into_iter().flatten().filter_map(|reader| reader.upgrade()).collect()
}

impl Disk for BoundedDisk {
    fn space(&self, path: &Path) -> io::Result<VolumeSpace> {
        self.disk.space(path)
    }

    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        if how != Open::Read {
            return self.disk.open(path, how);
        }
        let mut all = self.readers.lock();
        let file = Arc::from(self.disk.open(path, how)?);
        let location = Arc::new(FileLocation { path: path.to_owned(), removed_from: None });
        let state = Mutex::new(State { file: Some(file), location, is_kept: false });
        let reader = Arc::new(Reader { disk: Arc::clone(&self.disk), state, was_read: AtomicBool::new(false) });
        let readers = all.entry(path.to_owned()).or_default();
        readers.retain(|reader| reader.strong_count() > 0);
        readers.push(Arc::downgrade(&reader));
        drop(all);
        self.open.add(&reader);
        Ok(Box::new(Handle { reader, open: Arc::clone(&self.open) }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut all = self.readers.lock();
        let replaced = alive(all.remove(to));
        if !replaced.is_empty() && self.set_aside(to, &replaced, |disk, aside| disk.link(to, aside)).is_err() {
            // This file system has no hard links, so only an open descriptor keeps the file.
            replaced.iter().try_for_each(|reader| reader.keep_open())?;
        }
        self.disk.rename(from, to)?;
        let moved = alive(all.remove(from));
        if !moved.is_empty() {
            let location = Arc::new(FileLocation { path: to.to_owned(), removed_from: None });
            moved.iter().for_each(|reader| reader.state.lock().location = Arc::clone(&location));
            all.insert(to.to_owned(), moved.iter().map(Arc::downgrade).collect());
        }
        Ok(())
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.link(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut all = self.readers.lock();
        let readers = alive(all.remove(path));
        if readers.is_empty() {
            return self.disk.remove(path);
        }
        let removed = self.set_aside(path, &readers, |disk, aside| disk.rename(path, aside));
        if removed.is_err() {
            all.insert(path.to_owned(), readers.iter().map(Arc::downgrade).collect());
        }
        removed
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = self.disk.list(dir)?;
        let hidden = self.hidden.paths.lock();
        names.retain(|name| !hidden.contains(&dir.join(name)));
        Ok(names)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir(dir)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.remove_dir(dir)
    }

    fn status(&self, path: &Path) -> io::Result<FileStatus> {
        self.disk.status(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        self.disk.lock(path)
    }

    fn read(&self, path: &Path, max: u64) -> io::Result<Vec<u8>> {
        self.disk.read(path, max)
    }
}

/// Path of a file. If the file was removed, dropping the last reference removes it from the disk.
#[derive(Debug)]
struct FileLocation {
    path: PathBuf,
    removed_from: Option<Arc<HiddenFiles>>,
}

impl Drop for FileLocation {
    fn drop(&mut self) {
        if let Some(hidden) = &self.removed_from {
            // If this fails, the file is left behind, as after a crash.
            drop(hidden.disk.remove(&self.path));
            hidden.paths.lock().remove(&self.path);
        }
    }
}

/// A file that is open for reading, with or without a descriptor.
#[derive(Debug)]
struct Reader {
    disk: Arc<dyn Disk>,
    state: Mutex<State>,
    /// True if the file was read since it was last considered for closing.
    was_read: AtomicBool,
}

#[derive(Debug)]
struct State {
    /// The descriptor; `None` while it is closed.
    file: Option<Arc<dyn File>>,
    location: Arc<FileLocation>,
    /// True if the descriptor must stay open, because nothing else keeps the file.
    is_kept: bool,
}

impl Reader {
    fn close(&self) {
        let mut state = self.state.lock();
        if !state.is_kept {
            state.file = None;
        }
    }

    /// Opens the descriptor and keeps it until the reader is dropped.
    fn keep_open(&self) -> io::Result<()> {
        let mut state = self.state.lock();
        if state.file.is_none() {
            state.file = Some(Arc::from(self.disk.open(&state.location.path, Open::Read)?));
        }
        state.is_kept = true;
        Ok(())
    }
}

/// Readers with an open descriptor, in the order in which they are considered for closing (the clock algorithm).
#[derive(Debug)]
struct OpenFiles {
    max: usize,
    queue: Mutex<VecDeque<Weak<Reader>>>,
}

impl OpenFiles {
    /// Adds a reader whose descriptor was just opened. Beyond the limit, closes the descriptors that were not read
    /// since they were last considered.
    fn add(&self, reader: &Arc<Reader>) {
        let mut queue = self.queue.lock();
        queue.push_back(Arc::downgrade(reader));
        let mut to_close = Vec::new();
        while queue.len() > self.max {
            let Some(next) = queue.pop_front().and_then(|reader| reader.upgrade()) else { continue };
            if next.was_read.swap(false, Ordering::Relaxed) {
                queue.push_back(Arc::downgrade(&next));
            } else {
                to_close.push(next);
            }
        }
        drop(queue);
        to_close.iter().for_each(|reader| reader.close());
    }
}

#[derive(Debug)]
struct Handle {
    reader: Arc<Reader>,
    open: Arc<OpenFiles>,
}

impl Handle {
    /// Returns the open file. Reopens it if its descriptor was closed.
    fn file(&self) -> io::Result<Arc<dyn File>> {
        let mut state = self.reader.state.lock();
        self.reader.was_read.store(true, Ordering::Relaxed);
        if let Some(file) = &state.file {
            return Ok(Arc::clone(file));
        }
        let file: Arc<dyn File> = Arc::from(self.reader.disk.open(&state.location.path, Open::Read)?);
        state.file = Some(Arc::clone(&file));
        drop(state);
        self.open.add(&self.reader);
        Ok(file)
    }
}

impl File for Handle {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file()?.read_at(buffer, offset)
    }

    fn read_cached(&self, buffer: &mut [u8], offset: u64) -> bool {
        // The lock is held while a file is reopened.
        let file = self.reader.state.try_lock().and_then(|state| state.file.clone());
        self.reader.was_read.store(true, Ordering::Relaxed);
        file.is_some_and(|file| file.read_cached(buffer, offset))
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.file()?.write_at(bytes, offset)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file()?.sync_data()
    }

    fn sync_and_evict(&self) -> io::Result<()> {
        self.file()?.sync_and_evict()
    }

    fn len(&self) -> io::Result<u64> {
        self.file()?.len()
    }

    fn reserve_zeroed(&self, to: u64) -> io::Result<()> {
        self.file()?.reserve_zeroed(to)
    }
}

#[cfg(test)]
mod tests;
