//! Gives errors a code and an SQLSTATE. Our own travel through DataFusion as external ones.

use datafusion::arrow::error::ArrowError;
use datafusion::common::{DataFusionError, SchemaError};
use datafusion::sql::sqlparser::parser::ParserError;
use meridian_sql_wire::SqlError;
use meridian_types::Code;
use meridian_types::limits::SQL_POOL_BYTES_MAX;
use regex::Regex;

/// Longer messages are cut. They may quote a whole statement.
const MESSAGE_BYTES_MAX: usize = 2_000;
/// Columns that an error lists.
const LISTED_MAX: usize = 30;

const CORRELATION_REMEDY: &str = "a subquery is not supported in this place: move it into WITH, or into the columns";

/// Patterns in the messages of DataFusion and Arrow, and what users read in their place.
const INTERNALS: [(&str, &str); 24] = [
    (r"(?s)\n.*|\s*(This issue was|You might need|Candidate functions|Please file|please file).*", ""),
    (r"(Error during planning|Execution error|Internal error|Arrow error|Invalid argument error|Compute error): ", ""),
    (r"Unsupported (ast node in sqltorel:|ast node|SQL type|SQL unary operator|SQL binary operator) (\w+).*", "$2"),
    (r"(?s)Failed to coerce arguments to satisfy a call to '(\w+)'.*", "function $1 does not take these types"),
    (
        r"(?s)Function '\w+' failed to match any signature.*argument types '(.*)'.*",
        "function $1 does not exist: a value of that type needs a cast, as in value::float",
    ),
    (r"There is only support Literal types for field at idx.*", "the offset and the default must be constants"),
    (r"Unsupported binary operator: \w+.*", "this operator"),
    (r"While expanding wildcard, ", ""),
    (r#"Utf8\("([^"]*)"\)"#, "'$1'"),
    (r"(?:U?Int|Float)\d+\(([-\d.]+)\)", "$1"),
    (r#"Timestamp\(\w+, (Some\()?"[^"]*"\)?\)"#, "timestamptz"),
    (r"Timestamp\(\w+(, None)?\)", "timestamp"),
    (r"(Interval|Duration)\(\w+\)", "interval"),
    (r"Time\d+\(\w+\)", "time"),
    (r"\b(LargeBinary|UInt64|Decimal\d+\([^)]*\))", "numeric"),
    (r"\b(Large)?Utf8(View)?\b", "text"),
    (r"\bInt64\b", "bigint"),
    (r"\bU?Int(8|16|32)\b", "integer"),
    (r"\bFloat(32|64)\b", "double precision"),
    (r"\bDate32\b", "date"),
    (r"\b(Large)?List\(([\w ]+)[^)]*\)", "$2[]"),
    (r"\b_(typed|negative)\b|cast_to_[\w ]+|by_value|\x01\w*", ""),
    (r"DataFusion|[Aa]rrow", "SQL"),
    (r"(?s)\s*\w*\(?\w+ \{.*", ""),
];

pub(crate) fn external(error: SqlError) -> DataFusionError {
    DataFusionError::External(Box::new(error))
}

/// Makes the error for a mistake in a statement.
pub(crate) fn invalid(sqlstate: &str, message: impl Into<String>) -> DataFusionError {
    external(SqlError::new(Code::BadQuery, sqlstate, message))
}

pub(crate) fn unsupported(message: impl Into<String>) -> DataFusionError {
    external(SqlError::unsupported(message))
}

pub(crate) fn over_limit(message: impl Into<String>) -> DataFusionError {
    external(SqlError::new(Code::OverLimit, "54000", message))
}

pub(crate) fn syntax(error: ParserError) -> DataFusionError {
    match error {
        ParserError::RecursionLimitExceeded => over_limit("the statement is nested too deeply: simplify it"),
        ParserError::TokenizerError(text) | ParserError::ParserError(text) => {
            // A few messages of the parser show the structure of a token.
            let place = text.rfind(" at Line: ").map_or("", |start| &text[start..]);
            let shows_token = text.contains("Word(Word {") || text.contains("for token ");
            invalid("42601", if shows_token { format!("syntax error{place}") } else { format!("syntax error: {text}") })
        }
    }
}

/// True if two columns of a step of the plan have one name.
pub(crate) fn is_name_clash(error: &DataFusionError) -> bool {
    let DataFusionError::SchemaError(inner, _) = error.find_root() else { return false };
    matches!(**inner, SchemaError::DuplicateUnqualifiedField { .. })
}

/// True if an expression uses a name that its tables lack, or that is not among the groups.
pub(crate) fn names_no_input(error: &DataFusionError) -> bool {
    match error.find_root() {
        DataFusionError::SchemaError(inner, _) => matches!(**inner, SchemaError::FieldNotFound { .. }),
        other => other.message().contains("GROUP BY"),
    }
}

/// Takes Arrow's types and Rust's structures out of a message of DataFusion.
fn without_internals(text: &str) -> String {
    INTERNALS.iter().fold(text.to_owned(), |text, (pattern, plain)| {
        Regex::new(pattern).expect("these patterns are valid").replace_all(&text, *plain).into_owned()
    })
}

/// Keeps DataFusion's suggestion only if it begins like the name.
fn unknown_function(text: &str) -> String {
    let mut names = text.split('\'').skip(1).step_by(2);
    let name = names.next().unwrap_or_default();
    match names.next().filter(|near| name.get(..3).is_some_and(|start| near.starts_with(start))) {
        Some(near) => format!("function {name} does not exist: did you mean {near}?"),
        None => format!("function {name} does not exist: docs/reference/sql-functions.md lists all"),
    }
}

/// Returns an error as the client sees it.
pub(crate) fn for_client(error: &DataFusionError) -> SqlError {
    let query = |sqlstate, text: &str| SqlError::new(Code::BadQuery, sqlstate, without_internals(text));
    let mut error = match error.find_root() {
        DataFusionError::External(inner) => {
            inner.downcast_ref().cloned().unwrap_or_else(|| query("22000", &inner.to_string()))
        }
        DataFusionError::SchemaError(inner, _) => match &**inner {
            SchemaError::FieldNotFound { field, valid_fields } => {
                let names = valid_fields.iter().map(|column| &*column.name);
                let names = names.filter(|name| !name.contains(crate::output::COLUMN_MARK));
                let text = format!("column {:?} does not exist{}", field.flat_name(), hint(&field.name, names));
                SqlError::new(Code::BadQuery, "42703", text)
            }
            other => query("42702", &other.to_string()),
        },
        DataFusionError::ArrowError(inner, _) => match &**inner {
            ArrowError::DivideByZero => query("22012", "division by zero"),
            ArrowError::ArithmeticOverflow(text) => query("22003", &format!("number out of range: {text}")),
            ArrowError::CastError(text) | ArrowError::ParseError(text) => query("22P02", text),
            other => query("22000", &other.to_string()),
        },
        DataFusionError::ResourcesExhausted(_) => {
            let text = format!(
                "the statement holds more than {} MiB in sorts, joins and groups: ask for a shorter range or fewer \
                 series, or aggregate first",
                SQL_POOL_BYTES_MAX >> 20
            );
            SqlError::new(Code::OverLimit, "53200", text)
        }
        DataFusionError::NotImplemented(text) if text.starts_with("Physical plan does not support") => {
            query("0A000", CORRELATION_REMEDY)
        }
        DataFusionError::Plan(text) if text.starts_with("Invalid function") => query("42883", &unknown_function(text)),
        DataFusionError::NotImplemented(text) => query("0A000", &format!("not supported: {text}")),
        DataFusionError::SQL(inner, _) => query("42601", &inner.to_string()),
        // Our own error about the types of arguments is inside its text.
        DataFusionError::Plan(text) => match text.split_once("External error: ") {
            Some((_, own)) => query("42883", own.split(". No function").next().unwrap_or(own)),
            None if text.contains("GROUP BY") => query("42803", text),
            None => query("42000", text),
        },
        DataFusionError::Execution(text) => query("22000", text),
        // DataFusion calls some mistakes of users internal, such as an argument of the wrong type.
        DataFusionError::Internal(text) => query("XX000", text),
        other => query("XX000", &other.to_string()),
    };
    error.message.truncate(error.message.floor_char_boundary(MESSAGE_BYTES_MAX));
    error
}

/// Returns the end of a message about a name that does not exist, given those that do.
pub(crate) fn hint<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> String {
    let known: Vec<&str> = known.collect();
    let is_meant = |other: &&&str| {
        **other != name && other.split("::").next().is_some_and(|own| own.to_lowercase() == name.to_lowercase())
    };
    match known.iter().find(is_meant) {
        Some(meant) => format!(": write \"{}\", with the quotes", meant.replace('"', "\"\"")),
        None if known.is_empty() => String::new(),
        None if let Some(meant) = meridian_types::closest_name(name, known.iter().copied()) => {
            format!("; did you mean {meant:?}?")
        }
        None => {
            let more = if known.len() > LISTED_MAX { ", and more" } else { "" };
            format!(": those that exist are {}{more}", known[..known.len().min(LISTED_MAX)].join(", "))
        }
    }
}
