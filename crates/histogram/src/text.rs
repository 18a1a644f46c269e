//! The text in which a histogram is stored: numbers with a space between them.
//!
//! ```text
//! histogram: is_gauge schema zero_threshold count sum zero_count bounds negative:spans positive:spans bucket_count*
//! bounds:    number_of_bounds bound*
//! spans:     number_of_spans (first_index length)*
//! ```
//!
//! A span is a run of buckets with consecutive indexes. Each number has the shortest digits that read back as itself.
//! The samples of a series mostly have their numbers in the same places.

use std::fmt::Write as _;

use meridian_types::limits::STRING_VALUE_BYTES_MAX;

use crate::{Bucket, BucketLayout, CUSTOM_SCHEMA, CountKind, NativeHistogram, SCHEMA_MAX, SCHEMA_MIN};

/// The highest schema that Prometheus has reserved. Those above [`SCHEMA_MAX`] are lowered to it.
const RESERVED_SCHEMA_MAX: i32 = 52;
/// No float lies in a bucket that is further from index 0, at any schema that is stored.
const INDEX_MAX: i64 = 1_100 << SCHEMA_MAX;

/// Reason why a histogram cannot be stored.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, thiserror::Error)]
pub enum InvalidHistogram {
    /// The resolution is not known.
    #[error("its schema or scale is below {SCHEMA_MIN} or above {RESERVED_SCHEMA_MAX}")]
    Schema,
    /// The zero bucket has no valid width.
    #[error("its zero threshold is negative or not finite")]
    ZeroThreshold,
    /// The custom bounds are not valid.
    #[error("its custom bounds are not finite numbers that rise")]
    Bounds,
    /// A bucket does not exist in the layout.
    #[error("its buckets overlap, or lie outside of its bounds")]
    Index,
    /// The spans name another number of buckets than there are.
    #[error("its spans do not have as many buckets as it has counts")]
    Spans,
    /// A count is below zero.
    #[error("a count is negative")]
    NegativeCount,
    /// The total contradicts the buckets.
    #[error("its count is not the sum of its buckets")]
    Total,
    /// It is too large, and has no resolution that could be lowered.
    #[error("its custom buckets take more than the limit of {STRING_VALUE_BYTES_MAX} bytes as text")]
    TooLarge,
}

impl NativeHistogram {
    /// Checks a histogram that a client has sent, and returns its stored form. Lowers the resolution if that is finer
    /// than [`SCHEMA_MAX`], or if the text would be over its limit.
    pub fn to_stored(mut self) -> Result<String, InvalidHistogram> {
        if !self.layout.is_custom() && !(SCHEMA_MIN..=RESERVED_SCHEMA_MAX).contains(&self.layout.schema()) {
            return Err(InvalidHistogram::Schema);
        }
        let buckets = self.negative.iter().chain(&self.positive).map(|(_, count)| *count);
        if buckets.chain([self.count, self.zero_count]).any(|count| count < 0.0) {
            return Err(InvalidHistogram::NegativeCount);
        }
        self.check_order()?;
        self = self.at_most_schema(SCHEMA_MAX);
        self.check_layout()?;
        loop {
            let (text, schema) = (self.text(), self.layout.schema());
            match text.len() {
                ..=STRING_VALUE_BYTES_MAX => return Ok(text),
                _ if schema <= SCHEMA_MIN => return Err(InvalidHistogram::TooLarge),
                _ => self = self.at_most_schema(schema - 1),
            }
        }
    }

    /// Checks that the buckets of a histogram of integers add up to its count. Observations of NaN are in none.
    pub fn check_total(&self) -> Result<(), InvalidHistogram> {
        let total = self.negative.iter().chain(&self.positive).fold(self.zero_count, |total, (_, count)| total + count);
        let is_rounded = self.count > (1_u64 << f64::MANTISSA_DIGITS) as f64;
        let is_right = total == self.count || total < self.count && self.sum.is_nan() || is_rounded;
        if is_right { Ok(()) } else { Err(InvalidHistogram::Total) }
    }

    /// Reads what [`NativeHistogram::to_stored`] has written. Returns `None` for any other text.
    pub fn from_stored(text: &str) -> Option<Self> {
        let mut numbers = Numbers(text.as_bytes());
        let kind = *[CountKind::Counter, CountKind::Gauge].get(numbers.length()?)?;
        let (schema, zero_threshold) = (i32::try_from(numbers.integer()?).ok()?, numbers.float()?);
        let (count, sum, zero_count) = (numbers.float()?, numbers.float()?, numbers.float()?);
        let bounds = (0..numbers.length()?).map(|_| numbers.float()).collect::<Option<Vec<_>>>()?;
        let layout = match schema {
            CUSTOM_SCHEMA => BucketLayout::Custom(bounds.into()),
            SCHEMA_MIN..=SCHEMA_MAX if bounds.is_empty() => BucketLayout::Exponential { schema, zero_threshold },
            _ => return None,
        };
        let (mut negative, mut positive) = (numbers.spans()?, numbers.spans()?);
        for (_, count) in negative.iter_mut().chain(&mut positive) {
            *count = numbers.float()?;
        }
        let histogram = Self { layout, kind, count, sum, zero_count, negative, positive };
        let is_valid = numbers.0.is_empty() && histogram.check_order().and(histogram.check_layout()).is_ok();
        is_valid.then_some(histogram)
    }

