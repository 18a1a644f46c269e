//! Prepares the columns of a `SELECT`: expands wildcards, names the columns, and finds the functions in them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::functions::{Function, Transformation};
use super::math;
use super::syntax::{ColumnKind, Expression, Field, Operator, Select};
use super::wildcards::{expand, is_wildcard};
use crate::budget::{Budget, COLUMNS_MAX};
use crate::fault::{Fault, Result};
use crate::scalar::{Kind, Scalar};
use crate::table::Name;

const SECOND: i64 = 1_000_000_000;

/// Columns that the sources of a `SELECT` have.
#[derive(Clone, Default, Debug)]
pub(crate) struct Schema {
    pub(crate) fields: BTreeMap<Name, Kind>,
    pub(crate) tags: BTreeSet<Name>,
}

/// The columns of an answer, ready to be computed.
#[derive(Clone, Debug)]
pub(crate) struct Prepared {
    /// Name of the column with the time.
    pub(crate) time_name: Name,
    /// Names of the columns, without that of the time.
    pub(crate) names: Vec<Name>,
    pub(crate) columns: Vec<Node>,
    /// Columns of the source that are used.
    pub(crate) inputs: Vec<(Name, Option<ColumnKind>)>,
    pub(crate) calls: Vec<Call>,
}

/// The expression of a column.
#[derive(Clone, Debug)]
pub(crate) enum Node {
    Literal(Scalar),
    /// A column of the source, by its number.
    Input(usize),
    /// A function over rows, by its number.
    Call(usize),
    Transformed(Transformation, Box<Node>),
    Math(Box<Node>, Vec<(Operator, Node)>),
    OfOne(String, Box<Node>),
}

/// A function over the rows of a group, or of a window.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Call {
    pub(crate) function: Function,
    pub(crate) input: usize,
    /// Tags of which `top` and `bottom` take one value each.
    pub(crate) tags: Vec<usize>,
    /// Windows before the range that a transformation of the result needs.
    pub(crate) ahead: usize,
    /// Type of the field, as far as it is known.
    pub(crate) kind: Kind,
}

impl Prepared {
    pub(crate) fn new(select: &Select, schema: &Schema, dimensions: &[Name], budget: &Budget) -> Result<Self> {
        let fields = expand(select, schema, dimensions, budget.clone())?;
        let mut prepared = Self {
            time_name: "time".into(),
            names: Vec::new(),
            columns: Vec::new(),
            inputs: Vec::new(),
            calls: Vec::new(),
        };
        let mut names = UniqueNames::default();
        let every = select.every.map(|(every, _)| every.nanos);
        for Field { expression, alias } in fields {
            if matches!(&expression, Expression::Column(name, None) if &**name == "time") {
                prepared.time_name = alias.unwrap_or(prepared.time_name);
                continue;
            }
            let name = alias.unwrap_or_else(|| name_of(&expression).into());
            let mut compiler = Compiler { prepared: &mut prepared, schema, every, ahead: 0, budget };
            let more = compiler.tags_of_extremes(&expression)?;
            let node = compiler.node(&expression)?;
            if !uses_source(&node) {
                return Err(Fault::new("field must contain at least one variable"));
            }
            for (name, node) in std::iter::once((name, node)).chain(more) {
                prepared.names.push(names.add(name));
                prepared.columns.push(node);
            }
            check_columns(prepared.columns.len())?;
        }
        if prepared.columns.is_empty() && !select.fields.iter().any(|field| is_wildcard(&field.expression)) {
            return Err(Fault::new("at least 1 non-time field must be queried"));
        }
        prepared.check(select)?;
        Ok(prepared)
    }

    /// True if each row of the source makes one row of the answer.
    pub(crate) fn is_raw(&self) -> bool {
        self.calls.is_empty() && !self.columns.iter().any(is_transformed)
    }

    /// True if columns of the source stand beside the one selector whose row they come from.
    pub(crate) fn has_companions(&self) -> bool {
        !self.calls.is_empty() && self.columns.iter().any(uses_input)
    }

