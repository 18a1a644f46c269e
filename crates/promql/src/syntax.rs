//! The syntax tree of PromQL. Its types are checked. Times are in milliseconds.

use std::collections::BTreeSet;
use std::fmt;

use meridian_query::Across;

use crate::duration::DurationExpression;
use crate::functions::Function;
use crate::labels::Grouping;
use crate::operator::Operator;
use crate::selector::Selector;

/// An expression with its type, and the byte of the text at which it begins.
#[derive(Debug)]
pub(super) struct Expression {
    pub(super) at: usize,
    pub(super) value_type: ValueType,
    pub(super) kind: ExpressionKind,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum ValueType {
    Scalar,
    Text,
    InstantVector,
    RangeVector,
}

#[derive(Debug)]
pub(super) enum ExpressionKind {
    Number(f64),
    Text(String),
    /// With a range, it gives a range vector.
    Selector {
        selector: Selector,
        range: Option<DurationExpression>,
        shift: TimeShift,
    },
    Subquery {
        inner: Box<Expression>,
        range: DurationExpression,
        step: Option<DurationExpression>,
        shift: TimeShift,
    },
    Parentheses(Box<Expression>),
    Sign {
        is_negative: bool,
        inner: Box<Expression>,
    },
    /// Operations that are applied from left to right. As a list, a long chain needs no deep stack.
    Chain(Box<Expression>, Vec<(BinaryOperation, Expression)>),
    Call {
        name: String,
        function: Function,
        arguments: Vec<Expression>,
    },
    /// The last argument is the vector.
    Aggregation {
        name: String,
        aggregator: Aggregator,
        grouping: Grouping,
        arguments: Vec<Expression>,
    },
}

/// The modifiers `@` and `offset`.
#[derive(Clone, Default, Debug)]
pub(super) struct TimeShift {
    pub(super) at: Option<FixedTime>,
    pub(super) offset: Option<DurationExpression>,
}

/// The time behind `@`.
#[derive(Clone, Copy, Debug)]
pub(super) enum FixedTime {
    Start,
    End,
    Millis(i64),
}

/// A binary operator with its modifiers.
#[derive(Clone, Debug)]
pub(super) struct BinaryOperation {
    pub(super) operator: Operator,
    /// The byte of the text at which its left side begins.
    pub(super) at: usize,
    /// True if a comparison gives 0 or 1 instead of filtering.
    pub(super) gives_bool: bool,
    pub(super) matching: Grouping,
    /// The side of `group_left` or `group_right`.
    pub(super) many: Option<OperandSide>,
    /// Labels that the result takes from the other side.
    pub(super) included: BTreeSet<String>,
    /// True if a series gives way to another one of its match group that outlasts it, or that begins later. Thinned
    /// series overlap with those that replace them, because they have lost their stale markers.
    pub(super) prefers_successor: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum OperandSide {
    Left,
    Right,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum Aggregator {
    /// One without a parameter.
    Plain(Across),
    Quantile,
    TopK,
    BottomK,
    CountValues,
}

impl Expression {
    /// Returns what is inside of all parentheses.
    pub(super) fn bare(&self) -> &Self {
        if let ExpressionKind::Parentheses(inner) = &self.kind { inner.bare() } else { self }
    }

    /// Returns the value of a scalar that consists of numbers.
    pub(super) fn constant(&self) -> Option<f64> {
        match &self.bare().kind {
            ExpressionKind::Number(number) => Some(*number),
            ExpressionKind::Sign { is_negative, inner } => inner.constant().map(|x| if *is_negative { -x } else { x }),
            ExpressionKind::Chain(first, rest) => {
                rest.iter().try_fold(first.constant()?, |left, (operation, right)| {
                    Some(operation.operator.apply(left, right.constant()?))
                })
            }
            _ => None,
        }
    }

    /// True if its result has no labels, whatever is stored.
    pub(super) fn has_no_labels(&self) -> bool {
        match &self.bare().kind {
            _ if self.value_type == ValueType::Scalar => true,
            ExpressionKind::Sign { inner, .. } => inner.has_no_labels(),
            ExpressionKind::Chain(first, rest) => {
                first.has_no_labels() && rest.iter().all(|(_, right)| right.has_no_labels())
            }
            ExpressionKind::Call { function, .. } => matches!(function, Function::ToVector),
            ExpressionKind::Aggregation {
                aggregator: Aggregator::Plain(_) | Aggregator::Quantile, grouping, ..
            } => grouping.names.is_empty() && !grouping.without,
            _ => false,
        }
    }

    /// Returns all selectors inside of it.
    pub(super) fn selectors(&self) -> Vec<&Selector> {
        match &self.kind {
            ExpressionKind::Number(_) | ExpressionKind::Text(_) => Vec::new(),
            ExpressionKind::Selector { selector, .. } => vec![selector],
            ExpressionKind::Subquery { inner, .. }
            | ExpressionKind::Parentheses(inner)
            | ExpressionKind::Sign { inner, .. } => inner.selectors(),
            ExpressionKind::Chain(first, rest) => {
                first.selectors().into_iter().chain(rest.iter().flat_map(|(_, right)| right.selectors())).collect()
            }
            ExpressionKind::Call { arguments, .. } | ExpressionKind::Aggregation { arguments, .. } => {
                arguments.iter().flat_map(Self::selectors).collect()
            }
        }
    }

    /// Returns the value of a string, all of which are literals.
    pub(super) fn text(&self) -> &str {
        if let ExpressionKind::Text(text) = &self.bare().kind { text } else { "" }
    }
}

impl fmt::Display for ValueType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Scalar => "a scalar",
            Self::Text => "a string",
            Self::InstantVector => "an instant vector",
            Self::RangeVector => "a range vector",
        })
    }
}

impl BinaryOperation {
    /// Returns an operator without modifiers.
    pub(super) fn plain(operator: Operator, at: usize) -> Self {
        let matching = Grouping { names: BTreeSet::new(), without: true };
        Self {
            operator,
            at,
            gives_bool: false,
            matching,
            many: None,
            included: BTreeSet::new(),
            prefers_successor: false,
        }
    }
}

impl Aggregator {
    /// Looks up a name in lower case.
    pub(super) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "sum" => Self::Plain(Across::Sum),
            "avg" => Self::Plain(Across::Mean),
            "count" => Self::Plain(Across::Count),
            "min" => Self::Plain(Across::Min),
            "max" => Self::Plain(Across::Max),
            "group" => Self::Plain(Across::Group),
            "stddev" => Self::Plain(Across::StdDev),
            "stdvar" => Self::Plain(Across::StdVar),
            "quantile" => Self::Quantile,
            "topk" => Self::TopK,
            "bottomk" => Self::BottomK,
            "count_values" => Self::CountValues,
            _ => return None,
        })
    }

    pub(super) fn parameters(self) -> &'static [ValueType] {
        match self {
            Self::Plain(_) => &[ValueType::InstantVector],
            Self::Quantile | Self::TopK | Self::BottomK => &[ValueType::Scalar, ValueType::InstantVector],
            Self::CountValues => &[ValueType::Text, ValueType::InstantVector],
        }
    }
}
