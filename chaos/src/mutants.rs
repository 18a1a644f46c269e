//! Checks that the judge finds bugs: plants each known fault in the product, and runs seeds until one fails.
//! Few random seeds meet some of the faults, so these are planted in a story or run that brings them about.

use std::io;
use std::process::{Command, Output};

use meridian_types::Mutant;

use crate::{HARNESS, trace};

/// Runs seeds from 1 on with each of `mutants` planted, at most `seeds` of them. Returns the exit code.
pub(crate) fn run(mutants: &[Mutant], seeds: u64, seconds: u64) -> io::Result<u8> {
    let mut missed = 0;
    for mutant in mutants {
        match found(*mutant, seeds, seconds)? {
            Some((seed, how)) => trace::tell(&format!("{:20} found by seed {seed}: {how}", mutant.name())),
            None => {
                missed += 1;
                trace::tell(&format!("{:20} NOT FOUND by {seeds} seeds", mutant.name()));
            }
        }
    }
    trace::tell(&format!("{} of {} planted faults were found", mutants.len() - missed, mutants.len()));
    Ok(u8::from(missed > 0))
}

/// Returns the first seed that fails with the fault planted, and its message.
fn found(mutant: Mutant, seeds: u64, seconds: u64) -> io::Result<Option<(u64, String)>> {
    for seed in 1..=seeds {
        let output = once(seed, seconds, mutant, true)?;
        // A seed that also fails without the fault has found nothing.
        if output.status.success() || !once(seed, seconds, mutant, false)?.status.success() {
            continue;
        }
        let text = String::from_utf8_lossy(&output.stderr);
        // A panic of the product is a find, too.
        let line = text.lines().find(|line| line.starts_with("seed ") || line.contains("panicked"));
        // A story names its failed statement, and then the reason.
        let line = line.or_else(|| text.lines().nth(1));
        return Ok(Some((seed, line.unwrap_or("it ended without a word").to_owned())));
    }
    Ok(None)
}

/// Runs a seed once, in the search for `mutant`. Returns an error if the judge itself has failed.
fn once(seed: u64, seconds: u64, mutant: Mutant, is_planted: bool) -> io::Result<Output> {
    let mut command = Command::new(std::env::current_exe()?);
    match mutant {
        Mutant::ForgetTooEarly => command.args(story("a-full-node-leaves")),
        Mutant::StaleRead => command.args(story("old-leader-serves-stale-reads")),
        Mutant::StaleMap => command.args(story("followers-know-a-field-first")),
        Mutant::TrustCachedTags => command.args(story("another-router-adds-a-tag")),
        Mutant::RaiseTooEarly => command.args(story("upgrade")),
        Mutant::FormTwice => command.args(story("a-move-loses-its-leader")),
        Mutant::StartTheMovedAgain => command.args(story("a-moved-copy-wakes-up")),
        Mutant::ReuseNodeId => command.args(story("wiped-disk")),
        Mutant::CheckStreamOnce | Mutant::TrustWatch => command.arg("secured"),
        Mutant::SkipCutConfirmation | Mutant::ShortTail | Mutant::CatalogueFirst | Mutant::RestartLog => {
            command.arg("backup")
        }
        Mutant::ForgetWritten => command.arg("churn"),
        Mutant::PublishUnsealed | Mutant::RecordSealed => command.arg("resize"),
        Mutant::FreshOnReply | Mutant::CountReaderVote => command.arg("regions"),
        Mutant::PositionEarly | Mutant::SkipResend | Mutant::IgnoreLateRow => command.arg("changes"),
        Mutant::SkipDependentWindow | Mutant::SkipMissedRuns => command.arg("changes"),
        Mutant::UncoverThinned | Mutant::RestartAlerts | Mutant::IgnoreSenders => command.arg("metrics"),
        Mutant::MoveLateRows | Mutant::IgnoreOpenJob | Mutant::CommitVoidJob => command.arg("cold"),
        Mutant::MergeWithoutNewer | Mutant::ColdBeatsLocal => command.arg("cold"),
        Mutant::SweepByMajority | Mutant::SweepUnflushed | Mutant::SweepOrphansAtOnce => command.arg("cold"),
        Mutant::SweepPinned | Mutant::SweepOpenJob => command.arg("cold"),
        Mutant::PointWithoutCatalogue | Mutant::FollowPastResize | Mutant::PointDatedLate => command.arg("follow"),
        Mutant::UnfencedRename | Mutant::UnfencedDrop | Mutant::UndropWithoutFields => command.arg("names"),
        Mutant::SwapTwice => command.arg("names"),
        Mutant::IgnoreEras | Mutant::SkipWitnesses | Mutant::SkipAudit => command.arg("mistakes"),
        Mutant::HideMissingObjects | Mutant::OrderByClock | Mutant::IgnoreLostPoint => command.arg("mistakes"),
        _ => command.args(["run", "--seconds", &seconds.to_string()]),
    };
    command.args(["--seed", &seed.to_string()]);
    if is_planted {
        command.args(["--mutant", mutant.name()]);
    }
    let output = command.output()?;
    match output.status.code() {
        Some(code) if code == i32::from(HARNESS) => Err(io::Error::other(String::from_utf8_lossy(&output.stderr))),
        _ => Ok(output),
    }
}

/// Returns the arguments that play a story.
fn story(name: &str) -> [String; 2] {
    ["script".into(), format!("{}/scripts/{name}.txt", env!("CARGO_MANIFEST_DIR"))]
}

/// Reads a mutant's name.
pub(crate) fn named(name: &str) -> Result<Mutant, String> {
    let all = || Mutant::ALL.iter().map(|mutant| mutant.name()).collect::<Vec<_>>().join(", ");
    Mutant::named(name).ok_or_else(|| format!("there is no fault {name:?} to plant, only {}", all()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fault_has_a_name_of_its_own() {
        for mutant in Mutant::ALL {
            assert_eq!(named(mutant.name()), Ok(*mutant));
        }
        assert!(named("none").is_err());
    }
}
