//! Windows that follow the clock and the calendar of a time zone.
//!
//! Their starts form a grid on the local clock. A border is an instant at which that clock shows a point of the grid,
//! or jumps over one. No border is derived from the one before it, so a clock change moves no later window.

use jiff::Timestamp as Instant;
use jiff::tz::TimeZone;
use meridian_types::{Failure, TimeRange};

use super::{Span, add_months};
use crate::fault::{Fault, Result};
use crate::scalar::format_time;

const SECOND_NANOS: i64 = 1_000_000_000;

/// Windows of equal duration, one after the other, in a time zone.
#[derive(Clone, Debug)]
pub struct Windows {
    /// Duration of each window.
    pub every: Span,
    /// Shift of their starts.
    pub offset: Span,
    /// Zone whose clock they follow.
    pub zone: TimeZone,
    is_flux: bool,
}

impl Windows {
    /// Checks the duration of the windows.
    pub fn new(every: Span, offset: Span, zone: TimeZone) -> Result<Self> {
        match every {
            _ if every.is_zero() || every.is_negative() => Err(Fault::new("windows must be longer than 0s")),
            Span { months: 1.., nanos: 1.. } => {
                Err(Fault::new(format!("windows of {every}: use whole months, or no months")))
            }
            _ => Ok(Self { every, offset, zone, is_flux: false }),
        }
    }

    /// Takes Flux's rules. Months count from the offset's day, so `-2d` is each 30th. An hourly window in the middle of
    /// which the clock changes by an hour grows or shrinks, as a day does.
    pub fn with_flux_rules(self) -> Self {
        Self { is_flux: true, ..self }
    }

    /// Returns the length and the offset in nanoseconds if all windows have the same length, and begin at multiples of
    /// it.
    #[inline]
    pub fn fixed(&self) -> Option<(i64, i64)> {
        let is_utc = self.zone == TimeZone::UTC;
        (is_utc && self.every.months == 0 && self.offset.months == 0)
            .then(|| (self.every.nanos, self.offset.nanos.rem_euclid(self.every.nanos)))
    }

    /// Returns the start of the window that holds a time.
    pub fn start_of(&self, time: i64) -> i64 {
        if let Some((every, offset)) = self.fixed() {
            return (time.saturating_sub(offset)).div_euclid(every).saturating_mul(every).saturating_add(offset);
        }
        let mut latest = time;
        loop {
            let shift = self.utc_offset(latest);
            let on_grid = saturated(self.grid_around(i128::from(latest) + shift).0 - shift);
            let start = on_grid.max(self.last_change(latest)).min(latest);
            if start == i64::MIN || self.is_border(start) {
                return start;
            }
            latest = start - 1;
        }
    }

    /// Returns the start of the next window.
    pub fn next(&self, start: i64) -> i64 {
        if let Some((every, _)) = self.fixed() {
            return start.saturating_add(every);
        }
        let mut next = start;
        loop {
            let shift = self.utc_offset(next);
            let on_grid = saturated(self.grid_around(i128::from(next) + shift).1 - shift);
            next = on_grid.min(self.next_change(next)).max(next.saturating_add(1));
            if next == i64::MAX || self.is_border(next) {
                return next;
            }
        }
    }

    /// Returns the borders of all windows that touch `[start, end)`, or an error if there are more than `limit`.
    pub fn borders(&self, start: i64, end: i64, limit: usize) -> Result<Vec<i64>> {
        let too_many = || {
            Fault::limit(format!(
                "windows of {} make more than {limit} between {} and {}: use longer windows, or a shorter range",
                self.every,
                format_time(start),
                format_time(end)
            ))
        };
        if let Some((every, _)) = self.fixed()
            && (i128::from(end) - i128::from(start)) / i128::from(every) > limit as i128
        {
            return Err(too_many());
        }
        let mut borders = vec![self.start_of(start)];
        while borders[borders.len() - 1] < end {
            if borders.len() > limit {
                return Err(too_many());
            }
            borders.push(self.next(borders[borders.len() - 1]));
        }
        Ok(borders)
    }

