//! The flow of a session: simple queries, and the extended protocol with its statements and portals.

mod copy; // COPY FROM STDIN
mod cursors; // DECLARE and FETCH
mod execute; // runs a portal
mod transaction; // its end, and savepoints

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use futures::FutureExt;
use meridian_sql_wire::postgres::{Bind, ClientMessage, Named, violation};
use meridian_sql_wire::{Description, PostgresParameter, SqlError, SqlInput, split_statements};
use meridian_types::limits::SQL_STATEMENT_BYTES_MAX;
use meridian_types::{Code, Failure, Reservation};
use tokio::sync::Notify;

use self::transaction::Transaction;
use super::commands::Command;
use super::connection::{Connection, out_of_memory};
use super::portal::{Portal, column_bytes};
use super::settings::Settings;
use crate::auth::Caller;
use crate::clip::clip;
use crate::query::{HeldChanges, SharedChanges};
use crate::services::Services;

/// A statement, and the lengths and types of the most parameters that it can have.
const MESSAGE_BYTES_MAX: usize = SQL_STATEMENT_BYTES_MAX + (512 << 10);
/// Limit on the prepared statements of a session, each of which counts with its text and a kilobyte.
const PREPARED_BYTES_MAX: usize = 16 << 20;
/// Limit on the open portals and cursors of a session.
const PORTALS_MAX: usize = 32;

/// The end of a statement, or of the whole session.
#[derive(Debug)]
pub(super) enum SessionError {
    Sql(SqlError),
    /// The connection has ended.
    Closed,
}

/// See the module.
pub(super) struct Session<'a> {
    router: &'a Arc<Services>,
    connection: &'a mut Connection,
    caller: Arc<Caller>,
    cancelled: &'a Notify,
    settings: Settings,
    /// Counts the settings.
    held: Reservation,
    statements: BTreeMap<String, PreparedStatement>,
    portals: BTreeMap<String, Portal>,
    next_portal: u64,
    transaction: Transaction,
    changes: SharedChanges,
    unchecked: Option<UncheckedParse>,
    /// True during a simple query with several statements.
    has_more_statements: bool,
}

/// A `Parse` whose statement no worker has seen. Usually it runs next, which saves planning it twice. Until then its
/// reply is not sent, since an error may have to take the place of that.
struct UncheckedParse {
    name: String,
    command: Arc<Command>,
    /// The size of the replies before its own.
    replies_before: usize,
}

struct PreparedStatement {
    command: Arc<Command>,
    /// Ids of the types of its parameters, as far as they are known.
    types: Vec<u32>,
    described: Option<Arc<Description>>,
    bytes: usize,
    /// Counts these bytes and its description.
    held: Reservation,
}

impl From<SqlError> for SessionError {
    fn from(error: SqlError) -> Self {
        Self::Sql(error)
    }
}

impl From<Failure> for SessionError {
    fn from(failure: Failure) -> Self {
        Self::Sql(failure.into())
    }
}

impl From<io::Error> for SessionError {
    fn from(_: io::Error) -> Self {
        Self::Closed
    }
}

impl<'a> Session<'a> {
    pub(super) fn new(
        router: &'a Arc<Services>,
        connection: &'a mut Connection,
        caller: Arc<Caller>,
        (settings, held): (Settings, Reservation),
        cancelled: &'a Notify,
    ) -> Self {
        let changes = HeldChanges::new(connection.budget.hold());
        let (statements, portals, next_portal, transaction, unchecked, has_more_statements) = <_>::default();
        Self {
            router,
            connection,
            caller,
            cancelled,
            settings,
            held,
            statements,
            portals,
            next_portal,
            transaction,
            changes,
            unchecked,
            has_more_statements,
        }
    }

