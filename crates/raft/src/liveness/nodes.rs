//! Signs of life between nodes. A node that sends a call of heartbeats to another one vouches for all quiet leaders on
//! it, even if the call has no heartbeat of theirs. So these need few heartbeats of their own.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_env::Instant;
use meridian_types::NodeId;
use parking_lot::Mutex;
use tonic::metadata::MetadataMap;

/// Key by which an answer says that its node takes such calls for signs of life. Programs that do not know them need
/// every heartbeat.
const KEY: &str = "meridian-pulses";

/// Signs of life that this node gets and gives.
#[derive(Debug, Default)]
pub(crate) struct Pulses(Mutex<BTreeMap<NodeId, Pulse>>);

#[derive(Debug, Default)]
struct Pulse {
    /// Time of the last call from the node.
    heard: Option<Instant>,
    /// Time of the last call to the node.
    sent: Option<Instant>,
    /// True if the node takes calls for signs of life.
    takes: bool,
}

impl Pulses {
    /// Records a call from a node.
    pub(crate) fn hear(&self, from: NodeId, now: Instant) {
        self.0.lock().entry(from).or_default().heard = Some(now);
    }

    /// Returns the time of the last call from a node.
    pub(crate) fn heard(&self, from: NodeId) -> Option<Instant> {
        self.0.lock().get(&from)?.heard
    }

    /// Records a call to a node.
    pub(crate) fn send(&self, to: NodeId, now: Instant) {
        self.0.lock().entry(to).or_default().sent = Some(now);
    }

    /// True if the node had no call for this time.
    pub(crate) fn is_due(&self, to: NodeId, after: Duration, now: Instant) -> bool {
        self.0.lock().get(&to).and_then(|pulse| pulse.sent).is_none_or(|sent| now >= sent + after)
    }

    /// Reads in an answer whether its node takes calls for signs of life.
    pub(crate) fn learn(&self, of: NodeId, answer: &MetadataMap) {
        self.0.lock().entry(of).or_default().takes = answer.contains_key(KEY);
    }

    /// Writes into an answer that this node does.
    pub(crate) fn tell(answer: &mut MetadataMap) {
        answer.insert(KEY, 1.into());
    }

    /// True if all of these nodes take calls for signs of life.
    pub(crate) fn are_taken_by(&self, nodes: &[NodeId]) -> bool {
        let pulses = self.0.lock();
        nodes.iter().all(|node| pulses.get(node).is_some_and(|pulse| pulse.takes))
    }
}
