//! Tests the reader with a router on loopback whose streams each test prescribes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, StreamExt as _};
use meridian_env::real;
use meridian_proto::status_of;
use meridian_types::{Code, Failure};
use parking_lot::Mutex;
use tonic::{Request, Response, Status, Streaming};

use super::*;

type Replies<T> = BoxStream<'static, Result<T, Status>>;
type Reply<T> = Result<Response<T>, Status>;

/// One step of a stream, which ends after its last one.
#[derive(Clone, Copy, Debug)]
enum StreamStep {
    Position(&'static str),
    Rows,
    Fail(Code),
    Silence,
}
use StreamStep::{Fail, Position, Rows, Silence};

#[derive(Debug)]
struct ScriptedRouter {
    streams: Mutex<VecDeque<Vec<StreamStep>>>,
    /// `after` of each request.
    asked: Mutex<Vec<String>>,
}

async fn reply(step: StreamStep) -> Result<v1::ChangeEvent, Status> {
    // An error that is ready at once could overtake the events before it.
    tokio::task::yield_now().await;
    let event = match step {
        Position(position) => v1::change_event::Event::Position(position.into()),
        Rows => v1::change_event::Event::Write(oslo()),
        Fail(code) => return Err(status_of(&Failure::new(code, "as scripted"))),
        Silence => std::future::pending().await,
    };
    Ok(v1::ChangeEvent { event: Some(event) })
}

#[tonic::async_trait]
impl v1::data_server::Data for ScriptedRouter {
    type WriteFramesStream = Replies<v1::FrameReply>;
    type QueryStream = Replies<v1::QueryReply>;
    type AskStream = Replies<v1::AskReply>;
    type ChangesStream = Replies<v1::ChangeEvent>;

    async fn changes(&self, request: Request<v1::ChangesRequest>) -> Reply<Self::ChangesStream> {
        self.asked.lock().push(request.into_inner().after);
        let steps = self.streams.lock().pop_front().ok_or_else(|| Status::unimplemented("the script has ended"))?;
        Ok(Response::new(stream::iter(steps).then(reply).boxed()))
    }

    async fn write(&self, _: Request<v1::WriteRequest>) -> Reply<v1::FrameReply> {
        Err(Status::unimplemented("not here"))
    }

    async fn write_frames(&self, _: Request<Streaming<v1::FrameRequest>>) -> Reply<Self::WriteFramesStream> {
        Err(Status::unimplemented("not here"))
    }

    async fn delete(&self, _: Request<v1::DeleteRequest>) -> Reply<v1::DeleteReply> {
        Err(Status::unimplemented("not here"))
    }

    async fn schema(&self, _: Request<v1::SchemaRequest>) -> Reply<v1::SchemaReply> {
        Err(Status::unimplemented("not here"))
    }

    async fn count(&self, _: Request<v1::CountRequest>) -> Reply<v1::CountReply> {
        Err(Status::unimplemented("not here"))
    }

    async fn ask(&self, _: Request<v1::AskRequest>) -> Reply<Self::AskStream> {
        Err(Status::unimplemented("not here"))
    }

    async fn query(&self, _: Request<v1::Select>) -> Reply<Self::QueryStream> {
        Err(Status::unimplemented("not here"))
    }
}

async fn start(follow: bool, streams: &[&[StreamStep]]) -> (ChangeReader, Arc<ScriptedRouter>) {
    let env = real::env().expect("threads start");
    let listener = env.net.listen("127.0.0.1:0").await.expect("a free port");
    let channel = crate::connect(&env, &listener.local_addr());
    let streams = Mutex::new(streams.iter().map(|steps| steps.to_vec()).collect());
    let router = Arc::new(ScriptedRouter { streams, asked: Mutex::default() });
    let service = v1::data_server::DataServer::from_arc(Arc::clone(&router));
    let server = tonic::transport::Server::builder().add_service(service);
    env.spawn(server.serve_with_incoming(meridian_env::incoming(listener)));
    let request = v1::ChangesRequest { after: "now".into(), follow: Some(follow), ..Default::default() };
    (ChangeReader::open(&env, channel, request), router)
}

/// Reads up to the end or a failure, and names each event.
async fn read(reader: &mut ChangeReader) -> String {
    let mut seen = String::new();
    loop {
        match reader.next().await {
            Ok(Some(Change::Position(position))) => seen += &format!("{position} "),
            Ok(Some(_)) => seen += "rows ",
            Ok(None) => return seen + "end",
            Err(failure) => return format!("{seen}{:?}", failure.code),
        }
    }
}

#[tokio::test]
async fn it_continues_after_the_last_position_until_a_final_failure() {
    let streams: [&[_]; 4] = [
        &[Fail(Code::NoLeader)],
        &[Position("a"), Rows, Position("b"), Rows, Fail(Code::NotReady)],
        &[Position("b"), Rows, Position("c")],
        &[Fail(Code::PositionGone)],
    ];
    let (mut reader, router) = start(true, &streams).await;
    assert_eq!(read(&mut reader).await, "a rows b rows b rows c PositionGone");
    assert_eq!(*router.asked.lock(), ["now", "now", "b", "c"]);
}

#[tokio::test]
async fn without_follow_only_an_end_at_a_position_completes_it() {
    let (mut reader, _) = start(false, &[&[], &[Position("a"), Rows], &[Position("a"), Rows, Position("b")]]).await;
    assert_eq!(read(&mut reader).await, "a rows a rows b end");
    assert_eq!((read(&mut reader).await.as_str(), reader.position()), ("end", "b"));
}

#[tokio::test]
async fn streams_that_fail_after_their_first_position_use_up_the_patience() {
    let (reader, _) = start(true, &[&[Position("a"), Fail(Code::NoLeader)][..]; 20]).await;
    let seen = read(&mut reader.with_patience(Duration::from_millis(100))).await;
    assert!(seen.ends_with("a NoLeader"), "{seen}");
}

#[tokio::test]
async fn silence_ends_a_stream_even_across_cancelled_calls() {
    let (reader, router) = start(false, &[&[Position("a"), Silence], &[Position("b")]]).await;
    let mut reader = reader.with_patience(Duration::ZERO);
    assert_eq!(reader.next().await, Ok(Some(Change::Position("a".into()))));
    assert_eq!(reader.next().now_or_never(), None);
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(36)).await;
    tokio::time::resume();
    let failure = reader.next().now_or_never().expect("the time is over").expect_err("no event");
    assert!(failure.message.contains("silent"), "{failure}");
    assert_eq!(read(&mut reader.with_patience(Duration::MAX)).await, "b end");
    assert_eq!(router.asked.lock().last().map(String::as_str), Some("a"));
}
