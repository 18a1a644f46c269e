//! `meridian.v1.Data`: rows, frames, deletes and queries. A message has at most 4 MiB and its headers. The transport
//! refuses larger ones before they are decoded.

use std::pin::Pin;
use std::sync::Arc;

use futures::{Stream, StreamExt};
use meridian_proto::{request_id, status_of, v1};
use meridian_types::{Code, Failure, Mutant, Witness, limits};
use prost::Message;
use tonic::{Request, Response, Status, Streaming};

use super::consistency::AdmittedCall;
use super::{Served, ask, context, query_context};
use crate::auth::RequestContext;
use crate::consistency::{ConsistencyRequest, RequestKind};
use crate::selection::selection;
use crate::services::Services;
use crate::write::{FailedWrite, Refusal, RequestIds, Source, WriteSummary, write_span};

/// Frames of one stream that are processed at a time. The client holds the others back.
const FRAMES_MAX: usize = 64;

/// Limit on the bytes in which the message of a status lists refused rows. It is sent in headers, which have little
/// room.
const REFUSED_TEXT_BYTES_MAX: usize = 2 << 10;

/// The Data service.
#[derive(Clone, Debug)]
pub(super) struct Data(pub(super) Arc<Services>);

type Replies<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl v1::data_server::Data for Data {
    type WriteFramesStream = Replies<v1::FrameReply>;
    type QueryStream = Replies<v1::QueryReply>;
    type AskStream = Replies<v1::AskReply>;
    type ChangesStream = Replies<v1::ChangeEvent>;

    async fn write(&self, request: Request<v1::WriteRequest>) -> Served<v1::FrameReply> {
        let router = &*self.0;
        let context = context(router, &request);
        let request = request.into_inner();
        let id = request.request;
        let span = write_span("rows", &context, &request.database);
        let call = AdmittedCall::change(&self.0, context, &request.session_token).await.map_err(refusal)?;
        let written = write_rows(router, &call.context, request);
        let result = router.writes.counted("write_rows", span, written).await;
        Ok(Response::new(reply(&call, id, result.map_err(|failed| call.status(&failure_with_rows(failed)))?)))
    }

    async fn write_frames(&self, request: Request<Streaming<v1::FrameRequest>>) -> Served<Self::WriteFramesStream> {
        let router = Arc::clone(&self.0);
        let traceparent = request.metadata().get("traceparent").and_then(|value| Some(value.to_str().ok()?.to_owned()));
        // The stream may stay open forever. Each frame has its own deadline and trace, and its token is checked anew.
        let mut first = context(&router, &request);
        if Mutant::CheckStreamOnce.is_planted() {
            Arc::make_mut(&mut first.caller).has_admin_certificate = true;
        }
        let frames = request.into_inner().take_until(router.shutdown.stopped());
        let replies = frames.map(move |frame| {
            let router = Arc::clone(&router);
            let context =
                router.auth.context(Arc::clone(&first.caller), router.config.request_timeout(), traceparent.as_deref());
            async move {
                let frame = frame?;
                let request = frame.request;
                // The other frames of the stream go on after a panic.
                let written = router.panics.catch(write_frame(&router, context, frame)).await;
                let failed =
                    |failure: Failure| v1::FrameReply { request, error: Some(failure.into()), ..Default::default() };
                Ok(written.unwrap_or_else(failed))
            }
        });
        Ok(Response::new(Box::pin(replies.buffer_unordered(FRAMES_MAX))))
    }

    async fn delete(&self, request: Request<v1::DeleteRequest>) -> Served<v1::DeleteReply> {
        let context = context(&self.0, &request);
        let request = request.into_inner();
        let call = AdmittedCall::change(&self.0, context, &request.session_token).await.map_err(refusal)?;
        let witnesses = delete_rows(&self.0, &call.context, request).await;
        let witnesses = witnesses.map_err(|failure| call.status(&failure))?.into_iter().map(Into::into).collect();
        Ok(Response::new(v1::DeleteReply { witnesses, session_token: call.session_token() }))
    }

    async fn count(&self, request: Request<v1::CountRequest>) -> Served<v1::CountReply> {
        let call = self.admit_read(&request, request.get_ref().max_staleness, &request.get_ref().session_token).await?;
        let outcome = self.0.queries.count(&call.context, request.into_inner()).await;
        self.0.metrics.note_read(call.context.consistency.as_deref(), &outcome);
        let mut reply = outcome.map_err(|failure| call.status(&failure))?;
        (reply.staleness, reply.session_token) = call.reply_fields();
        Ok(Response::new(reply))
    }

    async fn schema(&self, request: Request<v1::SchemaRequest>) -> Served<v1::SchemaReply> {
        let call = self.admit_read(&request, request.get_ref().max_staleness, &request.get_ref().session_token).await?;
        let outcome = self.0.queries.schema(&call.context, request.into_inner()).await;
        self.0.metrics.note_read(call.context.consistency.as_deref(), &outcome);
        let mut reply = outcome.map_err(|failure| call.status(&failure))?;
        (reply.staleness, reply.session_token) = call.reply_fields();
        Ok(Response::new(reply))
    }

    async fn changes(&self, request: Request<v1::ChangesRequest>) -> Served<Self::ChangesStream> {
        let context = context(&self.0, &request);
        let events = self.0.feed.changes(context, request.into_inner()).await.map_err(refusal)?;
        Ok(Response::new(Box::pin(events.map(|event| event.map_err(refusal)))))
    }

    async fn query(&self, request: Request<v1::Select>) -> Served<Self::QueryStream> {
        let call = self.admit_read(&request, request.get_ref().max_staleness, &request.get_ref().session_token).await?;
        let parts = self
            .0
            .queries
            .select(call.context.clone(), request.into_inner())
            .await
            .map_err(|failure| call.status(&failure))?;
        Ok(Response::new(Box::pin(parts.map(move |part| {
            let mut part = part.map_err(|failure| call.status(&failure))?;
            if let Some(end) = &mut part.end {
                (end.staleness, end.session_token) = call.reply_fields();
            }
            Ok(part)
        }))))
    }

    async fn ask(&self, request: Request<v1::AskRequest>) -> Served<Self::AskStream> {
        let call = self.admit_read(&request, request.get_ref().max_staleness, &request.get_ref().session_token).await?;
        let answer = ask::ask(call.clone(), request.into_inner()).await;
        Ok(Response::new(Box::pin(answer.map_err(|failure| call.status(&failure))?)))
    }
}

