//! Imports a file that was uploaded to a router, in a worker process that has no disk and no network. Prints one JSON
//! object a line, whose only key says what it is: docs/reference/http.md lists them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args as _, FromArgMatches as _};
use meridian_client::{BearerToken, ImportJob};
use meridian_env::{Disk, Env, File, Identity, Instant, Io, Lock, MemoryFile, Open, SingleConnection};
use meridian_types::limits::REQUEST_DECODED_BYTES_MAX;
use parking_lot::RwLock;
use serde::Serialize;
use serde_json::json;

use super::ImportArgs;
use crate::failure::CliError;
use crate::server::Server;
use crate::terminal::input::Meter;
use crate::terminal::output;
use crate::write::{BatchOutcome, Ledger, WriteReporter};

/// Time between two reports of the progress.
const PROGRESS_EVERY: Duration = Duration::from_millis(200);

/// Runs the job with the router at the other end of `connection`.
pub async fn import_uploaded(env: Env, job: ImportJob, connection: Box<dyn Io>) -> Result<(), CliError> {
    let Err(error) = run(env, job, connection).await else { return print_event("done", &true) };
    let (code, help) = match &error {
        CliError::Failed { failure, help } => (Some(failure.code.to_string()), help.as_deref()),
        CliError::Usage { help, .. } => (None, Some(&**help)),
        _ => (None, None),
    };
    let (message, exit_code) = (error.to_string(), error.exit_code());
    print_event("error", &json!({"message": message, "help": help, "code": code, "exit_code": exit_code}))
}

async fn run(env: Env, job: ImportJob, connection: Box<dyn Io>) -> Result<(), CliError> {
    let command = ImportArgs::augment_args(clap::Command::new("import")).no_binary_name(true);
    let words = job.flags.iter().map(String::as_str).chain(["--json", "--", &job.name]);
    let args = command.try_get_matches_from(words).and_then(|matches| ImportArgs::from_arg_matches(&matches));
    let args = args.map_err(|error| {
        let text = error.to_string();
        let cause = text.split("\n\n").next().unwrap_or_default();
        CliError::usage(cause.trim_start_matches("error: "), "correct that option")
    })?;
    let token = if job.token.is_empty() { BearerToken::default() } else { BearerToken::new(&job.token)? };
    let disk = Arc::new(UploadDisk { name: job.name.into(), content: job.content });
    let net = Arc::new(SingleConnection::new(connection, Identity::plain("router")));
    super::run(ImportArgs { is_upload: true, ..args }, &Server::of_parent(Env { disk, net, ..env }, token)).await
}

/// Prints an object whose only key is `kind`.
pub(super) fn print_event(kind: &str, value: &impl Serialize) -> Result<(), CliError> {
    output::print(format!("{{\"{kind}\":{}}}\n", output::json_line(value).trim_end()))
}

/// Prints the progress as events.
pub(super) struct ProgressEvents {
    pub(super) meter: Meter,
    pub(super) next: Instant,
}

impl WriteReporter for ProgressEvents {
    fn settled(&mut self, _: &BatchOutcome) {}

    fn look(&mut self, now: Instant, ledger: &Ledger) -> Option<Instant> {
        if now >= self.next {
            self.next = now + PROGRESS_EVERY;
            let (read, total) = (self.meter.read(), self.meter.total());
            // If the router has stopped reading, it also ends this process.
            drop(print_event("progress", &json!({"read": read, "total": total, "points": ledger.points})));
        }
        Some(self.next)
    }

    fn stopping(&mut self, _: usize) {}
}

/// A read-only disk that has only the uploaded file.
#[derive(Debug)]
struct UploadDisk {
    name: PathBuf,
    content: Bytes,
}

impl Disk for UploadDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Box<dyn File>> {
        match how {
            Open::Read if path == self.name => Ok(Box::new(MemoryFile(self.content.clone()))),
            Open::Read => Err(io::ErrorKind::NotFound.into()),
            Open::Write | Open::Create => read_only(),
        }
    }

    fn scratch_file(&self) -> Option<Box<dyn File>> {
        Some(Box::new(ScratchFile::default()))
    }

    fn list(&self, _: &Path) -> io::Result<Vec<String>> {
        Err(io::ErrorKind::NotADirectory.into())
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn link(&self, _: &Path, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn remove(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn create_dir(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        read_only()
    }

    fn lock(&self, _: &Path) -> io::Result<Box<dyn Lock>> {
        read_only()
    }
}

fn read_only<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

/// A temporary file in memory, which is no larger than a decompressed request.
#[derive(Default, Debug)]
struct ScratchFile(RwLock<Vec<u8>>);

impl File for ScratchFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let content = self.0.read();
        io::Read::read(&mut content.get(offset as usize..).unwrap_or_default(), buffer)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.reserve_zeroed(offset + bytes.len() as u64)?;
        self.0.write()[offset as usize..][..bytes.len()].copy_from_slice(bytes);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.read().len() as u64)
    }

    fn reserve_zeroed(&self, to: u64) -> io::Result<()> {
        if to > REQUEST_DECODED_BYTES_MAX as u64 {
            let text = format!("the unpacked file is over the limit of {} MiB", REQUEST_DECODED_BYTES_MAX >> 20);
            return Err(io::Error::new(io::ErrorKind::FileTooLarge, text));
        }
        let mut content = self.0.write();
        let length = content.len().max(to as usize);
        content.resize(length, 0);
        Ok(())
    }
}
