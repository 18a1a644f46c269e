//! Measures the change feed: the cost of a reader that keeps up or stalls, and the rows that a catch-up sends.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::Path;
use std::time::Duration;

use meridian_client::{Change, ChangeReader, connect};
use meridian_env::{Env, deadline};
use meridian_proto::v1;
use meridian_types::{TimeRange, Timestamp, limits};

use super::Effort;
use super::cluster::{ClusterResult, ClusterSetup, ProcessCluster};
use super::pods::PodRows;
use super::report::BarReport;
use super::table::Figure;
use super::writes::SHAPE;
use crate::compare::figures::median;
use crate::cpu;
use crate::generate::Shape;
use crate::load::Mode;
use crate::servers::DATABASE;

const LINES: Shape = Shape { rows_per_batch: 10_000, ..SHAPE };
/// Time in which followers apply the last writes of a turn.
const SETTLE: Duration = Duration::from_secs(1);
/// Longest wait for the rows of a turn.
const READ_MAX: Duration = Duration::from_secs(300);
const MIB: f64 = (1 << 20) as f64;

/// Measures all bars of the feed.
pub(super) async fn feed(
    env: &Env,
    program: &Path,
    parent: &Path,
    effort: &Effort,
    report: &mut BarReport,
) -> ClusterResult<()> {
    for (key, mode, shape, points) in [
        ("feed_lines_cpu_ratio", Mode::Lines, LINES, effort.lines_points),
        ("feed_frames_cpu_ratio", Mode::Frames, SHAPE, effort.frames_points),
    ] {
        let unread = ProcessCluster::start(env, program, parent, false).await?;
        let read = ProcessCluster::start(env, program, parent, false).await?;
        report.add([cpu_ratio(key, [unread, read], (mode, &shape), &vec![points; effort.runs as usize]).await?]);
    }
    let unread = ProcessCluster::start_with(env, program, parent, ClusterSetup::SINGLE).await?;
    let stalled = ProcessCluster::start_with(env, program, parent, ClusterSetup::SINGLE).await?;
    report.add([stalled_memory([unread, stalled], effort).await?]);
    let setup = ClusterSetup { node_flags: "--flush-after 1s", ..ClusterSetup::SINGLE };
    report.add([missed_hour(ProcessCluster::start_with(env, program, parent, setup).await?, effort).await?]);
    Ok(())
}

/// Sends the same rows to a cluster without a reader and to one with a reader, in turns.
async fn cpu_ratio(
    key: &'static str,
    [unread, read]: [ProcessCluster; 2],
    (mode, shape): (Mode, &Shape),
    turns: &[u64],
) -> ClusterResult<Figure> {
    let mut unread_feed = unread.feed(mode, shape, turns).await?;
    let mut read_feed = read.feed(mode, shape, turns).await?;
    let mut reader = follow(&read).await?;
    let (mut without, mut with, mut written, mut delivered) = (Vec::new(), Vec::new(), 0, 0);
    for points in turns {
        let round = unread_feed.round(*points)?;
        let before = unread.cpu_seconds()?;
        let rows = unread.send(mode, &round, None).await?.rows;
        without.push(settled_cpu_seconds(&unread, before).await? * 1e6 / round.points as f64);
        let round = read_feed.round(*points)?;
        let before = read.cpu_seconds()?;
        let reading = read_rows(&read.env, &mut reader, round.range, rows);
        delivered += tokio::try_join!(read.send(mode, &round, None), reading)?.1;
        with.push(settled_cpu_seconds(&read, before).await? * 1e6 / round.points as f64);
        written += rows;
    }
    for cluster in [&unread, &read] {
        // Learning the numbers of the series has written one row of each.
        cluster.check_rows(written + if mode == Mode::Frames { shape.series.into() } else { 0 }).await?;
    }
    let (ours, base) = (median(&with), median(&without));
    let detail = format!("CPU-seconds a million points: {ours:.3} by {base:.3}; {delivered} rows read of {written}");
    Ok(Figure::of_turns(key, &with, &without, &detail))
}

async fn settled_cpu_seconds(cluster: &ProcessCluster, before: f64) -> ClusterResult<f64> {
    cluster.env.clock.sleep(SETTLE).await;
    Ok(cluster.cpu_seconds()? - before)
}

/// Sends the same rows to a cluster without a reader and to one whose reader takes nothing until the end.
async fn stalled_memory(clusters: [ProcessCluster; 2], effort: &Effort) -> ClusterResult<Figure> {
    let turns = vec![effort.lines_points; effort.runs as usize];
    let mut reader = follow(&clusters[1]).await?;
    let (mut peaks_mib, mut rows) = (Vec::new(), 0);
    for cluster in &clusters {
        let mut feed = cluster.feed(Mode::Lines, &LINES, &turns).await?;
        rows = 0;
        for points in &turns {
            rows += cluster.send(Mode::Lines, &feed.round(*points)?, None).await?.rows;
        }
        cluster.settle().await?;
        let pids = cluster.node_pids().into_iter().chain([cluster.router_pid()]);
        peaks_mib.push(pids.map(cpu::peak_bytes_of).sum::<Result<u64, _>>()? as f64 / MIB);
    }
    read_rows(&clusters[1].env, &mut reader, TimeRange::ALL, rows).await?;
    let (without, with, buffers) = (peaks_mib[0], peaks_mib[1], limits::CHANGE_BUFFERS_BYTES_MAX as f64 / MIB);
    let detail = format!("peak MiB of node and router: {with:.0}, less {buffers} of buffers, by {without:.0}");
    Ok(Figure::new("feed_stalled_memory_ratio", (with - buffers) / without, detail))
}

