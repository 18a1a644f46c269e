//! The tree of InfluxQL statements.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::tz::TimeZone;
use meridian_language::{Kind, Name, Pattern, Scalar, Span};
use meridian_query::Matcher;
use meridian_types::{PolicyChange, TimeRange, Timestamp};

use crate::cover::{Cover, GroupTags};

/// A statement.
#[derive(Clone, Debug)]
pub(crate) enum Statement {
    Select(Box<Select>),
    /// `SELECT … INTO`.
    Into {
        select: Box<Select>,
        target: IntoTarget,
        /// Set if only those values are written that differ from the target.
        compared: Option<Comparison>,
    },
    /// A `SELECT` whose rows go to the router. No text stands for it.
    Find {
        select: Box<Select>,
        wanted: WantedValues,
    },
    CreateContinuous(Box<ContinuousStatement>),
    DropContinuous {
        database: Name,
        name: Name,
    },
    Show(Show),
    /// `CREATE DATABASE`, and statements about a retention policy.
    Policy(PolicyChange),
    DropDatabase(Name),
    DropMeasurement(Name),
    KillQuery(u64),
    /// `DELETE` and `DROP SERIES`.
    Delete {
        sources: Vec<MeasurementSource>,
        condition: Option<Expression>,
    },
    /// Something that is not supported, with what to do instead.
    Refused(&'static str),
}

/// The values of a `SELECT` that a continuous query looks for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WantedValues {
    /// The times of the values, if not all count.
    pub(crate) range: Option<TimeRange>,
    /// Limit on the values of one column of a series.
    pub(crate) count_max: usize,
}

/// The way in which a continuous query compares its answer with its target.
#[derive(Clone, Debug)]
pub(crate) struct Comparison {
    /// The windows that are written. Others are only read for them.
    pub(crate) range: TimeRange,
    /// Conditions that its points meet. Another query may write the others.
    pub(crate) conditions: Vec<Matcher>,
    /// The groups, by the measurement of their rows, whose stored values stay as they are before a time.
    pub(crate) kept_before: BTreeMap<(Name, GroupTags), Timestamp>,
    /// True if nothing is written, and the points are found in which a value would change.
    pub(crate) is_dry_run: bool,
}

/// A `SELECT`.
#[derive(Clone, Debug)]
pub(crate) struct Select {
    pub(crate) fields: Vec<Field>,
    pub(crate) sources: Vec<Source>,
    pub(crate) condition: Option<Expression>,
    /// Length and offset of windows.
    pub(crate) every: Option<(Span, Span)>,
    /// True for a subquery whose windows are those of the query around it.
    pub(crate) inherits_windows: bool,
    pub(crate) dimensions: Vec<Dimension>,
    pub(crate) fill: Fill,
    /// The only rows that it reads, in a run of a continuous query.
    pub(crate) cover: Option<Arc<Cover>>,
    /// `None` without `ORDER BY`.
    pub(crate) descending: Option<bool>,
    /// Limits, of which 0 is none.
    pub(crate) limit: usize,
    pub(crate) offset: usize,
    pub(crate) series_limit: usize,
    pub(crate) series_offset: usize,
    pub(crate) zone: TimeZone,
}

impl Select {
    /// Returns its measurements, and those of its subqueries.
    pub(crate) fn measurements(&self) -> Vec<&MeasurementSource> {
        let mut all = Vec::new();
        for source in &self.sources {
            match source {
                Source::MeasurementSource(named) => all.push(named),
                Source::Select(inner) => all.extend(inner.measurements()),
            }
        }
        all
    }

    /// True if its series keep this tag.
    pub(crate) fn groups_by(&self, tag: &str) -> bool {
        // Around a subquery, a wildcard stands for the tags that it keeps.
        let is_offered = || {
            self.sources.iter().any(|source| match source {
                Source::MeasurementSource(_) => true,
                Source::Select(inner) => inner.groups_by(tag),
            })
        };
        self.dimensions.iter().any(|dimension| match dimension {
            Dimension::All => is_offered(),
            Dimension::Tags(Names::One(name)) => &**name == tag,
            Dimension::Tags(names) => names.has(tag) && is_offered(),
        })
    }
}

/// The measurement that follows `INTO`.
#[derive(Clone, Debug)]
pub(crate) struct IntoTarget {
    pub(crate) database: Option<Name>,
    pub(crate) policy: Option<Name>,
    /// `None` for `:MEASUREMENT`, which is that of each row.
    pub(crate) measurement: Option<Name>,
}

/// A `CREATE CONTINUOUS QUERY`.
#[derive(Clone, Debug)]
pub(crate) struct ContinuousStatement {
    pub(crate) name: Name,
    pub(crate) database: Name,
    pub(crate) resample_every: Option<Span>,
    /// Has no effect: every window is repaired, however old it is.
    pub(crate) resample_for: Option<Span>,
    pub(crate) select: Select,
    pub(crate) target: IntoTarget,
}

/// A column of a `SELECT`.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    pub(crate) expression: Expression,
    pub(crate) alias: Option<Name>,
}

/// Origin of rows.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    MeasurementSource(MeasurementSource),
    Select(Box<Select>),
}

/// One or more measurements.
#[derive(Clone, Debug)]
pub(crate) struct MeasurementSource {
    pub(crate) database: Option<Name>,
    pub(crate) policy: Option<Name>,
    pub(crate) name: Names,
}

