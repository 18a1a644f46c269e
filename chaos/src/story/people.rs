//! The clients of a story. Each request has an id of its own. Its outcome is compared with the expected one at once,
//! and a read of everything compares all outcomes with the stored rows.
#![expect(clippy::disallowed_methods, reason = "the clients share state that is not Send, on the simulation's thread")]

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use meridian_client::connect;
use meridian_env::{Env, Instant};
use meridian_proto::v1;
use meridian_proto::v1::admin_client::AdminClient;
use meridian_trial::{ClientOutcome, TrialError, call};
use meridian_types::{ClusterVersion, Failure, Kind, Value};
use tokio::task::{JoinHandle, spawn_local};

use super::request::{
    DATABASE, Request, RequestOutcome, address, count_columns, key_of, request, select, send, spread, statement,
};
use super::told::{ClientChange, ClientHistory, Key, Rows, unlike};
use super::{LOOK_EVERY, StoryError};
use crate::checks::META;
use crate::scenarios::shape::HEAL_MAX;
use crate::script::{
    Action, Answer, Change, Count, DataTime, Earlier, Name, Numbered, OneOf, Outcome, Place, Question, Range, Series,
    Then, When, Why, Within,
};

/// Time between two rows of one request.
const ROW_NANOS: i64 = 1_000_000_000;
/// Pause between two requests of a client that keeps writing.
const PAUSE: Duration = Duration::from_millis(20);
/// Pause between two tries of the same request.
pub(super) const AGAIN: Duration = Duration::from_millis(100);

/// A change that was sent.
#[derive(Debug)]
struct SentChange {
    op: usize,
    series: Key,
    request: Request,
    /// Router and pending outcome, if the story has not waited for it yet.
    waits: Option<(Numbered<'r'>, JoinHandle<RequestOutcome>)>,
}

/// A client that keeps writing.
#[derive(Debug)]
struct Writer {
    stop: Rc<Cell<bool>>,
    acked: JoinHandle<u64>,
}

/// All clients of a story.
pub(super) struct StoryClients {
    pub(super) env: Env,
    /// Start of the story. Times of rows are relative to it.
    start: i64,
    asked: Rc<RefCell<ClientHistory>>,
    last: Option<SentChange>,
    named: BTreeMap<Name, SentChange>,
    writers: BTreeMap<Name, Writer>,
    /// Queries under way that the story does not wait for.
    questions: BTreeMap<Name, JoinHandle<()>>,
    /// Shard of each series, as far as a request went to one shard only.
    owners: BTreeMap<Key, u32>,
}

impl StoryClients {
    /// Creates the database, once the cluster is there. Makes its placement first, if it is to have one of its own.
    pub(super) async fn begin(
        env: &Env,
        retention: Option<Duration>,
        placement: Option<v1::Placement>,
    ) -> Result<Self, StoryError> {
        let retention = retention.map_or(0, |span| i64::try_from(span.as_nanos()).unwrap_or(i64::MAX));
        let request = v1::CreateDatabaseRequest {
            name: DATABASE.into(),
            if_absent: true,
            retention,
            placement: placement.as_ref().map(|placement| placement.name.clone()).unwrap_or_default(),
            ..Default::default()
        };
        let until = env.clock.now() + HEAL_MAX;
        let make = async || {
            let mut admin = AdminClient::new(connect(env, "r1:7171"));
            if placement.is_some() {
                let request = v1::ApplyPlacementRequest { placement: placement.clone(), start_in: None };
                call::call(env, admin.apply_placement(request)).await?;
            }
            call::call(env, admin.create_database(request.clone())).await
        };
        while let Err(failure) = make().await {
            if env.clock.now() >= until {
                return Err(TrialError::Liveness(format!("the database was not made: {failure}")).into());
            }
            env.clock.sleep(AGAIN).await;
        }
        Ok(Self {
            env: env.clone(),
            start: env.clock.wall().nanos(),
            asked: Rc::default(),
            last: None,
            named: BTreeMap::new(),
            writers: BTreeMap::new(),
            questions: BTreeMap::new(),
            owners: BTreeMap::new(),
        })
    }

