//! `POST /api/v1/write`: Prometheus' remote write, versions 1 and 2.
//!
//! Senders discard a batch after any 4xx, even 429. So whatever may pass is answered with 503.

use axum::extract::{Extension, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use meridian_dialect::remote_write::{self, RemoteWriteVersion};
use meridian_dialect::snappy;
use meridian_proto::http_status;
use meridian_types::{Code, Failure};

use super::openapi::RemoteWriteErrors;
use super::openapi::headers::{IdempotencyHeader, TraceHeader};
use super::prometheus::MetricsDatabase;
use super::write::{bad_request, traceparent};
use super::{Peer, Shared, body};
use crate::clip::clip;
use crate::write::{SampleSummary, is_retryable, write_span};

/// Writes samples by Prometheus' remote write, version 1 or 2.
#[utoipa::path(
    post, path = "/api/v1/write", operation_id = "remote_write", tag = "Prometheus",
    params(IdempotencyHeader, TraceHeader),
    request_body(
        description = "A `prometheus.WriteRequest`, or the message that `proto` names, compressed by snappy.",
        content(("application/x-protobuf"), ("application/x-protobuf;proto=io.prometheus.write.v2.Request")),
    ),
    responses(
        (status = 204, description = "All samples are stored.",
            headers(("X-Prometheus-Remote-Write-Samples-Written" = u64, description = "Only for version 2."))),
        RemoteWriteErrors,
    ),
)]
pub(super) async fn write(
    State(router): Shared,
    Extension(caller): Peer,
    MetricsDatabase(database): MetricsDatabase,
    request: Request,
) -> Response {
    let (parts, body) = request.into_parts();
    let context = router.auth.context(caller, router.config.request_timeout(), traceparent(&parts.headers));
    let version = version(&parts.headers);
    let result = router.writes.counted("remote_write", write_span("remote_write", &context, &database), async {
        let version = version.clone()?;
        router.writes.admit_samples(&context, &database).await?;
        let (block, held) = body::receive(&router, &router.budget.writes, &context, &parts.headers, body).await?;
        let writing = router.writes.write_samples(&context, &database, held, move |held, _| {
            let body = snappy::decompress(&block, &mut |bytes| held.add(bytes))?;
            Ok(remote_write::decode(version, &body.into(), &mut |bytes| held.add(bytes))?)
        });
        writing.await
    });
    match (result.await, version) {
        // After this status, senders fall back to snappy and to version 1.
        (_, Err(failure)) => (StatusCode::UNSUPPORTED_MEDIA_TYPE, refusal(&failure)).into_response(),
        (Err(failed), _) => refusal(&failed.failure),
        (Ok(summary), Ok(version)) => answer(version, &summary),
    }
}

/// Returns the response to a request of which nothing is confirmed.
pub(super) fn refusal(failure: &Failure) -> Response {
    (written_headers(&SampleSummary::default()), with_status_of(failure, format!("{}: {failure}\n", failure.code)))
        .into_response()
}

/// Gives a response the status after which a sender of metrics retries or discards its batch, as the failure demands.
pub(super) fn with_status_of(failure: &Failure, response: impl IntoResponse) -> Response {
    if is_retryable(failure) {
        let seconds = HeaderValue::from(failure.retry_after_ms.unwrap_or_default().div_ceil(1_000).max(1));
        return (StatusCode::SERVICE_UNAVAILABLE, [(header::RETRY_AFTER, seconds)], response).into_response();
    }
    (StatusCode::from_u16(http_status(failure.code)).unwrap_or(StatusCode::BAD_REQUEST), response).into_response()
}

fn answer(version: RemoteWriteVersion, summary: &SampleSummary) -> Response {
    let SampleSummary { refused, reasons, .. } = summary;
    let written = summary.written + summary.histograms;
    let headers = (version == RemoteWriteVersion::V2).then(|| written_headers(summary));
    if reasons.is_empty() {
        return (StatusCode::NO_CONTENT, headers, ()).into_response();
    }
    let text =
        format!("{}: stored {written} of {} samples; {}\n", Code::PartlyRefused, written + refused, reasons.join("; "));
    (StatusCode::BAD_REQUEST, headers, text).into_response()
}

