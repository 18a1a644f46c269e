//! Changes of a placement's number of shards. The new shards run, but own nothing, until one command publishes their
//! epoch. Why: docs/internals/design/resizing.md. The order of variants and fields is stored: only append, never
//! reorder.

mod expiry; // removes the oldest epoch
mod next_step; // decisions of the catalogue's leader
mod withdrawal; // removes the newest epoch

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::limits::{EPOCHS_MAX, SHARD_ID_MAX, SHARDS_MAX};
use meridian_types::{Duration, Epoch, EpochId, Mutant, NodeId, ShardId, TimeRange, Timestamp};
use serde::{Deserialize, Serialize};

pub use self::next_step::SealReplies;
use crate::assignment::Load;
use crate::catalogue::Catalogue;
use crate::placement::{PlacementChange, PlacementEpoch};
use crate::reply::{Refused, Reply};
use crate::ring::slot_table;
use crate::sections::Section;
use crate::topology::Topology;

/// A resize that is not published yet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Resize {
    /// The new shards, ascending. Empty once the resize is cancelled, and in the withdrawal of a border.
    pub shards: Vec<ShardId>,
    /// Seal that the old shards are to hold.
    pub seal: Seal,
    /// Point that has delayed the border of this attempt.
    pub delayed_by: Option<FuturePoint>,
    start_in: Duration,
    /// Number of borders that were tried and given up.
    failures: u32,
    pub(crate) epoch: PlacementEpoch,
}

/// An order to the old shards of a resize. A shard keeps the one with the highest attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Seal {
    /// Number of the order. It is at least the version of the catalogue that has recorded it, and so rises from one
    /// resize to the next.
    pub attempt: u64,
    /// Time from which the shards refuse points; `None` lifts an earlier seal.
    pub border: Option<Timestamp>,
}

/// The newest point that a database has ever stored, ahead of the clock.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FuturePoint {
    /// Name of the database.
    pub database: String,
    /// Time of the point.
    pub time: Timestamp,
}

/// The record of an epoch that a resize has published.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Publication {
    /// Time at which it was published.
    pub time: Timestamp,
    /// Point that has delayed its border.
    pub delayed_by: Option<FuturePoint>,
    /// Start of the epoch as published. Removing older epochs does not change it.
    pub border: Timestamp,
}

/// A step that ends an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ResizeStep {
    /// Begins an attempt with this border.
    Seal(Timestamp, Option<FuturePoint>),
    /// Begins an attempt that lifts the seals.
    Lift,
    /// Publishes the new epoch.
    Publish {
        /// Shards that hold the seal of this attempt, and no point from its border on.
        sealed: BTreeSet<ShardId>,
        /// The present time.
        now: Timestamp,
    },
    /// Ends a cancelled resize. These shards have lifted their seals.
    End(BTreeSet<ShardId>),
    /// Lifts the seals with an attempt above this one, which a shard has from a catalogue that was lost.
    Override(u64),
    /// Removes the newest epoch. These shards hold the seal of this attempt, and no point. Since 0.4.
    Withdraw(BTreeSet<ShardId>),
}

/// The section of the catalogue with the resizes.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(crate) struct Resizes {
    pending: BTreeMap<String, Resize>,
    pub(crate) published: BTreeMap<EpochId, Publication>,
    /// See [`Catalogue::request_floor`].
    pub(crate) request_floors: BTreeMap<EpochId, Timestamp>,
}

impl Resize {
    /// True if some attempt so far had a border.
    pub fn has_sealed(&self) -> bool {
        self.seal.border.is_some() || self.failures > 0
    }

    /// True if nothing is left to do but to lift the seals.
    pub fn is_cancelled(&self) -> bool {
        self.shards.is_empty()
    }
}

impl Catalogue {
    /// Returns the resizes under way, by placement.
    pub fn resizes(&self) -> &BTreeMap<String, Resize> {
        &self.resizes.pending
    }

    /// Returns the record of an epoch, if a resize in this cluster has published it.
    pub fn publication(&self, epoch: EpochId) -> Option<&Publication> {
        self.resizes.published.get(&epoch)
    }

