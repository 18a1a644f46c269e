//! Answers an HTTP request whose handler panics with an internal error, in the dialect of its route.

use std::pin::pin;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header;
use axum::response::Response;

use super::guard::refusal;
use super::routes::ErrorFormat;
use crate::panics::PanicCatcher;

/// Passes a request to its handler. After a panic in a streamed body, the connection is closed without the last chunk.
pub(super) async fn catch<F: Future<Output = Response>>(
    catcher: &PanicCatcher,
    errors: ErrorFormat,
    request: Request,
    handle: impl FnOnce(Request) -> F,
) -> Response {
    // The handler takes the request. These parts of it choose the format of an error.
    let formats = [header::ACCEPT, header::CONTENT_TYPE]
        .map(|name| request.headers().get(&name).cloned().map(|value| (name, value)));
    let handling = pin!(handle(request));
    match catcher.catch(handling).await {
        // A body of known size is in memory already.
        Ok(response) if response.body().size_hint().exact().is_some() => response,
        Ok(response) => response.map(|body| caught_body(catcher, body)),
        Err(failure) => refusal(errors, &formats.into_iter().flatten().collect(), failure),
    }
}

fn caught_body(catcher: &PanicCatcher, body: Body) -> Body {
    Body::new(catcher.clone().body(body, |failure| Err(axum::Error::new(failure))))
}

#[cfg(test)]
mod tests {
    use futures::{StreamExt, stream};
    use http_body_util::BodyExt;
    use meridian_env::real;
    use meridian_types::Failure;
    use prometheus_client::metrics::counter::Counter;

    use super::*;

    #[tokio::test]
    async fn a_body_that_panics_ends_in_an_error() {
        let panics = Counter::default();
        let catcher = PanicCatcher::new(&real::env().unwrap(), panics.clone());
        let parts = stream::iter([Some("first"), None]).map(|part| Ok::<_, Failure>(part.expect("planted")));
        let handle = async |_| Response::new(Body::from_stream(parts));
        let mut body = catch(&catcher, ErrorFormat::Json, Request::default(), handle).await.into_body();
        assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), "first");
        assert!(body.frame().await.unwrap().is_err());
        assert_eq!(panics.get(), 1);
    }
}
