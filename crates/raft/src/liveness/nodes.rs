//! Signs of life between nodes. A node that sends a call of heartbeats to another one vouches for all quiet leaders on
//! it, even if the call has no heartbeat of theirs. So these need few heartbeats of their own. Between such calls, it
//! sends empty messages on a stream.
//!
//! If all leaders with a voter on the other node are *dormant*, the call says so. Once that is answered, no further
//! signs of life are sent, and the followers there wait for the few heartbeats.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use meridian_env::Instant;
use meridian_proto::v1;
use meridian_types::NodeId;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tonic::metadata::MetadataMap;

/// Key by which an answer says that its node takes such calls for signs of life. Programs that do not know them need
/// every heartbeat.
const KEY: &str = "meridian-pulses";
/// Key by which a call says that its leaders are dormant. In an answer, it says that the node understands this, and
/// takes streams of signs of life.
const DORMANT_KEY: &str = "meridian-dormant";

/// Signs of life that this node gets and gives.
#[derive(Debug, Default)]
pub(crate) struct Pulses {
    nodes: Mutex<BTreeMap<NodeId, Pulse>>,
    /// Notified when a leader here or on another node is in use.
    pub(crate) stirred: Arc<Notify>,
}

#[derive(Debug, Default)]
struct Pulse {
    heard: Option<HeardCall>,
    /// Time of the last call to the node.
    sent: Option<Instant>,
    /// True if the node takes calls for signs of life.
    takes: bool,
    /// Time until which some leader here with a voter on the node is not dormant.
    awake_until: Option<Instant>,
    /// True if the node has answered a call that said that all are dormant, and they still are.
    knows_dormant: bool,
    /// True if the node takes signs of life from a stream.
    takes_stream: bool,
    stream: Option<mpsc::Sender<v1::Pulse>>,
}

impl Pulse {
    fn is_dormant(&self, now: Instant) -> bool {
        self.awake_until.is_none_or(|until| now >= until)
    }
}

/// The call that a sign of life still needs.
pub(crate) enum PulseStep {
    /// An empty call of heartbeats.
    Call,
    /// A call with this stream, which has the sign of life.
    Open(mpsc::Receiver<v1::Pulse>),
}

/// The last call from a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct HeardCall {
    pub(crate) at: Instant,
    pub(crate) is_dormant: bool,
}

impl Pulses {
    /// Records a call from a node.
    pub(crate) fn hear(&self, from: NodeId, now: Instant, call: &MetadataMap) {
        let heard = HeardCall { at: now, is_dormant: call.contains_key(DORMANT_KEY) };
        self.nodes.lock().entry(from).or_default().heard = Some(heard);
        if !heard.is_dormant {
            self.stirred.notify_one();
        }
    }

    pub(crate) fn heard(&self, from: NodeId) -> Option<HeardCall> {
        self.nodes.lock().get(&from)?.heard
    }

    /// Records that a leader with voters on these nodes is not dormant.
    pub(crate) fn keep_awake(&self, nodes: impl Iterator<Item = NodeId>, until: Instant) {
        let mut pulses = self.nodes.lock();
        for node in nodes {
            let pulse = pulses.entry(node).or_default();
            (pulse.awake_until, pulse.knows_dormant) = (Some(until), false);
        }
    }

    /// Records a call to a node. Returns true if the call says that all leaders are dormant.
    pub(crate) fn send(&self, to: NodeId, now: Instant, call: &mut MetadataMap) -> bool {
        let mut pulses = self.nodes.lock();
        let pulse = pulses.entry(to).or_default();
        pulse.sent = Some(now);
        let is_dormant = pulse.is_dormant(now);
        if is_dormant {
            call.insert(DORMANT_KEY, 1.into());
        }
        is_dormant
    }

    /// True if the node waits for signs of life, and had no call for this time.
    pub(crate) fn is_due(&self, to: NodeId, after: Duration, now: Instant) -> bool {
        let is_due = |pulse: &Pulse| !pulse.knows_dormant && pulse.sent.is_none_or(|sent| now >= sent + after);
        self.nodes.lock().get(&to).is_none_or(is_due)
    }

