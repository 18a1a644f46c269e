//! The call that the services of the routers' jobs share. All of them are on the leader of the catalogue.

use std::sync::Arc;

use futures::FutureExt;
use meridian_env::Context;
use meridian_types::{Failure, GroupId};
use tonic::{Response, Status};

use crate::cluster::{AttemptLimit, Cluster, FailedAttempt};

impl Cluster {
    /// Calls a method of the leader. `connect` returns the client for the address of a node.
    pub(super) async fn call_job_service<C, R: Clone, T, F>(
        &self,
        context: &Context,
        patience: AttemptLimit,
        connect: impl Fn(&Arc<str>) -> C,
        (request, method): (R, fn(C, R) -> F),
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<Response<T>, Status>> + Send + 'static,
    {
        let may_apply = !matches!(patience, AttemptLimit::ShortRead | AttemptLimit::WhileReachable);
        self.on_leader(context, GroupId::META, patience, |_, address: Arc<str>| {
            method(connect(&address), request.clone())
                .map(move |reply| reply.map(Response::into_inner).map_err(|s| FailedAttempt::status(&s, may_apply)))
                .boxed()
        })
        .await
    }
}
