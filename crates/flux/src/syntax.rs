//! The tree of a Flux program. Chains of operators and of calls are lists, so that the tree is never deeper than its
//! brackets.

use std::sync::Arc;

use meridian_language::{Name, Pattern, Scalar};

/// A whole program.
#[derive(Clone, Debug, Default)]
pub(crate) struct Program {
    pub(crate) statements: Vec<Statement>,
}

/// A statement.
#[derive(Clone, Debug)]
pub(crate) enum Statement {
    Import {
        at: usize,
        path: String,
        name: Name,
    },
    /// `name = value`, or `option name = value`.
    Assign {
        name: Name,
        value: Expression,
        is_option: bool,
    },
    /// A value by itself. Tables are then results.
    Value(Expression),
    /// `return value`, in a function.
    Return(Expression),
}

/// An expression, with the byte at which it begins.
#[derive(Clone, Debug)]
pub(crate) struct Expression {
    pub(crate) at: usize,
    pub(crate) form: Form,
}

impl Expression {
    /// Returns both names of `record.field`.
    pub(crate) fn as_member(&self) -> Option<(&str, &Name)> {
        let Form::Chain(base, steps) = &self.form else { return None };
        match (&base.form, &steps[..]) {
            (Form::Name(record), [Step::Member(field)]) => Some((record, field)),
            _ => None,
        }
    }

    /// Returns the expressions directly inside this one, from left to right.
    pub(crate) fn parts(&self) -> Vec<&Self> {
        match &self.form {
            Form::Literal(_) | Form::Date(_) | Form::Pattern(_) | Form::Name(_) => Vec::new(),
            Form::Text(list) | Form::List(list) => list.iter().collect(),
            Form::Dict(pairs) => pairs.iter().flat_map(|(key, value)| [key, value]).collect(),
            Form::Record { base, fields } => {
                base.as_deref().into_iter().chain(fields.iter().map(|field| &field.1)).collect()
            }
            Form::Not(inner) | Form::Exists(inner) | Form::Negative(inner) => vec![inner],
            Form::Binary(first, others) => [&**first].into_iter().chain(others.iter().map(|other| &other.1)).collect(),
            Form::If(branches, last) => {
                branches.iter().flat_map(|(test, value)| [test, value]).chain([&**last]).collect()
            }
            Form::Function(function) => {
                let body = function.body.iter().filter_map(|statement| match statement {
                    Statement::Assign { value, .. } | Statement::Value(value) | Statement::Return(value) => Some(value),
                    Statement::Import { .. } => None,
                });
                function.parameters.iter().flat_map(|parameter| &parameter.default).chain(body).collect()
            }
            Form::Chain(first, steps) => {
                let mut parts = vec![&**first];
                for step in steps {
                    match step {
                        Step::Member(_) => {}
                        Step::Index(index) => parts.push(index),
                        Step::Call(_, arguments) => parts.extend(arguments.iter().map(|argument| &argument.1)),
                        Step::Pipe(function, arguments) => {
                            parts.extend([function].into_iter().chain(arguments.iter().map(|argument| &argument.1)));
                        }
                    }
                }
                parts
            }
        }
    }
}

/// A form of expression.
#[derive(Clone, Debug)]
pub(crate) enum Form {
    Literal(Scalar),
    /// The text of a date, which begins in the zone of `option location`.
    Date(Scalar),
    Pattern(Arc<Pattern>),
    /// A string with expressions in it.
    Text(Vec<Expression>),
    Name(Name),
    List(Vec<Expression>),
    Dict(Vec<(Expression, Expression)>),
    /// `{base with name: value}`
    Record {
        base: Option<Box<Expression>>,
        fields: Vec<(Name, Expression)>,
    },
    Function(Arc<Function>),
    /// A value, and what is done with it one after the other.
    Chain(Box<Expression>, Vec<Step>),
    Not(Box<Expression>),
    Exists(Box<Expression>),
    Negative(Box<Expression>),
    /// Operators of one rank, from left to right.
    Binary(Box<Expression>, Vec<(Operator, Expression)>),
    /// Conditions with their values, and the value if none holds.
    If(Vec<(Expression, Expression)>, Box<Expression>),
}

/// A step of a chain.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// `.name` or `["name"]`
    Member(Name),
    Index(Expression),
    Call(usize, Arguments),
    /// `|> function(…)`
    Pipe(Expression, Arguments),
}

/// Arguments by name.
pub(crate) type Arguments = Vec<(Name, Expression)>;

/// A function of the program.
#[derive(Debug)]
pub(crate) struct Function {
    pub(crate) parameters: Vec<Parameter>,
    pub(crate) body: Vec<Statement>,
}

/// A parameter of a function.
#[derive(Debug)]
pub(crate) struct Parameter {
    pub(crate) name: Name,
    /// True for the one that takes what is piped into the function.
    pub(crate) is_piped: bool,
    pub(crate) default: Option<Expression>,
}

/// An operator between two values.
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
    Power,
}

impl Operator {
    /// Returns the operator of a sign or keyword, with its rank. Higher ranks bind closer.
    pub(crate) fn of(sign: &str) -> Option<(Self, u8)> {
        Some(match sign {
            "or" => (Self::Or, 1),
            "and" => (Self::And, 2),
            "==" => (Self::Eq, 4),
            "!=" => (Self::NotEq, 4),
            "<" => (Self::Lt, 4),
            "<=" => (Self::Le, 4),
            ">" => (Self::Gt, 4),
            ">=" => (Self::Ge, 4),
            "=~" => (Self::Matches, 4),
            "!~" => (Self::MatchesNot, 4),
            "+" => (Self::Add, 5),
            "-" => (Self::Subtract, 5),
            "*" => (Self::Multiply, 6),
            "/" => (Self::Divide, 6),
            "%" => (Self::Remainder, 6),
            "^" => (Self::Power, 7),
            _ => return None,
        })
    }

    pub(crate) fn sign(self) -> &'static str {
        match self {
            Self::Or => "or",
            Self::And => "and",
            Self::Eq => "==",
            Self::NotEq => "!=",
            Self::Lt => "<",
            Self::Le => "<=",
            Self::Gt => ">",
            Self::Ge => ">=",
            Self::Matches => "=~",
            Self::MatchesNot => "!~",
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Remainder => "%",
            Self::Power => "^",
        }
    }
}
