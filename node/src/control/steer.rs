//! Steers the cluster, as leader of the catalogue: begins the wanted moves, gives up those that cannot
//! end, spreads leaders, and removes nodes that leave and hold nothing any more.
//!
//! Everything that is decided is in the catalogue, so the next leader goes on at any point.

use std::collections::BTreeSet;
use std::time::Duration;

use meridian_env::{Class, deadline};
use meridian_meta::{Catalogue, Command, MovePhase, MoveStep, Reports, WantedMove};
use meridian_types::{ClusterVersion, Mutant, NodeId, Timestamp};

use super::Control;

const PASS_EVERY: Duration = Duration::from_secs(1);
/// Time for which a node must lead the catalogue before it plans anything. Every node that is there answers in it.
const SETTLED: Duration = Duration::from_secs(10);
/// Longest time for which a new leader plans nothing because a node that answers its peers sends no report.
const REPORTS_MAX: Duration = Duration::from_secs(30);
const STEP_MAX: Duration = Duration::from_secs(5);

/// Steers the cluster for as long as the node lives.
pub(crate) async fn run(control: Control) {
    let mut catalogues = control.meta.watch_catalogue();
    let mut leads_since = None;
    let mut at_rest = None;
    loop {
        catalogues.mark_unchanged();
        let clock = &*control.env.clock;
        control.silence.observe(&control.process.raft.reachable(), clock.now());
        let since = *leads_since.get_or_insert(clock.now());
        if !control.meta.is_leader() {
            leads_since = None;
        } else if clock.now() >= since + SETTLED
            && (control.collect_reports(since).await || clock.now() >= since + REPORTS_MAX)
        {
            steer(&control, &mut at_rest).await;
        }
        drop(deadline(clock, control.process.ticker.next(PASS_EVERY), catalogues.changed()).await);
    }
}

/// All that decides what the cluster needs.
#[derive(PartialEq, Eq, Debug)]
struct Basis {
    catalogue: u64,
    /// The time in it is left out.
    reports: Reports,
    drained: BTreeSet<NodeId>,
    /// Nodes that vote on the catalogue.
    voters: BTreeSet<NodeId>,
}

/// Does what the cluster needs. `at_rest` is the last basis on which it needed nothing, because planning for thousands
/// of shards is too dear to repeat it each second.
async fn steer(control: &Control, at_rest: &mut Option<Basis>) {
    let catalogue = control.meta.catalogue();
    if !catalogue.is_formed() || catalogue.cluster_version() < ClusterVersion::V0_2 {
        return;
    }
    let reports = control.reports();
    let voters: BTreeSet<NodeId> = control.meta.group.members().voters.into_values().collect();
    let is_drained = |id: &NodeId| catalogue.is_drained(*id, reports.now);
    let basis = Basis {
        catalogue: catalogue.version(),
        reports: Reports { now: Timestamp::default(), ..reports.clone() },
        drained: catalogue.drains().keys().copied().filter(is_drained).collect(),
        voters: voters.clone(),
    };
    if at_rest.as_ref() == Some(&basis) {
        return;
    }
    let job = move || next_commands(&catalogue, &reports, &voters);
    let commands = meridian_env::run(&*control.env.work, Class::Control, job).await;
    *at_rest = commands.is_empty().then_some(basis);
    for command in commands {
        match control.meta.command(&command, control.env.clock.now() + STEP_MAX).await {
            Ok(_) => tracing::info!(node = %control.process.id, ?command, "the cluster is steered"),
            Err((failure, _)) => tracing::warn!(?command, %failure, "not yet"),
        }
    }
}

/// Returns the commands that bring the cluster closer to what it should be. `voters` vote on the catalogue.
fn next_commands(catalogue: &Catalogue, reports: &Reports, voters: &BTreeSet<NodeId>) -> Vec<Command> {
    let now = reports.now;
    let lost = meridian_meta::lost(catalogue, reports);
    let is_hopeless = |phase| matches!(phase, MovePhase::Copying | MovePhase::Switching);
    let hopeless = catalogue
        .moves()
        .filter(|moving| is_hopeless(moving.phase) && moving.to.is_some_and(|to| lost.contains(&to.node)));
    let give_up = hopeless.map(|moving| Command::StepMove { id: moving.id, step: MoveStep::Cancel, now });
    let begin = |WantedMove { shard, from, to, reason }| Command::MoveReplica { shard, from, to, reason, now };
    let plan = meridian_meta::wanted_moves(catalogue, reports);
    let readers =
        plan.readers.into_iter().map(|WantedMove { shard, from, to, .. }| Command::MoveReader { shard, from, to });
    let moves = plan.moves.into_iter().map(begin).chain(readers);
    let has_copies = |id: &NodeId| catalogue.holds_copies(*id) && !Mutant::ForgetTooEarly.is_planted();
    let is_empty = |id: &NodeId| !has_copies(id) && !voters.contains(id);
    let forget = catalogue.leaving().into_iter().filter(is_empty).map(|node| Command::ForgetNode { node });
    let mut commands: Vec<Command> = give_up.chain(moves).chain(forget).collect();
    if commands.is_empty() {
        let leaders = meridian_meta::spread_leaders(catalogue, reports);
        commands.extend((!leaders.is_empty()).then_some(Command::PreferLeaders(leaders)));
    }
    commands
}
