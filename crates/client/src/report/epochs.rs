//! The records of a shard's time range, and of a resize under way.

use meridian_proto::v1;
use meridian_types::Timestamp;
use serde::Serialize;
use utoipa::ToSchema;

/// The range of data time whose points a shard owns.
#[derive(Clone, Default, Debug, Serialize, ToSchema)]
pub struct EpochRecord {
    /// First time of the range; null if it has no lower bound.
    pub start: Option<String>,
    /// First time after the range; null for the newest shards.
    pub end: Option<String>,
    /// Time at which the shard is removed; null if it stays, or if the catalogue does not answer.
    pub expires: Option<String>,
}

impl EpochRecord {
    pub(super) fn new(shard: &v1::Shard, placements: &[v1::Placement]) -> Self {
        let mut epochs = placements.iter().flat_map(|placement| &placement.epochs);
        Self {
            start: shard.range.and_then(|range| finite_time(range.start)),
            end: shard.range.and_then(|range| finite_time(range.end)),
            expires: epochs
                .find(|epoch| epoch.shards.contains(&shard.id))
                .and_then(|epoch| finite_time(epoch.expires?)),
        }
    }
}

/// A change of a placement's number of shards that is not published yet.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct ResizeRecord {
    /// Name of the placement.
    pub placement: String,
    /// `preparing`, `sealing` or `cancelling`.
    pub phase: String,
    /// Number of shards so far.
    pub from: usize,
    /// Number of new shards; null once the resize is cancelled.
    pub to: Option<usize>,
    /// Time from which the new shards are to take the points; null until it is chosen.
    pub border: Option<String>,
}

impl ResizeRecord {
    /// Returns the record of a placement's resize, if it has one.
    pub fn of(placement: &v1::Placement) -> Option<Self> {
        let resize = placement.resize.as_ref()?;
        Some(Self {
            placement: placement.name.clone(),
            phase: resize.phase().as_str_name().trim_start_matches("RESIZE_PHASE_").to_ascii_lowercase(),
            from: resize.old_shards.len(),
            to: Some(resize.new_shards.len()).filter(|count| *count > 0),
            border: resize.border.and_then(finite_time),
        })
    }

    /// Describes the resize in one line.
    pub fn text(&self) -> String {
        let Self { placement, phase, from, to, border } = self;
        let Some(to) = to else { return format!("the resize of placement {placement} is being cancelled") };
        let border = border.as_ref().map(|border| format!(" at {border}")).unwrap_or_default();
        format!("placement {placement} is being resized from {from} to {to} shards{border}: {phase}")
    }
}

fn finite_time(nanos: i64) -> Option<String> {
    Timestamp::new(nanos)
        .ok()
        .filter(|time| ![Timestamp::MIN, Timestamp::END].contains(time))
        .map(|time| time.to_string())
}
