//! Writes frames that clients have encoded. A frame is checked as a whole, split by shard, and proposed under the
//! client's request id.

use std::sync::Arc;

use bytes::Bytes;
use meridian_client::{Database, Map, PlausibleTime};
use meridian_frame::Frame;
use meridian_proto::{request_id, v1};
use meridian_types::{Code, Failure, FieldType, ShardId, limits};

use super::refused::RefusedRows;
use super::refused::RowError;
use super::split::{SplitFrame, split};
use super::verdict::AllStored;
use super::{NewFields, RequestIds, Route, WriteAttempts, WritePath, WriteSummary, check_birth, earliest, latest};
use crate::auth::RequestContext;

/// Memory that a row and a value take in addition to the bytes of the frame. The budget counts it too.
const ROW_BYTES: usize = 64;
const POINT_BYTES: usize = 8;

/// A checked frame of a client, and where it goes.
struct FrameWrite {
    database: String,
    frame: Arc<Frame>,
    only_shard: Option<ShardId>,
    ids: RequestIds,
    /// Time at which the request arrived.
    clock: PlausibleTime,
}

impl WritePath {
    /// Stores a frame. Each shard stores all of its part or nothing.
    pub(crate) async fn write_frame(
        &self,
        context: &RequestContext,
        request: v1::FrameRequest,
    ) -> Result<WriteSummary, Failure> {
        let ids =
            RequestIds::Client { request: request_id(request.request.as_ref())?, pending_from: request.pending_from };
        let clock = self.cluster.clock().plausible();
        check_birth(ids, clock.latest)?;
        self.admit_write(context, &request.database).await?;
        let (request_shard, mut held) = (request.shard, self.budget.hold());
        held.grow_to(request.frame.len())?;
        self.metrics.body_bytes.inc_by(request.frame.len() as u64);
        let frame = self.run_job(request.frame.len(), move || check_frame(request.frame)).await?;
        // The frame may have been much smaller while it was packed.
        held.grow_to(frame.bytes().len() + ROW_BYTES * frame.rows() + POINT_BYTES * frame.points())?;
        let rows = frame.rows() as u64;
        let only_shard = (request_shard != 0).then_some(ShardId(request_shard));
        let write = FrameWrite { database: request.database, frame: Arc::new(frame), only_shard, ids, clock };
        let mut attempts = WriteAttempts::default();
        let parts = loop {
            let (route, mut parts) = match self.route_frame(context, &write, &attempts).await {
                Ok(routed) => routed,
                Err(failure) => return Err(attempts.abandon(failure)),
            };
            self.admit_points(&write.database, write.frame.points() as u64, &mut attempts)?;
            let frames = attempts.unsettled(std::mem::take(&mut parts.frames));
            let outcomes = self.propose(context, route, frames, ids).await;
            context.note_written(outcomes.iter().filter_map(|outcome| outcome.witness));
            attempts.record(route.database, ids, outcomes);
            if !attempts.has_stale() {
                break parts;
            }
        };
        let AllStored { points, witnesses, series } = attempts.verdict()?;
        let series = parts.series_numbers(&series);
        let SplitFrame { replaced, borders, .. } = parts;
        self.metrics.points_written.inc_by(points);
        self.metrics.points_replaced.inc_by(replaced);
        Ok(WriteSummary { points, replaced, witnesses, refused: RefusedRows::default(), rows, series, borders })
    }

    /// Checks and splits a frame by one map that has its database and all its fields.
    async fn route_frame(
        &self,
        context: &RequestContext,
        write: &FrameWrite,
        attempts: &WriteAttempts,
    ) -> Result<(Route, SplitFrame), Failure> {
        let FrameWrite { only_shard, ids, clock, .. } = *write;
        let frame = Arc::clone(&write.frame);
        let mut is_refreshed = false;
        if only_shard.is_some_and(|shard| may_be_newer(&self.cluster.map(), shard)) {
            // The client may know this shard from another router, and the frame may be stored there.
            Box::pin(self.cluster.refresh(context)).await?;
        }
        loop {
            let (map, database) = self.target(context, &write.database, attempts).await?;
            let checked =
                check_times(&frame, &database, ids, clock).and_then(|()| missing_fields(&map, &database, &frame));
            if checked.is_err() && !is_refreshed && self.has_newer_map(context, &map).await {
                is_refreshed = true;
                continue;
            }
            let new_fields = checked?;
            if new_fields.is_empty() {
                let route = Route::new(database.id, &map);
                let parts =
                    self.run_job(frame.bytes().len(), move || split(&map, &database, &frame, only_shard)).await?;
                return Ok((route, parts));
            }
            if Box::pin(self.register(context, &database, &new_fields)).await? {
                let text = format!("a measurement would have over {} fields, the limit", limits::FIELDS_MAX);
                return Err(Failure::new(Code::OverLimit, text));
            }
        }
    }
}

