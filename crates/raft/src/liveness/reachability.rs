//! Tracks which other nodes answer. The process logs one line when a node falls silent, and one when it is back,
//! however long that takes.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_env::Instant;
use meridian_types::NodeId;

/// State of each node, as it was last logged.
#[derive(Debug, Default)]
pub(crate) struct Reachability(BTreeMap<NodeId, LastReport>);

#[derive(Debug)]
struct LastReport {
    /// Time at which the node's state changed last.
    since: Instant,
    answers: bool,
}

/// Change in the state of a node, to be logged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ReachabilityChange {
    /// The node has stopped answering.
    Silent,
    /// The node answers again, after being silent for this time.
    Back(Duration),
}

impl Reachability {
    /// Updates the state of `node`. Returns the change, if there is one.
    pub(crate) fn observe(&mut self, node: NodeId, is_heard: bool, now: Instant) -> Option<ReachabilityChange> {
        let last_report = self.0.entry(node).or_insert(LastReport { since: now, answers: true });
        let away = now.saturating_duration_since(last_report.since);
        if last_report.answers == is_heard {
            return None;
        }
        *last_report = LastReport { since: now, answers: is_heard };
        Some(if is_heard { ReachabilityChange::Back(away) } else { ReachabilityChange::Silent })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "any instant will do")]
    fn a_node_that_is_away_for_an_hour_is_told_of_twice() {
        let (mut reachability, begin) = (Reachability::default(), Instant::now());
        let at = |second| begin + Duration::from_secs(second);
        let is_heard = |second| !(10..3_610).contains(&second);
        let news = (0..4_000)
            .filter_map(|second| Some((second, reachability.observe(NodeId(2), is_heard(second), at(second))?)));
        assert_eq!(
            news.collect::<Vec<_>>(),
            [(10, ReachabilityChange::Silent), (3_610, ReachabilityChange::Back(Duration::from_secs(3_600)))]
        );
    }
}