/// A name, or all names that a pattern matches.
#[derive(Clone, Debug)]
pub(crate) enum Names {
    One(Name),
    Matching(Arc<Pattern>),
}

impl Names {
    pub(crate) fn has(&self, name: &str) -> bool {
        match self {
            Self::One(one) => **one == *name,
            Self::Matching(pattern) => pattern.is_match(name),
        }
    }
}

/// A tag by which rows are grouped.
#[derive(Clone, Debug)]
pub(crate) enum Dimension {
    Tags(Names),
    All,
}

/// Values of windows without rows.
#[derive(Clone, PartialEq, Debug)]
pub(crate) enum Fill {
    Null,
    None,
    Previous,
    Linear,
    Number(f64),
}

/// Kind of column that a name is limited to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ColumnKind {
    Fields,
    Tags,
    /// Fields whose values can become those of a type.
    Type(Kind),
}

/// An expression.
#[derive(Clone, Debug)]
pub(crate) enum Expression {
    Literal(Scalar),
    Pattern(Arc<Pattern>),
    Column(Name, Option<ColumnKind>),
    /// `*`
    All(Option<ColumnKind>),
    Call(usize, String, Vec<Expression>),
    /// Operators of one rank, from left to right.
    Binary(Box<Expression>, Vec<(Operator, Expression)>),
}

impl Expression {
    /// Returns the number of expressions that this one consists of, with itself.
    pub(crate) fn terms(&self) -> usize {
        1 + match self {
            Self::Call(_, _, arguments) => arguments.iter().map(Self::terms).sum(),
            Self::Binary(first, others) => first.terms() + others.iter().map(|(_, other)| other.terms()).sum::<usize>(),
            Self::Literal(_) | Self::Pattern(_) | Self::Column(..) | Self::All(_) => 0,
        }
    }
}

/// An operator.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Operator {
    Or,
    And,
    Eq,
    NotEq,
    Lt,
    Le,
    Gt,
    Ge,
    Matches,
    MatchesNot,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    BitAnd,
    BitOr,
    BitXor,
    /// `pow(a, b)`
    Power,
    /// `atan2(a, b)`
    Angle,
    /// `log(a, base)`
    Logarithm,
}

impl Operator {
    /// Returns the operator of a sign or keyword, with its rank. Higher ranks bind closer.
    pub(crate) fn of(sign: &str) -> Option<(Self, u8)> {
        Some(match sign {
            "or" => (Self::Or, 1),
            "and" => (Self::And, 2),
            "=" => (Self::Eq, 3),
            "!=" | "<>" => (Self::NotEq, 3),
            "<" => (Self::Lt, 3),
            "<=" => (Self::Le, 3),
            ">" => (Self::Gt, 3),
            ">=" => (Self::Ge, 3),
            "=~" => (Self::Matches, 3),
            "!~" => (Self::MatchesNot, 3),
            "+" => (Self::Add, 4),
            "-" => (Self::Subtract, 4),
            "|" => (Self::BitOr, 4),
            "^" => (Self::BitXor, 4),
            "*" => (Self::Multiply, 5),
            "/" => (Self::Divide, 5),
            "%" => (Self::Remainder, 5),
            "&" => (Self::BitAnd, 5),
            _ => return None,
        })
    }

    /// True if whole numbers give a whole number.
    pub(crate) fn keeps_type(self) -> bool {
        self.is_arithmetic() && self != Self::Divide
    }

    /// True for `&`, `|` and `^`.
    pub(crate) fn is_bitwise(self) -> bool {
        matches!(self, Self::BitAnd | Self::BitOr | Self::BitXor)
    }

    /// True for operators that compute a number.
    pub(crate) fn is_arithmetic(self) -> bool {
        use Operator::{Add, BitAnd, BitOr, BitXor, Divide, Multiply, Remainder, Subtract};
        matches!(self, Add | Subtract | Multiply | Divide | Remainder | BitAnd | BitOr | BitXor)
    }
}

/// A `SHOW` statement.
#[derive(Clone, Debug)]
pub(crate) struct Show {
    pub(crate) what: ShowKind,
    /// Set if the things are counted instead of listed.
    pub(crate) cardinality: Option<Cardinality>,
    pub(crate) database: Option<Name>,
    pub(crate) sources: Vec<MeasurementSource>,
    /// The names of `WITH MEASUREMENT`, with true if a measurement must be among them.
    pub(crate) measurements: Option<(Names, bool)>,
    pub(crate) condition: Option<Expression>,
    /// Limits, of which 0 is none.
    pub(crate) limit: usize,
    pub(crate) offset: usize,
}

/// The things that a `SHOW` statement lists.
#[derive(Clone, Debug)]
pub(crate) enum ShowKind {
    Databases,
    Measurements,
    TagKeys,
    /// Values of these tags.
    TagValues(Vec<Names>, bool),
    FieldKeys,
    Series,
    RetentionPolicies,
    Queries,
    ContinuousQueries,
    /// A list that is always empty here, with its columns.
    Nothing(&'static [&'static str]),
}

/// The form of a count. Both are exact here.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Cardinality {
    /// One number for the database, where InfluxDB estimates.
    Estimated,
    Exact,
}
