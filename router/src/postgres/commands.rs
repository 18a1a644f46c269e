//! Recognizes the statements that concern only the session: transactions, settings and cursors. Pure.

use std::collections::{BTreeMap, VecDeque};

use meridian_sql_wire::{SqlError, SqlToken, tokens};
use meridian_types::Code;

/// Tokens that are looked at. Only a cursor's query comes after so many.
const TOKENS_MAX: usize = 256;
/// Memory of a prepared statement or a portal beside its texts and values.
const ENTRY_BYTES: usize = 1 << 10;

/// A statement of a client.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Command {
    Empty,
    /// One for a worker.
    Sql {
        text: String,
        kind: StatementKind,
    },
    Transaction(TransactionCommand),
    /// Sets values, or resets them.
    Set {
        values: Vec<(String, Option<String>)>,
        is_local: bool,
        tag: &'static str,
    },
    ResetAll,
    DiscardAll,
    /// Forgets one prepared statement, or all.
    Deallocate(Option<String>),
    Declare {
        cursor: String,
        query: String,
        is_binary: bool,
        /// True if it outlasts its transaction.
        is_held: bool,
    },
    /// Returns so many rows of a cursor, or skips them.
    Fetch {
        cursor: String,
        count: u64,
        returns_rows: bool,
    },
    /// Closes one cursor, or all.
    Close(Option<String>),
    /// One that has nothing to do here, with its tag.
    Nothing(&'static str),
}

/// All that a session must know of a statement for a worker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum StatementKind {
    /// It has rows to describe, and so may run before it is executed.
    Query,
    CopyIn,
    Other,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum TransactionCommand {
    /// Its tag, and its modes as settings.
    Begin(&'static str, Vec<(String, String)>),
    Commit,
    Rollback,
    Savepoint(String),
    Release(String),
    RollbackTo(String),
}

/// The tokens of a statement that are left, with their places.
struct Words<'a>(VecDeque<(usize, SqlToken<'a>)>);

impl Command {
    pub(super) fn parse(text: &str) -> Result<Self, SqlError> {
        let mut words = Words(tokens(text).take(TOKENS_MAX).collect());
        let first = match words.0.pop_front() {
            None => return Ok(Self::Empty),
            Some((_, SqlToken::Word(word))) => word.to_ascii_lowercase(),
            Some(_) => String::new(),
        };
        let command = match &*first {
            "begin" | "start" | "commit" | "end" | "rollback" | "abort" | "savepoint" | "release" => {
                Self::Transaction(words.transaction(&first)?)
            }
            "unlisten" => return Ok(Self::Nothing("UNLISTEN")),
            "discard" if words.take("all") => Self::DiscardAll,
            "discard" => return Ok(Self::Nothing("DISCARD")),
            "set" => words.set()?,
            "reset" if words.take("all") => Self::ResetAll,
            "reset" => Self::set(words.setting()?, None, false, "RESET"),
            "deallocate" => {
                words.take("prepare");
                Self::Deallocate(words.name_or_all()?)
            }
            "close" => Self::Close(words.name_or_all()?),
            "declare" => return words.declare(text),
            "fetch" | "move" => words.fetch(first == "fetch")?,
            _ => {
                let kind = match &*first {
                    "copy" if copies_in(text) => StatementKind::CopyIn,
                    "insert" | "delete" | "copy" | "kill" | "create" | "drop" => StatementKind::Other,
                    _ => StatementKind::Query,
                };
                return Ok(Self::Sql { text: text.to_owned(), kind });
            }
        };
        if words.0.is_empty() { Ok(command) } else { Err(syntax("the end of the statement")) }
    }

    /// A session has one user, so these settings can only be reset, which changes nothing.
    fn set(name: String, value: Option<String>, is_local: bool, tag: &'static str) -> Self {
        match matches!(&*name, "role" | "session_authorization") && value.as_deref().is_none_or(|value| value == "none")
        {
            true => Self::Nothing(tag),
            false => Self::Set { values: vec![(name, value)], is_local, tag },
        }
    }

    pub(super) fn is_query(&self) -> bool {
        matches!(self, Self::Sql { kind: StatementKind::Query, .. })
    }

    pub(super) fn returns_rows(&self) -> bool {
        self.is_query() || matches!(self, Self::Empty | Self::Fetch { returns_rows: true, .. })
    }

    pub(super) fn runs_after_failure(&self) -> bool {
        use TransactionCommand::{Commit, Rollback, RollbackTo};
        matches!(self, Self::Empty | Self::Transaction(Commit | Rollback | RollbackTo(_)))
    }

    pub(super) fn text_for_worker(&self) -> Option<&str> {
        if let Self::Sql { text, .. } | Self::Declare { query: text, .. } = self { Some(text) } else { None }
    }

