//! The gRPC fields of bounded staleness and sessions. They come at the end of an answer, so they are always exact.

use std::sync::Arc;

use axum::http::HeaderMap;
use meridian_proto::status_of;
use meridian_types::{Code, Failure};
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::auth::RequestContext;
use crate::consistency::{
    ConsistencyReport, ConsistencyRequest, MAX_STALENESS_HEADER, RequestKind, SESSION_HEADER, admit_consistency,
};
use crate::services::Services;

/// A call whose bound and token are checked.
#[derive(Clone, Debug)]
pub(super) struct AdmittedCall {
    pub(super) router: Arc<Services>,
    pub(super) context: RequestContext,
}

impl AdmittedCall {
    pub(super) async fn change(router: &Arc<Services>, context: RequestContext, token: &str) -> Result<Self, Failure> {
        Self::new(router, context, ConsistencyRequest::from_fields(None, token)?, RequestKind::Change).await
    }

    pub(super) async fn new(
        router: &Arc<Services>,
        context: RequestContext,
        request: ConsistencyRequest,
        kind: RequestKind,
    ) -> Result<Self, Failure> {
        let consistency = admit_consistency(&router.cluster, &router.config, request, kind).await?;
        Ok(Self { router: Arc::clone(router), context: context.with_consistency(consistency) })
    }

    /// Returns the fields `staleness` and `session_token` of the last reply to a read.
    pub(super) fn reply_fields(&self) -> (Option<i64>, String) {
        let ConsistencyReport { staleness, token } = self.report();
        (staleness.map(|staleness| i64::try_from(staleness.as_nanos()).unwrap_or(i64::MAX)), token.unwrap_or_default())
    }

    /// Returns the field `session_token` of the reply to a change.
    pub(super) fn session_token(&self) -> String {
        self.report().token.unwrap_or_default()
    }

    /// Returns the status of a failure with the next token, because a part may have been stored or read.
    pub(super) fn status(&self, failure: &Failure) -> Status {
        let mut status = status_of(failure);
        self.add_token(status.metadata_mut());
        status
    }

    pub(super) fn add_token(&self, metadata: &mut MetadataMap) {
        if let Some(token) = self.report().token {
            metadata.insert("meridian-session", token.parse().expect("a token is printable ASCII"));
        }
    }

    fn report(&self) -> ConsistencyReport {
        self.context
            .consistency
            .as_ref()
            .map(|consistency| consistency.report(&self.router.cluster))
            .unwrap_or_default()
    }
}

/// Refuses the headers of HTTP on a call that has fields for them, where they would have no effect.
pub(super) fn refuse_headers(headers: &HeaderMap) -> Result<(), Failure> {
    for (header, field) in [(MAX_STALENESS_HEADER, "max_staleness"), (SESSION_HEADER, "session_token")] {
        if headers.contains_key(header) {
            return Err(Failure::new(Code::BadRequest, format!("{header} is for HTTP: use the field {field}")));
        }
    }
    Ok(())
}
