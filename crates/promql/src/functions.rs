//! The functions of PromQL by name, with their signatures. Those of single values are defined here.

use std::f64::consts::PI;
use std::ops::RangeInclusive;

use jiff::civil::DateTime;
use jiff::tz::Offset;
use meridian_histogram::NativeHistogram;
use meridian_query::{Across, SeriesFunction};

use crate::range::RangeFunction;
use crate::syntax::ValueType::{self, InstantVector, RangeVector, Scalar, Text};

/// The calendar repeats after 400 years, with its weekdays.
const CALENDAR_CYCLE_SECONDS: i64 = 146_097 * 86_400;

#[derive(Clone, Copy, Debug)]
pub(super) enum Function {
    /// A function of each value.
    Math(fn(f64) -> f64),
    /// The same for values that are times. Without an argument it takes the time of the step.
    Date(fn(f64) -> f64),
    Round,
    Clamp {
        has_min: bool,
        has_max: bool,
    },
    Range(RangeFunction),
    Absent,
    AbsentOverTime,
    /// A function of each native histogram. All but the deviations need only its count and sum.
    OfHistogram {
        function: fn(&NativeHistogram) -> f64,
        needs_buckets: bool,
    },
    HistogramQuantile,
    HistogramFraction,
    LabelReplace,
    LabelJoin,
    Sort {
        descending: bool,
    },
    Timestamp,
    Time,
    Pi,
    ToScalar,
    ToVector,
}

impl Function {
    pub(super) fn named(name: &str) -> Option<Self> {
        Some(match name {
            "minute" => Self::Date(|time| date_part(time, |date| date.minute().into())),
            "hour" => Self::Date(|time| date_part(time, |date| date.hour().into())),
            "day_of_week" => Self::Date(|time| date_part(time, |date| date.weekday().to_sunday_zero_offset().into())),
            "day_of_month" => Self::Date(|time| date_part(time, |date| date.day().into())),
            "day_of_year" => Self::Date(|time| date_part(time, DateTime::day_of_year)),
            "days_in_month" => Self::Date(|time| date_part(time, |date| date.days_in_month().into())),
            "month" => Self::Date(|time| date_part(time, |date| date.month().into())),
            "year" => Self::Date(year),
            "round" => Self::Round,
            "clamp" => Self::Clamp { has_min: true, has_max: true },
            "clamp_min" => Self::Clamp { has_min: true, has_max: false },
            "clamp_max" => Self::Clamp { has_min: false, has_max: true },
            "predict_linear" => Self::Range(RangeFunction::Prediction),
            "quantile_over_time" => Self::Range(RangeFunction::Quantile),
            "mad_over_time" => Self::Range(RangeFunction::MedianDeviation),
            "double_exponential_smoothing" => Self::Range(RangeFunction::Smoothing),
            "absent" => Self::Absent,
            "absent_over_time" => Self::AbsentOverTime,
            "histogram_count" => Self::OfHistogram { function: |one| one.count, needs_buckets: false },
            "histogram_sum" => Self::OfHistogram { function: |one| one.sum, needs_buckets: false },
            "histogram_avg" => Self::OfHistogram { function: |one| one.sum / one.count, needs_buckets: false },
            "histogram_stdvar" => Self::OfHistogram { function: variance, needs_buckets: true },
            "histogram_stddev" => Self::OfHistogram { function: |one| variance(one).sqrt(), needs_buckets: true },
            "histogram_quantile" => Self::HistogramQuantile,
            "histogram_fraction" => Self::HistogramFraction,
            "label_replace" => Self::LabelReplace,
            "label_join" => Self::LabelJoin,
            "sort" => Self::Sort { descending: false },
            "sort_desc" => Self::Sort { descending: true },
            "timestamp" => Self::Timestamp,
            "time" => Self::Time,
            "pi" => Self::Pi,
            "scalar" => Self::ToScalar,
            "vector" => Self::ToVector,
            _ => return math(name).map(Self::Math).or(kernel(name).map(RangeFunction::Kernel).map(Self::Range)),
        })
    }

    /// Returns the types of the parameters, the last of which may repeat, and the allowed numbers of arguments.
    pub(super) fn parameters(self) -> (&'static [ValueType], RangeInclusive<usize>) {
        let fixed: &[ValueType] = match self {
            Self::Date(_) => return (&[InstantVector], 0..=1),
            Self::Round => return (&[InstantVector, Scalar], 1..=2),
            Self::LabelJoin => return (&[InstantVector, Text], 3..=usize::MAX),
            Self::Math(_)
            | Self::Absent
            | Self::Sort { .. }
            | Self::Timestamp
            | Self::ToScalar
            | Self::OfHistogram { .. } => &[InstantVector],
            Self::Clamp { has_min: true, has_max: true } => &[InstantVector, Scalar, Scalar],
            Self::Clamp { .. } => &[InstantVector, Scalar],
            Self::Range(RangeFunction::Prediction) => &[RangeVector, Scalar],
            Self::Range(RangeFunction::Quantile) => &[Scalar, RangeVector],
            Self::Range(RangeFunction::Smoothing) => &[RangeVector, Scalar, Scalar],
            Self::Range(_) | Self::AbsentOverTime => &[RangeVector],
            Self::HistogramQuantile => &[Scalar, InstantVector],
            Self::HistogramFraction => &[Scalar, Scalar, InstantVector],
            Self::LabelReplace => &[InstantVector, Text, Text, Text, Text],
            Self::Time | Self::Pi => &[],
            Self::ToVector => &[Scalar],
        };
        (fixed, fixed.len()..=fixed.len())
    }

    pub(super) fn result(self) -> ValueType {
        if matches!(self, Self::Time | Self::Pi | Self::ToScalar) { Scalar } else { InstantVector }
    }
}