    pub(super) async fn step(&mut self, action: &Action) -> Result<(), StoryError> {
        match action {
            Action::Change { change, via, then } => self.change(change, *via, then).await,
            Action::Await { name, outcomes, within } => {
                let mut sent = self.named.remove(name).ok_or_else(|| unknown(name))?;
                let done = self.wait_for(&mut sent, outcomes, within).await;
                self.named.insert(name.clone(), sent);
                done
            }
            Action::Repeat { which, via, outcomes, within } => self.repeat(which, *via, outcomes, within).await,
            Action::KeepWriting { series, from, via, name } => {
                let writer = self.keep_writing(series, from, *via);
                self.writers.insert(name.clone(), writer);
                Ok(())
            }
            Action::Stop { name, acked } => self.stop(name, acked.0).await,
            Action::ReadEverything { via, within } => self.read_everything(*via, within).await,
            Action::Read { question, via, answers, within } => self.read(question, *via, answers, within).await,
            Action::CountColumns { measurement, via, columns: expected, within } => {
                let until = self.until(within);
                loop {
                    match count_columns(&self.env, *via, &measurement.0).await {
                        Ok(count) if count == expected.0 => return self.in_time(within, until),
                        Ok(count) => return Err(unlike(format!("it is {count}")).into()),
                        Err(failure) => self.again_before(until, &failure).await?,
                    }
                }
            }
            Action::Ask { question, via, name } => {
                let (env, select, via) = (self.env.clone(), self.select(question), address(*via));
                let asking = async move { drop(call::query(&env, connect(&env, &via), select).await) };
                self.questions.insert(name.clone(), spawn_local(asking));
                Ok(())
            }
            Action::Leave { name } => {
                let question = self.questions.remove(name).ok_or_else(|| unknown(name))?;
                let is_answered = question.is_finished();
                question.abort();
                if is_answered { Err(unlike("it was answered before".into()).into()) } else { Ok(()) }
            }
            Action::Upgrade { via, outcomes, within } => {
                let request = v1::RaiseVersionRequest { to: ClusterVersion::NEWEST.number() };
                let raise = async || {
                    let mut client = AdminClient::new(connect(&self.env, &address(*via)));
                    call::call(&self.env, client.raise_version(request)).await.map(drop)
                };
                self.insist(raise, outcomes, within).await
            }
            Action::Init { nodes, node, outcomes, within } => {
                self.begin_cluster(nodes, *node, false, outcomes, within).await
            }
            Action::InitIfAbsent { nodes, node, outcomes, within } => {
                self.begin_cluster(nodes, *node, true, outcomes, within).await
            }
            other => Err(StoryError::Story(format!("{other} is nothing that clients do"))),
        }
    }

    /// Returns the group that a place names.
    pub(super) fn group(&self, place: &Place) -> Result<u32, StoryError> {
        match place {
            Place::Shard { shard } => Ok(shard.0),
            Place::Catalogue {} => Ok(META),
            Place::Owner { series } => self.owners.get(&key_of(series)).copied().ok_or_else(|| {
                StoryError::Story(format!(
                    "whose {series} is shows when it is written: no line above does, and is acked"
                ))
            }),
        }
    }

    async fn begin_cluster(
        &self,
        nodes: &Count,
        node: Numbered<'n'>,
        if_absent: bool,
        outcomes: &OneOf<Outcome>,
        within: &Within,
    ) -> Result<(), StoryError> {
        let nodes = u32::try_from(nodes.0).unwrap_or(u32::MAX);
        let request = v1::InitClusterRequest { nodes, shards: 1, replication: 0, if_absent };
        let init = async || {
            let mut client = AdminClient::new(connect(&self.env, &format!("n{}:7172", node.0)));
            call::call(&self.env, client.init_cluster(request)).await.map(drop)
        };
        self.insist(init, outcomes, within).await
    }

