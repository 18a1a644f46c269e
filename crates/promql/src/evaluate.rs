//! The operations that the router computes from the results of others.

use meridian_language_core::{Budget, Result, format_float};
use meridian_query::Across;

use crate::annotations::Annotations;
use crate::functions::{clamp, round};
use crate::labels::{Grouping, Labels};
use crate::range::RangeCall;
use crate::relabel::Relabelling;
use crate::series::{VectorSeries, presence, sort_by_value};
use crate::steps::EvaluationSteps;
use crate::syntax::{BinaryOperation, OperandSide};
use crate::{aggregate, histogram};

/// The result of an expression at all steps.
#[derive(Debug)]
pub(super) enum Operand {
    Scalar(Vec<f64>),
    Vector(Vec<VectorSeries>),
}

/// An operation on operands whose types the parser has checked. `at` is the byte of the query that a note is about.
#[derive(Debug)]
pub(super) enum Computation {
    Constant(f64),
    Time,
    /// Passes its vector on, or an empty one, and drops parameters that were not needed.
    Identity,
    ToScalar,
    ToVector,
    /// Passes a scalar on, with a warning if it is no quantile.
    CheckQuantile {
        at: usize,
    },
    Binary(BinaryOperation),
    Math(fn(f64) -> f64),
    Round,
    Clamp {
        has_min: bool,
        has_max: bool,
    },
    Timestamp,
    Sort {
        descending: bool,
    },
    Absent(Labels),
    Relabel(Relabelling),
    HistogramQuantile {
        at: usize,
    },
    HistogramFraction {
        at: usize,
    },
    Subquery {
        call: RangeCall,
        inner: EvaluationSteps,
    },
    Reduce(Across, Grouping),
    Quantile(Grouping),
    Select {
        grouping: Grouping,
        descending: bool,
    },
    CountValues {
        grouping: Grouping,
        label: String,
    },
}

impl Operand {
    /// Returns about how much memory the operand takes.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Scalar(values) => size_of_val(&values[..]),
            Self::Vector(vector) => vector.iter().map(VectorSeries::bytes).sum(),
        }
    }

    /// A scalar becomes one series without labels.
    pub(super) fn into_vector(self) -> Vec<VectorSeries> {
        match self {
            Self::Scalar(values) => vec![VectorSeries::new(Labels::default(), values.into_iter().map(Some))],
            Self::Vector(vector) => vector,
        }
    }
}

/// Splits the arguments of a function into its scalars and its one vector.
pub(super) fn by_type(operands: Vec<Operand>) -> (Vec<Vec<f64>>, Vec<VectorSeries>) {
    let mut scalars = Vec::new();
    let mut vector = Vec::new();
    for operand in operands {
        match operand {
            Operand::Scalar(values) => scalars.push(values),
            Operand::Vector(series) => vector = series,
        }
    }
    (scalars, vector)
}

impl Computation {
    pub(super) fn evaluate(
        self,
        mut operands: Vec<Operand>,
        steps: EvaluationSteps,
        notes: &mut Annotations,
        budget: &mut Budget,
    ) -> Result<Operand> {
        let count = steps.count();
        let (mut scalars, mut vector) = match self {
            Self::Binary(_) | Self::ToVector => Default::default(),
            _ => by_type(std::mem::take(&mut operands)),
        };
        Ok(Operand::Vector(match self {
            Self::Constant(value) => return Ok(Operand::Scalar(vec![value; count])),
            Self::Time => return Ok(Operand::Scalar((0..count).map(|step| steps.seconds(step)).collect())),
            Self::ToScalar => return Ok(Operand::Scalar((0..count).map(|step| only_value(&vector, step)).collect())),
            Self::CheckQuantile { at } => return Ok(Operand::Scalar(check_quantile(scalars.remove(0), at, notes))),
            Self::Binary(operation) => {
                return binary(&operation, operands.remove(0), operands.remove(0), count, budget);
            }
            Self::Identity => vector,
            Self::ToVector => operands.remove(0).into_vector(),
            Self::Math(function) => mapped(vector, |_, value| Some(function(value))),
            Self::Round => {
                mapped(vector, |step, value| Some(round(value, scalars.first().map_or(1.0, |unit| unit[step]))))
            }
            Self::Clamp { has_min, has_max } => mapped(vector, |step, value| {
                let low = if has_min { scalars[0][step] } else { f64::NEG_INFINITY };
                clamp(value, low, if has_max { scalars[usize::from(has_min)][step] } else { f64::INFINITY })
            }),
            Self::Timestamp => mapped(vector, |step, _| Some(steps.seconds(step))),
            Self::Sort { descending } => {
                sort_by_value(&mut vector, descending);
                vector
            }
            Self::Absent(labels) => {
                vec![VectorSeries::new(
                    labels,
                    presence(&vector, count).iter().map(|is_there| (!is_there).then_some(1.0)),
                )]
            }
            Self::Relabel(relabelling) => relabelling.apply(vector, budget)?,
            Self::HistogramQuantile { at } => histogram::quantiles(vector, &scalars[0], at, notes),
            Self::HistogramFraction { at } => histogram::fractions(vector, &scalars, at, notes),
            Self::Subquery { call, inner } => call.over_subquery(vector, inner, &scalars, budget)?,
            Self::Reduce(across, grouping) => aggregate::reduce(vector, &grouping, |_| across, budget)?,
            Self::Quantile(grouping) => {
                aggregate::reduce(vector, &grouping, |step| Across::Quantile(scalars[0][step]), budget)?
            }
            Self::Select { grouping, descending } => {
                aggregate::select(vector, &grouping, &scalars[0], descending, budget)?
            }
            Self::CountValues { grouping, label } => aggregate::count_values(&vector, &grouping, &label, budget)?,
        }))
    }
}

fn binary(
    operation: &BinaryOperation,
    left: Operand,
    right: Operand,
    steps: usize,
    budget: &mut Budget,
) -> Result<Operand> {
    use Operand::{Scalar, Vector};
    Ok(match (left, right) {
        (Scalar(left), Scalar(right)) => {
            Scalar(left.into_iter().zip(right).map(|(left, right)| operation.operator.apply(left, right)).collect())
        }
        (Scalar(scalar), Vector(vector)) => Vector(operation.with_scalar(vector, &scalar, OperandSide::Left)),
        (Vector(vector), Scalar(scalar)) => Vector(operation.with_scalar(vector, &scalar, OperandSide::Right)),
        (Vector(left), Vector(right)) => Vector(operation.between_vectors(left, right, steps, budget)?),
    })
}

fn mapped(mut vector: Vec<VectorSeries>, function: impl Fn(usize, f64) -> Option<f64>) -> Vec<VectorSeries> {
    for series in &mut vector {
        series.drops_name = true;
        series.map(&function);
    }
    vector
}

/// Returns NaN unless exactly one series has a value.
fn only_value(vector: &[VectorSeries], step: usize) -> f64 {
    let mut values = vector.iter().filter_map(|series| series.values[step]);
    values.next().filter(|_| values.next().is_none()).unwrap_or(f64::NAN)
}

fn check_quantile(shares: Vec<f64>, at: usize, notes: &mut Annotations) -> Vec<f64> {
    if let Some(share) = shares.iter().find(|share| !(0.0..=1.0).contains(*share)) {
        notes.warn(at, format!("quantile value should be between 0 and 1, got {}", format_float(*share)));
    }
    shares
}
