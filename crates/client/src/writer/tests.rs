//! Tests a writer with a router on loopback that does what each test tells it.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::StreamExt;
use meridian_env::{deadline, real};
use meridian_frame::{Frame, SeriesRef};
use meridian_proto::v1;
use meridian_types::{SeriesNumber, ShardId};
use tonic::{Request, Response, Status, Streaming};

use super::*;

mod batches;
mod stale_numbers;

/// Longest wait for anything.
const PATIENCE: Duration = Duration::from_secs(30);

type Replies<T> = futures::stream::BoxStream<'static, Result<T, Status>>;
type Answer = futures::channel::mpsc::UnboundedSender<Result<v1::FrameReply, Status>>;

/// A frame or a list of rows that has arrived, with the channel for its reply.
struct Arrived {
    request: v1::FrameRequest,
    /// Length of the list. The request then has no frame.
    rows: usize,
    answer: Answer,
}

/// Service that passes every frame to the test.
#[derive(Debug)]
struct Script(mpsc::UnboundedSender<Arrived>);

#[tonic::async_trait]
impl v1::data_server::Data for Script {
    type WriteFramesStream = Replies<v1::FrameReply>;
    type QueryStream = Replies<v1::QueryReply>;
    type AskStream = Replies<v1::AskReply>;
    type ChangesStream = Replies<v1::ChangeEvent>;

    async fn changes(&self, _: Request<v1::ChangesRequest>) -> Result<Response<Self::ChangesStream>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn write(&self, request: Request<v1::WriteRequest>) -> Result<Response<v1::FrameReply>, Status> {
        let v1::WriteRequest { database, request, rows, .. } = request.into_inner();
        let request = v1::FrameRequest { database, request, ..Default::default() };
        let (answer, mut replies) = futures::channel::mpsc::unbounded();
        drop(self.0.send(Arrived { request, rows: rows.len(), answer }));
        replies.next().await.expect("the test answers").map(Response::new)
    }

    async fn delete(&self, _: Request<v1::DeleteRequest>) -> Result<Response<v1::DeleteReply>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn schema(&self, _: Request<v1::SchemaRequest>) -> Result<Response<v1::SchemaReply>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn count(&self, _: Request<v1::CountRequest>) -> Result<Response<v1::CountReply>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn ask(&self, _: Request<v1::AskRequest>) -> Result<Response<Self::AskStream>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn query(&self, _: Request<v1::Select>) -> Result<Response<Self::QueryStream>, Status> {
        Err(Status::unimplemented("not here"))
    }

    async fn write_frames(
        &self,
        request: Request<Streaming<v1::FrameRequest>>,
    ) -> Result<Response<Self::WriteFramesStream>, Status> {
        let (answer, replies) = futures::channel::mpsc::unbounded();
        let (arrivals, mut frames) = (self.0.clone(), request.into_inner());
        #[expect(clippy::disallowed_methods, reason = "a server calls it, within its runtime")]
        tokio::spawn(async move {
            while let Some(Ok(request)) = frames.next().await {
                drop(arrivals.send(Arrived { request, rows: 0, answer: answer.clone() }));
            }
        });
        // An error ends the stream.
        let ended = futures::stream::unfold(Some(replies), async |replies| {
            let mut replies = replies?;
            let next = replies.next().await?;
            let rest = next.is_ok().then_some(replies);
            Some((next, rest))
        });
        Ok(Response::new(Box::pin(ended)))
    }
}

/// The test's side of the router.
struct Router {
    env: Env,
    arrivals: mpsc::UnboundedReceiver<Arrived>,
}

impl Router {
    async fn next(&mut self) -> Arrived {
        let next = deadline(&*self.env.clock, self.env.clock.now() + PATIENCE, self.arrivals.recv()).await;
        next.expect("a frame arrives").expect("the router runs")
    }

    /// Stores the next frames. For each series with host `hn`, it reports the number n and the shard 1 + n % 2.
    async fn store(&mut self, frames: usize) -> Vec<Arrived> {
        let mut stored = Vec::new();
        for _ in 0..frames {
            let arrived = self.next().await;
            arrived.stored();
            stored.push(arrived);
        }
        stored
    }
}

impl Arrived {
    fn frame(&self) -> Frame {
        Frame::check(self.request.frame.clone()).expect("whole")
    }

