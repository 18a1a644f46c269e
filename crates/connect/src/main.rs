//! Pipelines.

mod broker_tls;
mod cluster;
mod context;
mod from;
mod kafka;
mod metrics;
mod section;
mod to;

fn main() {}
