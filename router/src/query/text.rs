//! Queries as text, in the languages of `crates/language`. The language says step by step what it needs of the stored
//! data, and this module gets it from the shards and sends the parts of the answer to the client.
//!
//! A short answer is complete before the client gets its first byte, so that a failure still has its status.

mod catalogue; // the map of the cluster, as queries see it
mod change; // changes that statements ask for
mod checked_map; // the newest map, asked for while the query runs
mod explain; // what runs where

use std::sync::Arc;

use bytes::Bytes;
use futures::future::FusedFuture;
use futures::{FutureExt, StreamExt};
use meridian_client::Map;
use meridian_env::{Class, Context, run};
use meridian_language::{
    Answer, Catalogue, FluxQuery, FluxRun, InfluxqlQuery, InfluxqlRun, Leaf, NamesLeaf, NamesOf, QueryHandle, Step,
};
use meridian_proto::v1;
use meridian_query::Row;
use meridian_types::{Code, Failure, Kind, Timestamp};
use tracing::Instrument;

use crate::answer_channel::{AnswerSender, AnswerStream, answer_channel};
use crate::metrics::outcome_of;
use crate::read::{MergedRows, may_be_outdated};
use crate::state::{RouterState, database_in};
use catalogue::MapCatalogue;
use checked_map::CheckedMap;
use explain::Explanation;

/// Answers up to this size are complete before their first byte is sent.
const WHOLE_BYTES_MAX: usize = 1 << 20;
/// Parts that wait for a slow client.
const PARTS_WAITING: usize = 4;
/// Up to this many rows are processed in place, because passing them to the threads for scans would cost more.
const INLINE_ROWS_MAX: usize = 1_024;
/// Pause that a client is told to make while too many queries are in progress.
const RETRY_AFTER_MS: u32 = 500;

/// Plans a query with a catalogue, at a time.
type PlanQuery =
    Arc<dyn Fn(Arc<dyn Catalogue>, Timestamp, QueryHandle) -> Result<Box<dyn Answer>, Failure> + Send + Sync>;

/// A query that is ready to be planned.
#[derive(Clone)]
pub(crate) struct Question {
    /// Name of the language, in metrics.
    language: &'static str,
    /// True if the answer is what runs where.
    explains: bool,
    /// True if the text is read in no time.
    is_short: bool,
    begin: PlanQuery,
}

impl Question {
    /// `asked_now` takes the place of the clock.
    pub(crate) fn flux(query: FluxQuery, asked_now: Option<Timestamp>, explains: bool) -> Self {
        let begin = move |catalogue, now, handle| {
            let now = asked_now.unwrap_or(now);
            let run: Box<dyn Answer> = Box::new(FluxRun::new(query.clone(), catalogue, now, handle)?);
            Ok(run)
        };
        Self { language: "flux", explains, is_short: false, begin: Arc::new(begin) }
    }

    pub(crate) fn influxql(mut query: InfluxqlQuery, explains: bool) -> Self {
        // An explanation has no place for errors, and whoever asks for one does not expect a delete.
        query.is_strict |= explains;
        query.may_change &= !explains;
        let is_short = query.is_short();
        let begin = move |catalogue, now, handle| {
            let run: Box<dyn Answer> = Box::new(InfluxqlRun::new(query.clone(), catalogue, now, handle)?);
            Ok(run)
        };
        Self { language: "influxql", explains, is_short, begin: Arc::new(begin) }
    }
}

/// The answer to a query.
pub(crate) enum Reply {
    Whole(Vec<u8>),
    /// The first parts, and the channel of the others. An error there means that the answer has broken off.
    Parts(Vec<Bytes>, AnswerStream<Bytes>),
}

/// Stops the work on a query once nobody waits for it any more.
struct StopGuard(QueryHandle);

impl Drop for StopGuard {
    fn drop(&mut self) {
        self.0.stop();
    }
}

