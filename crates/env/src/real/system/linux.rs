//! Calls of Linux that make a server faster or safer.
#![expect(unsafe_code, reason = "the standard library has none of these calls")]
#![expect(clippy::disallowed_methods, reason = "the place that the bans name")]

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

/// The clock that goes on while the machine is suspended.
pub(crate) const BOOT_CLOCK: libc::clockid_t = libc::CLOCK_BOOTTIME;
/// True if `nice` changes only the calling thread.
pub(crate) const HAS_THREAD_PRIORITIES: bool = true;
/// True if `RLIMIT_DATA` counts only the memory that a process may write.
pub(crate) const HAS_DATA_LIMIT: bool = true;

/// Waits for the pages that are being written to the disk, and begins to write all other changed ones.
pub(crate) fn start_writeback(file: &File) -> io::Result<()> {
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE;
    // SAFETY: the descriptor is open, and the call touches no memory of this process.
    check(unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) })
}

/// Fills the buffer if all of its bytes are in the page cache. Returns true if so.
pub(crate) fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> bool {
    let Ok(offset) = libc::off_t::try_from(offset) else { return false };
    let part = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
    // SAFETY: the descriptor is open, and the call writes only to `buffer`, which is borrowed until it returns.
    let read = unsafe { libc::preadv2(file.as_raw_fd(), &raw const part, 1, offset, libc::RWF_NOWAIT) };
    usize::try_from(read) == Ok(buffer.len())
}

/// Drops the clean pages of a file from the page cache.
pub(crate) fn evict(file: &File) -> io::Result<()> {
    // SAFETY: the descriptor is open, and the call touches no memory of this process.
    match unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED) } {
        // Some sandboxes lack or forbid the call, and a node must start there, too.
        0 | libc::ENOSYS | libc::EPERM => Ok(()),
        code => Err(io::Error::from_raw_os_error(code)),
    }
}

/// Gives a file its blocks up to a length, without writing them.
pub(crate) fn allocate(file: &File, to: u64) -> io::Result<()> {
    // SAFETY: the descriptor is open, and the call touches no memory of this process.
    check(unsafe { libc::fallocate(file.as_raw_fd(), 0, 0, to.cast_signed()) })
}

/// Has the kernel send a signal to this process when the thread that started it ends. Safe between fork and exec.
pub(crate) fn signal_at_death_of_parent(signal: libc::c_int) -> io::Result<()> {
    // SAFETY: the call touches no memory.
    check(unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, signal) })
}

/// Keeps the memory of this process from a program that collects core dumps, which ignores `RLIMIT_CORE`.
pub(crate) fn forbid_dumps() {
    // SAFETY: the call touches no memory.
    unsafe { libc::prctl(libc::PR_SET_DUMPABLE, 0, 0, 0, 0) };
}

/// Turns off transparent huge pages. On a kernel without this setting, the call has no effect.
pub(crate) fn disable_huge_pages() {
    // SAFETY: the call reads no memory, and changes nothing but how later page faults are served.
    unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, 1, 0, 0, 0) };
}

/// Reads a file of `/proc` about a process, such as `self/status`.
pub(crate) fn read_proc(path: &str) -> Option<String> {
    std::fs::read_to_string(format!("/proc/{path}")).ok()
}

fn check(result: libc::c_int) -> io::Result<()> {
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
