//! Queries of every shape during a trial, about rows that only one client writes. Each answer must equal that of a
//! reference implementation, which looks at every row.

use std::time::Duration;

use meridian_client::{Session, connect};
use meridian_env::{Env, Instant, Rng};
use meridian_model::{AnswerRow, Data, Database, Delete, Question, Step, TagTest, with_plain_nan};
use meridian_proto::{ResultRow, v1};
use meridian_types::{Code, Failure, Kind, Timestamp};
use tonic::transport::Channel;

use crate::call;
use crate::load::{Load, RETRY_EVERY};
use crate::registers::{TrialError, Violation};
use crate::rows::{BASE_NANOS, DATABASE};

/// Largest number of rows in one request.
const ROWS_MAX: usize = 100;
/// Largest number of rows in one series, because the cluster also stores the rows of others.
const SERIES_ROWS_MAX: u64 = 50;
/// Queries are rare, because most of the load is writes.
const PAUSES_PER_QUESTION: u32 = 5;
/// Time after which a refusal counts as an error. A router whose clock is wrong refuses valid requests, but no trial
/// leaves a clock wrong for this long.
const WRONG_CLOCK_MAX: Duration = Duration::from_secs(60);
/// Number of queries that each router must answer at the end, without any faults.
const QUESTIONS_AT_THE_END: usize = 10;

/// Rows that were written, and the generator of queries about them.
#[derive(Debug)]
pub(crate) struct QuestionSource {
    data: Data,
    database: Database,
    rng: Rng,
}

impl Load {
    /// Writes rows that no other client touches, however long that takes. Then queries them through all of `fronts`
    /// while other clients write.
    pub async fn ask(self, env: Env, fronts: Vec<String>) {
        let channels: Vec<Channel> = fronts.iter().map(|front| connect(&env, front)).collect();
        let mut source = QuestionSource::draw(env.rng.child("questions"));
        if let Err(refused) = source.write(&env, &channels).await {
            self.record_violation(Violation::Other(format!("rows to ask questions about are refused: {refused}")));
            return;
        }
        while self.is_running()
            && let Some(question) = source.question()
        {
            let front = source.rng.below(channels.len() as u64) as usize;
            match source.check(&env, channels[front].clone(), &question).await {
                Ok(judged) => judged.unwrap_or_else(|violation| self.record_violation(violation)),
                Err(failure) => tracing::debug!(code = %failure.code, "a question is not answered"),
            }
            for _ in 0..PAUSES_PER_QUESTION {
                self.pause(&env).await;
            }
        }
        self.keep_questions(source);
    }

    /// Runs queries through each of `fronts`. All must be answered until `until`. Call it when all clients have ended.
    pub async fn ask_each(&self, env: &Env, fronts: &[String], until: Instant) -> Result<(), TrialError> {
        let Some(source) = self.question_source() else { return Ok(()) };
        for front in fronts {
            let channel = connect(env, front);
            for _ in 0..QUESTIONS_AT_THE_END {
                let Some(question) = source.question() else { return Ok(()) };
                loop {
                    match source.check(env, channel.clone(), &question).await {
                        Ok(judged) => break judged?,
                        Err(failure) if env.clock.now() > until => {
                            return Err(TrialError::Liveness(format!("{question:?} is not answered: {failure}")));
                        }
                        Err(_) => env.clock.sleep(RETRY_EVERY).await,
                    }
                }
            }
        }
        Ok(())
    }
}

impl QuestionSource {
    fn draw(rng: Rng) -> Self {
        let now = Timestamp::default().saturating_add(BASE_NANOS);
        Self { data: Data::draw(&rng.child("data"), now, SERIES_ROWS_MAX), database: Database::default(), rng }
    }

    /// Writes all rows, one request after the other, and repeats each until it is acknowledged.
    async fn write(&mut self, env: &Env, channels: &[Channel]) -> Result<(), Failure> {
        let mut session = Session::begin(env);
        for step in std::mem::take(&mut self.data.steps) {
            let parts = match step {
                Step::Write(rows) => rows.chunks(ROWS_MAX).map(|rows| Step::Write(rows.to_vec())).collect(),
                Step::Delete(delete) if self.is_own(&delete) => vec![Step::Delete(delete)],
                Step::Delete(_) => Vec::new(),
            };
            for part in parts {
                let believed = env.clock.now() + WRONG_CLOCK_MAX;
                while let Err(failure) = send(env, channels, &session, &part).await {
                    match failure.kind() {
                        _ if failure.code == Code::SessionExpired => session = Session::begin(env),
                        Kind::Fix | Kind::NotFound if env.clock.now() > believed => return Err(failure),
                        _ => env.clock.sleep(RETRY_EVERY).await,
                    }
                }
                self.database.apply(&part);
            }
        }
        Ok(())
    }

    /// True if a delete covers no rows of other clients, and names only measurements and tags that exist.
    fn is_own(&self, delete: &Delete) -> bool {
        let is_there = |name: &String| self.database.has_measurement(name) && self.has_tags(name, &delete.tags);
        delete.measurement.as_ref().is_some_and(is_there)
    }

    fn has_tags(&self, measurement: &str, tags: &[TagTest]) -> bool {
        tags.iter().all(|test| self.database.has_tag(measurement, &test.tag))
    }

