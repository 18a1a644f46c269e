//! Sorts PostgreSQL's errors by their SQLSTATE: try again, leave a row out, or stop.

use std::error::Error;

use meridian_types::{Code, Failure};

const CHECK_LOGIN: (Code, &str) = (Code::Unauthenticated, "check the user and the password of [to.postgres]");
const CHECK_DATABASE: (Code, &str) = (Code::NoDatabase, "create the database in PostgreSQL, or correct the url");
/// PgBouncer's words for a refused login. It gives these the same SQLSTATE as its outages, so only they tell.
const PGBOUNCER_DENIALS: [&str; 4] = ["authentication failed", "no such user", "login rejected", "SSL required"];
/// The client library's text for a server that asks for a password which it was not given. The error has no code.
const NO_PASSWORD: &str = "invalid configuration: password missing";

/// Reason why a statement or a connection failed.
#[derive(Debug)]
pub(super) enum PostgresError {
    /// A new connection may succeed.
    Outage(String),
    /// A transaction with fewer tables may succeed.
    OutOfLocks(String),
    /// The table cannot hold a row.
    Content(String),
    /// Somebody must change the settings or the database.
    Refused(Failure),
}

impl From<tokio_postgres::Error> for PostgresError {
    fn from(error: tokio_postgres::Error) -> Self {
        let text = describe(&error);
        let Some(state) = error.code().map(|state| state.code()) else {
            let remedy = "PostgreSQL asks for a password: set password_file or password_env in [to.postgres]";
            return match text == NO_PASSWORD {
                true => Self::Refused(Failure::new(Code::Unauthenticated, remedy)),
                false => Self::Outage(text),
            };
        };
        let why = format!("PostgreSQL answers {state}: {text}");
        let (code, remedy) = match (state.get(..2).unwrap_or_default(), state) {
            (_, "08P01") if PGBOUNCER_DENIALS.iter().any(|words| text.contains(words)) => CHECK_LOGIN,
            (_, "08P01") if text.starts_with("no such database") => CHECK_DATABASE,
            (_, "53200") => return Self::OutOfLocks(why),
            (_, "53400") => (Code::OverLimit, "raise that limit in PostgreSQL, and restart the pipeline"),
            // Connection, transaction state, rollback, resources, locks, shutdown, system error.
            ("08" | "25" | "40" | "53" | "55" | "57" | "58", _) => return Self::Outage(why),
            // Somebody has dropped or added a schema, table or column. A new connection reads them again.
            (_, "3F000" | "42P01" | "42703" | "42701" | "42P07") => return Self::Outage(why),
            // A value that its column cannot take, or a row that is larger than a page.
            ("22" | "54", _) => return Self::Content(why),
            ("28", _) => CHECK_LOGIN,
            ("3D", _) => CHECK_DATABASE,
            (_, "42501") => (Code::Forbidden, "the user must own the tables, and have CREATE on the schema"),
            _ => (Code::BadRequest, "correct that in PostgreSQL, and restart the pipeline"),
        };
        Self::Refused(Failure::new(code, format!("{why}; {remedy}")))
    }
}

/// Returns the text of an error with its causes, or with the server's detail and hint. Its own text has neither.
pub(super) fn describe(error: &tokio_postgres::Error) -> String {
    if let Some(error) = error.as_db_error() {
        let remarks = [("detail", error.detail()), ("hint", error.hint())];
        let remarks = remarks.into_iter().filter_map(|(kind, text)| Some(format!(" ({kind}: {})", text?)));
        return error.message().to_owned() + &remarks.collect::<String>();
    }
    let causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}"))
}