    /// True if a window begins at this time. Windows that are no longer than a clock change keep their length: those
    /// of a repeated hour come twice. Longer ones, such as days, grow or shrink.
    fn is_border(&self, time: i64) -> bool {
        let shift = self.utc_offset(time);
        let local = i128::from(time) + shift;
        let (point, _) = self.grid_around(local);
        let change = self.last_change(time);
        let jump = shift - self.utc_offset(change.saturating_sub(1));
        let changed_to = i128::from(change) + shift;
        let keeps_length = self.every.months == 0
            && i128::from(self.every.nanos) <= jump.abs()
            && (!self.is_flux
                || i128::from(self.every.nanos) < jump.abs()
                || self.grid_around(changed_to).0 == changed_to);
        if keeps_length {
            return point == local;
        }
        let is_repeated = local < changed_to - jump;
        let has_jumped_over = time == change && point >= local - jump;
        !is_repeated && (point == local || has_jumped_over)
    }

    /// Returns the last point of the grid up to a time on the local clock, and the first one after it.
    fn grid_around(&self, local: i128) -> (i128, i128) {
        let origin = self.offset.after(0);
        if self.every.months == 0 {
            let every = i128::from(self.every.nanos);
            let start = local - (local - i128::from(origin)).rem_euclid(every);
            return (start, start + every);
        }
        let (origin, months, nanos) =
            if self.is_flux { (origin, 0, 0) } else { (0, self.offset.months % self.every.months, self.offset.nanos) };
        let since = month_number(saturated(local - i128::from(nanos))) - month_number(origin);
        let first = since.saturating_sub(since.saturating_sub(months).rem_euclid(self.every.months));
        let [before, near, after] =
            [-1, 0, 1].map(|step| match add_months(origin, first.saturating_add(step * self.every.months)) {
                // Beyond the ends of time, in every zone.
                end @ (i64::MIN | i64::MAX) => 2 * i128::from(end),
                start => i128::from(start) + i128::from(nanos),
            });
        match local {
            _ if local < before => (2 * i128::from(i64::MIN), before),
            _ if local < near => (before, near),
            _ => (near, after),
        }
    }

    /// Returns the nanoseconds by which the local clock is ahead of UTC.
    fn utc_offset(&self, time: i64) -> i128 {
        i128::from(self.zone.to_offset(second_of(time, 0)).seconds()) * i128::from(SECOND_NANOS)
    }

    /// Returns the time of the last clock change up to `time`, or the start of all time.
    fn last_change(&self, time: i64) -> i64 {
        self.zone
            .preceding(second_of(time, 1))
            .next()
            .map_or(i64::MIN, |change| saturated(change.timestamp().as_nanosecond()))
    }

    /// Returns the time of the first clock change after `time`, or the end of all time.
    fn next_change(&self, time: i64) -> i64 {
        self.zone
            .following(second_of(time, 0))
            .next()
            .map_or(i64::MAX, |change| saturated(change.timestamp().as_nanosecond()))
    }
}

/// Returns the start of the second that holds `time`, or of one that is so many `later`.
fn second_of(time: i64, later: i64) -> Instant {
    Instant::from_second(time.div_euclid(SECOND_NANOS) + later).expect("nanoseconds of 64 bits span only 584 years")
}

fn month_number(time: i64) -> i64 {
    let date = TimeZone::UTC.to_datetime(second_of(time, 0));
    i64::from(date.year()) * 12 + i64::from(date.month())
}

fn saturated(nanos: i128) -> i64 {
    nanos.clamp(i64::MIN.into(), i64::MAX.into()) as i64
}

