//! Pipelines.
fn main() {}