    /// Serves messages until the client leaves or the router stops.
    pub(super) async fn run(mut self) -> Result<(), SessionError> {
        self.ready().await?;
        // After an error, the extended protocol skips all messages up to the next `Sync`.
        let (mut is_skipping, mut is_idle) = (false, true);
        loop {
            let (kind, message) = tokio::select! {
                biased;
                () = self.router.shutdown.stopped(), if is_idle => {
                    return Err(SqlError::new(Code::NotReady, "57P01", "the router is stopping: connect again").into());
                }
                read = self.connection.read(MESSAGE_BYTES_MAX) => read?,
            };
            // As in PostgreSQL, a cancel that has come between two statements has no effect.
            self.cancelled.notified().now_or_never();
            let outcome = match message {
                Ok(ClientMessage::Terminate) => return Ok(()),
                // A client goes on with the data of a `COPY` that has failed.
                _ if b"dcf".contains(&kind) => continue,
                Err(error) if !b"QPB".contains(&kind) => return Err(error.into()),
                _ if is_skipping => Ok(()),
                Ok(message) => self.handle(message).await,
                Err(error) => Err(error.into()),
            };
            match outcome {
                Ok(()) => {}
                Err(SessionError::Closed) => return Err(SessionError::Closed),
                Err(SessionError::Sql(error)) => {
                    self.report(error).await?;
                    is_skipping = kind != b'Q';
                }
            }
            is_idle = kind == b'S' || kind == b'Q' && !is_skipping;
            if is_idle {
                is_skipping = false;
                self.ready().await?;
            } else if self.connection.is_full() && self.unchecked.is_none() {
                self.connection.flush().await?;
            }
        }
    }

    async fn report(&mut self, error: SqlError) -> io::Result<()> {
        if let Some(unchecked) = self.unchecked.take().filter(|unchecked| is_of_parse(&error, &unchecked.command)) {
            self.statements.remove(&unchecked.name);
            self.connection.take_back(unchecked.replies_before);
        }
        let error = self.abort(error);
        self.connection.put_error("ERROR", &error);
        self.connection.flush().await
    }

    async fn ready(&mut self) -> io::Result<()> {
        for (name, value) in self.settings.take_changes() {
            self.connection.put_texts(b'S', &[name, &value]);
        }
        let status = match self.transaction.is_explicit {
            true if self.transaction.has_failed => b"E",
            true => b"T",
            false => b"I",
        };
        self.connection.put(b'Z', status);
        self.connection.flush().await
    }

    async fn handle(&mut self, message: ClientMessage) -> Result<(), SessionError> {
        self.check_parse_before(&message).await?;
        match message {
            ClientMessage::Query(text) => self.simple_query(&text).await?,
            ClientMessage::Parse { name, text, types } => self.prepare(name, &text, types)?,
            ClientMessage::Bind(bind) => {
                if let Err(error) = self.bind(bind) {
                    // A mistake in the statement comes first.
                    self.check_parse_before(&ClientMessage::Flush).await?;
                    return Err(error.into());
                }
            }
            ClientMessage::Describe(Named::Statement(name)) => self.describe_statement(&name).await?,
            ClientMessage::Describe(Named::Portal(name)) => {
                let mut portal = self.take_portal(&name)?;
                let description = self.describe_portal(&mut portal).await?;
                self.connection.put_columns(&description.columns, &portal.binary_columns);
                self.keep_portal(name, portal)?;
            }
            ClientMessage::Execute(name, rows_max) => {
                let mut portal = self.take_portal(&name)?;
                let end = self.execute(&mut portal, if rows_max == 0 { u64::MAX } else { rows_max.into() }).await;
                // One that has failed keeps its name until the rollback, if that is sure to remove it.
                let stays = if end.is_ok() { !portal.command.runs_after_failure() } else { self.is_new(&portal) };
                if stays {
                    self.keep_portal(name, portal)?;
                }
                end.map(|(kind, tag)| self.connection.put_texts(kind, tag.as_deref().as_slice()))?;
            }
            ClientMessage::Close(named) => {
                match named {
                    Named::Statement(name) => drop(self.statements.remove(&name)),
                    Named::Portal(name) => drop(self.portals.remove(&name)),
                }
                self.connection.put(b'3', &[]);
            }
            ClientMessage::Flush => self.connection.flush().await?,
            ClientMessage::Sync if !self.transaction.is_explicit => self.commit().await?,
            ClientMessage::Sync | ClientMessage::Terminate => {}
            ClientMessage::CopyData(_) | ClientMessage::CopyDone | ClientMessage::CopyFail(_) => {}
            ClientMessage::Password(_) => return Err(violation("the session has begun, and needs no password").into()),
        }
        Ok(())
    }

