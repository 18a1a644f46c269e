//! Reads of the shards on this node. None of them changes anything.

pub(super) mod changes; // the change feed, and changed ranges
pub(super) mod count; // rows that a delete would remove
pub(super) mod names; // lists of tags, values and series
pub(super) mod rules; // which replicas may answer a read
pub(super) mod scan; // rows, windows and steps
pub(super) mod tags; // tags of a measurement
