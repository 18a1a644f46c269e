//! The invariant of changes of members: any majority of a committed membership meets any majority of the next one.
//! Otherwise two leaders could be elected. A replica asserts it for every change that it applies.

use std::collections::BTreeSet;

/// True if any majorities of two memberships share a voter. A joint membership has two sets of voters, and needs a
/// majority of each.
pub(crate) fn majorities_meet(before: &[BTreeSet<u64>], after: &[BTreeSet<u64>]) -> bool {
    let majority = |voters: &BTreeSet<u64>| voters.len() / 2 + 1;
    let meet = |old: &BTreeSet<u64>| after.iter().any(|new| majority(old) + majority(new) > old.union(new).count());
    before.iter().all(BTreeSet::is_empty) || before.iter().any(meet)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voters_are_exchanged_through_a_joint_membership() {
        let (old, new) = (|| BTreeSet::from([1, 2, 3]), || BTreeSet::from([2, 3, 4]));
        assert!(majorities_meet(&[], &[old()]), "the group is formed");
        assert!(majorities_meet(&[old()], &[old(), new()]) && majorities_meet(&[old(), new()], &[new()]));
        assert!(majorities_meet(&[old()], &[[1, 2, 3, 4].into()]));
        assert!(!majorities_meet(&[old()], &[new()]), "1 and 2 could elect one leader, 3 and 4 another");
    }
}
