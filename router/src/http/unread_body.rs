//! Reads and discards the part of a request's body that its handler has not read, up to a limit in bytes and time.
//! Otherwise hyper closes the connection, and a client that is still sending sees a reset instead of the response.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header;
use axum::response::Response;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use http_body_util::BodyExt;
use meridian_env::{Clock, deadline};
use meridian_types::limits;
use parking_lot::Mutex;

/// Longest body whose sender certainly gets the response: four times the largest one that is accepted.
const BYTES_MAX: usize = 4 * limits::REQUEST_BYTES_MAX;
/// Longest time for reading the rest of a body.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Passes a request to its handler, and reads the rest of the body before the response is sent.
pub(super) async fn drain<F: Future<Output = Response>>(
    clock: &dyn Clock,
    request: Request,
    handle: impl FnOnce(Request) -> F,
) -> Response {
    if request.body().is_end_stream() {
        return handle(request).await;
    }
    let expects_continue = request.headers().contains_key(header::EXPECT);
    let (parts, body) = request.into_parts();
    let shared = Arc::new(Mutex::new(SharedBody { body, was_read: false }));
    let response = handle(Request::from_parts(parts, Body::new(BodyHandle(Arc::clone(&shared))))).await;
    // With `Expect: 100-continue`, a client sends its body only after the handler has begun to read it. Until then
    // there is nothing to discard, and the client reads the response at once.
    if shared.lock().was_read || !expects_continue {
        let until = clock.now() + WAIT_MAX;
        let _all_or_late = deadline(clock, until, discard(BodyHandle(shared))).await;
    }
    response
}

async fn discard(mut body: BodyHandle) {
    let mut bytes = 0;
    while bytes <= BYTES_MAX
        && let Some(Ok(frame)) = body.frame().await
    {
        bytes += frame.data_ref().map_or(0, Bytes::len);
    }
}

/// A body that the handler and this module share.
#[derive(Debug)]
struct SharedBody {
    body: Body,
    /// True once a part of the body was requested.
    was_read: bool,
}

/// Handle to the shared body, which the handler reads like any other body.
#[derive(Debug)]
struct BodyHandle(Arc<Mutex<SharedBody>>);

impl HttpBody for BodyHandle {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let mut shared = self.0.lock();
        shared.was_read = true;
        Pin::new(&mut shared.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.0.lock().body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.lock().body.size_hint()
    }
}
