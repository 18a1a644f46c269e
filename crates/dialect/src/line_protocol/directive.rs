//! The lines that InfluxDB's export files have besides rows: statements that create databases and retention policies,
//! and context lines, which say where the rows behind them belong.
//!
//! ```text
//! # DDL
//! CREATE DATABASE "my home" WITH DURATION 52w NAME yearly
//! # DML
//! # CONTEXT-DATABASE:my home
//! # CONTEXT-RETENTION-POLICY:yearly
//! ```
//!
//! No statement is a valid row, so `# DDL` and `# DML` are mere comments.

use meridian_types::{Duration, PolicyAction, PolicyChange, parse_duration};

use super::split;

/// A line of an export file that is no row.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Directive {
    /// The database of the following rows.
    Database(String),
    /// The retention policy of the following rows.
    Policy(String),
    /// A statement that creates a database, or creates or alters a retention policy.
    Statement(PolicyChange),
    /// Any other statement, or a malformed one.
    Unsupported,
}

/// A line that is not parsed yet. It spans the newlines inside its strings.
#[derive(Clone, Copy, Debug)]
pub struct RawLine<'a> {
    /// Number of the line in the body, as [`Lines`](super::Lines) counts.
    pub number: usize,
    /// Offset of the next line in the body.
    pub end: usize,
    text: &'a [u8],
}

/// Splits a body into lines, comments and blank ones included.
pub fn raw_lines(body: &[u8]) -> impl Iterator<Item = RawLine<'_>> {
    let mut rest = body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body);
    let mut number = 1;
    std::iter::from_fn(move || {
        let (text, newlines, behind) = (!rest.is_empty()).then(|| split::first_line(rest))?;
        let line = RawLine { number, end: body.len() - behind.len(), text: split::without_blanks(text) };
        number += newlines;
        rest = behind;
        Some(line)
    })
}

impl RawLine<'_> {
    /// True for a comment or a blank line.
    pub fn is_comment(&self) -> bool {
        matches!(self.text.first(), None | Some(b'#'))
    }

    /// Returns the directive that the line is, if any.
    pub fn directive(&self) -> Option<Directive> {
        if let Some(comment) = self.text.strip_prefix(b"#") {
            let context = String::from_utf8_lossy(comment.trim_ascii_start().strip_prefix(b"CONTEXT-")?);
            return match context.split_once(':')? {
                ("DATABASE", name) => Some(Directive::Database(context_name(name))),
                ("RETENTION-POLICY", name) => Some(Directive::Policy(context_name(name))),
                _ => None,
            };
        }
        let object = ["CREATE ", "ALTER ", "DROP ", "GRANT "].iter().find_map(|verb| {
            let (start, rest) = self.text.split_at_checked(verb.len())?;
            start.eq_ignore_ascii_case(verb.as_bytes()).then(|| rest.trim_ascii_start())
        })?;
        // In a row, the second word has `=` before its first unescaped space.
        if object.iter().find(|byte| !byte.is_ascii_alphabetic()) != Some(&b' ') {
            return None;
        }
        let change = std::str::from_utf8(self.text).ok().and_then(parse_statement);
        Some(change.map_or(Directive::Unsupported, Directive::Statement))
    }
}

/// Reads the name of a context line. `influx_inspect` writes it bare, and people may quote it.
fn context_name(text: &str) -> String {
    let text = text.trim();
    let mut words = StatementWords(text);
    words.name().filter(|_| words.0.is_empty()).unwrap_or_else(|| text.to_owned())
}

