//! Combines the results of all shards into the result of a delete. Pure.

use meridian_types::{Code, Failure, Kind, ShardId, Witness};

use crate::write::{badness, of_shard};

/// Result of a delete in one shard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct ShardOutcome {
    pub(super) shard: ShardId,
    pub(super) result: Result<Witness, Failure>,
}

/// State of the delete in one shard, as far as this router knows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DeleteState {
    Done,
    NotDone,
    Unknown,
}

impl ShardOutcome {
    fn state(&self) -> DeleteState {
        match self.result.as_ref().map_err(Failure::kind) {
            Ok(_) => DeleteState::Done,
            Err(Kind::Unknown | Kind::Broken) => DeleteState::Unknown,
            Err(_) => DeleteState::NotDone,
        }
    }
}

/// Returns the witnesses of all shards if every one has done the delete. Otherwise returns one failure for the whole
/// request, which lists the shards that have done it, those that certainly have not, and those for which that is
/// unknown.
///
/// If a delete may be done in part, its failure must not be of a kind that means "certainly not applied". The outcome
/// is unknown then, and a retry with the same request id completes the rest.
pub(super) fn verdict(outcomes: Vec<ShardOutcome>) -> Result<Vec<Witness>, Failure> {
    let failures = outcomes.iter().filter_map(|o| Some((o.shard, o.result.as_ref().err()?)));
    let Some((shard, worst)) = failures.max_by_key(|(_, failure)| badness(failure.kind())) else {
        return Ok(outcomes.into_iter().filter_map(|o| o.result.ok()).collect());
    };
    if outcomes.iter().all(|o| o.state() == DeleteState::NotDone) {
        return Err(of_shard(shard, worst));
    }
    let code = if matches!(worst.kind(), Kind::Unknown | Kind::Broken) { worst.code } else { Code::Unknown };
    let message = format!("{}; {shard}: {}: {}", describe(&outcomes), worst.code, worst.message);
    Err(Failure { code, message, retry_after_ms: worst.retry_after_ms })
}

/// Lists the shards by the state of the delete.
fn describe(outcomes: &[ShardOutcome]) -> String {
    let list = |(what, state)| {
        let shards = outcomes.iter().filter(|o| o.state() == state).map(|o| o.shard.to_string());
        let shards = shards.collect::<Vec<_>>().join(", ");
        (!shards.is_empty()).then(|| format!("{what} {shards}"))
    };
    let lists = [
        ("deleted on", DeleteState::Done),
        ("not deleted on", DeleteState::NotDone),
        ("not known of", DeleteState::Unknown),
    ];
    lists.into_iter().filter_map(list).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use meridian_types::{Incarnation, LogIndex, Stamp};

    fn done(shard: u32) -> ShardOutcome {
        let shard = ShardId(shard);
        ShardOutcome {
            shard,
            result: Ok(Witness { shard, incarnation: Incarnation(1), index: LogIndex(7), stamp: Stamp(9) }),
        }
    }

    fn failed(shard: u32, code: Code) -> ShardOutcome {
        ShardOutcome { shard: ShardId(shard), result: Err(Failure::new(code, "why").retry_after_ms(20)) }
    }

    fn code_and_text(outcomes: Vec<ShardOutcome>) -> (Code, String) {
        let failure = verdict(outcomes).expect_err("a failure");
        (failure.code, failure.message)
    }

    #[test]
    fn success_is_claimed_only_if_every_shard_has_done_it() {
        let witnesses = verdict(vec![done(1), done(2)]).expect("all have");
        assert_eq!(witnesses.iter().map(|w| w.shard.0).collect::<Vec<_>>(), [1, 2]);
    }

    #[test]
    fn certainly_not_done_is_said_only_if_nothing_is() {
        assert_eq!(code_and_text(vec![failed(1, Code::NoLeader), failed(2, Code::NoLeader)]).0, Code::NoLeader);
        assert_eq!(
            code_and_text(vec![failed(1, Code::NoLeader), failed(2, Code::Overloaded)]),
            (Code::Overloaded, "s2: why".into())
        );
        assert_eq!(code_and_text(vec![done(1), failed(2, Code::NoLeader)]).0, Code::Unknown);
        assert_eq!(code_and_text(vec![failed(1, Code::Unknown), failed(2, Code::NoLeader)]).0, Code::Unknown);
        for refused in [Code::NoDatabase, Code::TimeOutOfRange, Code::RequestIdReused] {
            assert_eq!(
                code_and_text(vec![done(1), failed(2, refused)]).0,
                Code::Unknown,
                "{refused}: it is done in part"
            );
        }
        assert_eq!(code_and_text(vec![done(1), failed(2, Code::Internal), failed(3, Code::Unknown)]).0, Code::Internal);
    }

    #[test]
    fn a_failure_in_part_says_where_what_is() {
        assert_eq!(
            code_and_text(vec![done(1), failed(2, Code::NoLeader)]).1,
            "deleted on s1, not deleted on s2; s2: E0014: why"
        );
        let all = vec![done(1), failed(2, Code::Unknown), failed(3, Code::Moved), done(4), failed(5, Code::Internal)];
        assert_eq!(
            code_and_text(all),
            (Code::Internal, "deleted on s1, s4, not deleted on s3, not known of s2, s5; s5: E0021: why".into())
        );
        assert_eq!(code_and_text(vec![failed(1, Code::Unknown)]).1, "not known of s1; s1: E0020: why");
    }
}
