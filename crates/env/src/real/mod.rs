//! The production implementation: the system's clocks, disk, sockets and threads, and sled.
//!
//! This module is thin on purpose. Simulations do not run it, so every decision that can be made in a higher layer is
//! made there.

mod audit;
mod capacity;
mod clock;
mod disk;
mod file_modes;
mod hangup;
mod kv_tree;
mod limits;
mod line_file;
mod memory;
mod names;
mod net;
mod priority;
mod process;
mod system;
mod text_file;
mod tls;
mod udp;
mod usage;
mod work;
mod workers;

use std::io;
use std::sync::Arc;

use rand::TryRng;

use crate::{AuditLog, BoundedDisk, Clock, Disk, Env, KvTrees, Rng, Secret, Tasks};

pub use audit::{audit_file, log_file};
pub use capacity::{available_cores, available_memory_bytes};
pub use file_modes::make_files_private_unless_shared;
pub use hangup::{ignore_hangup, is_in_foreground, reload_on_hangup, terminal_closed};
pub use limits::{abort, make_files_private, open_files_limit};
pub use line_file::append_lines;
pub use memory::use_small_pages;
pub use process::Process;
pub use text_file::{read_text, replace_text};
pub use tls::{CertificateAuthority, HttpsDialer, KeyedCertificate, TlsFiles, certificate_host, tls};
pub use udp::UdpReceiver;
pub use workers::{confine_as_worker, printing_workers, workers};

/// Most files that stay open for reading, however high the limit is. More would make no read faster.
const READ_FILES_MAX: u64 = 4_096;
/// File descriptors that incoming connections leave free for the log, for blocks that are being written, and for files
/// that are read.
const OWN_FILES: u64 = 512;

/// Makes the production environment of one process. Raises the process's limit on open files as far as possible. Starts
/// the threads of its [`crate::Work`]; they end when the last clone is dropped and their queues are empty. Fails if the
/// limit cannot be read or a thread cannot be started.
pub fn env() -> io::Result<Env> {
    env_with_threads(available_cores())
}

/// Like [`env()`], with pools for so many cores instead of the available ones.
pub fn env_with_threads(threads: usize) -> io::Result<Env> {
    let limit = limits::raise_open_files()?;
    let read_files = usize::try_from((limit / 8).min(READ_FILES_MAX)).map_err(io::Error::other)?;
    let connections = limit.saturating_sub(OWN_FILES).max(limit / 4);
    Ok(Env {
        clock: Arc::new(clock::SystemClock),
        disk: Arc::new(BoundedDisk::new(disk(), read_files)),
        net: Arc::new(net::TcpNet::new(connections)),
        rng: Rng::from_system(),
        tasks: Tasks::real(),
        work: Arc::new(work::ThreadPools::start(threads.max(1))?),
        sql_workers: None,
        import_workers: None,
        kv_trees: catalogues(),
        usage: usage::usage,
        resident_bytes: usage::resident_bytes,
        audit: AuditLog::new(clock(), Tasks::real(), Arc::new(audit::Stderr)),
        telemetry: Arc::default(),
        reload_requests: tokio::sync::watch::Sender::default(),
    })
}

/// Returns the name of this machine or container; empty if the system does not tell it.
pub fn host_name() -> String {
    let name = read_text("/proc/sys/kernel/hostname".as_ref()).ok().or_else(|| std::env::var("HOSTNAME").ok());
    name.unwrap_or_default().trim().to_owned()
}

/// Draws the secret of a new token from the operating system.
pub fn new_secret() -> io::Result<Secret> {
    let mut bits = [0; 32];
    rand::rngs::SysRng.try_fill_bytes(&mut bits).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(Secret::of_bits(bits))
}

/// Returns only the system's clocks. Logging needs them before everything else starts.
pub fn clock() -> Arc<dyn Clock> {
    Arc::new(clock::SystemClock)
}

/// Returns only the system's files, for tools and tests that need nothing else.
pub fn disk() -> Arc<dyn Disk> {
    Arc::new(disk::SystemDisk)
}

/// Returns only the key-value trees, for tools and tests that need nothing else. Each returned value tracks only the
/// trees that it has opened itself, so use one per process.
pub fn catalogues() -> Arc<dyn KvTrees> {
    Arc::new(kv_tree::SledTrees::default())
}
