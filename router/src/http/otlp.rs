//! `POST /v1/metrics`: OpenTelemetry's metrics as protobuf or JSON. Answers in the encoding of the request.

use axum::Json;
use axum::extract::{Extension, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use meridian_dialect::otlp::OtlpEncoding;
use meridian_types::Failure;
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceResponse;
use prost::Message;
use serde::Serialize;
use utoipa::ToSchema;

use super::body::{self, Encoding, PROTOBUF};
use super::openapi::OtlpErrors;
use super::openapi::headers::{GzipHeader, IdempotencyHeader, TraceHeader};
use super::prometheus::MetricsDatabase;
use super::remote_write::with_status_of;
use super::write::{bad_request, traceparent};
use super::{Peer, Shared};
use crate::clip::clip;
use crate::write::write_span;

/// The part of `google.rpc.Status` that OTLP uses.
#[derive(Message, Serialize, ToSchema)]
pub(super) struct RpcStatus {
    #[prost(string, tag = "2")]
    message: String,
}

/// An `ExportMetricsServiceResponse` in JSON.
#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct OtlpAnswer {
    #[serde(skip_serializing_if = "Option::is_none")]
    partial_success: Option<OtlpPartialSuccess>,
}

#[derive(Debug, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct OtlpPartialSuccess {
    /// A number as text, like all integers of 64 bits in OTLP.
    rejected_data_points: String,
    error_message: String,
}

/// Writes metrics by OTLP.
#[utoipa::path(
    post, path = "/v1/metrics", operation_id = "otlp_metrics", tag = "OpenTelemetry",
    params(IdempotencyHeader, GzipHeader, TraceHeader),
    request_body(
        description = "An `ExportMetricsServiceRequest` of OpenTelemetry.",
        content((Object = "application/json"), ("application/x-protobuf")),
    ),
    responses(
        (status = 200, description = "The points are stored, apart from those that the answer counts.",
            content((OtlpAnswer = "application/json"), ("application/x-protobuf"))),
        OtlpErrors,
    ),
)]
pub(super) async fn export(
    State(router): Shared,
    Extension(caller): Peer,
    MetricsDatabase(database): MetricsDatabase,
    request: Request,
) -> Response {
    let (parts, body) = request.into_parts();
    let headers = &parts.headers;
    let context = router.auth.context(caller, router.config.request_timeout(), traceparent(headers));
    let format = encoding(headers).and_then(|encoding| Ok((encoding, body::encoding(headers)?)));
    let result = router.writes.counted("otlp_http", write_span("otlp_http", &context, &database), async {
        let (encoding, compression) = format.clone()?;
        router.writes.admit_samples(&context, &database).await?;
        let (body, held) = body::receive(&router, &router.budget.writes, &context, headers, body).await?;
        let writing = router.writes.write_samples(&context, &database, held, move |held, rules| {
            let body = if compression == Encoding::Gzip { body::decompress(&body, held)? } else { body };
            Ok(rules.decode(encoding, &body, &mut |bytes| held.add(bytes))?)
        });
        writing.await
    });
    match (result.await, format) {
        (_, Err(failure)) => (StatusCode::UNSUPPORTED_MEDIA_TYPE, refusal(&failure, headers)).into_response(),
        (Err(failed), _) => refusal(&failed.failure, headers),
        (Ok(summary), Ok((encoding, _))) => answer(encoding, &summary.into()),
    }
}

/// Returns the response to a request of which nothing is confirmed.
pub(super) fn refusal(failure: &Failure, headers: &HeaderMap) -> Response {
    let message = format!("{}: {failure}", failure.code);
    match encoding(headers) {
        Ok(OtlpEncoding::Protobuf) => with_status_of(failure, protobuf(&RpcStatus { message })),
        _ => with_status_of(failure, Json(RpcStatus { message })),
    }
}

fn answer(encoding: OtlpEncoding, reply: &ExportMetricsServiceResponse) -> Response {
    if matches!(encoding, OtlpEncoding::Protobuf) {
        return protobuf(reply);
    }
    let partial_success = reply.partial_success.as_ref().map(|partial| OtlpPartialSuccess {
        rejected_data_points: partial.rejected_data_points.to_string(),
        error_message: partial.error_message.clone(),
    });
    Json(OtlpAnswer { partial_success }).into_response()
}

fn protobuf(message: &impl Message) -> Response {
    ([(header::CONTENT_TYPE, PROTOBUF)], message.encode_to_vec()).into_response()
}

fn encoding(headers: &HeaderMap) -> Result<OtlpEncoding, Failure> {
    match body::content_type(headers).split(';').next().unwrap_or_default().trim() {
        PROTOBUF => Ok(OtlpEncoding::Protobuf),
        "application/json" => Ok(OtlpEncoding::Json),
        other => Err(bad_request(format!(
            "Content-Type {:?} is not supported: use {PROTOBUF} or application/json",
            clip(other, 100)
        ))),
    }
}
