//! Answers the calls behind the change feed and continuous queries. Each call stands alone: no view, file or stream is
//! held between two of them.

use std::time::Duration;

use meridian_engine::RowCursor;
use meridian_env::{Class, Instant, deadline, run};
use meridian_proto::{status_of, v1};
use meridian_query::Selection;
use meridian_raft::Group;
use meridian_shard::Shard;
use meridian_types::{
    ClusterVersion, Code, DatabaseId, Failure, LogIndex, SeriesNumber, ShardId, TimeRange, Timestamp, limits,
};
use tonic::Status;

use super::ReadPath;
use super::rules::{ReadRules, check_still_leader, groups_of};
use crate::call::{deadline_in, status};
use crate::replicas::{Replicas, RequiredVersion};

/// Bytes of a reply, about. The last entry or series may take it over that.
const REPLY_BYTES_MAX: usize = limits::PROPOSAL_BYTES_MAX;
/// Series that one call names at most, because cold ones are read under the shard's lock.
const NAMED_SERIES_MAX: usize = 4_096;

/// A database in a replica of this node.
struct ChangeSource {
    group: Group<Shard>,
    wire: v1::ShardRef,
    shard: ShardId,
    database: DatabaseId,
    until: Instant,
}

pub(crate) async fn changed_ranges(
    replicas: &Replicas,
    request: v1::ChangedRangesRequest,
) -> Result<v1::ChangedRangesReply, Status> {
    let source = ChangeSource::find(replicas, request.source, request.deadline_ms)?;
    source
        .read(replicas, move |machine, database| {
            let after = LogIndex(request.after);
            let wire = |all: Vec<TimeRange>| all.into_iter().map(Into::into).collect();
            let measurements = machine.measurements_written_after(database, after).into_iter();
            Ok(v1::ChangedRangesReply {
                index: machine.witness().index.0,
                ranges: wire(machine.written_after(database, after)),
                measurements: measurements
                    .map(|(check, all)| v1::MeasurementRanges { check, ranges: wire(all) })
                    .collect(),
                deletes: machine.deletes_after(database, after).unwrap_or_else(|| Vec::from_iter(any_delete())),
            })
        })
        .await
}

/// Returns a selection that stands for deletes which are no longer known. One that begins in 1970 would be a trim.
fn any_delete() -> Option<bytes::Bytes> {
    let range = TimeRange::new(Timestamp::default().saturating_add(1), Timestamp::END).ok()?;
    Some(Selection::builder(range).build().ok()?.encode().into())
}

/// Buffered changes are committed, so they need no confirmation. A reply without changes does: a leader that is cut off
/// would otherwise give such replies for ever.
pub(crate) async fn poll(replicas: &Replicas, request: v1::PollChangesRequest) -> Result<v1::PollChangesReply, Status> {
    let source = ChangeSource::find(replicas, request.source, request.deadline_ms)?;
    let after = request.after.map(LogIndex);
    let bytes_max = REPLY_BYTES_MAX.min(request.bytes_max as usize);
    if let Some(after) = after.filter(|_| request.wait_ms > 0 && source.group.is_leader()) {
        let wait = Duration::from_millis(request.wait_ms.into());
        let now = replicas.env.clock.now();
        // The confirmation needs time, too.
        let end = now + wait.min(source.until.saturating_duration_since(now) / 2);
        if let Ok(Some(reply)) = deadline(&*replicas.env.clock, end, source.wait(replicas, after, bytes_max)).await {
            check_still_leader(&source.group).map_err(status)?;
            return Ok(reply);
        }
    }
    source.read(replicas, move |machine, database| machine.poll_changes(database, after, bytes_max)).await
}