    fn check(&self, select: &Select) -> Result<()> {
        if self.is_raw() {
            return match select.every {
                Some(_) => Err(Fault::new("GROUP BY requires at least one aggregate function")),
                None => Ok(()),
            };
        }
        let selectors = self.calls.iter().filter(|call| call.function.is_selector()).count();
        let has_inputs = self.columns.iter().any(uses_input);
        if has_inputs && (self.calls.is_empty() || selectors < self.calls.len()) {
            return Err(Fault::new("mixing aggregate and non-aggregate queries is not supported"));
        }
        if has_inputs && selectors > 1 {
            return Err(Fault::new("mixing multiple selector functions with tags or fields is not supported"));
        }
        let is_single =
            |function: Function| matches!(function, Function::Distinct | Function::Top(_) | Function::Bottom(_));
        if let Some(call) = self.calls.iter().find(|call| is_single(call.function)).filter(|_| self.calls.len() > 1) {
            let name = match call.function {
                Function::Distinct => "aggregate function distinct()",
                Function::Top(_) => "selector function top()",
                _ => "selector function bottom()",
            };
            return Err(Fault::new(format!("{name} cannot be combined with other functions or fields")));
        }
        Ok(())
    }
}

/// Names of the columns so far, each with the last number that was appended to it.
#[derive(Default)]
struct UniqueNames(BTreeMap<Name, usize>);

impl UniqueNames {
    /// Returns the name, or if it is taken the first of `name_1`, `name_2` and so on that is not.
    fn add(&mut self, name: Name) -> Name {
        let (mut unique, mut number) = (Arc::clone(&name), self.0.get(&name).copied().unwrap_or(0));
        while self.0.contains_key(&unique) {
            number += 1;
            unique = format!("{name}_{number}").into();
        }
        self.0.insert(Arc::clone(&unique), 0);
        self.0.insert(name, number);
        unique
    }
}

pub(super) fn check_columns(count: usize) -> Result<()> {
    match count <= COLUMNS_MAX {
        true => Ok(()),
        false => Err(Fault::limit(format!("the query has more than {COLUMNS_MAX} columns: name the ones you need"))),
    }
}

fn is_transformed(node: &Node) -> bool {
    match node {
        Node::Transformed(..) => true,
        Node::Math(first, others) => is_transformed(first) || others.iter().any(|(_, other)| is_transformed(other)),
        Node::OfOne(_, inner) => is_transformed(inner),
        Node::Literal(_) | Node::Input(_) | Node::Call(_) => false,
    }
}

/// True if a column of the source is used outside of functions.
fn uses_input(node: &Node) -> bool {
    match node {
        Node::Input(_) => true,
        Node::Math(first, others) => uses_input(first) || others.iter().any(|(_, other)| uses_input(other)),
        Node::OfOne(_, inner) => uses_input(inner),
        Node::Literal(_) | Node::Call(_) | Node::Transformed(..) => false,
    }
}

fn uses_source(node: &Node) -> bool {
    match node {
        Node::Literal(_) => false,
        Node::Math(first, others) => uses_source(first) || others.iter().any(|(_, other)| uses_source(other)),
        Node::OfOne(_, inner) => uses_source(inner),
        Node::Input(_) | Node::Call(_) | Node::Transformed(..) => true,
    }
}

/// Returns the name of a column that has no alias.
fn name_of(expression: &Expression) -> String {
    match expression {
        Expression::Column(name, _) => name.to_string(),
        Expression::Call(_, name, _) => name.clone(),
        Expression::Binary(first, others) => {
            let all = std::iter::once(&**first).chain(others.iter().map(|(_, other)| other));
            all.map(name_of).filter(|name| !name.is_empty()).collect::<Vec<_>>().join("_")
        }
        _ => String::new(),
    }
}

struct Compiler<'p> {
    prepared: &'p mut Prepared,
    schema: &'p Schema,
    /// Length of the windows.
    every: Option<i64>,
    /// Windows before the range that the function around needs.
    ahead: usize,
    budget: &'p Budget,
}

