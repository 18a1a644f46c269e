//! Finds the steps of a `SELECT`: the functions and fills whose result in one window depends on values in others. Each
//! comes with the `SELECT` of just these values, so that their places can be looked up. Pure, and needs no schema.

use meridian_language::{Fault, Name, Result, Scalar, Windows};

use super::check::has_several_outputs;
use super::within;
use crate::frame::nominal_nanos;
use crate::math::{MathFunction, function_of_two};
use crate::syntax::{ColumnKind, Dimension, Expression, Field, Fill, Names, Select, Source};
use crate::times::Times;
use crate::wildcards::is_wildcard;

/// Limit on the steps of a query. Those of a subquery count once for each step around them.
const STEPS_MAX: usize = 128;
/// Limit on the earlier values that a function takes.
const VALUES_MAX: usize = 1_000;

/// A `SELECT` with the steps that come last in it.
#[derive(Debug)]
pub(super) struct SteppedSelect {
    pub(super) select: Select,
    pub(super) steps: Vec<Step>,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) kind: StepKind,
    /// The values over which it steps. Each column of each group counts by itself.
    pub(super) input: SteppedSelect,
    /// A cheap `SELECT` that has a value for each column and group that `input` may have.
    pub(super) listing: Select,
    /// The columns of `input` for which any value of `listing` stands. Empty if both have the same columns.
    pub(super) listed_as: Vec<Name>,
    /// The windows of the query that hold its earlier values, unless there is a gap.
    pub(super) windows: usize,
}

/// The way in which a step depends on its input.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct StepKind {
    /// Number of earlier values that a result takes.
    pub(super) back: usize,
    /// Number of later values that a result takes.
    pub(super) ahead: usize,
    /// True if it has results in windows without input.
    pub(super) is_fill: bool,
    /// True if it goes on filling behind the last value.
    pub(super) is_endless: bool,
    /// True if the input has the number of values in each window, and not the values.
    pub(super) is_counted: bool,
}

/// Finds the steps of one query.
pub(super) struct StepFinder<'a> {
    windows: &'a Windows,
    times: Times,
    count: usize,
}

/// The steps of one `SELECT` so far, each with the columns of its input.
struct LevelSteps<'a> {
    select: &'a Select,
    has_start: bool,
    found: Vec<(StepKind, Fill, Vec<Expression>)>,
}

impl SteppedSelect {
    /// True if some step at any depth meets a test.
    pub(super) fn has_step(&self, test: &impl Fn(StepKind) -> bool) -> bool {
        self.steps.iter().any(|step| test(step.kind) || step.input.has_step(test))
    }

    /// True if it may have values in windows without rows.
    pub(super) fn fills(&self) -> bool {
        self.has_step(&|kind| kind.is_fill)
    }

    /// Returns the number of steps in its longest chain.
    pub(super) fn depth(&self) -> usize {
        self.steps.iter().map(|step| step.input.depth() + 1).max().unwrap_or(0)
    }

    /// Returns the most earlier windows that a chain of the steps which meet a test reads, unless there is a gap.
    pub(super) fn windows_back(&self, test: &impl Fn(StepKind) -> bool) -> usize {
        let of_chain = |step: &Step| step.input.windows_back(test) + if test(step.kind) { step.windows } else { 0 };
        self.steps.iter().map(of_chain).max().unwrap_or(0)
    }
}

impl<'a> StepFinder<'a> {
    pub(super) fn new(windows: &'a Windows, times: Times) -> Self {
        Self { windows, times, count: 0 }
    }

    pub(super) fn find(&mut self, select: Select) -> Result<SteppedSelect> {
        let mut level = LevelSteps { select: &select, has_start: self.times.start.is_some(), found: Vec::new() };
        let has_several = has_several_outputs(&select);
        select.fields.iter().for_each(|field| level.add(&field.expression, has_several));
        let mut steps = Vec::new();
        for (kind, fill, inputs) in level.found {
            steps.push(self.step(&select, kind, fill, inputs)?);
        }
        // Otherwise the input of each step has those of the subqueries.
        if steps.is_empty() {
            for source in &select.sources {
                if let Source::Select(inner) = source {
                    let found = self.find(self.standing_alone(inner, &select))?.steps;
                    check_groups(&select, !found.is_empty())?;
                    steps.extend(found);
                }
            }
        }
        Ok(SteppedSelect { select, steps })
    }

