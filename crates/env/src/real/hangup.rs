//! SIGHUP, which log rotation, `systemctl reload` and a closed terminal send. By default it would end the process at
//! once.
#![expect(unsafe_code, reason = "to ignore a signal, and to ask about the terminal, are C functions")]

use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

use crate::{Class, Env, run};

/// A shell passes SIGHUP on to its jobs before it ends, and only then do these lose their terminal.
const SHELL_EXIT_MAX: Duration = Duration::from_secs(1);

/// Ignores SIGHUP until [`reload_on_hangup`] handles it. Programs that this process starts or becomes inherit that.
/// Returns true if it was ignored already, as under `nohup`.
pub fn ignore_hangup() -> bool {
    // SAFETY: the call touches no memory, and installs no handler.
    unsafe { libc::signal(libc::SIGHUP, libc::SIG_IGN) == libc::SIG_IGN }
}

/// True if stdin is the terminal of this process, and Ctrl-C there would reach it.
pub fn is_in_foreground() -> bool {
    // SAFETY: the call touches no memory.
    foreground_group() == Some(unsafe { libc::getpgrp() })
}

/// Resolves after a SIGHUP with which this process has lost the terminal on its stdin.
pub async fn terminal_closed(env: &Env) {
    let mut hangups = env.reload_requests.subscribe();
    while hangups.changed().await.is_ok() {
        if foreground_group().is_some() {
            env.clock.sleep(SHELL_EXIT_MAX).await;
        }
        if foreground_group().is_none() {
            return;
        }
    }
    std::future::pending().await
}

/// Returns `None` unless stdin is the terminal of this process.
fn foreground_group() -> Option<libc::pid_t> {
    // SAFETY: the call touches no memory.
    Some(unsafe { libc::tcgetpgrp(libc::STDIN_FILENO) }).filter(|group| *group >= 0)
}

/// Reopens the audit log of `env` and reloads all certificates at each SIGHUP. Must be called within a runtime.
pub fn reload_on_hangup(env: &Env) {
    let mut hangups = match signal(SignalKind::hangup()) {
        Ok(hangups) => hangups,
        Err(error) => return tracing::warn!(%error, "SIGHUP cannot be received, and is ignored"),
    };
    let Env { audit, work, reload_requests, .. } = env.clone();
    env.spawn(async move {
        while hangups.recv().await.is_some() {
            reload_requests.send_replace(());
            let audit = audit.clone();
            run(&*work, Class::Control, move || audit.reopen()).await;
            tracing::info!("SIGHUP: reopened the audit log, and reloading certificates");
        }
    });
}
