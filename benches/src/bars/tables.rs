//! Measures lines of thousands of measurements against as many lines of one.

use std::io::Write as _;
use std::path::Path;

use meridian_env::Env;

use super::table::Figure;
use super::{BarsError, Effort};
use crate::drive::DriveError;
use crate::feed::{Feed, Round};
use crate::generate::Shape;
use crate::pace::{Batch, Pace};
use crate::servers::{Product, Server, ServerError};
use crate::source::Source;

const SERIES: u32 = 5_000;
/// A request has as many rows as may bring new fields at once.
const SHAPE: Shape =
    Shape { source: Source::Cpu, series: SERIES, fields: 10, rows_per_batch: 2_000, points: 1, seed: 1 };
const CONCURRENCY: u32 = 8;

/// Two clusters take turns with the same rows. In the second one, each series has a measurement of its own. The first
/// rows of the series do not count, and the last flush does.
pub(crate) async fn tables(
    env: &Env,
    program: &Path,
    parent: &Path,
    effort: &Effort,
) -> Result<Vec<Figure>, BarsError> {
    let start = async || Server::start(env, Product::Meridian, program, parent).await;
    let mut servers = [start().await?, start().await?];
    let rounds: Vec<u64> = [1].into_iter().chain((0..effort.runs).map(|_| effort.lines_points)).collect();
    let mut feed = Feed::lines(env, &SHAPE, &rounds)?;
    let (mut seconds, mut points, mut rows) = ([0.0; 2], 0, 0);
    for (turn, size) in rounds.into_iter().enumerate() {
        let Round { batches, points: sent, .. } = feed.round(size)?;
        let many: Vec<Batch> = batches.iter().map(|batch| in_own_measurements(batch, SERIES)).collect();
        let used = [write(env, &servers[0], &batches).await?, write(env, &servers[1], &many).await?];
        rows += sent / u64::from(SHAPE.fields);
        if turn > 0 {
            (seconds, points) = ([seconds[0] + used[0], seconds[1] + used[1]], points + sent);
        }
    }
    for (server, seconds) in servers.iter_mut().zip(&mut seconds) {
        *seconds += server.close().await?;
        let found = server.count_in_all_measurements(&SHAPE.source.field_name(0)).await?;
        if found != rows {
            return Err(DriveError::Miscounted { name: server.product.name(), sent: rows, found }.into());
        }
    }
    let [one, many] = seconds.map(|seconds| seconds / points as f64 * 1e6);
    Ok(vec![Figure::new("tables_cpu_ratio", many / one, format!("CPU s a million points: {many:.3} by {one:.3}"))])
}

/// Returns the CPU time that the batches take, with their background work.
async fn write(env: &Env, server: &Server, batches: &[Batch]) -> Result<f64, ServerError> {
    let (connections, before) = (server.connections(CONCURRENCY).await?, server.cpu_seconds()?);
    connections.run(env, batches, Pace::new(env.clock.now(), None, None)).await?;
    Ok(server.settle().await?.cpu_seconds - before)
}

/// Appends the number of its series to the measurement of each line.
fn in_own_measurements(batch: &Batch, series: u32) -> Batch {
    let (name, first) = (SHAPE.source.measurement(), batch.points_before / u64::from(SHAPE.fields));
    let mut body = Vec::with_capacity(batch.body.len() * 11 / 10);
    for (line, row) in batch.body.split_inclusive(|byte| *byte == b'\n').zip(first..) {
        write!(body, "{name}{}", row % u64::from(series)).expect("a Vec takes everything");
        body.extend_from_slice(&line[name.len()..]);
    }
    Batch { body: body.into(), ..*batch }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_series_keeps_its_measurement_from_batch_to_batch() {
        let body = "cpu,host=b v=1 1\ncpu,host=a v=2 2\n".into();
        let batch = Batch { body, rows: 2, points: 20, points_before: 10, shard: None };
        assert_eq!(in_own_measurements(&batch, 2).body, "cpu1,host=b v=1 1\ncpu0,host=a v=2 2\n");
    }
}
