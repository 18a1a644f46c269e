//! Moves copies of shards between nodes, and lets one of the nodes that take part fail in the middle of each move.

use std::collections::BTreeMap;
use std::time::Duration;

use meridian_client::connect;
use meridian_env::{Env, Rng, deadline};
use meridian_proto::v1;
use meridian_proto::v1::MovePhase;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_types::{Failure, GroupId};

use crate::beat::Beat;
use crate::call::call;
use crate::failover::Gaps;
use crate::nodes::{checksums, wait_settled};
use crate::pace::write_during;
use crate::registers::TrialError;

/// Time between two looks at a move. Some of its steps take only a few round trips.
const LOOK_EVERY: Duration = Duration::from_millis(10);
/// Series that are written: enough for each shard to own some.
const SERIES: u64 = 32;
const WRITE_EVERY: Duration = Duration::from_millis(20);
/// Time for which a killed node stays down.
const DOWN: Duration = Duration::from_secs(1);
const MOVE_MAX: Duration = Duration::from_secs(60);
const COPIES: usize = 3;

/// A node that takes part in a move.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Party {
    /// The leader of the catalogue.
    Catalogue,
    /// The leader of the shard.
    Leader,
    /// The node that gives up its copy.
    Source,
    /// The node that gets one.
    Target,
}

/// The party of a move that is to fail, and the moment.
#[derive(Clone, Copy, Debug)]
pub struct MoveFault {
    /// The node that fails.
    pub party: Party,
    /// The phase in which it fails. Once a move is done, its source still has to remove the copy.
    pub phase: MovePhase,
    /// Time from the beginning of the phase.
    delay: Duration,
}

/// A change of the process of a node, which is named by its place among the addresses.
#[derive(Clone, Copy, Debug)]
pub enum ProcessChange {
    /// Ends it as `kill -9` does.
    Kill(usize),
    /// Starts it again.
    Start(usize),
}

impl MoveFault {
    /// Draws any party at any step. Short delays are the most likely, because the first steps of a phase are short.
    pub fn draw(rng: &Rng) -> Self {
        let party = [Party::Catalogue, Party::Leader, Party::Source, Party::Target][rng.below(4) as usize];
        let phase = [MovePhase::Copying, MovePhase::Switching, MovePhase::Done][rng.below(3) as usize];
        Self { party, phase, delay: Duration::from_millis(rng.below(8 << rng.below(8))) }
    }

    /// Waits for the moment, and returns the gRPC address of the node. `None` if the cluster does not tell it.
    pub async fn victim(self, env: &Env, front: &str, moving: &v1::Move) -> Option<String> {
        wait_for_phase(env, front, moving, self.phase).await;
        env.clock.sleep(self.delay).await;
        let status = cluster_status(env, front).await.ok()?;
        let leads =
            |state: &v1::NodeState, id| state.groups.iter().any(|group| group.group == id && group.role == "leader");
        let holds = |state: &v1::NodeState, copy: Option<v1::Replica>| {
            state.node.as_ref().map(|node| node.id) == copy.map(|copy| copy.node)
        };
        let found = status.nodes.into_iter().find(|state| match self.party {
            Party::Catalogue => leads(state, GroupId::META.0),
            Party::Leader => leads(state, moving.shard),
            Party::Source => holds(state, moving.from),
            Party::Target => holds(state, moving.to),
        });
        Some(found?.node?.data_address)
    }
}