    /// Returns a query that names only what exists; `None` if all rows were deleted.
    fn question(&self) -> Option<Question> {
        while self.database.rows() > 0 {
            let mut question = self.data.question(&self.rng);
            let measurement = question.measurement.clone();
            question.fields.retain(|(field, _)| self.database.has_field(&measurement, field));
            question.values.retain(|test| self.database.has_field(&measurement, &test.field));
            question.group_by.retain(|tag| self.database.has_tag(&measurement, tag));
            question.tags.retain(|test| self.database.has_tag(&measurement, &test.tag));
            if !question.fields.is_empty() {
                return Some(question);
            }
        }
        None
    }

    /// Runs a query and checks the answer. The outer error is a failed call.
    async fn check(&self, env: &Env, channel: Channel, question: &Question) -> Result<Result<(), Violation>, Failure> {
        let found = match call::query(env, channel, select(question)).await {
            Ok((_, rows)) => Some(with_plain_nan(question, rows.into_iter().map(answer_row).collect())),
            Err(failure) if failure.code == Code::SumOverflow => None,
            Err(failure) => return Err(failure),
        };
        let expected = self.database.answer(question).ok();
        tracing::debug!(rows = found.as_ref().map(Vec::len), right = found == expected, "question");
        if found == expected {
            return Ok(Ok(()));
        }
        Ok(Err(Violation::Other(format!("{question:?} is answered with {found:?} and not with {expected:?}"))))
    }
}

/// Sends a write or a delete until it is acknowledged, each time through another router but with the same id. Fails
/// where a repetition cannot help.
async fn send(env: &Env, channels: &[Channel], session: &Session, part: &Step) -> Result<(), Failure> {
    let pending = session.request();
    let (request, pending_from) = (Some(pending.id.into()), pending.pending_from());
    let mut fronts = channels.iter().cycle();
    loop {
        let channel = fronts.next().expect("there is a front").clone();
        let sent = match part {
            Step::Write(rows) => {
                let rows = rows.iter().map(proto_row).collect();
                let request =
                    v1::WriteRequest { database: DATABASE.into(), request, pending_from, rows, ..Default::default() };
                call::write(env, channel, request).await
            }
            Step::Delete(delete) => {
                let request = v1::DeleteRequest {
                    database: DATABASE.into(),
                    measurement: delete.measurement.clone(),
                    matchers: delete.tags.iter().map(matcher).collect(),
                    range: Some(delete.range.into()),
                    request,
                    pending_from,
                    ..Default::default()
                };
                call::delete(env, channel, request).await
            }
        };
        match sent {
            Ok(_) => return Ok(()),
            Err(failure)
                if failure.code == Code::SessionExpired || matches!(failure.kind(), Kind::Fix | Kind::NotFound) =>
            {
                return Err(failure);
            }
            Err(_) => env.clock.sleep(RETRY_EVERY).await,
        }
    }
}

fn proto_row(row: &meridian_model::Row) -> v1::Row {
    let field = |(name, value): &(String, _)| v1::Field { name: name.clone(), value: Some(call::proto_value(value)) };
    v1::Row {
        measurement: row.measurement.clone(),
        tags: row.key.tags().map(|(key, value)| v1::Tag { key: key.into(), value: value.into() }).collect(),
        time: Some(row.time),
        fields: row.fields.iter().map(field).collect(),
    }
}

fn matcher(test: &TagTest) -> v1::Matcher {
    let op = match test.sign() {
        "=" => v1::MatchOp::Eq,
        "!=" => v1::MatchOp::NotEq,
        "=~" => v1::MatchOp::Re,
        _ => v1::MatchOp::NotRe,
    };
    v1::Matcher { tag: test.tag.clone(), op: op.into(), value: test.operand() }
}

fn select(question: &Question) -> v1::Select {
    use meridian_model::{Aggregate, Compare};
    let aggregate = |aggregate: &Aggregate| match aggregate {
        Aggregate::Count => v1::Aggregate::Count.into(),
        Aggregate::Sum => v1::Aggregate::Sum.into(),
        Aggregate::Min => v1::Aggregate::Min.into(),
        Aggregate::Max => v1::Aggregate::Max.into(),
        Aggregate::Mean => v1::Aggregate::Mean.into(),
        Aggregate::First => v1::Aggregate::First.into(),
        Aggregate::Last => v1::Aggregate::Last.into(),
    };
    let condition = |test: &meridian_model::ValueTest| {
        let op = match test.compare {
            Compare::Less => v1::CompareOp::Lt,
            Compare::AtMost => v1::CompareOp::Le,
            Compare::Greater => v1::CompareOp::Gt,
            Compare::AtLeast => v1::CompareOp::Ge,
            Compare::Equal => v1::CompareOp::Eq,
            Compare::Unequal => v1::CompareOp::NotEq,
        };
        v1::Condition { field: test.field.clone(), op: op.into(), value: Some(Some(test.value.clone()).into()) }
    };
    v1::Select {
        database: DATABASE.into(),
        measurement: question.measurement.clone(),
        fields: question.fields.iter().map(|(name, _)| name.clone()).collect(),
        range: Some(question.range.into()),
        matchers: question.tags.iter().map(matcher).collect(),
        every: question.window.map_or(0, |window| window.every),
        offset: question.window.map_or(0, |window| window.offset),
        aggregates: question.aggregates.iter().map(aggregate).collect(),
        group_by: question.group_by.clone(),
        descending: question.descending,
        limit: question.limit,
        conditions: question.values.iter().map(condition).collect(),
        group_limit: question.group_limit,
        ..Default::default()
    }
}

fn answer_row(row: ResultRow) -> AnswerRow {
    AnswerRow {
        time: row.time,
        tags: row.tags.iter().map(|tag| (tag.key.clone(), tag.value.clone())).collect(),
        values: row.values,
    }
}
