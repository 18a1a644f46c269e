//! The target `[to.postgres]`.

use meridian_types::Failure;

use super::{Change, ChangeTarget};
use crate::context::PipelineContext;
use crate::section::Section;

#[derive(Debug)]
pub(crate) struct PostgresTargetSettings {}

impl PostgresTargetSettings {
    pub(crate) fn read(_: &mut Section<'_>) -> Self {
        Self {}
    }
}

pub(crate) struct PostgresTarget;

impl PostgresTarget {
    pub(crate) async fn open(_: PostgresTargetSettings, _: &PipelineContext) -> Result<Self, Failure> {
        Ok(Self)
    }
}

impl ChangeTarget for PostgresTarget {
    async fn apply(&mut self, _: &[Change], _: Option<&str>) -> Result<(), Failure> {
        Err(Failure::new(meridian_types::Code::Internal, "the target is not built"))
    }
}
