//! Limits that the kernel sets for this process: open files, memory, disk space, and the core file.
#![expect(unsafe_code, reason = "to read and to change the limits are C functions")]

use std::ffi::CString;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use crate::VolumeSpace;

const NOTHING: libc::rlimit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
/// The limit on open files that macOS always grants. It reports no hard limit, and may refuse more than this.
const MACOS_FILES_MAX: u64 = 10_240;

fn open_files() -> io::Result<libc::rlimit> {
    let mut limit = NOTHING;
    // SAFETY: the call writes one value of the type that it is given.
    match unsafe { libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) } {
        0 => Ok(limit),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Returns the limit on open file descriptors, sockets included.
pub fn open_files_limit() -> io::Result<u64> {
    open_files().map(|limit| limit.rlim_cur)
}

/// Raises the limit on open files as far as this process may. Returns the limit that holds from then on.
pub(super) fn raise_open_files() -> io::Result<u64> {
    let limit = open_files()?;
    for wanted in [limit.rlim_max, MACOS_FILES_MAX.min(limit.rlim_max)] {
        let raised = libc::rlimit { rlim_cur: wanted, ..limit };
        // SAFETY: the call reads one value of the type that it is given.
        if wanted > limit.rlim_cur && unsafe { libc::setrlimit(libc::RLIMIT_NOFILE, &raw const raised) } == 0 {
            tracing::info!(from = limit.rlim_cur, to = wanted, "raised the limit on open files");
            return Ok(wanted);
        }
    }
    Ok(limit.rlim_cur)
}

/// Returns the memory of the machine. Needs no file of `/proc`.
pub(super) fn machine_memory_bytes() -> Option<u64> {
    // SAFETY: the call touches no memory.
    let setting = |name| u64::try_from(unsafe { libc::sysconf(name) }).ok();
    Some(setting(libc::_SC_PHYS_PAGES)?.saturating_mul(setting(libc::_SC_PAGESIZE)?))
}

/// Returns the space of the file system of `path`.
pub(super) fn space(path: &Path) -> io::Result<VolumeSpace> {
    let path = CString::new(path.as_os_str().as_bytes())?;
    // SAFETY: zeros are a valid value of this type, the path ends with a zero, and the call writes one value of the
    // type.
    let (done, found) = unsafe {
        let mut found: libc::statvfs = std::mem::zeroed();
        (libc::statvfs(path.as_ptr(), &raw mut found), found)
    };
    if done != 0 {
        return Err(io::Error::last_os_error());
    }
    if found.f_blocks == 0 {
        return Err(io::Error::new(io::ErrorKind::Unsupported, "the file system does not report its size"));
    }
    Ok(VolumeSpace {
        free_bytes: bytes_of(found.f_bavail, found.f_frsize),
        total_bytes: bytes_of(found.f_blocks, found.f_frsize),
    })
}

/// macOS counts blocks in 32 bits.
fn bytes_of(blocks: impl Into<u64>, block_bytes: u64) -> u64 {
    blocks.into().saturating_mul(block_bytes)
}

/// Ends the process at once, without a core file. The memory may be many gigabytes, and the reason for the abort may be
/// that very disk.
pub fn abort() -> ! {
    let none = NOTHING;
    // SAFETY: the call reads one value of the type that it is given.
    unsafe { libc::setrlimit(libc::RLIMIT_CORE, &raw const none) };
    super::system::forbid_dumps();
    std::process::abort()
}

/// Keeps other users from all files and folders that this process makes from now on.
pub fn make_files_private() {
    // SAFETY: the call touches no memory.
    unsafe {
        libc::umask(0o077);
    }
}
