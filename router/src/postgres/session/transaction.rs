//! Transactions and savepoints. Without `BEGIN`, the statements of one query, or all up to a `Sync`, are one
//! transaction. It governs settings, cursors and held changes, and gives no snapshot.

use std::sync::Arc;

use meridian_sql_wire::SqlError;
use meridian_types::{Code, Reservation};

use super::{Session, SessionError};
use crate::clip::clip;
use crate::postgres::commands::TransactionCommand;
use crate::postgres::connection::out_of_memory;
use crate::postgres::portal::Portal;
use crate::postgres::settings::SavedSettings;

/// The state of the open transaction.
#[derive(Default)]
pub(super) struct Transaction {
    /// True after `BEGIN`.
    pub(super) is_explicit: bool,
    /// True if one of its statements has failed, so that it takes only its end.
    pub(super) has_failed: bool,
    /// True once it has run a query, after which its modes are fixed.
    pub(super) has_queried: bool,
    /// The number of the first portal that it makes.
    first_portal: u64,
    savepoints: Vec<Savepoint>,
}

struct Savepoint {
    name: String,
    settings: SavedSettings,
    changes: usize,
    first_portal: u64,
    _held: Reservation,
}

impl Transaction {
    fn first_new_portal(&self) -> u64 {
        self.savepoints.last().map_or(self.first_portal, |savepoint| savepoint.first_portal)
    }
}

impl Session<'_> {
    /// True if the portal was made since the last savepoint, or without one in this transaction.
    pub(super) fn is_new(&self, portal: &Portal) -> bool {
        portal.number >= self.transaction.first_new_portal()
    }

    /// Returns the tag of the command.
    pub(super) async fn control(&mut self, command: &TransactionCommand) -> Result<&'static str, SessionError> {
        Ok(match command {
            TransactionCommand::Begin(tag, modes) => {
                // As in PostgreSQL, a `BEGIN` that fails opens no transaction.
                modes.iter().try_for_each(|(name, value)| self.set(name, Some(value), true))?;
                self.transaction.is_explicit = true;
                tag
            }
            TransactionCommand::Commit if !self.transaction.has_failed => {
                self.commit().await?;
                "COMMIT"
            }
            TransactionCommand::Commit | TransactionCommand::Rollback => {
                self.end_transaction(false);
                "ROLLBACK"
            }
            _ if !self.transaction.is_explicit => {
                return Err(SqlError::new(Code::BadQuery, "25P01", "a savepoint needs BEGIN").into());
            }
            TransactionCommand::Savepoint(name) => {
                let _held =
                    self.connection.budget.reserve(name.len() + self.settings.bytes()).map_err(out_of_memory)?;
                let (settings, changes) = (self.settings.save(), self.changes.lock().len());
                let savepoint =
                    Savepoint { name: name.clone(), settings, changes, first_portal: self.next_portal, _held };
                self.transaction.savepoints.push(savepoint);
                "SAVEPOINT"
            }
            TransactionCommand::Release(name) => {
                let place = self.savepoint(name)?;
                self.transaction.savepoints.truncate(place);
                "RELEASE"
            }
            TransactionCommand::RollbackTo(name) => {
                let place = self.savepoint(name)?;
                self.transaction.savepoints.truncate(place + 1);
                self.undo_since_savepoint(false);
                self.transaction.has_failed = false;
                "ROLLBACK"
            }
        })
    }

    fn savepoint(&self, name: &str) -> Result<usize, SqlError> {
        let missing =
            || SqlError::new(Code::BadQuery, "3B001", format!("savepoint {:?} does not exist", clip(name, 64)));
        self.transaction.savepoints.iter().rposition(|savepoint| savepoint.name == name).ok_or_else(missing)
    }

    /// Undoes all since the last savepoint, or without one all of the transaction.
    /// After a failure its portals only stop, and keep their names until the rollback.
    fn undo_since_savepoint(&mut self, keeps_names: bool) {
        let last = self.transaction.savepoints.last();
        self.settings.restore(last.map(|savepoint| &savepoint.settings));
        self.changes.lock().truncate(last.map_or(0, |savepoint| savepoint.changes));
        let first_portal = self.transaction.first_new_portal();
        self.portals
            .values_mut()
            .filter(|portal| portal.number >= first_portal)
            .for_each(|portal| portal.answer = None);
        self.portals.retain(|_, portal| keeps_names || portal.number < first_portal);
    }

    /// Ends the transaction, also if it fails.
    pub(super) async fn commit(&mut self) -> Result<(), SessionError> {
        let committed = async {
            self.fill_held_cursors().await?;
            self.store_changes().await
        };
        let committed = committed.await.map_err(|error| match error {
            SessionError::Sql(error) => self.changes.lock().outcome_of(error).into(),
            SessionError::Closed => SessionError::Closed,
        });
        self.end_transaction(committed.is_ok());
        committed
    }

    /// Makes the held changes. No cancel interrupts that, since it would leave a part of them.
    async fn store_changes(&mut self) -> Result<(), SessionError> {
        if self.changes.lock().len() == 0 {
            return Ok(());
        }
        let timeout = self.router.config.query_timeout_for(self.settings.statement_timeout());
        let context = self.router.auth.context(Arc::clone(&self.caller), timeout, None);
        Ok(self.router.queries.commit_sql(context, &self.settings.database, &self.changes).await?)
    }

    fn end_transaction(&mut self, commits: bool) {
        if !commits {
            self.transaction.savepoints.clear();
            self.undo_since_savepoint(false);
        }
        self.settings.commit();
        self.portals.retain(|_, portal| portal.is_held);
        self.changes.lock().has_stored = false;
        self.transaction = Transaction { first_portal: self.next_portal, ..Transaction::default() };
    }

    /// Aborts the transaction after an error, and returns that as the client gets it.
    pub(super) fn abort(&mut self, error: SqlError) -> SqlError {
        let error = self.changes.lock().outcome_of(error);
        if self.transaction.is_explicit {
            self.undo_since_savepoint(true);
            self.transaction.has_failed = true;
        } else {
            self.end_transaction(false);
        }
        error
    }

    pub(super) fn check_transaction(&self) -> Result<(), SqlError> {
        let text = "current transaction is aborted, commands ignored until end of transaction block";
        if self.transaction.has_failed { Err(SqlError::new(Code::BadQuery, "25P02", text)) } else { Ok(()) }
    }

    /// Sets a value, or with `None` resets it.
    pub(super) fn set(&mut self, name: &str, value: Option<&str>, is_local: bool) -> Result<(), SqlError> {
        let is_fixed = self.transaction.has_queried || !self.transaction.savepoints.is_empty();
        // The room is there before the value, and what was not needed of it goes back.
        self.held.add(crate::postgres::settings::Settings::growth_bytes(name, value)).map_err(out_of_memory)?;
        let outcome = self.settings.set_in_transaction(name, value, is_local, is_fixed);
        self.held.shrink_to(self.settings.bytes());
        outcome
    }
}