    fn reply(&self, reply: v1::FrameReply) {
        drop(self.answer.unbounded_send(Ok(v1::FrameReply { request: self.request.request, ..reply })));
    }

    fn stored(&self) {
        let frame = self.frame();
        let runs = frame.tables().iter().flat_map(|table| table.runs());
        let keyed = runs.filter_map(|run| match &run.series {
            SeriesRef::Key(key) => Some(key.tag("host")[1..].parse::<u32>().expect("a host of the test")),
            SeriesRef::Number(_) => None,
        });
        let series_numbers: Vec<u32> = keyed.collect();
        let series_shards = series_numbers.iter().map(|n| 1 + n % 2).collect();
        let points = frame.points() as u64;
        self.reply(v1::FrameReply { points, series_shards, series_numbers, ..Default::default() });
    }

    fn fails(&self, failure: Failure) {
        self.reply(v1::FrameReply { error: Some(failure.into()), ..Default::default() });
    }

    fn breaks_the_stream(&self) {
        drop(self.answer.unbounded_send(Err(Status::unavailable("the router is gone"))));
    }

    /// Returns request id, shard and frame.
    fn identity(&self) -> (Option<v1::RequestId>, u32, Bytes) {
        (self.request.request, self.request.shard, self.request.frame.clone())
    }
}

/// Runs a test with a writer with these settings, and its router.
fn on_a_router(settings: WriterSettings, test: impl AsyncFnOnce(&mut Writer, &mut Router)) {
    with_router(async |channel, router| test(&mut Writer::open(&router.env, channel, "db", settings), router).await);
}

/// Runs a test with a channel to a router.
fn with_router(test: impl AsyncFnOnce(Channel, &mut Router)) {
    let env = real::env().expect("threads start");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let listener = env.net.listen("127.0.0.1:0").await.expect("a free port");
        let channel = crate::connect(&env, &listener.local_addr());
        let (sender, arrivals) = mpsc::unbounded_channel();
        let service = v1::data_server::DataServer::new(Script(sender));
        let server = tonic::transport::Server::builder().add_service(service);
        env.spawn(server.serve_with_incoming(meridian_env::incoming(listener)));
        test(channel, &mut Router { env, arrivals }).await;
    });
}

fn key(host: u32) -> SeriesKey {
    SeriesKey::from_tags(&mut [("host", &format!("h{host}"))]).expect("valid")
}

/// Pushes a row of a host, with a time of its own.
async fn push(writer: &mut Writer, host: u32) -> u64 {
    let row = writer.encoder.rows() as i64;
    let time = Timestamp::new(row).expect("in range");
    writer.push("cpu", &key(host), time, &[("v", ValueRef::I64(row))]).await.expect("taken")
}

/// Flushes while the router does its part.
async fn flush<T>(writer: &mut Writer, router: impl Future<Output = T>) -> (Report, T) {
    let (report, done) = tokio::join!(writer.flush(), router);
    (report.expect("the task runs"), done)
}

/// Writes a row for each of four hosts, and lets the router report their numbers.
async fn learn(writer: &mut Writer, router: &mut Router) {
    for host in 0..4 {
        push(writer, host).await;
    }
    let (report, stored) = flush(writer, router.store(1)).await;
    assert_eq!(report, Report { rows: 4, points: 4, ..Report::default() });
    assert_eq!(stored[0].request.shard, 0, "by key");
}

#[test]
fn it_learns_numbers_and_sends_one_frame_a_shard() {
    on_a_router(WriterSettings::default(), async |writer, router| {
        learn(writer, router).await;
        assert_eq!(writer.series("cpu", &key(3)).number(), Some((ShardId(2), SeriesNumber(3))));
        for host in [0, 1, 2, 3, 0, 1, 9] {
            push(writer, host).await;
        }
        let (report, stored) = flush(writer, router.store(3)).await;
        assert_eq!((report.rows, report.points), (7, 7));
        let rows: BTreeMap<u32, usize> = stored.iter().map(|one| (one.request.shard, one.frame().rows())).collect();
        assert_eq!(rows, BTreeMap::from([(0, 1), (1, 3), (2, 3)]));
        for one in &stored {
            let by_number = |frame: &Frame| frame.tables()[0].runs().iter().all(|run| run.series.number().is_some());
            assert_eq!(by_number(&one.frame()), one.request.shard != 0);
        }
        let ids: Vec<_> = stored.iter().map(|one| one.request.request.expect("an id").seq).collect();
        assert_eq!(ids, [1, 2, 3]);
        assert_eq!(writer.flush().await, Ok(Report::default()), "nothing is told twice");
    });
}