impl Compiler<'_> {
    fn input(&mut self, name: &Name, only: Option<ColumnKind>) -> Result<usize> {
        self.budget.check()?;
        number_in(&mut self.prepared.inputs, (Arc::clone(name), only))
    }

    /// Returns the columns that `top(field, tag, n)` has besides its own.
    fn tags_of_extremes(&mut self, expression: &Expression) -> Result<Vec<(Name, Node)>> {
        let Expression::Call(_, function, arguments) = expression else { return Ok(Vec::new()) };
        if !matches!(&**function, "top" | "bottom") || arguments.len() < 3 {
            return Ok(Vec::new());
        }
        let tag = |argument: &Expression| match argument {
            Expression::Column(name, only) => Ok((Arc::clone(name), Node::Input(self.input(name, *only)?))),
            _ => Err(Fault::new(format!("only fields or tags are allowed in {function}()"))),
        };
        arguments[1..arguments.len() - 1].iter().map(tag).collect()
    }

    fn node(&mut self, expression: &Expression) -> Result<Node> {
        Ok(match expression {
            Expression::Literal(literal) => Node::Literal(literal.clone()),
            Expression::Column(name, only) => Node::Input(self.input(name, *only)?),
            Expression::Binary(first, others) => {
                if others.iter().any(|(operator, _)| !operator.is_arithmetic()) {
                    return Err(Fault::new("a column is computed by + - * / % & | ^ only"));
                }
                let first = Box::new(self.node(first)?);
                let others = others.iter().map(|(operator, other)| Ok((*operator, self.node(other)?)));
                Node::Math(first, others.collect::<Result<_>>()?)
            }
            Expression::Call(at, name, arguments) => {
                self.function(name, arguments).map_err(|fault| fault.or_at(*at))?
            }
            Expression::All(_) | Expression::Pattern(_) => {
                return Err(Fault::new(
                    "unsupported expression with wildcard: put * or /…/ alone, or into one function",
                ));
            }
        })
    }

    fn function(&mut self, name: &str, arguments: &[Expression]) -> Result<Node> {
        if math::function(name).is_some() {
            check_count(name, arguments, 1..=1)?;
            return Ok(Node::OfOne(name.to_owned(), Box::new(self.node(&arguments[0])?)));
        }
        if let Some(operator) = math::function_of_two(name) {
            check_count(name, arguments, 2..=2)?;
            let (first, second) = (self.node(&arguments[0])?, self.node(&arguments[1])?);
            return Ok(Node::Math(Box::new(first), vec![(operator, second)]));
        }
        if let Some(transformation) = self.transformation(name, arguments)? {
            return self.transformed(name, transformation, &arguments[0]);
        }
        let function = function(name, arguments)?;
        if let (Function::Count, Expression::Call(_, inner, arguments)) = (function, &arguments[0])
            && inner == "distinct"
        {
            check_count(inner, arguments, 1..=1)?;
            return self.call(name, Function::CountDistinct, &arguments[0], &[]);
        }
        let tags = if function.keeps_time() { &arguments[1..arguments.len() - 1] } else { &[] };
        self.call(name, function, &arguments[0], tags)
    }

    fn call(&mut self, name: &str, function: Function, field: &Expression, tags: &[Expression]) -> Result<Node> {
        let Expression::Column(column, only) = field else {
            return Err(Fault::new(format!("expected field argument in {name}()")));
        };
        let input = self.input(column, *only)?;
        let tag = |tag: &Expression| match tag {
            Expression::Column(name, only) => self.input(name, *only),
            _ => Err(Fault::new(format!("only fields or tags are allowed in {name}()"))),
        };
        let tags = tags.iter().map(tag).collect::<Result<_>>()?;
        let kind = self.schema.fields.get(column).copied().unwrap_or(Kind::Null);
        let call = Call { function, input, tags, ahead: self.ahead, kind };
        number_in(&mut self.prepared.calls, call).map(Node::Call)
    }

    fn transformed(&mut self, name: &str, transformation: Transformation, inner: &Expression) -> Result<Node> {
        let is_of_rows = matches!(inner, Expression::Column(..));
        if is_of_rows && self.every.is_some() {
            return Err(Fault::new(format!("aggregate function required inside the call to {name}")));
        }
        if !is_of_rows && self.every.is_none() {
            return Err(Fault::new(format!("{name} aggregate requires a GROUP BY interval")));
        }
        self.ahead += transformation.windows_ahead();
        let inner = self.node(inner);
        self.ahead -= transformation.windows_ahead();
        Ok(Node::Transformed(transformation, Box::new(inner?)))
    }

    fn transformation(&self, name: &str, arguments: &[Expression]) -> Result<Option<Transformation>> {
        let unit = |default: i64| match arguments.get(1) {
            None => Ok(default),
            Some(Expression::Literal(Scalar::Span(span))) if span.nanos > 0 => Ok(span.nanos),
            Some(_) => Err(Fault::new(format!("second argument to {name} must be a duration above zero"))),
        };
        let only_rising = name.starts_with("non_negative_");
        let transformation = match name {
            "difference" | "non_negative_difference" => Transformation::Difference { only_rising },
            "derivative" | "non_negative_derivative" => {
                Transformation::Derivative { unit: unit(self.every.unwrap_or(SECOND))?, only_rising }
            }
            "elapsed" => Transformation::Elapsed(unit(1)?),
            "cumulative_sum" => Transformation::CumulativeSum,
            "moving_average" => match arguments.get(1) {
                Some(Expression::Literal(Scalar::Int(count @ 2..))) => {
                    Transformation::MovingAverage(usize::try_from(*count).unwrap_or(usize::MAX))
                }
                _ => return Err(Fault::new("moving_average window must be greater than 1: moving_average(field, 3)")),
            },
            _ => return Ok(None),
        };
        let most = if matches!(name, "cumulative_sum" | "difference" | "non_negative_difference") { 1 } else { 2 };
        check_count(name, arguments, 1..=most)?;
        Ok(Some(transformation))
    }
}

