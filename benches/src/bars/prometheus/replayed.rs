//! Measures CPU time, memory and disk space for recorded metrics, beside VictoriaMetrics.
//!
//! Both must count all samples, and Meridian must return those of one host bit for bit, from its files.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use meridian_env::{Env, Open};
use meridian_trial::bars::Figure;
use meridian_trial::http::path;
use meridian_types::{TimeRange, Timestamp};

use super::fleet::{INTERVAL_MS, SCRAPES_PER_HOUR};
use super::recording::{Labels, Recording, Replay, labels_of};
use super::{check_count, start_both, start_ms, version, write};
use crate::bars::Args;
use crate::bars::cluster::ClusterResult;
use crate::cpu;
use crate::pace::Batch;
use crate::servers::{Server, get};

/// Scrapes that one server gets before it is the other's turn.
const TURN_SCRAPES: usize = 120;
/// Ten minutes.
const MEMORY_SCRAPES: usize = 40;

/// Measures all bars of recorded metrics.
pub(in crate::bars) async fn real_metrics(env: &Env, args: &Args, program: &Path) -> ClusterResult<Vec<Figure>> {
    let (hosts, scrapes) = if args.quick { (20, 240) } else { (100, 960) };
    let node = read_recording(env, args, "node.metrics", scrapes)?;
    let own = read_recording(env, args, "prometheus.metrics", scrapes)?;
    let mut figures = Vec::new();
    for (recording, keys) in
        [(&node, ["node_cpu_ratio", "node_bytes_ratio"]), (&own, ["own_cpu_ratio", "own_bytes_ratio"])]
    {
        let replay = Replay::new(recording, hosts, start_ms(env, scrapes.div_ceil(SCRAPES_PER_HOUR)));
        figures.extend(cpu_and_bytes(env, start_both(env, args, program).await?, &replay, scrapes, keys).await?);
    }
    let replay = Replay::new(&node, 4 * hosts, start_ms(env, 1));
    figures.push(memory(env, start_both(env, args, program).await?, &replay).await?);
    Ok(figures)
}

pub(super) fn read_recording(env: &Env, args: &Args, name: &str, scrapes: usize) -> ClusterResult<Recording> {
    let folder = args.recordings.as_deref().ok_or("give --recordings FOLDER, which benches/record-metrics fills")?;
    let file = &folder.join(name);
    let named = |error: String| format!("{}: {error}", file.display());
    let recording = Recording::parse(&read_text(env, file)?).map_err(named)?;
    match recording.scrapes {
        found if found < scrapes => {
            Err(named(format!("{found} scrapes, and {scrapes} are needed: record more")).into())
        }
        _ => Ok(recording),
    }
}

pub(super) fn read_text(env: &Env, file: &Path) -> ClusterResult<String> {
    let bytes = env.disk.open(file, Open::Read).and_then(|open| env.disk.read(file, open.len()?));
    Ok(String::from_utf8(bytes.map_err(|error| format!("{}: {error}", file.display()))?)?)
}