#[test]
fn the_window_holds_up_who_pushes() {
    let frame = Bounds { rows: 1, ..WriterSettings::default().frame };
    on_a_router(WriterSettings { window: 2, frame, ..WriterSettings::default() }, async |writer, router| {
        let env = router.env.clone();
        let mut arrived = Vec::new();
        // Two are pending, one is in the channel, and one waits in the writer.
        for host in 0..4 {
            push(writer, host).await;
        }
        for _ in 0..2 {
            arrived.push(router.next().await);
        }
        {
            let mut held_up = std::pin::pin!(push(writer, 4));
            let soon = env.clock.now() + Duration::from_millis(50);
            assert!(deadline(&*env.clock, soon, &mut held_up).await.is_err(), "it waits");
            assert!(router.arrivals.try_recv().is_err(), "no more than the window is under way");
            arrived[1].stored();
            assert_eq!(held_up.await, 4);
        }
        arrived.push(router.next().await);
        assert!(router.arrivals.try_recv().is_err());
        arrived[0].stored();
        arrived[2].stored();
        let (report, _) = flush(writer, router.store(2)).await;
        assert_eq!(report.rows, 5);
    });
}

#[test]
fn a_refused_row_is_named_and_its_neighbours_are_stored() {
    on_a_router(WriterSettings::default(), async |writer, router| {
        learn(writer, router).await;
        for n in 0..40 {
            push(writer, n % 4).await;
        }
        // The router refuses the value of row 21.
        let judge = async {
            let (mut stored, mut is_alone) = (0, false);
            while stored < 39 || !is_alone {
                let arrived = router.next().await;
                let frame = arrived.frame();
                if frame.tables()[0].times().contains(&21) {
                    is_alone = frame.rows() == 1;
                    arrived.fails(Failure::new(Code::TypeConflict, "v is no integer"));
                } else {
                    stored += frame.rows();
                    arrived.stored();
                }
            }
        };
        let (report, ()) = flush(writer, judge).await;
        let failure = Failure::new(Code::TypeConflict, "v is no integer");
        let refused = vec![Unstored { rows: vec![21], failure }];
        assert_eq!(report, Report { rows: 39, points: 39, refused, unknown: Vec::new() });
    });
}

#[test]
fn rows_that_a_reply_rejects_are_named() {
    on_a_router(WriterSettings::default(), async |writer, router| {
        // The frame groups rows by series, so its order is another.
        for host in [0, 1, 0, 1] {
            push(writer, host).await;
        }
        let reject = async {
            let rejection = v1::Rejection { row: 1, code: Code::OverLimit as u32, ..Default::default() };
            let reply =
                v1::FrameReply { points: 3, rejected: vec![rejection], rejected_total: 1, ..Default::default() };
            router.next().await.reply(reply);
        };
        let (report, ()) = flush(writer, reject).await;
        assert_eq!((report.rows, report.points, &*report.refused[0].rows), (3, 3, &[2][..]));
        assert_eq!(report.all_stored().expect_err("one is refused").code, Code::OverLimit);
    });
}

#[test]
fn after_a_broken_stream_the_same_requests_come_again() {
    on_a_router(WriterSettings::default(), async |writer, router| {
        learn(writer, router).await;
        for host in 0..4 {
            push(writer, host).await;
        }
        let breaks = async {
            let first = [router.next().await, router.next().await];
            first[0].breaks_the_stream();
            let again = router.store(2).await;
            let same = |(a, b): (&Arrived, &Arrived)| a.identity() == b.identity();
            assert!(first.iter().zip(&again).all(same), "id, shard and bytes");
        };
        let (report, ()) = flush(writer, breaks).await;
        assert_eq!(report, Report { rows: 4, points: 4, ..Report::default() });
    });
}

