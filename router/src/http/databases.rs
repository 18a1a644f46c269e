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
    databases: Vec<ListedPolicy>,
}

/// A retention policy, with the names by which statements know it.
#[derive(Debug, Serialize, ToSchema)]
struct ListedPolicy {
    #[serde(flatten)]
    stored: DatabaseRecord,
    /// The database to which it belongs.
    database: String,
    /// Name of the retention policy. Null if it was dropped just now.
    policy: Option<String>,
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
        Ok(records) => {
            let map = router.cluster.map();
            let databases = records.into_iter().map(|stored| {
                let database = map.policies().owner_of(&stored.name).to_owned();
                let mut policies = map.policies().0.get(&database).into_iter().flat_map(|known| &known.all);
                let policy = policies.find(|policy| policy.stored_as == stored.name).map(|policy| policy.name.clone());
                ListedPolicy { stored, database, policy }
            });
            Json(DatabaseList { databases: databases.collect() }).into_response()
        }
        Err(failure) => failure_response(&failure),
    }
}
