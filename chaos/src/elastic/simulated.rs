//! Rows of `elastic-bars` that run in the simulation.

use std::time::Duration;

use meridian_env::Env;
use meridian_trial::moves::{ProcessChange, move_and_kill};
use meridian_trial::{GROUPS, TrialError, create_database, elections, wait_settled};

use super::{MOVE_GAP_MAX, Row, idle_span, told_gaps};
use crate::cluster::{ClusterHandle, HaltPolicy};
use crate::scenarios::shape::{FRONT, HEAL_MAX, Shape};
use crate::story;

const SEED: u64 = 1;
const MOVES: u32 = 500;
/// Time in which the leaders of a new cluster are at home.
const CALM: Duration = Duration::from_secs(60);
const SIMULATED_MAX: Duration = Duration::from_hours(3);
/// Cities with two nodes each come first, because placements want two there.
const CITIES: &str = "frankfurt virginia seoul tokyo singapore london california";

/// Plays stories, and tells of the first one that does not hold.
fn told(stories: &[(&str, String)], bar: &'static str) -> Row {
    let broken = stories.iter().find_map(|(name, text)| Some((name, story::holds(text).err()?)));
    let figure = match &broken {
        Some((name, why)) => format!("{name}: {why}"),
        None => format!("{} hold", stories.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ")),
    };
    Row { figure, bar, holds: broken.is_none() }
}

pub(super) fn far(quick: bool) -> Row {
    let idle = if quick { "1m" } else { "10m" };
    let story = |placement| {
        let text = format!(
            "fear: Far regions forget each other, and elect for ever.\n\
             cluster of 9 nodes, 1 shard, 2 routers\n\
             nodes are in {CITIES}\n\
             keep rows in {placement}\n\
             wait 10s\n\
             write cpu host=a value=1 at 0s via r1 -> acked within 1s\n\
             wait 1m\n\
             expect cpu host=a keeps its leader for {idle}\n"
        );
        (placement, text)
    };
    let bar = "a write within 1 s after 10 s of silence, and no election in 10 minutes";
    let row = told(&["asia", "europe", "america", "world"].map(story), bar);
    Row { figure: format!("{}, idle for {idle}", row.figure), ..row }
}

pub(super) fn region() -> Row {
    let text = "fear: One of my three regions is lost, and writes wait for it.\n\
                cluster of 6 nodes, 4 shards, 2 routers\n\
                nodes are in london virginia california\n\
                keep writing cpu from 0s via r1 as load\n\
                wait 1m\n\
                crash n1 n4\n\
                write 100 rows of disk from 0s via r2 -> acked within 5s\n\
                stop load -> at least 50 acked\n\
                read everything via r2 -> as told within 30s\n";
    let other = "fear: A region is lost, and databases that are elsewhere notice it.\n\
                 cluster of 7 nodes, 1 shard, 2 routers\n\
                 nodes are in seoul tokyo singapore london frankfurt virginia california\n\
                 keep rows in asia\n\
                 write cpu host=a value=1 at 0s via r1 -> acked within 5s\n\
                 wait 1m\n\
                 crash n4 n5\n\
                 write cpu host=a value=2 at 0s via r1 -> acked within 500ms\n\
                 expect cpu host=a keeps its leader for 30s\n";
    let stories = [("the rest", text.to_owned()), ("a database elsewhere", other.to_owned())];
    told(&stories, "acks within 5 s, none lost, and other placements notice nothing")
}

pub(super) fn moves(quick: bool) -> Row {
    let trial = simulate(Shape::calm(4, 1, 2), async move |env, nodes, machines| {
        let change = async |change| {
            let host = |node: usize| format!("n{}", node + 1);
            let changed = machines.act(move |machines| match change {
                ProcessChange::Kill(node) => machines.kill(&host(node)),
                ProcessChange::Start(node) => machines.restart(&host(node)),
            });
            changed.await;
            Ok(())
        };
        let gaps = move_and_kill(env, (FRONT, nodes), if quick { MOVES / 10 } else { MOVES }, change).await?;
        Ok((told_gaps(&gaps), gaps.at(1.0) < MOVE_GAP_MAX))
    });
    Row::of(trial, "500 moves, a party of each killed: hashes and counts equal, gap < 500 ms")
}

pub(super) fn idle(quick: bool) -> Row {
    let trial = simulate(Shape::calm(3, 1, GROUPS), async move |env, nodes, _| {
        env.clock.sleep(CALM).await;
        let (before, span) = (elections(env, nodes).await, idle_span(quick));
        env.clock.sleep(span).await;
        let elections = elections(env, nodes).await.abs_diff(before);
        Ok((format!("{GROUPS} groups for {} s: {elections} elections", span.as_secs()), elections == 0))
    });
    Row::of(trial, "200 groups a node: no election in 10 minutes")
}

/// Runs a trial as a client of a simulated cluster, once that is formed. It gets the addresses of the nodes.
fn simulate<T: 'static>(
    shape: Shape,
    trial: impl AsyncFnOnce(&Env, &[String], &ClusterHandle) -> Result<T, TrialError> + 'static,
) -> Result<T, TrialError> {
    shape.start(SEED, SIMULATED_MAX, HaltPolicy::StayDown).play("trial", async move |host, machines| {
        let env = host.env();
        let (nodes, until) = (shape.addresses(), env.clock.now() + 2 * HEAL_MAX);
        create_database(&env, FRONT, until).await.map_err(|failure| TrialError::Liveness(failure.message))?;
        wait_settled(&env, &nodes, shape.copies(), until).await?;
        trial(&env, &nodes, &machines).await
    })?
}