    /// Makes a call again and again until one of the outcomes comes.
    pub(super) async fn insist(
        &self,
        ask: impl AsyncFn() -> Result<(), Failure>,
        outcomes: &OneOf<Outcome>,
        within: &Within,
    ) -> Result<(), StoryError> {
        let until = self.until(within);
        loop {
            let told = ask().await.map(|()| Vec::new());
            if outcomes.0.iter().any(|outcome| fits(outcome, &told)) {
                return Ok(());
            }
            if self.env.clock.now() >= until {
                return Err(unexpected(&told).into());
            }
            self.env.clock.sleep(AGAIN).await;
        }
    }

    async fn change(&mut self, change: &Change, via: Numbered<'r'>, then: &Then) -> Result<(), StoryError> {
        let (series, deed) = self.deed(change);
        let request = statement(change).unwrap_or_else(|| request(&self.env, &deed));
        let op = self.asked.borrow_mut().begin(deed);
        let sending = spawn_local(send(self.env.clone(), via, request.clone()));
        let mut sent = SentChange { op, series, request, waits: Some((via, sending)) };
        match then {
            Then::Later { name } => {
                self.named.insert(name.clone(), sent);
                Ok(())
            }
            Then::Expect { outcomes, within } => {
                let done = self.wait_for(&mut sent, outcomes, within).await;
                self.last = Some(sent);
                done
            }
        }
    }

    /// Returns the series that a change names, and the change.
    fn deed(&self, change: &Change) -> (Key, ClientChange) {
        let at = |time: &DataTime| self.start.saturating_add(time.0);
        match change {
            Change::WriteRows { rows, series, from } => {
                let row = |n: i64| ((spread(series, n), at(from).saturating_add((n - 1) * ROW_NANOS)), n);
                (key_of(series), ClientChange::Write((1..=i64::from(rows.0)).map(row).collect()))
            }
            Change::Write { series, value, at: time } => {
                (key_of(series), ClientChange::Write([((key_of(series), at(time)), value.0)].into()))
            }
            Change::DropMeasurement { measurement } | Change::NewDefault { measurement } => {
                let all = (measurement.0.clone(), BTreeMap::new());
                (all.clone(), ClientChange::Delete(all, i64::MIN, i64::MAX))
            }
            Change::Delete { series, range: Range::Between { from, to } } => {
                (key_of(series), ClientChange::Delete(key_of(series), at(from), at(to)))
            }
        }
    }

    /// Waits for the answer to a change. While that is none of the expected ones and there is time, sends the change
    /// again.
    async fn wait_for(
        &mut self,
        sent: &mut SentChange,
        outcomes: &OneOf<Outcome>,
        within: &Within,
    ) -> Result<(), StoryError> {
        let until = self.until(within);
        let (via, waiting) = sent.waits.take().ok_or_else(|| StoryError::Story("it has been awaited".into()))?;
        let mut told = waiting.await.map_err(|error| StoryError::Story(error.to_string()))?;
        loop {
            self.learn(sent, &told);
            if outcomes.0.iter().any(|outcome| fits(outcome, &told)) {
                return self.in_time(within, until);
            }
            if self.env.clock.now() >= until {
                return Err(unexpected(&told).into());
            }
            self.env.clock.sleep(AGAIN).await;
            told = send(self.env.clone(), via, sent.request.clone()).await;
        }
    }

    async fn repeat(
        &mut self,
        which: &Earlier,
        via: Numbered<'r'>,
        outcomes: &OneOf<Outcome>,
        within: &Within,
    ) -> Result<(), StoryError> {
        let sent = match which {
            Earlier::LastWrite {} => self.last.take(),
            Earlier::Named { name } => self.named.remove(name),
        };
        let mut sent = sent.ok_or_else(|| StoryError::Story("nothing was sent that could be repeated".into()))?;
        let earlier = sent.waits.replace((via, spawn_local(send(self.env.clone(), via, sent.request.clone()))));
        let done = self.wait_for(&mut sent, outcomes, within).await;
        sent.waits = earlier;
        match which {
            Earlier::LastWrite {} => self.last = Some(sent),
            Earlier::Named { name } => drop(self.named.insert(name.clone(), sent)),
        }
        done
    }

    fn learn(&mut self, sent: &SentChange, told: &RequestOutcome) {
        tracing::info!(?told, "told");
        self.asked.borrow_mut().told(sent.op, outcome(told));
        if let Ok([shard]) = told.as_deref() {
            self.owners.insert(sent.series.clone(), *shard);
        }
    }