    /// Puts a sign of life on the stream to a node, if that is all it takes. That leaders are dormant is said by a
    /// call, because it needs an answer.
    pub(crate) fn offer(&self, to: NodeId, now: Instant) -> Option<PulseStep> {
        let mut pulses = self.nodes.lock();
        let pulse = pulses.entry(to).or_default();
        if !pulse.takes_stream || pulse.is_dormant(now) {
            return Some(PulseStep::Call);
        }
        pulse.sent = Some(now);
        let mut opened = None;
        pulse.stream.take_if(|stream| stream.is_closed());
        let stream = pulse.stream.get_or_insert_with(|| {
            let (sender, receiver) = mpsc::channel(1);
            opened = Some(PulseStep::Open(receiver));
            sender
        });
        // If the one before still waits, it will do for both.
        let _ = stream.try_send(v1::Pulse {});
        opened
    }

    /// Ends the stream to a node that has another address now.
    pub(crate) fn end_stream(&self, to: NodeId) {
        self.nodes.lock().entry(to).or_default().stream = None;
    }

    /// Reads what the answer to a call says of its node. `said_dormant` is the result of [`Pulses::send`].
    pub(crate) fn learn(&self, of: NodeId, said_dormant: bool, answer: &MetadataMap) {
        let mut pulses = self.nodes.lock();
        let pulse = pulses.entry(of).or_default();
        (pulse.takes, pulse.takes_stream) = (answer.contains_key(KEY), answer.contains_key(DORMANT_KEY));
        // If a leader has woken meanwhile, `keep_awake` takes this back before its next sign of life is due.
        pulse.knows_dormant = said_dormant && answer.contains_key(DORMANT_KEY);
    }

    /// Writes into an answer that this node takes calls for signs of life, and knows of dormant leaders.
    pub(crate) fn tell(answer: &mut MetadataMap) {
        answer.insert(KEY, 1.into());
        answer.insert(DORMANT_KEY, 1.into());
    }

    /// True if all of these nodes take calls for signs of life.
    pub(crate) fn are_taken_by(&self, nodes: &[NodeId]) -> bool {
        let pulses = self.nodes.lock();
        nodes.iter().all(|node| pulses.get(node).is_some_and(|pulse| pulse.takes))
    }
}

#[cfg(test)]
mod tests {
    use meridian_env::Rng;
    use meridian_env::sim::SimHost;

    use super::*;

    #[test]
    fn signs_of_life_end_only_once_the_other_node_knows_why() {
        let start = SimHost::new("n1", &Rng::from_seed(1)).env_inline().clock.now();
        let (pulses, node, second) = (Pulses::default(), NodeId(2), Duration::from_secs(1));
        let (mut of_this_release, mut of_earlier_release) = (MetadataMap::new(), MetadataMap::new());
        Pulses::tell(&mut of_this_release);
        of_earlier_release.insert(KEY, 1.into());
        let is_due_after = |seconds, answer: Option<&MetadataMap>| {
            let said_dormant = pulses.send(node, start + second * seconds, &mut MetadataMap::new());
            answer.inspect(|answer| pulses.learn(node, said_dormant, answer));
            pulses.is_due(node, second, start + second * (seconds + 1))
        };
        pulses.keep_awake([node].into_iter(), start + second);
        assert!(is_due_after(0, Some(&of_this_release)), "a leader is awake");
        assert!(is_due_after(1, None), "the call was lost");
        assert!(is_due_after(2, Some(&of_earlier_release)));
        assert!(!is_due_after(3, Some(&of_this_release)));
        pulses.keep_awake([node].into_iter(), start + second * 9);
        assert!(pulses.is_due(node, second, start + second * 4));
    }

    #[test]
    fn only_a_node_that_knows_streams_gets_one_and_only_while_a_leader_is_awake() {
        let now = SimHost::new("n1", &Rng::from_seed(1)).env_inline().clock.now();
        let (pulses, node, mut answer) = (Pulses::default(), NodeId(2), MetadataMap::new());
        let until = now + Duration::from_secs(1);
        pulses.keep_awake([node].into_iter(), until);
        assert!(matches!(pulses.offer(node, now), Some(PulseStep::Call)));
        Pulses::tell(&mut answer);
        pulses.learn(node, false, &answer);
        let Some(PulseStep::Open(mut stream)) = pulses.offer(node, now) else { panic!("no stream is opened") };
        assert!(stream.try_recv().is_ok() && pulses.offer(node, now).is_none() && stream.try_recv().is_ok());
        assert!(matches!(pulses.offer(node, until), Some(PulseStep::Call)));
        drop(stream);
        assert!(matches!(pulses.offer(node, now), Some(PulseStep::Open(_))), "the stream has broken");
    }
}
