//! Splits the frame of a client into one frame for each shard. Pure and deterministic: a shard that can have stored its
//! part gets the same bytes by every later map.

use std::collections::BTreeMap;

use meridian_client::{Database, Map};
use meridian_frame::{Frame, Table};
use meridian_proto::v1;
use meridian_types::{Code, Epoch, Failure, SeriesKey, SeriesNumber, ShardId, limits, slot_of};

use super::encoded_frame::EncodedFrame;
use super::no_owner;
use super::prepare::{Frames, not_one_frame};

/// A frame, split by shard.
#[derive(Debug)]
pub(super) struct SplitFrame {
    pub(super) frames: Frames,
    /// Position of each series that the frame names by key, with its owner in each epoch in which it has rows.
    owners: Vec<(usize, ShardId)>,
    /// Number of values that a later row of the frame replaces.
    pub(super) replaced: u64,
    /// Borders between all epochs of the database.
    pub(super) borders: Vec<v1::EpochBorder>,
}

/// Splits a frame. With `only_shard`, the whole frame goes to that shard, which checks the series that are named by
/// number. But a shard never stores a frame that reaches beyond its epoch. So the rows of such a frame go to their
/// owners if they have keys, under the same id.
pub(super) fn split(
    map: &Map,
    database: &Database,
    frame: &Frame,
    only_shard: Option<ShardId>,
) -> Result<SplitFrame, Failure> {
    let epochs = epochs_of(database, frame).ok_or_else(|| no_owner(map))?;
    let mut parts = SplitFrame {
        frames: Frames::new(),
        owners: Vec::new(),
        replaced: frame.replaced() as u64,
        borders: borders(database),
    };
    match (only_shard, epochs) {
        (Some(shard), [epoch]) if has_shard(epoch, shard) => parts.add_whole(database, epoch, frame, shard)?,
        (Some(shard), _) if has_numbers(frame) || is_foreign(map, database, shard) => return Err(send_keys(shard)),
        _ => parts.add_by_owner(database, epochs, frame)?,
    }
    Ok(parts)
}

impl SplitFrame {
    /// Puts the series numbers from all shards into the order of the frame. A series with rows in several epochs gets
    /// its number in the newest. Returns none at all if a shard has not returned one for each of its series.
    pub(super) fn series_numbers(
        &self,
        by_shard: &BTreeMap<ShardId, Vec<SeriesNumber>>,
    ) -> Vec<(ShardId, SeriesNumber)> {
        let mut left: BTreeMap<_, _> = by_shard.iter().map(|(shard, numbers)| (*shard, numbers.iter())).collect();
        let mut numbers = Vec::with_capacity(self.owners.len());
        for (position, shard) in &self.owners {
            let Some(number) = left.get_mut(shard).and_then(Iterator::next) else { return Vec::new() };
            numbers.truncate(*position);
            numbers.push((*shard, *number));
        }
        numbers
    }

    fn add_whole(&mut self, database: &Database, epoch: &Epoch, frame: &Frame, shard: ShardId) -> Result<(), Failure> {
        for (position, (measurement, key)) in frame.keyed_series().enumerate() {
            if owner(database, epoch, measurement, key) != shard {
                return Err(send_keys(shard));
            }
            self.owners.push((position, shard));
        }
        if frame.bytes().len() > limits::PROPOSAL_BYTES_MAX {
            return Err(not_one_frame(shard));
        }
        self.frames.insert(shard, vec![EncodedFrame::of(frame.bytes().clone())]);
        Ok(())
    }

    fn add_by_owner(&mut self, database: &Database, epochs: &[Epoch], frame: &Frame) -> Result<(), Failure> {
        if let [_, second, ..] = epochs {
            tracing::debug!(border = %second.range.start(), "a frame is split at a border");
        }
        let ranges: Vec<_> = epochs.iter().map(|epoch| epoch.range).collect();
        let parts = frame.split_by_epoch(limits::PROPOSAL_BYTES_MAX, &ranges, |piece| {
            let shard = owner(database, &epochs[piece.epoch], piece.measurement, piece.key);
            self.owners.push((piece.run, shard));
            shard
        });
        for (shard, part) in parts.map_err(|error| Failure::new(error.code(), error.to_string()))? {
            if self.frames.insert(shard, vec![EncodedFrame::of(part)]).is_some() {
                return Err(not_one_frame(shard));
            }
        }
        Ok(())
    }
}

/// Returns the epochs from that of the oldest row to that of the newest.
fn epochs_of<'a>(database: &'a Database, frame: &Frame) -> Option<&'a [Epoch]> {
    let [first, last] = [frame.oldest_time(), frame.newest_time()]
        .map(|time| database.epochs.iter().rposition(|epoch| epoch.range.contains(time)));
    database.epochs.get(first?..=last?)
}

fn borders(database: &Database) -> Vec<v1::EpochBorder> {
    let later = database.epochs.iter().skip(1);
    later
        .map(|epoch| v1::EpochBorder { time: epoch.range.start().nanos(), first_shard: epoch.table.shards()[0].0 })
        .collect()
}

fn owner(database: &Database, epoch: &Epoch, measurement: &str, key: &SeriesKey) -> ShardId {
    epoch.table.shard(slot_of(database.id, measurement, key, database.shard_by.as_deref()))
}

fn has_shard(epoch: &Epoch, shard: ShardId) -> bool {
    epoch.table.shards().binary_search(&shard).is_ok()
}

fn has_numbers(frame: &Frame) -> bool {
    frame.tables().iter().flat_map(Table::runs).any(|run| run.series.number().is_some())
}

/// True for a shard of another placement. It may hold the frame, for a database that the same name meant before.
fn is_foreign(map: &Map, database: &Database, shard: ShardId) -> bool {
    !map.is_removed(shard) && !database.epochs.iter().any(|epoch| has_shard(epoch, shard))
}

/// Tells a client with outdated owners to learn them again.
fn send_keys(shard: ShardId) -> Failure {
    let text = format!("{shard} does not own all series of the frame at its times: send it with keys, for no shard");
    Failure::new(Code::SendKeys, text)
}
