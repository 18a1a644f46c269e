//! Stands in for `linux.rs`, which describes each function. No sync depends on any of them: on macOS, the standard
//! library syncs files and directories with `F_FULLFSYNC`, which also flushes the drive's cache.

use std::fs::File;
use std::io;

/// On macOS, this clock goes on while the machine sleeps.
pub(crate) const BOOT_CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC;
/// `nice` would lower the whole process.
pub(crate) const HAS_THREAD_PRIORITIES: bool = false;
/// macOS counts all address space, of which a process has far more than any useful limit.
pub(crate) const HAS_DATA_LIMIT: bool = false;

/// The next sync writes everything.
pub(crate) fn start_writeback(_: &File) -> io::Result<()> {
    Ok(())
}

/// The caller then reads on a thread that may wait.
pub(crate) fn read_cached(_: &File, _: &mut [u8], _: u64) -> bool {
    false
}

pub(crate) fn evict(_: &File) -> io::Result<()> {
    Ok(())
}

/// The caller then writes zeros.
pub(crate) fn allocate(_: &File, _: u64) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// A child outlives a parent that is killed. A worker still ends when it next uses its connection.
pub(crate) fn signal_at_death_of_parent(_: libc::c_int) -> io::Result<()> {
    Ok(())
}

pub(crate) fn forbid_dumps() {}

pub(crate) fn disable_huge_pages() {}

/// So the use of memory and of CPU time is unknown.
pub(crate) fn read_proc(_: &str) -> Option<String> {
    None
}
