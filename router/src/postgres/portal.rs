//! A statement with its parameters, and what is left of its answer. Cursors are portals, too.

use std::sync::Arc;

use bytes::Bytes;
use futures::TryStreamExt;
use meridian_sql_wire::postgres::violation;
use meridian_sql_wire::{Completion, Description, PostgresParameter, SqlError};

use super::commands::Command;
use crate::query::{SqlAnswer, SqlPart};

/// See the module.
pub(super) struct Portal {
    pub(super) command: Arc<Command>,
    pub(super) parameters: Vec<PostgresParameter>,
    pub(super) binary_columns: Vec<bool>,
    /// The shape that the client was told for the statement, by which it will read the rows.
    pub(super) described: Option<Arc<Description>>,
    /// True if it outlasts its transaction.
    pub(super) is_held: bool,
    /// `None` until it runs.
    pub(super) answer: Option<OpenAnswer>,
}

/// The rest of an answer.
pub(super) struct OpenAnswer {
    pub(super) answer: SqlAnswer,
    /// Whole messages that were not sent yet.
    messages: Bytes,
    pub(super) completion: Option<Completion>,
}

impl Portal {
    pub(super) fn new(command: Arc<Command>, parameters: Vec<PostgresParameter>, binary_columns: Vec<bool>) -> Self {
        Self { command, parameters, binary_columns, described: None, is_held: false, answer: None }
    }
}

impl OpenAnswer {
    pub(super) fn new(answer: SqlAnswer) -> Self {
        Self { answer, messages: Bytes::new(), completion: None }
    }

    /// Returns the next messages, up to so many, and their number. Returns `None` at the end.
    pub(super) async fn next(&mut self, count_max: u64) -> Result<Option<(Bytes, u64)>, SqlError> {
        while self.messages.is_empty() {
            if self.completion.is_some() {
                return Ok(None);
            }
            match self.answer.parts.try_next().await? {
                Some(SqlPart::Data(messages)) => self.messages = messages,
                Some(SqlPart::End(completion)) => self.completion = Some(completion),
                Some(SqlPart::Description(_)) | None => return Err(violation("the result was truncated")),
            }
        }
        let (mut end, mut count) = (0, 0);
        while count < count_max
            && let Some([_, length @ ..]) = self.messages.get(end..).and_then(<[u8]>::first_chunk::<5>)
        {
            (end, count) = (end + 1 + u32::from_be_bytes(*length) as usize, count + 1);
        }
        match (1..=self.messages.len()).contains(&end) {
            true => Ok(Some((self.messages.split_to(end), count))),
            false => Err(violation("the answer has an incomplete row")),
        }
    }
}
