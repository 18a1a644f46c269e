//! Refuses new series while their database is at a limit, or a node of their shard is short of memory. The leader
//! decides before it proposes, so replicas apply whatever is in their log, and need not agree on a limit.

use bytes::Bytes;
use meridian_env::{Class, run};
use meridian_frame::Frame;
use meridian_proto::v1;
use meridian_raft::Group;
use meridian_shard::Shard;
use meridian_types::{ActiveLimit, Code, DatabaseId, Failure, ShardId};

use crate::call::{FailureWithLeader, deadline_in};
use crate::memory::describe_shortage;
use crate::process::Process;
use crate::read::rules::refused;
use crate::replicas::Replicas;

/// Refuses a frame with a new series, if its shard takes none.
pub(super) async fn check(replicas: &Replicas, frame: &v1::ShardFrame) -> Result<(), FailureWithLeader> {
    let (shard, database) = (ShardId(frame.shard), DatabaseId(frame.database));
    let reason = if frame.is_admitted { shortage(replicas, shard) } else { reason(replicas, shard, database) };
    let Some(reason) = reason else { return Ok(()) };
    let v1::ShardFrame { shard, incarnation, database, deadline_ms, .. } = *frame;
    let request = v1::RefusedSeriesRequest { shard, incarnation, database, frame: frame.frame.clone(), deadline_ms };
    if Box::pin(serve(replicas, request)).await?.series.is_empty() {
        return Ok(());
    }
    Err((reason, None))
}

/// Returns the series of a frame that [`check`] refuses.
pub(crate) async fn serve(
    replicas: &Replicas,
    request: v1::RefusedSeriesRequest,
) -> Result<v1::RefusedSeriesReply, FailureWithLeader> {
    let database = DatabaseId(request.database);
    let Some(reason) = reason(replicas, ShardId(request.shard), database) else {
        return Ok(v1::RefusedSeriesReply::default());
    };
    let group = replicas.shard(request.shard, request.incarnation).map_err(|failure| (failure, None))?;
    let mut series = new_series(&replicas.process, group.clone(), database, request.frame.clone()).await?;
    if !series.is_empty() {
        // A new leader may not have applied the write that has created a series.
        let at = deadline_in(&replicas.env, request.deadline_ms);
        group.read_index(at).await.map_err(|error| refused((group.spec(), error)))?;
        series = new_series(&replicas.process, group, database, request.frame).await?;
    }
    Ok(v1::RefusedSeriesReply { series, reason: reason.message })
}

/// Returns the reason why a shard takes no new series of a database, if there is one.
fn reason(replicas: &Replicas, shard: ShardId, database: DatabaseId) -> Option<Failure> {
    let catalogue = replicas.meta.catalogue();
    if let Some((name, limit)) = catalogue.reached_series_limit(database, shard) {
        let message = format!(
            "database {name:?} is at its limit of {limit} series: write to existing ones, or raise it with `meridian \
             db alter --max-series`"
        );
        return Some(Failure::new(Code::SeriesLimit, message));
    }
    if let Some(ActiveLimit { series, window }) = catalogue.active_limit(database)
        && let Some((stored, epoch)) = catalogue.database_by_id(database).zip(catalogue.epoch_of(shard))
        && catalogue.is_at_active_limit(database, epoch.id)
    {
        let message = format!(
            "database {:?} is at its limit of {series} series that were written in the last {window}: write to \
             existing ones, or raise it with `meridian db alter --max-active-series`",
            stored.name
        );
        return Some(Failure::new(Code::SeriesLimit, message));
    }
    shortage(replicas, shard)
}

fn shortage(replicas: &Replicas, shard: ShardId) -> Option<Failure> {
    let (short, shortage) = replicas.running.read().get(&shard)?.memory_shortage()?;
    // A shortage may pass, which the hint tells clients that would otherwise drop their samples.
    Some(Failure::new(Code::SeriesLimit, describe_shortage(short, shortage)).retry_after_ms(5_000))
}

/// Returns the positions of the new series among those that the frame names by key.
async fn new_series(
    process: &Process,
    group: Group<Shard>,
    database: DatabaseId,
    frame: Bytes,
) -> Result<Vec<u32>, FailureWithLeader> {
    let job = move || {
        let frame =
            Frame::check_shared(frame).map_err(|error| (Failure::new(error.code(), error.to_string()), None))?;
        let machine = group.machine().read();
        let keyed = frame.keyed_series().zip(0..);
        let new = keyed.filter(|((measurement, key), _)| !machine.engine().has_series_key(database, measurement, key));
        Ok(new.map(|(_, position)| position).collect())
    };
    run(&*process.env.work, Class::Answer, job).await
}
