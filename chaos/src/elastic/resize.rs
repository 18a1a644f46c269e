//! Rows of `elastic-bars` on a placement that goes from 8 to 16 shards, with real processes and default settings.

use std::io;
use std::ops::Range;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use meridian_env::Env;
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::call::call;
use meridian_trial::real::{Cluster, NODES, form, on_a_cluster};
use meridian_trial::{TrialError, wait_settled};
use tonic::transport::Channel;
use tonic::{Response, Status};

use super::processes::run_trial;
use super::timed::{ROW_POINTS, TimedClient, quantile};
use super::{Options, Row};
use crate::checks::Checked;
use crate::scenarios::testbed::PATIENCE;

/// Name of the database and of its placement.
const NAME: &str = "resized";
const OLD_SHARDS: u32 = 8;
const NEW_SHARDS: u32 = 16;
const REQUEST_ROWS: u64 = 500;
const REQUESTS_IN_FLIGHT: usize = 2;
const POLL_EVERY: Duration = Duration::from_millis(100);
/// Rounds before the border.
const HISTORY: Range<u64> = 0..5;

fn series(options: &Options) -> u64 {
    if options.quick { 5_000 } else { 100_000 }
}

/// Compares the first round after the border with the very first one, in which all series were new as well. Each trial
/// has a fresh cluster, and the one with the median ratio counts.
pub(super) fn border(options: &Options) -> io::Result<Row> {
    let bar = "100,000 series: write p99 at the border <= 1.5 times that of their first write";
    let series = series(options);
    run_trial(options, bar, async |env, meridian| {
        let mut trials = Vec::new();
        for _ in 0..if options.quick { 1 } else { 7 } {
            let [first, border] =
                on_a_cluster(env, meridian, &[], async |cluster| cross_border(env, cluster, series).await).await?;
            // A higher median shows a cost of every request, and a higher p99 alone shows a stall.
            let medians = quantile(border.clone(), 0.5).div_duration_f64(quantile(first.clone(), 0.5));
            let [first, border] = [first, border].map(|times| quantile(times, 0.99));
            trials.push((border.div_duration_f64(first), border, first, medians));
        }
        trials.sort_by(|a, b| a.0.total_cmp(&b.0));
        let (ratio, border, first, medians) = trials[trials.len() / 2];
        let spread = format!("{:.2} to {:.2} in {} trials", trials[0].0, trials[trials.len() - 1].0, trials.len());
        let load = format!("{series} series in {} requests", series / REQUEST_ROWS);
        Ok((
            format!(
                "{load}: p99 {border:.1?} against {first:.1?}: {ratio:.2} times ({spread}), p50 {medians:.2} times"
            ),
            ratio <= 1.5,
        ))
    })
}

/// Returns the times of the requests in the first round, and in the round at the border.
async fn cross_border(env: &Env, cluster: &mut Cluster, series: u64) -> Checked<[Vec<Duration>; 2]> {
    let mut client = prepare(env, cluster, OLD_SHARDS).await?;
    let first = write_rounds(&client, series, 0..1).await?;
    write_rounds(&client, series, 1..HISTORY.end).await?;
    client.query_all(series, HISTORY).await?;
    client.origin = resize(&client).await?;
    let border = write_rounds(&client, series, 0..1).await?;
    client.query_all(series, 0..1).await?;
    Ok([first, border])
}

/// Compares a resized cluster with one that began with the new number. Both get the same requests, in turns.
pub(super) fn cost(options: &Options) -> io::Result<Row> {
    let bar = "from 8 to 16 shards, against 16 from the start: CPU and queries <= 1.1 times, node memory <= 2 times";
    run_trial(options, bar, async |env, meridian| {
        let both = on_a_cluster(env, meridian, &[], async |resized| {
            let client = prepare(env, resized, OLD_SHARDS).await?;
            let second = on_a_cluster(env, meridian, &[], async |baseline| {
                let clients = [client, prepare(env, baseline, NEW_SHARDS).await?];
                compare_costs(options, [resized, baseline], clients).await
            });
            second.await
        });
        both.await
    })
}

