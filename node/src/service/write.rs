//! Proposals to the logs of shards. Each is checked first, so that every entry can be applied.

pub(super) mod batcher; // small writes that share an entry
pub(super) mod delete; // deletes from routers
pub(super) mod proposal; // admission of entries
pub(super) mod propose; // frames from routers
pub(super) mod seal; // seals and high-water marks
pub(super) mod series_limit; // refuses new series
