//! Measures thousands of connections that each write ten rows once a second, as agents do.

use std::path::Path;

use meridian_env::Env;

use super::report::BarReport;
use super::table::Figure;
use super::{BarsError, Effort};
use crate::compare::Found;
use crate::cpu;
use crate::drive::{Driven, Way, drive};
use crate::feed::Feed;
use crate::generate::Shape;
use crate::load::Mode;
use crate::servers::{Product, Server, ServerError};
use crate::source::Source;

const ROWS: u32 = 10;
const FIELDS: u32 = 10;
/// Numbers of connections, with the keys of their bars.
const CLIENTS: [(u32, &str); 2] = [(2_000, "clients_2000_rate_ratio"), (10_000, "clients_10000_rate_ratio")];

/// Offers the same requests to both products. A request that is not acknowledged fails the measurement.
pub(crate) async fn clients(
    env: &Env,
    program: &Path,
    found: &Found,
    parent: &Path,
    effort: &Effort,
    report: &mut BarReport,
) -> Result<(), BarsError> {
    let (peer, peer_program) = &found.there[0];
    let mut peak_bytes = [0; 3];
    for (connections, key) in CLIENTS {
        let offer = async |server: &Server| write_each_second(env, server, connections, effort.client_seconds).await;
        // The connections cost memory in the router, so it runs in a process of its own.
        let (ours, node_bytes) = {
            let cluster = Server::start(env, Product::Meridian, program, parent).await?;
            let driven = offer(&cluster.start_router().await?).await?;
            (driven, cpu::peak_bytes_of(cluster.pid()).map_err(ServerError::Cpu)?)
        };
        let both = [ours, offer(&Server::start(env, *peer, peer_program, parent).await?).await?];
        let [ours, theirs] = both.each_ref().map(|run| run.tally.requests as f64 / run.seconds);
        let [our_p99, their_p99] = both.each_ref().map(|run| run.tally.latency.value_at_quantile(0.99) / 1_000);
        let detail = format!("requests a second: {ours:.0} by {theirs:.0}; p99 {our_p99} ms and {their_p99} ms");
        report.add([Figure::new(key, ours / theirs, detail)]);
        peak_bytes = [both[0].peak_bytes, node_bytes, both[1].peak_bytes];
    }
    let [router, nodes, theirs] = peak_bytes.map(|bytes| bytes as f64 / f64::from(1 << 30));
    let detail = format!("of the router; its three nodes together {nodes:.2}, the peer {theirs:.2}");
    report.add([Figure::new("clients_memory_gib", router, detail)]);
    Ok(())
}

/// Makes all series known, and then sends as many requests a second as there are connections.
async fn write_each_second(env: &Env, server: &Server, connections: u32, seconds: u64) -> Result<Driven, BarsError> {
    let shape = Shape {
        source: Source::Cpu,
        series: connections * ROWS,
        fields: FIELDS,
        rows_per_batch: ROWS,
        points: 1,
        seed: 1,
    };
    let rate = u64::from(shape.series * FIELDS);
    let mut feed = Feed::lines(env, &shape, &[rate, rate * seconds])?;
    drive(env, server, Way { mode: Mode::Lines, concurrency: 64, rate: None }, &shape, &feed.round(rate)?).await?;
    let way = Way { mode: Mode::Lines, concurrency: connections, rate: Some(rate) };
    Ok(drive(env, server, way, &shape, &feed.round(rate * seconds)?).await?)
}
