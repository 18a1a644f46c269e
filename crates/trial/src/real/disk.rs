//! A file system for one node: ext4 in a file, on a loop device. Its power can be cut, it can be full, and its syncs
//! can fail. Used only for the data of a trial, in a mount namespace of the trial's own.
//!
//! The file lies in a small file system in memory. When that is full, ext4 still accepts writes into its cache, and the
//! next sync fails. A disk without spare blocks behaves in the same way.
#![expect(unsafe_code, reason = "the request to shut down, and the one for space that writes nothing, are C functions")]

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use meridian_env::is_full;

use super::tool;

/// Size of the node's file system.
const BYTES: u64 = 512 << 20;
/// Size of the file system in memory. It is a little larger, because the ext4 file system has tables of its own.
const BACKING_BYTES: u64 = 640 << 20;

/// `EXT4_IOC_SHUTDOWN`, with the mode that writes nothing more, not even the journal.
const SHUTDOWN: libc::c_ulong = 0x8004_587d;
const WITHOUT_JOURNAL: u32 = 2;

#[derive(Debug)]
pub(super) struct Disk {
    /// Directory of the file system in memory.
    backing: PathBuf,
}

impl Disk {
    /// Makes a file system at `dir`, which must not exist yet.
    pub(super) fn make(dir: &Path) -> io::Result<Self> {
        let disk = Self { backing: dir.to_owned() };
        std::fs::create_dir(dir)?;
        tool::run(&format!("mount -t tmpfs -o size={BACKING_BYTES} tmpfs {}", dir.display()))?;
        std::fs::create_dir(disk.mounted())?;
        File::options().create_new(true).write(true).open(disk.image())?.set_len(BYTES)?;
        tool::run(&format!("mkfs.ext4 -q -F {}", disk.image().display()))?;
        disk.mount()?;
        Ok(disk)
    }

    /// Returns the directory in which the node's file system is mounted.
    pub(super) fn mounted(&self) -> PathBuf {
        self.backing.join("mounted")
    }

    pub(super) fn image(&self) -> PathBuf {
        self.backing.join("image")
    }

    /// Cuts the power: all unsynced data is lost, and nothing more is written.
    pub(super) fn cut(&self) -> io::Result<()> {
        let mounted = OpenOptions::new().read(true).open(self.mounted())?;
        let way = WITHOUT_JOURNAL;
        // SAFETY: the request reads one number, which lives until it returns.
        match unsafe { libc::ioctl(mounted.as_raw_fd(), SHUTDOWN, &raw const way) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// Switches the power on again. No process may have a file open.
    pub(super) fn mount_again(&self) -> io::Result<()> {
        tool::run(&format!("umount {}", self.mounted().display()))?;
        self.mount()
    }

    /// Fills the file system.
    pub(super) fn fill(&self) -> io::Result<()> {
        fill(&self.mounted())
    }

    /// Frees that space again.
    pub(super) fn free(&self) -> io::Result<()> {
        free(&self.mounted())
    }

    /// Frees the blocks of the image that hold only zeros, so that overwriting them needs space, too.
    pub(super) fn punch_holes(&self) -> io::Result<()> {
        // Frozen, because a write between the search for zeros and the hole would be lost.
        tool::run(&format!("fsfreeze --freeze {}", self.mounted().display()))?;
        let punched = tool::run(&format!("fallocate --dig-holes {}", self.image().display()));
        tool::run(&format!("fsfreeze --unfreeze {}", self.mounted().display())).and(punched)
    }

    /// Makes the sync of any new data fail from now on.
    pub(super) fn fail_syncs(&self) -> io::Result<()> {
        fill(&self.backing)
    }

    pub(super) fn mend_syncs(&self) -> io::Result<()> {
        free(&self.backing)
    }

    fn mount(&self) -> io::Result<()> {
        // With `discard`, deleted blocks are freed in the file system in memory, so new data needs space there.
        tool::run(&format!("mount -o loop,discard {} {}", self.image().display(), self.mounted().display()))
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Lazy, because files of a dead process are closed a little later. If it fails, the mount remains only in the
        // trial's own namespace.
        drop(tool::run(&format!("umount --lazy {}", self.mounted().display())));
        drop(tool::run(&format!("umount --lazy {}", self.backing.display())));
    }
}

fn filler(dir: &Path) -> PathBuf {
    dir.join("filler")
}

fn fill(dir: &Path) -> io::Result<()> {
    let file = File::options().create(true).append(true).open(filler(dir))?;
    // A request for more space than there is takes nothing, so the next one asks for half of it.
    let (mut at, mut step) = (file.metadata()?.len(), BACKING_BYTES);
    while step >= 1 << 12 {
        let number = |bytes: u64| libc::off_t::try_from(bytes).map_err(io::Error::other);
        // SAFETY: no memory is involved, and the descriptor is open.
        match unsafe { libc::fallocate(file.as_raw_fd(), 0, number(at)?, number(step)?) } {
            0 => at += step,
            _ => match io::Error::last_os_error() {
                full if is_full(&full) => step /= 2,
                // Any other error must be reported, or the fault would silently not happen.
                error => return Err(error),
            },
        }
    }
    Ok(())
}

fn free(dir: &Path) -> io::Result<()> {
    #[expect(clippy::disallowed_methods, reason = "a file of the trial's own, outside the world")]
    std::fs::remove_file(filler(dir))
}