#[test]
fn what_is_put_off_comes_again_under_the_same_id() {
    on_a_router(WriterSettings::default(), async |writer, router| {
        push(writer, 0).await;
        let put_off = async {
            for code in [Code::Overloaded, Code::NoLeader, Code::Unknown] {
                router.next().await.fails(Failure::new(code, "not now").retry_after_ms(1));
            }
            router.store(1).await.remove(0).request.request.expect("an id").seq
        };
        let (report, seq) = flush(writer, put_off).await;
        assert_eq!((report.rows, seq), (1, 0));
        assert_eq!(writer.retried_failures().borrow().as_ref().map(|failure| failure.code), Some(Code::Unknown));
    });
}

#[test]
fn numbers_that_are_not_known_any_more_give_way_to_keys() {
    on_a_router(WriterSettings::default(), async |writer, router| {
        learn(writer, router).await;
        for host in 0..4 {
            push(writer, host).await;
        }
        let forgets = async {
            for _ in 0..2 {
                let arrived = router.next().await;
                assert_ne!(arrived.request.shard, 0);
                arrived.fails(Failure::new(Code::SendKeys, "who is that?"));
            }
            for again in router.store(2).await {
                assert_eq!(again.request.shard, 0);
                assert!(again.frame().tables()[0].runs().iter().all(|run| run.series.number().is_none()));
            }
        };
        let (report, ()) = flush(writer, forgets).await;
        assert_eq!(report, Report { rows: 4, points: 4, ..Report::default() });
        push(writer, 0).await;
        let (_, stored) = flush(writer, router.store(1)).await;
        assert_eq!(stored[0].request.shard, 1, "they are told anew");
    });
}

#[test]
fn when_time_is_over_what_may_be_stored_is_unknown_and_the_rest_is_not() {
    let settings = WriterSettings { patience: Duration::from_millis(200), ..WriterSettings::default() };
    on_a_router(settings, async |writer, router| {
        push(writer, 0).await;
        let (report, _silent) = flush(writer, router.next()).await;
        assert_eq!(report.refused, []);
        assert_eq!((&*report.unknown[0].rows, report.unknown[0].failure.code), (&[0][..], Code::Unknown));
        assert_eq!(report.all_stored().expect_err("not known").code, Code::Unknown);

        push(writer, 1).await;
        let full = Failure::new(Code::Overloaded, "full").retry_after_ms(60_000);
        let put_off = async {
            let arrived = router.next().await;
            arrived.fails(full.clone());
            arrived.breaks_the_stream();
        };
        let (report, ()) = flush(writer, put_off).await;
        assert_eq!(report.unknown, [], "it was answered before the stream broke");
        assert_eq!(report.refused, [Unstored { rows: vec![1], failure: full.clone() }]);
    });
}

#[test]
fn nobody_listening_is_no_unknown_outcome() {
    let env = real::env().expect("threads start");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let settings = WriterSettings { patience: Duration::from_millis(200), ..WriterSettings::default() };
        // Nothing listens at the port of tcpmux.
        let mut writer = Writer::open(&env, crate::connect(&env, "127.0.0.1:1"), "db", settings);
        push(&mut writer, 0).await;
        let report = writer.flush().await.expect("the task runs");
        assert_eq!((report.rows, report.unknown.len()), (0, 0));
        assert_eq!(report.refused[0].failure.code, Code::Unreachable);
    });
}

#[test]
fn too_many_refusals_are_told_before_more_rows_are_taken() {
    let frame = Bounds { rows: UNSTORED_MAX, ..WriterSettings::default().frame };
    on_a_router(WriterSettings { frame, ..WriterSettings::default() }, async |writer, router| {
        let time = Timestamp::new(0).expect("in range");
        let refuse = async {
            loop {
                router.next().await.fails(Failure::new(Code::NoDatabase, "no db"));
            }
        };
        let fill = async {
            loop {
                if let Err(failure) = writer.push("cpu", &key(0), time, &[("v", ValueRef::I64(0))]).await {
                    return failure;
                }
                tokio::task::yield_now().await;
            }
        };
        let failure = tokio::select! {
            failure = fill => failure,
            () = refuse => unreachable!("it goes on"),
        };
        assert_eq!(failure.code, Code::PartlyRefused);
    });
}

