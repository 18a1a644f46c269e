//! The range, the windows and the order of time of a `SELECT`.

use std::sync::Arc;

use meridian_language::{Result, Span, Windows};

use crate::cover::Cover;
use crate::syntax::{Fill, Select};
use crate::times::Times;

const MONTH_NANOS: i64 = 30 * 86_400 * 1_000_000_000;

/// See the module.
#[derive(Clone, Debug)]
pub(super) struct TimeFrame {
    /// Has an end if there are windows.
    pub(super) times: Times,
    pub(super) windows: Option<Windows>,
    pub(super) fill: Fill,
    /// True if windows without rows get values.
    pub(super) fills_windows: bool,
    pub(super) descending: bool,
    /// See [`Select::cover`].
    pub(super) cover: Option<Arc<Cover>>,
}

impl TimeFrame {
    pub(super) fn new(select: &Select, mut times: Times, now: i64) -> Result<Self> {
        let windows = select.every.map(|(every, offset)| Windows::new(every, offset, select.zone.clone()));
        let (fill, cover) = (select.fill.clone(), select.cover.clone());
        if let Some(cover) = &cover {
            times = times.within(Times { start: None, ..cover.range().into() });
        } else if windows.is_some() {
            times.end.get_or_insert(now.saturating_add(1));
        }
        let descending = select.descending == Some(true);
        let fills_windows = fill != Fill::None && cover.as_ref().is_none_or(|cover| cover.filled.is_some());
        Ok(Self { times, windows: windows.transpose()?, fill, fills_windows, descending, cover })
    }

    /// Returns the range outside of which no window is filled.
    pub(super) fn filled(&self) -> Times {
        self.cover.as_ref().and_then(|cover| cover.filled).map(Times::from).unwrap_or_default()
    }

    /// Returns the range with the windows that a transformation needs before its first value. These come last in time
    /// if the answer is descending.
    pub(super) fn with_ahead(&self, ahead: usize) -> Times {
        let every = self.windows.as_ref().map(|windows| windows.every).unwrap_or_default();
        let ahead = ahead as i64;
        let more = Span { months: every.months.saturating_mul(ahead), nanos: every.nanos.saturating_mul(ahead) };
        if self.descending {
            Times { end: self.times.end.map(|end| more.after(end)), ..self.times }
        } else {
            Times { start: self.times.start.map(|start| more.negated().after(start)), ..self.times }
        }
    }

    /// Returns the time of the result for the window around a time.
    pub(super) fn label(&self, time: i64) -> i64 {
        self.windows.as_ref().map_or(self.times.start.unwrap_or(0), |windows| windows.start_of(time))
    }

    /// Returns the times of the window with this label.
    pub(super) fn window(&self, label: i64) -> std::ops::Range<i64> {
        self.windows.as_ref().map_or(i64::MIN..i64::MAX, |windows| label..windows.next(label))
    }

    /// Converts a time to the order of the answer, in which smaller comes first. Applied twice, it gives the time back.
    pub(super) fn flip(&self, time: i64) -> i64 {
        if self.descending { !time } else { time }
    }
}

/// Returns the length of a duration in nanoseconds, with months of 30 days.
pub(super) fn nominal_nanos(span: Span) -> i64 {
    span.months.saturating_mul(MONTH_NANOS).saturating_add(span.nanos)
}