    /// Begins or cancels a resize, unless the placement has or gets `count` shards already. Its rules are checked.
    pub(crate) fn resize(&mut self, change: &PlacementChange, count: u32) -> Result<(), Refused> {
        let name = &change.name;
        let is_present_count = self.newest_shards(name).len() == count as usize;
        match self.resizes().get(name) {
            None if is_present_count => {}
            None => self.begin_resize(change, count)?,
            Some(resize) if resize.is_cancelled() && is_present_count => {}
            Some(resize) if resize.is_cancelled() => return Err(Refused::CancellingResize(name.clone())),
            Some(_) if is_present_count => self.cancel_resize(name),
            Some(resize) if resize.shards.len() == count as usize => {}
            Some(resize) => {
                let from = self.newest_shards(name).len();
                return Err(Refused::Resizing { placement: name.clone(), from, to: resize.shards.len() });
            }
        }
        Ok(())
    }

    fn begin_resize(&mut self, change: &PlacementChange, count: u32) -> Result<(), Refused> {
        // A restore routes its rows by the epochs with which it began.
        self.restores().values().try_for_each(|restore| self.check_not_restoring(restore.name.as_deref()))?;
        self.check_room_for_epoch()?;
        let present = self.shards.len() as u32;
        if count == 0 || present.saturating_add(count) > SHARDS_MAX {
            return Err(Refused::ResizeShardCount { wanted: count, present });
        }
        if self.last_shard().0.saturating_add(count) > SHARD_ID_MAX {
            return Err(Refused::ShardIds(self.last_shard()));
        }
        let topology = Topology::of(self);
        // Nodes that are down get replicas only if the rules cannot be met without them.
        let seats = [&change.absent, &BTreeSet::new()].into_iter().find_map(|without| {
            let nodes: Vec<NodeId> = self.staying(without).into_iter().map(|(node, _)| node).collect();
            let demand = topology.demand_beside_readers(&change.rules, &change.readers, &nodes);
            let others = self.shards.values().flat_map(|shard| &shard.replicas).map(|replica| replica.node);
            self.assign(Load::empty(&topology, nodes.into_iter()).with_ties_broken_by(others), &demand, count, &[])
        });
        let (shards, epoch) = self.add_shards(&change.name, &seats.expect("it was checked that the nodes are there"));
        self.change([Section::Resizes]);
        let seal = Seal { attempt: self.version(), border: None };
        let resize = Resize { shards, seal, delayed_by: None, start_in: change.start_in, failures: 0, epoch };
        self.resizes.pending.insert(change.name.clone(), resize);
        Ok(())
    }

    /// Refuses one more epoch if the slot tables would not fit a message to a router.
    pub(crate) fn check_room_for_epoch(&self) -> Result<(), Refused> {
        if self.epochs.len() + self.resizes().len() < EPOCHS_MAX { Ok(()) } else { Err(Refused::EpochCount) }
    }

    fn cancel_resize(&mut self, placement: &str) {
        let Some(resize) = self.discard_resize(placement) else { return };
        if !resize.has_sealed() {
            // No shard was ever told of a border, so the cancellation need not wait for one that is down.
            self.change([]);
        } else {
            self.resizes.pending.insert(placement.to_owned(), Resize { shards: Vec::new(), ..resize });
            self.begin_attempt(placement, None, None);
        }
    }

    /// Removes the resize of a placement with its new shards. Lifts no seals.
    pub(crate) fn discard_resize(&mut self, placement: &str) -> Option<Resize> {
        let resize = self.resizes.pending.remove(placement)?;
        self.remove_shards(&resize.shards.iter().copied().collect());
        self.changed.insert(Section::Resizes);
        Some(resize)
    }

    /// Gives up the present attempt of a shard's resize, because the shard may have lost its seal.
    pub(crate) fn repeat_seals(&mut self, shard: ShardId) {
        let placement = self.placement_of(shard).to_owned();
        self.begin_attempt(&placement, None, None);
    }

    fn begin_attempt(&mut self, placement: &str, border: Option<Timestamp>, delayed_by: Option<FuturePoint>) {
        let Some(mut resize) = self.resizes.pending.remove(placement) else { return };
        self.change([Section::Resizes]);
        resize.failures = resize.failures.saturating_add(resize.seal.border.is_some().into());
        resize.seal = Seal { attempt: self.version().max(resize.seal.attempt.saturating_add(1)), border };
        resize.delayed_by = delayed_by;
        self.resizes.pending.insert(placement.to_owned(), resize);
    }