pub(crate) async fn read_page(reads: &ReadPath, request: v1::ReadPageRequest) -> Result<v1::ReadPageReply, Status> {
    let source = ChangeSource::find(&reads.replicas, request.source, request.deadline_ms)?;
    let selection = Selection::decode(&request.selection)
        .map_err(|error| status_of(&Failure::new(error.code(), error.to_string())))?;
    reads.replicas.change_buffers.keep((source.shard, source.database), LogIndex(request.keep_after));
    let from = request.from.map_or(RowCursor::START, |from| RowCursor {
        series: SeriesNumber(from.series),
        time: from.time,
        field: from.field,
    });
    let pending = source.read(&reads.replicas, move |machine, database| {
        let ranges = match request.changed_after {
            0 => vec![TimeRange::ALL],
            after => machine.written_after(database, LogIndex(after)),
        };
        Ok(machine.engine().begin_page(database, &selection, ranges, from))
    });
    let mut pending =
        pending.await?.map_err(|error| status_of(&reads.replicas.files_failed(source.shard, error, |_| true)))?;
    let steps_max = reads.env.work.steps_max();
    let page = loop {
        let page;
        (page, pending) = run(&*reads.env.work, Class::LongScan, move || (pending.read(steps_max), pending)).await;
        let missing = match page {
            Ok(page) => break page,
            Err(error) => reads.cold.missing_bytes(source.shard, error, |engine| pending.has_only_files_of(engine)),
        };
        let missing = missing.map_err(|failure| status_of(&failure))?;
        Box::pin(reads.cold.fetch(source.shard, &missing)).await.map_err(|failure| status_of(&failure))?;
    };
    let next = page.next.map(|RowCursor { series, time, field }| v1::RowCursor { series: series.0, time, field });
    Ok(v1::ReadPageReply { frame: page.frame.unwrap_or_default(), next })
}

pub(crate) async fn series_keys(
    replicas: &Replicas,
    request: v1::SeriesKeysRequest,
) -> Result<v1::SeriesKeysReply, Status> {
    let source = ChangeSource::find(replicas, request.source, request.deadline_ms)?;
    let named = source.read(replicas, move |machine, database| {
        let numbers = request.series.iter().take(NAMED_SERIES_MAX).map(|number| SeriesNumber(*number));
        Ok(machine.engine().name_series(database, numbers, REPLY_BYTES_MAX))
    });
    let named = named.await?.map_err(|error| status_of(&replicas.files_failed(source.shard, error, |_| true)))?;
    let series = named.into_iter().map(|named| match named {
        Some((measurement, key)) => {
            v1::NamedSeries { measurement: Some(measurement), key: key.as_bytes().to_vec().into() }
        }
        None => v1::NamedSeries::default(),
    });
    Ok(v1::SeriesKeysReply { series: series.collect() })
}

impl ChangeSource {
    fn find(replicas: &Replicas, source: Option<v1::ShardDatabase>, deadline_ms: u32) -> Result<Self, Status> {
        let v1::ShardDatabase { shard, incarnation, database } = source.unwrap_or_default();
        let wire = v1::ShardRef { shard, incarnation };
        let group = groups_of(replicas, &[wire]).map_err(|failure| status_of(&failure))?.remove(0);
        let until = deadline_in(&replicas.env, deadline_ms);
        Ok(Self { group, wire, shard: ShardId(shard), database: DatabaseId(database), until })
    }

    /// Looks at the shard once it has a change index, and has applied all that was acknowledged before the call.
    async fn read<T: Send + 'static>(
        &self,
        replicas: &Replicas,
        look: impl FnOnce(&Shard, DatabaseId) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Status> {
        let version = RequiredVersion::Cluster(ClusterVersion::V0_3);
        Box::pin(replicas.ensure_version(&self.group, version, self.until)).await.map_err(status)?;
        Box::pin(ReadRules::new(None).confirm(replicas, &[self.wire], self.until)).await?;
        let group = self.group.clone();
        let database = self.database;
        let looked = run(&*replicas.env.work, Class::Scan, move || {
            let machine = group.machine().read();
            if machine.engine().is_dropped(database) {
                return Err(Failure::new(Code::NoDatabase, "the database was dropped"));
            }
            look(&machine, database)
        });
        let looked = looked.await;
        check_still_leader(&self.group).map_err(status)?;
        looked.map_err(|failure| status_of(&failure))
    }

    /// Waits until the buffer has changes after an entry. Returns `None` if it cannot have them, or if the node stops.
    async fn wait(&self, replicas: &Replicas, after: LogIndex, bytes_max: usize) -> Option<v1::PollChangesReply> {
        let key = (self.shard, self.database);
        let mut grown = replicas.change_buffers.subscribe(key)?;
        loop {
            let reply = replicas.change_buffers.read(key, after, bytes_max)?;
            if !reply.changes.is_empty() {
                return Some(reply);
            }
            tokio::select! {
                biased;
                () = replicas.process.closed() => return None,
                changed = grown.changed() => changed.ok()?,
            }
        }
    }
}
