//! Measures clusters of real processes whose links delay every packet, as between regions. They need network
//! namespaces.

use std::time::Duration;

use meridian_env::Env;

use crate::beat::Beat;
use crate::nodes::{busiest, elections};
use crate::pace::{SERIES, write_during};
use crate::real::{Cluster, NODES, NetworkCut, form};
use crate::registers::TrialError;

/// Time in which nodes learn their distances, and leaders are home again.
const ADAPT: Duration = Duration::from_secs(75);
const PAUSE: Duration = Duration::from_secs(10);
const WRITE_EVERY: Duration = Duration::from_millis(100);

/// Returns the time of a write after a pause, and the number of elections while nothing is written for `span`.
pub async fn idle_far_apart(
    env: &Env,
    cluster: &Cluster,
    round_trip: Duration,
    span: Duration,
) -> Result<(Duration, u64), TrialError> {
    let beat = move_apart(env, cluster, round_trip).await?;
    env.clock.sleep(PAUSE).await;
    let took = beat.write().await;
    let before = elections(env, &cluster.nodes()).await;
    env.clock.sleep(span).await;
    let after = elections(env, &cluster.nodes()).await;
    beat.check().await?;
    Ok((took, after.abs_diff(before)))
}

/// Cuts off the region that leads the most, for good. Returns the longest time without an acknowledgement.
pub async fn lose_region(env: &Env, cluster: &Cluster, round_trip: Duration) -> Result<Duration, TrialError> {
    let beat = move_apart(env, cluster, round_trip).await?;
    let lose = async {
        let lost = busiest(env, &cluster.nodes()).await.unwrap_or_default();
        cluster.network()?.cut(NetworkCut::Alone, lost)?;
        env.clock.sleep(PAUSE).await;
        Ok::<_, TrialError>(())
    };
    let (pace, lost) = write_during(env, &beat, WRITE_EVERY, lose).await;
    lost?;
    beat.check().await?;
    Ok(pace.gap)
}

/// Gives any two nodes this round trip; routers are halfway between them. Returns a client that has written once.
async fn move_apart(env: &Env, cluster: &Cluster, round_trip: Duration) -> Result<Beat, TrialError> {
    form(env, cluster).await?;
    let network = cluster.network()?;
    // A packet passes the links of both nodes, and so does its answer.
    (0..NODES).for_each(|node| network.delay(node, round_trip / 4));
    env.clock.sleep(ADAPT).await;
    let beat = Beat::new(env, &cluster.fronts()[0], SERIES);
    beat.write().await;
    Ok(beat)
}
