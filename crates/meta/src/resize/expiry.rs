//! Removes the oldest epoch of a placement once no database keeps any of its points.

use meridian_types::limits::SESSION_AHEAD_NANOS_MAX;
use meridian_types::{EpochId, TimeRange, Timestamp};

use crate::catalogue::Catalogue;
use crate::reply::{Refused, Reply};
use crate::sections::Section;

/// Longest wait for the time of a publication. One that is further ahead comes from a clock that was once wrong, and
/// could keep the shards for years.
const PUBLICATION_WAIT_NANOS_MAX: i64 = 3_600 * 1_000_000_000;

impl Catalogue {
    /// Returns the time before which a request may have been applied by removed shards without knowing this epoch. A
    /// repetition of it could not be recognised. `None` unless the epoch before this one was removed.
    pub fn request_floor(&self, epoch: EpochId) -> Option<Timestamp> {
        self.resizes.request_floors.get(&epoch).copied()
    }

    /// Returns the time from which the shards of a placement before `border` can go; `None` if their points never
    /// expire. However short the retention, they stay for as long as a request id may be ahead of the clock.
    pub fn expiry(&self, placement: &str, border: Timestamp) -> Option<Timestamp> {
        let mut longest = SESSION_AHEAD_NANOS_MAX;
        for database in self.databases.values().filter(|database| database.placement == placement) {
            let nanos = match database.retention.nanos() {
                _ if self.kept_from(database.id) >= Some(border) => 0,
                0 => return None,
                nanos => nanos,
            };
            longest = longest.max(nanos);
        }
        Some(border.saturating_add(longest)).filter(|time| *time < Timestamp::END)
    }

    /// Returns the oldest epoch of each placement, if it can be removed at `now`.
    pub fn expired_epochs(&self, now: Timestamp) -> Vec<EpochId> {
        // The databases of a restore are not listed yet.
        let placements = self.placements.keys().filter(|_| self.restores().is_empty());
        let expired = placements.filter_map(|name| match self.epochs_of(name).as_slice() {
            [oldest, next, ..] => {
                let due = self.expiry(name, oldest.range.end())?.max(self.knows_requests_from(next.id, now));
                (due <= now).then_some(oldest.id)
            }
            _ => None,
        });
        expired.collect()
    }

    /// Checks the expiry again, because a database may have been created or altered since the command was made.
    pub(crate) fn expire_epoch(&mut self, epoch: EpochId, now: Timestamp) -> Result<Reply, Refused> {
        if !self.expired_epochs(now).contains(&epoch) {
            return Err(Refused::NotExpired(epoch));
        }
        let placement = self.placement_of_epoch(epoch).to_owned();
        let next = self.epochs_of(&placement)[1].id;
        let floor = self.knows_requests_from(next, now).max(self.request_floor(epoch).unwrap_or(Timestamp::MIN));
        self.resizes.request_floors.insert(next, floor);
        self.remove_oldest_epoch(&placement);
        self.change([]);
        Ok(Reply::Done)
    }

    /// Returns a time after the ids of all requests from before an epoch was published. The epoch before it stays until
    /// then, because a floor in the future would refuse new requests too.
    fn knows_requests_from(&self, epoch: EpochId, now: Timestamp) -> Timestamp {
        let published = self.publication(epoch).map(|record| record.time);
        let credible = published.filter(|time| *time <= now.saturating_add(PUBLICATION_WAIT_NANOS_MAX));
        credible.map_or(now, |time| time.saturating_add(SESSION_AHEAD_NANOS_MAX))
    }

    /// Removes the oldest of several epochs with its shards, and gives its time to the next one.
    pub(crate) fn remove_oldest_epoch(&mut self, placement: &str) {
        let mut epochs = self.epochs_of(placement).into_iter();
        let Some((oldest, mut next)) = epochs.next().zip(epochs.next()) else { return };
        self.remove_epoch(&oldest);
        next.range = TimeRange::new(oldest.range.start(), next.range.end()).expect("epochs are in the order of time");
        self.epochs.insert(next.id, next);
        // Otherwise a longer retention or a slow clock would let a repeated write store its points a second time.
        for database in self.databases.values().filter(|database| database.placement == placement) {
            let kept_from = self.kept_from.entry(database.id).or_insert(Timestamp::MIN);
            *kept_from = oldest.range.end().max(*kept_from);
        }
        self.changed.insert(Section::KeptFrom);
    }
}