/// Writes a day with a flush after each hour, and counts the rows that follow the position before its last hour.
async fn missed_hour(mut cluster: ProcessCluster, effort: &Effort) -> ClusterResult<Figure> {
    const ROWS_PER_HOUR: usize = 360;
    // The three extra rows put the position into the middle of a minute.
    let day = PodRows::history(effort.feed_series, 24 * ROWS_PER_HOUR as u64 + 3, 10);
    let (seen, missed) = day.seconds.split_at(day.seconds.len() - ROWS_PER_HOUR);
    write_in_files(&cluster, &day, seen.chunks(ROWS_PER_HOUR)).await?;
    let after = follow(&cluster).await?.position().to_owned();
    let before = cluster.compactions().await?;
    write_in_files(&cluster, &day, missed.chunks(ROWS_PER_HOUR / 4)).await?;
    cluster.settle().await?;
    let compactions = cluster.compactions().await? - before;
    if compactions == 0 {
        return Err("no compaction has followed the missed hour".into());
    }
    // Nothing is left in a buffer after this.
    cluster.restart_first_node().await?;
    let mut reader = open(&cluster, after, false);
    let (mut delivered, mut found) = (0, Vec::new());
    let start = Timestamp::new(i64::try_from(missed[0])? * 1_000_000_000)?;
    while let Some(change) = reader.next().await? {
        delivered += note_rows(&change, TimeRange::new(start, TimeRange::ALL.end())?, &mut found);
    }
    let missed = effort.feed_series * missed.len() as u64;
    if distinct(&mut found) != missed {
        return Err(format!("the reader has missed {missed} rows, and got {} of them", found.len()).into());
    }
    let detail = format!("rows: {delivered} by {missed}, of {} stored; {compactions} compactions since", day.count());
    Ok(Figure::new("feed_missed_rows_ratio", delivered as f64 / missed as f64, detail))
}

/// Writes the rows at each list of times, and waits for their flush.
async fn write_in_files(
    cluster: &ProcessCluster,
    day: &PodRows,
    parts: impl Iterator<Item = &[u64]>,
) -> ClusterResult<()> {
    for seconds in parts {
        PodRows { pods: day.pods.clone(), seconds: seconds.to_vec() }.write(cluster).await?;
        cluster.env.clock.sleep(Duration::from_millis(1_500)).await;
    }
    Ok(())
}

/// Returns a reader of all later writes.
async fn follow(cluster: &ProcessCluster) -> ClusterResult<ChangeReader> {
    let mut reader = open(cluster, "now".to_owned(), true);
    reader.next().await?;
    Ok(reader)
}

fn open(cluster: &ProcessCluster, after: String, follow: bool) -> ChangeReader {
    let request = v1::ChangesRequest { database: DATABASE.to_owned(), measurement: None, after, follow: Some(follow) };
    ChangeReader::open(&cluster.env, connect(&cluster.env, &cluster.grpc), request).with_patience(READ_MAX)
}

/// Reads until so many different rows of the range have come. Returns the number of all rows that came.
async fn read_rows(env: &Env, reader: &mut ChangeReader, range: TimeRange, rows: u64) -> ClusterResult<u64> {
    let end = env.clock.now() + READ_MAX;
    let (mut delivered, mut found) = (0, Vec::new());
    while (found.len() as u64) < rows || distinct(&mut found) < rows {
        let Ok(change) = deadline(&*env.clock, end, reader.next()).await else {
            return Err(format!("the reader has {} of {rows} rows after {READ_MAX:?}", distinct(&mut found)).into());
        };
        delivered += note_rows(&change?.ok_or("the feed has ended")?, range, &mut found);
    }
    Ok(delivered)
}

/// Adds the time and a hash of the series of each row in the range to `found`. Returns the number of all rows.
fn note_rows(change: &Change, range: TimeRange, found: &mut Vec<(Timestamp, u64)>) -> u64 {
    let Change::Write(rows) = change else { return 0 };
    let hashes: Vec<u64> = rows.series().iter().map(series_hash).collect();
    found.extend(rows.iter().filter(|row| range.contains(row.time())).map(|row| (row.time(), hashes[row.series()])));
    rows.len() as u64
}

fn series_hash(series: &v1::TagSet) -> u64 {
    let mut hasher = DefaultHasher::new();
    series.tags.iter().for_each(|tag| tag.value.hash(&mut hasher));
    hasher.finish()
}

/// Removes repeated rows, and returns the number of the others.
fn distinct(found: &mut Vec<(Timestamp, u64)>) -> u64 {
    found.sort();
    found.dedup();
    found.len() as u64
}
