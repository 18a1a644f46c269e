//! Parses `--where`: conditions on tags and on values of fields, told apart by their operators and joined by `and`.
//!
//! Spaces around names and values are ignored, and quoted text is taken as it is. No part of the text is ever skipped,
//! because a delete with one condition less would delete more rows.

use meridian_proto::v1;
use meridian_types::Value;

/// The conditions of one `--where`, of which all must hold.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct All<T>(pub(crate) Vec<T>);

/// One condition, as it is sent.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Condition {
    Tag(v1::Matcher),
    Field(v1::Condition),
}

enum Operator {
    Tag(v1::MatchOp),
    Field(v1::CompareOp),
}

/// Operators, each before those that are a prefix of it.
const OPERATORS: [(&str, Operator); 10] = [
    ("!=", Operator::Tag(v1::MatchOp::NotEq)),
    ("!~", Operator::Tag(v1::MatchOp::NotRe)),
    ("=~", Operator::Tag(v1::MatchOp::Re)),
    ("==", Operator::Field(v1::CompareOp::Eq)),
    ("=", Operator::Tag(v1::MatchOp::Eq)),
    ("<>", Operator::Field(v1::CompareOp::NotEq)),
    ("<=", Operator::Field(v1::CompareOp::Le)),
    ("<", Operator::Field(v1::CompareOp::Lt)),
    (">=", Operator::Field(v1::CompareOp::Ge)),
    (">", Operator::Field(v1::CompareOp::Gt)),
];

/// A name or a value, and true if it was quoted.
type Text = (String, bool);

/// Reads conditions.
pub(super) fn conditions(text: &str) -> Result<All<Condition>, String> {
    let (mut all, mut rest) = (Vec::new(), Some(text));
    while let Some(text) = rest {
        let (condition, next) = condition(text)?;
        all.push(condition);
        rest = next;
    }
    Ok(All(all))
}

/// Reads conditions that must all be on tags.
pub(crate) fn matchers(text: &str) -> Result<All<v1::Matcher>, String> {
    let matcher = |condition| match condition {
        Condition::Tag(matcher) => Ok(matcher),
        Condition::Field(on) => Err(format!(
            "the condition on {:?} is one on the value of a field, and only tags can have one here: write TAG=VALUE",
            on.field
        )),
    };
    conditions(text)?.0.into_iter().map(matcher).collect::<Result<_, _>>().map(All)
}

/// Formats a condition on a tag so that it can be typed again.
pub(crate) fn written(matcher: &v1::Matcher) -> String {
    let is_it = |operator: &Operator| matches!(operator, Operator::Tag(op) if *op == matcher.op());
    let sign = OPERATORS.iter().find(|(_, operator)| is_it(operator)).map_or("=", |(sign, _)| sign);
    let is_plain = |c: char| c.is_alphanumeric() || "_.-:/".contains(c);
    let is_bare = !matcher.tag.is_empty() && matcher.tag.chars().all(is_plain) && !is_joint(&matcher.tag);
    let name = if is_bare { matcher.tag.clone() } else { quoted(&matcher.tag) };
    format!("{name}{sign}{}", quoted(&matcher.value))
}

