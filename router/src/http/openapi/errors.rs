//! The error responses of each dialect. Operations only refer to them, so a router that starts builds none. Pure.

use std::collections::BTreeMap;

use utoipa::openapi::schema::RefBuilder;
use utoipa::openapi::{Content, HeaderBuilder, Ref, RefOr, Response, ResponseBuilder};
use utoipa::{IntoResponses, OpenApi, PartialSchema, ToResponse, ToSchema};

use crate::http::answer::{BodyV1, BodyV2};
use crate::http::body::PROTOBUF;
use crate::http::influxql::MESSAGE_PACK;
use crate::http::otlp::RpcStatus;
use crate::http::prometheus::PrometheusError;

/// A status and its meaning.
type ErrorStatus = (&'static str, &'static str);

const OF_ALL_DIALECTS: [ErrorStatus; 5] = [
    ("400", "The request is malformed. Of a write, the valid part may be stored."),
    ("401", "The token is missing, unknown or expired."),
    ("403", "The token lacks a role, TLS is required, or another site has sent the request."),
    ("503", "Unavailable or overloaded: try again."),
    ("default", "Another failure."),
];
const NOT_FOUND: ErrorStatus = ("404", "The request names something that does not exist.");
const TOO_LARGE: ErrorStatus = ("413", "The request exceeds a limit.");
const MEDIA_TYPE: ErrorStatus = ("415", "The content type or encoding is not supported.");
const EXECUTION: ErrorStatus = ("422", "The query cannot be evaluated, or exceeds a limit.");
const OVERLOADED: ErrorStatus = ("429", "Overloaded: try again later.");
const UNKNOWN: ErrorStatus = ("504", "The outcome is unknown: a change may be made, in whole or in part.");

/// Defines a type that stands for the errors of a dialect in `responses(…)`, from their statuses and bodies.
macro_rules! dialect_errors {
    ($name:ident, $description:literal, $statuses:expr, $bodies:expr) => {
        #[doc = $description]
        pub(in crate::http) struct $name;

        impl IntoResponses for $name {
            fn responses() -> BTreeMap<String, RefOr<Response>> {
                references(stringify!($name), &$statuses)
            }
        }

        impl<'a> ToResponse<'a> for $name {
            fn response() -> (&'a str, RefOr<Response>) {
                (stringify!($name), response($description, $bodies))
            }
        }
    };
}

dialect_errors!(ErrorsV1, "A failed write of InfluxDB 1.", [NOT_FOUND, TOO_LARGE, UNKNOWN], [json::<BodyV1>()]);
dialect_errors!(ErrorsV2, "A failed request.", [NOT_FOUND, TOO_LARGE, OVERLOADED, UNKNOWN], [json::<BodyV2>()]);
dialect_errors!(ErrorsV3, "A failed request of InfluxDB 3.", [NOT_FOUND, TOO_LARGE, UNKNOWN], [json::<BodyV1>()]);
dialect_errors!(InfluxqlErrors, "A failed query.", [TOO_LARGE, UNKNOWN], [json::<BodyV1>(), opaque(MESSAGE_PACK)]);
dialect_errors!(PrometheusErrors, "A failed read of Prometheus.", [NOT_FOUND, EXECUTION], [json::<PrometheusError>()]);
dialect_errors!(RemoteWriteErrors, "A failed remote write.", [TOO_LARGE, MEDIA_TYPE], [opaque("text/plain")]);
dialect_errors!(OtlpErrors, "A failed export.", [TOO_LARGE, MEDIA_TYPE], [json::<RpcStatus>(), opaque(PROTOBUF)]);

/// The targets of the references.
#[derive(OpenApi)]
#[openapi(components(
    responses(ErrorsV1, ErrorsV2, ErrorsV3, InfluxqlErrors, PrometheusErrors, RemoteWriteErrors, OtlpErrors),
    schemas(BodyV1, BodyV2, PrometheusError, RpcStatus),
))]
pub(super) struct ErrorComponents;

fn references(name: &str, statuses: &[ErrorStatus]) -> BTreeMap<String, RefOr<Response>> {
    let location = Ref::from_response_name(name).ref_location;
    let references = OF_ALL_DIALECTS.iter().chain(statuses).map(|&(status, meaning)| {
        let reference = RefBuilder::new().ref_location(location.clone()).description(Some(meaning));
        (status.to_owned(), RefOr::Ref(reference.build()))
    });
    references.collect()
}

fn response(description: &str, bodies: impl IntoIterator<Item = (&'static str, Content)>) -> RefOr<Response> {
    let retry_after = HeaderBuilder::new()
        .schema(Some(u64::schema()))
        .description(Some("Seconds to wait, if another attempt can help. Not sent after writes of line protocol."));
    let mut response = ResponseBuilder::new().description(description).header("Retry-After", retry_after.build());
    for (media_type, content) in bodies {
        response = response.content(media_type, content);
    }
    RefOr::T(response.build())
}

fn json<T: ToSchema>() -> (&'static str, Content) {
    ("application/json", Content::new(Some(Ref::from_schema_name(T::name()))))
}

fn opaque(media_type: &'static str) -> (&'static str, Content) {
    (media_type, Content::default())
}
