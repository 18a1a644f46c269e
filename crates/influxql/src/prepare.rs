//! Prepares the columns of a `SELECT`: expands wildcards, names the columns, and finds the functions in them.

mod schema; // the columns of the sources
mod types; // arithmetic on values of the wrong type

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use meridian_language::{Budget, COLUMNS_MAX, Fault, Kind, Name, Result, Scalar};

pub(super) use self::schema::Schema;
use crate::forecast::ForecastCall;
use crate::frame::nominal_nanos;
use crate::functions::Function;
use crate::math::{self, MathFunction};
use crate::node::{ColumnName, Node, Operand};
use crate::syntax::{ColumnKind, Expression, Field, Select};
use crate::transformation::Transformation;
use crate::wildcards::{expand, is_wildcard};

const SECOND: i64 = 1_000_000_000;
/// Values of the rows that one step passes to the next at a time.
const PART_VALUES: usize = 1 << 13;

/// The columns of an answer, ready to be computed.
#[derive(Default, Debug)]
pub(super) struct Prepared {
    /// Name of the column with the time.
    pub(super) time_name: Name,
    /// Names of the columns, without that of the time.
    pub(super) names: Vec<Name>,
    pub(super) columns: Vec<Node>,
    /// The operands of the columns, sorted, with their types.
    pub(super) outputs: Vec<(Operand, Kind)>,
    /// Columns of the source that are used.
    pub(super) inputs: Vec<ColumnName>,
    pub(super) input_kinds: Vec<Kind>,
    /// Numbers of the inputs that are known to be tags.
    tag_inputs: BTreeSet<usize>,
    pub(super) calls: Vec<Call>,
    /// Each with its argument. Inner ones come first.
    pub(super) transformations: Vec<(Transformation, Node)>,
    /// The values of [`Call::ahead`]. The sources are read once for each, and its calls have inputs of their own.
    pub(super) aheads: BTreeSet<usize>,
}

/// A function over the rows of a group, or of a window.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Call {
    pub(super) function: Function,
    pub(super) input: usize,
    /// Tags of which `top` and `bottom` take one value each.
    pub(super) tags: Vec<usize>,
    /// Windows before the range that a transformation of the result needs.
    pub(super) ahead: usize,
    /// True if no source has the input.
    pub(super) is_absent: bool,
}

impl Prepared {
    pub(super) fn new(select: &Select, schema: &Schema, dimensions: &[Name], budget: &Budget) -> Result<Self> {
        let fields = expand(select, schema, dimensions, budget.clone())?;
        let mut prepared = Self { time_name: "time".into(), ..Self::default() };
        // Aliases stay as they are, and other names give way to them.
        let mut names = UniqueNames(fields.iter().filter_map(|field| Some((field.alias.clone()?, 0))).collect());
        let mut inputs = Vec::new();
        for Field { expression, alias } in fields {
            if matches!(&expression, Expression::Column(name, None) if &**name == "time") {
                prepared.time_name = alias.unwrap_or(prepared.time_name);
                continue;
            }
            let mut compiler =
                Compiler { prepared: &mut prepared, inputs: &mut inputs, schema, select, ahead: None, budget };
            let more = compiler.tags_of_extremes(&expression)?;
            let node = compiler.variable(&expression)?;
            prepared.names.push(alias.unwrap_or_else(|| names.add(name_of(&expression).into())));
            prepared.columns.push(node);
            for (name, node) in more {
                prepared.names.push(names.add(name));
                prepared.columns.push(node);
            }
            check_columns(prepared.columns.len())?;
        }
        if prepared.columns.is_empty() && !select.fields.iter().any(|field| is_wildcard(&field.expression)) {
            return Err(Fault::new("at least 1 non-time field must be queried"));
        }
        prepared.inputs = inputs.into_iter().map(|(input, _)| input).collect();
        prepared.input_kinds = prepared.inputs.iter().map(|input| schema.kind_of(input)).collect();
        prepared.tag_inputs = (0..prepared.inputs.len()).filter(|at| schema.is_tag(&prepared.inputs[*at])).collect();
        let outputs: BTreeSet<_> = prepared.columns.iter().flat_map(Node::operands).collect();
        prepared.outputs = outputs.into_iter().map(|one| (one, prepared.kind_of(&Node::Operand(one)))).collect();
        prepared.aheads = prepared.calls.iter().map(|call| call.ahead).chain(prepared.is_raw().then_some(0)).collect();
        prepared.check(select)?;
        types::check(&prepared)?;
        Ok(prepared)
    }

    /// True if each row of the source makes one row of the answer.
    pub(super) fn is_raw(&self) -> bool {
        self.calls.is_empty()
    }

    /// True if the columns are the inputs.
    pub(super) fn is_as_read(&self) -> bool {
        let mut columns = self.columns.iter().enumerate();
        columns.all(|(at, column)| matches!(column, Node::Operand(Operand::Input(input)) if *input == at))
    }