    /// Returns the greatest number of a placeholder.
    pub(super) fn parameter_count(&self) -> usize {
        let mut follows_sign = false;
        let numbers = tokens(self.text_for_worker().unwrap_or_default()).filter_map(|(_, token)| {
            match (std::mem::replace(&mut follows_sign, token == SqlToken::Sign('$')), token) {
                (true, SqlToken::Word(digits)) => digits.parse().ok(),
                _ => None,
            }
        });
        numbers.max().unwrap_or(0)
    }

    /// Returns its memory, with room for the statement or the portal that has it.
    pub(super) fn bytes(&self) -> usize {
        ENTRY_BYTES
            + match self {
                Self::Sql { text, .. }
                | Self::Fetch { cursor: text, .. }
                | Self::Transaction(
                    TransactionCommand::Savepoint(text)
                    | TransactionCommand::Release(text)
                    | TransactionCommand::RollbackTo(text),
                )
                | Self::Deallocate(Some(text))
                | Self::Close(Some(text)) => text.len(),
                Self::Set { values, .. } => {
                    values.iter().map(|(name, value)| name.len() + value.as_ref().map_or(0, String::len)).sum()
                }
                Self::Declare { cursor, query, .. } => cursor.len() + query.len(),
                _ => 0,
            }
    }
}

impl Words<'_> {
    /// Takes a keyword, if it comes next.
    fn take(&mut self, keyword: &str) -> bool {
        let is_next = |(_, token): &mut (usize, SqlToken<'_>)| match token {
            SqlToken::Word(word) => word.eq_ignore_ascii_case(keyword),
            SqlToken::Sign(sign) => keyword.chars().eq([*sign]),
            SqlToken::Name(_) | SqlToken::Text(_) => false,
        };
        self.0.pop_front_if(is_next).is_some()
    }

    fn skip(&mut self, keywords: &[&str]) {
        while keywords.iter().any(|keyword| self.take(keyword)) {}
    }

    fn name(&mut self) -> Result<String, SqlError> {
        match self.0.pop_front() {
            Some((_, SqlToken::Word(word))) => Ok(word.to_lowercase()),
            Some((_, SqlToken::Name(name))) => Ok(name.into_owned()),
            _ => Err(syntax("a name")),
        }
    }

    fn name_or_all(&mut self) -> Result<Option<String>, SqlError> {
        if self.take("all") { Ok(None) } else { self.name().map(Some) }
    }

    fn setting(&mut self) -> Result<String, SqlError> {
        let mut name = self.name()?;
        while self.take(".") {
            name = format!("{name}.{}", self.name()?);
        }
        let usual = match &*name {
            "time" if self.take("zone") => "timezone",
            "session" if self.take("authorization") => "session_authorization",
            "authorization" => "session_authorization",
            "names" => "client_encoding",
            "schema" => "search_path",
            other => other,
        };
        Ok(usual.to_owned())
    }

    fn transaction(&mut self, first: &str) -> Result<TransactionCommand, SqlError> {
        if !matches!(first, "savepoint" | "release") {
            self.skip(&["work", "transaction"]);
        }
        let savepoint = |words: &mut Self| {
            if words.0.len() > 1 {
                words.take("savepoint");
            }
            words.name()
        };
        Ok(match first {
            "begin" => TransactionCommand::Begin("BEGIN", self.modes()?),
            "start" => TransactionCommand::Begin("START TRANSACTION", self.modes()?),
            "commit" | "end" => TransactionCommand::Commit,
            "savepoint" => TransactionCommand::Savepoint(self.name()?),
            "release" => TransactionCommand::Release(savepoint(self)?),
            _ if self.take("to") => TransactionCommand::RollbackTo(savepoint(self)?),
            _ => TransactionCommand::Rollback,
        })
    }

    /// Takes the modes of a transaction, and returns the settings that they stand for.
    fn modes(&mut self) -> Result<Vec<(String, String)>, SqlError> {
        let mut modes = BTreeMap::new();
        while !self.0.is_empty() {
            let (name, value) = match &*self.name()? {
                "read" if self.take("only") => ("transaction_read_only", "on".to_owned()),
                "read" if self.take("write") => ("transaction_read_only", "off".to_owned()),
                "isolation" if self.take("level") => match self.name()? {
                    level if level == "serializable" => ("transaction_isolation", level),
                    first => ("transaction_isolation", format!("{first} {}", self.name()?)),
                },
                "not" if self.take("deferrable") => ("transaction_deferrable", "off".to_owned()),
                "deferrable" => ("transaction_deferrable", "on".to_owned()),
                _ => return Err(syntax("READ ONLY, READ WRITE or ISOLATION LEVEL")),
            };
            modes.insert(name.to_owned(), crate::clip::clip(&value, 32).to_string());
            self.take(",");
        }
        Ok(modes.into_iter().collect())
    }

    fn set(&mut self) -> Result<Command, SqlError> {
        let is_local = !self.take("session") && self.take("local");
        let is_default = self.take("characteristics") && self.take("as");
        if self.take("transaction") {
            let prefix = if is_default { "default_" } else { "" };
            let values =
                self.modes()?.into_iter().map(|(name, value)| (format!("{prefix}{name}"), Some(value))).collect();
            return Ok(Command::Set { values, is_local, tag: "SET" });
        }
        let name = self.setting()?;
        self.skip(&["=", "to"]);
        if self.take("default") || name == "timezone" && self.take("local") {
            return Ok(Command::set(name, None, is_local, "SET"));
        }
        let value = self.0.drain(..).map(|(_, token)| match token {
            SqlToken::Word(word) => word.to_lowercase(),
            SqlToken::Name(text) | SqlToken::Text(text) => text.into_owned(),
            SqlToken::Sign(',') => ", ".to_owned(),
            SqlToken::Sign(sign) => sign.to_string(),
        });
        Ok(Command::set(name, Some(value.collect()), is_local, "SET"))
    }

    fn declare(&mut self, text: &str) -> Result<Command, SqlError> {
        let (cursor, is_binary) = (self.name()?, self.take("binary"));
        self.skip(&["asensitive", "insensitive", "no", "scroll", "cursor"]);
        let is_held = self.take("with");
        self.skip(&["without", "hold"]);
        if tokens(text).any(|(_, one)| matches!(one, SqlToken::Word(word) if word.eq_ignore_ascii_case("set_config"))) {
            return Err(SqlError::unsupported("set_config is not supported in a cursor: use SET"));
        }
        match (self.take("for"), self.0.front()) {
            (true, Some((start, first))) if begins_query(first) => {
                Ok(Command::Declare { cursor, query: text[*start..].to_owned(), is_binary, is_held })
            }
            _ => Err(syntax("CURSOR FOR and a query")),
        }
    }

    fn fetch(&mut self, returns_rows: bool) -> Result<Command, SqlError> {
        self.skip(&["forward", "next"]);
        let count = match self.0.front() {
            Some((_, SqlToken::Word(word))) if word.eq_ignore_ascii_case("all") => Some(u64::MAX),
            Some((_, SqlToken::Word(word))) => word.parse().ok().filter(|count| *count > 0),
            _ => None,
        };
        count.inspect(|_| drop(self.0.pop_front()));
        self.skip(&["from", "in"]);
        match self.0.len() {
            1 => Ok(Command::Fetch { cursor: self.name()?, count: count.unwrap_or(1), returns_rows }),
            _ => Err(SqlError::unsupported("a cursor moves only forward: use FETCH n FROM name, or FETCH ALL")),
        }
    }
}

