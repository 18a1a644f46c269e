//! `meridian import-worker`: the process in which a router imports an uploaded file. It is not a command for people.

use std::io;
use std::process::ExitCode;

use meridian_client::ImportJob;
use meridian_commands::failure::CliError;
use meridian_commands::import_uploaded;
use meridian_commands::terminal::output;
use meridian_env::real;
use meridian_types::limits::SQL_WORKER_BYTES_MAX;

use crate::serve::sizing;

/// The only argument of a worker.
pub(crate) const ARGUMENT: &str = "import-worker";
/// Stops an import that grows faster than its router looks. It counts the gigabyte that mimalloc reserves, too.
const DATA_BYTES_MAX: u64 = 3 * SQL_WORKER_BYTES_MAX as u64;

pub(crate) fn is_asked_for() -> bool {
    std::env::args_os().skip(1).eq([ARGUMENT])
}

/// Imports the one file that the router sends.
pub(crate) fn run() -> ExitCode {
    let outcome = import().unwrap_or_else(|error| {
        Err(CliError::usage(format!("only a router can start `meridian {ARGUMENT}`: {error}"), "use `meridian import`"))
    });
    let Err(error) = outcome else { return ExitCode::SUCCESS };
    output::say(&error.render());
    ExitCode::FAILURE
}

fn import() -> io::Result<Result<(), CliError>> {
    // Both need descriptors, which a confined process cannot get.
    let runtime = sizing::runtime(1)?;
    let env = runtime.block_on(async { real::env_with_threads(1) })?;
    let mut connection = real::confine_as_worker(DATA_BYTES_MAX)?;
    let job = ImportJob::read(&mut connection)?;
    connection.set_nonblocking(true)?;
    let outcome = runtime.block_on(async {
        Ok(import_uploaded(env, job, Box::new(tokio::net::UnixStream::from_std(connection)?)).await)
    });
    runtime.shutdown_background();
    outcome
}
