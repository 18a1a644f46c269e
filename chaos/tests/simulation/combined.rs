//! All features at once, under all faults.

use crate::{fresh_seeds, jobs, must_hold, must_repeat, sweep_length};

/// This seed is short, and has the cold tier, metrics and a follower.
#[test]
fn a_seed_holds_and_repeats() {
    must_repeat("combined", 880_118);
}

/// A poll waits at a leader that hands over to a node with a slow disk, and so applies the next write first.
/// Also, a replica is found damaged just as it moves away.
#[test]
fn a_feed_does_not_overtake_a_new_leader() {
    must_hold(&["combined", "--seed", "580954547210", "--plain"]);
}

/// All nodes lose power just as `backup follow` starts.
#[test]
#[ignore = "long: .ci/full seeds"]
fn a_follower_begins_as_soon_as_the_nodes_are_back() {
    must_hold(&["combined", "--seed", "881481"]);
}

/// The replica that a backup has pinned moves away, and then one of its objects is deleted.
#[test]
#[ignore = "long: .ci/full seeds"]
fn a_backup_begins_again_if_its_replica_no_longer_keeps_its_objects() {
    must_hold(&["combined", "--seed", "5000049"]);
}

/// The second router has not yet heard of the undo when it is asked.
#[test]
#[ignore = "long: .ci/full seeds"]
fn no_router_reads_the_replaced_database_after_an_undo() {
    must_hold(&["combined", "--seed", "5000199"]);
    must_hold(&["combined", "--seed", "5000760"]);
}

#[test]
#[ignore = "long: .ci/full seeds"]
fn fresh_seeds_hold_and_repeat() {
    (1..5).for_each(|seed| must_repeat("combined", seed));
    must_hold(&["combined", "--seeds", &fresh_seeds(sweep_length()), "--jobs", &jobs()]);
}
