//! Merges the batches of all nodes and streams the rows to the client. Reads the next batch of a node only when the
//! merge needs it. If the client reads slowly, the rest of the answer stays on the nodes, because HTTP/2's flow control
//! stops them.

use std::sync::Arc;

use meridian_env::{Context, Env, deadline};
use meridian_proto::{status_of, v1};
use meridian_query::{Aggregate, Merge, Plan, columns};
use meridian_types::{Code, Failure, FieldType};
use tokio::sync::OwnedSemaphorePermit;
use tokio::sync::mpsc::Sender;
use tonic::Status;

use super::empty::EmptyWindows;
use super::merged::MergedRows;
use super::rows::Messages;
use super::step_rows::StepRows;

type ReplySender = Sender<Result<v1::QueryReply, Status>>;

/// Merge of the scans of one query, which sends its rows to the client.
#[derive(Debug)]
pub(super) struct GatherMerge {
    plan: Arc<Plan>,
    header: v1::QueryHeader,
    merged: QueriedRows,
    /// Counts the query as one in progress until this is dropped.
    _permit: OwnedSemaphorePermit,
}

/// Rows of an answer, as they become certain.
#[derive(Debug)]
pub(super) enum QueriedRows {
    /// Stored rows, or aggregates of windows. Some windows get a row even without data.
    Windows(Box<MergedRows>, Option<EmptyWindows>),
    /// Functions of series at steps in time.
    Steps(Box<StepRows>),
}

/// The client has cancelled the query or closed its connection.
#[derive(Debug)]
pub(crate) struct ClientGone;

impl QueriedRows {
    fn is_done(&self) -> bool {
        match self {
            Self::Windows(rows, _) => rows.is_done(),
            Self::Steps(rows) => rows.is_done(),
        }
    }

    /// Waits for the batches that are needed, and adds the rows that are certain then. There may be none yet.
    async fn next(&mut self, env: &Env, mut messages: Messages) -> Result<Messages, Failure> {
        match self {
            Self::Windows(merged, None) if messages.are_raw() => {
                let pack = |merge: &mut Merge| merge.take_raw().map(|rows| messages.append(&rows)).map(|()| messages);
                return merged.next_by(env, pack).await;
            }
            Self::Windows(merged, None) => {
                let pack = |merge: &mut Merge| {
                    merge.take_each(|time, tags, values| messages.push(time, tags, values)).map(|()| messages)
                };
                return merged.next_by(env, pack).await;
            }
            Self::Windows(merged, Some(empty)) => {
                messages.extend(empty.with(merged.next(env).await?));
                if merged.is_done() {
                    messages.extend(empty.rest());
                }
            }
            Self::Steps(rows) => messages.extend(rows.next(env).await?),
        }
        Ok(messages)
    }

    /// Returns the positions up to which the shards see their logs.
    fn witnesses(&self) -> Vec<v1::Witness> {
        match self {
            Self::Windows(rows, _) => rows.witnesses().map(|witness| (*witness).into()).collect(),
            Self::Steps(rows) => rows.witnesses().map(|witness| (*witness).into()).collect(),
        }
    }
}

impl GatherMerge {
    /// `plan` names the tags of the rows.
    pub(super) fn new(
        plan: Arc<Plan>,
        header: v1::QueryHeader,
        merged: QueriedRows,
        permit: OwnedSemaphorePermit,
    ) -> Self {
        Self { plan, header, merged, _permit: permit }
    }

    /// Sends the whole answer. Returns the number of its rows, or `None` if the client has gone away. A failure is also
    /// sent to the client.
    pub(super) async fn send_all(
        &mut self,
        env: &Env,
        context: &Context,
        replies: &ReplySender,
    ) -> Result<Option<u64>, Failure> {
        let sending = self.send_parts(env, replies);
        // Without a deadline, a client that stops reading would hold the shards' answers for ever.
        let late = |_| {
            Err(Failure::new(
                Code::Unreachable,
                "the query was not answered, or not read, before its timeout: ask for less, or allow it more time",
            ))
        };
        match deadline(&*env.clock, context.deadline, sending).await.unwrap_or_else(late) {
            Ok(Ok(rows)) => Ok(Some(rows)),
            Ok(Err(ClientGone)) => Ok(None),
            Err(failure) => {
                // If the client does not read the failure in time, the stream ends without a `QueryEnd`, which tells
                // the client too that the answer is incomplete.
                let telling = replies.send(Err(status_of(&failure)));
                drop(deadline(&*env.clock, context.deadline, telling).await);
                Err(failure)
            }
        }
    }

