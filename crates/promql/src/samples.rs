//! Reads the raw samples of a selector, series by series: for what shards cannot compute, and for remote read.

use std::collections::VecDeque;
use std::sync::Arc;

use meridian_influxql::RunRequest;
use meridian_language_core::{Budget, Leaf, NamesLeaf, NamesOf, Result};
use meridian_query::{Plan, RowBatch, Tags};
use meridian_types::Value;

use crate::labels::Labels;
use crate::selector::{MetricSource, collision, may_collide, refused};

/// Of more sources, one call first finds those that have a matching series.
const BLIND_SCANS_MAX: usize = 2;

/// The samples of one series.
#[derive(Debug)]
pub(super) struct SampledSeries {
    pub(super) labels: Labels,
    /// Times in nanoseconds, ascending, with their values.
    pub(super) samples: Vec<(i64, f64)>,
}

/// Scans one source after the other. Each label set is returned once.
#[derive(Debug)]
pub(super) struct SampleReader {
    sources: Vec<MetricSource>,
    /// The scans that have not ended, each with the number of its source.
    scans: VecDeque<(usize, Arc<Leaf>)>,
    needs_names: bool,
    /// True if all series are held to the end, because a later source may have more samples of them.
    holds_all: bool,
    held: Vec<SampledSeries>,
    held_bytes: usize,
    /// Tags of the last series in `held`, while more of its samples may follow.
    open: Option<Tags>,
}

impl SampledSeries {
    /// Returns about how much memory the series takes.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.labels.bytes() + size_of_val(&self.samples[..])
    }
}

impl SampleReader {
    /// Prepares to read from a stored database.
    pub(super) fn new(database: &str, sources: Vec<MetricSource>, keeps_stale_markers: bool) -> Result<Self> {
        let mut scans = VecDeque::new();
        for (number, MetricSource { plan, .. }) in sources.iter().enumerate() {
            let by_series = Plan::builder(&plan.measurement, plan.range).without(true);
            let by_series = by_series.fields(plan.fields.clone()).matchers(plan.matchers.clone());
            let plan = if keeps_stale_markers { by_series.keep_stale_markers() } else { by_series };
            scans.push_back((
                number,
                Arc::new(Leaf { database: database.into(), plan: plan.build().map_err(refused)? }),
            ));
        }
        Ok(Self {
            scans,
            needs_names: sources.len() > BLIND_SCANS_MAX,
            holds_all: may_collide(&sources),
            sources,
            held: Vec::new(),
            held_bytes: 0,
            open: None,
        })
    }

    /// Returns what to ask of the driver, or `None` at the end.
    pub(super) fn request(&self) -> Option<RunRequest> {
        if !self.needs_names {
            return self.scans.front().map(|(_, leaf)| RunRequest::Rows(Arc::clone(leaf)));
        }
        let leaves = self.scans.iter().map(|(source, leaf)| NamesLeaf {
            database: leaf.database.clone(),
            of: NamesOf::AnySeries,
            plan: self.sources[*source].plan.clone(),
            limit: Some(1),
        });
        Some(RunRequest::Names(leaves.collect()))
    }

    /// Takes the lists that were asked for.
    pub(super) fn names(&mut self, lists: &[Vec<String>]) {
        self.needs_names = false;
        self.scans.retain(|(source, _)| !lists[*source].is_empty());
    }

    /// Takes the batch that was asked for, and returns the complete series. `budget` has what the caller holds.
    pub(super) fn rows(&mut self, rows: &RowBatch, is_last: bool, budget: &Budget) -> Result<Vec<SampledSeries>> {
        self.append(rows);
        budget.check_with(self.held_bytes)?;
        if is_last {
            self.scans.pop_front();
            self.open = None;
        }
        if self.holds_all {
            return if self.scans.is_empty() { self.take_merged() } else { Ok(Vec::new()) };
        }
        let complete = self.held.drain(..self.held.len() - usize::from(self.open.is_some())).collect();
        self.held_bytes = self.held.iter().map(SampledSeries::bytes).sum();
        Ok(complete)
    }

    fn append(&mut self, rows: &RowBatch) {
        let Some((source, leaf)) = self.scans.front() else { return };
        let mut start = 0;
        for run in rows.series.chunk_by(u32::eq) {
            let tags = rows.tags_of(start);
            if self.open.as_ref() != Some(tags) {
                let texts = tags.pairs(&leaf.plan).flat_map(|(name, value)| [name.to_owned(), value.to_owned()]);
                let series =
                    SampledSeries { labels: self.sources[*source].labels(texts.collect()), samples: Vec::new() };
                self.held_bytes += series.bytes();
                self.held.push(series);
                self.open = Some(tags.clone());
            }
            let samples = (start..start + run.len()).filter_map(|row| sample(rows, row));
            self.held.last_mut().expect("a series is open").samples.extend(samples);
            start += run.len();
        }
        self.held_bytes += rows.len() * size_of::<(i64, f64)>();
    }

    fn take_merged(&mut self) -> Result<Vec<SampledSeries>> {
        let mut all = std::mem::take(&mut self.held);
        all.sort_by(|a, b| a.labels.cmp(&b.labels));
        let mut merged: Vec<SampledSeries> = Vec::new();
        for series in all {
            let Some(last) = merged.last_mut().filter(|last| last.labels == series.labels) else {
                merged.push(series);
                continue;
            };
            last.samples.extend(series.samples);
            last.samples.sort_by_key(|(time, _)| *time);
            if !last.samples.is_sorted_by(|a, b| a.0 < b.0) {
                return Err(collision(&self.sources, &last.labels));
            }
        }
        Ok(merged)
    }
}

fn sample(rows: &RowBatch, row: usize) -> Option<(i64, f64)> {
    let value = match rows.columns.first()?.value(row)? {
        Value::F64(value) => value,
        Value::I64(value) => value as f64,
        Value::U64(value) => value as f64,
        Value::Bool(value) => u8::from(value).into(),
        Value::Str(_) => return None,
    };
    Some((rows.times[row], value))
}
