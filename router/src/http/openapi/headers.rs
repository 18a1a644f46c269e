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

#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(in crate::http) struct MaxStalenessHeader {
    /// The time by which a read may lag behind acknowledged writes, such as `5s`, so that nearby replicas can answer.
    #[param(rename = "Meridian-Max-Staleness", nullable = false)]
    bound: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Header)]
pub(in crate::http) struct SessionHeader {
    /// `new`, or the token of the last answer. A read sees all that its session has written or read.
    #[param(rename = "Meridian-Session", nullable = false)]
    token: Option<String>,
}
