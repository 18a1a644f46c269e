//! The target `[to.kafka]`.

use meridian_types::Failure;

use super::{Change, ChangeTarget};
use crate::context::PipelineContext;
use crate::section::Section;

#[derive(Debug)]
pub(crate) struct KafkaTargetSettings {}

impl KafkaTargetSettings {
    pub(crate) fn read(_: &mut Section<'_>) -> Self {
        Self {}
    }
}

pub(crate) struct KafkaTarget;

impl KafkaTarget {
    pub(crate) async fn open(_: KafkaTargetSettings, _: &PipelineContext) -> Result<Self, Failure> {
        Ok(Self)
    }
}

impl ChangeTarget for KafkaTarget {
    async fn apply(&mut self, _: &[Change], _: Option<&str>) -> Result<(), Failure> {
        Err(Failure::new(meridian_types::Code::Internal, "the target is not built"))
    }
}
