//! CPU time, memory and traffic of processes and of the machine, from Linux's `/proc`.

use std::io;

/// Unit of `utime` and `stime`, on every architecture that Meridian builds for.
const TICKS_PER_SECOND: f64 = 100.0;
/// Page size of the kernels that Meridian is measured on.
const PAGE_BYTES: u64 = 4_096;

/// Reason why the usage of a process could not be read.
#[derive(Debug, thiserror::Error)]
#[error("what process {process} uses, in {path}: {why}")]
pub(crate) struct CpuError {
    process: String,
    path: String,
    why: io::Error,
}

/// Returns the CPU seconds that the process has used so far, with all threads, in user and kernel.
pub(crate) fn seconds_of(pid: u32) -> Result<f64, CpuError> {
    seconds(&pid.to_string())
}

/// Returns the CPU seconds of this process.
pub(crate) fn seconds_of_this() -> Result<f64, CpuError> {
    seconds("self")
}

/// CPU time of all cores of the machine, in ticks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MachineTime {
    all: u64,
    idle: u64,
    /// Time for which a core had work, but the hypervisor ran another machine.
    stolen: u64,
}

/// Shares of the machine's CPU time, from 0 to 1.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct MachineLoad {
    pub(crate) busy: f64,
    pub(crate) stolen: f64,
}

impl MachineTime {
    /// Returns the times since the machine was started.
    pub(crate) fn now() -> Result<Self, CpuError> {
        #[expect(clippy::disallowed_methods, reason = "files of /proc have no size, so Env's disk cannot read them")]
        let text = std::fs::read_to_string("/proc/stat");
        let malformed = || io::Error::new(io::ErrorKind::InvalidData, "no times of all cores in it");
        let time = text.and_then(|text| Self::parse(&text).ok_or_else(malformed));
        time.map_err(|why| CpuError { process: "any".into(), path: "/proc/stat".into(), why })
    }

    fn parse(stat: &str) -> Option<Self> {
        let words = stat.lines().next()?.strip_prefix("cpu ")?.split_ascii_whitespace();
        let ticks: Vec<u64> = words.map_while(|word| word.parse().ok()).collect();
        // The times of guests follow, and are counted in the first two already.
        let times @ [_, _, _, idle, waiting, _, _, stolen] = *ticks.first_chunk()?;
        Some(Self { all: times.iter().sum(), idle: idle + waiting, stolen })
    }

    /// Returns the load between two readings.
    pub(crate) fn since(self, before: Self) -> MachineLoad {
        let passed = |of: fn(Self) -> u64| of(self).saturating_sub(of(before)) as f64;
        let all = passed(|time| time.all).max(1.0);
        let busy = passed(|time| time.all - time.idle - time.stolen);
        MachineLoad { busy: busy / all, stolen: passed(|time| time.stolen) / all }
    }
}

/// One thread of a process.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Thread {
    pub(crate) number: u32,
    /// At most 15 bytes: Linux keeps no more.
    pub(crate) name: String,
    /// CPU seconds so far, in the program and in the kernel.
    pub(crate) user: f64,
    pub(crate) kernel: f64,
}

/// Returns the threads of a process. A thread that ends meanwhile is left out.
pub(crate) fn threads_of(pid: u32) -> Result<Vec<Thread>, CpuError> {
    let path = format!("/proc/{pid}/task");
    #[expect(clippy::disallowed_methods, reason = "directories of /proc are not Env's")]
    let listed = std::fs::read_dir(&path);
    let entries = listed.map_err(|why| CpuError { process: pid.to_string(), path, why })?;
    let read = |entry: std::fs::DirEntry| {
        let number = entry.file_name().to_str()?.parse().ok()?;
        #[expect(clippy::disallowed_methods, reason = "files of /proc have no size, so Env's disk cannot read them")]
        let stat = std::fs::read_to_string(entry.path().join("stat")).ok()?;
        thread(number, &stat)
    };
    Ok(entries.filter_map(Result::ok).filter_map(read).collect())
}

