//! Faults and operations that hit a resize at one of its steps, each with the requests that it puts at risk.

use futures::future::try_join_all;
use meridian_trial::ClientOutcome;
use meridian_trial::moves::begin_move;

use super::clients::{ResizeClients, WriteForm};
use super::operator::ResizeOperator;
use super::steps::{MOVE, NO_CATALOGUE, ROUTER_OUTAGE, ResizeStep};
use crate::checks::Checked;
use crate::cluster::HostFault;
use crate::scenarios::pods::{QueryKind, RowScope};
use crate::scenarios::testbed::{OPERATOR, TestCluster, Testbed, leading_host};

/// The router that is kept from learning of a resize. The operator uses the other one.
const OUTDATED_ROUTER: usize = 0;
const CURRENT_ROUTER: usize = 1;

/// The parties of a resize, as they were just before it.
pub(super) struct ResizeDisturbance<'a> {
    bed: &'a Testbed,
    cluster: &'a TestCluster<'a>,
    clients: &'a ResizeClients<'a>,
    operator: &'a ResizeOperator<'a>,
    catalogue_leader: String,
    /// Leader of a shard that is to be sealed.
    shard_leader: String,
}

impl<'a> ResizeDisturbance<'a> {
    pub(super) async fn prepare(operator: &'a ResizeOperator<'a>) -> Checked<Self> {
        let clients = operator.clients;
        let ResizeClients { bed, cluster, .. } = *clients;
        let newest = operator.wait_for_end().await?.epochs.pop().expect("the operator has checked the epochs");
        let status = cluster.wait_healthy().await?;
        let catalogue_leader = leading_host(&status, 0);
        let shard_leader = leading_host(&status, bed.pick(&newest.shards));
        Ok(Self { bed, cluster, clients, operator, catalogue_leader, shard_leader })
    }

    /// Draws a disturbance. Most begin with `step`; the others need a certain one.
    pub(super) async fn strike(&self, step: ResizeStep) -> Checked {
        let bed = self.bed;
        // Few resizes come to this step.
        if step == ResizeStep::Lifting && bed.rng.chance(0.5) {
            return self.crash(step).await;
        }
        if self.operator.has_one_catalogue_voter.get() && bed.rng.chance(0.4) {
            return self.lose_catalogue().await;
        }
        match bed.rng.below(16) {
            0..5 => self.crash(step).await,
            5..9 => self.keep_old_map().await,
            9 | 10 => self.race_with_seal().await,
            11 | 12 => self.lose_router(step).await,
            13 | 14 if self.cluster.nodes.len() > 3 => self.move_replicas(step).await,
            _ => {
                self.reaches(step).await;
                self.write_under(HostFault::draw(self.cluster)).await
            }
        }
    }

    pub(super) async fn crash(&self, step: ResizeStep) -> Checked {
        let bed = self.bed;
        if step == ResizeStep::Lifting && !self.stall_seals().await || !self.reaches(step).await {
            return Ok(());
        }
        // A step is a few messages and syncs long.
        bed.sleep_ms(0..2 << bed.rng.below(5)).await;
        let victims = match bed.rng.below(4) {
            0 => self.cluster.nodes.clone(),
            1 => vec![self.shard_leader.clone()],
            _ => vec![self.catalogue_leader.clone()],
        };
        bed.count(step.crash_situation());
        self.write_under(HostFault::PowerLoss(victims)).await
    }

    /// Holds the seals until the catalogue's leader gives up on them, after half its lead time of a second. Otherwise
    /// the publication outruns most cancellations, and no seal is lifted. Returns false if no seal is sent.
    async fn stall_seals(&self) -> bool {
        let is_sealing = self.reaches(ResizeStep::Sealing).await;
        if is_sealing {
            let others = self.cluster.nodes.iter().filter(|node| **node != self.catalogue_leader).cloned().collect();
            HostFault::Pause(self.catalogue_leader.clone(), others).last_ms(self.bed, 510..600).await;
        }
        is_sealing
    }

    async fn write_under(&self, fault: HostFault) -> Checked {
        tokio::join!(fault.last_ms(self.bed, 50..1_500), self.clients.write_across_border(self.clients.any_router())).1
    }