fn quoted(text: &str) -> String {
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Parses the first condition. Also returns the text after the `and` that follows it, if there is one.
fn condition(text: &str) -> Result<(Condition, Option<&str>), String> {
    let ((name, is_quoted), behind) = name(text)?;
    let found = OPERATORS.iter().find(|(sign, _)| behind.starts_with(sign));
    let (sign, operator) = found.ok_or_else(|| no_operator(text))?;
    if name.is_empty() && !is_quoted {
        return Err("the name is missing: write TAG=VALUE or FIELD>VALUE".into());
    }
    let (value, next) = value(&behind[sign.len()..])?;
    let condition = match operator {
        Operator::Tag(op) => Condition::Tag(v1::Matcher { tag: name, op: (*op).into(), value: value.0 }),
        Operator::Field(op) => {
            let value = v1::Cell::from(Some(literal(value)));
            Condition::Field(v1::Condition { field: name, op: (*op).into(), value: Some(value) })
        }
    };
    Ok((condition, next))
}

/// Parses the name at the start. Also returns the rest, from the operator on.
fn name(text: &str) -> Result<(Text, &str), String> {
    if let Some((name, behind)) = in_quotes(text.trim_start())? {
        return Ok(((name, true), behind.trim_start()));
    }
    let is_operator = |at: &usize| OPERATORS.iter().any(|(sign, _)| text[*at..].starts_with(sign));
    let end = text.char_indices().map(|(at, _)| at).find(is_operator).ok_or_else(|| no_operator(text))?;
    let (name, behind) = text.split_at(end);
    match joint(name) {
        Some((before, ..)) => Err(no_operator(before)),
        None => Ok(((name.trim().to_owned(), false), behind)),
    }
}

/// Parses the value after an operator. Also returns the text after the `and` that follows it, if there is one.
fn value(text: &str) -> Result<(Text, Option<&str>), String> {
    let Some((value, behind)) = in_quotes(text.trim_start())? else {
        let (value, next) = before_and(text)?;
        return Ok(((value.trim().to_owned(), false), next));
    };
    let (between, next) = before_and(behind)?;
    if !between.trim().is_empty() {
        let between = between.trim();
        return Err(format!(
            "{between:?} follows a closing quote: join conditions by `and`, and write a quote inside as \\\""
        ));
    }
    Ok(((value, true), next))
}

/// Splits the text at the next `and`: returns the part before it, and the part after it if there is an `and`.
fn before_and(text: &str) -> Result<(&str, Option<&str>), String> {
    match joint(text) {
        None => Ok((text, None)),
        Some((before, word, behind)) if word.eq_ignore_ascii_case("and") => Ok((before, Some(behind))),
        Some((_, "&&", _)) => Err("conditions are joined by `and`, not by &&".into()),
        Some(_) => {
            Err("conditions cannot be joined by `or`: for several values of a tag query with TAG=~'a|b', else run the \
                 command once for each side; a value with such a word must be in double quotes"
                .into())
        }
    }
}

fn is_joint(word: &str) -> bool {
    ["and", "or", "&&", "||"].iter().any(|joint| word.eq_ignore_ascii_case(joint))
}

/// Finds the first word that joins conditions. Returns it with the text before and after it.
fn joint(text: &str) -> Option<(&str, &str, &str)> {
    text.char_indices().filter(|(_, c)| c.is_whitespace()).find_map(|(at, blank)| {
        let (before, behind) = (&text[..at], &text[at + blank.len_utf8()..]);
        let word = behind.split(char::is_whitespace).next().filter(|word| is_joint(word))?;
        Some((before, word, &behind[word.len()..]))
    })
}

/// Parses quoted text at the start, and returns it with the rest. Returns `None` if the text does not begin with a
/// quote. A backslash escapes a quote or another backslash. Anywhere else it stands for itself, as patterns need it.
fn in_quotes(text: &str) -> Result<Option<(String, &str)>, String> {
    let Some(quote) = text.chars().next().filter(|first| matches!(first, '"' | '\'')) else { return Ok(None) };
    let (mut inside, mut chars) = (String::new(), text.char_indices().skip(1).peekable());
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => {
                let escaped = chars.next_if(|(_, next)| *next == quote || *next == '\\');
                inside.push(escaped.map_or(c, |(_, escaped)| escaped));
            }
            _ if c == quote => return Ok(Some((inside, &text[at + 1..]))),
            _ => inside.push(c),
        }
    }
    Err(format!(
        "the quote before {:?} is not closed: end it with {quote}, and write one that is meant as \"\\{quote}\"",
        &text[1..]
    ))
}

fn no_operator(text: &str) -> String {
    format!(
        "{:?} has no operator: write TAG=VALUE, TAG!=VALUE, TAG=~REGEX, TAG!~REGEX, or FIELD>VALUE with one of > >= < \
         <= == <>; a value with `and` in it must be in double quotes",
        text.trim()
    )
}