/// Counts all work from the first request to the last flush, also that of new series and of compactions.
async fn cpu_and_bytes(
    env: &Env,
    mut servers: [Server; 2],
    replay: &Replay<'_>,
    scrapes: usize,
    [cpu_key, bytes_key]: [&'static str; 2],
) -> ClusterResult<[Figure; 2]> {
    let mut seconds = [0.0; 2];
    for first in (0..scrapes).step_by(TURN_SCRAPES) {
        let requests = requests(replay, first..scrapes.min(first + TURN_SCRAPES))?;
        for (server, seconds) in servers.iter().zip(&mut seconds) {
            let before = server.cpu_seconds()?;
            write(env, [server], &requests).await?;
            *seconds += server.settle().await?.cpu_seconds - before;
        }
    }
    let samples = replay.times_ms.len() as u64 * replay.recording.samples(scrapes);
    let mut bytes = [0.0; 2];
    for ((server, seconds), bytes) in servers.iter_mut().zip(&mut seconds).zip(&mut bytes) {
        *seconds += server.close().await?;
        check_count(server, range(replay, scrapes)?, samples).await?;
        *bytes = server.data_bytes()? as f64 / samples as f64;
    }
    check_samples(env, &servers[0], replay, scrapes).await?;
    let load =
        format!("{} hosts of {} series, {scrapes} scrapes", replay.times_ms.len(), replay.recording.series.len());
    let [ours, theirs] = seconds.map(|seconds| seconds * 1e6 / samples as f64);
    let cpu = format!("{ours:.2} by {theirs:.2} µs a sample; {load}; {}", version(&servers[1]));
    let size = format!("{:.3} by {:.3} bytes a sample and copy, with the names of series", bytes[0], bytes[1]);
    Ok([Figure::new(cpu_key, ours / theirs, cpu), Figure::new(bytes_key, bytes[0] / bytes[1], size)])
}

async fn memory(env: &Env, servers: [Server; 2], replay: &Replay<'_>) -> ClusterResult<Figure> {
    write(env, &servers, &requests(replay, 0..MEMORY_SCRAPES)?).await?;
    let samples = replay.times_ms.len() as u64 * replay.recording.samples(MEMORY_SCRAPES);
    let mut peak_mib = [0.0; 2];
    for (server, peak_mib) in servers.iter().zip(&mut peak_mib) {
        server.settle().await?;
        *peak_mib = cpu::peak_bytes_of(server.pid())? as f64 / f64::from(1 << 20);
        check_count(server, range(replay, MEMORY_SCRAPES)?, samples).await?;
    }
    let [ours, theirs] = peak_mib;
    let detail = format!("{ours:.0} by {theirs:.0} MiB; {} hosts, ten minutes of scrapes", replay.times_ms.len());
    Ok(Figure::new("node_memory_ratio", ours / theirs, detail))
}

pub(super) fn requests(replay: &Replay<'_>, scrapes: Range<usize>) -> ClusterResult<Vec<Batch>> {
    let mut requests = scrapes.map(|scrape| replay.requests(scrape)).collect::<Result<Vec<_>, _>>()?.concat();
    let mut points = 0;
    for request in &mut requests {
        request.points_before = points;
        points += request.points;
    }
    Ok(requests)
}

/// Returns the range of the first scrapes.
pub(super) fn range(replay: &Replay<'_>, scrapes: usize) -> ClusterResult<TimeRange> {
    let start_ms = replay.times_ms[0][0] / INTERVAL_MS * INTERVAL_MS;
    let end_ms = start_ms + scrapes as i64 * INTERVAL_MS;
    Ok(TimeRange::new(Timestamp::new(start_ms * 1_000_000)?, Timestamp::new(end_ms * 1_000_000)?)?)
}

/// Compares all samples of the last host with the recording.
async fn check_samples(env: &Env, server: &Server, replay: &Replay<'_>, scrapes: usize) -> ClusterResult<()> {
    let host = replay.times_ms.len() - 1;
    let mut missing: BTreeMap<Labels, Vec<(i64, u64)>> = BTreeMap::new();
    for (labels, values) in &replay.recording.series {
        let samples = replay.times_ms[host].iter().zip(&values[..scrapes]).filter(|(_, value)| !value.is_nan());
        missing.insert(labels_of(host, labels), samples.map(|(time_ms, value)| (*time_ms, value.to_bits())).collect());
    }
    let query = format!("{{instance={:?}}}[1d]", labels_of(host, &Labels::new())["instance"]);
    let asked = path(&server.prometheus_path("query"), &[("query", &query)]);
    let mut answer: serde_json::Value = serde_json::from_str(&get(env, &server.place.http, &asked).await?)?;
    for series in answer["data"]["result"].as_array_mut().ok_or("the answer has no series")? {
        let labels: Labels = serde_json::from_value(series["metric"].take())?;
        let samples: Vec<(f64, String)> = serde_json::from_value(series["values"].take())?;
        let found = samples
            .iter()
            .map(|(seconds, text)| Some(((seconds * 1e3).round() as i64, text.parse::<f64>().ok()?.to_bits())));
        if found.collect::<Option<Vec<_>>>().is_none_or(|found| missing.remove(&labels) != Some(found)) {
            return Err(format!("the series {labels:?} has other samples than were sent").into());
        }
    }
    match missing.iter().find(|(_, samples)| !samples.is_empty()) {
        Some((labels, _)) => Err(format!("the series {labels:?} is missing").into()),
        None => Ok(()),
    }
}
