//! The area under a curve, window by window. A line between two windows is cut at the end of the earlier one. The areas
//! are the same for both orders of time.

use meridian_language::Scalar;
use meridian_query::kernels::Moments;

use super::InputRow;
use crate::frame::TimeFrame;
use crate::functions::Point;

/// See the module.
#[derive(Debug)]
pub(super) struct Integral {
    /// In nanoseconds.
    unit: i64,
    /// The vertex up to which the area is summed.
    summed: Option<Vertex>,
    /// The vertex behind it, which may get more values.
    open: Option<Vertex>,
    area: Moments,
    latest_time: i64,
}

/// The values of one time. The curve arrives at the first of them, and leaves from the last.
#[derive(Clone, Copy, Debug)]
struct Vertex {
    time: i64,
    /// Label of its window.
    window: i64,
    first: f64,
    last: f64,
}

impl Integral {
    pub(super) fn new(unit: i64) -> Self {
        Self { unit, summed: None, open: None, area: Moments::default(), latest_time: i64::MIN }
    }

    /// Takes the next row in the order of the answer. Returns the area of a window that is complete.
    pub(super) fn add(&mut self, row: InputRow<'_>, window: i64, frame: &TimeFrame) -> Option<Point> {
        let value = row.value.as_float()?;
        self.latest_time = self.latest_time.max(row.time);
        if let Some(open) = self.open.as_mut().filter(|open| open.time == row.time) {
            open.last = value;
            return None;
        }
        let complete = self.open.replace(Vertex { time: row.time, window, first: value, last: value })?;
        self.extend_to(complete, frame)
    }

    /// Returns the areas that are left.
    pub(super) fn finish(mut self, frame: &TimeFrame) -> impl Iterator<Item = Point> {
        let areas = self.open.map(|last| [self.extend_to(last, frame), self.close(last.window)]);
        areas.into_iter().flatten().flatten()
    }

    fn extend_to(&mut self, next: Vertex, frame: &TimeFrame) -> Option<Point> {
        let before = self.summed.replace(next)?;
        let [early, late] = if frame.descending { [next, before] } else { [before, next] };
        let nanos = late.time.abs_diff(early.time) as f64;
        if early.window == late.window {
            self.area.add(self.trapezoid(early.last, late.first, nanos), false);
            return None;
        }
        let border = frame.window(early.window).end;
        let to_border = border.abs_diff(early.time) as f64;
        let at_border = early.last + (late.first - early.last) * (to_border / nanos);
        let mut areas = [
            self.trapezoid(early.last, at_border, to_border),
            self.trapezoid(at_border, late.first, late.time.abs_diff(border) as f64),
        ];
        if frame.descending {
            areas.reverse();
        }
        self.area.add(areas[0], false);
        let closed = self.close(before.window);
        self.area.add(areas[1], false);
        closed
    }

    fn trapezoid(&self, from: f64, to: f64, nanos: f64) -> f64 {
        0.5 * (from + to) * nanos / self.unit as f64
    }

    /// A window at whose start the curve ends has no area.
    fn close(&mut self, window: i64) -> Option<Point> {
        let area = std::mem::take(&mut self.area).sum();
        (window != self.latest_time).then(|| Point::new(window, Scalar::Float(area)))
    }
}
