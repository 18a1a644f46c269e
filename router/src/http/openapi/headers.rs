//! Describes the request headers that several routes read.

#![expect(dead_code, reason = "these types only describe")]

use utoipa::IntoParams;

#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(in crate::http) struct TraceHeader {
    /// A W3C trace context, which is followed to the replicas.
    #[param(nullable = false)]
    traceparent: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(in crate::http) struct IdempotencyHeader {
    /// A UUID of version 7. A request is applied once, however often it is sent with the same key.
    #[param(rename = "Idempotency-Key", nullable = false, format = "uuid")]
    key: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(in crate::http) struct GzipHeader {
    /// `gzip` for a compressed body.
    #[param(rename = "Content-Encoding", nullable = false)]
    encoding: Option<String>,
}
