//! Decides the next step of a resize from the replies of its old shards.

use std::collections::BTreeMap;

use meridian_types::{DatabaseId, Mutant, ShardId, Timestamp};

use super::{FuturePoint, Resize, ResizeStep};
use crate::catalogue::Catalogue;

const SECOND: i64 = 1_000_000_000;
/// Number of failed attempts after which the lead time stops doubling.
const DOUBLINGS_MAX: u32 = 4;

/// Shards that hold the seal of the present attempt, each with the newest point that it has ever stored.
pub type SealReplies = BTreeMap<ShardId, Option<(Timestamp, DatabaseId)>>;

impl Resize {
    /// Returns the least time between the choice of a border and the border. It grows with each failed attempt, so that
    /// a short `start_in` also succeeds over slow links.
    pub fn lead_time(&self) -> std::time::Duration {
        std::time::Duration::from_nanos(self.lead_nanos().unsigned_abs())
    }

    fn lead_nanos(&self) -> i64 {
        self.start_in.nanos().max(SECOND << self.failures.min(DOUBLINGS_MAX))
    }
}

impl Catalogue {
    /// Returns the step that follows these replies to the present attempt; `None` if the resize has to wait.
    pub fn next_resize_step(&self, placement: &str, replies: &SealReplies, now: Timestamp) -> Option<ResizeStep> {
        let resize = self.resizes().get(placement)?;
        let is_complete = replies.keys().eq(self.newest_shards(placement));
        let newest = replies.values().flatten().max().copied();
        let answered = replies.keys().copied().collect();
        match resize.seal.border {
            // The shards that did answer must not refuse points for as long as another one is down.
            Some(_) if !is_complete && !Mutant::PublishUnsealed.is_planted() => Some(ResizeStep::Lift),
            Some(_) if newest.is_none() && self.is_withdrawing(placement) => Some(ResizeStep::Withdraw(answered)),
            Some(_) if resize.is_cancelled() => Some(ResizeStep::Lift),
            Some(border) if newest.is_none_or(|(time, _)| time < border) => {
                Some(ResizeStep::Publish { sealed: answered, now })
            }
            Some(_) => Some(self.seal_after(placement, newest, now).unwrap_or(ResizeStep::Lift)),
            None if !is_complete => None,
            None if resize.is_cancelled() => Some(ResizeStep::End(answered)),
            None => self.seal_after(placement, newest, now),
        }
    }

    fn seal_after(
        &self,
        placement: &str,
        newest: Option<(Timestamp, DatabaseId)>,
        now: Timestamp,
    ) -> Option<ResizeStep> {
        self.resizes().get(placement).filter(|resize| self.is_prepared(resize))?;
        self.next_border(placement, newest, now).map(|(border, delayed_by)| ResizeStep::Seal(border, delayed_by))
    }

    /// Returns the border of a resize whose old shards have this newest point, and the point if it delays the border.
    pub fn next_border(
        &self,
        placement: &str,
        newest: Option<(Timestamp, DatabaseId)>,
        now: Timestamp,
    ) -> Option<(Timestamp, Option<FuturePoint>)> {
        let border = self.border_after(placement, newest.map_or(now, |(time, _)| time.max(now)))?;
        // The clocks of writers are often a little ahead.
        let expected = now.max(self.newest_epoch(placement)?.range.start()).saturating_add(SECOND);
        let delayed_by = newest.filter(|(time, _)| *time > expected).map(|(time, id)| FuturePoint {
            database: self.database_by_id(id).map_or_else(|| id.to_string(), |database| database.name.clone()),
            time,
        });
        Some((border, delayed_by))
    }

    /// Returns the first whole second that lies a resize's lead time after `latest`, and after all earlier borders.
    /// `None` if that is beyond the range of timestamps.
    pub fn border_after(&self, placement: &str, latest: Timestamp) -> Option<Timestamp> {
        let resize = self.resizes().get(placement)?;
        let previous = resize.seal.border.unwrap_or(self.newest_epoch(placement)?.range.start());
        let nanos = latest.max(previous).nanos().checked_add(resize.lead_nanos())?.checked_add(SECOND - 1)?;
        Timestamp::new(nanos - nanos.rem_euclid(SECOND)).ok().filter(|border| *border < Timestamp::END)
    }
}
