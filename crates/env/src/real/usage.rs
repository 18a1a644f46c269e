//! Reads the resources that this process uses, as the kernel reports them.
#![expect(clippy::disallowed_methods, reason = "the place that the bans name")]

use std::time::Duration;

use super::limits::open_files_limit;
use super::system::read_proc;
use crate::Usage;

/// Clock ticks per second in `/proc/PID/stat`. The value is the same on all Linux architectures that we build for.
const TICKS: u64 = 100;

/// Returns the resources that this process uses now, or `None` if the kernel does not report them.
pub(super) fn usage() -> Option<Usage> {
    // Listing the directory opens it, so one descriptor is not counted.
    let open_files = std::fs::read_dir("/proc/self/fd").ok()?.count().saturating_sub(1) as u64;
    Some(Usage {
        cpu: cpu(&read_proc("self/stat")?)?,
        resident_bytes: resident_bytes().unwrap_or(0),
        open_files,
        open_files_max: open_files_limit().ok()?,
    })
}

pub(super) fn resident_bytes() -> Option<u64> {
    size_in(&read_proc("self/status")?, "VmRSS:")
}

/// Returns the bytes in a line such as `VmRSS:  12 kB`.
pub(super) fn size_in(text: &str, label: &str) -> Option<u64> {
    let kibibytes = text.lines().find_map(|line| line.strip_prefix(label)?.strip_suffix("kB"))?;
    kibibytes.trim().parse::<u64>().ok()?.checked_mul(1 << 10)
}

/// Returns the CPU time in a line of `/proc/PID/stat`: the sum of fields 14 and 15. The second field is a name in
/// brackets that may contain any character, so parsing starts after the last bracket.
fn cpu(stat: &str) -> Option<Duration> {
    let (_, rest) = stat.rsplit_once(')')?;
    let mut ticks = rest.split_whitespace().skip(11).map(str::parse::<u64>);
    Some(Duration::from_millis((ticks.next()?.ok()? + ticks.next()?.ok()?) * 1_000 / TICKS))
}

#[cfg(test)]
mod tests {
    #[test]
    fn processor_time_is_that_of_user_and_system() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194560 900 0 3 0 150 50 0 0 20 0 9 0 1234 99 88";
        assert_eq!(super::cpu(stat), Some(std::time::Duration::from_secs(2)));
        assert_eq!(super::cpu("7 (a"), None);
    }

    #[test]
    fn a_running_process_takes_something_of_everything() {
        let usage = super::usage().expect("Linux tells");
        assert!(usage.resident_bytes > 1 << 20, "{usage:?}");
        assert!((1..usage.open_files_max).contains(&usage.open_files), "{usage:?}");
    }
}
