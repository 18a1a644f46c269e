//! A simulated disk as one process sees it. All calls fail after the process has crashed.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::content::SECTOR;
use super::{Change, FILE_BYTES_MAX, Node, State, clean, fail, parent, stale_handle};
use crate::{Clock, Disk, File, FileStatus, Lock, Open, VolumeSpace};

/// Size that a disk without a capacity reports.
const UNLIMITED_BYTES: u64 = 1 << 40;

/// Handle of one process to its host's disk.
#[derive(Clone, Debug)]
pub(super) struct Mount {
    pub(super) state: Arc<Mutex<State>>,
    pub(super) life: u64,
}

impl Mount {
    fn lock(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.state.lock();
        if state.life == self.life { Ok(state) } else { Err(stale_handle()) }
    }
}

impl Disk for Mount {
    fn space(&self, _: &Path) -> io::Result<VolumeSpace> {
        let state = self.lock()?;
        let total_bytes = state.faults.capacity_bytes.unwrap_or(UNLIMITED_BYTES);
        Ok(VolumeSpace { free_bytes: total_bytes.saturating_sub(state.used_bytes()), total_bytes })
    }

    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        let path = clean(path);
        let mut state = self.lock()?;
        let node = if how == Open::Create { state.create(&path)? } else { Arc::clone(state.file(&path)?) };
        Ok(Box::new(Handle { mount: self.clone(), node, path, writable: how != Open::Read }))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (from, to) = (clean(from), clean(to));
        let mut state = self.lock()?;
        let node = Arc::clone(state.file(&from)?);
        state.directory(parent(&to))?;
        if state.dirs.contains(&to) {
            return Err(fail(io::ErrorKind::IsADirectory, &to, "is a directory"));
        }
        if from != to {
            state.change(Some(from), Some((to, node)));
        }
        Ok(())
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (from, to) = (clean(from), clean(to));
        let mut state = self.lock()?;
        let node = Arc::clone(state.file(&from)?);
        state.directory(parent(&to))?;
        if state.names.contains_key(&to) || state.dirs.contains(&to) {
            return Err(fail(io::ErrorKind::AlreadyExists, &to, "exists"));
        }
        state.change(None, Some((to, node)));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let path = clean(path);
        let mut state = self.lock()?;
        state.file(&path)?;
        state.change(Some(path), None);
        Ok(())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let dir = clean(dir);
        let state = self.lock()?;
        state.directory(&dir)?;
        // Paths sort by their components, so all paths below a directory follow it without a gap.
        let files = state.names.range(dir.clone()..).map(|(path, _)| path).take_while(|path| path.starts_with(&dir));
        let dirs = state.dirs.range(dir.clone()..).take_while(|path| path.starts_with(&dir));
        let inside = files.chain(dirs).filter(|path| path.parent() == Some(&dir)).filter_map(|path| path.file_name());
        let mut names: Vec<String> = inside.map(|name| name.to_string_lossy().into_owned()).collect();
        names.sort_unstable();
        Ok(names)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        let dir = clean(dir);
        let mut state = self.lock()?;
        if let Some(file) = dir.ancestors().find(|path| state.names.contains_key(*path)) {
            return Err(fail(io::ErrorKind::AlreadyExists, file, "is a file"));
        }
        state.dirs.extend(dir.ancestors().map(Path::to_owned));
        Ok(())
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        let dir = clean(dir);
        if !self.list(&dir)?.is_empty() {
            return Err(fail(io::ErrorKind::DirectoryNotEmpty, &dir, "is not empty"));
        }
        // Simulated directories change durably at once, so a crash must not bring back the files of this one.
        let state = &mut *self.lock()?;
        for change in state.take_pending(&dir) {
            change.apply(&mut state.durable);
        }
        state.dirs.remove(&dir);
        Ok(())
    }

    fn status(&self, path: &Path) -> io::Result<FileStatus> {
        let state = self.lock()?;
        let content = state.file(&clean(path))?.lock();
        Ok(FileStatus { bytes: content.len(), modified: content.modified })
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let dir = clean(dir);
        let state = &mut *self.lock()?;
        state.directory(&dir)?;
        if state.sync_dies() {
            return Err(stale_handle());
        }
        let concerned = state.take_pending(&dir);
        if state.sync_fails() {
            state.pending.extend(concerned.into_iter().map(|change| Change { doomed: true, ..change }));
            return Err(io::Error::from_raw_os_error(libc::EIO));
        }
        for change in concerned {
            change.apply(&mut state.durable);
        }
        state.syncs += 1;
        Ok(())
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>> {
        let path = clean(path);
        let mut state = self.lock()?;
        if !state.names.contains_key(&path) {
            state.create(&path)?;
        }
        if !state.locks.insert(path.clone()) {
            return Err(fail(io::ErrorKind::WouldBlock, &path, "is locked"));
        }
        Ok(Box::new(HeldLock { mount: self.clone(), path }))
    }
}

#[derive(Debug)]
struct HeldLock {
    mount: Mount,
    path: PathBuf,
}

impl Lock for HeldLock {}

impl Drop for HeldLock {
    fn drop(&mut self) {
        if let Ok(mut state) = self.mount.lock() {
            state.locks.remove(&self.path);
        }
    }
}

#[derive(Debug)]
struct Handle {
    mount: Mount,
    node: Node,
    path: PathBuf,
    writable: bool,
}

impl File for Handle {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let _alive = self.mount.lock()?;
        Ok(self.node.lock().read_at(buffer, offset))
    }

    fn read_cached(&self, buffer: &mut [u8], offset: u64) -> bool {
        self.read_exact_at(buffer, offset).is_ok()
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut state = self.mount.lock()?;
        if !self.writable {
            return Err(fail(io::ErrorKind::PermissionDenied, &self.path, "is open for reading only"));
        }
        let offset = if state.misdirects(&self.path) { offset + SECTOR } else { offset };
        let len = self.node.lock().len();
        let end = offset.saturating_add(bytes.len() as u64);
        let room = if end > len { state.room(len) } else { end };
        let fits = room.saturating_sub(offset).min(bytes.len() as u64) as usize;
        self.node.lock().write_at(bytes[..fits].to_vec(), offset);
        self.node.lock().modified = state.clock.wall();
        match fits == bytes.len() {
            true => Ok(()),
            false if end > FILE_BYTES_MAX => Err(fail(io::ErrorKind::FileTooLarge, &self.path, "is too large")),
            false => Err(fail(io::ErrorKind::StorageFull, &self.path, "the disk is full")),
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.mount.lock()?;
        if state.sync_dies() {
            return Err(stale_handle());
        }
        if state.sync_fails() {
            self.node.lock().fail_sync();
            return Err(io::Error::from_raw_os_error(libc::EIO));
        }
        self.node.lock().sync();
        state.syncs += 1;
        Ok(())
    }

    fn sync_and_evict(&self) -> io::Result<()> {
        self.sync_data()?;
        self.node.lock().evict();
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        let _alive = self.mount.lock()?;
        Ok(self.node.lock().len())
    }

    fn reserve_zeroed(&self, to: u64) -> io::Result<()> {
        if to > FILE_BYTES_MAX {
            return Err(fail(io::ErrorKind::FileTooLarge, &self.path, "is too large"));
        }
        let len = self.len()?;
        if to > len { self.write_at(&vec![0; (to - len) as usize], len) } else { Ok(()) }
    }
}