/// Moves one copy after the other while rows are written, and kills a party of each move. A gap is the longest time
/// without an acknowledgement in one move. In the end, all rows must be there and all copies must have equal hashes.
pub async fn move_and_kill(
    env: &Env,
    (front, nodes): (&str, &[String]),
    moves: u32,
    mut change: impl AsyncFnMut(ProcessChange) -> Result<(), TrialError>,
) -> Result<Gaps, TrialError> {
    let (beat, mut gaps) = (Beat::new(env, front, SERIES), Vec::new());
    beat.write().await;
    for _ in 0..moves {
        let (fault, until) = (MoveFault::draw(&env.rng), env.clock.now() + MOVE_MAX);
        wait_settled(env, nodes, COPIES, until).await?;
        let one = async {
            let moving = insist(env, async || begin_move(env, front, |_, _| true).await).await;
            let victim = insist(env, async || fault.victim(env, front, &moving).await).await;
            let node = nodes.iter().position(|node| *node == victim);
            let node = node.ok_or_else(|| TrialError::Harness(format!("{victim} is no node of the trial")))?;
            change(ProcessChange::Kill(node)).await?;
            env.clock.sleep(DOWN).await;
            change(ProcessChange::Start(node)).await?;
            wait_for_phase(env, front, &moving, MovePhase::Done).await;
            Ok::<_, TrialError>(())
        };
        let (pace, moved) = write_during(env, &beat, WRITE_EVERY, deadline(&*env.clock, until, one)).await;
        moved.map_err(|_| TrialError::Liveness(format!("a move does not end after {fault:?}")))??;
        tracing::info!(?fault, gap = ?pace.gap, "a copy has moved");
        gaps.push(pace.gap);
    }
    let until = env.clock.now() + MOVE_MAX;
    wait_settled(env, nodes, COPIES, until).await?;
    checksums(env, (nodes, COPIES), &BTreeMap::new(), until).await?;
    Gaps::checked(&beat, gaps).await
}

/// Begins to move a copy of any shard to a node that has none, if `allows` lets it go from the one to the other.
pub async fn begin_move(env: &Env, front: &str, allows: impl Fn(&v1::Node, &v1::Node) -> bool) -> Option<v1::Move> {
    let status = cluster_status(env, front).await.ok()?;
    let any_of = |count: usize| env.rng.below(count.max(1) as u64) as usize;
    let shard = status.shards.get(any_of(status.shards.len()))?;
    let has_copy = |node: &&v1::Node| shard.replicas.iter().any(|replica| replica.node == node.id);
    let (here, mut others): (Vec<_>, Vec<_>) = status.nodes.iter().flat_map(|state| &state.node).partition(has_copy);
    let from = here.get(any_of(here.len()))?;
    others.retain(|to| allows(from, to));
    let request =
        v1::MoveReplicaRequest { shard: shard.id, from_node: from.id, to_node: others.get(any_of(others.len()))?.id };
    tracing::debug!(?request, "moves");
    call(env, AdminClient::new(connect(env, front)).move_replica(request)).await.ok()?.r#move
}

/// Describes the moves that are under way, planned or stuck. There are none in a cluster that is at rest.
pub async fn open_moves(env: &Env, front: &str) -> Result<Vec<String>, Failure> {
    let mut admin = AdminClient::new(connect(env, front));
    let plan = call(env, admin.plan_moves(v1::PlanMovesRequest::default())).await?;
    let moves = call(env, admin.list_moves(v1::ListMovesRequest {})).await?.moves;
    let running = moves.iter().filter(|moving| moving.ended == 0).map(|moving| format!("{moving:?}"));
    let planned = plan.moves.iter().map(|planned| format!("{planned:?}"));
    Ok(running.chain(planned).chain(plan.stuck.iter().map(|stuck| format!("{stuck:?}"))).collect())
}

/// Asks a router for the state of its cluster.
pub async fn cluster_status(env: &Env, front: &str) -> Result<v1::ClusterStatusReply, Failure> {
    call(env, AdminClient::new(connect(env, front)).cluster_status(v1::ClusterStatusRequest {})).await
}

/// Waits until a move has reached a phase or a later one.
async fn wait_for_phase(env: &Env, front: &str, moving: &v1::Move, phase: MovePhase) {
    let mut admin = AdminClient::new(connect(env, front));
    let reached = async || {
        let moves = call(env, admin.list_moves(v1::ListMovesRequest {})).await.ok()?.moves;
        moves.into_iter().find(|seen| seen.id == moving.id && seen.phase() >= phase)
    };
    insist(env, reached).await;
}

async fn insist<T>(env: &Env, mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    loop {
        if let Some(done) = attempt().await {
            return done;
        }
        env.clock.sleep(LOOK_EVERY).await;
    }
}
