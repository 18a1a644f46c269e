//! A layer for gRPC servers that checks each call before its service sees it. Unlike an interceptor of tonic, it knows
//! the method and may wait.

use std::task::{Context, Poll};

use futures::future::BoxFuture;
use http::request::Parts;
use http::{Request, Response};
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};

/// A check of incoming calls.
pub trait CallGuard: Clone + Send + Sync + 'static {
    /// Refuses a call, or lets it pass. Its extensions have the caller's [`crate::Identity`], and may be added to.
    fn check(&self, call: &mut Parts) -> impl Future<Output = Result<(), Status>> + Send;
}

/// Puts a guard before the services of a server.
#[derive(Clone, Debug)]
pub struct GuardLayer<G>(pub G);

/// Services behind a guard.
#[derive(Clone, Debug)]
pub struct GuardedService<G, S>(G, S);

impl<G: Clone, S> Layer<S> for GuardLayer<G> {
    type Service = GuardedService<G, S>;

    fn layer(&self, service: S) -> Self::Service {
        GuardedService(self.0.clone(), service)
    }
}

impl<G: CallGuard, S> Service<Request<Body>> for GuardedService<G, S>
where
    S: Service<Request<Body>, Response = Response<Body>, Future: Send> + Clone + Send + 'static,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.1.poll_ready(cx)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        // The service that has reported to be ready must take the call, not its clone.
        let Self(guard, mut service) = std::mem::replace(self, self.clone());
        Box::pin(async move {
            let (mut call, body) = request.into_parts();
            match guard.check(&mut call).await {
                Ok(()) => service.call(Request::from_parts(call, body)).await,
                Err(status) => Ok(status.into_http()),
            }
        })
    }
}
