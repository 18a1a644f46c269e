//! Collects a batch within the limits of a request. Symbols and resources let a few bytes of a body stand for many, so
//! memory is reserved as the batch grows.

use std::collections::BTreeMap;

use bytes::Bytes;
use meridian_histogram::{InvalidHistogram, NativeHistogram};
use meridian_types::limits;
use meridian_types::metrics::{HISTOGRAM_MARKER, STALE_MARKER, is_histogram, is_stale};

use super::{
    DecodeError, ExemplarEntry, MetricMetadata, Rejection, ReserveMemory, Sample, SampleBatch, SeriesEntry, TextSpan,
};
use crate::line_protocol::clip;

/// Memory is reserved in steps of this size.
const STEP_BYTES: usize = 64 << 10;

/// A batch that is being decoded. The samples of a series come first, and its labels end it.
pub(crate) struct BatchBuilder<'a> {
    batch: SampleBatch,
    reserve: ReserveMemory<'a>,
    used_bytes: usize,
    /// The part of these that is free again once the request is decoded.
    scratch_bytes: usize,
    reserved_bytes: usize,
    metadata_bytes: usize,
    /// Position of the first sample that has no labels yet.
    open: u32,
    /// Position of the first exemplar that has no series yet.
    open_exemplar: usize,
    point: Option<u32>,
    early_ns: u32,
}

impl<'a> BatchBuilder<'a> {
    pub(crate) fn new(body: Bytes, reserve: ReserveMemory<'a>) -> Result<Self, DecodeError> {
        check_size(body.len())?;
        let batch = SampleBatch { body, ..SampleBatch::default() };
        Ok(Self {
            batch,
            reserve,
            used_bytes: 0,
            scratch_bytes: 0,
            reserved_bytes: 0,
            metadata_bytes: 0,
            open: 0,
            open_exemplar: 0,
            point: None,
            early_ns: 0,
        })
    }

    /// Counts memory that is about to be used.
    #[inline]
    pub(crate) fn reserve(&mut self, bytes: usize) -> Result<(), DecodeError> {
        self.used_bytes += bytes;
        if self.used_bytes > self.reserved_bytes { self.reserve_step() } else { Ok(()) }
    }

    /// Counts memory that only the decoder uses, and that the limit on a request therefore leaves out.
    pub(crate) fn reserve_scratch(&mut self, bytes: usize) -> Result<(), DecodeError> {
        self.scratch_bytes += bytes;
        self.reserve(bytes)
    }

    #[cold]
    fn reserve_step(&mut self) -> Result<(), DecodeError> {
        check_size(self.used_bytes - self.scratch_bytes)?;
        let bytes = (self.used_bytes - self.reserved_bytes).next_multiple_of(STEP_BYTES);
        self.reserved_bytes += bytes;
        Ok((self.reserve)(bytes)?)
    }

    /// Returns the span of a slice of the body.
    #[inline]
    pub(crate) fn span_of(&self, part: &[u8]) -> TextSpan {
        let start = if part.is_empty() { 0 } else { part.as_ptr().addr() - self.batch.body.as_ptr().addr() };
        start as u32..(start + part.len()) as u32
    }

    /// Returns the span of what `append` adds to a buffer, which is at most `bytes_max` bytes.
    pub(crate) fn build(
        &mut self,
        bytes_max: usize,
        append: impl FnOnce(&mut Vec<u8>),
    ) -> Result<TextSpan, DecodeError> {
        self.reserve(bytes_max)?;
        let SampleBatch { body, built, .. } = &mut self.batch;
        let start = body.len() + built.len();
        append(built);
        let end = body.len() + built.len();
        self.used_bytes = self.used_bytes + (end - start) - bytes_max;
        Ok(start as u32..end as u32)
    }

    /// Returns the span of a copy.
    pub(crate) fn copy(&mut self, text: &[u8]) -> Result<TextSpan, DecodeError> {
        self.build(text.len(), |built| built.extend_from_slice(text))
    }

    /// Gives the following samples one number, and returns it. They are stored `early_ns` before their times.
    pub(crate) fn begin_point(&mut self, early_ns: u32) -> u32 {
        (self.point, self.early_ns) = (Some(self.open), early_ns);
        self.open
    }

    /// Returns the stored form of the sample at a position, if that is a native histogram.
    pub(crate) fn histogram(&self, position: u32) -> Option<&str> {
        super::histogram_at(&self.batch.histograms, position)
    }

    /// Adds a float. One that has the bits of the marker of histograms becomes another NaN.
    #[inline]
    pub(crate) fn push_sample(&mut self, sample: Sample) -> Result<(), DecodeError> {
        self.push_bits(if is_histogram(sample.value) { Sample { value: f64::NAN, ..sample } } else { sample })
    }