    /// True if the columns are the results of the calls.
    pub(super) fn is_as_folded(&self) -> bool {
        let is_call =
            |(at, column): (usize, &Node)| matches!(column, Node::Operand(Operand::Call(call)) if *call == at);
        self.columns.len() == self.calls.len() && self.columns.iter().enumerate().all(is_call)
    }

    /// True if columns of the source stand beside the one selector whose row they come from.
    pub(super) fn has_companions(&self) -> bool {
        !self.is_raw() && matches!(self.outputs.first(), Some((Operand::Input(_), _)))
    }

    pub(super) fn is_one_selector(&self) -> bool {
        matches!(&self.calls[..], [call] if call.function.is_selector())
    }

    /// True if a column has `holt_winters`, which needs all windows of a group.
    pub(super) fn has_forecast(&self) -> bool {
        self.transformations.iter().any(|(transformation, _)| matches!(transformation, Transformation::Forecast(_)))
    }

    /// True if the rows of a group must come in the order of the answer.
    pub(super) fn needs_time_order(&self) -> bool {
        self.is_raw() || self.calls.iter().any(|call| matches!(call.function, Function::Values | Function::Integral(_)))
    }

    /// Returns the number of rows that a step takes up at a time.
    pub(super) fn part_rows(&self) -> usize {
        PART_VALUES.div_ceil(self.columns.len().max(self.inputs.len()).max(self.calls.len()).max(1))
    }

    /// Returns the place of an operand in a list of all inputs, calls and transformations.
    pub(super) fn slot(&self, operand: Operand) -> usize {
        match operand {
            Operand::Input(number) => number,
            Operand::Call(number) => self.inputs.len() + number,
            Operand::Transformed(number) => self.inputs.len() + self.calls.len() + number,
        }
    }

    /// Returns the type of an expression; `Kind::Null` if it is not known.
    pub(super) fn kind_of(&self, node: &Node) -> Kind {
        match node {
            Node::Literal(literal) => literal.kind(),
            Node::Operand(Operand::Input(number)) => self.input_kinds[*number],
            Node::Operand(Operand::Call(number)) => {
                let call = &self.calls[*number];
                call.function.result_kind(self.input_kinds[call.input])
            }
            Node::Operand(Operand::Transformed(number)) => {
                let (transformation, inner) = &self.transformations[*number];
                transformation.result_kind(self.kind_of(inner))
            }
            Node::OfOne(function, inner) if function.keeps_type() => self.kind_of(inner),
            Node::OfOne(..) => Kind::Float,
            Node::Math(first, others) => others.iter().fold(self.kind_of(first), |left, (operator, other)| {
                math::result_kind(*operator, left, self.kind_of(other))
            }),
        }
    }

