//! Describes and runs portals.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use meridian_sql_wire::{AnswerFormat, Description, Parameters, SqlError, SqlInput, SqlRequest};
use meridian_types::{Access, Code};

use super::{Session, SessionError};
use crate::consistency::{ConsistencyRequest, RequestKind, admit_consistency};
use crate::postgres::commands::{Command, StatementKind};
use crate::postgres::connection::COLUMNS_CHANGED;
use crate::postgres::portal::{OpenAnswer, Portal};
use crate::query::{SqlAnswer, TIMED_OUT};

impl Session<'_> {
    /// Returns the shape of a portal's answer without running it.
    pub(super) async fn describe(&mut self, portal: &mut Portal) -> Result<Description, SessionError> {
        match &*portal.command {
            Command::Sql { text, .. } => {
                Ok(self.start(SqlInput::Statement(text.clone()), portal, true).await?.description)
            }
            Command::Declare { query, .. } => {
                let description = self.start(SqlInput::Statement(query.clone()), portal, true).await?.description;
                Ok(Description { columns: Vec::new(), ..description })
            }
            Command::Fetch { cursor, returns_rows: true, .. } => {
                let described = self.portals.get(cursor).and_then(|cursor| cursor.described.as_ref());
                Ok(Description {
                    columns: described.map(|one| one.columns.clone()).unwrap_or_default(),
                    ..<_>::default()
                })
            }
            _ => Ok(Description::default()),
        }
    }

    /// Like [`Session::describe`]. A query that will be executed next is started, so that it is planned only once.
    pub(super) async fn describe_portal(&mut self, portal: &mut Portal) -> Result<Description, SessionError> {
        match (&*portal.command, &portal.described) {
            // The first `FETCH` of a cursor chooses its format.
            (Command::Sql { kind: StatementKind::Query, .. }, Some(described)) => Ok(Description::clone(described)),
            (Command::Sql { kind: StatementKind::Query, .. }, None) => {
                Ok(self.open(portal).await?.answer.description.clone())
            }
            (Command::Fetch { cursor, .. }, _) => {
                self.check_transaction()?;
                if portal.binary_columns.is_empty() {
                    portal.binary_columns =
                        self.portals.get(cursor).map(|cursor| cursor.binary_columns.clone()).unwrap_or_default();
                }
                self.describe(portal).await
            }
            _ => Ok(Description::default()),
        }
    }

    /// Runs a portal until it ends, or has returned so many rows. Returns its last message: a kind, and a tag or none.
    pub(super) async fn execute(
        &mut self,
        portal: &mut Portal,
        rows_max: u64,
    ) -> Result<(u8, Option<String>), SessionError> {
        let command = Arc::clone(&portal.command);
        self.check_runs(&command)?;
        if !command.returns_rows() && std::mem::replace(&mut portal.has_run, true) {
            return Err(SqlError::new(Code::BadQuery, "55000", "this portal has run already: bind a new one").into());
        }
        if matches!(*command, Command::Sql { kind, .. } if kind != StatementKind::Query) {
            self.start_cursors().await?;
        }
        let tag = match &*command {
            Command::Empty => return Ok((b'I', None)),
            Command::Sql { text, kind: StatementKind::CopyIn } => {
                Some(format!("COPY {}", self.copy_in(text, portal).await?))
            }
            Command::Sql { .. } => self.send_answer(portal, rows_max).await?,
            Command::Declare { .. } => self.declare(portal).await.map(|()| Some("DECLARE CURSOR".to_owned()))?,
            Command::Fetch { .. } => self.fetch(portal, rows_max).await?,
            Command::Transaction(command) => Some(self.control(command).await?.to_owned()),
            other => Some(self.change_session(other)?.to_owned()),
        };
        Ok((if tag.is_some() { b'C' } else { b's' }, tag))
    }

    /// A failed transaction takes only the commands that end it.
    pub(super) fn check_runs(&self, command: &Command) -> Result<(), SqlError> {
        if command.runs_after_failure() { Ok(()) } else { self.check_transaction() }
    }

    /// Returns the tag of the command.
    fn change_session(&mut self, command: &Command) -> Result<&'static str, SqlError> {
        Ok(match command {
            Command::Set { values, is_local, tag } => {
                values.iter().try_for_each(|(name, value)| self.set(name, value.as_deref(), *is_local))?;
                tag
            }
            Command::ResetAll => {
                self.settings.reset_all();
                "RESET"
            }
            Command::DiscardAll => {
                self.settings.reset_all();
                (self.statements, self.portals) = <_>::default();
                "DISCARD ALL"
            }
            Command::Deallocate(None) => {
                self.statements.retain(|name, _| name.is_empty());
                "DEALLOCATE ALL"
            }
            Command::Deallocate(Some(name)) => {
                self.statement(name)?;
                self.statements.remove(name);
                "DEALLOCATE"
            }
            Command::Close(None) => {
                self.portals.clear();
                "CLOSE CURSOR ALL"
            }
            Command::Close(Some(name)) => self.take_portal(name).map(|_| "CLOSE CURSOR")?,
            Command::Nothing(tag) => tag,
            _ => unreachable!("{command:?} does more than change the session"),
        })
    }

    /// Returns the tag of the statement, or `None` if it may have more rows.
    async fn send_answer(&mut self, portal: &mut Portal, rows_max: u64) -> Result<Option<String>, SessionError> {
        let open = self.open(portal).await?;
        let copies = open.answer.description.copies.is_some();
        if copies {
            self.connection.put_copy_start(b'H', &open.answer.description);
        }
        let sent = self.send_rows(open, if copies { u64::MAX } else { rows_max }, true).await?;
        if copies {
            self.connection.put(b'c', &[]);
        }
        let Some(done) = &mut open.completion else { return Ok(None) };
        for (name, value, is_local) in std::mem::take(&mut done.settings) {
            self.set(&name, Some(&value), is_local)?;
        }
        Ok(Some(match &*done.command {
            "SELECT" => format!("SELECT {sent}"),
            command @ ("INSERT 0" | "DELETE" | "COPY") => format!("{command} {}", done.rows),
            other => other.to_owned(),
        }))
    }

    /// Returns the number of rows. Unless they `are_wanted`, they are only skipped.
    pub(super) async fn send_rows(
        &mut self,
        answer: &mut OpenAnswer,
        rows_max: u64,
        are_wanted: bool,
    ) -> Result<u64, SessionError> {
        // A cursor may have its rows already, and outlast its token or that token's role.
        let (auth, database) = (&self.router.auth, &self.settings.database);
        auth.authenticate(&self.caller, "query")?;
        if !database.is_empty() {
            auth.authorize(&self.caller, &[Access::Read], &self.router.cluster.map(), database)?;
        }
        let mut sent = 0;
        while sent < rows_max
            && let Some((messages, count)) = self.interruptible(answer.next(rows_max - sent)).await?
        {
            self.connection.put_raw(if are_wanted { &messages } else { &[] });
            sent += count;
            if self.connection.is_full() {
                self.connection.flush().await?;
            }
        }
        Ok(sent)
    }

    /// Starts the query of a portal, unless it runs.
    pub(super) async fn open<'p>(&mut self, portal: &'p mut Portal) -> Result<&'p mut OpenAnswer, SessionError> {
        if let (Command::Sql { text, .. }, None) = (&*portal.command, &portal.answer) {
            let answer = self.start(SqlInput::Statement(text.clone()), portal, false).await?;
            if portal.described.as_ref().is_some_and(|described| described.columns != answer.description.columns) {
                return Err(SqlError::unsupported(COLUMNS_CHANGED).into());
            }
            portal.answer = Some(OpenAnswer::new(answer));
        }
        portal.answer.as_mut().ok_or_else(|| SqlError::unsupported("this portal has no rows to fetch").into())
    }

    /// Takes what it needs of the portal before it first waits, since an open answer cannot be shared between threads.
    pub(super) fn start<'s>(
        &'s mut self,
        input: SqlInput,
        portal: &Portal,
        describes_only: bool,
    ) -> BoxFuture<'s, Result<SqlAnswer, SessionError>> {
        let settings = portal.settings.as_ref().unwrap_or(self.settings.current());
        let request = SqlRequest {
            input,
            parameters: Parameters::Postgres(portal.parameters.clone()),
            session: self.settings.for_worker(settings, self.transaction.is_explicit),
            format: AnswerFormat::Postgres(portal.binary_columns.clone()),
            describes_only,
        };
        Box::pin(self.send_request(request, Bytes::new(), Arc::clone(&portal.command)))
    }

    /// Starts a request that has no parameters, and returns no rows.
    pub(super) fn start_with(
        &mut self,
        input: SqlInput,
        body: Bytes,
        command: Arc<Command>,
    ) -> BoxFuture<'_, Result<SqlAnswer, SessionError>> {
        let session = self.settings.for_worker(self.settings.current(), self.transaction.is_explicit);
        let (parameters, format) = (Parameters::None, AnswerFormat::Postgres(Vec::new()));
        Box::pin(self.send_request(
            SqlRequest { input, parameters, session, format, describes_only: false },
            body,
            command,
        ))
    }

    async fn send_request(
        &mut self,
        request: SqlRequest,
        body: Bytes,
        command: Arc<Command>,
    ) -> Result<SqlAnswer, SessionError> {
        if let SqlInput::Statement(text) = &request.input {
            self.check_transaction()?;
            self.transaction.has_queried |= !text.get(..4).is_some_and(|word| word.eq_ignore_ascii_case("show"));
        }
        let is_change =
            matches!(*command, Command::Sql { kind, .. } if kind != StatementKind::Query) && !request.describes_only;
        let kind = if is_change { RequestKind::Change } else { RequestKind::Read };
        let (router, asked) = (self.router, ConsistencyRequest::bounded(self.settings.max_staleness()));
        let timeout = router.config.query_timeout_for(self.settings.statement_timeout());
        let context = router.auth.context(Arc::clone(&self.caller), timeout, None);
        let context = context.with_consistency(admit_consistency(&router.cluster, &router.config, asked, kind).await?);
        let answer =
            self.interruptible(router.queries.query_sql_in(context, request, body, Arc::clone(&self.changes))).await?;
        self.unchecked.take_if(|unchecked| Arc::ptr_eq(&unchecked.command, &command));
        Ok(answer)
    }

    /// Drops the work if the client cancels it or leaves.
    pub(super) async fn interruptible<T>(
        &mut self,
        work: impl Future<Output = Result<T, SqlError>>,
    ) -> Result<T, SessionError> {
        tokio::select! {
            biased;
            () = self.cancelled.notified() => {
                Err(SqlError::new(Code::Killed, "57014", "canceling statement due to user request").into())
            }
            done = work => Ok(done.map_err(|error| match error.message.contains(TIMED_OUT) {
                true => SqlError::new(Code::Unreachable, "57014", error.message),
                false => error,
            })?),
            () = self.connection.closed() => Err(SessionError::Closed),
        }
    }
}
