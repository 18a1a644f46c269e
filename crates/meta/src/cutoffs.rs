//! Finds and repairs the times before which writes are refused, where a wrong clock has left them in the future.

use meridian_types::limits::CLOCK_OFFSET_NANOS_MAX;
use meridian_types::{DatabaseId, Timestamp};

use crate::catalogue::Catalogue;
use crate::reply::Reply;
use crate::sections::Section;

/// A cutoff counts as wrong if it is this far ahead. It may come from a node whose time was a little ahead, and be
/// judged by one whose time is a little behind.
pub const CUTOFF_TOLERANCE_NANOS: i64 = 2 * CLOCK_OFFSET_NANOS_MAX;

impl Catalogue {
    /// Returns the latest cutoff that the settings of a database explain at `now`; `None` if it does not exist.
    pub fn expected_cutoff(&self, database: DatabaseId, now: Timestamp) -> Option<Timestamp> {
        let retained = match self.database_by_id(database)?.retention.nanos() {
            0 => Timestamp::MIN,
            retention => now.saturating_add(-retention),
        };
        let kept_from = self.kept_from(database).filter(|time| !is_future(*time, now));
        Some(retained.max(kept_from.unwrap_or(Timestamp::MIN)))
    }

    /// Returns the future times before which the catalogue refuses the points of a database, or else request ids.
    pub fn future_cutoffs(&self, now: Timestamp) -> impl Iterator<Item = (Option<DatabaseId>, Timestamp)> {
        let points = self.kept_from.iter().map(|(database, time)| (Some(*database), *time));
        let requests = self.resizes.request_floors.values().map(|time| (None, *time));
        points.chain(requests).filter(move |(_, time)| is_future(*time, now))
    }

    pub(crate) fn repair_cutoffs(&mut self, now: Timestamp) -> Reply {
        if self.future_cutoffs(now).next().is_some() {
            // The rows that the wrong clock has expired may be written again.
            self.kept_from.retain(|_, time| !is_future(*time, now));
            self.resizes.request_floors.values_mut().filter(|time| is_future(**time, now)).for_each(|time| *time = now);
            self.change([Section::KeptFrom, Section::Resizes]);
        }
        Reply::Done
    }
}

fn is_future(time: Timestamp, now: Timestamp) -> bool {
    time > now.saturating_add(CUTOFF_TOLERANCE_NANOS)
}

#[cfg(test)]
mod tests {
    use meridian_types::Duration;

    use super::*;
    use crate::catalogue::Database;

    const DAY: i64 = 86_400_000_000_000;

    #[test]
    fn a_repair_takes_back_only_what_lies_in_the_future() {
        let (mut catalogue, day) = (Catalogue::default(), |days| Timestamp::new(days * DAY).unwrap());
        for (id, kept_from) in [(1, 95), (2, 465)] {
            let (id, retention) = (DatabaseId(id), Duration::from_nanos(30 * DAY).unwrap());
            let (name, placement) = (id.to_string(), String::new());
            catalogue
                .databases
                .insert(id, Database { id, name, shard_by: None, retention, future: retention, placement });
            catalogue.kept_from.insert(id, day(kept_from));
        }
        catalogue.resizes.request_floors.insert(meridian_types::EpochId(1), day(465));
        let expected = |catalogue: &Catalogue| [1, 2, 3].map(|id| catalogue.expected_cutoff(DatabaseId(id), day(100)));
        assert_eq!(expected(&catalogue), [Some(day(95)), Some(day(70)), None]);
        let future = Vec::from_iter(catalogue.future_cutoffs(day(100)));
        assert_eq!(future, [(Some(DatabaseId(2)), day(465)), (None, day(465))]);

        catalogue.repair_cutoffs(day(100));
        assert_eq!([1, 2].map(|id| catalogue.kept_from(DatabaseId(id))), [Some(day(95)), None]);
        assert_eq!(catalogue.request_floor(meridian_types::EpochId(1)), Some(day(100)));
        let version = catalogue.version();
        catalogue.repair_cutoffs(day(100));
        assert_eq!(catalogue.version(), version);
    }
}