    fn keep_writing(&self, series: &Series, from: &DataTime, via: Numbered<'r'>) -> Writer {
        let stop = Rc::new(Cell::new(false));
        let (env, asked, stopped) = (self.env.clone(), Rc::clone(&self.asked), Rc::clone(&stop));
        let (series, from) = (series.clone(), self.start.saturating_add(from.0));
        let acked = spawn_local(async move {
            let mut acked = 0;
            for n in 1.. {
                let key = spread(&series, n);
                let deed = ClientChange::Write([((key.clone(), from.saturating_add((n - 1) * ROW_NANOS)), n)].into());
                let request = request(&env, &deed);
                let op = asked.borrow_mut().begin(deed);
                let told = send(env.clone(), via, request).await;
                asked.borrow_mut().told(op, outcome(&told));
                acked += u64::from(told.is_ok());
                if stopped.get() {
                    break;
                }
                env.clock.sleep(PAUSE).await;
            }
            acked
        });
        Writer { stop, acked }
    }

    async fn stop(&mut self, name: &Name, wanted: u64) -> Result<(), StoryError> {
        let writer = self.writers.remove(name).ok_or_else(|| unknown(name))?;
        writer.stop.set(true);
        let acked = writer.acked.await.map_err(|error| StoryError::Story(error.to_string()))?;
        tracing::info!(acked, "stopped");
        if acked >= wanted { Ok(()) } else { Err(TrialError::Liveness(format!("only {acked} rows were acked")).into()) }
    }

    async fn read_everything(&mut self, via: Numbered<'r'>, within: &Within) -> Result<(), StoryError> {
        let until = self.until(within);
        let measurements = self.asked.borrow().measurements();
        let (asked, seen) = loop {
            let asked = self.asked.borrow_mut().tick();
            match self.everything(via, &measurements).await {
                Ok(seen) => break (asked, seen?),
                Err(failure) => self.again_before(until, &failure).await?,
            }
        };
        Ok(self.asked.borrow().check(asked, &seen)?)
    }

    /// Reads all rows of some measurements. The outer error is a failed query, the inner one a wrong answer.
    async fn everything(&self, via: Numbered<'r'>, of: &[String]) -> Result<Result<Rows, TrialError>, Failure> {
        let mut all = Rows::new();
        for measurement in of {
            let select =
                v1::Select { database: DATABASE.into(), measurement: measurement.clone(), ..Default::default() };
            let (_, rows) = call::query(&self.env, connect(&self.env, &address(via)), select).await?;
            for row in rows {
                let tags = row.tags.iter().map(|tag| (tag.key.clone(), tag.value.clone())).collect();
                let (key, value) = ((measurement.clone(), tags), row.values.into_iter().find_map(number));
                let Some(value) = value else {
                    return Ok(Err(unlike(format!("a row of {key:?} has no value"))));
                };
                if all.insert((key.clone(), row.time), value).is_some() {
                    return Ok(Err(unlike(format!("{key:?} has two rows at {} ns", row.time))));
                }
            }
        }
        Ok(Ok(all))
    }

    async fn read(
        &mut self,
        question: &Question,
        via: Numbered<'r'>,
        answers: &OneOf<Answer>,
        within: &Within,
    ) -> Result<(), StoryError> {
        let until = self.until(within);
        let may_fail = answers.0.contains(&Answer::Error {});
        loop {
            let asked = call::query(&self.env, connect(&self.env, &address(via)), self.select(question)).await;
            let (_, rows) = match asked {
                Ok(answer) => answer,
                Err(_) if may_fail => return Ok(()),
                Err(failure) => {
                    self.again_before(until, &failure).await?;
                    continue;
                }
            };
            let values: Vec<i64> = rows.into_iter().flat_map(|row| row.values).filter_map(number).collect();
            let answer = match (question, &values[..]) {
                (Question::Count { .. }, _) => Some(values.iter().sum()),
                (_, []) => None,
                (Question::Value { .. }, [_, _, ..]) => {
                    return Err(unlike(format!("it is several rows: {values:?}")).into());
                }
                _ => Some(values.iter().sum()),
            };
            let fits = |expected: &Answer| match expected {
                Answer::None {} => answer.is_none(),
                Answer::Error {} => false,
                Answer::Number { number } => answer == Some(number.0),
            };
            self.in_time(within, until)?;
            if answers.0.iter().any(fits) {
                return Ok(());
            }
            return Err(unlike(answer.map_or("it is none".to_owned(), |answer| format!("it is {answer}"))).into());
        }
    }

