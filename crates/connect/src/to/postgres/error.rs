//! Sorts PostgreSQL's errors by their SQLSTATE: try again, leave a row out, or stop.

use std::error::Error;

use meridian_types::{Code, Failure};

/// Reason why a statement or a connection failed.
#[derive(Debug)]
pub(super) enum PostgresError {
    /// A new connection may succeed.
    Outage(String),
    /// The table cannot hold a row.
    Content(String),
    /// Somebody must change the settings or the database.
    Refused(Failure),
}

impl From<tokio_postgres::Error> for PostgresError {
    fn from(error: tokio_postgres::Error) -> Self {
        let Some(state) = error.code().map(|state| state.code()) else { return Self::Outage(describe(&error)) };
        let why = format!("PostgreSQL answers {state}: {}", describe(&error));
        let (code, remedy) = match (state.get(..2).unwrap_or_default(), state) {
            // Connection, transaction state, rollback, resources, locks, shutdown, system error.
            ("08" | "25" | "40" | "53" | "55" | "57" | "58", _) => return Self::Outage(why),
            // Somebody has dropped or added a schema, table or column. A new connection reads them again.
            (_, "3F000" | "42P01" | "42703" | "42701" | "42P07") => return Self::Outage(why),
            // A value that its column cannot take, or a row that is larger than a page.
            ("22" | "54", _) => return Self::Content(why),
            ("28", _) => (Code::Unauthenticated, "check the user and the password of [to.postgres]"),
            ("3D", _) => (Code::NoDatabase, "create the database in PostgreSQL, or correct the url"),
            (_, "42501") => (Code::Forbidden, "the user must own the tables, and have CREATE on the schema"),
            _ => (Code::BadRequest, "correct that in PostgreSQL, and restart the pipeline"),
        };
        Self::Refused(Failure::new(code, format!("{why}; {remedy}")))
    }
}

/// Returns the text of an error with its causes, which its own text leaves out.
pub(super) fn describe(error: &tokio_postgres::Error) -> String {
    if let Some(error) = error.as_db_error() {
        return error.message().to_owned();
    }
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