impl Data {
    async fn admit_read<T>(
        &self,
        request: &Request<T>,
        max_staleness: Option<i64>,
        token: &str,
    ) -> Result<AdmittedCall, Status> {
        let context = query_context(&self.0, request);
        let asked = ConsistencyRequest::from_fields(max_staleness, token).map_err(refusal)?;
        AdmittedCall::new(&self.0, context, asked, RequestKind::Read).await.map_err(refusal)
    }
}

fn refusal(failure: Failure) -> Status {
    status_of(&failure)
}

async fn write_frame(router: &Arc<Services>, context: RequestContext, frame: v1::FrameRequest) -> v1::FrameReply {
    router.auth.note_unsecured(&context.caller);
    let request = frame.request;
    let call = match AdmittedCall::change(router, context, &frame.session_token).await {
        Ok(call) => call,
        Err(failure) => return v1::FrameReply { request, error: Some(failure.into()), ..Default::default() },
    };
    let span = write_span("frame", &call.context, &frame.database);
    match router.writes.counted("write_frames", span, router.writes.write_frame(&call.context, frame)).await {
        Ok(stored) => reply(&call, request, stored),
        Err(failed) => v1::FrameReply {
            request,
            error: Some(failed.failure.into()),
            session_token: call.session_token(),
            ..Default::default()
        },
    }
}

async fn write_rows(
    router: &Services,
    context: &RequestContext,
    request: v1::WriteRequest,
) -> Result<WriteSummary, FailedWrite> {
    check_count(request.rows.len())?;
    router.writes.admit_write(context, &request.database).await?;
    let ids = ids(context, request.request.as_ref(), request.pending_from)?;
    let bytes = request.encoded_len();
    let mut held = router.writes.budget.hold();
    held.grow_to(bytes)?;
    router.metrics.body_bytes.inc_by(bytes as u64);
    let rows = Arc::new(request.rows);
    router.writes.write(context, &request.database, Source::Rows { rows, bytes }, ids).await
}

