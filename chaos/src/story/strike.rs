//! Executes statements that act on one host: on its power, its disk or its clock.

use std::path::PathBuf;

use meridian_types::ClusterVersion;

use crate::cluster::{HostFault, SimCluster};
use crate::script::{Action, Span};

/// Executes a statement on one host. `older` is the release before the newest.
pub(super) fn strike(
    machines: &mut SimCluster,
    action: &Action,
    host: &str,
    older: ClusterVersion,
) -> Result<(), String> {
    let ahead = |span: &Span| i64::try_from(span.0.as_nanos()).unwrap_or(i64::MAX);
    match action {
        Action::WipeDisk { .. } | Action::DamageLog { .. } if !machines.is_down(host) => {
            return Err(format!("{host} runs: crash it first"));
        }
        Action::CrashAfterFsync { .. } => machines.crash_after_sync(host),
        Action::Crash { .. } => {
            machines.crash(host);
            machines.roll_back(host);
        }
        Action::Kill { .. } => machines.kill(host),
        Action::Terminate { .. } => machines.terminate(host),
        Action::Restart { .. } => machines.restart(host),
        Action::Start { city, .. } => {
            machines.move_to(host, city.0);
            machines.restart(host);
        }
        Action::Lose { .. } => machines.crash(host),
        Action::Pause { .. } => machines.begin(&HostFault::Pause(host.into(), machines.servers())),
        Action::Resume { .. } => machines.end(&HostFault::Pause(host.into(), machines.servers())),
        Action::Move { city, .. } => machines.move_to(host, city.0),
        Action::FillDisk { .. } => machines.begin(&HostFault::FullDisk(host.into(), 0)),
        Action::FreeDisk { .. } => machines.end(&HostFault::FullDisk(host.into(), 0)),
        Action::FailFsync { .. } => machines.begin(&HostFault::FailingSync(host.into())),
        Action::LendAddress { .. } => machines.lend_address(host, true),
        Action::ReturnAddress { .. } => machines.lend_address(host, false),
        Action::Lie { .. } => machines.lie(host),
        Action::Exempt { .. } => machines.stop_observing(host),
        Action::InstallNew { .. } => machines.install(host, ClusterVersion::NEWEST),
        Action::InstallOld { .. } => machines.install(host, older),
        Action::WipeDisk { .. } => machines.parts(host).wipe(),
        Action::DamageBlock { .. } => return damage_block(machines, host),
        Action::DamageLog { .. } => return damage_log(machines, host),
        Action::SlowDisk { by, .. } => machines.begin(&HostFault::SlowDisk(host.into(), by.0)),
        Action::SlowLongReads { by, .. } => machines.parts(host).slow_long_scans(by.0.as_millis() as u64),
        Action::SetClockAhead { by, .. } => machines.set_clock(host, ahead(by)),
        Action::SetClockBehind { by, .. } => machines.set_clock(host, -ahead(by)),
        Action::SetClockRight { .. } => machines.set_clock(host, 0),
        other => return Err(format!("{other} is nothing that is done to a process")),
    }
    Ok(())
}

/// Flips a bit in the middle of the largest block.
fn damage_block(machines: &SimCluster, host: &str) -> Result<(), String> {
    let (path, bytes) = files(machines, host, "block")
        .into_iter()
        .max_by_key(|(_, bytes)| *bytes)
        .ok_or_else(|| format!("{host} has no block: flush it first"))?;
    machines.parts(host).disk().flip_bit(&path, bytes * 4).map_err(|error| error.to_string())
}

/// Flips a bit in the first half of the log. Commits that were written later say that this part was durable. The byte
/// is not zero, because the zeros between commits are never read.
fn damage_log(machines: &SimCluster, host: &str) -> Result<(), String> {
    let disk = machines.parts(host).disk();
    let used = files(machines, host, "seg").into_iter().filter_map(|(path, bytes)| {
        let content = disk.mount().read(&path, bytes).ok()?;
        let used = content.iter().rposition(|byte| *byte != 0)?;
        let middle = content[..=used / 2].iter().rposition(|byte| *byte != 0)?;
        Some((path, used, middle as u64))
    });
    let (path, _, middle) = used.max_by_key(|(_, used, _)| *used).ok_or_else(|| format!("{host} has no log"))?;
    disk.flip_bit(&path, middle * 8).map_err(|error| error.to_string())
}

fn files(machines: &SimCluster, host: &str, end: &str) -> Vec<(PathBuf, u64)> {
    let files = machines.parts(host).disk().files();
    files.into_iter().filter(|(path, _)| path.extension().is_some_and(|e| e == end)).collect()
}
