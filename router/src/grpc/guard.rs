//! Admits each gRPC call before its service sees it.

use std::sync::Arc;

use axum::http::request::Parts;
use meridian_env::{CallGuard, Identity};
use meridian_proto::status_of;
use tonic::Status;
use tonic::server::NamedService;

use super::consistency::refuse_headers;
use super::otlp::{self, OtlpService};
use super::roles::of_method;
use crate::auth::{Caller, Requirement};
use crate::services::Services;
use crate::status::STATUS_WAIT_MAX;

/// Passes a call on with its [`Caller`] as an extension, or refuses it.
#[derive(Clone, Debug)]
pub(super) struct RouterGuard(pub(super) Arc<Services>);

impl CallGuard for RouterGuard {
    async fn check(&self, call: &mut Parts) -> Result<(), Status> {
        let (router, path) = (&self.0, call.uri.path());
        let peer: Identity = call.extensions.remove().expect("tonic adds it to each call");
        let caller = Caller::new(peer, &call.headers, &call.uri, &router.config.allowed_origins);
        let requirement = of_method(path);
        let required = requirement.unwrap_or(Requirement::Unserved);
        if required != Requirement::Nothing && !path.ends_with("/AuthenticationStatus") {
            router.auth.note_unsecured(&caller);
        }
        let is_urgent = path.ends_with("/ClusterStatus") || path.starts_with("/meridian.v1.Diagnostics/");
        let wait = if is_urgent { STATUS_WAIT_MAX } else { router.config.request_timeout() };
        let refusal = if path.contains(OtlpService::NAME) { otlp::refusal } else { status_of };
        router.auth.admit(&caller, required, path, wait).await.map_err(|failure| refusal(&failure))?;
        requirement.ok_or_else(|| Status::unimplemented("a router does not serve this method"))?;
        if path.starts_with("/meridian.v1.Data/") {
            refuse_headers(&call.headers).map_err(|failure| status_of(&failure))?;
        }
        call.extensions.insert(Arc::new(caller));
        Ok(())
    }
}
