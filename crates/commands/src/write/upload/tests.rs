//! Tests with a cluster that gives scripted answers on paused time: how many requests are under way, what ends a run,
//! and what is known then.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use meridian_client::{FrameStream, WriteTransport};
use meridian_env::Rng;
use meridian_env::sim::SimHost;
use meridian_proto::v1;
use meridian_types::Code;
use parking_lot::Mutex;

use super::*;
use crate::write::batch::{Batcher, Verdict};
use crate::write::ledger::Fate;

type Reply = Result<v1::FrameReply, Failure>;

/// A router that opens no stream, and so gets all rows as lists. The function answers them.
struct Script<F> {
    answer: F,
    traffic: Arc<Mutex<Traffic>>,
}

#[derive(Clone, Default)]
struct Traffic {
    /// Sequence number of each request that has arrived.
    ids: Vec<u64>,
    in_flight: usize,
    in_flight_max: usize,
}

impl Traffic {
    fn has_distinct_ids(&self) -> bool {
        BTreeSet::from_iter(&self.ids).len() == self.ids.len()
    }
}

impl<F, R> WriteTransport for Script<F>
where
    F: Fn(u64, Vec<v1::Row>) -> R + Send + 'static,
    R: Future<Output = Reply> + Send + 'static,
{
    fn open_stream(&self, _: &Env, _: Instant) -> BoxFuture<'static, Result<FrameStream, Failure>> {
        async { Err(Failure::new(Code::NoSuchPath, "no streams")) }.boxed()
    }

    fn write_rows(&self, request: v1::WriteRequest) -> BoxFuture<'static, Reply> {
        assert!(request.rows.iter().all(|row| row.time.is_some()), "a repetition must be the same request");
        // Only the rows of a request that was partly refused come without an id.
        let (seq, shared) = (request.request.map_or(u64::MAX, |id| id.seq), Arc::clone(&self.traffic));
        let mut traffic = self.traffic.lock();
        traffic.ids.push(seq);
        traffic.in_flight += 1;
        traffic.in_flight_max = traffic.in_flight_max.max(traffic.in_flight);
        (self.answer)(seq, request.rows).inspect(move |_| shared.lock().in_flight -= 1).boxed()
    }
}

/// Prints nothing, and counts the calls.
#[derive(Default)]
struct Silent {
    settled: usize,
    stopping: Vec<usize>,
}

impl WriteReporter for Silent {
    fn settled(&mut self, _settled: &BatchOutcome) {
        self.settled += 1;
    }

    fn look(&mut self, _now: Instant, _ledger: &Ledger) -> Option<Instant> {
        None
    }

    fn stopping(&mut self, under_way: usize) {
        self.stopping.push(under_way);
    }
}

fn env() -> Env {
    SimHost::new("cli", &Rng::from_seed(1)).env_inline()
}

/// Returns these lines in batches of `len`.
fn batches(lines: impl IntoIterator<Item = Verdict<v1::Row>>, len: usize) -> Vec<Result<Batch, CliError>> {
    let mut batcher = Batcher::new(len);
    let full: Vec<_> = lines.into_iter().filter_map(|line| batcher.push(line)).collect();
    full.into_iter().chain(batcher.finish()).map(Ok).collect()
}

/// `count` batches of `len` good lines each.
fn input(count: usize, len: usize) -> Vec<Result<Batch, CliError>> {
    batches((1..=count * len).map(|line| (line, Ok(v1::Row::default()))), len)
}

fn ok(rows: &[v1::Row]) -> Reply {
    Ok(v1::FrameReply { points: rows.len() as u64, ..Default::default() })
}

fn after(ms: u64, reply: Reply) -> impl Future<Output = Reply> + use<> {
    env().clock.sleep(Duration::from_millis(ms)).map(|()| reply)
}

fn nobody() -> mpsc::Receiver<()> {
    mpsc::channel(1).1
}

/// Runs with a timeout of a second.
async fn run<R: Future<Output = Reply> + Send + 'static>(
    parallel: usize,
    input: Vec<Result<Batch, CliError>>,
    interrupts: mpsc::Receiver<()>,
    answer: impl Fn(u64, Vec<v1::Row>) -> R + Send + 'static,
) -> (Ledger, Option<Stop>, Silent, Traffic) {
    let (sender, batches) = mpsc::channel(input.len());
    input.into_iter().for_each(move |batch| sender.try_send(batch).expect("there is room"));
    let (env, traffic) = (env(), Arc::<Mutex<Traffic>>::default());
    let router = Script { answer, traffic: Arc::clone(&traffic) };
    let writer = BatchWriter::new(&env, router, "router", parallel, Duration::from_secs(1));
    let mut reporter = Silent::default();
    let (ledger, stop) = Uploader { env, writer, interrupts, last_time: None }.run("db", batches, &mut reporter).await;
    (ledger, stop, reporter, traffic.lock().clone())
}

