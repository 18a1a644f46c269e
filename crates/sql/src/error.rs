//! Gives errors a code and an SQLSTATE. Our own travel through DataFusion as external ones.

use datafusion::arrow::error::ArrowError;
use datafusion::common::{DataFusionError, SchemaError};
use datafusion::sql::sqlparser::parser::ParserError;
use meridian_sql_wire::SqlError;
use meridian_types::Code;
use meridian_types::limits::SQL_POOL_BYTES_MAX;

/// Longer messages are cut. They may quote a whole statement.
const MESSAGE_BYTES_MAX: usize = 2_000;
/// Columns that an error lists.
const LISTED_MAX: usize = 30;

const CORRELATION_REMEDY: &str = "this subquery cannot become a join: compare its columns with those of the outer \
    query only by =, and without LIMIT in LATERAL, or use ASOF JOIN, DISTINCT ON or a window function";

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
            invalid("42601", format!("syntax error: {text}"))
        }
    }
}

/// True if two columns of a step of the plan have one name.
pub(crate) fn is_name_clash(error: &DataFusionError) -> bool {
    let DataFusionError::SchemaError(inner, _) = error.find_root() else { return false };
    matches!(**inner, SchemaError::DuplicateUnqualifiedField { .. })
}

/// Keeps DataFusion's suggestion only if it begins like the name.
fn unknown_function(text: &str) -> String {
    let mut names = text.split('\'').skip(1).step_by(2);
    let name = names.next().unwrap_or_default();
    match names.next().filter(|near| name.get(..3).is_some_and(|start| near.starts_with(start))) {
        Some(near) => format!("function {name} does not exist: did you mean {near}?"),
        None => format!("function {name} does not exist: docs/reference/sql.md says which do"),
    }
}

/// Returns an error as the client sees it.
pub(crate) fn for_client(error: &DataFusionError) -> SqlError {
    let query = |sqlstate, text: &str| SqlError::new(Code::BadQuery, sqlstate, text);
    let mut error = match error.find_root() {
        DataFusionError::External(inner) => {
            inner.downcast_ref().cloned().unwrap_or_else(|| query("22000", &inner.to_string()))
        }
        DataFusionError::SchemaError(inner, _) => match &**inner {
            SchemaError::FieldNotFound { field, valid_fields } => {
                let names = valid_fields.iter().map(|column| &*column.name);
                query("42703", &format!("column {:?} does not exist{}", field.flat_name(), hint(&field.name, names)))
            }
            other => query("42702", &other.to_string()),
        },
        DataFusionError::ArrowError(inner, _) => match &**inner {
            ArrowError::DivideByZero => query("22012", "division by zero"),
            ArrowError::ArithmeticOverflow(text) => query("22003", &format!("number out of range: {text}")),
            ArrowError::CastError(text) | ArrowError::ParseError(text) => query("22P02", text),
            ArrowError::InvalidArgumentError(text) if text.contains("declared as non-nullable") => {
                query("23502", "time cannot be NULL: give a time, or leave the column out for the present")
            }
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
        DataFusionError::NotImplemented(text) if text.starts_with("Physical plan does not support logical") => {
            query("0A000", CORRELATION_REMEDY)
        }
        DataFusionError::Plan(text) if text.starts_with("Invalid function") => query("42883", &unknown_function(text)),
        DataFusionError::NotImplemented(text) => query("0A000", &format!("not supported: {text}")),
        DataFusionError::SQL(inner, _) => query("42601", &inner.to_string()),
        // Our own error about the types of arguments is inside its text.
        DataFusionError::Plan(text) => match text.split_once("External error: ") {
            Some((_, own)) => query("42883", own.split(". No function").next().unwrap_or(own)),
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
            format!(": there are {}{more}", known[..known.len().min(LISTED_MAX)].join(", "))
        }
    }
}