async fn compare_costs(
    options: &Options,
    clusters: [&Cluster; 2],
    mut clients: [TimedClient<'_>; 2],
) -> Checked<(String, bool)> {
    let env = clients[0].env;
    let series = series(options);
    for client in &clients {
        write_rounds(client, series, HISTORY).await?;
    }
    let border = resize(&clients[0]).await?;
    for client in &mut clients {
        client.origin = border;
        write_rounds(client, series, 0..1).await?;
    }
    let rounds = if options.quick { 4 } else { 60 };
    // Read before and after all turns, so that work in the background counts.
    let before = [clusters[0].cpu_seconds(env).await?, clusters[1].cpu_seconds(env).await?];
    for (turn, side) in turns(rounds) {
        write_rounds(&clients[side], series, turn + 1..turn + 2).await?;
    }
    let mut cpu_nanos = [0.0; 2];
    let mut memory_mb = [0.0; 2];
    for (side, cluster) in clusters.iter().enumerate() {
        cpu_nanos[side] =
            (cluster.cpu_seconds(env).await? - before[side]) * 1e9 / (rounds * series * ROW_POINTS) as f64;
        memory_mb[side] = cluster.node_memory_bytes(env).await? / 1e6 / NODES as f64;
    }
    let one = median_ms(20 * rounds, async |turn, side| clients[side].query_one(turn, 0..rounds + 1).await).await?;
    let all = median_ms(rounds, async |_, side| clients[side].query_all(series, 0..rounds + 1).await).await?;
    let figures = [
        ("CPU per point", cpu_nanos, "ns", 1.1),
        ("query of one series", one, "ms", 1.1),
        ("of all series", all, "ms", 1.1),
        ("node memory", memory_mb, "MB", 2.0),
    ];
    let texts = figures.map(|(name, [resized, baseline], unit, _)| {
        format!("{name} {resized:.1} {unit}: {:.2} times", resized / baseline)
    });
    Ok((
        texts.join(", "),
        figures.iter().all(|(_, [resized, baseline], _, ratio_max)| resized / baseline <= *ratio_max),
    ))
}

/// Returns each turn with each of the two sides, which alternate in going first.
fn turns(count: u64) -> impl Iterator<Item = (u64, usize)> {
    (0..count).flat_map(|turn| [turn, turn + 1].map(|side| (turn, side as usize % 2)))
}

async fn median_ms(count: u64, query: impl AsyncFn(u64, usize) -> Checked<Duration>) -> Checked<[f64; 2]> {
    let mut times = [Vec::new(), Vec::new()];
    for (turn, side) in turns(count) {
        times[side].push(query(turn, side).await?);
    }
    Ok(times.map(|times| quantile(times, 0.5).as_secs_f64() * 1e3))
}

/// Creates the database in a placement of so many shards.
async fn prepare<'a>(env: &'a Env, cluster: &mut Cluster, shards: u32) -> Checked<TimedClient<'a>> {
    cluster.restart_with_defaults()?;
    form(env, cluster).await?;
    let client = TimedClient::new(env, &cluster.fronts()[0], &cluster.fronts_http()[0], NAME);
    apply(&client, shards).await?;
    let request =
        v1::CreateDatabaseRequest { name: NAME.into(), placement: NAME.into(), if_absent: true, ..Default::default() };
    admin_call(&client, "db create", async |mut admin| admin.create_database(request.clone()).await).await?;
    // Elections and the registration of fields must not count as the cost of a first write.
    wait_settled(env, &cluster.nodes(), NODES, env.clock.now() + PATIENCE).await?;
    client.write(0..REQUEST_ROWS, 0).await?;
    Ok(client)
}

async fn apply(client: &TimedClient<'_>, shards: u32) -> Checked {
    let placement = v1::Placement { name: NAME.into(), shards, anywhere: NODES as u32, ..Default::default() };
    let request = v1::ApplyPlacementRequest { placement: Some(placement), start_in: Some(1_000_000_000) };
    admin_call(client, "placement apply", async |mut admin| admin.apply_placement(request.clone()).await)
        .await
        .map(drop)
}

/// Resizes the placement, and returns the border once the clock has reached it.
async fn resize(client: &TimedClient<'_>) -> Checked<i64> {
    apply(client, NEW_SHARDS).await?;
    let clock = &client.env.clock;
    let end = clock.now() + PATIENCE;
    let request = v1::ListPlacementsRequest {};
    while clock.now() < end {
        let listed =
            admin_call(client, "placement list", async |mut admin| admin.list_placements(request).await).await?;
        let range = listed.placements.iter().find_map(|placement| placement.epochs.get(1)?.range);
        if let Some(range) = range.filter(|range| range.start <= clock.wall().nanos()) {
            return Ok(range.start);
        }
        clock.sleep(POLL_EVERY).await;
    }
    Err(TrialError::Liveness(format!("the new shards have not taken over after {PATIENCE:?}")))
}

async fn admin_call<T>(
    client: &TimedClient<'_>,
    step: &str,
    send: impl AsyncFn(AdminClient<Channel>) -> Result<Response<T>, Status>,
) -> Checked<T> {
    client.retry(step, async || call(client.env, send(AdminClient::new(client.channel.clone()))).await).await
}

/// Returns the time of each request.
async fn write_rounds(client: &TimedClient<'_>, series: u64, rounds: Range<u64>) -> Checked<Vec<Duration>> {
    let requests = rounds.flat_map(|round| {
        (0..series).step_by(REQUEST_ROWS as usize).map(move |first| client.write(first..first + REQUEST_ROWS, round))
    });
    stream::iter(requests).buffer_unordered(REQUESTS_IN_FLIGHT).try_collect().await
}
