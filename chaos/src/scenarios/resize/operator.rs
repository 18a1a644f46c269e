//! The operator who changes the number of shards. Checks every list of epochs that the cluster shows.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use meridian_meta::{PLACEMENT_CATALOGUE, PLACEMENT_DEFAULT};
use meridian_proto::v1;
use meridian_trial::call::call;
use meridian_types::{Code, Failure, TimeRange};

use super::SECOND;
use super::clients::ResizeClients;
use super::steps::{CANCELLED, DELAYED_BORDER, FEWER_SHARDS, LATER_ATTEMPT, MORE_SHARDS, ResizeStep, SECOND_REFUSED};
use crate::checks::{Checked, violation};
use crate::scenarios::testbed::{Testbed, is_transient, must_succeed};

const SHARDS_MAX: u32 = 3;

pub(crate) struct ResizeOperator<'a> {
    pub(crate) clients: &'a ResizeClients<'a>,
    pub(super) has_one_catalogue_voter: Cell<bool>,
    bed: &'a Testbed,
    /// The epoch of each shard that was ever published.
    epochs: RefCell<BTreeMap<u32, u32>>,
}

impl<'a> ResizeOperator<'a> {
    pub(crate) fn new(clients: &'a ResizeClients<'a>) -> Self {
        Self { clients, has_one_catalogue_voter: Cell::new(false), bed: clients.bed, epochs: RefCell::default() }
    }

    /// Lets a small cluster lose the majority of its catalogue while all shards keep theirs.
    pub(super) async fn leave_one_catalogue_voter(&self) -> Checked {
        let placement = v1::Placement { name: PLACEMENT_CATALOGUE.into(), anywhere: 1, ..Default::default() };
        self.bed.retry("placement apply", async || self.apply_placement(placement.clone(), None).await).await?;
        self.has_one_catalogue_voter.set(true);
        Ok(())
    }

    /// Changes the number of shards, and waits for the end. A cancellation that comes too late is a second resize.
    pub(crate) async fn resize(&self, cancels: bool) -> Checked {
        let bed = self.bed;
        let before = self.wait_for("a list", |_| true).await?;
        let mut wanted = bed.pick(&Vec::from_iter((1..=SHARDS_MAX).filter(|shards| *shards != before.shards)));
        bed.retry("placement apply", async || self.apply(wanted).await).await?;
        if cancels {
            self.clients
                .steps
                .reaches(bed.pick(&[ResizeStep::Forming, ResizeStep::Sealing, ResizeStep::Sealing]))
                .await;
            wanted = before.shards;
            bed.retry("a cancellation", async || self.apply(wanted).await).await?;
        } else if bed.rng.chance(0.3) {
            match self.apply(SHARDS_MAX + 1).await {
                Err(failure) if failure.code == Code::Resizing => bed.count(SECOND_REFUSED),
                // The first resize may have ended before.
                Err(failure) if is_transient(&failure) => return self.wait_for_end().await.map(drop),
                outcome => wanted = must_succeed("a second resize", outcome).map(|()| SHARDS_MAX + 1)?,
            }
        }
        let after = self.wait_for_end().await?;
        if after.shards != wanted {
            return Err(violation(format!("{wanted} shards were applied last, and the result is {after:?}")));
        }
        if after.epochs.len() == before.epochs.len() {
            bed.count(CANCELLED);
            return Ok(());
        }
        if !cancels
            && BTreeSet::from_iter(self.clients.steps.attempted_borders()).len()
                > after.epochs.len() - before.epochs.len()
        {
            bed.count(LATER_ATTEMPT);
        }
        if wanted != before.shards {
            bed.count(if wanted > before.shards { MORE_SHARDS } else { FEWER_SHARDS });
        }
        if after.epochs.last().is_some_and(|epoch| epoch.delayed_by.is_some()) {
            bed.count(DELAYED_BORDER);
        }
        Ok(())
    }

    /// Resizes while no client writes. Returns the id of the new epoch.
    pub(super) async fn add_empty_epoch(&self, start_in: i64) -> Checked<u32> {
        let shards = self.wait_for_end().await?.shards % SHARDS_MAX + 1;
        self.bed.retry("placement apply", async || self.apply_in(shards, start_in).await).await?;
        Ok(self.wait_for_end().await?.epochs.pop().expect("the epochs were checked").id)
    }