/// Returns the bytes of memory that the process holds.
pub(crate) fn resident_bytes_of(pid: u32) -> Result<u64, CpuError> {
    let path = format!("/proc/{pid}/statm");
    #[expect(clippy::disallowed_methods, reason = "files of /proc have no size, so Env's disk cannot read them")]
    let text = std::fs::read_to_string(&path);
    let malformed = || io::Error::new(io::ErrorKind::InvalidData, "no resident pages in it");
    let pages = text.and_then(|text| {
        text.split_ascii_whitespace().nth(1).and_then(|pages| pages.parse::<u64>().ok()).ok_or_else(malformed)
    });
    pages.map(|pages| pages * PAGE_BYTES).map_err(|why| CpuError { process: pid.to_string(), path, why })
}

/// Returns the most memory that the process has held at a time, since its start or since [`forget_peak_of`].
pub(crate) fn peak_bytes_of(pid: u32) -> Result<u64, CpuError> {
    let path = format!("/proc/{pid}/status");
    #[expect(clippy::disallowed_methods, reason = "files of /proc have no size, so Env's disk cannot read them")]
    let text = std::fs::read_to_string(&path);
    let malformed = || io::Error::new(io::ErrorKind::InvalidData, "no VmHWM in it");
    let kibibytes = text.and_then(|text| peak_kibibytes(&text).ok_or_else(malformed));
    kibibytes.map(|some| some * 1_024).map_err(|why| CpuError { process: pid.to_string(), path, why })
}

/// Returns the bytes that all processes have sent over loopback, with the headers of TCP and IP.
pub(crate) fn loopback_bytes() -> Result<u64, CpuError> {
    const PATH: &str = "/proc/net/dev";
    #[expect(clippy::disallowed_methods, reason = "files of /proc have no size, so Env's disk cannot read them")]
    let text = std::fs::read_to_string(PATH);
    let bytes = text.and_then(|text| {
        let counters = text.lines().find_map(|line| line.trim_start().strip_prefix("lo:"));
        let bytes = counters.and_then(|counters| counters.split_ascii_whitespace().next()?.parse().ok());
        bytes.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, "no bytes of loopback in it"))
    });
    bytes.map_err(|why| CpuError { process: "any".into(), path: PATH.into(), why })
}

/// Resets the peak to the memory that the process holds now.
pub(crate) fn forget_peak_of(pid: u32) -> Result<(), CpuError> {
    let path = format!("/proc/{pid}/clear_refs");
    #[expect(clippy::disallowed_methods, reason = "an order to the kernel, which Env's disk has no word for")]
    let done = std::fs::write(&path, "5");
    done.map_err(|why| CpuError { process: pid.to_string(), path, why })
}

/// True if the process has ended. Its CPU time can still be read until its exit status is collected.
pub(crate) fn has_ended(pid: u32) -> bool {
    #[expect(clippy::disallowed_methods, reason = "files of /proc have no size, so Env's disk cannot read them")]
    let text = std::fs::read_to_string(format!("/proc/{pid}/stat"));
    text.map_or(true, |text| text.rsplit_once(')').is_none_or(|(_, behind)| behind.trim_start().starts_with('Z')))
}

/// Reads the CPU time of the thread that created it. The kernel updates this time at its ticks, so only sums over many
/// readings are exact.
#[derive(Debug)]
pub(crate) struct ThreadTime(std::fs::File);

impl ThreadTime {
    /// Opens the counter of this thread.
    pub(crate) fn of_this() -> Result<Self, CpuError> {
        #[expect(clippy::disallowed_methods, reason = "files of /proc have no size, so Env's disk cannot read them")]
        let file = std::fs::File::open("/proc/thread-self/schedstat");
        file.map(Self).map_err(Self::error)
    }

    /// Returns the nanoseconds used so far.
    pub(crate) fn nanos(&self) -> Result<u64, CpuError> {
        let mut text = [0; 64];
        let read = std::os::unix::fs::FileExt::read_at(&self.0, &mut text, 0).map_err(Self::error)?;
        let first = text[..read].split(|byte| !byte.is_ascii_digit()).next().unwrap_or_default();
        let number = std::str::from_utf8(first).ok().and_then(|digits| digits.parse().ok());
        number.ok_or_else(|| Self::error(io::Error::new(io::ErrorKind::InvalidData, "no time in it")))
    }

    fn error(why: io::Error) -> CpuError {
        CpuError { process: "self".into(), path: "/proc/thread-self/schedstat".into(), why }
    }
}

fn peak_kibibytes(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
    line.trim().strip_suffix("kB")?.trim().parse().ok()
}

