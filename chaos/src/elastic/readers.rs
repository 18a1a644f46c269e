//! Rows of `elastic-bars` on a reader in London whose leaders are in Seoul, 240 ms away. Times are simulated: they
//! count the way of each message and sync, and no computation.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use meridian_client::health::ClusterHealth;
use meridian_proto::v1;
use meridian_types::NodeId;

use super::Row;
use super::timed::{TimedClient, quantile};
use crate::checks::Checked;
use crate::scenarios::regions::{Deployment, LONDON, SEOUL};
use crate::scenarios::testbed::{self, ShardEvents, Testbed};

const SEED: u64 = 1;
const SHARDS: u32 = 4;
/// Series of each write, enough to reach all shards.
const SERIES: u64 = 32;
const BOUND: Duration = Duration::from_secs(5);
/// Names of two databases and of their placements, which differ only in the reader.
const WITH_READER: &str = "mirrored";
const WITHOUT_READER: &str = "default";

pub(super) fn queries(quick: bool) -> Row {
    simulate("a local query with a bound of 5 s: median <= 0.1 times the linearizable one", async move |deployment| {
        let linearizable = client(deployment, LONDON, WITH_READER);
        let bounded = TimedClient { max_staleness: Some(BOUND), ..client(deployment, LONDON, WITH_READER) };
        let rounds = 0..10;
        for round in rounds.clone() {
            linearizable.write(0..SERIES, round).await?;
        }
        let mut times = [Vec::new(), Vec::new()];
        for turn in 0..if quick { 20 } else { 200 } {
            times[0].push(bounded.query_one(turn % SERIES, rounds.clone()).await?);
            times[1].push(linearizable.query_one(turn % SERIES, rounds.clone()).await?);
        }
        Ok(compare("median", times.map(|times| quantile(times, 0.5)), 0.1))
    })
}

pub(super) fn writes(quick: bool) -> Row {
    simulate("writes with a reader 240 ms away: p99 <= 1.2 times that without", async move |deployment| {
        let clients = [WITH_READER, WITHOUT_READER].map(|database| client(deployment, SEOUL, database));
        let dashboard = TimedClient { max_staleness: Some(BOUND), ..client(deployment, LONDON, WITH_READER) };
        // The first write registers fields, and the first query makes the readers refresh.
        for client in &clients {
            client.write(0..SERIES, 0).await?;
        }
        dashboard.query_all(SERIES, 0..1).await?;
        let turn_rounds = if quick { 20 } else { 100 };
        let rounds = 1..1 + 10 * turn_rounds;
        let mut times = [Vec::new(), Vec::new()];
        for first in rounds.clone().step_by(turn_rounds as usize) {
            for (client, times) in clients.iter().zip(&mut times) {
                for round in first..first + turn_rounds {
                    times.push(client.write(0..SERIES, round).await?);
                }
            }
        }
        dashboard.env.clock.sleep(BOUND).await;
        for client in clients.iter().chain([&dashboard]) {
            client.query_all(SERIES, rounds.clone()).await?;
        }
        Ok(compare("p99", times.map(|times| quantile(times, 0.99)), 1.2))
    })
}

fn compare(name: &str, [measured, baseline]: [Duration; 2], ratio_max: f64) -> (String, bool) {
    let ratio = measured.div_duration_f64(baseline);
    (format!("{name} {measured:?} against {baseline:?}: {ratio:.2} times"), ratio <= ratio_max)
}

fn client<'a>(deployment: &Deployment<'a>, router: usize, database: &'static str) -> TimedClient<'a> {
    let cluster = &deployment.cluster;
    let host = &cluster.routers[router];
    TimedClient::new(&cluster.bed.env, &format!("{host}:7171"), &format!("{host}:8086"), database)
}

fn simulate(bar: &'static str, measure: impl AsyncFnOnce(&Deployment<'_>) -> Checked<(String, bool)> + 'static) -> Row {
    let figure = Rc::new(Cell::default());
    let measured = Rc::clone(&figure);
    let ran = testbed::run(SEED, false, ShardEvents::default(), async move |bed| {
        measured.set(measure(&deploy(bed).await?).await?);
        Ok(())
    });
    Row::of(ran.map(|_| figure.take()), bar)
}

/// Creates both databases, and waits until Seoul leads every group.
async fn deploy(bed: &Testbed) -> Checked<Deployment<'_>> {
    let deployment = Deployment::start(bed, SHARDS).await?;
    let with_reader = v1::Placement { lead: vec!["seoul".into()], ..Deployment::placement(WITH_READER, SHARDS) };
    let without_reader = v1::Placement { name: WITHOUT_READER.into(), readers: Vec::new(), ..with_reader.clone() };
    deployment.create_database(WITH_READER, &with_reader).await?;
    deployment.create_database(WITHOUT_READER, &without_reader).await?;
    deployment.apply(&v1::Placement { name: "catalogue".into(), shards: 0, ..without_reader }).await?;
    deployment.wait_for_readers(WITH_READER).await?;
    let seoul = Some(NodeId(deployment.id_of(&deployment.cluster.nodes[0]).await?));
    let at_home = deployment.wait_for("Seoul leads", |status| {
        ClusterHealth::of(status).groups().iter().all(|group| group.leader == seoul).then_some(())
    });
    at_home.await?;
    Ok(deployment)
}
