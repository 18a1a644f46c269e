//! The target `[to.meridian]`.

use meridian_types::Failure;

use super::{Change, ChangeTarget};
use crate::cluster::ClusterSettings;
use crate::context::PipelineContext;
use crate::section::Section;

#[derive(Debug)]
pub(crate) struct MeridianTargetSettings {
    pub(crate) cluster: ClusterSettings,
    pub(crate) database: String,
}

impl MeridianTargetSettings {
    pub(crate) fn read(section: &mut Section<'_>) -> Self {
        Self { cluster: ClusterSettings::read(section), database: section.required("database") }
    }
}

pub(crate) struct MeridianTarget;

impl MeridianTarget {
    pub(crate) async fn open(_: MeridianTargetSettings, _: &PipelineContext) -> Result<Self, Failure> {
        Ok(Self)
    }
}

impl ChangeTarget for MeridianTarget {
    async fn apply(&mut self, _: &[Change], _: Option<&str>) -> Result<(), Failure> {
        Err(Failure::new(meridian_types::Code::Internal, "the target is not built"))
    }
}