/// Returns a failure that is not repeated, because the server asks for a pause beyond the timeout.
fn lasting(code: Code) -> Reply {
    Err(Failure::new(code, "why").retry_after_ms(2_000))
}

fn lines(ledger: &Ledger, fate: Fate) -> Vec<(usize, usize)> {
    ledger.runs(fate).iter().map(|run| (run.first, run.last)).collect()
}

#[tokio::test(start_paused = true)]
async fn as_many_are_under_way_as_allowed_each_with_its_own_id() {
    for parallel in [1, 4] {
        let (ledger, stop, reporter, traffic) =
            run(parallel, input(20, 5), nobody(), |seq, rows| after(10 + seq % 3, ok(&rows))).await;
        assert!(stop.is_none() && traffic.has_distinct_ids());
        assert_eq!((traffic.in_flight_max, reporter.settled, ledger.lines, ledger.points), (parallel, 20, 100, 100));
        assert_eq!(lines(&ledger, Fate::Settled), [(1, 100)]);
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_failure_nothing_new_is_sent_and_the_rest_is_waited_for() {
    let answer = |seq, rows: Vec<_>| if seq == 2 { after(1, lasting(Code::Unknown)) } else { after(50, ok(&rows)) };
    let (ledger, stop, ..) = run(4, input(20, 5), nobody(), answer).await;
    assert!(matches!(stop, Some(Stop::Failed(failure)) if failure.code == Code::Unknown));
    assert_eq!(lines(&ledger, Fate::Settled), [(1, 10), (16, 20)]);
    assert_eq!(lines(&ledger, Fate::Unknown), [(11, 15)]);
    assert_eq!((ledger.lines, ledger.points, ledger.unknown), (20, 15, 5));
}

#[tokio::test(start_paused = true)]
async fn each_failure_says_what_is_known_of_its_lines() {
    let known = async |code| {
        let lines = [(1, Ok(v1::Row::default())), (2, Err("bad".to_owned())), (3, Ok(v1::Row::default()))];
        let (ledger, stop, ..) = run(1, batches(lines, 3), nobody(), move |_, _| after(1, lasting(code))).await;
        assert!(matches!(stop, Some(Stop::Failed(failure)) if failure.code == code));
        assert_eq!((ledger.refused, ledger.points), (1, 0), "a bad line is refused whatever came of the others");
        assert_eq!(ledger.doubt.is_some(), ledger.unknown > 0);
        (ledger.unknown, ledger.not_stored)
    };
    for code in [Code::Unknown, Code::SessionExpired, Code::Internal, Code::PartlyRefused] {
        assert_eq!(known(code).await, (2, 0), "{code:?}");
    }
    for code in [Code::NoLeader, Code::Overloaded, Code::NoDatabase, Code::BadRequest] {
        assert_eq!(known(code).await, (0, 2), "{code:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_input_that_breaks_off_ends_the_run_behind_what_was_read() {
    let mut input = input(2, 5);
    input.push(Err(CliError::usage("cut off", "mend it")));
    let (ledger, stop, ..) = run(1, input, nobody(), |_, rows| after(0, ok(&rows))).await;
    assert!(matches!(stop, Some(Stop::Unreadable(_))));
    assert_eq!(lines(&ledger, Fate::Settled), [(1, 10)]);
}

/// Runs with so many presses of ctrl-C, all at the moment when the third request is sent.
async fn interrupted(presses: usize) -> (Ledger, Option<Stop>, Silent, Traffic) {
    let (sender, interrupts) = mpsc::channel(2);
    let answer = move |seq, rows: Vec<_>| {
        if seq == 2 {
            (0..presses).for_each(|_| sender.try_send(()).expect("there is room"));
        }
        after(50 + seq, ok(&rows))
    };
    run(2, input(20, 5), interrupts, answer).await
}

#[tokio::test(start_paused = true)]
async fn ctrl_c_waits_for_what_is_under_way() {
    let (ledger, stop, reporter, _) = interrupted(1).await;
    assert!(matches!(stop, Some(Stop::Interrupted)));
    assert_eq!(reporter.stopping, [2]);
    assert_eq!(lines(&ledger, Fate::Settled), [(1, 15)], "two were under way, and none is sent after them");
    assert_eq!(ledger.unknown, 0);
}

#[tokio::test(start_paused = true)]
async fn ctrl_c_again_leaves_it_unknown() {
    let (ledger, stop, ..) = interrupted(2).await;
    assert!(matches!(stop, Some(Stop::Interrupted)));
    assert_eq!(lines(&ledger, Fate::Settled), [(1, 5)]);
    assert_eq!(lines(&ledger, Fate::Unknown), [(6, 15)]);
    assert_eq!((ledger.points, ledger.unknown), (5, 10));
}

#[tokio::test(start_paused = true)]
async fn what_is_too_large_goes_in_halves_and_a_line_that_still_is_is_refused() {
    let answer = |_, rows: Vec<v1::Row>| {
        let is_too_large = rows.len() > 2 || rows[0].measurement == "large";
        after(0, if is_too_large { Err(Failure::new(Code::OverLimit, "too much")) } else { ok(&rows) })
    };
    let row = |line| v1::Row { measurement: if line == 5 { "large" } else { "m" }.to_owned(), ..Default::default() };
    let (ledger, stop, _, traffic) = run(1, batches((1..=9).map(|n| (n, Ok(row(n)))), 9), nobody(), answer).await;
    assert!(stop.is_none());
    assert!(traffic.has_distinct_ids(), "a half is a request of its own");
    assert_eq!((ledger.lines, ledger.points, ledger.refused), (9, 8, 1));
    assert_eq!(ledger.first_refused, [(5, "too much".to_owned())].into());
    assert_eq!(lines(&ledger, Fate::Settled), [(1, 9)]);
}

#[tokio::test(start_paused = true)]
async fn behind_a_half_that_failed_the_other_is_not_sent() {
    let answer = |_, rows: Vec<_>| after(0, lasting(if rows.len() == 4 { Code::OverLimit } else { Code::NoLeader }));
    let (ledger, _, _, traffic) = run(1, input(3, 4), nobody(), answer).await;
    assert_eq!((traffic.ids.len(), ledger.not_stored, ledger.unknown), (2, 4, 0));
    assert_eq!(lines(&ledger, Fate::NotStored), [(1, 4)]);
}

/// A line for one of two series and two fields at one of a few instants, or without a time; its value is its number.
fn any_line(rng: &Rng, number: usize) -> v1::Row {
    let tags = vec![v1::Tag { key: "host".into(), value: rng.below(2).to_string() }];
    let value = Some(v1::field::Value::I64(number as i64));
    let fields = vec![v1::Field { name: rng.below(2).to_string(), value }];
    let time = (rng.below(4) > 0).then(|| rng.below(30) as i64);
    v1::Row { measurement: "m".into(), tags, time, fields }
}

/// Content of a table: the value of each field of each series and time.
type Table = BTreeMap<(String, String, Option<i64>), Option<v1::field::Value>>;

fn store(table: &mut Table, rows: &[v1::Row]) {
    for row in rows {
        let key = (row.tags[0].value.clone(), row.fields[0].name.clone(), row.time);
        table.insert(key, row.fields[0].value.clone());
    }
}

#[tokio::test(start_paused = true)]
async fn the_later_line_wins_however_long_requests_take() {
    for seed in 0..200 {
        let rng = Rng::from_seed(seed);
        let rows: Vec<_> = (1..=60).map(|number| any_line(&rng, number)).collect();
        let input = batches((1..).zip(rows.iter().cloned().map(Ok)), 1 + rng.below(5) as usize);
        let found = Arc::<Mutex<Table>>::default();
        let table = Arc::clone(&found);
        let answer = move |_, rows: Vec<v1::Row>| {
            let (rng, table) = (rng.clone(), Arc::clone(&table));
            async move {
                env().clock.sleep(Duration::from_millis(rng.below(100))).await;
                if rows.len() > 1 && rng.below(4) == 0 {
                    return after(rng.below(100), Err(Failure::new(Code::OverLimit, "too much"))).await;
                }
                store(&mut table.lock(), &rows);
                after(rng.below(100), ok(&rows)).await
            }
        };
        let (ledger, stop, _, traffic) = run(8, input, nobody(), answer).await;
        assert!(stop.is_none() && ledger.points == 60 && traffic.in_flight_max > 1);
        // Rows without a time are stored with the time of today. For each series and field, the newest one must be that
        // of the last line.
        let (timeless, timed): (Vec<_>, Vec<_>) = rows.into_iter().partition(|row| row.time.is_none());
        let (today, past): (Table, Table) =
            found.lock().clone().into_iter().partition(|((.., time), _)| *time > Some(30));
        let newest: Table = today.into_iter().map(|((host, field, _), value)| ((host, field, None), value)).collect();
        let (mut expected_past, mut expected_newest) = (Table::new(), Table::new());
        store(&mut expected_past, &timed);
        store(&mut expected_newest, &timeless);
        assert_eq!((past, newest), (expected_past, expected_newest), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn rows_that_do_not_meet_wait_for_none() {
    // Newest rows first, as some programs export them.
    let line = |line: usize| {
        let fields = vec![v1::Field { name: "v".into(), value: None }];
        (line, Ok(v1::Row { measurement: "m".into(), time: Some(-(line as i64)), fields, tags: Vec::new() }))
    };
    let input = batches((1..=100).map(line), 5);
    let (ledger, _, _, traffic) = run(8, input, nobody(), |_, rows| after(10, ok(&rows))).await;
    assert_eq!((traffic.in_flight_max, ledger.points), (8, 100));
}
