//! The clients of both regions. The model learns of each write and delete, and checks each answer.

use std::cell::{Cell, RefCell};
use std::time::Duration;

use futures::future::try_join_all;
use meridian_env::Instant;
use meridian_trial::TrialError;
use meridian_types::{Code, Failure};

use super::deployment::{Deployment, LONDON, SEOUL};
use super::model::{KnownStages, MarkerStage, ReadPromise, StalenessModel};
use super::requests::{RouterAnswer, RouterRequest};
use super::rows::{MarkedRow, Marker, MarkerQuery};
use crate::checks::{Checked, violation};
use crate::scenarios::testbed::{PATIENCE, Testbed, is_transient};

pub(super) const OUTDATED_ANSWER: &str = "answer without an acknowledged change";
pub(super) const SESSION_ON_REPLICA: &str = "stale answer in a session";
pub(super) const TOO_STALE: &str = "refusal as too stale";
pub(super) const DELETE: &str = "delete";

/// Staleness of a reader without faults: a second between refreshes, and the time of one.
pub(super) const USUAL_STALENESS: Duration = Duration::from_millis(1_800);
/// Shortest round trip from London to a voter.
const OCEAN_ROUND_TRIP: Duration = Duration::from_millis(170);
const BOUNDS_MS: [u64; 6] = [50, 700, 2_000, 5_000, 5_000, 60_000];
pub(super) const HOUR_NANOS: i64 = 3_600_000_000_000;

/// The outcome of a request that faults may have kept from succeeding.
pub(super) type Attempted<T = ()> = Checked<Result<T, Failure>>;

/// A token, and the stages that it stands for. The default is a client without a session.
#[derive(Default)]
pub(super) struct ClientSession {
    token: String,
    known: KnownStages,
}

impl ClientSession {
    pub(super) fn begin() -> Self {
        Self { token: "new".into(), known: KnownStages::new() }
    }

    fn advance(&mut self, token: String, stages: KnownStages) -> Checked {
        if token.is_empty() != self.token.is_empty() {
            return Err(violation(format!("the session token {:?} was answered with {token:?}", self.token)));
        }
        if !token.is_empty() {
            self.token = token;
            self.known.extend(stages);
        }
        Ok(())
    }
}

#[derive(Clone, Copy)]
enum ClientRole {
    /// Writes in Seoul.
    Collector,
    /// Reads in London, with a bound.
    Dashboard,
    /// Reads through any router, mostly without a bound.
    Auditor,
    /// Writes and reads in a session, through any router.
    Traveller,
}

pub(super) struct RegionClients<'a> {
    pub(super) bed: &'a Testbed,
    pub(super) deployment: &'a Deployment<'a>,
    model: RefCell<StalenessModel>,
    start: Instant,
    next_row: Cell<u64>,
    /// Acknowledged rows that may still be deleted.
    deletable: RefCell<Vec<MarkedRow>>,
}

impl<'a> RegionClients<'a> {
    /// Writes a first row, so that every query finds the measurement.
    pub(super) async fn begin(deployment: &'a Deployment<'a>) -> Checked<Self> {
        let bed = deployment.cluster.bed;
        let start = bed.env.clock.now();
        let clients = Self {
            bed,
            deployment,
            model: RefCell::default(),
            start,
            next_row: Cell::new(0),
            deletable: RefCell::default(),
        };
        clients.wait_for_write(LONDON).await?;
        Ok(clients)
    }

    /// Sends random requests while `work` runs.
    pub(super) async fn during(&self, work: impl Future<Output = Checked>) -> Checked {
        let is_done = Cell::new(false);
        let roles = [ClientRole::Collector, ClientRole::Dashboard, ClientRole::Auditor, ClientRole::Traveller];
        let clients = try_join_all(roles.map(|role| self.run_client(role, &is_done)));
        tokio::try_join!(async { work.await.map(|()| is_done.set(true)) }, clients).map(drop)
    }