/// Parses a number, `true` or `false`. Anything else is text, and so is anything quoted.
fn literal((text, is_quoted): Text) -> Value {
    if is_quoted {
        return Value::Str(text);
    }
    if let Ok(value) = text.parse::<bool>() {
        return Value::Bool(value);
    }
    if let Ok(value) = text.parse::<i64>() {
        return Value::I64(value);
    }
    if let Ok(value) = text.parse::<u64>() {
        return Value::U64(value);
    }
    // Rust would parse `nan` and `infinity` as floats, but people mean them as words. `+Inf`, as we print it, is a
    // float.
    if !text.starts_with(char::is_alphabetic)
        && let Ok(value) = text.parse::<f64>()
    {
        return Value::F64(value);
    }
    Value::Str(text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn tag(tag: &str, op: v1::MatchOp, value: &str) -> Condition {
        Condition::Tag(v1::Matcher { tag: tag.into(), op: op.into(), value: value.into() })
    }

    fn field(field: &str, op: v1::CompareOp, value: Value) -> Condition {
        Condition::Field(v1::Condition { field: field.into(), op: op.into(), value: Some(Some(value).into()) })
    }

    #[test]
    fn conditions_as_people_write_them() {
        use v1::{CompareOp, MatchOp};
        let host = || tag("host", MatchOp::NotEq, "a");
        for text in ["host!=a", "host != a", " host  !=  a ", "host!=\"a\"", "host != 'a'", "\"host\" != \"a\""] {
            assert_eq!(conditions(text), Ok(All(vec![host()])), "{text}");
        }
        let usage = || field("usage", CompareOp::Gt, Value::F64(0.9));
        for text in ["host!=a and usage>0.9", "host != \"a\" AND usage > 0.9", "host!='a'  And\tusage>0.9"] {
            assert_eq!(conditions(text), Ok(All(vec![host(), usage()])), "{text}");
        }
        for (text, one) in [
            ("az=", tag("az", MatchOp::Eq, "")),
            ("az=\"\"", tag("az", MatchOp::Eq, "")),
            ("host=and", tag("host", MatchOp::Eq, "and")),
            ("host=rock \"and\" roll", tag("host", MatchOp::Eq, "rock \"and\" roll")),
            ("host=\"rock and roll = a>b\"", tag("host", MatchOp::Eq, "rock and roll = a>b")),
            ("\"my and=tag\"=1", tag("my and=tag", MatchOp::Eq, "1")),
            ("my tag=1", tag("my tag", MatchOp::Eq, "1")),
            (r#"host=~"web\.\d \"x\" \\""#, tag("host", MatchOp::Re, r#"web\.\d "x" \"#)),
            ("state<>\"1 or 2\"", field("state", CompareOp::NotEq, Value::Str("1 or 2".into()))),
            ("state == '42'", field("state", CompareOp::Eq, Value::Str("42".into()))),
        ] {
            assert_eq!(conditions(text), Ok(All(vec![one])), "{text}");
        }
    }

    #[test]
    fn what_is_no_condition_is_refused_with_its_part() {
        for (text, part) in [
            ("host=a or host=b", "once for each side"),
            ("host=\"a\" OR host=b", "TAG=~'a|b'"),
            ("host=a || host=b", "`or`"),
            ("host=a && az=b", "not by &&"),
            ("host", "\"host\" has no operator"),
            ("host=rock and roll", "\"roll\" has no operator"),
            ("host=a and", "\"\" has no operator"),
            ("host and az=b", "\"host\" has no operator"),
            ("=a", "the name is missing"),
            ("host=a and =b", "the name is missing"),
            ("host=\"a", "the quote before \"a\" is not closed"),
            ("\"host=a", "is not closed"),
            ("host='s-Hertogenbosch", "is not closed"),
            ("host=\"a\" az=b", "\"az=b\" follows a closing quote"),
            ("\"host\"", "has no operator"),
        ] {
            let refused = conditions(text).expect_err(text);
            assert!(refused.contains(part), "{text}: {refused}");
        }
        let refused = matchers("host=a and usage>1").expect_err("a field");
        assert!(refused.contains("\"usage\" is one on the value of a field"), "{refused}");
    }

    proptest! {
        #[test]
        fn what_is_printed_reads_back(
            all in prop::collection::vec(("(.{1,9}|and|[a-z]{1,4})", 1_i32..5, "(.{0,9}| or |[\"'\\\\ a]{0,5})"), 1..4),
        ) {
            let all: Vec<_> = all.into_iter().map(|(tag, op, value)| v1::Matcher { tag, op, value }).collect();
            let text = all.iter().map(written).collect::<Vec<_>>().join(" and ");
            prop_assert_eq!(matchers(&text), Ok(All(all)), "{}", text);
        }

        #[test]
        fn any_text_is_read_or_refused(text: String) {
            drop(conditions(&text));
        }
    }
}
