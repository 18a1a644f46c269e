//! The results of one call for one group, with the windows between them that `fill` asks for. Empty windows are made
//! when they are taken, so they cost no memory.

use std::collections::VecDeque;

use meridian_language::{Fault, Kind, Result, Scalar, Windows, format_time};

use crate::frame::{TimeFrame, nominal_nanos};
use crate::functions::{Function, Point};
use crate::math::converted;
use crate::prepare::Call;
use crate::syntax::Fill;
use crate::times::Times;

/// Limit on the windows of one group that are filled.
pub(super) const WINDOWS_MAX: u64 = 1_000_000;

/// See the module.
#[derive(Clone, Debug)]
pub(super) struct CallResults {
    function: Function,
    /// The range of the call.
    times: Times,
    /// In the order of the answer.
    waiting: VecDeque<Point>,
    pub(super) bytes: usize,
    /// Type of the first result. A call without any fills no window.
    kind: Option<Kind>,
    /// Start of the next window that needs a value.
    next_window: Option<i64>,
    previous: Option<(i64, Scalar)>,
}

impl CallResults {
    pub(super) fn new(call: &Call, frame: &TimeFrame) -> Self {
        Self {
            function: call.function,
            times: frame.with_ahead(call.ahead).within(Times { start: None, ..frame.filled() }),
            waiting: VecDeque::new(),
            bytes: 0,
            kind: None,
            next_window: None,
            previous: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn push(&mut self, point: Point, frame: &TimeFrame) -> Result<()> {
        if (self.kind.is_none() || frame.descending && self.times.start.is_none())
            && let (Some(windows), Some(end)) = (&frame.windows, self.times.end)
            && frame.fills_windows
            && self.function.is_filled()
        {
            let start = self.times.start.unwrap_or(point.time).max(frame.filled().start.unwrap_or(i64::MIN));
            check_window_count(windows, start.min(end), end)?;
            if self.kind.is_none() && (start < end || frame.cover.is_none()) {
                self.next_window = Some(windows.start_of(if frame.descending { end.saturating_sub(1) } else { start }));
            }
        }
        self.kind.get_or_insert(point.value.kind());
        self.bytes += point.bytes();
        self.waiting.push_back(point);
        Ok(())
    }

    /// Returns the [flipped](TimeFrame::flip) time of the next value. It is certain if a result waits or none comes.
    pub(super) fn next_place(&self, frame: &TimeFrame) -> Option<i64> {
        let window = self.next_window.map(|start| frame.flip(start));
        match self.waiting.front() {
            Some(point) => Some(frame.flip(point.time).min(window.unwrap_or(i64::MAX))),
            // Without a start, no window is filled before the earliest result.
            None => window.filter(|_| !frame.descending || self.times.start.is_some()),
        }
    }

    /// Takes the next value, which must be at `time`.
    pub(super) fn pop(&mut self, time: i64, frame: &TimeFrame) -> Point {
        if let Some(windows) = frame.windows.as_ref().filter(|_| self.next_window == Some(time)) {
            self.next_window = if frame.descending {
                (time > self.times.start.unwrap_or(i64::MIN)).then(|| windows.start_of(time - 1))
            } else {
                Some(windows.next(time)).filter(|next| Some(*next) < self.times.end)
            };
            self.next_window.take_if(|next| frame.flip(*next) <= frame.flip(time));
        }
        if self.waiting.front().is_some_and(|point| point.time == time)
            && let Some(point) = self.waiting.pop_front()
        {
            self.bytes -= point.bytes();
            if matches!(frame.fill, Fill::Previous | Fill::Linear) {
                self.previous = Some((time, point.value.clone()));
            }
            return point;
        }
        Point::new(time, self.filled(time, frame).unwrap_or(Scalar::Null))
    }

    fn filled(&self, time: i64, frame: &TimeFrame) -> Option<Scalar> {
        match frame.fill {
            Fill::Null | Fill::None => {
                matches!(self.function, Function::Count | Function::CountDistinct).then_some(Scalar::Int(0))
            }
            Fill::Number(number) => Some(match self.kind? {
                Kind::Text => Scalar::text(""),
                Kind::Bool => Scalar::Bool(false),
                kind => converted(&Scalar::Float(number), kind),
            }),
            Fill::Previous => self.previous.as_ref().map(|(_, value)| value.clone()),
            Fill::Linear => {
                let (since, from) = self.previous.as_ref()?;
                let to = self.waiting.front()?;
                let windows = frame.windows.as_ref()?;
                let slope = (to.value.as_float()? - from.as_float()?) / windows_between(windows, *since, to.time);
                let value = slope * windows_between(windows, *since, time) + from.as_float()?;
                Some(converted(&Scalar::Float(value), from.kind()))
            }
        }
    }
}

/// Returns the distance of two windows. A day counts as one even if clocks change in it, and a month by its length.
fn windows_between(windows: &Windows, a: i64, b: i64) -> f64 {
    let count = a.abs_diff(b) as f64 / nominal_nanos(windows.every) as f64;
    if windows.every.months == 0 { count.round().max(1.0) } else { count }
}

fn check_window_count(windows: &Windows, start: i64, end: i64) -> Result<()> {
    if end.abs_diff(start) / nominal_nanos(windows.every).unsigned_abs() <= WINDOWS_MAX {
        return Ok(());
    }
    Err(Fault::limit(format!(
        "windows of {} make more than {WINDOWS_MAX} between {} and {}: use longer windows, or a shorter range",
        windows.every,
        format_time(start),
        format_time(end)
    )))
}
