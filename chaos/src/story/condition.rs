//! Conditions of a story, as they can be seen from outside.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_env::Instant;
use meridian_trial::{TrialError, Violation, checksums, wait_settled};
use meridian_types::NodeId;

use super::{LOOK_EVERY, StoryError, StoryRunner};
use crate::cluster::HostState;
use crate::script::{Condition, State};

/// Time between two looks at a group that should keep its leader.
const WATCH_EVERY: Duration = Duration::from_secs(1);
/// Longest time until equal replicas show equal hashes.
const HASH_MAX: Duration = Duration::from_secs(5);

impl StoryRunner {
    /// Waits until a condition holds, for at most `span`.
    pub(super) async fn until(&mut self, condition: &Condition, span: Duration) -> Result<(), StoryError> {
        let until = self.env.clock.now() + span;
        match condition {
            Condition::ReplicasAlike {} => self.replicas_alike(until).await,
            Condition::Metric { name, process, number } => {
                let host = self.process(process).await?;
                let (name, number) = (name.0.clone(), number.0);
                self.poll(until, async |teller: &mut Self| teller.sight.metric(&host, &name, number).await).await
            }
            Condition::Leads { node, place } => {
                let (host, group) = (self.node(node).await?, self.people.group(place)?);
                self.poll(until, async |teller: &mut Self| teller.sight.leads(&host, group).await).await
            }
            Condition::LeadsNothing { node } => {
                let host = self.node(node).await?;
                self.poll(until, async |teller: &mut Self| teller.sight.leads_nothing(&host).await).await
            }
            Condition::HasCopy { node, place } | Condition::HasNoCopy { node, place } => {
                let (host, group) = (self.node(node).await?, self.people.group(place)?);
                let wanted = matches!(condition, Condition::HasCopy { .. });
                self.poll(until, async |teller: &mut Self| match teller.sight.role(&host, group).await {
                    Some(_) if wanted => Ok(()),
                    None if !wanted => Ok(()),
                    role => Err(format!("its role is {role:?}")),
                })
                .await
            }
            Condition::IsForgotten { node } => {
                let host = self.node(node).await?;
                let id = self.sight.id(&host);
                match self.poll(until, async |teller: &mut Self| teller.people.copies_of_forgotten(id).await).await? {
                    0 => Ok(()),
                    copies => {
                        let why = format!("{host} is forgotten, and still holds {copies} copies");
                        Err(TrialError::from(Violation::Other(why)).into())
                    }
                }
            }
            Condition::HasVoters { place, voters } => {
                let group = self.people.group(place)?;
                self.poll(until, async |teller: &mut Self| teller.sight.has_voters(group, voters.0).await).await
            }
            Condition::HasLeader { place } => {
                let group = self.people.group(place)?;
                self.poll(until, async |teller: &mut Self| teller.sight.is_led(group).await).await
            }
            Condition::KeepsLeader { place, span } => {
                let group = self.people.group(place)?;
                self.keeps_leader(group, span.0).await
            }
            Condition::Is { process, state } => {
                let (host, state) = (self.process(process).await?, state.clone());
                self.poll(until, async |teller: &mut Self| {
                    let host = host.clone();
                    let is = match teller.machines.act(move |machines| machines.state(&host)).await {
                        HostState::Running => State::Running {},
                        HostState::Down => State::Down {},
                        HostState::Halted => State::Halted {},
                    };
                    if is == state { Ok(()) } else { Err(format!("it is {is}")) }
                })
                .await
            }
        }
    }

    async fn replicas_alike(&self, until: Instant) -> Result<(), StoryError> {
        let stays = |node: &NodeId| !self.removed.contains(&node.to_string());
        let nodes = self.sight.shape.nodes().zip(self.sight.shape.addresses());
        let nodes: Vec<String> = nodes.filter(|(node, _)| stays(node)).map(|(_, address)| address).collect();
        let copies = self.copies;
        let until = until.max(self.env.clock.now() + HASH_MAX);
        wait_settled(&self.env, &nodes, copies, until).await?;
        checksums(&self.env, (&nodes, copies), &BTreeMap::new(), until).await?;
        Ok(())
    }

    /// Fails if a group elects another leader within a time.
    async fn keeps_leader(&mut self, group: u32, span: Duration) -> Result<(), StoryError> {
        self.sight.leader(group).await?;
        let (until, first) = (self.env.clock.now() + span, self.sight.term(group).await);
        while self.env.clock.now() < until {
            self.env.clock.sleep(WATCH_EVERY).await;
            let term = self.sight.term(group).await;
            if term != first {
                return Err(TrialError::Liveness(format!("its term was {first:?}, and is {term:?}")).into());
            }
        }
        Ok(())
    }

    /// Repeats `look` until it succeeds. Once the time is over, fails with its last error.
    pub(super) async fn poll<T>(
        &mut self,
        until: Instant,
        mut look: impl AsyncFnMut(&mut Self) -> Result<T, String>,
    ) -> Result<T, StoryError> {
        loop {
            let why = match look(self).await {
                Ok(seen) => return Ok(seen),
                Err(why) => why,
            };
            if self.env.clock.now() >= until {
                return Err(TrialError::Liveness(why).into());
            }
            self.env.clock.sleep(LOOK_EVERY).await;
        }
    }
}