    fn select(&self, question: &Question) -> v1::Select {
        let at = |time: &DataTime| self.start.saturating_add(time.0);
        let (series, range, aggregate) = match question {
            Question::Count { series, when } => (series, when, Some(v1::Aggregate::Count)),
            Question::Sum { series, when } => (series, when, Some(v1::Aggregate::Sum)),
            Question::Value { series, at: time } => {
                let range = v1::TimeRange { start: at(time), end: at(time).saturating_add(1) };
                return select(series, Some(range), None);
            }
        };
        let range = match range {
            When::Always {} => None,
            When::Within { range: Range::Between { from, to } } => Some(v1::TimeRange { start: at(from), end: at(to) }),
        };
        select(series, range, aggregate)
    }

    fn until(&self, within: &Within) -> Instant {
        let span = if let Within::Span { span } = within { span.0 } else { Duration::ZERO };
        self.env.clock.now() + span
    }

    /// Fails if the statement names a time, and that is over.
    fn in_time(&self, within: &Within, until: Instant) -> Result<(), StoryError> {
        let late = self.env.clock.now().saturating_duration_since(until);
        if matches!(within, Within::Span { .. }) && !late.is_zero() {
            return Err(TrialError::Liveness(format!("the answer came {} ms too late", late.as_millis())).into());
        }
        Ok(())
    }

    /// Waits a little before a query is sent again. Fails if there is no time left.
    async fn again_before(&self, until: Instant, failure: &Failure) -> Result<(), StoryError> {
        if self.env.clock.now() >= until {
            return Err(TrialError::Liveness(format!("the read fails: {failure}")).into());
        }
        self.env.clock.sleep(LOOK_EVERY).await;
        Ok(())
    }
}

fn unknown(name: &Name) -> StoryError {
    StoryError::Story(format!("nothing is called {}", name.0))
}

fn outcome(told: &RequestOutcome) -> ClientOutcome {
    told.as_ref().map_or_else(call::told, |_| ClientOutcome::Acked)
}

fn fits(expected: &Outcome, told: &RequestOutcome) -> bool {
    match (expected, told) {
        (Outcome::Acked {}, told) => told.is_ok(),
        (Outcome::Unknown {}, told) => outcome(told) == ClientOutcome::Unknown,
        (Outcome::Refused { why }, Err(failure)) => {
            let kind = |kind| failure.kind() == kind;
            let is_why = match why {
                Why::Whatever {} => true,
                Why::Code { code } => failure.code as u16 == code.0,
                Why::Fix {} => kind(Kind::Fix),
                Why::NotFound {} => kind(Kind::NotFound),
                Why::Exists {} => kind(Kind::Exists),
                Why::NotAllowed {} => kind(Kind::NotAllowed),
                Why::Retry {} => kind(Kind::Retry),
                Why::Overloaded {} => kind(Kind::Overloaded),
            };
            is_why && outcome(told) == ClientOutcome::Refused
        }
        (Outcome::Refused { .. }, Ok(_)) => false,
    }
}

/// Makes the error for an unexpected outcome. An acknowledgement where none may come breaks safety. Any other outcome
/// only breaks liveness.
fn unexpected(told: &RequestOutcome) -> TrialError {
    match told {
        Ok(_) => unlike("it was acked".into()),
        Err(failure) => TrialError::Liveness(format!("it was told {failure}, which is {:?}", outcome(told))),
    }
}

fn number(cell: Option<Value>) -> Option<i64> {
    match cell? {
        Value::I64(value) => Some(value),
        Value::U64(value) => i64::try_from(value).ok(),
        _ => None,
    }
}
