//! Records the log events of the product that name a shard or a placement, and those of writes, feeds, leases and
//! continuous queries in routers. A scenario aims its faults by them, and shows what it has covered.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;

use meridian_types::{Timestamp, parse_time};
use parking_lot::{Mutex, MutexGuard};
use tracing::field::Field;
use tracing::{Event, Level, Metadata};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::Context;
use tracing_subscriber::{Layer, Registry};

use crate::checks::{Checked, violation};

/// Fields by which events name their shard.
const SHARD_FIELDS: [&str; 2] = ["shard", "group"];
/// Modules of which all events are recorded.
const ROUTER_TARGETS: [&str; 4] =
    ["meridian_router::write", "meridian_router::changes", "meridian_router::continuous", "meridian_router::jobs"];

/// The events of all hosts, in their order. Clones share the list.
#[derive(Clone, Default)]
pub(crate) struct ShardEvents(Arc<Mutex<Vec<ShardEvent>>>);

#[derive(Clone, Debug)]
pub(crate) struct ShardEvent {
    pub(crate) is_error: bool,
    pub(crate) fields: BTreeMap<&'static str, String>,
}

impl ShardEvents {
    /// Returns the layer that records, whatever the filter of the trace is.
    pub(super) fn layer(&self) -> impl Layer<Registry> + use<> {
        self.clone().with_filter(filter_fn(is_recorded).with_max_level_hint(Level::DEBUG))
    }

    /// Returns the events so far. Its caller must not log until it has dropped them.
    pub(crate) fn list(&self) -> MutexGuard<'_, Vec<ShardEvent>> {
        self.0.lock()
    }

    /// Returns the number of events so far with this message.
    pub(crate) fn count(&self, message: &str) -> usize {
        self.list().iter().filter(|event| event.message() == message).count()
    }

    /// A cluster replaces damaged and differing replicas by itself, which would hide them from the other checks.
    pub(crate) fn check_no_shard_error(&self) -> Checked {
        let events = self.list();
        let error = events.iter().find(|event| event.is_error && event.fields.contains_key("shard"));
        error.map_or(Ok(()), |error| Err(violation(format!("a node has logged the error {:?}", error.fields))))
    }
}

fn is_recorded(metadata: &Metadata<'_>) -> bool {
    let mut names = metadata.fields().iter().map(|field| field.name());
    let has_subject = names.any(|name| SHARD_FIELDS.contains(&name) || name == "placement");
    let is_of_router = ROUTER_TARGETS.iter().any(|target| metadata.target().starts_with(target));
    metadata.is_event() && *metadata.level() <= Level::DEBUG && (has_subject || is_of_router)
}

impl Layer<Registry> for ShardEvents {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, Registry>) {
        let mut fields = BTreeMap::new();
        event.record(&mut |field: &Field, value: &dyn Debug| drop(fields.insert(field.name(), format!("{value:?}"))));
        self.0.lock().push(ShardEvent { is_error: *event.metadata().level() == Level::ERROR, fields });
    }
}

impl ShardEvent {
    pub(crate) fn message(&self) -> &str {
        self.fields.get("message").map_or("", String::as_str)
    }

    /// Returns 0 for the catalogue.
    pub(crate) fn shard(&self) -> u32 {
        SHARD_FIELDS.iter().map(|field| self.number(field) as u32).max().unwrap_or(0)
    }

    pub(crate) fn time(&self, field: &str) -> Option<Timestamp> {
        parse_time(self.fields.get(field)?, Timestamp::MIN).ok()
    }

    /// Returns the number with which a field ends, as ids and log positions do; 0 if there is none.
    pub(crate) fn number(&self, field: &str) -> u64 {
        let digits = self.fields.get(field).and_then(|text| text.rsplit(|c: char| !c.is_ascii_digit()).next());
        digits.and_then(|digits| digits.parse().ok()).unwrap_or(0)
    }
}