    /// Has a worker check the last `Parse`, unless the message is on the way to running it.
    async fn check_parse_before(&mut self, message: &ClientMessage) -> Result<(), SessionError> {
        let Some(UncheckedParse { name, command, .. }) = &self.unchecked else { return Ok(()) };
        let is_own = match message {
            ClientMessage::Bind(Bind { statement, .. }) | ClientMessage::Describe(Named::Statement(statement)) => {
                statement == name
            }
            ClientMessage::Describe(Named::Portal(portal)) | ClientMessage::Execute(portal, _) => {
                self.portals.get(portal).is_some_and(|portal| Arc::ptr_eq(&portal.command, command))
            }
            _ => false,
        };
        if is_own && !self.connection.is_full() {
            return Ok(());
        }
        let (command, mut portal) = (Arc::clone(command), self.portal_to_describe(&name.clone())?);
        match self.describe(&mut portal).await {
            Err(SessionError::Sql(error)) if !is_of_parse(&error, &command) => self.unchecked = None,
            described => drop(described?),
        }
        Ok(())
    }

    /// Parses all statements before it runs the first.
    async fn simple_query(&mut self, text: &str) -> Result<(), SessionError> {
        let statements = split_statements(text);
        self.connection.hold(2 * size_of_val(&statements[..]) + text.len())?;
        self.statements.remove("");
        self.portals.remove("");
        self.has_more_statements = statements.len() > 1;
        let mut texts = Vec::new();
        for statement in statements.iter().filter(|_| self.has_more_statements) {
            texts.extend(Command::parse(statement)?.text_for_worker().map(str::to_owned));
        }
        if !texts.is_empty() {
            self.start_with(SqlInput::Syntax(texts), <_>::default(), Arc::new(Command::Empty)).await?;
        }
        let mut last = None;
        for statement in if statements.is_empty() { vec![""] } else { statements } {
            last.take().inspect(|(kind, tag): &(u8, Option<String>)| {
                self.connection.put_texts(*kind, tag.as_deref().as_slice())
            });
            let mut portal = Portal::new(Arc::new(Command::parse(statement)?), Vec::new(), Vec::new());
            let description = self.describe_portal(&mut portal).await?;
            if !description.columns.is_empty() {
                self.connection.put_columns(&description.columns, &portal.binary_columns);
            }
            last = Some(self.execute(&mut portal, u64::MAX).await?);
        }
        // The last statement is not acknowledged before its changes are stored.
        if !self.transaction.is_explicit {
            self.commit().await?;
        }
        last.inspect(|(kind, tag)| self.connection.put_texts(*kind, tag.as_deref().as_slice()));
        Ok(())
    }

    fn prepare(&mut self, name: String, text: &str, types: Vec<u32>) -> Result<(), SqlError> {
        // Even if this one fails, a later `Bind` must not run the earlier statement.
        if name.is_empty() {
            self.statements.remove("");
        }
        let command = match split_statements(text)[..] {
            [] => Command::Empty,
            [statement] => Command::parse(statement)?,
            _ => {
                return Err(SqlError::new(
                    Code::BadQuery,
                    "42601",
                    "a prepared statement cannot have several commands",
                ));
            }
        };
        self.check_runs(&command)?;
        self.has_more_statements = false;
        let bytes = name.len() + command.bytes() + size_of_val(&types[..]);
        if !name.is_empty() {
            if self.statements.contains_key(&name) {
                let text = format!("prepared statement {:?} already exists", clip(&name, 64));
                return Err(SqlError::new(Code::BadQuery, "42P05", text));
            }
            if self.statements.values().map(|statement| statement.bytes).sum::<usize>() + bytes > PREPARED_BYTES_MAX {
                let limit = PREPARED_BYTES_MAX >> 20;
                let text = format!("the session has {limit} MiB of prepared statements, its limit: deallocate some");
                return Err(Failure::new(Code::OverLimit, text).into());
            }
        }
        let held = self.connection.budget.reserve(bytes).map_err(out_of_memory)?;
        let (command, replies_before) = (Arc::new(command), self.connection.unsent_bytes());
        self.unchecked = command.text_for_worker().map(|_| UncheckedParse {
            name: name.clone(),
            command: Arc::clone(&command),
            replies_before,
        });
        self.statements.insert(name, PreparedStatement { command, types, described: None, bytes, held });
        self.connection.put(b'1', &[]);
        Ok(())
    }