/// The functions and aggregations that are suggested for a misspelt one.
const SUGGESTED: &str = "abs absent absent_over_time avg avg_over_time bottomk ceil changes clamp clamp_max clamp_min \
    count count_over_time count_values day_of_month day_of_week delta deriv floor histogram_avg histogram_count \
    histogram_fraction histogram_quantile histogram_sum idelta increase irate label_join label_replace last_over_time \
    max max_over_time min min_over_time predict_linear present_over_time quantile quantile_over_time rate resets round \
    scalar sort sort_desc sqrt stddev stddev_over_time sum sum_over_time time timestamp topk vector";

/// Says why there is no function of this name.
pub(super) fn unknown(name: &str) -> String {
    match name {
        "start"
        | "end"
        | "range"
        | "step"
        | "min_of"
        | "max_of"
        | "info"
        | "limitk"
        | "limit_ratio"
        | "histogram_quantiles"
        | "start_timestamp"
        | "sort_by_label"
        | "sort_by_label_desc"
        | "ts_of_first_over_time"
        | "ts_of_last_over_time"
        | "ts_of_min_over_time"
        | "ts_of_max_over_time" => experimental(&format!("{name}()")),
        "holt_winters" => "holt_winters() is called double_exponential_smoothing() since Prometheus 3".into(),
        "mean" | "average" => format!("unknown function {name}(); did you mean avg()?"),
        _ => match meridian_types::closest_name(name, SUGGESTED.split(' ')) {
            Some(meant) => format!("unknown function {name}(); did you mean {meant}()?"),
            None => format!("unknown function {name:.100}(): the functions are listed in docs/reference/promql.md"),
        },
    }
}

/// Refuses an experimental feature.
pub(super) fn experimental(feature: &str) -> String {
    format!("{feature} is an experimental feature of Prometheus, and is not supported")
}

/// Rounds to a multiple of `unit`, and halves upwards.
pub(super) fn round(value: f64, unit: f64) -> f64 {
    // The inverse of a unit such as 0.1 is exact, which the unit is not.
    let parts = unit.recip();
    (value * parts + 0.5).floor() / parts
}

/// Gives nothing for an empty interval.
pub(super) fn clamp(value: f64, low: f64, high: f64) -> Option<f64> {
    if high < low { None } else { Some(greater(low, -greater(-high, -value))) }
}

/// Go's maximum, in which infinity wins over NaN, and NaN over all else.
fn greater(a: f64, b: f64) -> f64 {
    let number = a.max(b);
    if (a.is_nan() || b.is_nan()) && number != f64::INFINITY { f64::NAN } else { number }
}

fn variance(histogram: &NativeHistogram) -> f64 {
    histogram.variance(|squares| Across::Sum.evaluate(squares))
}

fn math(name: &str) -> Option<fn(f64) -> f64> {
    Some(match name {
        "abs" => f64::abs,
        "ceil" => f64::ceil,
        "floor" => f64::floor,
        "sgn" => |value| if value == 0.0 { value } else { value.signum() },
        "sqrt" => f64::sqrt,
        "exp" => f64::exp,
        "ln" => f64::ln,
        "log2" => f64::log2,
        "log10" => f64::log10,
        "sin" => f64::sin,
        "cos" => f64::cos,
        "tan" => f64::tan,
        "asin" => f64::asin,
        "acos" => f64::acos,
        "atan" => f64::atan,
        "sinh" => f64::sinh,
        "cosh" => f64::cosh,
        "tanh" => f64::tanh,
        "asinh" => f64::asinh,
        "acosh" => f64::acosh,
        "atanh" => f64::atanh,
        "deg" => |radians| radians * 180.0 / PI,
        "rad" => |degrees| degrees * PI / 180.0,
        _ => return None,
    })
}

fn kernel(name: &str) -> Option<SeriesFunction> {
    Some(match name {
        "rate" => SeriesFunction::Rate,
        "increase" => SeriesFunction::Increase,
        "delta" => SeriesFunction::Delta,
        "irate" => SeriesFunction::InstantRate,
        "idelta" => SeriesFunction::InstantDelta,
        "changes" => SeriesFunction::Changes,
        "resets" => SeriesFunction::Resets,
        "deriv" => SeriesFunction::Slope,
        "first_over_time" => SeriesFunction::First,
        "last_over_time" => SeriesFunction::Last,
        "count_over_time" => SeriesFunction::Count,
        "present_over_time" => SeriesFunction::Present,
        "sum_over_time" => SeriesFunction::Sum,
        "avg_over_time" => SeriesFunction::Mean,
        "min_over_time" => SeriesFunction::Min,
        "max_over_time" => SeriesFunction::Max,
        "stddev_over_time" => SeriesFunction::StdDev,
        "stdvar_over_time" => SeriesFunction::StdVar,
        // MetricsQL's selector with a lookback of its own. vmalert restores the state of its alerts with it.
        "default_rollup" => SeriesFunction::Newest,
        _ => return None,
    })
}

/// Returns a part of the date in UTC. The year is that in the first cycle of the calendar after 1970.
fn date_part(seconds: f64, part: fn(DateTime) -> i16) -> f64 {
    let time = jiff::Timestamp::from_second((seconds as i64).rem_euclid(CALENDAR_CYCLE_SECONDS));
    time.ok().filter(|_| seconds.is_finite()).map_or(f64::NAN, |time| part(Offset::UTC.to_datetime(time)).into())
}

fn year(seconds: f64) -> f64 {
    date_part(seconds, DateTime::year) + 400.0 * (seconds as i64).div_euclid(CALENDAR_CYCLE_SECONDS) as f64
}
