//! Turns a panic in the work for a request into a failure of that request, and counts it.
//!
//! Work that all requests depend on is not covered, such as the connections to nodes and the watch of the map. The
//! router could not go on without it, so a panic there ends the process.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::FutureExt;
use http_body::{Body, Frame};
use meridian_env::{Env, Tasks};
use meridian_types::{Code, Failure};
use prometheus_client::metrics::counter::Counter;
use tokio::task::JoinHandle;

/// Runs work for requests, and catches its panics.
#[derive(Clone, Debug)]
pub(crate) struct PanicCatcher {
    tasks: Tasks,
    panics: Counter,
}

impl PanicCatcher {
    pub(crate) fn new(env: &Env, panics: Counter) -> Self {
        Self { tasks: env.tasks.clone(), panics }
    }

    /// Awaits `work`. A panic in it, or in one of its jobs on other threads, is a failure.
    pub(crate) fn catch<F: Future>(&self, work: F) -> impl Future<Output = Result<F::Output, Failure>> {
        self.tasks.catch_panic(work).map(|outcome| outcome.map_err(|_| self.count()))
    }

    /// As [`Self::catch`], for work that outlives its caller.
    pub(crate) fn catch_owned<F: Future>(self, work: F) -> impl Future<Output = Result<F::Output, Failure>> {
        self.tasks.catch_panic(work).map(move |outcome| outcome.map_err(|_| self.count()))
    }

    /// As [`Self::catch`], in a task of its own.
    pub(crate) fn spawn<F>(&self, work: F) -> JoinHandle<Result<F::Output, Failure>>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        // Boxed, because a future is copied several times on its way into a task.
        self.tasks.spawn(self.clone().catch_owned(Box::pin(work)))
    }

    /// Returns a body that ends with the frame or error of `ending` if `body` panics.
    pub(crate) fn body<B: Body>(self, body: B, ending: BodyEnding<B::Error>) -> CaughtBody<B> {
        CaughtBody { body: Some(body), catcher: self, ending }
    }

    /// The message of the panic stays in the log, because it may quote the data of others. Clients treat the kind of
    /// this failure as an unknown outcome.
    fn count(&self) -> Failure {
        self.panics.inc();
        let text = "internal error: the router hit a bug while serving this request, and has logged it; any write or \
             change in the request may or may not have been applied";
        Failure::new(Code::Internal, text)
    }
}

/// Makes the last item of a body that has broken off. It must tell the client that the answer is incomplete.
pub(crate) type BodyEnding<E> = fn(Failure) -> Result<Frame<Bytes>, E>;

/// The body of a response that is computed while it is sent.
pub(crate) struct CaughtBody<B: Body> {
    /// `None` after a panic.
    body: Option<B>,
    catcher: PanicCatcher,
    ending: BodyEnding<B::Error>,
}

impl<B: Body<Data = Bytes> + Unpin> Body for CaughtBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let Self { body, catcher, ending } = self.get_mut();
        let Some(unbroken) = body else { return Poll::Ready(None) };
        catcher.tasks.catch_panic_of(|| Pin::new(unbroken).poll_frame(context)).unwrap_or_else(|_| {
            *body = None;
            Poll::Ready(Some(ending(catcher.count())))
        })
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }
}