/// Applies a frame to a table, which holds the value at each host and time.
fn apply(table: &mut BTreeMap<(u32, i64), i64>, frame: &Frame) {
    for table_of_frame in frame.tables() {
        for run in table_of_frame.runs() {
            let host = match &run.series {
                SeriesRef::Key(key) => key.tag("host")[1..].parse().expect("a host of the test"),
                SeriesRef::Number(number) => number.0,
            };
            for at in run.rows.clone() {
                let Some(ValueRef::I64(value)) = table_of_frame.fields()[0].get(at) else { panic!("v is an integer") };
                table.insert((host, table_of_frame.times()[at]), value);
            }
        }
    }
}

/// The router answers in any order, and delays, refuses and forgets at random. Of two values for a point, the later one
/// must count.
#[test]
fn later_rows_win_whatever_becomes_of_their_frames() {
    for seed in 0..6 {
        let rng = meridian_env::Rng::from_seed(seed);
        let frame = Bounds { rows: 1 + rng.below(5) as usize, ..WriterSettings::default().frame };
        on_a_router(
            WriterSettings { window: 4, frame, series: 2, ..WriterSettings::default() },
            async |writer, router| {
                let (mut expected, mut found, mut applied) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
                let write = async {
                    for value in 0..200 {
                        let (host, at) = (rng.below(3) as u32, rng.below(6) as i64);
                        expected.insert((host, at), value);
                        let time = Timestamp::new(at).expect("in range");
                        writer.push("cpu", &key(host), time, &[("v", ValueRef::I64(value))]).await.expect("taken");
                    }
                    writer.flush().await.expect("the task runs").all_stored().expect("all stored").rows
                };
                let serve = async {
                    let (env, mut waiting) = (router.env.clone(), Vec::new());
                    loop {
                        let soon = env.clock.now() + Duration::from_millis(1);
                        if let Ok(arrived) = deadline(&*env.clock, soon, router.arrivals.recv()).await {
                            waiting.push(arrived.expect("the router runs"));
                            continue;
                        }
                        if waiting.is_empty() {
                            continue;
                        }
                        let arrived: Arrived = waiting.swap_remove(rng.below(waiting.len() as u64) as usize);
                        let id = arrived.request.request.map(|id| id.seq);
                        match rng.below(8) {
                            0 => arrived.fails(Failure::new(Code::Overloaded, "full").retry_after_ms(1)),
                            1 if arrived.frame().rows() > 1 && !applied.contains_key(&id) => {
                                arrived.fails(Failure::new(Code::OverLimit, "too much"));
                            }
                            2 if arrived.frame().keyed_series().count() == 0 && !applied.contains_key(&id) => {
                                arrived.fails(Failure::new(Code::SendKeys, "who is that?"));
                            }
                            4 if arrived.frame().rows() == 1 => {
                                arrived.fails(Failure::new(Code::Unknown, "lost").retry_after_ms(1));
                            }
                            fate => {
                                applied.entry(id).or_insert_with(|| apply(&mut found, &arrived.frame()));
                                if fate == 3 {
                                    arrived.fails(Failure::new(Code::Unknown, "late").retry_after_ms(1));
                                } else {
                                    arrived.stored();
                                }
                            }
                        }
                    }
                };
                let rows = tokio::select! {
                    rows = write => rows,
                    () = serve => unreachable!("it goes on"),
                };
                assert_eq!((rows, found), (200, expected), "seed {seed}");
            },
        );
    }
}

#[test]
fn only_rows_that_go_back_in_time_wait() {
    let frame = Bounds { rows: 1, ..WriterSettings::default().frame };
    on_a_router(WriterSettings { frame, ..WriterSettings::default() }, async |writer, router| {
        let env = router.env.clone();
        for (host, at) in [(0, 1), (0, 2), (1, 1), (0, 3), (0, 2)] {
            let time = Timestamp::new(at).expect("in range");
            writer.push("cpu", &key(host), time, &[("v", ValueRef::I64(at))]).await.expect("taken");
        }
        let mut arrived = Vec::new();
        for _ in 0..4 {
            arrived.push(router.next().await);
        }
        let soon = env.clock.now() + Duration::from_millis(50);
        assert!(deadline(&*env.clock, soon, router.arrivals.recv()).await.is_err(), "the last one waits");
        arrived.iter().for_each(Arrived::stored);
        let (report, _) = flush(writer, router.store(1)).await;
        assert_eq!(report.rows, 5);
    });
}