fn seconds(process: &str) -> Result<f64, CpuError> {
    let path = format!("/proc/{process}/stat");
    #[expect(clippy::disallowed_methods, reason = "files of /proc have no size, so Env's disk cannot read them")]
    let text = std::fs::read_to_string(&path);
    let malformed = || io::Error::new(io::ErrorKind::InvalidData, "no utime and stime in it");
    let ticks = text.and_then(|text| ticks(&text).ok_or_else(malformed));
    match ticks {
        Ok(ticks) => Ok(ticks as f64 / TICKS_PER_SECOND),
        Err(why) => Err(CpuError { process: process.to_owned(), path, why }),
    }
}

/// Returns `utime + stime`.
fn ticks(stat: &str) -> Option<u64> {
    let (_, [user, kernel]) = name_and_times(stat)?;
    user.checked_add(kernel)
}

/// Parses the `stat` of a thread.
fn thread(number: u32, stat: &str) -> Option<Thread> {
    let (name, ticks) = name_and_times(stat)?;
    let [user, kernel] = ticks.map(|ticks| ticks as f64 / TICKS_PER_SECOND);
    Some(Thread { number, name: name.to_owned(), user, kernel })
}

/// Returns the name of the program or thread, with `utime` and `stime`. The name is the second word of `stat`, stands
/// in brackets and may hold anything. The times are the 14th and the 15th word.
fn name_and_times(stat: &str) -> Option<(&str, [u64; 2])> {
    let (before, behind) = stat.rsplit_once(')')?;
    let (_, name) = before.split_once('(')?;
    let mut words = behind.split_ascii_whitespace().skip(11);
    Some((name, [words.next()?.parse().ok()?, words.next()?.parse().ok()?]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_may_hold_anything() {
        let stat = "7 (a) b) 1 2 (c) S 1 7 7 0 -1 4194560 9 8 7 6 120 34 5 6 20 0 4 0 100 1 2";
        assert_eq!(ticks(stat), Some(154));
        assert_eq!(ticks("7 (a) S 1 7 7 0 -1 4194560 9 8 7 6 120"), None);
        assert_eq!(ticks(""), None);
        let expected = Thread { number: 9, name: "a) b) 1 2 (c".into(), user: 1.2, kernel: 0.34 };
        assert_eq!(thread(9, stat), Some(expected));
    }

    #[test]
    fn stolen_time_is_neither_busy_nor_idle() {
        let before = MachineTime::parse("cpu  10 0 10 100 5 0 0 7 3 0\ncpu0 1 1 1 1 1 1 1 1 1 1\n").expect("valid");
        let after = MachineTime::parse("cpu  40 5 20 125 20 1 4 17 9 0\n").expect("valid");
        assert_eq!(after.since(before), MachineLoad { busy: 0.5, stolen: 0.1 });
        assert_eq!(before.since(before), MachineLoad { busy: 0.0, stolen: 0.0 });
        assert_eq!(MachineTime::parse("cpu  1 2 3 4\n"), None);
        assert!(MachineTime::now().expect("Linux").all > 0);
    }

    #[test]
    fn this_process_has_threads() {
        let threads = threads_of(std::process::id()).expect("Linux");
        assert!(threads.iter().any(|thread| thread.number == std::process::id()), "{threads:?}");
        assert!(threads_of(u32::MAX).is_err());
    }

    #[test]
    fn this_thread_has_a_time() {
        let time = ThreadTime::of_this().expect("Linux");
        assert!(time.nanos().expect("a number") <= time.nanos().expect("a number"));
    }

    #[test]
    fn a_peak_is_the_line_of_its_name() {
        assert_eq!(peak_kibibytes("VmPeak:\t   9 kB\nVmHWM:\t  123456 kB\nVmRSS:\t 7 kB\n"), Some(123_456));
        assert_eq!(peak_kibibytes("VmRSS:\t 7 kB\n"), None);
        assert!(peak_bytes_of(std::process::id()).is_ok_and(|bytes| bytes > 0));
        assert!(!has_ended(std::process::id()) && has_ended(u32::MAX));
    }

    #[test]
    fn this_process_has_a_time() {
        assert!(seconds_of_this().is_ok_and(|seconds| seconds >= 0.0));
        assert!(seconds_of(std::process::id()).is_ok());
        let error = seconds_of(u32::MAX).expect_err("there is no such process").to_string();
        assert!(error.starts_with("what process 4294967295 uses, in /proc/4294967295/stat: "), "{error}");
    }
}
