//! `GET /api/databases`: the databases on which the caller has a role, with their settings.

use axum::Json;
use axum::extract::{Extension, State};
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use utoipa::ToSchema;

use super::answer::failure_response;
use super::openapi::ErrorsV2;
use super::parameters::Parameters;
use super::{Peer, Shared};
use crate::report::DatabaseRecord;

/// The objects of `meridian db list --json`.
#[derive(Debug, Serialize, ToSchema)]
struct DatabaseList {
    /// One for each retention policy, in the order of their names.
    databases: Vec<DatabaseRecord>,
}

/// Lists the databases with their retention, placement and limits.
#[utoipa::path(
    get,
    path = "/api/databases",
    operation_id = "databases",
    tag = "Databases",
    responses((status = 200, description = "The databases that the caller may see.", body = DatabaseList), ErrorsV2),
)]
pub(super) async fn list(State(router): Shared, Extension(caller): Peer, uri: Uri) -> Response {
    let listed = async {
        Parameters::of_uri(&uri, &[])?;
        router.catalogue.list_databases(&router.auth.context(caller, router.config.request_timeout(), None)).await
    };
    match listed.await.map(|reply| DatabaseRecord::with_limits(reply.databases, &reply.limits)) {
        Ok(databases) => Json(DatabaseList { databases }).into_response(),
        Err(failure) => failure_response(&failure),
    }
}
