//! Asks the nodes of Sparkplug for their births, and none of them too often.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_connect::sparkplug::rebirth_command;
use meridian_env::{Clock, Instant};

use crate::from::mqtt::MqttCommands;

/// Shortest time between two requests to a node. Its births may be large, and all its subscribers get them.
const REPEAT_EVERY: Duration = Duration::from_secs(10);

pub(super) struct RebirthRequests {
    commands: MqttCommands,
    /// Times of the recent requests, by their topics.
    recent: BTreeMap<String, Instant>,
}

impl RebirthRequests {
    pub(super) fn new(commands: MqttCommands) -> Self {
        Self { commands, recent: BTreeMap::new() }
    }

    /// A request that is lost is repeated for a later message of its node.
    pub(super) fn send(&mut self, topics: Vec<String>, clock: &dyn Clock) {
        if topics.is_empty() {
            return;
        }
        let now = clock.now();
        self.recent.retain(|_, sent| now < *sent + REPEAT_EVERY);
        for topic in topics {
            self.recent.entry(topic).or_insert_with_key(|topic| {
                tracing::info!(topic, "asking a node for its births");
                self.commands.send(topic, rebirth_command(clock.wall()));
                now
            });
        }
    }
}