async fn delete_rows(
    router: &Services,
    context: &RequestContext,
    request: v1::DeleteRequest,
) -> Result<Vec<Witness>, Failure> {
    let ids = ids(context, request.request.as_ref(), request.pending_from)?;
    let selection = selection(&request)?;
    router.deletes.delete("delete", context, &request.database, selection, ids).await
}

fn ids(context: &RequestContext, request: Option<&v1::RequestId>, pending_from: u64) -> Result<RequestIds, Failure> {
    match request {
        None => context.caller.key.ids(),
        id => Ok(RequestIds::Client { request: request_id(id)?, pending_from }),
    }
}

/// Refuses a request that must have too many points, because each row has at least one or is refused.
fn check_count(rows: usize) -> Result<(), Failure> {
    let max = limits::REQUEST_POINTS_MAX;
    if rows <= max {
        return Ok(());
    }
    let text =
        format!("the request has {rows} rows, over the limit of {max} points (field values): send fewer at a time");
    Err(Failure::new(Code::OverLimit, text))
}

/// Adds the refused rows to the text of a failure, because a status has no other place for them.
fn failure_with_rows(failed: FailedWrite) -> Failure {
    let FailedWrite { mut failure, refused, rows } = failed;
    let Some(summary) = refused.summary("row", rows) else { return failure };
    let mut text = format!("; besides, {summary}");
    for Refusal { number, reason, .. } in refused.first().iter().skip(1) {
        let next = format!("; row {number}: {reason}");
        if text.len() + next.len() > REFUSED_TEXT_BYTES_MAX {
            text.push_str("; and more");
            break;
        }
        text.push_str(&next);
    }
    failure.message.push_str(&text);
    failure
}

fn reply(call: &AdmittedCall, request: Option<v1::RequestId>, stored: WriteSummary) -> v1::FrameReply {
    let rejection = |refusal: &Refusal| v1::Rejection {
        row: refusal.number,
        field: refusal.field.clone(),
        code: refusal.code as u32,
        text: refusal.reason.clone(),
    };
    v1::FrameReply {
        request,
        witnesses: stored.witnesses.iter().map(|witness| (*witness).into()).collect(),
        points: stored.points,
        rejected: stored.refused.first().iter().map(rejection).collect(),
        rejected_total: stored.refused.total(),
        error: None,
        series_shards: stored.series.iter().map(|(shard, _)| shard.0).collect(),
        series_numbers: stored.series.iter().map(|(_, number)| number.0).collect(),
        replaced: stored.replaced,
        session_token: call.session_token(),
        borders: stored.borders,
    }
}

#[cfg(test)]
mod tests {
    use meridian_dialect::line_protocol::LineError;

    use super::*;
    use crate::write::RefusedRows;

    #[test]
    fn rows_are_counted_before_they_are_looked_at() {
        assert_eq!(check_count(limits::REQUEST_POINTS_MAX), Ok(()));
        let failure = check_count(limits::REQUEST_POINTS_MAX + 1).expect_err("too many");
        assert_eq!(failure.code, Code::OverLimit);
        assert!(failure.message.contains("1000001 rows, over the limit of 1000000 points"), "{failure}");
    }

    #[test]
    fn a_status_names_refused_rows_as_far_as_it_has_room() {
        let failed = |numbers: std::ops::Range<u64>| {
            let mut refused = RefusedRows::default();
            numbers.for_each(|number| refused.add(number, &LineError::NoMeasurement.into()));
            let failure = Failure::new(Code::Unknown, "why");
            failure_with_rows(FailedWrite { failure, refused, rows: 900 }).message
        };
        assert_eq!(failed(0..0), "why");
        let reason = "the line has no measurement before its tags or fields: begin it with a name";
        assert_eq!(
            failed(3..5),
            format!("why; besides, 2 of 900 rows were rejected; the first is row 3: {reason}; row 4: {reason}")
        );
        let long = failed(0..800);
        assert!(long.ends_with("; and more") && long.contains("800 of 900 rows"), "{long}");
        assert!(long.len() < REFUSED_TEXT_BYTES_MAX + 100, "{}", long.len());
    }
}