/// A worker refuses a change inside a statement that begins so.
fn begins_query(token: &SqlToken<'_>) -> bool {
    match token {
        SqlToken::Word(word) => ["select", "table", "values", "with"].iter().any(|own| word.eq_ignore_ascii_case(own)),
        other => *other == SqlToken::Sign('('),
    }
}

/// True for `COPY … FROM STDIN`.
fn copies_in(text: &str) -> bool {
    let mut depth = 0;
    let mut outside = tokens(text).filter_map(|(_, token)| {
        depth += i32::from(token == SqlToken::Sign('(')) - i32::from(token == SqlToken::Sign(')'));
        if let (SqlToken::Word(word), 0) = (token, depth) { Some(word) } else { None }
    });
    outside.any(|word| word.eq_ignore_ascii_case("from"))
        && outside.next().is_some_and(|word| word.eq_ignore_ascii_case("stdin"))
}

fn syntax(expected: &str) -> SqlError {
    SqlError::new(Code::BadQuery, "42601", format!("syntax error: expected {expected}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_forms_of_set_name_a_setting_and_a_value() {
        for (text, name, value) in [
            ("SET TIME ZONE -8", "timezone", Some("-8")),
            ("set session TimeZone to 'Europe/Berlin'", "timezone", Some("Europe/Berlin")),
            (r#"SET search_path = "$user", Year"#, "search_path", Some("$user, year")),
            ("SET my.app = DEFAULT", "my.app", None),
            ("SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY", "default_transaction_read_only", Some("on")),
        ] {
            let expected = Command::set(name.into(), value.map(Into::into), false, "SET");
            assert_eq!(Command::parse(text), Ok(expected));
        }
    }

    #[test]
    fn a_cursor_moves_only_forward() {
        assert_eq!(
            Command::parse(r#"FETCH FORWARD 20 FROM "C""#),
            Ok(Command::Fetch { cursor: "C".into(), count: 20, returns_rows: true })
        );
        for text in ["FETCH BACKWARD 2 FROM c", "FETCH -1 c", "FETCH 0 FROM c", "FETCH PRIOR c"] {
            assert_eq!(Command::parse(text).unwrap_err().sqlstate, "0A000", "{text}");
        }
    }
}
