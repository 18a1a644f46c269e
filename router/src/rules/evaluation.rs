//! Evaluates one group for one time, by the same paths as the queries and writes of a client.
//!
//! A failure is the rule's own if the database answers a trivial query right after it. Otherwise the whole evaluation
//! is given up, to be repeated for the same time.

use std::sync::Arc;
use std::time::Duration;

use meridian_dialect::samples::SampleBatch;
use meridian_env::{Backoff, Class, run};
use meridian_language::{Catalogue, QueryHandle, QueryRun};
use meridian_promql::{InstantSample, PromqlQuery, PromqlTimes, SampleSink};
use meridian_rules::{
    AlertSearch, Evaluation, FIRING_QUERY, GroupState, RESTORING_QUERY, RecordedSeries, RuleOutcome, RuleState,
    TemplateAnswers,
};
use meridian_types::{Code, Failure, Kind, Timestamp};
use parking_lot::Mutex;

use super::RuleService;
use crate::auth::{Caller, RequestContext};
use crate::lookup::database_in;
use crate::query::{InternalQuery, QuerySummary};
use crate::write::write_span;

/// Attempts of a query or a write that may succeed later.
const ATTEMPTS_MAX: u32 = 3;
const BACKOFF: Backoff = Backoff::from_millis(500, 2_000);
/// Reads nothing, but asks every shard.
const PROBE: &str = r#"ALERTS{alertname="",alertstate="none"}"#;
/// Timeout of a query that is to find out whether shards answer.
pub(super) const CHECK_TIMEOUT: Duration = Duration::from_secs(5);
/// Up to so many series are worked on in place, because passing them to another thread would cost more.
const INLINE_SERIES_MAX: usize = 16;
const WRITE_SAMPLES_MAX: usize = 20_000;
/// Age up to which the series of an alert tells its state, if the interval is not longer.
const RESTORED_MS_MAX: i64 = 300_000;

/// The database does not answer.
#[derive(Debug)]
pub(super) struct Interrupted(pub(super) Failure);

/// The outcome of a query or a write, with the error that its rule shows.
type Attempted<T> = Result<Result<T, String>, Interrupted>;

/// See the module.
#[derive(Clone)]
pub(super) struct GroupRun {
    pub(super) service: Arc<RuleService>,
    pub(super) database: Arc<str>,
    pub(super) time_ms: i64,
    pub(super) query_timeout: Duration,
}

struct RuleQuery {
    query: PromqlQuery,
    result: Arc<Mutex<Vec<InstantSample>>>,
}

impl GroupRun {
    /// Returns the next state, once all samples are stored. It leaves the series of `other_groups` alone.
    pub(super) async fn evaluate(
        &self,
        mut state: GroupState,
        other_groups: &[RecordedSeries],
    ) -> Result<GroupState, Interrupted> {
        let Self { ref service, time_ms, .. } = *self;
        let mut earlier_alerts = Vec::new();
        let (is_restoring, lookback) = (state.needs_restoring(), RESTORED_MS_MAX.max(2 * state.group.interval_ms));
        if is_restoring {
            earlier_alerts = self.at(time_ms - 1).query_or_nothing(RESTORING_QUERY, Some(lookback)).await?;
        }
        let external_url = service.process.config.alerting.external_url.as_str().into();
        let evaluation = Evaluation {
            group: Arc::clone(&state.group),
            time_ms,
            earlier_alerts: earlier_alerts.into(),
            external_url,
        };
        // Series that get no marker end after five minutes all the same.
        drop(self.write(state.take_orphans(), time_ms - 1).await?);
        // Samples wait until a rule reads them, so that most groups need one write.
        let (mut unwritten, mut first_unwritten) = (Vec::new(), 0);
        for index in 0..=state.rules.len() {
            let (waiting, next) = (&state.rules[first_unwritten..index], state.rules.get(index));
            if next.is_none_or(|next| waiting.iter().any(|one| next.reads_output_of(one)))
                || unwritten.len() >= WRITE_SAMPLES_MAX
            {
                if let Err(error) = self.write(std::mem::take(&mut unwritten), time_ms).await? {
                    let writers = state.rules[first_unwritten..index].iter_mut().filter(|rule| rule.size() > 0);
                    writers.for_each(|rule| _ = rule.error.get_or_insert_with(|| error.clone()));
                }
                first_unwritten = index;
            }
            let Some(rule) = state.rules.get(index) else { break };
            let (began_ms, began) = (service.now_ms(), service.process.env.clock.now());
            let recalled = self.recall_alerts(rule, &evaluation).await?;
            match self.evaluate_rule(recalled.as_ref().unwrap_or(rule), &evaluation).await? {
                Ok((next, mut samples)) => {
                    state.rules[index] = next;
                    state.keep_earlier_samples(index, other_groups, &mut samples);
                    unwritten.append(&mut samples);
                }
                Err(error) => state.rules[index].error = Some(error),
            }
            state.rules[index].evaluated = Some((began_ms, (service.process.env.clock.now() - began).as_secs_f64()));
        }
        if is_restoring && state.has_alerts() {
            // An alert with no sample within the lookback is about to expire, or has done so.
            let now_ms = service.now_ms();
            state.adopt_alerts(&self.at(now_ms).query_or_nothing(FIRING_QUERY, Some(lookback)).await?, now_ms);
        }
        Ok(state)
    }

