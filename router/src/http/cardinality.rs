//! `GET /api/cardinality`: checks the parameters, and runs the count as a query.

use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use meridian_types::Failure;

use super::answer::failure_response;
use super::openapi::{ErrorsV2, PolicyParameter};
use super::parameters::Parameters;
use super::write::{bad_request, traceparent};
use super::{Peer, Shared};
use crate::clip::clip;
use crate::config::Config;
use crate::query::{CardinalityQuery, CardinalityReport};

const LIMIT_DEFAULT: usize = 20;
const LIMIT_MAX: usize = 1_000;

/// Lists the measurements with the most series, and the tags with the most values.
#[utoipa::path(
    get, path = "/api/cardinality", operation_id = "cardinality", tag = "Databases",
    params(
        ("db" = String, Query, description = "The database, as `NAME` or `NAME/POLICY`."),
        PolicyParameter,
        ("limit" = Option<u32>, Query, minimum = 1, maximum = 1000, description = "Length of each list; default 20."),
    ),
    responses((status = 200, description = "The largest counts.", body = CardinalityReport), ErrorsV2),
)]
pub(super) async fn cardinality(
    State(router): Shared,
    Extension(caller): Peer,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let context = router.auth.context(caller, router.config.query_timeout(), traceparent(&headers));
    let counting = async { router.queries.cardinality(context, parse_query(&router.config, &uri, &headers)?).await };
    match counting.await {
        Ok(report) => Json(report).into_response(),
        Err(failure) => failure_response(&failure),
    }
}

fn parse_query(config: &Config, uri: &Uri, headers: &HeaderMap) -> Result<CardinalityQuery, Failure> {
    let parameters = Parameters::of_uri(uri, &["db", "bucket", "rp", "limit"])?;
    let limit = match parameters.text("limit") {
        "" => LIMIT_DEFAULT,
        text => text.parse().ok().filter(|limit| (1..=LIMIT_MAX).contains(limit)).ok_or_else(|| {
            bad_request(format!("limit is {:?}: use a whole number from 1 to {LIMIT_MAX}", clip(text, 32)))
        })?,
    };
    Ok(CardinalityQuery { database: parameters.database(config, headers)?.required("db")?, limit })
}
