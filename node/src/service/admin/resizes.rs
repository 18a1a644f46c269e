//! Resizes and epochs, as requests and answers have them.

use meridian_meta::{Catalogue, FuturePoint};
use meridian_proto::v1;
use meridian_types::limits::{START_IN_DEFAULT_NANOS, START_IN_NANOS_MAX, START_IN_NANOS_MIN};
use meridian_types::{Code, DatabaseId, Duration, Failure, ShardId, Timestamp};

/// Checks the time until the shards of a resize take over.
pub(super) fn start_in(nanos: Option<i64>) -> Result<Duration, Failure> {
    let nanos = nanos.unwrap_or(START_IN_DEFAULT_NANOS);
    let valid = Duration::from_nanos(nanos).filter(|_| (START_IN_NANOS_MIN..=START_IN_NANOS_MAX).contains(&nanos));
    valid.ok_or_else(|| Failure::new(Code::BadRequest, format!("`start_in` is {nanos} ns: use 1s to 365d")))
}

/// Returns the published epochs of a placement.
pub(super) fn epochs(catalogue: &Catalogue, placement: &str) -> Vec<v1::PlacementEpoch> {
    let epochs = catalogue.epochs_of(placement).into_iter().map(|epoch| v1::PlacementEpoch {
        id: epoch.id.0,
        range: Some(epoch.range.into()),
        shards: numbers(epoch.table.shards()),
        expires: catalogue.expiry(placement, epoch.range.end()).map(Timestamp::nanos),
        delayed_by: catalogue.publication(epoch.id).and_then(|record| record.delayed_by.as_ref()).map(future_point),
        border: catalogue.publication(epoch.id).map(|record| record.border.nanos()),
    });
    epochs.collect()
}

/// Returns the resize of a placement that is under way.
pub(super) fn pending(catalogue: &Catalogue, placement: &str) -> Option<v1::Resize> {
    with_border(catalogue, placement, catalogue.resizes().get(placement)?.seal.border)
}

/// Returns the resize that a change from `before` to `after` would begin, continue or cancel.
pub(super) fn planned(
    before: &Catalogue,
    after: &Catalogue,
    placement: &str,
    newest_point: Option<(Timestamp, DatabaseId)>,
    now: Timestamp,
) -> Option<v1::Resize> {
    match after.resizes().get(placement).filter(|resize| !resize.is_cancelled()) {
        Some(resize) if resize.seal.border.is_some() => pending(after, placement),
        Some(_) => {
            let (border, delayed_by) = after.next_border(placement, newest_point, now).unzip();
            let delayed_by = delayed_by.flatten().as_ref().map(future_point);
            Some(v1::Resize { delayed_by, ..with_border(after, placement, border)? })
        }
        None => Some(v1::Resize {
            phase: v1::ResizePhase::Cancelling.into(),
            old_shards: pending(before, placement)?.old_shards,
            ..v1::Resize::default()
        }),
    }
}

fn with_border(catalogue: &Catalogue, placement: &str, border: Option<Timestamp>) -> Option<v1::Resize> {
    let resize = catalogue.resizes().get(placement)?;
    let phase = match resize.seal.border {
        _ if resize.is_cancelled() => v1::ResizePhase::Cancelling,
        Some(_) => v1::ResizePhase::Sealing,
        None => v1::ResizePhase::Preparing,
    };
    Some(v1::Resize {
        phase: phase.into(),
        old_shards: numbers(catalogue.newest_shards(placement)),
        new_shards: numbers(&resize.shards),
        border: border.map(Timestamp::nanos),
        expires: border.and_then(|border| catalogue.expiry(placement, border)).map(Timestamp::nanos),
        delayed_by: resize.delayed_by.as_ref().map(future_point),
    })
}

fn numbers(shards: &[ShardId]) -> Vec<u32> {
    shards.iter().map(|shard| shard.0).collect()
}

fn future_point(point: &FuturePoint) -> v1::FuturePoint {
    v1::FuturePoint { database: point.database.clone(), time: point.time.nanos() }
}
