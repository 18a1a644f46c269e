//! Takes back a published border whose shards are empty. It runs as a cancelled resize with a seal: the newest shards
//! are sealed at their own start, and are removed if they hold no point. Either way, the seals of the shards that are
//! then the newest get lifted. Why: docs/internals/design/resizing.md.

use meridian_types::{Duration, EpochId, TimeRange, Timestamp};

use super::{Resize, Seal};
use crate::catalogue::Catalogue;
use crate::reply::{Refused, Reply};
use crate::sections::Section;

/// Lead time of a withdrawal. It only decides how long the shards may take to answer.
const LEAD_NANOS: i64 = 10 * 1_000_000_000;

impl Catalogue {
    pub(crate) fn begin_withdrawal(&mut self, placement: &str, epoch: EpochId) -> Result<Reply, Refused> {
        let refused = |why: &str| Refused::Placement { name: placement.to_owned(), why: why.to_owned() };
        let newest = self.newest_epoch(placement).ok_or_else(|| Refused::NoPlacement(placement.to_owned()))?.id;
        if epoch > newest || epoch == newest && self.is_withdrawing(placement) {
            return Ok(Reply::Done);
        }
        if epoch != newest {
            return Err(refused("only its last border can be withdrawn, and there is a newer one"));
        }
        let (border, origin) = (self.last_border(placement))
            .zip(self.placement_epochs.get(&epoch).cloned())
            .ok_or_else(|| refused("it has no border: it was never resized, or its old shards have expired"))?;
        self.check_not_resizing(placement)?;
        // A restore routes its rows by the epochs with which it began.
        self.restores().values().try_for_each(|restore| self.check_not_restoring(restore.name.as_deref()))?;
        self.change([Section::Resizes]);
        let resize = Resize {
            shards: Vec::new(),
            seal: Seal { attempt: self.version(), border: Some(border) },
            delayed_by: None,
            start_in: Duration::from_nanos(LEAD_NANOS).unwrap_or_default(),
            failures: 0,
            epoch: origin,
        };
        self.resizes.pending.insert(placement.to_owned(), resize);
        Ok(Reply::Done)
    }

    /// True if the present attempt seals the newest shards at their own start. It ends if the epoch before expires.
    pub(super) fn is_withdrawing(&self, placement: &str) -> bool {
        let cancelled = self.resizes().get(placement).filter(|resize| resize.is_cancelled());
        cancelled
            .and_then(|resize| resize.seal.border)
            .is_some_and(|border| Some(border) == self.last_border(placement))
    }

    fn last_border(&self, placement: &str) -> Option<Timestamp> {
        Some(self.newest_epoch(placement)?.range.start()).filter(|start| *start > Timestamp::MIN)
    }

    /// Removes the newest of several epochs with its shards, and gives its time to the one before.
    pub(super) fn remove_newest_epoch(&mut self, placement: &str) {
        let mut epochs = self.epochs_of(placement).into_iter().rev();
        let Some((newest, mut previous)) = epochs.next().zip(epochs.next()) else { return };
        self.remove_epoch(&newest);
        previous.range =
            TimeRange::new(previous.range.start(), newest.range.end()).expect("epochs are in the order of time");
        self.epochs.insert(previous.id, previous);
    }
}
