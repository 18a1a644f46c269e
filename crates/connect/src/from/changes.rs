//! The source `[from.changes]`.

use meridian_types::Failure;

use crate::cluster::ClusterSettings;
use crate::context::PipelineContext;
use crate::section::Section;
use crate::to::ChangeTarget;

#[derive(Debug)]
pub(crate) struct ChangesSettings {
    pub(crate) cluster: ClusterSettings,
    pub(crate) database: String,
}

impl ChangesSettings {
    pub(crate) fn read(section: &mut Section<'_>) -> Self {
        Self { cluster: ClusterSettings::read(section), database: section.required("database") }
    }
}

/// Feeds the target until the pipeline is stopped.
pub(crate) async fn run(_: ChangesSettings, _: impl ChangeTarget, _: &PipelineContext) -> Result<(), Failure> {
    Err(Failure::new(meridian_types::Code::Internal, "the source is not built"))
}

/// Prints the first rows. Saves nothing.
pub(crate) async fn dry_run(_: ChangesSettings, _rows: u64, _: &PipelineContext) -> Result<(), Failure> {
    Err(Failure::new(meridian_types::Code::Internal, "the source is not built"))
}
