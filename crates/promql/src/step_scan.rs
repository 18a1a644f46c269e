//! A selector with all that shards compute of it: a function of each series, and perhaps an aggregation of the results.

use std::collections::VecDeque;
use std::sync::Arc;

use meridian_influxql::{RunRequest, StepLeaf};
use meridian_language_core::{Budget, Result};
use meridian_query::{Across, SeriesFunction, SparseSeries, StepQuery};
use meridian_types::metrics::NAME_TAG;
use meridian_types::{limits, name_is_valid};

use crate::aggregate::Reduction;
use crate::labels::{Grouping, Labels};
use crate::range::{RangeCall, RangeFunction};
use crate::samples::SampleReader;
use crate::selector::{MetricSource, collision, has_several_fields, may_collide};
use crate::series::{Point, VectorBuilder, VectorSeries};

/// See the module.
#[derive(Debug)]
pub(super) struct StepScan {
    pub(super) database: String,
    pub(super) sources: Vec<MetricSource>,
    /// The same function, as the router would compute it.
    pub(super) call: RangeCall,
    pub(super) function: SeriesFunction,
    /// Seconds after the end of a window for which a prediction is made.
    pub(super) ahead: f64,
    /// With the place of its vector in the query.
    pub(super) aggregation: Option<(Across, Grouping, usize)>,
}

/// Runs a [`StepScan`]. One with more steps than a plan may have takes several.
#[derive(Debug)]
pub(super) struct StepReader {
    scan: StepScan,
    /// The plans that have not ended, each with its first step.
    leaves: VecDeque<(usize, Arc<StepLeaf>)>,
    /// Series that came whole.
    vector: Vec<VectorSeries>,
    /// Takes its place if a series may come in parts: from several plans, or from several sources.
    parts: Option<VectorBuilder>,
}

/// The result of a [`StepReader`].
#[derive(Debug)]
pub(super) enum ScanOutcome {
    /// The series by their labels.
    Vector(Vec<VectorSeries>),
    /// A window has samples of one series from both line protocol and remote write, as after a move from InfluxDB.
    /// Shards compute each part alone, so the router must apply the function to their merged samples.
    Overlap(SampleReader, RangeCall),
}

impl StepScan {
    /// True if shards can group the series. They do not know the metric names of line protocol, and would count a
    /// series twice that is stored in two ways.
    pub(super) fn can_group(&self, grouping: &Grouping) -> bool {
        self.aggregation.is_none()
            && grouping.names.len() < limits::TAGS_MAX
            && grouping.names.iter().all(|name| name_is_valid(name))
            && !may_collide(&self.sources)
            && (!grouping.includes(NAME_TAG) || self.sources.iter().all(|source| source.name.is_none()))
    }

    pub(super) fn start(self) -> StepReader {
        let count = self.call.windows.ends.count();
        let firsts = (0..count).step_by(limits::QUERY_STEPS_MAX).filter(|_| !self.sources.is_empty());
        let leaves: VecDeque<_> = firsts.map(|first| (first, Arc::new(self.leaf(first)))).collect();
        let parts = (leaves.len() > 1 || may_collide(&self.sources)).then(VectorBuilder::default);
        StepReader { scan: self, leaves, vector: Vec::new(), parts }
    }

    fn leaf(&self, first: usize) -> StepLeaf {
        let grid = self.call.windows.part(first, limits::QUERY_STEPS_MAX).grid();
        let sources = self.sources.iter().map(|source| {
            let mut plan = source.plan.clone();
            plan.range = grid.range();
            Arc::new(plan)
        });
        let (across, grouping) = self.aggregation.clone().map(|(across, grouping, _)| (across, grouping)).unzip();
        let Grouping { mut names, without } = grouping.unwrap_or_default();
        names.extend(without.then(|| NAME_TAG.to_owned()));
        let query = StepQuery {
            sources: sources.collect(),
            grid,
            function: self.function,
            ahead: self.ahead,
            across,
            group_by: Vec::from_iter(names),
            without,
            by_source: false,
            order: Vec::new(),
            epochs: Vec::new(),
        };
        StepLeaf { database: self.database.clone(), query }
    }
}

impl StepReader {
    /// Returns what to ask of the driver, or `None` at the end.
    pub(super) fn request(&self) -> Option<RunRequest> {
        self.leaves.front().map(|(_, leaf)| RunRequest::Steps(Arc::clone(leaf)))
    }

    /// Takes the series that were asked for.
    pub(super) fn series(&mut self, batch: Vec<SparseSeries>, is_last: bool, budget: &mut Budget) -> Result<()> {
        let StepScan { sources, function, aggregation, .. } = &self.scan;
        let first = self.leaves.front().map_or(0, |(first, _)| *first);
        let drops_name = RangeFunction::Kernel(*function).drops_name();
        let are_stored = aggregation.as_ref().is_none_or(|(across, ..)| across.gives_several());
        for SparseSeries { source, tags, values, .. } in batch {
            let labels = match sources.get(source).filter(|_| are_stored) {
                Some(source) => source.labels(tags),
                None => Labels::of_tags(tags),
            };
            let points = values.into_iter().map(|(step, value)| Point::float(first + step, value)).collect();
            let series = VectorSeries { labels, drops_name, points };
            match &mut self.parts {
                Some(parts) => _ = parts.add(series, budget)?,
                None => budget.hold(series.bytes()).map(|()| self.vector.push(series))?,
            }
        }
        self.leaves.pop_front_if(|_| is_last);
        Ok(())
    }

    /// Gives up the scan, because shards compute only floats. Returns how the router gets its result from raw samples.
    pub(super) fn into_raw(self) -> Result<(SampleReader, RangeCall, Option<Reduction>)> {
        let StepScan { database, mut sources, call, aggregation, .. } = self.scan;
        // The map of this router may be older than the first histogram.
        sources.iter_mut().for_each(|source| source.has_histograms = source.name.is_none());
        // The next instruction selects the series of `topk` and `bottomk` in any case.
        let reduction = aggregation.filter(|(across, ..)| !across.gives_several());
        let reduction = reduction.map(|(across, grouping, at)| Reduction::new(across, grouping, at));
        Ok((SampleReader::new(&database, sources, call.function.sees_stale_markers())?, call, reduction))
    }

    /// Ends the scan. Under `@`, the one value of each series is repeated for all `steps`.
    pub(super) fn finish(self, steps: usize, budget: &mut Budget) -> Result<ScanOutcome> {
        let StepScan { database, sources, call, .. } = self.scan;
        let mut vector = match self.parts.map_or(Ok(self.vector), VectorBuilder::finish) {
            Ok(vector) => vector,
            Err(labels) if has_several_fields(&sources, &labels) => return Err(collision(&sources, &labels)),
            Err(_) => {
                let reader = SampleReader::new(&database, sources, call.function.sees_stale_markers())?;
                return Ok(ScanOutcome::Overlap(reader, call));
            }
        };
        vector.sort_by(|a, b| a.labels.cmp(&b.labels));
        if call.windows.ends.count() < steps {
            budget.hold(vector.len() * steps * size_of::<Point>())?;
            vector.iter_mut().for_each(|series| series.repeat(steps));
        }
        Ok(ScanOutcome::Vector(vector))
    }
}
