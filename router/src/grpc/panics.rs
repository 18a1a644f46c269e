//! Ends a gRPC call whose guard, handler or stream of replies panics with the status of an internal error.

use std::task::{Context, Poll};

use axum::http::{HeaderMap, Request, Response};
use futures::FutureExt;
use futures::future::BoxFuture;
use http_body::{Body as _, Frame};
use meridian_proto::status_of;
use tonic::body::Body;
use tonic::server::NamedService;
use tower::Service;

use super::otlp::{self, OtlpService};
use crate::panics::PanicCatcher;

/// Services whose panics are caught. `S` must do its work in the future that it returns, as the guard does.
#[derive(Clone, Debug)]
pub(super) struct CaughtService<S>(pub(super) PanicCatcher, pub(super) S);

impl<S> Service<Request<Body>> for CaughtService<S>
where
    S: Service<Request<Body>, Response = Response<Body>, Future: Send + 'static>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.1.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let refusal = if request.uri().path().contains(OtlpService::NAME) { otlp::refusal } else { status_of };
        let (catcher, answering) = (self.0.clone(), self.1.call(request));
        let answered = async move {
            let outcome = catcher.catch(answering).await;
            match outcome {
                Ok(response) => Ok(response?.map(|body| caught_body(catcher, body))),
                Err(failure) => Ok(refusal(&failure).into_http()),
            }
        };
        answered.boxed()
    }
}

fn caught_body(catcher: PanicCatcher, body: Body) -> Body {
    if body.is_end_stream() {
        return body;
    }
    Body::new(catcher.body(body, |failure| {
        let mut trailers = HeaderMap::new();
        status_of(&failure).add_header(&mut trailers)?;
        Ok(Frame::trailers(trailers))
    }))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::{StreamExt, stream};
    use http_body_util::{BodyExt, StreamBody};
    use meridian_env::real;
    use meridian_proto::failure_of;
    use meridian_types::Code;
    use prometheus_client::metrics::counter::Counter;
    use tonic::Status;

    use super::*;

    #[tokio::test]
    async fn a_stream_that_panics_ends_with_an_internal_error() {
        let panics = Counter::default();
        let catcher = PanicCatcher::new(&real::env().unwrap(), panics.clone());
        let frame = |part: Option<&'static str>| Ok::<_, Status>(Frame::data(Bytes::from(part.expect("planted"))));
        let body = Body::new(StreamBody::new(stream::iter([Some("first"), None]).map(frame)));
        let all = caught_body(catcher, body).collect().await.unwrap();
        let status = Status::from_header_map(all.trailers().unwrap()).unwrap();
        assert_eq!((failure_of(&status, true).code, panics.get()), (Code::Internal, 1));
        assert_eq!(all.to_bytes(), "first");
    }
}