    /// Adds a native histogram. Returns the reason if it cannot be stored.
    pub(crate) fn push_histogram(
        &mut self,
        time_ms: i64,
        histogram: NativeHistogram,
    ) -> Result<Option<InvalidHistogram>, DecodeError> {
        if is_stale(histogram.sum) {
            return self.push_bits(Sample { time_ms, value: STALE_MARKER }).map(|()| None);
        }
        let text = match histogram.to_stored() {
            Ok(text) => text,
            Err(invalid) => return Ok(Some(invalid)),
        };
        // Its row has two fields, which both count as points.
        if self.batch.samples.len() + self.batch.histograms.len() + 2 > limits::REQUEST_POINTS_MAX {
            return Err(DecodeError::TooMany("samples"));
        }
        self.reserve(size_of::<(u32, String)>() + text.capacity())?;
        self.batch.histograms.push((self.batch.samples.len() as u32, text));
        self.push_bits(Sample { time_ms, value: HISTOGRAM_MARKER }).map(|()| None)
    }

    /// Adds an exemplar to the open series. It is only counted if it has no time, or is one too many.
    pub(crate) fn push_exemplar<Text: Ord + serde::Serialize>(
        &mut self,
        labels: &BTreeMap<Text, Text>,
        sample: Sample,
    ) -> Result<(), DecodeError> {
        self.batch.exemplars += 1;
        if sample.time_ms == 0 || self.batch.kept_exemplars.len() == limits::REQUEST_POINTS_MAX {
            return Ok(());
        }
        let labels = serde_json::to_string(labels).expect("the keys are texts");
        self.reserve(size_of::<ExemplarEntry>() + labels.capacity())?;
        self.batch.kept_exemplars.push(ExemplarEntry { series: 0..0, labels, sample });
        Ok(())
    }

    #[inline]
    fn push_bits(&mut self, sample: Sample) -> Result<(), DecodeError> {
        if self.batch.samples.len() == limits::REQUEST_POINTS_MAX {
            return Err(DecodeError::TooMany("samples"));
        }
        self.reserve(size_of::<Sample>() + size_of::<SeriesEntry>())?;
        self.batch.samples.push(sample);
        Ok(())
    }

    /// Gives these labels to the samples and exemplars since the last series, if there are any.
    #[inline]
    pub(crate) fn end_series(&mut self, labels: TextSpan) -> Result<(), DecodeError> {
        let samples = self.open..self.batch.samples.len() as u32;
        self.open = samples.end;
        self.batch.kept_exemplars[self.open_exemplar..].iter_mut().for_each(|one| one.series = labels.clone());
        self.open_exemplar = self.batch.kept_exemplars.len();
        self.batch.label_bytes += labels.len() * samples.len();
        if !samples.is_empty() {
            self.batch.series.push(SeriesEntry { labels, samples, point: self.point, early_ns: self.early_ns });
        }
        check_size(self.batch.label_bytes)
    }

    /// Removes the samples since the last series, and returns their number.
    pub(crate) fn discard_series(&mut self) -> u64 {
        self.batch.kept_exemplars.truncate(self.open_exemplar);
        while self.batch.histograms.pop_if(|(position, _)| *position >= self.open).is_some() {}
        self.batch.samples.drain(self.open as usize..).len() as u64
    }

    pub(crate) fn push_metadata(&mut self, metadata: MetricMetadata<TextSpan>) -> Result<(), DecodeError> {
        if self.batch.metadata.len() == limits::REQUEST_POINTS_MAX {
            return Err(DecodeError::TooMany("descriptions of metrics"));
        }
        self.reserve(size_of_val(&metadata))?;
        self.metadata_bytes += metadata.name.len() + metadata.help.len() + metadata.unit.len();
        self.batch.metadata.push(metadata);
        check_size(self.metadata_bytes)
    }

    /// Records that so many samples or data points of a metric are left out.
    pub(crate) fn reject(&mut self, reason: Rejection, metric: &[u8], count: u64) {
        self.batch.rejected += count;
        self.batch.rejections.entry(reason).or_insert_with(|| clip(&String::from_utf8_lossy(metric)));
    }

    /// Counts an exemplar that cannot be stored.
    pub(crate) fn drop_exemplar(&mut self) {
        self.batch.exemplars += 1;
    }

    /// True if nothing was added or rejected.
    pub(crate) fn is_empty(&self) -> bool {
        self.batch.samples.is_empty() && self.batch.rejections.is_empty()
    }

    pub(crate) fn finish(self) -> SampleBatch {
        self.batch
    }
}

#[inline]
fn check_size(bytes: usize) -> Result<(), DecodeError> {
    if bytes > limits::REQUEST_DECODED_BYTES_MAX { Err(DecodeError::TooLarge) } else { Ok(()) }
}