    /// Succeeds if the group's queries are answered while a shard of its database is not. The order matters: a group
    /// that merely finds the shard back would run before the senders have delivered their backlog.
    pub(super) async fn prove_independence(&self, state: &GroupState) -> Result<(), Interrupted> {
        let quick = Self { query_timeout: CHECK_TIMEOUT, ..self.clone() };
        for rule in &state.rules {
            quick.query_or_nothing(&rule.rule().expr, None).await?;
        }
        match quick.query_or_nothing(PROBE, None).await {
            Ok(_) => Err(Interrupted(Failure::new(Code::NotReady, "its database has only just come back"))),
            Err(_) => Ok(()),
        }
    }

    /// After a takeover, evaluates a rule for earlier times until it has the last result of each firing alert. Returns
    /// the rule with what the series of these alerts do not tell.
    async fn recall_alerts(&self, rule: &RuleState, evaluation: &Evaluation) -> Result<Option<RuleState>, Interrupted> {
        let Some(mut search) = AlertSearch::begin(rule, evaluation) else { return Ok(None) };
        while let Some(earlier) = search.next_evaluation() {
            let Ok((found, _)) = self.at(earlier.time_ms).evaluate_rule(rule, &earlier).await? else { break };
            search.take(&found);
        }
        Ok(Some(search.end()))
    }

    async fn evaluate_rule(
        &self,
        rule: &RuleState,
        evaluation: &Evaluation,
    ) -> Attempted<(RuleState, Vec<InstantSample>)> {
        let result: Arc<[InstantSample]> = match self.query(&rule.rule().expr, None).await? {
            Ok(result) => result.into(),
            Err(error) => return Ok(Err(error)),
        };
        let mut answers = TemplateAnswers::default();
        loop {
            let is_quick = result.len() + rule.size() <= INLINE_SERIES_MAX;
            let (rule, evaluation, result) = (rule.clone(), evaluation.clone(), Arc::clone(&result));
            let job = move || (rule.evaluate(&evaluation, &result, &mut answers), answers);
            let outcome;
            (outcome, answers) =
                if is_quick { job() } else { run(&*self.service.process.env.work, Class::LongScan, job).await };
            match outcome {
                RuleOutcome::Done(next, samples) => return Ok(Ok((next, samples))),
                RuleOutcome::Failed(error) => return Ok(Err(error)),
                RuleOutcome::NeedsAnswers => {}
            }
            for text in answers.take_missing() {
                let answer = self.query(&text, None).await?;
                answers.add(text, answer);
            }
        }
    }

    fn at(&self, time_ms: i64) -> Self {
        Self { time_ms, ..self.clone() }
    }

    pub(super) async fn query(&self, text: &str, lookback: Option<i64>) -> Attempted<Vec<InstantSample>> {
        self.attempts(|| self.query_once(text, lookback)).await
    }

    /// Makes one attempt. A failure that would only come again is an empty answer.
    async fn query_or_nothing(&self, text: &str, lookback: Option<i64>) -> Result<Vec<InstantSample>, Interrupted> {
        self.query_once(text, lookback).await.or_else(|failure| interruption(failure).map(|_| Vec::new()))
    }

