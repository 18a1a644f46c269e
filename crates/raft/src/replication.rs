//! Stages of the stream of entries from a leader to a follower. They delay, combine and check openraft's requests, and
//! never reorder them. `cache` frees what has passed them.

mod cache;
mod catch_up;

pub(crate) mod backlog; // rate limit for the log that a new learner has missed
pub(crate) mod commits;
pub(crate) mod history;
pub(crate) mod lazy; // batches for followers that the majority does not need
