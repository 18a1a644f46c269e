//! Executes statements that act on one host: on its power, its disk or its clock.

use std::path::PathBuf;

use meridian_types::{ClusterVersion, NodeId};

use crate::script::{Action, Span};
use crate::trouble::Trouble;
use crate::world::World;

/// Executes a statement on one host.
pub(super) fn strike(world: &mut World, action: &Action, host: &str) -> Result<(), String> {
    let node = || host[1..].parse().map(NodeId).map_err(|_| format!("{host} is no node"));
    let must_be_down = |world: &World| match world.is_down(host) {
        true => Ok(()),
        false => Err(format!("{host} runs: crash it first")),
    };
    let ahead = |span: &Span| i64::try_from(span.0.as_nanos()).unwrap_or(i64::MAX);
    match action {
        Action::CrashAfterFsync { .. } => world.crash_after_sync(host),
        Action::Crash { .. } => {
            world.crash(host);
            world.fall_back(host);
        }
        Action::Kill { .. } => world.kill(host),
        Action::Terminate { .. } => world.terminate(node()?),
        Action::Restart { .. } => world.restart(host),
        Action::Start { city, .. } => {
            world.stand(host, city.0);
            world.restart(host);
        }
        Action::Lose { .. } => world.crash(host),
        Action::Pause { .. } => world.hold(host),
        Action::Resume { .. } => world.release(host),
        Action::Move { city, .. } => world.stand(host, city.0),
        Action::FillDisk { .. } => world.strike(&Trouble::Full { node: node()?, bytes: 0 }),
        Action::FreeDisk { .. } => world.lift(&Trouble::Full { node: node()?, bytes: 0 }),
        Action::FailFsync { .. } => world.strike(&Trouble::FailSync { node: node()? }),
        Action::LendAddress { .. } => world.lend_address(node()?, true),
        Action::ReturnAddress { .. } => world.lend_address(node()?, false),
        Action::Lie { .. } => world.lie(host),
        Action::InstallNew { .. } => world.install(node()?, ClusterVersion::NEWEST),
        Action::InstallOld { .. } => world.install(node()?, world.releases.older()),
        Action::WipeDisk { .. } => {
            must_be_down(world)?;
            world.parts(host).wipe();
        }
        Action::DamageBlock { .. } => return damage_block(world, host),
        Action::DamageLog { .. } => {
            must_be_down(world)?;
            return damage_log(world, host);
        }
        Action::SlowDisk { by, .. } => world.parts(host).slow_disk(by.0.as_millis() as u64),
        Action::SlowLongReads { by, .. } => world.parts(host).slow_long_scans(by.0.as_millis() as u64),
        Action::SetClockAhead { by, .. } => world.parts(host).clock().set_offset_nanos(ahead(by)),
        Action::SetClockBehind { by, .. } => world.parts(host).clock().set_offset_nanos(-ahead(by)),
        Action::SetClockRight { .. } => world.parts(host).clock().set_offset_nanos(0),
        other => return Err(format!("{other} is nothing that is done to a process")),
    }
    Ok(())
}

/// Flips a bit in the middle of the largest block.
fn damage_block(world: &World, host: &str) -> Result<(), String> {
    let (path, bytes) = files(world, host, "block")
        .into_iter()
        .max_by_key(|(_, bytes)| *bytes)
        .ok_or_else(|| format!("{host} has no block: flush it first"))?;
    world.parts(host).disk().flip_bit(&path, bytes * 4).map_err(|error| error.to_string())
}

/// Flips a bit in the first half of the log. Commits that were written later say that this part was durable. The byte
/// is not zero, because the zeros between commits are never read.
fn damage_log(world: &World, host: &str) -> Result<(), String> {
    let disk = world.parts(host).disk();
    let used = files(world, host, "seg").into_iter().filter_map(|(path, bytes)| {
        let content = disk.mount().read(&path, bytes).ok()?;
        let used = content.iter().rposition(|byte| *byte != 0)?;
        let middle = content[..=used / 2].iter().rposition(|byte| *byte != 0)?;
        Some((path, used, middle as u64))
    });
    let (path, _, middle) = used.max_by_key(|(_, used, _)| *used).ok_or_else(|| format!("{host} has no log"))?;
    disk.flip_bit(&path, middle * 8).map_err(|error| error.to_string())
}

fn files(world: &World, host: &str, end: &str) -> Vec<(PathBuf, u64)> {
    let files = world.parts(host).disk().files();
    files.into_iter().filter(|(path, _)| path.extension().is_some_and(|e| e == end)).collect()
}