impl RouterState {
    /// Answers a query in a language.
    pub(crate) async fn ask(self: &Arc<Self>, context: Context, question: Question) -> Result<Reply, Failure> {
        let trace = context.trace.as_ref().map(tracing::field::display);
        let endpoint = question.language;
        let span = tracing::info_span!("ask", endpoint, trace);
        let (sender, mut parts) = answer_channel(&self.env.clock, context.deadline, PARTS_WAITING);
        let router = Arc::clone(self);
        let answering = async move {
            let (mut in_flight, started) = (router.metrics.begin(endpoint), router.env.clock.now());
            let map = CheckedMap::at_hand(&router, &context);
            let mut output = Output { parts: &sender, map, was_old: false, has_sent: false, may_have_changed: false };
            let mut outcome = sender.supervise(router.answer(&context, &question, &mut output)).await;
            if let Err(failure) = &mut outcome {
                if output.may_have_changed && matches!(failure.kind(), Kind::Retry | Kind::Overloaded) {
                    *failure = Failure::new(Code::Unknown, format!("some changes may be made: {failure}"));
                }
                tracing::info!(code = %failure.code, why = failure.message, "refused");
            }
            in_flight.done(outcome.as_ref().map_or_else(outcome_of, |()| "ok"));
            drop(output);
            sender.finish(outcome);
            router.metrics.query_took(router.env.clock.now() - started);
        };
        // Only a long answer, which goes on after this call, needs a task of its own.
        let mut answering = Box::pin(answering.instrument(span).fuse());
        let (mut first, mut bytes) = (Vec::new(), 0);
        loop {
            let part = tokio::select! {
                biased;
                () = &mut answering => continue,
                part = parts.next() => part,
            };
            let Some(part) = part.transpose()? else { return Ok(Reply::Whole(first.concat())) };
            bytes += part.len();
            first.push(part);
            if bytes > WHOLE_BYTES_MAX {
                if !answering.is_terminated() {
                    tokio::spawn(answering);
                }
                return Ok(Reply::Parts(first, parts));
            }
        }
    }

    /// Answers a query. Begins again if its map was old, or has become so meanwhile, and nothing was sent or
    /// changed yet.
    async fn answer(
        self: &Arc<Self>,
        context: &Context,
        question: &Question,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        let Ok(_permit) = Arc::clone(&self.queries).try_acquire_owned() else {
            let text = "too many queries are under way in this router: send again later, or through another";
            return Err(Failure::new(Code::Overloaded, text).retry_after_ms(RETRY_AFTER_MS));
        };
        let mut done = self.answer_once(context, question, output).await;
        // An answer without parts, and a failure, may come of an old map as well.
        if output.was_old || !output.map.is_newest().await? {
            done = self.answer_once(context, question, output).await;
        }
        match done {
            Err(failure) if may_be_outdated(&failure) && !output.has_sent && !output.may_have_changed => {
                output.map = CheckedMap::at_hand(self, context);
                output.map.is_newest().await?;
                self.answer_once(context, question, output).await
            }
            done => done,
        }
    }

    async fn answer_once(
        self: &Arc<Self>,
        context: &Context,
        question: &Question,
        output: &mut Output<'_>,
    ) -> Result<(), Failure> {
        let catalogue = Arc::new(MapCatalogue::new(output.map.map()));
        let (handle, now) = (QueryHandle::new(Arc::clone(&self.query_memory)), self.env.clock.wall());
        let _guard = StopGuard(handle.clone());
        let known = Arc::clone(&catalogue);
        let (begin, mut explained) = (Arc::clone(&question.begin), question.explains.then(Explanation::default));
        let begin = move || begin(known, now, handle);
        let mut answer = if question.is_short { begin() } else { run(&*self.env.work, Class::Scan, begin).await }?;
        let mut rows = 0;
        loop {
            let step;
            (answer, step) = self.step(answer, rows, |answer| answer.next()).await?;
            rows = 0;
            let context = &Context { deadline: output.parts.deadline(), ..context.clone() };
            let done = match step {
                Step::End => match explained.take() {
                    Some(explained) => return output.send(explained.text()).await,
                    None => return Ok(()),
                },
                Step::Part(_) if explained.is_some() => Ok(()),
                Step::Part(part) => {
                    output.send(part).await?;
                    Ok(())
                }
                Step::Change(change) => {
                    output.check_map().await?;
                    let had_changed = std::mem::replace(&mut output.may_have_changed, true);
                    let changed = Box::pin(self.change(context, &catalogue.map(), change)).await;
                    output.may_have_changed = had_changed || changed.is_ok();
                    catalogue.renew(self.cluster.map());
                    changed
                }
                Step::Names(leaf) => match self.names(context, &catalogue.map(), leaf, output).await {
                    Ok(names) => {
                        (answer, ()) = self.step(answer, names.len(), move |answer| answer.names(names)).await?;
                        Ok(())
                    }
                    Err(failure) => Err(failure),
                },
                Step::Scan(leaf) => {
                    let map = catalogue.map();
                    let (scanned, began, plan) = (&mut rows, self.env.clock.now(), leaf.plan.clone());
                    let database = leaf.database.clone();
                    let read;
                    (answer, read) = self.read_leaf(context, &map, leaf, answer, output).await?;
                    if let (Some(explained), Ok(count)) = (&mut explained, &read) {
                        let shards = database_in(&map, &database)?.shards_in(plan.range).len();
                        explained.scanned(&plan, shards, *count, self.env.clock.now() - began);
                    }
                    read.map(|count| *scanned = count)
                }
            };
            if let Err(failure) = done {
                answer.failed(failure)?;
            }
        }
    }

