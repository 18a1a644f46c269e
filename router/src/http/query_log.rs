//! `GET /api/query-log`: the slow and failed queries of all routers, as `meridian query-log` lists them.

use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use meridian_proto::v1;
use serde::Serialize;
use utoipa::ToSchema;

use super::answer::failure_response;
use super::openapi::ErrorsV2;
use super::parameters::Parameters;
use super::{Peer, Shared};
use crate::report::QueryRecord;

/// The objects of `meridian query-log --json`.
#[derive(Serialize, ToSchema)]
struct QueryLogResponse {
    /// The latest or the slowest first. docs/operating/diagnostics.md describes their keys.
    #[schema(value_type = Vec<Object>)]
    queries: Vec<QueryRecord>,
    /// A sentence about each process that has not answered.
    unanswered: Vec<String>,
}

/// Lists up to 100 slow and failed queries.
#[utoipa::path(
    get, path = "/api/query-log", operation_id = "query_log", tag = "Cluster",
    params(
        ("db" = Option<String>, Query, description = "Only queries of this database."),
        ("slowest" = Option<bool>, Query, description = "The slowest queries, in place of the latest."),
        ("failed" = Option<bool>, Query, description = "Only queries that failed."),
    ),
    responses((status = 200, description = "The queries that the caller may see.", body = QueryLogResponse), ErrorsV2),
)]
pub(super) async fn list(State(router): Shared, Extension(caller): Peer, uri: Uri, headers: HeaderMap) -> Response {
    let listed = async {
        let parameters = Parameters::of_uri(&uri, &["db", "slowest", "failed"])?;
        let filter = v1::QueryFilter {
            database: parameters.database(&router.config, &headers)?.name()?,
            slowest: parameters.switch("slowest")?,
            failed_only: parameters.switch("failed")?,
            ..<_>::default()
        };
        router.diagnostics.query_log(&router.auth.context(caller, router.config.request_timeout(), None), filter).await
    };
    match listed.await {
        Ok(v1::QueryLogReply { queries, unanswered }) => {
            Json(QueryLogResponse { queries: queries.into_iter().map(Into::into).collect(), unanswered })
                .into_response()
        }
        Err(failure) => failure_response(&failure),
    }
}
