//! Merges the batches of all nodes and streams the rows to the client. Reads the next batch of a node only when the
//! merge needs it. If the client reads slowly, the rest of the answer stays on the nodes, because HTTP/2's flow control
//! stops them.

use std::sync::Arc;

use meridian_env::Env;
use meridian_proto::v1;
use meridian_query::{Aggregate, Merge, Plan, columns};
use meridian_types::{Failure, FieldType};

use super::empty::EmptyWindows;
use super::rows::Messages;
use super::step_rows::StepRows;
use crate::query::QueryDriver;
use crate::query::merged::MergedRows;

/// Rows of an answer, as they become certain.
#[derive(Debug)]
pub(super) enum QueriedRows {
    /// Stored rows, or aggregates of windows. Some windows get a row even without data.
    Windows(Box<MergedRows>, Option<EmptyWindows>),
    /// Functions of series at steps in time.
    Steps(Box<StepRows>),
}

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

    /// Sends the whole answer. Returns the number of its rows. `plan` names their tags.
    pub(super) async fn send_all(
        mut self,
        driver: &mut QueryDriver<'_, v1::QueryReply>,
        plan: Arc<Plan>,
        header: v1::QueryHeader,
    ) -> Result<u64, Failure> {
        // The last message is held back until the end is known, so that a short answer is a single message.
        let mut reply = v1::QueryReply { header: Some(header), ..Default::default() };
        let (mut messages, mut count) = (Messages::new(plan), 0);
        while !self.is_done() {
            messages = self.next(&driver.service.env, messages).await?;
            if self.is_done() {
                messages.close();
            }
            let mut full = messages.take_full().into_iter().peekable();
            while let Some(rows) = full.next() {
                count += rows.times.len() as u64;
                reply.rows = Some(rows);
                let is_last = full.peek().is_none() && self.is_done();
                if !is_last {
                    driver.send(std::mem::take(&mut reply)).await?;
                }
            }
        }
        reply.end = Some(v1::QueryEnd { witnesses: self.witnesses(), rows: count, ..Default::default() });
        driver.send(reply).await.map(|()| count)
    }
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
    use meridian_types::TimeRange;

    use super::*;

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