    /// Gives the rows of a scan to the language. Returns their number, or the failure of the scan.
    async fn read_leaf(
        &self,
        context: &Context,
        map: &Map,
        leaf: Leaf,
        mut answer: Box<dyn Answer>,
        output: &mut Output<'_>,
    ) -> Result<(Box<dyn Answer>, Result<usize, Failure>), Failure> {
        let mut merged = match self.scan_leaf(context, map, leaf, output).await {
            Ok(merged) => merged,
            Err(failure) => return Ok((answer, Err(failure))),
        };
        let mut rows = 0;
        while !merged.is_done() && answer.wants_rows() {
            let mut some: Vec<Row> = match merged.next(&self.env).await {
                Ok(some) => some,
                Err(failure) => return Ok((answer, Err(failure))),
            };
            rows += some.len();
            while !some.is_empty() || answer.has_rows_left() {
                let some = std::mem::take(&mut some);
                let part;
                (answer, part) = self.step(answer, some.len(), move |answer| answer.rows(some)).await?;
                if let Some(part) = part {
                    output.send(part).await?;
                }
            }
        }
        self.metrics.rows_read.inc_by(rows as u64);
        Ok((answer, Ok(rows)))
    }

    /// Lets the language go on. All that may take long runs on the threads for scans.
    async fn step<T: Send + 'static>(
        &self,
        mut answer: Box<dyn Answer>,
        rows: usize,
        step: impl FnOnce(&mut dyn Answer) -> Result<T, Failure> + Send + 'static,
    ) -> Result<(Box<dyn Answer>, T), Failure> {
        let is_quick = answer.work_for(rows).is_some_and(|rows| rows <= INLINE_ROWS_MAX);
        let job = move || {
            let result = step(&mut *answer)?;
            Ok((answer, result))
        };
        if is_quick { job() } else { run(&*self.env.work, Class::Scan, job).await }
    }

    async fn scan_leaf(
        &self,
        context: &Context,
        map: &Map,
        leaf: Leaf,
        output: &mut Output<'_>,
    ) -> Result<MergedRows, Failure> {
        let database = database_in(map, &leaf.database)?;
        let (bytes, shards) = (Bytes::from(leaf.plan.encode()), database.shards_in(leaf.plan.range));
        if shards.is_empty() {
            return Err(Failure::new(Code::NotReady, "the cluster is not formed yet: it has no shards"));
        }
        let scans = match output.map.is_unchecked() {
            true => {
                let (scans, version) = self.cluster.scan_with_version(context, &shards, database.id, &bytes).await?;
                output.map.note_version(version);
                scans
            }
            false => self.cluster.scan(context, &shards, database.id, &bytes).await?,
        };
        Ok(MergedRows::new(Arc::new(leaf.plan), scans))
    }

    async fn names(
        &self,
        context: &Context,
        map: &Map,
        leaf: NamesLeaf,
        output: &mut Output<'_>,
    ) -> Result<Vec<String>, Failure> {
        let database = database_in(map, &leaf.database)?;
        let (bytes, shards) = (Bytes::from(leaf.plan.encode()), database.shards_in(leaf.plan.range));
        let is_of_all_series = leaf.plan.matchers.is_empty() && leaf.plan.predicate.is_none();
        if matches!(leaf.of, NamesOf::Tags)
            && is_of_all_series
            && let Some(tags) = self.cluster.scan_tags(context, &shards, database.id, &bytes).await?
        {
            return Ok(tags.into_iter().collect());
        }
        output.map.ask();
        let of = match &leaf.of {
            NamesOf::Tags => (v1::NamesOf::Tags, ""),
            NamesOf::Values(tag) => (v1::NamesOf::Values, tag.as_str()),
            NamesOf::Series => (v1::NamesOf::Series, ""),
        };
        let names = self.cluster.names(context, &shards, database.id, &bytes, of).await?;
        Ok(names.into_iter().collect())
    }
}

/// The parts of an answer on their way to the client, and the map by which they are made.
struct Output<'a> {
    parts: &'a AnswerSender<Bytes>,
    map: CheckedMap,
    /// True if the query was stopped because its map was old.
    was_old: bool,
    has_sent: bool,
    /// True once a statement has changed something, and while one is at it.
    may_have_changed: bool,
}

impl Output<'_> {
    /// Stops the query if its map is old. The newest map has every field that was acknowledged before the query.
    async fn check_map(&mut self) -> Result<(), Failure> {
        if self.map.is_newest().await? {
            return Ok(());
        }
        self.was_old = true;
        Err(Failure::new(Code::Moved, "the cluster's map has changed: ask again"))
    }

    async fn send(&mut self, part: Vec<u8>) -> Result<(), Failure> {
        self.check_map().await?;
        self.has_sent = true;
        self.parts.send(part.into()).await
    }
}
