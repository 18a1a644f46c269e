//! Destinations of the audit log and the query log: stderr, or a file.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::{AuditLog, AuditSink, Env};

/// Returns an audit log that is appended to a file. Fails if that cannot be opened now.
pub fn audit_file(env: &Env, path: &Path) -> io::Result<AuditLog> {
    Ok(AuditLog::new(Arc::clone(&env.clock), env.tasks.clone(), log_file(path, "audit log")?))
}

/// Returns a file to which the log of this name is appended. Fails if it cannot be opened now.
pub fn log_file(path: &Path, name: &'static str) -> io::Result<Arc<dyn AuditSink>> {
    open(path)?;
    Ok(Arc::new(AuditFile(path.to_owned(), name)))
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).append(true).mode(0o640).open(path)
}

#[derive(Debug)]
pub(super) struct Stderr;

impl AuditSink for Stderr {
    fn write(&self, line: &str) {
        // There is no other place to report a failure.
        drop(io::stderr().write_all(format!("{line}\n").as_bytes()));
    }
}

/// A file that is opened for each line, so that it can be rotated without a signal.
#[derive(Debug)]
struct AuditFile(PathBuf, &'static str);

impl AuditSink for AuditFile {
    fn write(&self, line: &str) {
        // One write, so that processes can share the file.
        if let Err(error) = open(&self.0).and_then(|mut file| file.write_all(format!("{line}\n").as_bytes())) {
            tracing::error!(file = %self.0.display(), %error, "the {} cannot be written: it goes to stderr", self.1);
            Stderr.write(line);
        }
    }

    fn reopen(&self) {
        if let Err(error) = open(&self.0) {
            tracing::error!(file = %self.0.display(), %error, "the {} cannot be opened: it goes to stderr", self.1);
        }
    }
}