    fn step(&mut self, select: &Select, kind: StepKind, fill: Fill, inputs: Vec<Expression>) -> Result<Step> {
        self.count += 1;
        if self.count > STEPS_MAX {
            return Err(Fault::limit(format!(
                "over {STEPS_MAX} functions and fills of the query depend on other windows: split it, or let a second \
                 query read the rollup of a first"
            )));
        }
        if kind.back > VALUES_MAX {
            return Err(Fault::limit(format!(
                "each value would need the {} before it, over the limit of {VALUES_MAX}: use a shorter \
                 moving_average()",
                kind.back
            )));
        }
        let is_direct = select.sources.iter().all(|source| matches!(source, Source::MeasurementSource(_)));
        if !is_direct && inputs.iter().any(is_wildcard) {
            return Err(Fault::new(
                "a wildcard over a subquery cannot be followed into other windows, as fill() and functions such as \
                 difference() need: name the columns",
            ));
        }
        let names = Vec::from_iter((0..inputs.len()).map(|number| Name::from(format!("c{number}"))));
        let fields = |expressions: Vec<Expression>| {
            let named = expressions.into_iter().zip(&names);
            named.map(|(expression, name)| Field { expression, alias: Some(Name::clone(name)) }).collect()
        };
        let mut listing = listing_of(select);
        let lasts: Option<Vec<_>> = inputs.iter().map(|input| Some(call("last", only_field(input)?))).collect();
        let listed_as = match lasts.filter(|_| is_direct) {
            Some(lasts) => {
                listing.fields = fields(lasts);
                Vec::new()
            }
            None => names.clone(),
        };
        let inner = select.every.map_or(1, |(every, _)| nominal_nanos(every)).unsigned_abs();
        let reach = if kind.is_counted { inner } else { inner.saturating_mul(kind.back as u64) };
        let windows = reach.div_ceil(nominal_nanos(self.windows.every).unsigned_abs().max(1)).max(1) as usize;
        let input = self.find(Select { fields: fields(inputs), fill, inherits_windows: true, ..select.clone() })?;
        Ok(Step { kind, input, listing, listed_as, windows })
    }

    /// Returns a subquery with all that it takes from the query around it.
    fn standing_alone(&self, inner: &Select, outer: &Select) -> Select {
        // A wildcard around a subquery stands for tags by which that groups already.
        let named = outer.dimensions.iter().filter(|one| matches!(one, Dimension::Tags(Names::One(_))));
        Select {
            every: inner.every.or(outer.every),
            inherits_windows: inner.every.is_none(),
            dimensions: inner.dimensions.iter().chain(named).cloned().collect(),
            condition: within(self.times, inner.condition.clone()),
            fill: if inner.fill == Fill::Null { Fill::None } else { inner.fill.clone() },
            ..inner.clone()
        }
    }
}