    /// Holds the messages between a router and the nodes until a resize has ended. Meanwhile the router plans requests
    /// by its old map.
    async fn keep_old_map(&self) -> Checked {
        let clients = self.clients;
        let pause = HostFault::Pause(self.cluster.routers[OUTDATED_ROUTER].clone(), self.cluster.nodes.clone());
        self.reaches(ResizeStep::Sealing).await;
        pause.set(self.bed, true).await;
        self.operator.wait_for_end().await?;
        let border = clients.border();
        clients.write(WriteForm::Rows, CURRENT_ROUTER, clients.row_of_every_pod(border + 1)).await?;
        // By the old map, the same id names other frames.
        let form = self.bed.pick(&[WriteForm::KeyedLines, WriteForm::Rows]);
        clients.write(form, CURRENT_ROUTER, clients.draw_rows(&[border - 1, border])).await?;
        let (repeated, _) = clients.acknowledged.borrow().last().cloned().expect("one was just acknowledged");
        clients.overwrite(CURRENT_ROUTER, &[&repeated]).await?;
        let beyond = RowScope { times: border + self.bed.pick(&[-1, 0, 1])..border + 2, ..RowScope::ALL };
        let release = async {
            self.bed.sleep_ms(80..150).await;
            pause.set(self.bed, false).await;
            Ok(())
        };
        tokio::try_join!(
            release,
            clients.send_until_acknowledged(OUTDATED_ROUTER, &repeated),
            clients.select(OUTDATED_ROUTER, beyond.clone()),
            clients.ask(OUTDATED_ROUTER, self.bed.pick(&QueryKind::ALL), beyond.clone()),
            clients.delete(OUTDATED_ROUTER, clients.draw_part(beyond.times.clone())),
            clients.write_across_border(OUTDATED_ROUTER),
            async { if self.bed.rng.chance(0.5) { clients.write_two_frames(OUTDATED_ROUTER).await } else { Ok(()) } },
        )
        .map(drop)
    }

    /// Delays the seal of one shard, so that rows at the border reach it first, while other shards refuse theirs.
    async fn race_with_seal(&self) -> Checked {
        self.reaches(ResizeStep::Sealing).await;
        let clients = self.clients;
        let delay = HostFault::Pause(self.shard_leader.clone(), vec![self.catalogue_leader.clone()]);
        let rows = clients.row_of_every_pod(clients.border());
        tokio::try_join!(self.write_under(delay), clients.write(WriteForm::KeyedLines, clients.any_router(), rows))
            .map(drop)
    }

    /// Kills or silences a router in the middle of writes. It stays away until both `Writer`s have stored their rows.
    async fn lose_router(&self, step: ResizeStep) -> Checked {
        let bed = self.bed;
        let clients = self.clients;
        self.reaches(step).await;
        let router = bed.pick(&self.cluster.routers);
        let outage =
            bed.pick(&[HostFault::PowerLoss(vec![router.clone()]), HostFault::Pause(router, vec![OPERATOR.into()])]);
        let times = [clients.border() - 1, clients.border()];
        let writes = [0, 1].map(async |writer| {
            let rows = clients.draw_rows(&times);
            clients.write(WriteForm::Writer, writer, rows.clone()).await?;
            // A silent router gets the first rows when it returns, and must not bring them back.
            clients
                .write(WriteForm::Writer, writer, rows.iter().map(|row| clients.row(row.pod, row.time)).collect())
                .await
        });
        let failing = async {
            bed.sleep_ms(0..25).await;
            outage.set(bed, true).await;
        };
        tokio::join!(try_join_all(writes), failing).0?;
        outage.set(bed, false).await;
        bed.count(ROUTER_OUTAGE);
        Ok(())
    }

    async fn move_replicas(&self, step: ResizeStep) -> Checked {
        self.reaches(step).await;
        let router = format!("{}:7171", self.cluster.routers[CURRENT_ROUTER]);
        for _ in 0..3 {
            if begin_move(&self.bed.env, &router, |_, _| true).await.is_some() {
                self.bed.count(MOVE);
            }
        }
        self.clients.write_across_border(self.clients.any_router()).await
    }

    /// Takes the catalogue away between the seals and the publication. The time before the border must stay in service.
    async fn lose_catalogue(&self) -> Checked {
        let clients = self.clients;
        if !self.reaches(ResizeStep::Publishing).await {
            return Ok(());
        }
        let outage = HostFault::PowerLoss(vec![self.catalogue_leader.clone()]);
        outage.set(self.bed, true).await;
        let border = clients.steps.attempted_borders().pop().expect("seals come before the publication");
        let router = clients.any_router();
        clients.write(WriteForm::KeyedLines, router, clients.row_of_every_pod(border - 1)).await?;
        let beyond = clients.draw_rows(&[border]);
        let across = clients.draw_rows(&[border - 1, border]);
        let (outcome, ..) = tokio::try_join!(
            clients.post_once(router, &beyond),
            clients.post_once(router, &across),
            clients.write(WriteForm::Rows, router, clients.draw_rows(&[border - 1])),
            clients.select(router, RowScope { times: 0..border, ..RowScope::ALL }),
        )?;
        if outcome == ClientOutcome::Refused {
            self.bed.count(NO_CATALOGUE);
        }
        outage.set(self.bed, false).await;
        Ok(())
    }

    async fn reaches(&self, step: ResizeStep) -> bool {
        self.clients.steps.reaches(step).await
    }
}
