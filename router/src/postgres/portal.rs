//! A statement with its parameters, and what is left of its answer. Cursors are portals, too.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures::TryStreamExt;
use meridian_sql_wire::postgres::violation;
use meridian_sql_wire::{Completion, Description, PostgresParameter, SqlError};
use meridian_types::Reservation;

use super::commands::Command;
use super::settings::Values;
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
    /// Portals are numbered in the order in which they are made, so that a rollback finds its own.
    pub(super) number: u64,
    /// The settings under which it was made, once its session keeps it.
    pub(super) settings: Option<Values>,
    /// True once a statement without rows has run, a `FETCH` has sent its last row, or a held cursor has read ahead.
    pub(super) has_run: bool,
    /// Rows that a cursor has returned, or that a `FETCH` has taken.
    pub(super) fetched: u64,
    /// For a cursor: the number of a suspended `FETCH`, and the rows that it has yet to send.
    pub(super) suspended_fetch: Option<(u64, u64)>,
    /// `None` until it runs.
    pub(super) answer: Option<OpenAnswer>,
    /// Counts it while its session keeps it.
    pub(super) held: Option<Reservation>,
}

/// The rest of an answer.
pub(super) struct OpenAnswer {
    pub(super) answer: SqlAnswer,
    /// Whole messages that were not sent yet.
    messages: Bytes,
    /// Parts that were read before they were needed.
    ahead: VecDeque<SqlPart>,
    pub(super) completion: Option<Completion>,
}

impl Portal {
    pub(super) fn new(command: Arc<Command>, parameters: Vec<PostgresParameter>, binary_columns: Vec<bool>) -> Self {
        let (described, settings, answer, held) = <_>::default();
        Self {
            command,
            parameters,
            binary_columns,
            described,
            is_held: false,
            number: 0,
            settings,
            has_run: false,
            fetched: 0,
            suspended_fetch: None,
            answer,
            held,
        }
    }

    /// Returns its memory. A part of that may be shared with a prepared statement, which it can outlast.
    pub(super) fn bytes(&self) -> usize {
        let values = self.parameters.iter().flat_map(|one| &one.value).map(Vec::len).sum::<usize>();
        let descriptions =
            self.described.as_deref().into_iter().chain(self.answer.iter().map(|open| &open.answer.description));
        let unread = self
            .answer
            .iter()
            .filter(|open| open.completion.is_none())
            .map(|open| open.answer.first_bytes + open.bytes_ahead());
        let request = self.command.bytes() + size_of_val(&self.parameters[..]) + values + self.binary_columns.len();
        request + descriptions.map(column_bytes).chain(unread).sum::<usize>()
    }
}

/// Returns the memory of the columns of a description.
pub(super) fn column_bytes(description: &Description) -> usize {
    description.columns.iter().map(|column| size_of_val(column) + column.name.len()).sum()
}

impl OpenAnswer {
    pub(super) fn new(answer: SqlAnswer) -> Self {
        Self { answer, messages: Bytes::new(), ahead: VecDeque::new(), completion: None }
    }

    /// Reads up to so many bytes into memory, as far as the budget allows.
    pub(super) async fn read_ahead(&mut self, bytes_max: usize, held: &mut Reservation) -> Result<(), SqlError> {
        // Each round leaves room for the next part.
        while self.completion.is_none()
            && self.bytes_ahead() < bytes_max
            && held.grow_to(self.bytes_ahead() + (4 << 20)).is_ok()
        {
            let Some(part) = self.answer.parts.try_next().await? else { break };
            self.ahead.push_back(part);
        }
        Ok(())
    }

    fn bytes_ahead(&self) -> usize {
        self.ahead.iter().map(|part| if let SqlPart::Data(bytes) = part { bytes.len() } else { 0 }).sum()
    }

    /// Returns the next messages, up to so many, and their number. Returns `None` at the end.
    pub(super) async fn next(&mut self, count_max: u64) -> Result<Option<(Bytes, u64)>, SqlError> {
        while self.messages.is_empty() {
            if self.completion.is_some() {
                return Ok(None);
            }
            match if self.ahead.is_empty() { self.answer.parts.try_next().await? } else { self.ahead.pop_front() } {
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
