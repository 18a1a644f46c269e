//! `GET /api/status`: the state of the cluster and its moves. Needs no majority. All viewers share one poll of the
//! nodes, which is serialized once.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::{Uri, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::FutureExt;
use futures::future::join;
use meridian_client::health::ClusterHealth;
use meridian_env::{Class, Context};
use meridian_proto::v1;
use meridian_types::Failure;
use serde::Serialize;
use utoipa::ToSchema;

use super::answer::failure_response;
use super::openapi::ErrorsV2;
use super::parameters::Parameters;
use super::{HttpState, Shared};
use crate::report::{ClusterRecord, MoveRecord};
use crate::status::{cluster_status, moves};

/// Shortest time between two polls of the nodes.
pub(super) const POLL_EVERY: Duration = Duration::from_secs(2);

/// The object of `meridian cluster status --json`, and the moves of replicas.
#[derive(Debug, Serialize, ToSchema)]
struct StatusResponse {
    #[serde(flatten)]
    cluster: ClusterRecord,
    /// True if the verdict names no problem.
    healthy: bool,
    /// The moves in progress, and the last ones that have ended. Null if the catalogue does not answer.
    moves: Option<Vec<MoveRecord>>,
    /// Milliseconds since the router began to ask the nodes.
    age_ms: u64,
}

/// Returns the status of the cluster.
///
/// Answers without quorum, too. All callers share one poll of the nodes every two seconds.
#[utoipa::path(
    get,
    path = "/api/status",
    operation_id = "status",
    tag = "Cluster",
    responses((status = 200, description = "The status, healthy or not.", body = StatusResponse), ErrorsV2),
)]
pub(super) async fn status(State(router): Shared, uri: Uri) -> Response {
    let polled = async {
        Parameters::of_uri(&uri, &[])?;
        let polling = router.panics.clone().catch_owned(poll(Arc::clone(&router)));
        router.status_poll.join_or_start(&router.env, polling.map(Result::flatten)).await
    };
    let headers = [(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")];
    match polled.await {
        Ok((json, age)) => (headers, with_age(&json, age)).into_response(),
        Err(failure) => failure_response(&failure),
    }
}

async fn poll(router: Arc<HttpState>) -> Result<Bytes, Failure> {
    let context = Context::own(router.env.clock.now() + router.config.request_timeout());
    let (reply, moves) = join(cluster_status(&router, &context), moves(&router, &context)).await;
    let reply = reply?;
    Ok(meridian_env::run(&*router.env.work, Class::Control, move || serialize(&reply, moves.as_deref())).await)
}

/// Serializes a response whose age is 0.
fn serialize(reply: &v1::ClusterStatusReply, moves: Option<&[v1::Move]>) -> Bytes {
    let health = ClusterHealth::of(reply);
    let response = StatusResponse {
        cluster: ClusterRecord::new(reply, &health),
        healthy: health.is_healthy(),
        moves: moves.map(|moves| MoveRecord::with_progress(moves, reply)),
        age_ms: 0,
    };
    serde_json::to_vec(&response).expect("strings and numbers are always JSON").into()
}

/// Sets the age in a serialized response.
fn with_age(json: &[u8], age: Duration) -> Vec<u8> {
    let start = json.strip_suffix(b"0}").expect("the age is the last field");
    [start, age.as_millis().to_string().as_bytes(), b"}"].concat()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn response(moves: Option<&[v1::Move]>) -> Value {
        let json = serialize(&v1::ClusterStatusReply::default(), moves);
        serde_json::from_slice(&with_age(&json, Duration::from_millis(1_234))).unwrap()
    }

    #[test]
    fn a_response_has_its_own_age() {
        assert_eq!(response(None)["age_ms"], 1_234);
    }

    #[test]
    fn unknown_moves_differ_from_none() {
        assert_eq!(response(None).get("moves"), Some(&Value::Null));
        assert_eq!(response(Some(&[]))["moves"], json!([]));
        assert_eq!(response(Some(&[v1::Move { id: 7, ..Default::default() }]))["moves"][0]["id"], "m7");
    }
}