fn written_headers(summary: &SampleSummary) -> [(&'static str, HeaderValue); 3] {
    [
        ("x-prometheus-remote-write-samples-written", summary.written.into()),
        ("x-prometheus-remote-write-histograms-written", summary.histograms.into()),
        ("x-prometheus-remote-write-exemplars-written", summary.exemplars.into()),
    ]
}

/// Returns the version that the headers declare. Old senders of version 1 send none.
fn version(headers: &HeaderMap) -> Result<RemoteWriteVersion, Failure> {
    body::check_snappy(headers)?;
    let content_type = body::content_type(headers);
    let mut parts = content_type.split(';').map(str::trim);
    let is_protobuf = matches!(parts.next(), Some("" | body::PROTOBUF));
    let proto = parts.filter_map(|part| part.split_once('=')).find(|(name, _)| name.trim() == "proto");
    let versions = [RemoteWriteVersion::V1, RemoteWriteVersion::V2];
    let [first, second] = versions.map(RemoteWriteVersion::message_name);
    let named = proto.map_or(first, |(_, name)| name.trim().trim_matches('"'));
    let found = versions.into_iter().find(|version| is_protobuf && version.message_name().eq_ignore_ascii_case(named));
    found.ok_or_else(|| {
        bad_request(format!(
            "Content-Type {:?} is not supported: use {}, with proto={first} or proto={second}",
            clip(&content_type, 100),
            body::PROTOBUF
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_content_type_chooses_the_version() {
        use RemoteWriteVersion::{V1, V2};
        for (content_type, encoding, expected) in [
            ("", "", Some(V1)),
            ("application/x-protobuf", "snappy", Some(V1)),
            ("application/x-protobuf;proto=prometheus.WriteRequest", "Snappy", Some(V1)),
            ("Application/X-Protobuf; a=b; Proto=\"io.prometheus.write.v2.Request\"", "snappy", Some(V2)),
            ("application/x-protobuf;proto=io.prometheus.write.v3.Request", "snappy", None),
            ("application/x-protobuf", "zstd", None),
            ("text/plain", "snappy", None),
        ] {
            let headers = [(header::CONTENT_TYPE, content_type), (header::CONTENT_ENCODING, encoding)];
            let headers = headers.into_iter().map(|(name, value)| (name, value.parse().unwrap())).collect();
            assert_eq!(version(&headers).ok(), expected, "{content_type} {encoding}");
        }
    }

    #[test]
    fn only_a_wrong_request_or_token_makes_a_sender_discard_its_batch() {
        let lasting = [(Code::BadRequest, 400), (Code::Unauthenticated, 401), (Code::OverLimit, 413)];
        let passing = [Code::Overloaded, Code::NoLeader, Code::NoDatabase, Code::WrongVersion, Code::Unknown];
        for (code, status) in passing.map(|code| (code, 503)).into_iter().chain(lasting) {
            let response = refusal(&Failure::new(code, "why"));
            assert_eq!(response.status(), status, "{code}");
            assert_eq!(response.headers().contains_key(header::RETRY_AFTER), status == 503);
            assert_eq!(response.headers()["X-Prometheus-Remote-Write-Samples-Written"], "0");
        }
    }

    #[test]
    fn version_2_is_told_what_was_written_even_in_part() {
        for (reasons, status) in [(vec![], 204), (vec!["why".into()], 400)] {
            let response = answer(RemoteWriteVersion::V2, &SampleSummary { written: 7, reasons, ..Default::default() });
            assert_eq!(response.status(), status);
            assert_eq!(response.headers()["X-Prometheus-Remote-Write-Samples-Written"], "7");
        }
    }
}
