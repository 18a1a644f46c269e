//! The target `[to.http]`.

use meridian_types::Failure;

use super::{Change, ChangeTarget};
use crate::context::PipelineContext;
use crate::section::Section;

#[derive(Debug)]
pub(crate) struct HttpTargetSettings {}

impl HttpTargetSettings {
    pub(crate) fn read(_: &mut Section<'_>) -> Self {
        Self {}
    }
}

pub(crate) struct HttpTarget;

impl HttpTarget {
    pub(crate) async fn open(_: HttpTargetSettings, _: &PipelineContext) -> Result<Self, Failure> {
        Ok(Self)
    }
}

impl ChangeTarget for HttpTarget {
    async fn apply(&mut self, _: &[Change], _: Option<&str>) -> Result<(), Failure> {
        Err(Failure::new(meridian_types::Code::Internal, "the target is not built"))
    }
}