    async fn query_once(&self, text: &str, lookback: Option<i64>) -> Result<Vec<InstantSample>, Failure> {
        let query = PromqlQuery {
            text: text.to_owned(),
            database: self.database.to_string(),
            times: PromqlTimes::Instant(Some(self.time_ms)),
            lookback,
            ..PromqlQuery::default()
        };
        let result = Arc::<Mutex<_>>::default();
        let query = Arc::new(RuleQuery { query, result: Arc::clone(&result) });
        self.service.queries.query_internal(self.context(self.query_timeout), query).await?;
        Ok(std::mem::take(&mut *result.lock()))
    }

    async fn write(&self, samples: Vec<InstantSample>, time_ms: i64) -> Attempted<()> {
        let mut outcome = Ok(());
        for some in samples.chunks(WRITE_SAMPLES_MAX).map(Arc::<[_]>::from) {
            let refusal = self.attempts(|| self.write_once(Arc::clone(&some), time_ms)).await?;
            if let Some(reason) = refusal.unwrap_or_else(Some) {
                outcome = Err(format!("samples of the group were not stored: {reason}"));
            }
        }
        Ok(outcome)
    }

    /// Returns the reason if some samples are refused.
    async fn write_once(&self, samples: Arc<[InstantSample]>, time_ms: i64) -> Result<Option<String>, Failure> {
        let (RuleService { process, writes, .. }, database) = (&*self.service, &*self.database);
        // A write could create a database that was just dropped.
        database_in(&process.cluster.map(), database)?;
        let context = self.context(process.config.request_timeout());
        let writing = writes.write_samples(&context, database, writes.budget.hold(), move |held, _| {
            let all = samples.iter().map(|one| (&*one.labels, one.value, one.histogram.as_deref()));
            Ok(SampleBatch::of_instant(time_ms, all, &mut |bytes| held.add(bytes))?)
        });
        let written = writes.counted("rules", write_span("rules", &context, database), writing).await;
        Ok(written.map_err(|failed| failed.failure)?.reasons.into_iter().next())
    }

    async fn attempts<T, F: Future<Output = Result<T, Failure>>>(&self, call: impl Fn() -> F) -> Attempted<T> {
        let env = &self.service.process.env;
        let began = env.clock.now();
        let mut attempt = 0;
        loop {
            let failure = match call().await.map_err(interruption) {
                Ok(answer) => return Ok(Ok(answer)),
                Err(Ok(own)) => return Ok(Err(own.message)),
                Err(Err(Interrupted(failure))) => failure,
            };
            self.query_or_nothing(PROBE, None).await?;
            attempt += 1;
            if attempt == ATTEMPTS_MAX || attempt > 1 && env.clock.now() - began > self.query_timeout {
                return Ok(Err(failure.message));
            }
            env.clock.sleep(BACKOFF.pause_after(&env.rng, attempt - 1, &failure)).await;
        }
    }

    fn context(&self, timeout: Duration) -> RequestContext {
        self.service.auth.context(Arc::new(Caller::internal()), timeout, None)
    }
}

/// Returns a failure that would only come again, and an error for one that may pass.
fn interruption(failure: Failure) -> Result<Failure, Interrupted> {
    match failure.kind() {
        Kind::Retry | Kind::Unknown | Kind::Overloaded => Err(Interrupted(failure)),
        _ => Ok(failure),
    }
}

impl InternalQuery for RuleQuery {
    fn summary(&self) -> QuerySummary {
        QuerySummary::new("rules", &self.query.database, &self.query.text, self.query.text.len())
    }

    fn is_short(&self) -> bool {
        self.query.is_short()
    }

    fn start(
        &self,
        catalogue: Arc<dyn Catalogue>,
        now: Timestamp,
        handle: QueryHandle,
    ) -> Result<Box<dyn QueryRun>, Failure> {
        let result = Arc::clone(&self.result);
        let sink = SampleSink(Box::new(move |samples| *result.lock() = samples));
        self.query.clone().start_into(Some(sink), catalogue, now, handle)
    }
}