    /// Takes a step, unless its attempt is over: the sender may be a deposed leader, or may have missed a cancellation.
    pub(crate) fn step_resize(&mut self, placement: &str, attempt: u64, step: &ResizeStep) -> Result<Reply, Refused> {
        let refused = Refused::ResizeStep { placement: placement.to_owned(), attempt };
        let Some(resize) = self.resizes().get(placement).filter(|resize| resize.seal.attempt == attempt) else {
            return Err(refused);
        };
        let old = self.newest_shards(placement);
        match (step, resize.seal.border) {
            (ResizeStep::End(lifted), None) if resize.is_cancelled() && lifted.iter().eq(old) => {
                self.discard_resize(placement);
                self.change([]);
            }
            (ResizeStep::Override(held), _) if *held >= attempt => {
                self.resizes.pending.entry(placement.to_owned()).and_modify(|resize| resize.seal.attempt = *held);
                self.begin_attempt(placement, None, None);
            }
            (ResizeStep::Withdraw(sealed), Some(_)) if self.is_withdrawing(placement) && sealed.iter().eq(old) => {
                self.remove_newest_epoch(placement);
                self.begin_attempt(placement, None, None);
            }
            (ResizeStep::Lift, Some(_)) => self.begin_attempt(placement, None, None),
            (ResizeStep::Seal(border, delayed_by), _)
                if self.is_prepared(resize) && self.split_newest(placement, *border).is_some() =>
            {
                self.begin_attempt(placement, Some(*border), delayed_by.clone());
            }
            (ResizeStep::Publish { sealed, now }, Some(border))
                if sealed.iter().eq(old) || Mutant::PublishUnsealed.is_planted() =>
            {
                let delayed_by = resize.delayed_by.clone();
                let epoch = self.publish_resize(placement, border).ok_or(refused)?;
                self.change([]);
                self.resizes.published.insert(epoch, Publication { time: *now, delayed_by, border });
            }
            _ => return Err(refused),
        }
        Ok(Reply::Done)
    }

    /// True if the resize has new shards, and the groups of all of them exist.
    pub fn is_prepared(&self, resize: &Resize) -> bool {
        !resize.is_cancelled()
            && resize.shards.iter().all(|id| self.shards[id].former.is_none() && !self.recoveries().contains_key(id))
    }

    /// Ends the newest epoch at `border`, and gives all later time to the new shards. Checks no seals. Returns the new
    /// epoch, or `None` without a change if there are no new shards or the border is outside the newest epoch.
    pub(crate) fn publish_resize(&mut self, placement: &str, border: Timestamp) -> Option<EpochId> {
        self.resizes().get(placement).filter(|resize| !resize.is_cancelled())?;
        let (ended, range) = self.split_newest(placement, border)?;
        let resize = self.resizes.pending.remove(placement)?;
        let id = self.next_epoch();
        self.epochs.insert(ended.id, ended);
        self.epochs.insert(id, Epoch { id, range, table: slot_table(&resize.shards) });
        self.placement_epochs.insert(id, resize.epoch);
        self.changed.extend([Section::Epochs, Section::PlacementEpochs, Section::Resizes]);
        Some(id)
    }

    /// Returns the newest epoch as it would be if it ended at `border`, and the time after it.
    fn split_newest(&self, placement: &str, border: Timestamp) -> Option<(Epoch, TimeRange)> {
        let newest = self.newest_epoch(placement)?;
        let range = TimeRange::new(newest.range.start(), border).ok()?;
        Some((Epoch { range, ..newest.clone() }, TimeRange::new(border, newest.range.end()).ok()?))
    }

    /// Returns a contradiction in the epochs and resizes, if there is one.
    pub(crate) fn wrong_resize(&self) -> Option<&'static str> {
        let published = self.epochs.values().flat_map(|epoch| epoch.table.shards());
        let mut owned: Vec<&ShardId> =
            published.chain(self.resizes().values().flat_map(|resize| &resize.shards)).collect();
        owned.sort_unstable();
        match () {
            () if !owned.into_iter().eq(self.shards.keys()) => Some("a shard is not in exactly one epoch"),
            () if !self.placements.keys().all(|name| self.covers_all_time(name)) => Some("a time has no single epoch"),
            () if !self.resizes().keys().all(|name| self.placements.contains_key(name)) => {
                Some("an unknown placement is resized")
            }
            () => None,
        }
    }

    fn covers_all_time(&self, placement: &str) -> bool {
        let mut ranges = self.epochs_of(placement).into_iter().map(|epoch| epoch.range);
        let end = ranges.try_fold(Timestamp::MIN, |end, range| (range.start() == end).then_some(range.end()));
        end == Some(Timestamp::END)
    }
}

#[cfg(test)]
pub(crate) mod tests;
