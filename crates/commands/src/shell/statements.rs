//! Cuts the input of the shell into commands and statements. Knows of each language only its quotes and comments.

use meridian_sql_wire::{QuoteEscape, block_comment, quoted, sql_comment, sql_quoted, sql_word_length};

use super::ShellLanguage::{self, Flux, Influxql, Promql, Sql};

/// Commands of `influx` and `mysql` that people type without a backslash, and without an argument.
const BARE_COMMANDS: [&str; 3] = ["exit", "help", "quit"];
/// Words with which a statement of InfluxQL begins.
const INFLUXQL_VERBS: [&str; 8] = ["alter", "create", "delete", "drop", "explain", "kill", "select", "show"];

/// The origin of the input.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum InputSource {
    /// Only a semicolon ends a statement, so that a DELETE never runs before its WHERE is typed.
    Terminal,
    /// Scripts for `influx` have a statement on each line, and no semicolons.
    Script,
}

/// One thing to run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ShellInput<'a> {
    /// A line for the shell itself.
    Command(&'a str),
    /// A statement, without its semicolon.
    Statement(&'a str),
    /// A statement that the input ends in.
    Unfinished(&'a str),
    /// The part of a statement before a command. It must not run.
    Interrupted(&'a str),
}

impl<'a> ShellInput<'a> {
    pub(super) fn text(self) -> &'a str {
        let (Self::Command(text) | Self::Statement(text) | Self::Unfinished(text) | Self::Interrupted(text)) = self;
        text
    }
}

/// Returns the first thing to run, and the text after it. `None` if only spaces and comments are left.
pub(super) fn next_input(text: &str, language: ShellLanguage, source: InputSource) -> Option<(ShellInput<'_>, &str)> {
    let mut text = text;
    loop {
        text = text.trim_start_matches(|c: char| c.is_whitespace() || c == ';');
        match comment_length(text, language) {
            Some(length) => text = &text[length..],
            None if text.is_empty() => return None,
            None => break,
        }
    }
    if let Some(length) = command_length(text, language) {
        return Some((ShellInput::Command(text[..length].trim_end()), &text[length..]));
    }
    let Some(length) = statement_length(text, language, source) else {
        return Some((ShellInput::Unfinished(text.trim_end()), ""));
    };
    let (statement, after) = (text[..length].trim_end(), &text[length..]);
    let is_interrupted = after.trim_start().starts_with('\\');
    Some((if is_interrupted { ShellInput::Interrupted(statement) } else { ShellInput::Statement(statement) }, after))
}

/// True if Enter should run what is typed, and not begin another line.
pub(super) fn is_complete(mut text: &str, language: ShellLanguage) -> bool {
    while let Some((input, after)) = next_input(text, language, InputSource::Terminal) {
        match input {
            ShellInput::Unfinished(_) => return false,
            ShellInput::Interrupted(_) => return true,
            _ => text = after,
        }
    }
    true
}

/// True for a statement that deletes rows, and has no `WHERE`.
pub(super) fn is_unbounded_delete(statement: &str, language: ShellLanguage) -> bool {
    let (mut rest, mut tokens) = (statement, Vec::<&str>::new());
    while let Some(first) = rest.chars().next() {
        let comment = comment_length(rest, language);
        let length = comment.or_else(|| token_length(rest, tokens.last().unwrap_or(&""), language));
        let (token, after) = rest.split_at(length.unwrap_or(rest.len()));
        tokens.extend((comment.is_none() && !first.is_whitespace()).then_some(token));
        rest = after;
    }
    let is_at = |place: usize, word: &str| tokens.get(place).is_some_and(|token| token.eq_ignore_ascii_case(word));
    matches!(language, Sql | Influxql)
        && (is_at(0, "delete") || is_at(0, "drop") && is_at(1, "series"))
        && !(0..tokens.len()).any(|place| is_at(place, "where"))
}

/// Returns the length of the command with which the text begins, if there is one. It ends with its line, or at a
/// semicolon outside of quotes.
fn command_length(text: &str, language: ShellLanguage) -> Option<usize> {
    let line = text.split('\n').next().unwrap_or_default();
    let is_insert = line.split_whitespace().next().is_some_and(|word| word.eq_ignore_ascii_case("insert"));
    if is_insert && language == Influxql {
        // Line protocol may have semicolons anywhere. Only one at its end cannot belong to it.
        return Some(line.trim_end().trim_end_matches(';').len());
    }
    let command = &line[..statement_length(line, language, InputSource::Terminal).unwrap_or(line.len())];
    let mut words = command.split_whitespace();
    let (first, second) = (words.next().unwrap_or_default().to_ascii_lowercase(), words.next());
    // Flux may have a variable of such a name, and PromQL a metric.
    let is_command = match second {
        _ if first.starts_with('\\') => true,
        None => BARE_COMMANDS.contains(&&*first),
        Some(_) if first == "describe" => matches!(language, Sql | Influxql),
        Some(name) if first == "use" => name.starts_with(|c: char| c.is_alphanumeric() || "_\"'".contains(c)),
        Some(_) => first == "precision" && language == Influxql,
    };
    is_command.then_some(command.len())
}

/// Returns the place of the semicolon, or of the line that begins something else.
fn statement_length(text: &str, language: ShellLanguage, source: InputSource) -> Option<usize> {
    let (mut at, mut depth, mut last_token) = (0, 0_i64, "");
    let has_line_statements = language == Influxql && source == InputSource::Script;
    while let Some(first) = text[at..].chars().next() {
        let rest = &text[at..];
        if let Some(length) = comment_length(rest, language) {
            at += length;
            continue;
        }
        let length = match first {
            ';' => return Some(at),
            '\n' if rest[1..].trim_start_matches([' ', '\t']).starts_with('\\') => return Some(at),
            '\n' if has_line_statements && depth <= 0 && begins_statement(&rest[1..], last_token) => return Some(at),
            _ => token_length(rest, last_token, language)?,
        };
        depth += i64::from("([{".contains(first)) - i64::from(")]}".contains(first));
        if !first.is_whitespace() {
            last_token = &rest[..length];
        }
        at += length;
    }
    None
}

/// True if a line of a script in InfluxQL does not continue the statement before it.
fn begins_statement(text: &str, last_token: &str) -> bool {
    let verb = text.lines().next().and_then(|line| line.split_whitespace().next()).unwrap_or_default();
    let is_one_of = |word: &str, known: &[&str]| known.iter().any(|one| one.eq_ignore_ascii_case(word));
    let is_inner = is_one_of(last_token, &["begin", "explain", "analyze"]);
    !is_inner && (is_one_of(verb, &INFLUXQL_VERBS) || command_length(text, Influxql).is_some())
}

/// Returns the length of the quoted text, word or sign with which a text begins. `None` if a quote is not closed.
fn token_length(text: &str, last_token: &str, language: ShellLanguage) -> Option<usize> {
    let first = text.chars().next()?;
    let enclosed = match first {
        _ if language == Sql => sql_quoted(text),
        '\'' | '"' => Some(quoted(text, QuoteEscape::Backslash)),
        '`' if language == Promql => Some(quoted(text, QuoteEscape::None)),
        '/' if may_be_pattern(last_token, language) => Some(quoted(text, QuoteEscape::Backslash)),
        _ => None,
    };
    if let Some(enclosed) = enclosed {
        return enclosed.is_closed.then_some(enclosed.length);
    }
    let word_length = match language {
        Sql => sql_word_length(text),
        _ => is_word(first).then(|| text.find(|c| !is_word(c)).unwrap_or(text.len())),
    };
    Some(word_length.unwrap_or(first.len_utf8()))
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

/// A comment that is never closed counts as none, so that the server reports it.
fn comment_length(text: &str, language: ShellLanguage) -> Option<usize> {
    let line_length = |mark| text.starts_with(mark).then(|| text.find('\n').unwrap_or(text.len()));
    let comment = match language {
        Sql => sql_comment(text)?,
        Influxql if text.starts_with("/*") => block_comment(text, false)?,
        Influxql => return line_length("--"),
        Flux => return line_length("//"),
        Promql => return line_length("#"),
    };
    comment.is_closed.then_some(comment.length)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn split(mut text: &str, language: ShellLanguage) -> Vec<&str> {
        let mut all = Vec::new();
        while let Some((input, after)) = next_input(text, language, InputSource::Script) {
            assert!(after.len() < text.len());
            all.push(input.text());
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
    fn sql_has_dollar_quotes_escapes_and_nested_comments() {
        for statement in ["SELECT $$c;d$$, $t$;$$;$t$, $1, a$b$", r"SELECT E'x\';y', e '\'", "SELECT 1 /* /* */ ; */"] {
            assert_eq!(split(&format!("{statement}; b"), Sql), [statement, "b"]);
        }
    }

    #[test]
    fn sql_ends_where_the_server_ends_it() {
        for statement in [r"SELECT E'a''b\';c'", "SELECT $1$", "SELECT a$$b$", "SELECT -- a\r1"] {
            let script = format!("{statement}; b");
            assert_eq!(split(&script, Sql), [statement, "b"]);
            assert_eq!(meridian_sql_wire::split_statements(&script), [statement, "b"]);
        }
    }

    #[test]
    fn a_command_ends_at_a_semicolon_unless_it_has_line_protocol() {
        let script = "USE a; SHOW SERIES\nuse \"b;\"; -- c\nprecision s\ninsert m,t=; v=1;\n";
        let expected = ["USE a", "SHOW SERIES", "use \"b;\"", "precision s", "insert m,t=; v=1"];
        assert_eq!(split(script, Influxql), expected);
    }

    #[test]
    fn only_a_semicolon_runs_what_is_typed() {
        let typed = ["", "SELECT 1;", "\\d", "quit", "SELECT 1; -- a", "SELECT 1", "SELECT 1\n", "SELECT ';", "a; b"];
        assert_eq!(
            typed.map(|text| is_complete(text, Sql)),
            [true, true, true, true, true, false, false, false, false]
        );
        assert!(!is_complete("DELETE FROM m\nexit", Influxql));
        for source in [InputSource::Terminal, InputSource::Script] {
            let input = next_input("DELETE FROM m\n\\d m", Influxql, source).unwrap().0;
            assert_eq!(input, ShellInput::Interrupted("DELETE FROM m"));
        }
    }

    #[test]
    fn only_a_real_where_bounds_a_delete() {
        for language in [Sql, Influxql] {
            for text in ["DELETE FROM m", "delete\nfrom \"where\"", "DELETE FROM m -- WHERE a", "DROP SERIES FROM m"] {
                assert!(is_unbounded_delete(text, language), "{text}");
            }
            for text in ["DELETE FROM m/**/where a = 'b'", "SELECT 'delete'", "deleted", "DROP TABLE m", ""] {
                assert!(!is_unbounded_delete(text, language), "{text}");
            }
        }
        assert!(is_unbounded_delete("DELETE FROM /where/", Influxql) && !is_unbounded_delete("delete", Promql));
    }

    proptest! {
        #[test]
        fn any_text_is_split(text in "([;'\"`/*\\\\\n()é~#$-]|use|select|insert|e| ){0,40}") {
            for language in [Sql, Influxql, Flux, Promql] {
                prop_assert!(split(&text, language).iter().all(|one| !one.is_empty()));
                prop_assert!(!is_unbounded_delete(&text, language));
            }
        }
    }
}
