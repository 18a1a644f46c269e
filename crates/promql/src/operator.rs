//! Binary operators: how they are written, how tightly they bind, and what they make of two numbers.

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Operator {
    Or,
    And,
    Unless,
    Equal,
    NotEqual,
    KeepBelow,
    KeepAbove,
    LessOrEqual,
    Less,
    GreaterOrEqual,
    Greater,
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Atan2,
    Power,
}

/// All operators in the order of the enum, with sign and precedence. No sign is the start of a later one.
pub(super) const OPERATORS: [(Operator, &str, u8); 18] = [
    (Operator::Or, "or", 1),
    (Operator::And, "and", 2),
    (Operator::Unless, "unless", 2),
    (Operator::Equal, "==", 3),
    (Operator::NotEqual, "!=", 3),
    (Operator::KeepBelow, "</", 3),
    (Operator::KeepAbove, ">/", 3),
    (Operator::LessOrEqual, "<=", 3),
    (Operator::Less, "<", 3),
    (Operator::GreaterOrEqual, ">=", 3),
    (Operator::Greater, ">", 3),
    (Operator::Add, "+", 4),
    (Operator::Subtract, "-", 4),
    (Operator::Multiply, "*", 5),
    (Operator::Divide, "/", 5),
    (Operator::Remainder, "%", 5),
    (Operator::Atan2, "atan2", 5),
    (Operator::Power, "^", 6),
];

impl Operator {
    pub(super) fn sign(self) -> &'static str {
        OPERATORS[self as usize].1
    }

    pub(super) fn precedence(self) -> u8 {
        OPERATORS[self as usize].2
    }

    pub(super) fn is_set_operator(self) -> bool {
        matches!(self, Self::Or | Self::And | Self::Unless)
    }

    pub(super) fn is_comparison(self) -> bool {
        self.precedence() == Self::Equal.precedence() && !self.is_trim()
    }

    /// True for those that remove observations from a histogram.
    pub(super) fn is_trim(self) -> bool {
        matches!(self, Self::KeepBelow | Self::KeepAbove)
    }

    /// A comparison gives 1 or 0.
    #[inline]
    pub(super) fn apply(self, left: f64, right: f64) -> f64 {
        match self {
            Self::Or | Self::And | Self::Unless | Self::KeepBelow | Self::KeepAbove => left,
            Self::Equal => f64::from(left == right),
            Self::NotEqual => f64::from(left != right),
            Self::LessOrEqual => f64::from(left <= right),
            Self::Less => f64::from(left < right),
            Self::GreaterOrEqual => f64::from(left >= right),
            Self::Greater => f64::from(left > right),
            Self::Add => left + right,
            Self::Subtract => left - right,
            Self::Multiply => left * right,
            Self::Divide => left / right,
            Self::Remainder => left % right,
            Self::Atan2 => left.atan2(right),
            Self::Power => left.powf(right),
        }
    }
}
