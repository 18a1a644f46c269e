//! A private temporary file that only grows. It has no name, so it goes with the process. Calls block.

use std::io;
use std::sync::Arc;

use meridian_env::{Env, File, Open, real};
use meridian_types::{Code, Failure};

use crate::failure::CliError;
use crate::terminal::input::FileRange;

/// A temporary file in `TMPDIR`.
pub(super) struct Spool {
    file: Arc<dyn File>,
    bytes: u64,
}

impl Spool {
    pub(super) fn create(env: &Env) -> Result<Self, CliError> {
        if let Some(file) = env.disk.scratch_file() {
            return Ok(Self { file: file.into(), bytes: 0 });
        }
        let path = std::env::temp_dir().join(format!("meridian-import-{:016x}", env.rng.u64()));
        real::replace_text(&path, "", 0o600).map_err(failed)?;
        let opened = env.disk.open(&path, Open::Write);
        Ok(Self { file: env.disk.remove(&path).and(opened).map_err(failed)?.into(), bytes: 0 })
    }

    /// Returns the number of bytes so far.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns all that was written from `start` on.
    pub(super) fn since(&self, start: u64) -> FileRange {
        FileRange::new(Arc::clone(&self.file), start..self.bytes)
    }

    pub(super) fn append(&mut self, bytes: &[u8]) -> Result<(), CliError> {
        io::Write::write_all(self, bytes).map_err(failed)
    }

    pub(super) fn read(&self, buffer: &mut [u8], offset: u64) -> Result<(), CliError> {
        self.file.read_exact_at(buffer, offset).map_err(failed)
    }
}

impl io::Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_at(bytes, self.bytes)?;
        self.bytes += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

pub(super) fn failed(error: io::Error) -> CliError {
    if error.kind() == io::ErrorKind::FileTooLarge {
        let help = "split the file, or run `meridian import` on a machine with room for it";
        return CliError::with_help(Failure::new(Code::OverLimit, error.to_string()), help);
    }
    let message = format!("cannot use a temporary file in {}: {error}", std::env::temp_dir().display());
    CliError::usage(message, "set TMPDIR to a folder with room for the unpacked input")
}