/// Returns the place of an input or a call in its list, and adds it if it is new.
fn number_in<T: PartialEq>(list: &mut Vec<T>, item: T) -> Result<usize> {
    if let Some(number) = list.iter().position(|known| *known == item) {
        return Ok(number);
    }
    list.push(item);
    check_columns(list.len()).map(|()| list.len() - 1)
}

fn check_count(name: &str, arguments: &[Expression], expected: std::ops::RangeInclusive<usize>) -> Result<()> {
    if expected.contains(&arguments.len()) {
        return Ok(());
    }
    let wanted = match (expected.start(), expected.end()) {
        (least, most) if least == most => least.to_string(),
        (least, &usize::MAX) => format!("at least {least}"),
        (least, most) => format!("at least {least} but no more than {most}"),
    };
    let found = arguments.len();
    Err(Fault::new(format!("invalid number of arguments for {name}, expected {wanted}, got {found}")))
}

/// Returns the function over rows of this name.
fn function(name: &str, arguments: &[Expression]) -> Result<Function> {
    let number = || match arguments.last() {
        Some(Expression::Literal(Scalar::Int(value))) => Ok(*value as f64),
        Some(Expression::Literal(Scalar::Float(value))) => Ok(*value),
        _ => Err(Fault::new(format!("expected a number as the last argument of {name}()"))),
    };
    let (function, count) = match name {
        "count" => (Function::Count, 1..=1),
        "sum" => (Function::Sum, 1..=1),
        "mean" => (Function::Mean, 1..=1),
        "median" => (Function::Median, 1..=1),
        "mode" => (Function::Mode, 1..=1),
        "spread" => (Function::Spread, 1..=1),
        "stddev" => (Function::Deviation, 1..=1),
        "distinct" => (Function::Distinct, 1..=1),
        "first" => (Function::First, 1..=1),
        "last" => (Function::Last, 1..=1),
        "min" => (Function::Min, 1..=1),
        "max" => (Function::Max, 1..=1),
        "integral" => {
            let unit = match arguments.get(1) {
                Some(Expression::Literal(Scalar::Span(span))) if span.nanos > 0 => span.nanos,
                None => SECOND,
                Some(_) => return Err(Fault::new("second argument to integral must be a duration above zero")),
            };
            (Function::Integral(unit), 1..=2)
        }
        "percentile" => {
            check_count(name, arguments, 2..=2)?;
            (Function::Percentile(number()?), 2..=2)
        }
        "top" | "bottom" => {
            check_count(name, arguments, 2..=usize::MAX)?;
            let count = number()?;
            if count < 1.0 {
                return Err(Fault::new(format!("limit ({count}) in {name} function must be at least 1")));
            }
            let count = count as usize;
            (if name == "top" { Function::Top(count) } else { Function::Bottom(count) }, 2..=usize::MAX)
        }
        "holt_winters" | "holt_winters_with_fit" | "sample" => {
            return Err(Fault::new(format!("{name}() is not supported: functions are listed in docs/influxql.md")));
        }
        _ => return Err(Fault::new(format!("undefined function {name}()"))),
    };
    check_count(name, arguments, count)?;
    Ok(function)
}
