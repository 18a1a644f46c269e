//! Measurements of frames: their CPU time, and the rate with many series.
//!
//! Divides only figures that were measured side by side, never those of different servers or hours.

use std::path::Path;

use meridian_env::Env;

use super::table::Figure;
use super::{BarsError, Effort};
use crate::compare::Found;
use crate::compare::figures::median;
use crate::drive::{Way, drive, router};
use crate::feed::Feed;
use crate::generate::Shape;
use crate::load::Mode;
use crate::servers::{Product, Server};
use crate::source::Source;

pub(super) const SHAPE: Shape =
    Shape { source: Source::Cpu, series: 4_000, fields: 10, rows_per_batch: 3_000, points: 1, seed: 1 };
pub(super) const WAY: Way = Way { mode: Mode::Frames, concurrency: 8, rate: None };
const SERIES: [u32; 2] = [10_000, 1_000_000];

/// Writes frames as fast as the cluster takes them, in turns with lines to VictoriaMetrics.
pub(crate) async fn frames(
    env: &Env,
    program: &Path,
    found: &Found,
    parent: &Path,
    effort: &Effort,
) -> Result<Vec<Figure>, BarsError> {
    let (product, peer_program) = &found.there[0];
    let peer = Server::start(env, *product, peer_program, parent).await?;
    let mut server = Server::start(env, Product::Meridian, program, parent).await?;
    let lengths = vec![effort.frames_points; effort.runs as usize];
    let mut feed = Feed::frames(env, router(env, &server), &SHAPE, &lengths).await?;
    let lines_shape = Shape { rows_per_batch: 10_000, ..SHAPE };
    let mut lines_feed = Feed::lines(env, &lines_shape, &vec![effort.lines_points; effort.runs as usize])?;
    let (mut rates, mut cpu, mut peer_cpu, mut points) = (Vec::new(), Vec::new(), Vec::new(), 0);
    for _ in 0..effort.runs {
        let round = feed.round(effort.frames_points)?;
        let driven = drive(env, &server, WAY, &SHAPE, &round).await?;
        points += driven.tally.points;
        rates.push(driven.tally.points as f64 / driven.seconds);
        cpu.push(driven.cpu_seconds / driven.tally.points as f64);
        let round = lines_feed.round(effort.lines_points)?;
        let driven = drive(env, &peer, Way { mode: Mode::Lines, ..WAY }, &lines_shape, &round).await?;
        peer_cpu.push(driven.cpu_seconds / driven.tally.points as f64);
    }
    drop(peer);
    let ours = (median(&cpu) + server.close().await? / points as f64) * 1e6;
    drop(server);
    let theirs = median(&peer_cpu) * 1e6;
    let detail = format!(
        "CPU-seconds a million points: {ours:.3} by {theirs:.3}, {} turns; {:.1} M points/s of frames",
        effort.runs,
        median(&rates) / 1e6
    );
    Ok(vec![Figure::new("frames_cpu_ratio", ours / theirs, detail)])
}

/// A cluster that holds a given number of series.
struct Side {
    server: Server,
    shape: Shape,
    feed: Feed,
    /// Points a second, of each turn.
    rates: Vec<f64>,
}

/// Writes the same number of points to a million series and to ten thousand, in turns, after all series are known.
pub(crate) async fn series(
    env: &Env,
    program: &Path,
    parent: &Path,
    effort: &Effort,
) -> Result<Vec<Figure>, BarsError> {
    let mut sides = Vec::new();
    for series in SERIES {
        let shape = Shape { series, ..SHAPE };
        let server = Server::start(env, Product::Meridian, program, parent).await?;
        let known = u64::from(series) * u64::from(shape.fields);
        let mut lengths = vec![effort.series_points; effort.runs as usize];
        lengths.push(known);
        let mut feed = Feed::frames(env, router(env, &server), &shape, &lengths).await?;
        drive(env, &server, WAY, &shape, &feed.round(known)?).await?;
        sides.push(Side { server, shape, feed, rates: Vec::new() });
    }
    for _ in 0..effort.runs {
        for side in &mut sides {
            let round = side.feed.round(effort.series_points)?;
            let driven = drive(env, &side.server, WAY, &side.shape, &round).await?;
            side.rates.push(driven.tally.points as f64 / driven.seconds);
        }
    }
    let [few, many] = [&sides[0].rates, &sides[1].rates];
    let ratios: Vec<_> = many.iter().zip(few).map(|(many, few)| many / few).collect();
    let detail = format!(
        "{:.2} M points/s of {} series, {:.2} M points/s of {}, {} turns of {} points, all series known before",
        median(many) / 1e6,
        SERIES[1],
        median(few) / 1e6,
        SERIES[0],
        effort.runs,
        effort.series_points,
    );
    Ok(vec![Figure::new("series_rate_ratio", median(&ratios), detail)])
}
