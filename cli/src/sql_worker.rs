//! `meridian sql-worker`: the process in which a router runs SQL. It is not a command for people.

use std::process::ExitCode;

use meridian_commands::terminal::output;
use meridian_env::real;
use meridian_types::limits::SQL_WORKER_BYTES_MAX;

/// The only argument of a worker.
pub(crate) const ARGUMENT: &str = "sql-worker";

/// Stops a statement that grows faster than its router looks. It counts memory that is reserved and not yet used.
const DATA_BYTES_MAX: u64 = 2 * SQL_WORKER_BYTES_MAX as u64;

pub(crate) fn is_asked_for() -> bool {
    std::env::args_os().skip(1).eq([ARGUMENT])
}

/// Serves the router until that closes the connection.
pub(crate) fn run() -> ExitCode {
    match real::confine_as_worker(DATA_BYTES_MAX).and_then(|connection| meridian_sql::serve(Box::new(connection))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            output::say(&format!("only a router can start `meridian {ARGUMENT}`: {error}"));
            ExitCode::FAILURE
        }
    }
}