/// Returns the borders of windows that follow the calendar, in nanoseconds since 1970. Their length is given in months,
/// or in nanoseconds of local time.
pub fn calendar_windows(
    (months, nanos, offset): (u32, i64, i64),
    zone: &str,
    range: TimeRange,
    limit: usize,
) -> Result<Vec<i64>, Failure> {
    let every = Span { months: months.into(), nanos };
    let zone = match zone {
        "" | "UTC" => Ok(TimeZone::UTC),
        name => TimeZone::get(name)
            .map_err(|_| Fault::new(format!("invalid time zone {name:?}: use one such as Europe/Berlin"))),
    };
    let borders = zone
        .and_then(|zone| Windows::new(every, Span::nanos(offset), zone))
        .and_then(|windows| windows.borders(range.start().nanos(), range.end().nanos(), limit));
    borders.map_err(|fault| fault.in_text(""))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::select;

    use super::*;

    fn span(text: &str) -> Span {
        let (span, _) = Span::parse(text.trim_start_matches('-')).expect(text);
        if text.starts_with('-') { span.negated() } else { span }
    }

    fn windows(every: &str, offset: &str, zone: &str) -> Windows {
        Windows::new(span(every), span(offset), TimeZone::get(zone).expect(zone)).expect("valid")
    }

    /// Returns the start of the window around a time, and those of the next two, on the local clock.
    fn starts(windows: &Windows, time: &str) -> String {
        let time = saturated(time.parse::<Instant>().expect(time).as_nanosecond());
        let starts = std::iter::successors(Some(windows.start_of(time)), |start| Some(windows.next(*start))).take(3);
        let local = starts.map(|start| second_of(start, 0).to_zoned_datetime(windows.zone.clone()));
        local.map(|start| start.strftime("%d %H:%M").to_string()).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn a_clock_change_moves_no_later_window() {
        for (every, offset, zone, time, expected) in [
            ("1h", "0s", "Europe/Berlin", "2025-10-26T00:30Z", "26 02:00, 26 02:00, 26 03:00"),
            ("15m", "0s", "Europe/Berlin", "2025-10-26T00:50Z", "26 02:45, 26 02:00, 26 02:15"),
            ("2h", "0s", "Europe/Berlin", "2025-10-26T01:30Z", "26 02:00, 26 04:00, 26 06:00"),
            ("1d", "0s", "Africa/Cairo", "2025-04-24T12:00Z", "24 00:00, 25 01:00, 26 00:00"),
            ("1d", "0s", "America/Havana", "2025-11-02T05:30Z", "02 00:00, 03 00:00, 04 00:00"),
            ("1d", "0s", "Pacific/Apia", "2011-12-29T22:00Z", "29 00:00, 31 00:00, 01 00:00"),
            ("1w", "4d", "Europe/Berlin", "2025-03-30T22:30Z", "31 00:00, 07 00:00, 14 00:00"),
            ("1w", "-3d", "Europe/Berlin", "2025-03-30T22:30Z", "31 00:00, 07 00:00, 14 00:00"),
        ] {
            let windows = windows(every, offset, zone);
            assert_eq!(starts(&windows, time), expected, "{windows:?}");
            assert_eq!(starts(&windows.with_flux_rules(), time), expected, "Flux: {every} {zone}");
        }
    }

    #[test]
    fn flux_has_its_own_rules_for_offsets() {
        for (every, offset, time, usual, flux) in [
            ("1h", "20m", "2025-03-30T00:30Z", "30 01:20, 30 03:20, 30 04:20", "30 01:20, 30 03:00, 30 03:20"),
            ("1h", "20m", "2025-10-26T00:30Z", "26 02:20, 26 02:20, 26 03:20", "26 02:20, 26 03:20, 26 04:20"),
            ("1mo", "-2d", "2025-03-10T00:00Z", "27 00:00, 30 00:00, 29 00:00", "28 00:00, 30 00:00, 30 00:00"),
        ] {
            let windows = windows(every, offset, "Europe/Berlin");
            assert_eq!(starts(&windows, time), usual);
            assert_eq!(starts(&windows.with_flux_rules(), time), flux);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(4_000))]
        #[test]
        fn windows_have_no_gaps_and_no_overlaps_in_any_zone(
            zone in select(jiff::tz::db().available().map(|name| name.to_string()).collect::<Vec<_>>()),
            every in select(&["1ns", "7s", "7m", "1h", "90m", "1d", "1w", "1mo", "5mo", "900y"][..]),
            offset in select(&["0s", "30m", "-2d", "1mo", "-15000w", "15000w"][..]),
            near in prop_oneof![-(1_i64 << 61)..1 << 61, any::<i64>(), Just(i64::MIN)],
            minutes in -200_i64..200,
            is_flux: bool,
        ) {
            let windows = Windows { is_flux, ..windows(every, offset, &zone) };
            prop_assume!(windows.fixed().is_none());
            let time = windows.last_change(near).saturating_add(minutes * 60 * SECOND_NANOS);
            let start = windows.start_of(time);
            let end = windows.next(start);
            prop_assert!(start <= time && time < end);
            prop_assert_eq!(windows.start_of(end - 1), start);
            prop_assert!(end == i64::MAX || windows.start_of(end) == end);
        }
    }
}
