//! The cores and the memory that this process may use: those of the machine, within the limits of its cgroups.
#![expect(clippy::disallowed_methods, reason = "the place that the bans name")]

use std::num::NonZero;
use std::path::Path;

use meridian_types::limits;

use super::limits::machine_memory_bytes;
use super::usage::size_in;

/// cgroup v1 shows "no limit" as a number near 2^63.
const UNLIMITED_BYTES: u64 = 1 << 62;

/// Returns the number of cores, within the CPU affinity and the CPU quota of this process.
pub fn available_cores() -> usize {
    std::thread::available_parallelism().map_or(1, NonZero::get).min(limits::THREADS_MAX)
}

/// Returns the machine's memory or the limit of a cgroup, whichever is less. `None` if the kernel reports neither.
pub fn available_memory_bytes() -> Option<u64> {
    memory_bytes(machine_memory_bytes(), |path| std::fs::read_to_string(path).ok())
}

fn memory_bytes(machine_bytes: Option<u64>, read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let mut sizes = Vec::from_iter(machine_bytes);
    // systemd's `ProcSubset=pid` hides this file. In a container of LXC, it alone has the container's limit.
    sizes.extend(read("/proc/meminfo".as_ref()).and_then(|text| size_in(&text, "MemTotal:")));
    for line in read("/proc/self/cgroup".as_ref()).unwrap_or_default().lines() {
        let Some((controllers, cgroup)) = line.split_once(":/") else { continue };
        let (mount, files) = match controllers {
            "0:" => ("/sys/fs/cgroup", &["memory.max", "memory.high"][..]),
            _ if controllers.contains("memory") => ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"][..]),
            _ => continue,
        };
        // The limits of all parents hold too. A container may have its own cgroup mounted as the root.
        for dir in Path::new(cgroup).ancestors().map(|dir| Path::new(mount).join(dir)) {
            sizes.extend(files.iter().filter_map(|file| read(&dir.join(file))?.trim().parse::<u64>().ok()));
        }
    }
    sizes.into_iter().min().filter(|&bytes| bytes < UNLIMITED_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_counts() {
        for (cgroups, file, limit, expected) in [
            ("0::/", "memory.max", "max\n", 8_192),
            ("0::/", "memory.max", "100\n", 100),
            ("0::/a.slice/b.service", "a.slice/memory.max", "200\n", 200),
            ("0::/a.slice/b.service", "a.slice/b.service/memory.high", "300\n", 300),
            ("0::/a.slice/b.service", "c.slice/memory.max", "300\n", 8_192),
            ("5:cpu:/\n4:memory:/docker/1f\n0::/", "memory/memory.limit_in_bytes", "400\n", 400),
            ("4:memory:/a", "memory/a/memory.limit_in_bytes", "9223372036854771712\n", 8_192),
        ] {
            let without_meminfo = |path: &Path| match path.to_str()? {
                "/proc/self/cgroup" => Some(cgroups.into()),
                path => (path.strip_prefix("/sys/fs/cgroup/")? == file).then(|| limit.into()),
            };
            let with_meminfo = |path: &Path| match path.to_str()? {
                "/proc/meminfo" => Some("MemTotal:       8 kB\nMemFree:       1 kB\n".into()),
                _ => without_meminfo(path),
            };
            assert_eq!(memory_bytes(Some(8_192), without_meminfo), Some(expected), "{cgroups} with {file}");
            assert_eq!(memory_bytes(Some(1 << 30), with_meminfo), Some(expected), "{cgroups} with {file}");
            assert_eq!(memory_bytes(None, without_meminfo), Some(expected).filter(|&bytes| bytes < 8_192));
        }
        assert_eq!(memory_bytes(None, |_| None), None);
    }

    #[test]
    fn the_kernel_reports_the_memory_without_proc() {
        let bytes = memory_bytes(machine_memory_bytes(), |_| None).expect("Linux tells");
        assert!((64 << 20..1 << 50).contains(&bytes), "{bytes}");
    }
}
