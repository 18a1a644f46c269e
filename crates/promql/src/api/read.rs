//! Collects the samples of a remote read. All are held to the end, because its response begins with its length.

use std::collections::VecDeque;

use meridian_influxql::{QueryRun, RunRequest};
use meridian_language_core::{Budget, Catalogue, Fault, Result};
use meridian_query::RowBatch;
use meridian_types::{Code, Failure};

use super::{AnswerParts, RawSeries, SampleQuery, failure, millis, stored_range, unasked};
use crate::samples::{SampleReader, SampledSeries};
use crate::selector::{LabelMatcher, Selector};

/// A remote read that is being answered.
pub(super) struct ReadRun {
    /// One for each query that has no result yet.
    readers: VecDeque<SampleReader>,
    /// The series of the first reader so far.
    series: Vec<RawSeries>,
    results: Vec<Vec<RawSeries>>,
    encode: fn(Vec<Vec<RawSeries>>) -> AnswerParts,
    parts: Option<AnswerParts>,
    budget: Budget,
}

impl ReadRun {
    pub(super) fn new(
        catalogue: &dyn Catalogue,
        database: &str,
        queries: &[SampleQuery],
        encode: fn(Vec<Vec<RawSeries>>) -> AnswerParts,
        mut budget: Budget,
    ) -> Result<Self> {
        let mut readers = VecDeque::new();
        for query in queries {
            let selector = selector_of(query, &mut budget)?;
            let sources = match stored_range(&query.times_ms) {
                Some(range) => selector.sources(catalogue, database, range)?,
                None => Vec::new(),
            };
            budget.hold(sources.len() * selector.source_bytes())?;
            readers.push_back(SampleReader::new(database, sources, true)?);
        }
        Ok(Self { readers, series: Vec::new(), results: Vec::new(), encode, parts: None, budget })
    }
}

impl QueryRun for ReadRun {
    fn next(&mut self) -> Result<RunRequest, Failure> {
        while let Some(reader) = self.readers.front() {
            if let Some(request) = reader.request() {
                return Ok(request);
            }
            self.readers.pop_front();
            self.series.sort_unstable_by(|a, b| a.0.cmp(&b.0));
            self.results.push(std::mem::take(&mut self.series));
        }
        let parts = self.parts.get_or_insert_with(|| (self.encode)(std::mem::take(&mut self.results)));
        Ok(parts.next().map_or(RunRequest::End, RunRequest::Part))
    }

    fn rows(&mut self, rows: RowBatch, is_last: bool) -> Result<(), Failure> {
        let reader = self.readers.front_mut().ok_or_else(unasked)?;
        for series in reader.rows(&rows, is_last, &self.budget).map_err(failure)? {
            self.budget.hold(series.bytes()).map_err(failure)?;
            self.series.push(in_millis(&series));
        }
        Ok(())
    }

    fn names(&mut self, lists: Vec<Vec<String>>) -> Result<(), Failure> {
        self.readers.front_mut().ok_or_else(unasked)?.names(&lists);
        Ok(())
    }
}

fn selector_of(query: &SampleQuery, budget: &mut Budget) -> Result<Selector> {
    if query.matchers.is_empty() {
        return Err(Fault::with_code(Code::BadRequest, &"a query has no matcher: add one, such as __name__=~\".+\""));
    }
    let matchers = query.matchers.iter().map(|(label, op, value)| LabelMatcher::new(label, *op, value, budget));
    Ok(Selector { matchers: matchers.collect::<Result<_>>()? })
}

/// Keeps the newest sample of each millisecond: Prometheus needs times that ascend.
fn in_millis(series: &SampledSeries) -> RawSeries {
    let newest = series.samples.chunk_by(|a, b| millis(a.0) == millis(b.0)).filter_map(<[_]>::last);
    let mut samples = Vec::with_capacity(series.samples.len());
    samples.extend(newest.map(|(time, value)| (millis(*time), *value)));
    (series.labels.pairs().map(|(name, value)| (name.to_owned(), value.to_owned())).collect(), samples)
}

#[cfg(test)]
mod tests {
    use meridian_types::TimeRange;

    use super::*;

    #[test]
    fn finer_times_are_rounded_up() {
        let samples = vec![(-1_000_001, 1.0), (0, 2.0), (1, 3.0), (1_000_000, 4.0), (1_000_001, 5.0)];
        let series = SampledSeries { labels: Default::default(), samples };
        assert_eq!(in_millis(&series).1, [(-1, 1.0), (0, 2.0), (1, 4.0), (2, 5.0)]);
        let range = stored_range(&(1..=1)).unwrap();
        assert_eq!((range.start().nanos(), range.end().nanos()), (1, 1_000_001));
        assert_eq!(stored_range(&(i64::MIN..=i64::MAX)), Some(TimeRange::ALL));
        assert_eq!(stored_range(&(i64::MAX..=i64::MAX)), None);
    }
}
