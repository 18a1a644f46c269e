//! `meridian sql-worker`: the process in which a router runs SQL. It is not a command for people.

use std::io;
use std::process::ExitCode;

use meridian_commands::terminal::output;
use meridian_env::real;
use meridian_types::limits::SQL_WORKER_BYTES_MAX;

/// The only argument of a worker.
pub(crate) const ARGUMENT: &str = "sql-worker";

/// Stops a statement that grows faster than its router looks. It counts the gigabyte that mimalloc reserves at the
/// start, beside which it puts very large blocks.
const DATA_BYTES_MAX: u64 = 3 * SQL_WORKER_BYTES_MAX as u64;
/// The usual stack of a main thread.
const STACK_BYTES: usize = 8 << 20;

pub(crate) fn is_asked_for() -> bool {
    std::env::args_os().skip(1).eq([ARGUMENT])
}

/// Serves the router until that closes the connection.
pub(crate) fn run() -> ExitCode {
    match real::confine_as_worker(DATA_BYTES_MAX).and_then(|connection| serve(Box::new(connection))) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            output::say(&format!("only a router can start `meridian {ARGUMENT}`: {error}"));
            ExitCode::FAILURE
        }
    }
}

/// Serves on a thread of its own. DataFusion asks for the bounds of the stack, and for the main thread the C library
/// reads them from a file, which a worker cannot open. Each recursive call would then map a new stack, which doubles
/// the time of a short query.
fn serve(connection: Box<dyn meridian_sql::Connection>) -> io::Result<()> {
    let thread = std::thread::Builder::new().name("sql".to_owned()).stack_size(STACK_BYTES);
    let serving = thread.spawn(|| meridian_sql::serve(connection))?;
    serving.join().unwrap_or_else(|_| Err(io::Error::other("it has hit a bug")))
}
