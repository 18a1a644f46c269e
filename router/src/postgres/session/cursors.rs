//! Cursors. The worker encodes rows before they are fetched, and only the first `FETCH` tells their format. So a cursor
//! keeps the settings of its `DECLARE`, and starts when it is fetched, or before its session could change its rows.

use std::sync::Arc;

use meridian_sql_wire::{SqlError, SqlInput};
use meridian_types::Code;

use super::{Session, SessionError};
use crate::postgres::commands::{Command, StatementKind};
use crate::postgres::portal::Portal;

/// A cursor `WITH HOLD` reads so much of its answer at the commit. It computes the rest when that is fetched.
const HELD_BYTES_MAX: usize = 16 << 20;

impl Session<'_> {
    pub(super) async fn declare(&mut self, portal: &mut Portal) -> Result<(), SessionError> {
        let Command::Declare { cursor, query, is_binary, is_held } = &*Arc::clone(&portal.command) else {
            return Ok(());
        };
        if !is_held && !self.transaction.is_explicit && !self.has_more_statements {
            return Err(SqlError::new(Code::BadQuery, "25P01", "a cursor needs BEGIN, or WITH HOLD").into());
        }
        let command = Arc::new(Command::Sql { text: query.clone(), kind: StatementKind::Query });
        let described = Some(Arc::new(self.start(SqlInput::Statement(query.clone()), portal, true).await?.description));
        let opened = Portal::new(command, portal.parameters.clone(), vec![*is_binary]);
        Ok(self.add_portal(cursor.clone(), Portal { described, is_held: *is_held, ..opened })?)
    }

    /// Runs `FETCH` or `MOVE`. Returns its tag, or `None` if it has stopped at `rows_max`.
    pub(super) async fn fetch(&mut self, portal: &mut Portal, rows_max: u64) -> Result<Option<String>, SessionError> {
        let Command::Fetch { cursor: name, count, returns_rows } = &*Arc::clone(&portal.command) else {
            return Ok(None);
        };
        let rows_max = if *returns_rows { rows_max } else { u64::MAX };
        if portal.has_run && *returns_rows {
            return Ok(Some("FETCH 0".to_owned()));
        }
        let mut cursor = self.take_portal(name)?;
        set_format(&mut cursor, &portal.binary_columns)?;
        // In PostgreSQL, a `FETCH` takes all its rows at once. So another one begins after those that are not sent yet.
        let unsent = match (cursor.suspended_fetch.take(), portal.fetched) {
            (suspended, 0) => suspended.map_or(0, |(_, unsent)| unsent),
            (Some((number, _)), _) if number == portal.number => 0,
            _ => return Err(SqlError::unsupported("a FETCH cannot go on after a later one: finish it first").into()),
        };
        let answer = self.open(&mut cursor).await?;
        let skipped = self.send_rows(answer, unsent, false).await?;
        let rows = self.send_rows(answer, rows_max.min(count - portal.fetched), *returns_rows).await?;
        (portal.fetched, cursor.fetched) = (portal.fetched + rows, cursor.fetched + skipped + rows);
        portal.has_run = rows < rows_max || portal.fetched == *count;
        cursor.suspended_fetch = (!portal.has_run).then_some((portal.number, count - portal.fetched));
        self.keep_portal(name.clone(), cursor)?;
        Ok((rows < rows_max).then(|| format!("{} {rows}", if *returns_rows { "FETCH" } else { "MOVE" })))
    }

    /// Starts the queries that wait, so that they do not see a later change of this session.
    pub(super) async fn start_cursors(&mut self) -> Result<(), SessionError> {
        self.prefetch(|portal| portal.command.is_query() && portal.answer.is_none(), 0).await
    }

    pub(super) async fn fill_held_cursors(&mut self) -> Result<(), SessionError> {
        self.prefetch(|portal| portal.is_held && !portal.has_run, HELD_BYTES_MAX).await
    }

    async fn prefetch(&mut self, is_chosen: fn(&Portal) -> bool, bytes_max: usize) -> Result<(), SessionError> {
        for name in
            Vec::from_iter(self.portals.iter().filter(|(_, portal)| is_chosen(portal)).map(|(name, _)| name.clone()))
        {
            let mut portal = self.take_portal(&name)?;
            let (mut held, answer) = (self.connection.budget.hold(), self.open(&mut portal).await?);
            self.interruptible(answer.read_ahead(bytes_max, &mut held)).await?;
            drop(held);
            portal.has_run |= bytes_max > 0;
            self.keep_portal(name, portal)?;
        }
        Ok(())
    }
}

/// Gives a cursor the format of a `FETCH`, which may name none.
fn set_format(cursor: &mut Portal, binary_columns: &[bool]) -> Result<(), SqlError> {
    let is_same = binary_columns == cursor.binary_columns;
    if is_same || binary_columns.is_empty() || !binary_columns.iter().chain(&cursor.binary_columns).any(|is| *is) {
        return Ok(());
    }
    if cursor.fetched > 0 {
        return Err(SqlError::unsupported("all fetches from a cursor must have the same format"));
    }
    // Rows that were computed in the other format are of no use.
    (cursor.binary_columns, cursor.answer) = (binary_columns.to_vec(), None);
    Ok(())
}
