//! Runs this program again as a worker, and takes from such a process all that it does not need.
#![expect(unsafe_code, reason = "to set limits is a C function")]
#![expect(clippy::disallowed_methods, reason = "the place that the bans name")]

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;

use parking_lot::Mutex;

use super::system;
use super::usage::size_in;
use crate::{Class, Io, Worker, WorkerProcess, Workers};

/// This very program, even after an upgrade has replaced its file.
const OWN_PROGRAM: &str = "/proc/self/exe";

/// Returns the workers that this program becomes with one argument. They have no environment and no stderr.
pub fn workers(argument: &'static str) -> Arc<dyn Workers> {
    Arc::new(OwnProgram { argument, prints: false })
}

/// Like [`workers`], but the parent gets what they print.
pub fn printing_workers(argument: &'static str) -> Arc<dyn Workers> {
    Arc::new(OwnProgram { argument, prints: true })
}

/// Makes this process a worker: it can open no file and no socket, yields the processor, is the first to be killed for
/// lack of memory, and dies with its parent. Returns the connection to the parent.
pub fn confine_as_worker(data_bytes_max: u64) -> io::Result<UnixStream> {
    let connection = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    // Fails unless a parent has started this as a worker.
    connection.local_addr()?;
    // Some containers have no /proc, or do not allow this. The limit on data still holds there.
    drop(std::fs::write("/proc/self/oom_score_adj", "1000"));
    super::priority::set_for(Class::LongScan);
    system::signal_at_death_of_parent(libc::SIGKILL)?;
    let data_limit = system::HAS_DATA_LIMIT.then_some((libc::RLIMIT_DATA, data_bytes_max));
    for (resource, value) in data_limit.into_iter().chain([(libc::RLIMIT_CORE, 0), (libc::RLIMIT_NOFILE, 0)]) {
        let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
        // SAFETY: the call writes one value of the type that it is given.
        check(unsafe { libc::getrlimit(resource, &raw mut limit) })?;
        let limit = libc::rlimit { rlim_cur: value.min(limit.rlim_max), rlim_max: value.min(limit.rlim_max) };
        // SAFETY: the call reads one value of the type that it is given.
        check(unsafe { libc::setrlimit(resource, &raw const limit) })?;
    }
    Ok(connection)
}

fn check(result: libc::c_int) -> io::Result<()> {
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[derive(Debug)]
struct OwnProgram {
    argument: &'static str,
    prints: bool,
}

impl Workers for OwnProgram {
    fn start(&self) -> io::Result<Worker> {
        let (io, stdin) = socket_pair()?;
        let program = if Path::new(OWN_PROGRAM).exists() { OWN_PROGRAM.into() } else { std::env::current_exe()? };
        let mut command = Command::new(program);
        // In a group of its own, it finishes its query after ctrl-C.
        command.arg0("meridian").arg(self.argument).env_clear().current_dir("/").process_group(0).stdin(stdin);
        let printed = if self.prints {
            let ((output, stdout), (errors, stderr)) = (socket_pair()?, socket_pair()?);
            command.stdout(stdout).stderr(stderr);
            Some([output, errors])
        } else {
            command.stdout(Stdio::null()).stderr(Stdio::null());
            None
        };
        Ok(Worker { io, printed, process: Box::new(ChildWorker(Mutex::new(Some(command.spawn()?)))) })
    }
}

/// Returns the parent's end and the worker's.
fn socket_pair() -> io::Result<(Box<dyn Io>, OwnedFd)> {
    let (own, theirs) = UnixStream::pair()?;
    own.set_nonblocking(true)?;
    Ok((Box::new(tokio::net::UnixStream::from_std(own)?), theirs.into()))
}

/// `None` once it is dropped.
#[derive(Debug)]
struct ChildWorker(Mutex<Option<Child>>);

impl WorkerProcess for ChildWorker {
    fn is_alive(&self) -> bool {
        self.0.lock().as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    fn private_bytes(&self) -> Option<u64> {
        let id = self.0.lock().as_ref()?.id();
        let status = system::read_proc(&format!("{id}/status"))?;
        size_in(&status, "RssAnon:").or_else(|| size_in(&status, "VmRSS:"))
    }
}

impl Drop for ChildWorker {
    fn drop(&mut self) {
        let Some(mut child) = self.0.get_mut().take() else { return };
        // This fails only if it has ended already.
        drop(child.kill());
        // The kernel takes a while to free much memory, and the caller may be a thread that serves writes.
        drop(std::thread::Builder::new().name("meridian-reaper".into()).spawn(move || child.wait()));
    }
}
