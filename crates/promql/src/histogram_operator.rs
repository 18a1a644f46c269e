//! Binary operators of which an operand is a native histogram.

use meridian_histogram::{CountKind, NativeHistogram, TrimSide};

use crate::annotations::{Annotations, HistogramNote};
use crate::operator::Operator;
use crate::series::Point;

impl Operator {
    /// Applies the operator to two values at a step that are not both floats, or trims one. A comparison gives 1 or 0.
    /// Gives nothing, with a note about the place `at` in the query, if it is not defined for them.
    #[cold]
    pub(super) fn apply_mixed(self, left: &Point, right: &Point, at: usize, notes: &mut Annotations) -> Option<Point> {
        use Point::{Float, Histogram};
        let step = left.step();
        let result = match (self, left, right) {
            (Self::Multiply, Histogram(_, histogram), Float(_, factor))
            | (Self::Multiply, Float(_, factor), Histogram(_, histogram)) => {
                NativeHistogram::clone(histogram).times(*factor)
            }
            (Self::Divide, Histogram(_, histogram), Float(_, by)) => NativeHistogram::clone(histogram).divided_by(*by),
            (Self::KeepBelow, Histogram(_, histogram), Float(_, value)) => histogram.trimmed(TrimSide::Below, *value),
            (Self::KeepAbove, Histogram(_, histogram), Float(_, value)) => histogram.trimmed(TrimSide::Above, *value),
            (Self::Equal | Self::NotEqual, Histogram(_, left), Histogram(_, right)) => {
                return Some(Point::float(step, f64::from(left.is_same(right) == (self == Self::Equal))));
            }
            (Self::Add | Self::Subtract, Histogram(_, left), Histogram(_, right)) => {
                self.add(left, right, at, notes)?
            }
            _ => {
                let types = [left, right].map(|point| if point.as_float().is_some() { "float" } else { "histogram" });
                notes.note(at, HistogramNote::OperandTypes(self.sign(), types));
                return None;
            }
        };
        Some(Point::histogram(step, result))
    }

    fn add(
        self,
        left: &NativeHistogram,
        right: &NativeHistogram,
        at: usize,
        notes: &mut Annotations,
    ) -> Option<NativeHistogram> {
        let (operation, result) = match self {
            Self::Add => ("addition", left.plus(right)),
            _ => ("subtraction", left.minus(right)),
        };
        let result = result.map_err(|_| notes.note(at, HistogramNote::OperandLayouts(self.sign()))).ok()?;
        if [CountKind::Reset, CountKind::Continued].iter().all(|kind| [left.kind, right.kind].contains(kind)) {
            notes.note(at, HistogramNote::ConflictingResets(operation));
        }
        if left.layout.is_custom() && left.layout != right.layout {
            notes.note(at, HistogramNote::DifferentBounds(operation));
        }
        Some(result)
    }
}
