//! Finds out that a node runs on an older copy of its directory. Each directory has a generation, which rises while
//! its node runs, and the other nodes remember it. If one of them knows a later generation than the node has started
//! with, the directory was rolled back. The node stores all this; here it is only exchanged and compared.

use std::collections::{BTreeMap, BTreeSet};

use meridian_proto::v1;
use meridian_types::NodeId;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tonic::metadata::MetadataMap;

use crate::peers::number_in;

/// Metadata keys for the generation of the sender, and for the latest one of the receiver that the sender knows.
const OWN_KEY: &str = "meridian-generation";
const KNOWN_KEY: &str = "meridian-known-generation";

/// Age of a node's directory: the number of its starts in the upper half, and of steps since the last in the lower.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct Generation(pub u64);

impl Generation {
    /// Returns the generation with which the next process begins.
    #[must_use]
    pub fn next_start(self) -> Self {
        Self((self.0 | u64::from(u32::MAX)).saturating_add(1))
    }

    /// Returns the next generation of the same process.
    #[must_use]
    pub fn next_step(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    fn starts(self) -> u64 {
        self.0 >> u32::BITS
    }
}

/// All that a node keeps across restarts.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct GenerationRecord {
    /// Generation of the node's own directory.
    pub own: Generation,
    /// Latest known generation of each other node.
    pub peers: BTreeMap<NodeId, Generation>,
    /// True from when the directory is found to be rolled back until all its replicas have caught up.
    pub is_rolled_back: bool,
}

/// The generations that a node knows.
#[derive(Debug, Default)]
pub struct Generations {
    state: Mutex<State>,
    news: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// `own` is on disk, so a crash never looks like a rollback.
    record: GenerationRecord,
    at_start: Generation,
    /// Latest generation of this node that another one knew from an earlier process.
    known_elsewhere: Generation,
    /// Nodes that have said which generation they know. Only these are told the present one, or it would come back and
    /// look like that of an earlier process.
    compared: BTreeSet<NodeId>,
}

impl Generations {
    /// Begins with the stored record. Call it before the first replica starts.
    pub fn restore(&self, record: GenerationRecord) {
        *self.state.lock() = State { at_start: record.own, record, ..State::default() };
    }

    /// Returns the record to store. Its own generation is not below any that another node knows.
    pub fn record(&self) -> GenerationRecord {
        let state = self.state.lock();
        GenerationRecord { own: state.record.own.max(state.known_elsewhere), ..state.record.clone() }
    }

    /// Returns the generations of this node's directory, for routers.
    pub fn report(&self) -> v1::DirectoryGeneration {
        let state = self.state.lock();
        v1::DirectoryGeneration { at_start: state.at_start.0, current: state.record.own.0 }
    }

    /// Sets the generation that other nodes are told. It must be on disk.
    pub fn set_own(&self, stored: Generation) {
        self.state.lock().record.own = stored;
    }

    /// True if the directory is an older copy, and some replica may still lack entries that it has acknowledged.
    pub fn is_rolled_back(&self) -> bool {
        self.state.lock().record.is_rolled_back
    }

    /// Records that all replicas have caught up.
    pub fn set_caught_up(&self) {
        self.state.lock().record.is_rolled_back = false;
    }

    /// True if this node has said which generation it knows.
    pub fn is_compared_with(&self, node: NodeId) -> bool {
        self.state.lock().compared.contains(&node)
    }

    /// Resolves after a comparison, or after another node has started.
    pub async fn wait_for_news(&self) {
        self.news.notified().await;
    }

    /// Writes the generations into a call or an answer to a node.
    pub(crate) fn tell(&self, to: NodeId, metadata: &mut MetadataMap) {
        let state = self.state.lock();
        metadata.insert(KNOWN_KEY, state.record.peers.get(&to).map_or(0, |known| known.0).into());
        if state.compared.contains(&to) {
            metadata.insert(OWN_KEY, state.record.own.0.into());
        }
    }

    /// Reads the generations in a call or an answer of a node. Releases before 0.4 send none, and so know none.
    pub(crate) fn learn(&self, of: NodeId, metadata: &MetadataMap) {
        let told = |key| Generation(number_in(metadata, key).unwrap_or(0));
        let mut state = self.state.lock();
        if state.compared.insert(of) {
            if told(KNOWN_KEY) > state.at_start {
                state.record.is_rolled_back = true;
                state.known_elsewhere = state.known_elsewhere.max(told(KNOWN_KEY));
            }
            self.news.notify_one();
        }
        let known = state.record.peers.entry(of).or_default();
        if told(OWN_KEY).starts() > known.starts() {
            self.news.notify_one();
        }
        *known = told(OWN_KEY).max(*known);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn start(record: &GenerationRecord) -> Generations {
        let generations = Generations::default();
        generations.restore(record.clone());
        generations
    }

    /// Lets n1 call n2, which answers.
    fn probe(one: &Generations, two: &Generations) {
        let (mut call, mut answer) = (MetadataMap::new(), MetadataMap::new());
        one.tell(NodeId(2), &mut call);
        two.learn(NodeId(1), &call);
        two.tell(NodeId(1), &mut answer);
        one.learn(NodeId(2), &answer);
    }

    #[test]
    fn a_restart_is_no_rollback_but_an_older_record_is() {
        let (one, two) = (Generations::default(), Generations::default());
        one.set_own(Generation(0).next_start());
        let image = one.record();
        one.set_own(image.own.next_step());
        (0..2).for_each(|_| probe(&one, &two));

        let restarted = start(&one.record());
        restarted.set_own(one.record().own.next_start());
        (0..3).for_each(|_| probe(&restarted, &two));
        assert!(!restarted.is_rolled_back() && !two.is_rolled_back());

        let old = start(&image);
        old.set_own(image.own.next_start().next_start());
        probe(&old, &start(&two.record()));
        assert!(old.is_rolled_back(), "however far it has counted meanwhile");
    }

    #[test]
    fn a_node_that_has_caught_up_goes_on_above_what_the_others_know() {
        let peers = [(NodeId(1), Generation(7))].into();
        let (old, two) = (Generations::default(), start(&GenerationRecord { peers, ..<_>::default() }));
        probe(&old, &two);
        assert!(start(&old.record()).is_rolled_back(), "a restart does not forget it");
        old.set_caught_up();
        let next = start(&old.record());
        probe(&next, &two);
        assert!(!next.is_rolled_back());
    }
}
