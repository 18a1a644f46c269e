//! Sizes a process for its machine: the number of threads, and the budgets that follow from its memory.

use meridian_commands::terminal::output;
use meridian_env::real;
use meridian_node::StorageSettings;
use meridian_types::limits::THREADS_MAX;
use tokio::runtime::{Builder, Runtime};

use crate::serve::settings::{self, Setting, Shape};

/// Value of a setting that follows the machine.
pub(crate) const AUTO: &str = "auto";
/// Memory that is assumed where the system reports none.
const ASSUMED_MEMORY_BYTES: u64 = 4 << 30;
/// Smallest budget that is derived from the memory.
const BUDGET_BYTES_MIN: u64 = 1 << 20;

pub(crate) const THREADS: Setting = Setting {
    key: "threads",
    shape: Shape::One("N"),
    default: Some(AUTO),
    help: "Cores for which all thread pools are sized; auto is those of the machine or container",
};

/// Parses the setting `threads`.
pub(crate) fn threads(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(threads @ 1..=THREADS_MAX) => Ok(threads),
        _ if text == AUTO => Ok(real::available_cores()),
        _ => Err(format!("use a whole number from 1 to {THREADS_MAX}, or {AUTO} for the available cores")),
    }
}

/// Parses the setting `memory_limit_bytes`.
pub(crate) fn memory_limit(text: &str) -> Result<u64, String> {
    let available = real::available_memory_bytes();
    if text == AUTO && available.is_none() {
        // `meridian dev` parses its flags before it has a log.
        output::say(&format!(
            "warning: the system does not report its memory, so {} GiB are assumed: set memory_limit_bytes",
            ASSUMED_MEMORY_BYTES >> 30
        ));
    }
    bytes_or(text, available.unwrap_or(ASSUMED_MEMORY_BYTES))
}

/// Parses a size, or the word for the `automatic` one.
pub(crate) fn bytes_or(text: &str, automatic: u64) -> Result<u64, String> {
    if text == AUTO { Ok(automatic) } else { settings::bytes(text) }
}

/// Returns the defaults of a node with so much memory.
pub(crate) fn node_defaults(memory_limit_bytes: u64) -> StorageSettings {
    StorageSettings {
        memory_limit_bytes,
        memory_bytes: (memory_limit_bytes / 4).max(BUDGET_BYTES_MIN),
        scan_memory_bytes: (memory_limit_bytes / 16).max(BUDGET_BYTES_MIN),
        ..StorageSettings::default()
    }
}

/// Returns the defaults of a router with so much memory.
pub(crate) fn router_defaults(memory_limit_bytes: u64) -> meridian_router::Config {
    meridian_router::Config {
        memory_limit_bytes,
        query_memory_bytes: (memory_limit_bytes / 8).max(BUDGET_BYTES_MIN),
        ..meridian_router::Config::default()
    }
}

/// Makes the async runtime. It leaves one core to the pools: on two cores, two workers would mostly wake each other.
pub(crate) fn runtime(threads: usize) -> std::io::Result<Runtime> {
    let mut builder = Builder::new_multi_thread();
    if std::env::var_os("TOKIO_WORKER_THREADS").is_none() {
        builder.worker_threads(threads.max(2) - 1);
    }
    // Woken tasks then run in order, so shards that get entries together share their writes to sockets and the log.
    #[cfg(tokio_unstable)]
    builder.disable_lifo_slot();
    builder.enable_all().build()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn threads_are_a_number_within_bounds() {
        assert_eq!(["1", "1024", AUTO].map(threads), [Ok(1), Ok(1_024), Ok(real::available_cores())]);
        for bad in ["0", "1025", "-1", "1.5", "", "all", "99999999999999999999"] {
            assert!(threads(bad).expect_err(bad).contains("from 1 to 1024"));
        }
    }
}