impl LevelSteps<'_> {
    /// Adds the last steps of an expression. `has_several` is true if other columns can give a row to a window.
    fn add(&mut self, expression: &Expression, has_several: bool) {
        let (name, arguments) = match expression {
            Expression::Binary(first, others) => {
                self.add(first, has_several);
                return others.iter().for_each(|(_, other)| self.add(other, has_several));
            }
            Expression::Call(_, name, arguments) => (name.as_str(), arguments),
            _ => return,
        };
        if MathFunction::named(name).is_some() || function_of_two(name).is_some() {
            return arguments.iter().for_each(|argument| self.add(argument, has_several));
        }
        let Some(argument) = arguments.first() else { return };
        let fill = self.select.fill.clone();
        let one_back = StepKind { back: 1, ahead: 0, is_fill: false, is_endless: false, is_counted: false };
        let kind = match (name, arguments.get(1)) {
            ("difference" | "non_negative_difference" | "derivative" | "non_negative_derivative" | "elapsed", _) => {
                one_back
            }
            ("moving_average", Some(Expression::Literal(Scalar::Int(count)))) => {
                StepKind { back: usize::try_from(count - 1).unwrap_or(usize::MAX), ..one_back }
            }
            ("integral", _) => StepKind { ahead: 1, ..one_back },
            ("top" | "bottom" | "distinct", _) => return,
            _ if matches!(fill, Fill::Null | Fill::None) => return,
            _ => {
                // With a start, a number also fills the windows before the first value.
                let ahead = usize::from(fill == Fill::Linear || fill != Fill::Previous && self.has_start);
                let kind = StepKind { ahead, is_fill: true, is_endless: fill != Fill::Linear, ..one_back };
                // These two may have no result in a window that has rows.
                return match only_field(argument).filter(|_| !matches!(name, "stddev" | "percentile")) {
                    Some(field) => self.push(StepKind { is_counted: true, ..kind }, Fill::None, call("count", field)),
                    None => self.push(kind, Fill::None, expression.clone()),
                };
            }
        };
        match argument {
            Expression::Column(..) | Expression::All(_) | Expression::Pattern(_) => {
                self.push(StepKind { is_counted: true, ..kind }, Fill::None, call("count", argument));
            }
            _ => self.push(kind, fill.clone(), argument.clone()),
        }
        // Where it has no result in a row that other columns have, it gets its previous one.
        if has_several && fill == Fill::Previous {
            self.push(StepKind { is_fill: true, is_endless: true, ..one_back }, fill, expression.clone());
        }
    }

    /// Inputs of one kind share a `SELECT`, unless its fill would give one of them values for the rows of another.
    fn push(&mut self, kind: StepKind, fill: Fill, input: Expression) {
        let shares = |(known, own, _): &&mut (StepKind, Fill, _)| *known == kind && *own == fill && fill == Fill::None;
        match self.found.iter_mut().find(shares) {
            Some((.., inputs)) => inputs.push(input),
            None => self.found.push((kind, fill, vec![input])),
        }
    }
}

/// Refuses groups that one source of a `SELECT` could pass on to the steps of another.
fn check_groups(select: &Select, has_steps: bool) -> Result<()> {
    let has_wildcard = select.dimensions.iter().any(|one| !matches!(one, Dimension::Tags(Names::One(_))));
    if has_steps && has_wildcard && select.sources.len() > 1 {
        return Err(Fault::new(
            "GROUP BY with a wildcard over several sources leaves the groups of a subquery open, whose functions \
             depend on other windows: name the tags",
        ));
    }
    Ok(())
}

/// Returns a `SELECT` with the same groups, and the last value of each field. It has no condition, since a row may have
/// ceased to meet that.
fn listing_of(select: &Select) -> Select {
    let source = |source: &Source| match source {
        Source::Select(inner) => Source::Select(Box::new(listing_of(inner))),
        measurement @ Source::MeasurementSource(_) => measurement.clone(),
    };
    Select {
        fields: vec![Field { expression: call("last", &Expression::All(Some(ColumnKind::Fields))), alias: None }],
        sources: select.sources.iter().map(source).collect(),
        condition: None,
        every: None,
        fill: Fill::None,
        ..select.clone()
    }
}

/// Returns the field or the wildcard in the innermost of some nested functions.
fn only_field(expression: &Expression) -> Option<&Expression> {
    match expression {
        Expression::Column(..) | Expression::All(_) | Expression::Pattern(_) => Some(expression),
        Expression::Call(_, _, arguments) => only_field(arguments.first()?),
        Expression::Literal(_) | Expression::Binary(..) => None,
    }
}

pub(super) fn call(function: &str, argument: &Expression) -> Expression {
    Expression::Call(0, function.to_owned(), vec![argument.clone()])
}