    async fn run_client(&self, role: ClientRole, is_done: &Cell<bool>) -> Checked {
        let bed = self.bed;
        let mut session =
            if matches!(role, ClientRole::Traveller) { ClientSession::begin() } else { ClientSession::default() };
        while !is_done.get() {
            let router = bed.pick(&[LONDON, SEOUL]);
            let query = bed.pick(&MarkerQuery::ALL);
            let bound = Some(Duration::from_millis(bed.pick(&BOUNDS_MS)));
            match role {
                ClientRole::Collector => drop(self.change(SEOUL, &mut session).await?),
                ClientRole::Dashboard => drop(self.read(LONDON, query, bound, &mut session).await?),
                ClientRole::Auditor => {
                    drop(self.read(router, query, bound.filter(|_| bed.rng.chance(0.3)), &mut session).await?)
                }
                ClientRole::Traveller => self.travel(query, bound, &mut session).await?,
            }
            bed.sleep_ms(if matches!(role, ClientRole::Collector) { 0..400 } else { 0..900 }).await;
        }
        Ok(())
    }

    /// Writes or reads in one region, and at once reads in the other, which may not know of it yet.
    async fn travel(&self, query: MarkerQuery, bound: Option<Duration>, session: &mut ClientSession) -> Checked {
        let bed = self.bed;
        let [from, to] = bed.pick(&[[SEOUL, LONDON], [SEOUL, LONDON], [LONDON, SEOUL]]);
        match bed.rng.below(4) {
            0 => drop(self.read(from, query, None, session).await?),
            1 => drop(self.read(from, query, bound, session).await?),
            _ => drop(self.change(from, session).await?),
        }
        self.read(to, query, bound, session).await.map(drop)
    }

    /// Writes a row, or deletes one.
    async fn change(&self, router: usize, session: &mut ClientSession) -> Attempted {
        let doomed = self.deletable.borrow_mut().pop_if(|_| self.bed.rng.chance(0.15));
        let Some(row) = doomed else { return self.write(router, session).await };
        Ok(self.send_change(router, row, MarkerStage::Deleted, session).await?.map(|()| self.bed.count(DELETE)))
    }

    /// Writes one row. Some rows are late, so that the old shards of a resize keep changing.
    pub(super) async fn write(&self, router: usize, session: &mut ClientSession) -> Attempted {
        let number = self.next_row.replace(self.next_row.get() + 1);
        let time = self.bed.env.clock.wall().nanos() + number.cast_signed() - self.bed.pick(&[0, 0, 0, HOUR_NANOS]);
        let row = MarkedRow { number, time };
        let outcome = self.send_change(router, row, MarkerStage::Written, session).await?;
        if outcome.is_ok() && row.is_deletable() {
            self.deletable.borrow_mut().push(row);
        }
        Ok(outcome)
    }

    async fn send_change(
        &self,
        router: usize,
        row: MarkedRow,
        stage: MarkerStage,
        session: &mut ClientSession,
    ) -> Attempted {
        let stages = row.markers().into_iter().map(|marker| (marker, stage)).collect();
        self.model.borrow_mut().begin(&stages);
        let request = self.request(router, None, session);
        let outcome = if stage == MarkerStage::Deleted { request.delete(row).await } else { request.write(row).await };
        tracing::debug!(router, ?row, ?stage, ?outcome);
        match outcome {
            Ok(token) => {
                self.model.borrow_mut().confirm(&stages, self.now());
                session.advance(token, stages).map(Ok)
            }
            Err(failure) => self.excuse(&format!("{row:?} is not {stage:?}"), failure),
        }
    }