/// True if a shard may have been published after this map.
fn may_be_newer(map: &Map, shard: ShardId) -> bool {
    map.epoch_of(shard).is_none() && !map.is_removed(shard)
}

fn check_frame(bytes: Bytes) -> Result<Frame, Failure> {
    Frame::check(bytes).map_err(|error| Failure::new(error.code(), error.to_string()))
}

fn check_times(frame: &Frame, database: &Database, ids: RequestIds, clock: PlausibleTime) -> Result<(), Failure> {
    let times = || frame.tables().iter().flat_map(|table| table.times().iter().copied());
    let latest = latest(database, clock.latest);
    let text = if let Some(time) = times().max().filter(|time| *time > latest.nanos()) {
        format!(
            "the frame has the time {time} ns, after {latest}, the last that the database's `future` setting allows now"
        )
    } else if let Some(time) = times().min().filter(|time| *time < earliest(database, ids, clock.earliest).nanos()) {
        let Database { retention, name, kept_from, .. } = database;
        if time < kept_from.nanos() {
            format!(
                "the frame has the time {time} ns, before {kept_from}, and database {name:?} keeps nothing that old, \
                 because its retention was shorter"
            )
        } else {
            format!("the frame has the time {time} ns, older than the retention of {retention} of database {name:?}")
        }
    } else {
        return Ok(());
    };
    Err(Failure::new(Code::TimeOutOfRange, text + ": the frame was not written"))
}

/// Returns the fields of a frame that the map does not have. Refuses the frame if the map has one of them with another
/// type.
fn missing_fields(map: &Map, database: &Database, frame: &Frame) -> Result<NewFields, Failure> {
    let mut new_fields = NewFields::default();
    for table in frame.tables() {
        for field in table.fields() {
            let (measurement, seen) = (table.measurement(), field.field_type());
            match map.field_type(database.id, measurement, &field.name) {
                None => new_fields.add(measurement, &field.name, seen)?,
                // The shards convert these integers to floats.
                Some(FieldType::F64) if seen.is_whole() => {}
                Some(stored) if stored != seen => {
                    let (measurement, field) = (measurement.to_owned(), field.name.to_string());
                    let error = RowError::Type { measurement, field, stored, seen };
                    return Err(Failure::new(Code::TypeConflict, format!("{error}; the frame was not written")));
                }
                Some(_) => {}
            }
        }
    }
    Ok(new_fields)
}

#[cfg(test)]
mod tests {
    use meridian_frame::FrameBuilder;
    use meridian_types::{SeriesKey, Timestamp, ValueRef};

    use super::*;

    #[test]
    fn a_frame_that_is_too_old_is_told_why() {
        let at = |seconds: i64| Timestamp::new(seconds * 1_000_000_000).expect("in range");
        let mut builder = FrameBuilder::bounded(1 << 20);
        builder.push("cpu", &SeriesKey::default(), at(100), &[("v", ValueRef::F64(1.0))]).expect("it fits");
        let frame = Frame::check(builder.finish()).expect("valid");
        let why = |database: &Database| {
            check_times(&frame, database, RequestIds::Router, at(1_000).into()).expect_err("too old").message
        };
        let minute = meridian_types::parse_duration("1m").expect("a span");
        let short = Database { retention: minute, ..super::super::target::not_created("d", &Map::default()) };
        assert!(why(&short).contains("older than the retention of 1m"), "{}", why(&short));
        let longer = Database { kept_from: at(500), ..super::super::target::not_created("d", &Map::default()) };
        assert!(why(&longer).contains("its retention was shorter"), "{}", why(&longer));
    }
}