    fn check(&self, select: &Select) -> Result<()> {
        if self.is_raw() && !self.columns.is_empty() && select.every.is_some() && !select.inherits_windows {
            return Err(Fault::new("GROUP BY requires at least one aggregate function"));
        }
        let selectors = self.calls.iter().filter(|call| call.function.is_selector()).count();
        let has_inputs = self.has_companions();
        if has_inputs && (selectors < self.calls.len() || self.has_forecast()) {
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
    /// Each with the windows ahead that it is read with.
    inputs: &'p mut Vec<(ColumnName, usize)>,
    schema: &'p Schema,
    select: &'p Select,
    /// Inside of transformations, the windows before the range that these need.
    ahead: Option<usize>,
    budget: &'p Budget,
}

impl Compiler<'_> {
    fn input(&mut self, name: &Name, only: Option<ColumnKind>) -> Result<usize> {
        self.budget.check()?;
        number_in(self.inputs, ((Arc::clone(name), only), self.ahead.unwrap_or(0)))
    }

    /// Returns the columns that `top(field, tag, n)` has besides its own.
    fn tags_of_extremes(&mut self, expression: &Expression) -> Result<Vec<(Name, Node)>> {
        let Expression::Call(_, function, arguments) = expression else { return Ok(Vec::new()) };
        if !matches!(&**function, "top" | "bottom") || arguments.len() < 3 {
            return Ok(Vec::new());
        }
        let tag = |argument: &Expression| match argument {
            Expression::Column(name, only) => {
                Ok((Arc::clone(name), Node::Operand(Operand::Input(self.input(name, *only)?))))
            }
            _ => Err(Fault::new(format!("only fields or tags are allowed in {function}()"))),
        };
        arguments[1..arguments.len() - 1].iter().map(tag).collect()
    }

    /// Compiles an expression that must depend on the source.
    fn variable(&mut self, expression: &Expression) -> Result<Node> {
        let node = self.node(expression)?;
        if node.operands().is_empty() { Err(Fault::new("field must contain at least one variable")) } else { Ok(node) }
    }

    fn node(&mut self, expression: &Expression) -> Result<Node> {
        Ok(match expression {
            Expression::Literal(literal) => Node::Literal(literal.clone()),
            Expression::Column(name, _) if self.ahead.is_some() => {
                self.call(name, Function::Values, expression, &[])?
            }
            Expression::Column(name, only) => Node::Operand(Operand::Input(self.input(name, *only)?)),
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
        if let Some(function) = MathFunction::named(name) {
            check_count(name, arguments, 1..=1)?;
            return Ok(Node::OfOne(function, Box::new(self.node(&arguments[0])?)));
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
        let is_absent = !self.schema.fields.contains_key(column) && !self.schema.tags.contains(column);
        let call = Call { function, input, tags, ahead: self.ahead.unwrap_or(0), is_absent };
        Ok(Node::Operand(Operand::Call(number_in(&mut self.prepared.calls, call)?)))
    }

    fn transformed(&mut self, name: &str, transformation: Transformation, inner: &Expression) -> Result<Node> {
        let is_of_rows = matches!(inner, Expression::Column(..));
        if is_of_rows && self.select.every.is_some() && !self.select.inherits_windows {
            return Err(Fault::new(format!("aggregate function required inside the call to {name}")));
        }
        if !is_of_rows && self.select.every.is_none() {
            return Err(Fault::new(format!("{name} aggregate requires a GROUP BY interval")));
        }
        let more = self.select.every.map_or(0, |_| transformation.windows_ahead());
        let around = self.ahead.replace(self.ahead.unwrap_or(0) + more);
        let inner = self.variable(inner)?;
        self.ahead = around;
        self.prepared.transformations.push((transformation, inner));
        Ok(Node::Operand(Operand::Transformed(self.prepared.transformations.len() - 1)))
    }

    fn transformation(&self, name: &str, arguments: &[Expression]) -> Result<Option<Transformation>> {
        let unit = |default: i64| match arguments.get(1) {
            None => Ok(default),
            Some(Expression::Literal(Scalar::Span(span))) if span.nanos > 0 => Ok(span.nanos),
            Some(_) => Err(Fault::new(format!("second argument to {name} must be a duration greater than zero"))),
        };
        let window = self.select.every.map_or(SECOND, |(every, _)| nominal_nanos(every));
        let only_rising = name.starts_with("non_negative_");
        let transformation = match name {
            "difference" | "non_negative_difference" => Transformation::Difference { only_rising },
            "derivative" | "non_negative_derivative" => Transformation::Derivative { unit: unit(window)?, only_rising },
            "elapsed" => Transformation::Elapsed(unit(1)?),
            "cumulative_sum" => Transformation::CumulativeSum,
            "moving_average" => match arguments.get(1) {
                Some(Expression::Literal(Scalar::Int(count @ 2..))) => {
                    Transformation::MovingAverage(usize::try_from(*count).unwrap_or(usize::MAX))
                }
                _ => return Err(Fault::new("moving_average window must be greater than 1: moving_average(field, 3)")),
            },
            "holt_winters" | "holt_winters_with_fit" => {
                check_count(name, arguments, 3..=3)?;
                return ForecastCall::new(name, arguments).map(Transformation::Forecast).map(Some);
            }
            _ => return Ok(None),
        };
        let most = if matches!(name, "cumulative_sum" | "difference" | "non_negative_difference") { 1 } else { 2 };
        check_count(name, arguments, 1..=most)?;
        Ok(Some(transformation))
    }
}

/// Returns the place of an input or a call in its list, and adds it if it is new.
pub(super) fn number_in<T: PartialEq>(list: &mut Vec<T>, item: T) -> Result<usize> {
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

fn undefined_function(name: &str) -> Fault {
    const KNOWN: &str = "abs acos asin atan atan2 bottom ceil cos count cumulative_sum derivative difference distinct \
        elapsed exp first floor holt_winters holt_winters_with_fit integral last ln log log10 log2 max mean median min \
        mode moving_average non_negative_derivative non_negative_difference percentile pow round sample sin spread \
        sqrt stddev sum tan top";
    let meant = match name {
        "avg" | "average" => Some("mean"),
        "rate" => Some("non_negative_derivative"),
        "quantile" => Some("percentile"),
        _ => meridian_types::closest_name(name, KNOWN.split(' ')),
    };
    let hint = meant.map(|meant| format!("; did you mean {meant}()?")).unwrap_or_default();
    Fault::new(format!("undefined function {name}(){hint}"))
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
                Some(_) => return Err(Fault::new("second argument to integral must be a duration greater than zero")),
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
        "sample" => match arguments.get(1) {
            Some(Expression::Literal(Scalar::Int(count @ 1..))) => (Function::Sample(*count as usize), 2..=2),
            _ => return Err(Fault::new("sample takes a count of at least 1: sample(field, 3)")),
        },
        _ => return Err(undefined_function(name)),
    };
    check_count(name, arguments, count)?;
    Ok(function)
}
