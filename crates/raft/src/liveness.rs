//! Keeps one leader in each group: heartbeats and their timing, noticing that a leader is gone, and handing over.
//!
//! All of this only chooses when votes are asked for. The votes decide who leads.

pub(crate) mod cadence; // the pause between the heartbeats of a quiet leader
mod lease;
mod reachability;

pub(crate) mod failover;
pub(crate) mod heartbeats;
pub(crate) mod neighbours; // the nodes that are probed
pub(crate) mod nodes; // signs of life between nodes
pub(crate) mod pace;
pub(crate) mod succession;
pub(crate) mod timeouts;
pub(crate) mod timing;