    /// Runs a query once, checks its answer, and returns the staleness.
    pub(super) async fn read(
        &self,
        router: usize,
        query: MarkerQuery,
        bound: Option<Duration>,
        session: &mut ClientSession,
    ) -> Attempted<Duration> {
        let request = self.request(router, bound, session);
        let sent = self.now();
        let way = request.http.as_ref().unwrap_or(&self.deployment.cluster.routers[router]);
        let step = format!("{query:?} through {way} with the bound {bound:?}");
        let outcome = request.read(query).await;
        let staleness = outcome.as_ref().map(|answer| answer.staleness);
        tracing::debug!(step, session.token, took = ?(self.now() - sent), ?staleness);
        let answer = match outcome {
            Ok(answer) => answer,
            Err(failure) => return self.excuse(&step, failure),
        };
        if answer.staleness.is_some() != bound.is_some() || answer.staleness > bound {
            return Err(violation(format!("{step} reports the staleness {:?}", answer.staleness)));
        }
        let staleness = answer.staleness.unwrap_or_default();
        let promise =
            ReadPromise { kinds: query.shows(), horizon: sent.saturating_sub(staleness), session: &session.known };
        let proven = self
            .check(query, &promise, &answer)
            .map_err(|why| violation(format!("{step} has an answer of staleness {staleness:?}, and {why}")))?;
        if bound.is_none() {
            self.model.borrow_mut().confirm(&proven, self.now());
        } else if self.check(query, &ReadPromise { horizon: sent, ..promise }, &answer).is_err() {
            self.bed.count(OUTDATED_ANSWER);
        }
        if !staleness.is_zero() && !session.known.is_empty() {
            self.bed.count(SESSION_ON_REPLICA);
        }
        session.advance(answer.session_token, proven)?;
        Ok(Ok(staleness))
    }

    fn check(
        &self,
        query: MarkerQuery,
        promise: &ReadPromise<'_>,
        answer: &RouterAnswer,
    ) -> Result<KnownStages, String> {
        let model = self.model.borrow();
        if matches!(query, MarkerQuery::Count) {
            return model.check_count(promise, answer.text.parse().expect("a count")).map(|()| KnownStages::new());
        }
        model.check(promise, &Marker::find_all(&answer.text, promise.kinds))
    }

    /// Accepts the failures that faults may cause.
    fn excuse<T>(&self, step: &str, failure: Failure) -> Attempted<T> {
        if failure.code == Code::TooStale {
            self.bed.count(TOO_STALE);
        }
        if is_transient(&failure) {
            Ok(Err(failure))
        } else {
            Err(violation(format!("{step}: {}: {failure}", failure.code)))
        }
    }

    /// Runs a query in London, outside a session.
    pub(super) async fn read_in_london(&self, query: MarkerQuery, bound: Option<Duration>) -> Attempted<Duration> {
        self.read(LONDON, query, bound, &mut ClientSession::default()).await
    }

    /// Waits until London answers without asking another region.
    pub(super) async fn wait_for_local_reads(&self) -> Checked {
        self.repeat("reads stay in London", async || self.read_locally(MarkerQuery::ROWS).await).await
    }

    /// Runs a query in London, and fails if it takes as long as a call to another region.
    pub(super) async fn read_locally(&self, query: MarkerQuery) -> Attempted {
        let sent = self.now();
        let outcome = self.read_in_london(query, Some(USUAL_STALENESS)).await?;
        let took = self.now() - sent;
        let slow = Failure::new(Code::NotReady, format!("{query:?} took {took:?}"));
        Ok(outcome.and(if took < OCEAN_ROUND_TRIP { Ok(()) } else { Err(slow) }))
    }

    pub(super) async fn wait_for_write(&self, router: usize) -> Checked {
        self.repeat("a write is acknowledged", async || self.write(router, &mut ClientSession::default()).await).await
    }

    /// Repeats an attempt until it succeeds.
    pub(super) async fn repeat<T>(&self, goal: &str, mut attempt: impl AsyncFnMut() -> Attempted<T>) -> Checked<T> {
        let end = self.now() + PATIENCE;
        loop {
            match attempt().await? {
                Ok(value) => return Ok(value),
                Err(failure) if self.now() > end => {
                    return Err(TrialError::Liveness(format!(
                        "after {PATIENCE:?} it is not true that {goal}: {failure}"
                    )));
                }
                Err(_) => self.bed.sleep_ms(100..300).await,
            }
        }
    }

    fn request(&self, router: usize, max_staleness: Option<Duration>, session: &ClientSession) -> RouterRequest<'a> {
        let cluster = &self.deployment.cluster;
        RouterRequest {
            env: &self.bed.env,
            channel: cluster.channels[router].clone(),
            http: self.bed.rng.chance(0.5).then(|| format!("{}:8086", cluster.routers[router])),
            max_staleness,
            session_token: session.token.clone(),
        }
    }

    /// Returns the time since the clients began.
    pub(super) fn now(&self) -> Duration {
        self.bed.env.clock.now() - self.start
    }
}
