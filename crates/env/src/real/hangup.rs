//! SIGHUP, which log rotation and `systemctl reload` send. By default it would end the process at once.
#![expect(unsafe_code, reason = "to ignore a signal is a C function")]

use tokio::signal::unix::{SignalKind, signal};

use crate::{Class, Env, run};

/// Ignores SIGHUP until [`reload_on_hangup`] handles it. Programs that this process starts or becomes inherit that.
pub fn ignore_hangup() {
    // SAFETY: the call touches no memory, and installs no handler.
    unsafe {
        libc::signal(libc::SIGHUP, libc::SIG_IGN);
    }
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