    fn bind(&mut self, Bind { portal: name, statement, values, binary_columns }: Bind) -> Result<(), SqlError> {
        let command = Arc::clone(&self.statement(&statement)?.command);
        let wanted = command.parameter_count().max(self.statement(&statement)?.types.len());
        if values.len() != wanted {
            return Err(violation(&format!("Bind has {} parameters, and the statement takes {wanted}", values.len())));
        }
        self.check_runs(&command)?;
        let statement = self.statement(&statement)?;
        let parameters = values.into_iter().enumerate().map(|(place, (is_binary, value))| PostgresParameter {
            type_id: statement.types.get(place).copied().unwrap_or_default(),
            is_binary,
            value,
        });
        let portal = Portal::new(Arc::clone(&statement.command), parameters.collect(), binary_columns);
        let portal = Portal { described: statement.described.clone(), ..portal };
        self.add_portal(name, portal)?;
        self.connection.put(b'2', &[]);
        Ok(())
    }

    fn portal_to_describe(&mut self, statement: &str) -> Result<Portal, SqlError> {
        let PreparedStatement { command, types, .. } = self.statement(statement)?;
        let parameters = types.iter().map(|type_id| PostgresParameter { type_id: *type_id, ..<_>::default() });
        Ok(Portal::new(Arc::clone(command), parameters.collect(), Vec::new()))
    }

    async fn describe_statement(&mut self, name: &str) -> Result<(), SessionError> {
        let mut portal = self.portal_to_describe(name)?;
        let description = Arc::new(self.describe(&mut portal).await?);
        let statement = self.statement(name)?;
        // The types of its parameters are kept twice.
        let described_bytes = column_bytes(&description) + 2 * size_of_val(&description.parameters[..]);
        statement.held.resize(statement.bytes + described_bytes).map_err(out_of_memory)?;
        (statement.types, statement.described) = (description.parameters.clone(), Some(Arc::clone(&description)));
        let types = description.parameters.iter().flat_map(|type_id| type_id.to_be_bytes());
        let count = (description.parameters.len() as u16).to_be_bytes();
        self.connection.put(b't', &count.into_iter().chain(types).collect::<Vec<_>>());
        self.connection.put_columns(if description.copies.is_some() { &[] } else { &description.columns }, &[]);
        Ok(())
    }

    fn statement(&mut self, name: &str) -> Result<&mut PreparedStatement, SqlError> {
        let text = || format!("prepared statement {:?} does not exist", clip(name, 64));
        self.statements.get_mut(name).ok_or_else(|| SqlError::new(Code::BadQuery, "26000", text()))
    }

    fn add_portal(&mut self, name: String, portal: Portal) -> Result<(), SqlError> {
        if !name.is_empty() && self.portals.contains_key(&name) {
            return Err(SqlError::new(Code::BadQuery, "42P03", format!("cursor {:?} already exists", clip(&name, 64))));
        }
        if !name.is_empty() && self.portals.len() >= PORTALS_MAX {
            let text = format!("the session has {PORTALS_MAX} open cursors, its limit: close some");
            return Err(Failure::new(Code::OverLimit, text).into());
        }
        let (number, settings) = (self.next_portal, Some(Arc::clone(self.settings.current())));
        self.next_portal += 1;
        self.keep_portal(name, Portal { number, settings, ..portal })
    }

    /// Puts a portal into the session, and counts all that it has by now.
    fn keep_portal(&mut self, name: String, mut portal: Portal) -> Result<(), SqlError> {
        let bytes = name.len() + portal.bytes();
        portal.held.get_or_insert_with(|| self.connection.budget.hold()).resize(bytes).map_err(out_of_memory)?;
        self.portals.insert(name, portal);
        Ok(())
    }

    /// Takes a portal out of the session. If it fails, it is not put back, and that cancels its query.
    fn take_portal(&mut self, name: &str) -> Result<Portal, SqlError> {
        let text = || format!("cursor {:?} does not exist", clip(name, 64));
        self.portals.remove(name).ok_or_else(|| SqlError::new(Code::BadQuery, "34000", text()))
    }
}

/// True for a mistake in the text of a statement. Other errors may come of the NULLs that stand for its parameters.
fn is_of_parse(error: &SqlError, command: &Command) -> bool {
    let is_certain = matches!(&*error.sqlstate, "42601" | "42P01" | "42703");
    is_certain || error.sqlstate.starts_with("42") && error.sqlstate != "42P03" && command.parameter_count() == 0
}
