//! Combines the results of all shards into the result of a write. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use meridian_types::{Code, Failure, Kind, SeriesNumber, ShardId, Witness};

use super::series_limit::RefusedSeries;

/// Result of a write in one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ShardOutcome {
    pub(super) shard: ShardId,
    /// Witness of the last acknowledged frame.
    pub(super) witness: Option<Witness>,
    /// Number of acknowledged field values.
    pub(super) points: u64,
    /// Numbers of the series that the last frame names by key.
    pub(super) series: Vec<SeriesNumber>,
    /// Failure of the first frame that is not stored. Later frames were not sent.
    pub(super) failure: Option<Failure>,
    /// Set if the rows can be sent again without these series.
    pub(super) refused_series: Option<Arc<RefusedSeries>>,
}

impl ShardOutcome {
    /// Makes the outcome of a shard that has got nothing yet.
    pub(super) fn new(shard: ShardId) -> Self {
        Self { shard, witness: None, points: 0, series: Vec::new(), failure: None, refused_series: None }
    }
}

/// Result of a write of which every shard has stored its part.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(super) struct AllStored {
    /// Number of field values.
    pub(super) points: u64,
    pub(super) witnesses: Vec<Witness>,
    /// Numbers of the series that the last frame of each shard names by key.
    pub(super) series: BTreeMap<ShardId, Vec<SeriesNumber>>,
}

/// Returns the sum of all shards if each has stored its part, and otherwise one failure for the whole request.
///
/// If a part of the request is stored, the failure must not be of a kind that means "certainly not applied". If all
/// other shards have refused their parts for good, it says that a part was refused. Otherwise it says that the outcome
/// is unknown.
pub(super) fn verdict(outcomes: Vec<ShardOutcome>) -> Result<AllStored, Failure> {
    let failures = outcomes.iter().filter_map(|o| Some((o.shard, o.failure.as_ref()?)));
    let Some((shard, worst)) = failures.max_by_key(|(_, failure)| badness(failure.kind())) else {
        return Ok(AllStored {
            points: outcomes.iter().map(|o| o.points).sum(),
            witnesses: outcomes.iter().filter_map(|o| o.witness).collect(),
            series: outcomes.into_iter().map(|o| (o.shard, o.series)).collect(),
        });
    };
    if outcomes.iter().all(|o| o.witness.is_none()) || matches!(worst.kind(), Kind::Broken | Kind::Unknown) {
        return Err(of_shard(shard, worst));
    }
    let all_final = outcomes.iter().filter_map(|o| o.failure.as_ref()).all(|f| f.kind() == Kind::Fix);
    let code = if all_final { Code::PartlyRefused } else { Code::Unknown };
    let message = format!("{}; {shard}: {}: {}", describe(&outcomes), worst.code, worst.message);
    Err(Failure { code, message, retry_after_ms: worst.retry_after_ms })
}

/// Returns the failure of a shard, with a message that begins with the shard's name.
pub(crate) fn of_shard(shard: ShardId, failure: &Failure) -> Failure {
    let is_named = failure.message.split([' ', ':']).next() == Some(&shard.to_string());
    if is_named {
        failure.clone()
    } else {
        Failure { message: format!("{shard}: {}", failure.message), ..failure.clone() }
    }
}