    /// Returns each run of buckets with consecutive indexes.
    pub fn spans(buckets: &[Bucket]) -> impl Iterator<Item = &[Bucket]> + Clone {
        buckets.chunk_by(|one, next| one.0 + 1 == next.0)
    }

    fn check_order(&self) -> Result<(), InvalidHistogram> {
        let is_sorted = [&self.negative, &self.positive].iter().all(|side| side.is_sorted_by(|a, b| a.0 < b.0));
        if is_sorted { Ok(()) } else { Err(InvalidHistogram::Index) }
    }

    fn check_layout(&self) -> Result<(), InvalidHistogram> {
        let indexes = match &self.layout {
            BucketLayout::Exponential { zero_threshold: 0.0..f64::INFINITY, .. } => -INDEX_MAX..=INDEX_MAX,
            BucketLayout::Exponential { .. } => return Err(InvalidHistogram::ZeroThreshold),
            BucketLayout::Custom(bounds) => {
                if !bounds.is_sorted_by(|a, b| a < b) || !bounds.iter().all(|bound| *bound < f64::INFINITY) {
                    return Err(InvalidHistogram::Bounds);
                }
                if !self.negative.is_empty() || self.zero_count != 0.0 {
                    return Err(InvalidHistogram::Index);
                }
                0..=bounds.len() as i64
            }
        };
        let mut ends =
            [&self.negative, &self.positive].into_iter().flat_map(|side| [side.first(), side.last()]).flatten();
        if ends.all(|(index, _)| indexes.contains(index)) { Ok(()) } else { Err(InvalidHistogram::Index) }
    }

    fn text(&self) -> String {
        let mut text = String::new();
        let mut put = |number: f64| {
            let written = match number as i64 {
                whole if (whole as f64).to_bits() == number.to_bits() && whole < i64::MAX => write!(text, "{whole} "),
                // Unlike `Display`, this uses an exponent where that is shorter.
                _ => write!(text, "{number:?} "),
            };
            written.expect("a String takes everything");
        };
        let bounds = self.layout.custom_bounds().unwrap_or_default();
        let layout =
            [(self.kind == CountKind::Gauge).into(), self.layout.schema().into(), self.layout.zero_threshold()];
        layout.into_iter().chain([self.count, self.sum, self.zero_count, bounds.len() as f64]).for_each(&mut put);
        bounds.iter().copied().for_each(&mut put);
        for spans in [&self.negative, &self.positive].map(|side| Self::spans(side)) {
            put(spans.clone().count() as f64);
            spans.flat_map(|span| [span[0].0 as f64, span.len() as f64]).for_each(&mut put);
        }
        self.negative.iter().chain(&self.positive).for_each(|(_, count)| put(*count));
        text.pop();
        text
    }
}

/// The rest of a stored text.
struct Numbers<'a>(&'a [u8]);

impl Numbers<'_> {
    #[inline]
    fn float(&mut self) -> Option<f64> {
        let end = self.0.iter().position(|byte| *byte == b' ').unwrap_or(self.0.len());
        let word = &self.0[..end];
        self.0 = self.0.get(end + 1..).unwrap_or_default();
        // Most are short counts, which need no parser for floats.
        if (1..16).contains(&word.len()) && word.iter().all(u8::is_ascii_digit) {
            return Some(word.iter().fold(0, |number, digit| number * 10 + u64::from(digit - b'0')) as f64);
        }
        str::from_utf8(word).ok()?.parse().ok()
    }

    fn integer(&mut self) -> Option<i64> {
        self.float().filter(|number| number.fract() == 0.0 && number.abs() <= INDEX_MAX as f64).map(|n| n as i64)
    }

    /// Reads a number of items, each of which takes a byte at least.
    fn length(&mut self) -> Option<usize> {
        usize::try_from(self.integer()?).ok().filter(|length| *length <= self.0.len())
    }

    /// Returns the buckets of some spans, without counts.
    fn spans(&mut self) -> Option<Vec<Bucket>> {
        let mut buckets = Vec::new();
        for _ in 0..self.length()? {
            let (first, length) = (self.integer()?, self.length()?);
            if buckets.len() + length > self.0.len() {
                return None;
            }
            buckets.extend((first..first + length as i64).map(|index| (index, 0.0)));
        }
        Some(buckets)
    }
}
