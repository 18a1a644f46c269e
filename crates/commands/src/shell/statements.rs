//! Cuts the input of the shell into commands and statements. Knows of each language only its quotes and comments.

use super::ShellLanguage::{self, Flux, Influxql, Promql, Sql};

/// Commands of `influx` and `mysql` that people type without a backslash.
const BARE_COMMANDS: [&str; 4] = ["exit", "help", "quit", "use"];
/// Words with which a statement of InfluxQL begins.
const INFLUXQL_VERBS: [&str; 8] = ["alter", "create", "delete", "drop", "explain", "kill", "select", "show"];

/// One thing to run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ShellInput<'a> {
    /// A line for the shell itself.
    Command(&'a str),
    /// A statement, without its semicolon.
    Statement(&'a str),
    /// A statement that the input ends in.
    Unfinished(&'a str),
}

/// Returns the first thing to run, and the text after it. `None` if only spaces and comments are left.
pub(super) fn next_input(text: &str, language: ShellLanguage) -> Option<(ShellInput<'_>, &str)> {
    let mut text = text;
    loop {
        text = text.trim_start_matches(|c: char| c.is_whitespace() || c == ';');
        match comment_length(text, language) {
            Some(length) => text = &text[length..],
            None if text.is_empty() => return None,
            None => break,
        }
    }
    let (line, after_line) = text.split_once('\n').unwrap_or((text, ""));
    if is_command(line) {
        return Some((ShellInput::Command(line.trim_end().trim_end_matches(';')), after_line));
    }
    Some(match statement_length(text, language) {
        Some(length) => (ShellInput::Statement(text[..length].trim_end()), &text[length..]),
        None => (ShellInput::Unfinished(text.trim_end()), ""),
    })
}

/// True if Enter should run what is typed, and not begin another line.
pub(super) fn is_complete(mut text: &str, language: ShellLanguage) -> bool {
    if text.ends_with('\n') {
        return true;
    }
    while let Some((input, after)) = next_input(text, language) {
        match input {
            ShellInput::Unfinished(_) => return false,
            _ => text = after,
        }
    }
    true
}

fn is_command(line: &str) -> bool {
    let mut words = line.trim_end().trim_end_matches(';').split_whitespace();
    let (first, second) = (words.next().unwrap_or_default().to_ascii_lowercase(), words.next());
    // Flux may have a variable of such a name, and PromQL a metric.
    let takes_name = second.is_some_and(|name| name.starts_with(|c: char| c.is_alphanumeric() || "_\"'".contains(c)));
    line.starts_with('\\')
        || BARE_COMMANDS.contains(&&*first) && if first == "use" { takes_name } else { second.is_none() }
}

/// Returns the place of the semicolon, or of the line that begins something else.
fn statement_length(text: &str, language: ShellLanguage) -> Option<usize> {
    let (mut at, mut depth, mut last_token) = (0, 0_i64, "");
    while let Some(first) = text[at..].chars().next() {
        let rest = &text[at..];
        if let Some(length) = comment_length(rest, language) {
            at += length;
            continue;
        }
        let length = match first {
            ';' => return Some(at),
            '\n' if depth <= 0 && begins_another(&rest[1..], last_token, language) => return Some(at),
            '\'' | '"' => quoted_length(rest, language != Sql)?,
            '`' if language == Promql => quoted_length(rest, false)?,
            '/' if may_be_pattern(last_token, language) => quoted_length(rest, true)?,
            _ if is_word(first) => rest.find(|c| !is_word(c)).unwrap_or(rest.len()),
            _ => first.len_utf8(),
        };
        depth += i64::from("([{".contains(first)) - i64::from(")]}".contains(first));
        if !first.is_whitespace() {
            last_token = &rest[..length];
        }
        at += length;
    }
    None
}

/// Scripts for `influx` have a statement on each line, and no semicolons.
fn begins_another(text: &str, last_token: &str, language: ShellLanguage) -> bool {
    let line = text.lines().next().unwrap_or_default();
    let verb = line.split_whitespace().next().unwrap_or_default();
    let is_one_of = |word: &str, known: &[&str]| known.iter().any(|one| one.eq_ignore_ascii_case(word));
    let is_inner = is_one_of(last_token, &["begin", "explain", "analyze"]);
    line.trim_start().starts_with('\\')
        || language == Influxql && !is_inner && (is_one_of(verb, &INFLUXQL_VERBS) || is_command(line))
}

fn may_be_pattern(last_token: &str, language: ShellLanguage) -> bool {
    let openers: &[&str] = match language {
        Influxql => &["~", "=", ",", "(", ".", "from", "by", "select"],
        Flux => &["~", "=", ",", "(", ":", "["],
        Sql | Promql => &[],
    };
    openers.iter().any(|opener| opener.eq_ignore_ascii_case(last_token))
}

fn is_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

/// Returns the length up to the quote that closes the first character. A doubled quote reads as two texts in a row.
fn quoted_length(text: &str, has_escapes: bool) -> Option<usize> {
    let mut bytes = text.bytes().enumerate();
    let (_, quote) = bytes.next()?;
    while let Some((at, byte)) = bytes.next() {
        if byte == quote {
            return Some(at + 1);
        } else if byte == b'\\' && has_escapes {
            bytes.next();
        }
    }
    None
}

/// A comment that is never closed counts as none, so that the server reports it.
fn comment_length(text: &str, language: ShellLanguage) -> Option<usize> {
    let line_mark = match language {
        Sql | Influxql => "--",
        Flux => "//",
        Promql => "#",
    };
    if text.starts_with(line_mark) {
        return Some(text.find('\n').unwrap_or(text.len()));
    }
    let inner = text.strip_prefix("/*").filter(|_| matches!(language, Sql | Influxql))?;
    Some(inner.find("*/")? + "/**/".len())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn split(mut text: &str, language: ShellLanguage) -> Vec<&str> {
        let mut all = Vec::new();
        while let Some((ShellInput::Command(one) | ShellInput::Statement(one) | ShellInput::Unfinished(one), after)) =
            next_input(text, language)
        {
            assert!(after.len() < text.len());
            all.push(one);
            text = after;
        }
        all
    }

    #[test]
    fn a_semicolon_ends_a_statement_outside_of_quotes_and_comments() {
        assert_eq!(
            split("-- it's; a\nSELECT 'a;''b\\' /* ; */, \"c;\"\nFROM t;;SELECT 2\n\\q\n", Sql),
            ["SELECT 'a;''b\\' /* ; */, \"c;\"\nFROM t", "SELECT 2", "\\q"]
        );
        assert_eq!(
            split("SELECT a / 2 FROM /it's;/; SHOW SERIES", Influxql),
            ["SELECT a / 2 FROM /it's;/", "SHOW SERIES"]
        );
        assert_eq!(
            split("use = \"\\\";\" // it's\n\nf(r: /;/);x", Flux),
            ["use = \"\\\";\" // it's\n\nf(r: /;/)", "x"]
        );
        assert_eq!(split("a{b=`\\`} # ;\n / 2; up", Promql), ["a{b=`\\`} # ;\n / 2", "up"]);
    }

    #[test]
    fn a_script_for_influx_needs_no_semicolons() {
        let inner = "CREATE CONTINUOUS QUERY q ON d BEGIN\nSELECT 1 FROM (\nSELECT 2) END";
        let script = format!("USE d\r\nSHOW SERIES\r\nFROM m\r\n{inner}\nexit\n");
        assert_eq!(split(&script, Influxql), ["USE d", "SHOW SERIES\r\nFROM m", inner, "exit"]);
    }

    #[test]
    fn enter_runs_after_a_semicolon_a_command_or_an_empty_line() {
        let typed = ["", "SELECT 1;", "SELECT 1\n", "\\d", "quit", "SELECT 1; -- a", "SELECT 1", "SELECT ';", "a; b"];
        assert_eq!(typed.map(|text| is_complete(text, Sql)), [true, true, true, true, true, true, false, false, false]);
    }

    proptest! {
        #[test]
        fn any_text_is_split(text in "([;'\"`/*\\\\\n()é~#-]|use|select| ){0,40}") {
            for language in [Sql, Influxql, Flux, Promql] {
                prop_assert!(split(&text, language).iter().all(|one| !one.is_empty()));
            }
        }
    }
}
