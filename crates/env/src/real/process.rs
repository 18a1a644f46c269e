//! Child processes: terminated by their own pid, and never left running.
#![expect(unsafe_code, reason = "to signal, and to die with the parent, are C functions")]

use std::io;
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, ExitStatus};

/// A running child. Dropping it kills it.
#[derive(Debug)]
pub struct Process(Child);

impl Process {
    /// Starts `command` in a process group of its own, so that ctrl-C reaches the parent alone. On Linux, the child
    /// gets SIGTERM when the thread that started it ends for any reason, so call this from a thread that lives as long
    /// as the process.
    pub fn start(mut command: Command) -> io::Result<Self> {
        command.process_group(0);
        // SAFETY: the closure calls one function that is safe between fork and exec, and touches no memory of the
        // parent.
        unsafe {
            command.pre_exec(|| super::system::signal_at_death_of_parent(libc::SIGTERM));
        }
        command.spawn().map(Self)
    }

    /// Returns the child's pid.
    pub fn id(&self) -> u32 {
        self.0.id()
    }

    /// Sends SIGTERM, so that the child can shut down cleanly.
    pub fn terminate(&mut self) -> io::Result<()> {
        if self.ended()?.is_some() {
            return Ok(());
        }
        let pid = libc::pid_t::try_from(self.0.id()).map_err(io::Error::other)?;
        // SAFETY: no memory is involved. The child was not waited for yet, so the pid is still its own.
        match unsafe { libc::kill(pid, libc::SIGTERM) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// Returns the exit status if the child has ended. Never waits.
    pub fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        self.0.try_wait()
    }

    /// Sends SIGKILL, and waits until the child has ended.
    pub fn kill(&mut self) {
        // Both calls fail only if the child has ended already.
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}
