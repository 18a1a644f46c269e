//! Rows of `elastic-bars` that run real processes.

use std::io;
use std::path::Path;
use std::time::Duration;

use meridian_env::{Env, real};
use meridian_trial::moves::{ProcessChange, move_and_kill};
use meridian_trial::real::{Cluster, Kind, form, on_a_cluster};
use meridian_trial::{
    GROUPS, TrialError, elections_under_load, grow_and_shrink, idle_far_apart, kill_leaders, lose_region,
    restart_in_turn, silence_leaders, stay_idle,
};

use super::{MOVE_GAP_MAX, Options, Row, idle_span, told_gaps};

const KILLS: u32 = 200;
const MOVES: u32 = 20;
const ROUNDS: u32 = 10;

pub(super) fn far(options: &Options) -> io::Result<Row> {
    let bar = "250 ms apart: a write within 1 s after 10 s of silence, and no election in 10 minutes";
    measured(options, &[Kind::Delay], bar, async |env, cluster| {
        let span = idle_span(options.quick);
        let (took, elections) = idle_far_apart(env, cluster, Duration::from_millis(250), span).await?;
        let figure = format!("a write in {} ms, {elections} elections in {} s", took.as_millis(), span.as_secs());
        Ok((figure, took < Duration::from_secs(1) && elections == 0))
    })
}

pub(super) fn region(options: &Options) -> io::Result<Row> {
    measured(options, &[Kind::Delay], "100 ms apart: acks within 5 s, none lost", async |env, cluster| {
        let gap = lose_region(env, cluster, Duration::from_millis(100)).await?;
        Ok((format!("acks after {} ms", gap.as_millis()), gap < Duration::from_secs(5)))
    })
}

pub(super) fn moves(options: &Options) -> io::Result<Row> {
    let bar = "20 moves, a party of each killed: hashes and counts equal, gap < 500 ms";
    measured(options, &[], bar, async |env, cluster| {
        form(env, cluster).await?;
        cluster.add_node(env).await?;
        let (fronts, nodes) = (cluster.fronts(), cluster.nodes());
        let change = async |change| {
            match change {
                ProcessChange::Kill(node) => cluster.kill(node),
                ProcessChange::Start(node) => cluster.start_node(node)?,
            }
            Ok(())
        };
        let gaps =
            move_and_kill(env, (&fronts[0], &nodes), if options.quick { MOVES / 4 } else { MOVES }, change).await?;
        Ok((told_gaps(&gaps), gaps.at(1.0) < MOVE_GAP_MAX))
    })
}

pub(super) fn silence(options: &Options) -> io::Result<Row> {
    let bar = "200 pauses and cuts, both ways and one way: p99 < 1 s, none lost";
    measured(options, &[Kind::Partition], bar, async |env, cluster| {
        let gaps = silence_leaders(env, cluster, if options.quick { KILLS / 10 } else { KILLS }).await?;
        Ok((told_gaps(&gaps), gaps.at(0.99) < Duration::from_secs(1)))
    })
}

pub(super) fn kill(options: &Options) -> io::Result<Row> {
    let kills = if options.quick { KILLS / 10 } else { KILLS };
    let bar = "200 kills at a quarter of peak: p50 < 500 ms, p99 < 1 s, none lost";
    measured(options, &[], bar, async |env, cluster| {
        let gaps = kill_leaders(env, cluster, kills).await?;
        let holds = gaps.at(0.5) < Duration::from_millis(500) && gaps.at(0.99) < Duration::from_secs(1);
        Ok((told_gaps(&gaps), holds))
    })
}

pub(super) fn load(options: &Options) -> io::Result<Row> {
    measured(options, &[], "10 minutes at peak: no election", async |env, cluster| {
        let span = idle_span(options.quick);
        let elections = elections_under_load(env, cluster, span).await?;
        Ok((format!("{elections} elections in {} s", span.as_secs()), elections == 0))
    })
}

pub(super) fn roll(options: &Options) -> io::Result<Row> {
    let rounds = if options.quick { 1 } else { ROUNDS };
    measured(options, &[], "at half of peak: no write fails, gap < 250 ms", async |env, cluster| {
        let gaps = restart_in_turn(env, cluster, rounds).await?;
        Ok((told_gaps(&gaps), gaps.at(1.0) < Duration::from_millis(250)))
    })
}

pub(super) fn sizes(options: &Options) -> io::Result<Row> {
    let calm = Duration::from_secs(if options.quick { 10 } else { 60 });
    let bar = "from 3 to 6 nodes and back at half of peak: rate >= 95 % of before, p99 <= 3 times";
    measured(options, &[], bar, async |env, cluster| {
        let resized = grow_and_shrink(env, cluster, calm).await?;
        let (before, meanwhile) = (&resized.before, &resized.meanwhile);
        let figure = format!(
            "{:.0} requests a second, p99 {} ms; before: {:.0} and {} ms",
            meanwhile.rate,
            meanwhile.p99().as_millis(),
            before.rate,
            before.p99().as_millis()
        );
        Ok((figure, meanwhile.rate >= 0.95 * before.rate && meanwhile.p99() <= 3 * before.p99()))
    })
}

pub(super) fn idle(options: &Options) -> io::Result<Row> {
    let span = idle_span(options.quick);
    let bar = "200 groups a node: no election, and less than 5 % of a core";
    measured(options, &[], bar, async |env, cluster| {
        let idle = stay_idle(env, cluster, span).await?;
        let (elections, percent) = (idle.elections, 100.0 * idle.share);
        let figure =
            format!("{GROUPS} groups for {} s: {elections} elections, {percent:.1} % of a core", span.as_secs());
        Ok((figure, elections == 0 && percent < 5.0))
    })
}

/// Runs a trial of real processes, which tells a figure and whether the bar holds.
fn measured(
    options: &Options,
    faults: &[Kind],
    bar: &'static str,
    run: impl AsyncFnOnce(&Env, &mut Cluster) -> Result<(String, bool), TrialError>,
) -> io::Result<Row> {
    run_trial(options, bar, async |env, meridian| {
        on_a_cluster(env, meridian, faults, async |cluster| run(env, cluster).await).await
    })
}

/// Runs a trial that starts its own clusters of the binary at the given path.
pub(super) fn run_trial(
    options: &Options,
    bar: &'static str,
    trial: impl AsyncFnOnce(&Env, &Path) -> Result<(String, bool), TrialError>,
) -> io::Result<Row> {
    // All processes die with the thread that starts them, so there is only this one.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let env = real::env()?;
    let beside = || std::env::current_exe().map(|own| own.with_file_name("meridian"));
    let meridian = options.meridian.clone().map_or_else(beside, Ok)?;
    Ok(Row::of(runtime.block_on(trial(&env, &meridian)), bar))
}