    /// Tries to withdraw the newest epoch. Returns true if it is gone.
    pub(super) async fn withdraw(&self, epoch: u32) -> Checked<bool> {
        let withdrawing = self.bed.retry("placement withdraw", async || {
            let request = v1::WithdrawBorderRequest { placement: PLACEMENT_DEFAULT.into(), epoch, dry_run: false };
            match call(&self.bed.env, self.clients.cluster.admin().withdraw_border(request)).await {
                // The epoch has a point, or an earlier try is still lifting its seals.
                Err(failure) if matches!(failure.code, Code::BadRequest | Code::Resizing) => Ok(()),
                outcome => outcome.map(drop),
            }
        });
        withdrawing.await?;
        let is_withdrawn = self.wait_for_end().await?.epochs.iter().all(|listed| listed.id != epoch);
        if is_withdrawn {
            self.clients.borders.borrow_mut().pop();
        }
        Ok(is_withdrawn)
    }

    async fn apply(&self, shards: u32) -> Result<(), Failure> {
        self.apply_in(shards, SECOND).await
    }

    async fn apply_in(&self, shards: u32, start_in: i64) -> Result<(), Failure> {
        let anywhere = self.clients.cluster.plan.replication;
        let placement = v1::Placement { name: PLACEMENT_DEFAULT.into(), shards, anywhere, ..Default::default() };
        let outcome = self.apply_placement(placement, Some(start_in)).await;
        tracing::info!(shards, ?outcome, "placement apply");
        outcome
    }

    async fn apply_placement(&self, placement: v1::Placement, start_in: Option<i64>) -> Result<(), Failure> {
        let request = v1::ApplyPlacementRequest { placement: Some(placement), start_in };
        call(&self.bed.env, self.clients.cluster.admin().apply_placement(request)).await.map(drop)
    }

    pub(super) async fn wait_for_end(&self) -> Checked<v1::Placement> {
        self.wait_for("the end of a resize", |placement| placement.resize.is_none()).await
    }

    /// Returns the placement once it is as wanted, and tells the clients its borders.
    pub(super) async fn wait_for(
        &self,
        goal: &str,
        is_reached: impl Fn(&v1::Placement) -> bool,
    ) -> Checked<v1::Placement> {
        let listing = self.bed.retry(goal, async || {
            let mut admin = self.clients.cluster.admin();
            let list = call(&self.bed.env, admin.list_placements(v1::ListPlacementsRequest {})).await?.placements;
            let placement = list.into_iter().find(|placement| placement.name == PLACEMENT_DEFAULT).unwrap_or_default();
            self.learn(&placement.epochs)
                .map_err(|why| Failure::new(Code::Internal, format!("{why}: {placement:?}")))?;
            if is_reached(&placement) {
                Ok(placement)
            } else {
                Err(Failure::new(Code::NotReady, format!("{placement:?}")))
            }
        });
        listing.await
    }

    fn learn(&self, epochs: &[v1::PlacementEpoch]) -> Result<(), &'static str> {
        let all = v1::TimeRange::from(TimeRange::ALL);
        let ranges = Vec::from_iter(epochs.iter().filter_map(|epoch| epoch.range));
        if ranges.iter().try_fold(all.start, |end, range| (range.start == end).then_some(range.end)) != Some(all.end) {
            return Err("some time has no epoch, or two");
        }
        let mut known = self.epochs.borrow_mut();
        if epochs
            .iter()
            .any(|epoch| epoch.shards.iter().any(|shard| *known.entry(*shard).or_insert(epoch.id) != epoch.id))
        {
            return Err("a shard id is used again");
        }
        let mut borders = self.clients.borders.borrow_mut();
        borders.extend(ranges[1..].iter().map(|range| range.start));
        borders.sort_unstable();
        borders.dedup();
        if borders.len() >= BTreeSet::from_iter(known.values()).len() {
            return Err("a published border has moved");
        }
        Ok(())
    }

    /// Waits until the nodes run the shards of the published epochs, and no cancelled or expired ones.
    pub(super) async fn wait_for_cleanup(&self) -> Checked {
        let epochs = self.wait_for_end().await?.epochs;
        let published = BTreeSet::from_iter(epochs.into_iter().flat_map(|epoch| epoch.shards));
        let waiting = self.bed.retry("the removal of replicas", async || {
            let status = self.clients.cluster.status(1).await?;
            let groups = status.nodes.iter().flat_map(|node| &node.groups).map(|replica| replica.group);
            let running = BTreeSet::from_iter(groups.filter(|group| *group != 0));
            let text = format!("the shards {published:?} are published, and {running:?} run");
            if running == published { Ok(()) } else { Err(Failure::new(Code::NotReady, text)) }
        });
        waiting.await
    }
}