    async fn send_parts(&mut self, env: &Env, replies: &ReplySender) -> Result<Result<u64, ClientGone>, Failure> {
        // The last message is held back until the end is known, so that a short answer is a single message.
        let mut reply = v1::QueryReply { header: Some(self.header.clone()), ..Default::default() };
        let (mut messages, mut count) = (Messages::new(Arc::clone(&self.plan)), 0);
        while !self.merged.is_done() {
            // A shard may take long. If the client goes away, neither the shard nor the permit of this query may be
            // kept busy until the shard has answered.
            let next = unless_gone(replies, self.merged.next(env, messages)).await;
            let Ok(next) = next else { return Ok(Err(ClientGone)) };
            messages = next?;
            if self.merged.is_done() {
                messages.close();
            }
            let mut full = messages.take_full().into_iter().peekable();
            while let Some(rows) = full.next() {
                count += rows.times.len() as u64;
                reply.rows = Some(rows);
                let is_last = full.peek().is_none() && self.merged.is_done();
                if !is_last && send(replies, std::mem::take(&mut reply)).await.is_err() {
                    return Ok(Err(ClientGone));
                }
            }
        }
        reply.end = Some(v1::QueryEnd { witnesses: self.merged.witnesses(), rows: count });
        Ok(send(replies, reply).await.map(|()| count))
    }
}

/// Waits for a future, but stops if the client goes away first.
pub(crate) async fn unless_gone<T, R>(replies: &Sender<R>, waiting: impl Future<Output = T>) -> Result<T, ClientGone> {
    tokio::select! {
        biased;
        () = replies.closed() => Err(ClientGone),
        done = waiting => Ok(done),
    }
}

async fn send(replies: &ReplySender, reply: v1::QueryReply) -> Result<(), ClientGone> {
    replies.send(Ok(reply)).await.map_err(|_| ClientGone)
}

/// Returns the names and types of the values in rows and windows.
pub(super) fn header(plan: &Plan) -> v1::QueryHeader {
    let of_field = |(_, field_type): &(String, FieldType)| {
        let of = |aggregate: &Aggregate| match aggregate {
            Aggregate::Count => FieldType::U64,
            Aggregate::Mean => FieldType::F64,
            _ => *field_type,
        };
        if plan.aggregates.is_empty() { vec![*field_type] } else { plan.aggregates.iter().map(of).collect() }
    };
    let types = plan.fields.iter().flat_map(of_field);
    let column = |(name, field_type)| v1::Column { name, r#type: v1::FieldType::from(field_type).into() };
    v1::QueryHeader { columns: columns(plan).into_iter().zip(types).map(column).collect() }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use meridian_types::TimeRange;

    use super::*;

    #[test]
    fn a_client_that_leaves_is_noticed_while_a_shard_is_silent() {
        let (replies, answer) = tokio::sync::mpsc::channel::<()>(1);
        assert!(matches!(unless_gone(&replies, std::future::ready(7)).now_or_never(), Some(Ok(7))));
        let mut waiting = Box::pin(unless_gone(&replies, std::future::pending::<()>()));
        assert!(waiting.as_mut().now_or_never().is_none(), "the shard is silent and the client is there");
        drop(answer);
        assert!(matches!(waiting.now_or_never(), Some(Err(ClientGone))));
    }

    #[test]
    fn columns_have_names_and_types() {
        let fields = [("a".to_owned(), FieldType::I64), ("b".to_owned(), FieldType::F64)];
        let builder = || Plan::builder("m", TimeRange::ALL).fields(fields.clone());
        let of = |plan: &Plan| {
            let columns = header(plan).columns.into_iter();
            columns.map(|c| format!("{} {:?}", c.name, c.r#type())).collect::<Vec<_>>()
        };
        assert_eq!(of(&builder().build().expect("valid")), ["a Integer", "b Float"]);
        let aggregates = [Aggregate::Count, Aggregate::Mean, Aggregate::Max];
        assert_eq!(
            of(&builder().aggregates(aggregates).build().expect("valid")),
            [
                "count(a) Unsigned",
                "mean(a) Float",
                "max(a) Integer",
                "count(b) Unsigned",
                "mean(b) Float",
                "max(b) Float"
            ]
        );
    }
}
