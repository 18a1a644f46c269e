//! Plays every story in `scripts` to its end. Each story is something that operators fear.

use std::path::Path;
use std::process::Command;

use crate::{jobs, must_hold};

/// The stories that take longest.
const LONG: &[&str] = &[
    "chaos/scripts/a-city-is-lost.txt",
    "chaos/scripts/a-cluster-moves-house.txt",
    "chaos/scripts/a-database-stays-in-asia.txt",
    "chaos/scripts/a-far-region-is-lost.txt",
    "chaos/scripts/a-leader-dies-in-a-joint-membership.txt",
    "chaos/scripts/a-new-node-gets-its-share.txt",
    "chaos/scripts/a-node-stays-silent.txt",
    "chaos/scripts/a-node-that-is-needed.txt",
    "chaos/scripts/a-region-is-lost-during-a-move.txt",
    "chaos/scripts/all-old-nodes-leave.txt",
    "chaos/scripts/an-old-catalogue-forms-no-second-group.txt",
    "chaos/scripts/clock-behind.txt",
    "chaos/scripts/copies-follow-their-rules.txt",
    "chaos/scripts/deletes-on-full-disks.txt",
    "chaos/scripts/disk-full-on-a-minority.txt",
    "chaos/scripts/drained-for-a-repair.txt",
    "chaos/scripts/far-apart.txt",
    "chaos/scripts/leaders-come-home.txt",
    "chaos/scripts/one-machine-becomes-three.txt",
    "chaos/scripts/quiet-bridge.txt",
    "chaos/scripts/retention.txt",
    "chaos/scripts/two-of-three-cities.txt",
];

/// Uses the default log filter of `meridian node`.
#[test]
#[ignore = "long: .ci/full stories"]
fn a_node_that_is_away_costs_the_others_a_few_lines() {
    let story = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/away.txt");
    let mut command = Command::new(env!("CARGO_BIN_EXE_meridian-chaos"));
    command.args(["script", "--trace", "-", "--events", "info,openraft=off"]).arg(&story);
    let output = command.output().expect("the simulation starts");
    let lines = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let of_others = lines.lines().filter(|line| ["\"n1\"", "\"n2\""].iter().any(|name| line.contains(name)));
    let told: Vec<&str> =
        of_others.filter(|line| line.contains("meridian_") && !line.contains("meridian_chaos")).collect();
    assert!(told.iter().any(|line| line.contains("a node does not answer")), "{told:#?}");
    assert!(told.len() < 100, "{} lines, the last: {:#?}", told.len(), &told[told.len() - 20..]);
}

#[test]
fn short_stories_hold() {
    #[expect(clippy::disallowed_methods, reason = "the stories are files of the repository")]
    let entries = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("scripts")).expect("the stories");
    let files: Vec<_> =
        entries.map(|entry| format!("chaos/scripts/{}", entry.expect("an entry").file_name().display())).collect();
    let mut stories: Vec<_> =
        files.iter().map(String::as_str).filter(|file| file.ends_with(".txt") && !LONG.contains(file)).collect();
    stories.sort_unstable();
    assert!(stories.len() >= 20, "{stories:?}");
    play(&stories);
}

#[test]
#[ignore = "long: .ci/full stories"]
fn long_stories_hold() {
    play(LONG);
}

/// With their own seed, which is odd, these stories begin with the first release. Seed 2 gives the previous one, and
/// seed 4 gives 0.2.
#[test]
fn upgrades_from_later_releases_hold() {
    for seed in ["2", "4"] {
        play(&["--seed", seed, "chaos/scripts/upgrade.txt", "chaos/scripts/old-release-after-the-upgrade.txt"]);
    }
}

fn play(arguments: &[&str]) {
    must_hold(&[&["script", "--jobs", &jobs()], arguments].concat());
}
