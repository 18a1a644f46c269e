//! Sources of pipelines.

pub(crate) mod changes;