/// Lists the shards by how much of their part is stored. Each shard is in one list.
fn describe(outcomes: &[ShardOutcome]) -> String {
    let list = |what: &str, stored: bool, failed: bool| {
        let has = |o: &&ShardOutcome| (o.witness.is_some(), o.failure.is_some()) == (stored, failed);
        let shards: Vec<_> = outcomes.iter().filter(has).map(|o| o.shard.to_string()).collect();
        (!shards.is_empty()).then(|| format!("{what} {}", shards.join(", ")))
    };
    let lists =
        [list("stored by", true, false), list("stored in part by", true, true), list("not stored by", false, true)];
    lists.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// Ranks the kinds of failures. If several shards fail, the failure with the highest rank is reported for the whole
/// request, because it tells the caller most about the possible outcome.
pub(crate) fn badness(kind: Kind) -> u8 {
    match kind {
        Kind::Retry => 0,
        Kind::Overloaded => 1,
        Kind::Fix | Kind::NotFound | Kind::Exists | Kind::NotAllowed => 2,
        Kind::Unknown => 3,
        Kind::Broken => 4,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use meridian_types::{Incarnation, LogIndex, Stamp};

    fn done(shard: u32, points: u64) -> ShardOutcome {
        let shard = ShardId(shard);
        let witness = Witness { shard, incarnation: Incarnation(1), index: LogIndex(7), stamp: Stamp(9) };
        ShardOutcome { witness: Some(witness), points, ..ShardOutcome::new(shard) }
    }

    fn failed(shard: u32, code: Code) -> ShardOutcome {
        let failure = Failure::new(code, "why").retry_after_ms(20);
        ShardOutcome { failure: Some(failure), ..ShardOutcome::new(ShardId(shard)) }
    }

    fn code(outcomes: Vec<ShardOutcome>) -> Code {
        verdict(outcomes).expect_err("a failure").code
    }

    #[test]
    fn a_message_names_its_shard_once() {
        let message = |text| of_shard(ShardId(4), &Failure::new(Code::NoLeader, text)).message;
        assert_eq!(message("s4 has no majority"), "s4 has no majority");
        assert_eq!(message("s41 has no majority"), "s4: s41 has no majority");
    }

    #[test]
    fn success_is_claimed_only_if_every_shard_stored_its_part() {
        let all = verdict(vec![done(1, 3), done(2, 4)]).expect("all stored");
        assert_eq!((all.points, all.witnesses.len()), (7, 2));
        assert_eq!(verdict(Vec::new()), Ok(AllStored::default()), "a request without good rows asks no shard");
    }

    #[test]
    fn certainly_not_applied_is_said_only_if_nothing_is_stored() {
        assert_eq!(code(vec![failed(1, Code::NoLeader), failed(2, Code::NoLeader)]), Code::NoLeader);
        assert_eq!(code(vec![failed(1, Code::NoLeader), failed(2, Code::Overloaded)]), Code::Overloaded);
        assert_eq!(code(vec![done(1, 3), failed(2, Code::NoLeader)]), Code::Unknown);
        assert_eq!(code(vec![done(1, 3), failed(2, Code::Overloaded)]), Code::Unknown);
        assert_eq!(code(vec![failed(1, Code::Unknown), failed(2, Code::NoLeader)]), Code::Unknown);
        assert_eq!(code(vec![done(1, 3), failed(2, Code::OverLimit)]), Code::PartlyRefused);
        assert_eq!(code(vec![done(1, 3), failed(2, Code::OverLimit), failed(3, Code::Moved)]), Code::Unknown);
        assert_eq!(code(vec![done(1, 3), failed(2, Code::Internal), failed(3, Code::Unknown)]), Code::Internal);
        let part = ShardOutcome { failure: failed(1, Code::Moved).failure, ..done(1, 3) };
        assert_eq!(code(vec![part]), Code::Unknown, "the first frames of a shard are stored, the next is not");
    }

    #[test]
    fn a_failure_in_part_says_where_what_is() {
        let failure = verdict(vec![done(1, 3), failed(2, Code::NoLeader)]).expect_err("a failure");
        assert_eq!(failure.message, "stored by s1, not stored by s2; s2: E0014: why");
        assert_eq!(failure.retry_after_ms, Some(20));
        let part = |shard| ShardOutcome { failure: failed(shard, Code::Moved).failure, ..done(shard, 3) };
        let text = |outcomes| verdict(outcomes).expect_err("a failure").message;
        assert_eq!(text(vec![part(1)]), "stored in part by s1; s1: E0013: why");
        assert_eq!(
            text(vec![done(1, 3), part(2), failed(3, Code::OverLimit), failed(4, Code::NoLeader), done(5, 1)]),
            "stored by s1, s5, stored in part by s2, not stored by s3, s4; s3: E0003: why",
        );
    }
}
