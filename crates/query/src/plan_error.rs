//! Reasons why a query is not a valid plan.

use meridian_types::{Code, FieldType, Value};

use crate::wire::DecodeError;
use crate::{Aggregate, Condition};

/// Reason why a query is not a valid plan.
#[derive(Clone, PartialEq, Debug, thiserror::Error)]
pub enum PlanError {
    /// An invalid name.
    #[error("{name:?} is an invalid name for {what}: names have 1 to 65535 bytes of UTF-8 without NUL")]
    BadName {
        /// Kind of thing that it should name.
        what: &'static str,
        /// The name.
        name: String,
    },
    /// A query without fields.
    #[error("the query names no field: name at least one")]
    NoFields,
    /// The same name twice in one list.
    #[error("{name:?} appears twice among {what}: name it once")]
    Twice {
        /// Name of the list.
        what: &'static str,
        /// The name.
        name: String,
    },
    /// Too many items in one list.
    #[error("{count} {what} are over the limit of {limit} per query: ask for fewer")]
    TooMany {
        /// Name of the list.
        what: &'static str,
        /// Number of items.
        count: usize,
        /// Limit on their number.
        limit: usize,
    },
    /// Windows without an aggregate.
    #[error("a window needs an aggregate: name one of count, sum, min, max, mean, first, last")]
    WindowWithoutAggregate,
    /// Windows of length zero.
    #[error("a window must be longer than 0s")]
    EmptyWindow,
    /// An aggregate that the field's type does not support.
    #[error(
        "{aggregate} does not apply to field {field:?} of type {field_type}: ask for count, first or last, or leave \
         it out"
    )]
    Unsupported {
        /// The aggregate.
        aggregate: Aggregate,
        /// The field.
        field: String,
        /// Type of the field.
        field_type: FieldType,
    },
    /// A function of numbers for a field of text.
    #[error("{function} is for numbers, and field {field:?} has text: name another field")]
    NoNumber {
        /// The field.
        field: String,
        /// Name of the function.
        function: &'static str,
    },
    /// A literal with which the values of a field cannot be compared.
    #[error(
        "field {field:?} is of type {field_type} and cannot be compared with {literal}, of type {literal_type}: give a \
         value of the field's type",
        field = .condition.field, literal = Literal(&.condition.value), literal_type = .condition.value.field_type()
    )]
    NotComparable {
        /// The condition.
        condition: Condition,
        /// Type of the field.
        field_type: FieldType,
    },
    /// A field to which the plan gives two types.
    #[error("the plan gives field {field:?} two types, {} and {}: this is a bug, report it", .types[0], .types[1])]
    TwoTypes {
        /// The field.
        field: String,
        /// Both types.
        types: [FieldType; 2],
    },
    /// Parts that exclude each other, or that name what is not there.
    #[error("the parts of the plan contradict each other: this is a bug, report it")]
    Contradiction,
    /// An unknown aggregate.
    #[error("unknown aggregate {0:?}: use one of count, sum, min, max, mean, first, last")]
    NoAggregate(String),
    /// A pattern over its limit.
    #[error("the pattern for tag {tag:?} has {bytes} bytes, over the limit of {limit}: use a shorter one")]
    PatternTooLong {
        /// The tag.
        tag: String,
        /// Size of the pattern.
        bytes: usize,
        /// Limit on that size.
        limit: usize,
    },
    /// A pattern that is malformed or too large once compiled.
    #[error("the pattern for tag {tag:?} cannot be used: {reason}")]
    BadPattern {
        /// The tag.
        tag: String,
        /// Error of the regex library.
        reason: Box<regex::Error>,
    },
    /// Bytes that are not a valid plan.
    #[error("the plan cannot be read: {0}")]
    Bytes(#[from] DecodeError),
}

/// Prints a value as users write it.
struct Literal<'a>(&'a Value);

impl std::fmt::Display for Literal<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            Value::F64(v) => write!(f, "{v:?}"),
            Value::I64(v) => write!(f, "{v}"),
            Value::U64(v) => write!(f, "{v}"),
            Value::Bool(v) => write!(f, "{v}"),
            Value::Str(v) => write!(f, "{v:?}"),
        }
    }
}

impl PlanError {
    /// Returns the stable code of this error.
    pub fn code(&self) -> Code {
        match self {
            Self::TooMany { .. } | Self::PatternTooLong { .. } => Code::OverLimit,
            Self::Bytes(error) => error.code(),
            _ => Code::BadQuery,
        }
    }
}