fn parse_statement(text: &str) -> Option<PolicyChange> {
    let mut words = StatementWords(text.trim_end_matches([';', ' ']));
    let mut change = if words.takes("CREATE DATABASE") {
        words.takes("IF NOT EXISTS");
        let database = words.name()?;
        words.takes("WITH");
        PolicyChange::new(PolicyAction::CreateDatabase, &database, "")
    } else {
        let action = match words.takes("CREATE RETENTION POLICY") {
            true => PolicyAction::Create,
            false => words.takes("ALTER RETENTION POLICY").then_some(PolicyAction::Alter)?,
        };
        let policy = words.name()?;
        PolicyChange::new(action, &words.takes("ON").then(|| words.name())??, &policy)
    };
    while !words.0.is_empty() {
        if words.takes("DURATION INF") {
            change.retention = Some(Duration::default());
        } else if words.takes("DURATION") {
            change.retention = Some(parse_duration(words.word()?).ok()?);
        } else if words.takes("REPLICATION") || words.takes("SHARD DURATION") {
            // Placements decide the one, and the engine the other.
            words.word()?;
        } else if change.policy.is_empty() && words.takes("NAME") {
            change.policy = words.name()?;
        } else if words.takes("DEFAULT") {
            change.is_default = true;
        } else {
            return None;
        }
    }
    Some(change)
}

/// The unread rest of a statement, without leading blanks.
#[derive(Clone, Copy)]
struct StatementWords<'a>(&'a str);

impl<'a> StatementWords<'a> {
    /// Consumes these keywords if they come next.
    fn takes(&mut self, keywords: &str) -> bool {
        let mut ahead = *self;
        let matches = keywords.split(' ').all(|key| ahead.word().is_some_and(|word| word.eq_ignore_ascii_case(key)));
        if matches {
            *self = ahead;
        }
        matches
    }

    /// Consumes an identifier, bare or in double quotes.
    fn name(&mut self) -> Option<String> {
        let Some(quoted) = self.0.strip_prefix('"') else { return self.word().map(str::to_owned) };
        let mut name = String::new();
        let mut characters = quoted.chars();
        loop {
            match characters.next()? {
                '"' => break,
                '\\' => name.push(characters.next().map(|escaped| if escaped == 'n' { '\n' } else { escaped })?),
                plain => name.push(plain),
            }
        }
        self.0 = characters.as_str().trim_start();
        Some(name)
    }

    fn word(&mut self) -> Option<&'a str> {
        let (word, rest) = self.0.split_once([' ', '\t']).unwrap_or((self.0, ""));
        self.0 = rest.trim_start();
        (!word.is_empty()).then_some(word)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directives(body: &str) -> Vec<(usize, Directive)> {
        raw_lines(body.as_bytes()).filter_map(|line| Some((line.number, line.directive()?))).collect()
    }

    #[test]
    fn text_in_strings_and_rows_is_no_directive() {
        let body = "\u{feff}# CONTEXT-DATABASE: my home\r\nm s=\"a\n# CONTEXT-DATABASE:b\nCREATE DATABASE c\n\" 1\n\
                    create database=1 1\ndrop a\\ b=1\n# CONTEXT-RETENTION-POLICY:\"a:b\"";
        assert_eq!(
            directives(body),
            [(1, Directive::Database("my home".into())), (8, Directive::Policy("a:b".into()))]
        );
    }

    #[test]
    fn statements_give_names_and_durations() {
        for (text, expected) in [
            ("CREATE DATABASE home", ("home", "", None, false)),
            (r#"CREATE DATABASE "my \"home" WITH NAME "default""#, ("my \"home", "default", None, false)),
            ("create database d with duration 168h0m0s shard duration 1d name w;", ("d", "w", Some(168), false)),
            ("CREATE RETENTION POLICY p ON d DURATION 2w REPLICATION 1 DEFAULT", ("d", "p", Some(336), true)),
            ("ALTER RETENTION POLICY p ON d DURATION INF", ("d", "p", Some(0), false)),
        ] {
            let [(1, Directive::Statement(change))] = &directives(text)[..] else { panic!("{text}") };
            let hours = change.retention.map(|retention| retention.nanos() / 3_600_000_000_000);
            assert_eq!((&*change.database, &*change.policy, hours, change.is_default), expected);
        }
        for text in ["DROP DATABASE d", "CREATE DATABASE \"d", "CREATE DATABASE d WITH DURATION x", "CREATE USER u"] {
            assert_eq!(directives(text), [(1, Directive::Unsupported)], "{text}");
        }
    }
}
