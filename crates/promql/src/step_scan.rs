//! A selector with all that shards compute of it: a function of each series, and perhaps an aggregation of the results.

use std::collections::VecDeque;
use std::sync::Arc;

use meridian_language::{Budget, NamesLeaf, NamesOf, Result, RunRequest, StepLeaf};
use meridian_query::{Across, SeriesFunction, SparseSeries, StepQuery};
use meridian_types::metrics::{NAME_TAG, TEMPORALITY_TAG};
use meridian_types::{limits, name_is_valid};

use crate::aggregate::Reduction;
use crate::annotations::Annotations;
use crate::labels::{Grouping, Labels, number_groups};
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
    stage: ScanStage,
    /// The plans that have not ended, each with its first step.
    leaves: VecDeque<(usize, Arc<StepLeaf>)>,
    /// Series that came whole.
    vector: Vec<VectorSeries>,
    /// Takes its place if a series may come in parts: from several plans, or from several sources.
    parts: Option<VectorBuilder>,
}

/// A stage of a [`StepReader`]. Two results at one step show that a window has a series from both line protocol and
/// remote write. Where one part may have no result, the first two stages look for such a window.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ScanStage {
    /// The names of the matching metrics of remote write. If no field has one of them, the next stage is skipped.
    Names,
    /// The windows in which each part has a sample.
    Presence,
    /// The results of the function. Groups are split by temporality, which shows the router if they have deltas.
    Results,
    /// The results again without that split, because it has cut a group in two.
    WholeGroups,
}

/// The result of a [`StepReader`].
#[derive(Debug)]
pub(super) enum ScanOutcome {
    /// The series by their labels.
    Vector(Vec<VectorSeries>),
    /// A window has samples of one series from both line protocol and remote write, as after a move from InfluxDB.
    /// Shards compute each part alone, so the router must apply the function to their merged samples.
    Overlap(SampleReader, RangeCall),
    /// This reader has the next stage.
    Next(StepReader),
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

    /// True if it reads the series of a pair. These lie in different shards, so only the router can choose among them.
    pub(super) fn reads_pairs(&self) -> bool {
        self.sources.iter().any(|source| !source.pair_labels.is_empty())
    }

    /// Returns how the router gets the same result from raw samples.
    pub(super) fn into_raw(self) -> Result<(SampleReader, RangeCall, Option<Reduction>)> {
        let Self { database, sources, call, aggregation, .. } = self;
        // The next instruction selects the series of `topk` and `bottomk` in any case.
        let reduction = aggregation.filter(|(across, ..)| !across.gives_several());
        let reduction = reduction.map(|(across, grouping, at)| Reduction::new(across, grouping, at));
        Ok((SampleReader::new(&database, sources, call.function.sees_stale_markers())?, call, reduction))
    }

    pub(super) fn start(self) -> StepReader {
        let has_both_kinds = self.sources.len() > 1 && self.remote_write().is_some();
        let may_miss_overlap = has_both_kinds && may_have_no_result(self.function);
        self.reader(if may_miss_overlap { ScanStage::Names } else { ScanStage::Results })
    }

    fn remote_write(&self) -> Option<&MetricSource> {
        self.sources.iter().find(|source| source.name.is_none())
    }

    fn reader(self, stage: ScanStage) -> StepReader {
        let mut reader = StepReader { scan: self, stage, leaves: VecDeque::new(), vector: Vec::new(), parts: None };
        reader.begin(stage);
        reader
    }

    /// True if the groups would hide deltas from the check.
    fn hides_deltas(&self) -> bool {
        let mut groupings = self.aggregation.iter().map(|(_, grouping, _)| grouping);
        self.call.reads_values() && groupings.any(|grouping| !grouping.includes(TEMPORALITY_TAG))
    }

    fn leaves(&self, function: SeriesFunction, splits_groups: bool) -> VecDeque<(usize, Arc<StepLeaf>)> {
        let count = self.call.windows.ends.count();
        let firsts = (0..count).step_by(limits::QUERY_STEPS_MAX).filter(|_| !self.sources.is_empty());
        firsts.map(|first| (first, Arc::new(self.leaf(first, function, splits_groups)))).collect()
    }

    fn leaf(&self, first: usize, function: SeriesFunction, splits_groups: bool) -> StepLeaf {
        let grid = self.call.windows.part(first, limits::QUERY_STEPS_MAX).grid();
        let sources = self.sources.iter().map(|source| {
            let mut plan = source.plan.clone();
            plan.range = grid.range();
            Arc::new(plan)
        });
        let (across, grouping) = self.aggregation.clone().map(|(across, grouping, _)| (across, grouping)).unzip();
        let Grouping { mut names, without } = grouping.unwrap_or_default();
        names.extend(without.then(|| NAME_TAG.to_owned()));
        if splits_groups {
            _ = if without { names.remove(TEMPORALITY_TAG) } else { names.insert(TEMPORALITY_TAG.to_owned()) };
        }
        let query = StepQuery {
            sources: sources.collect(),
            grid,
            function,
            ahead: if function == self.function { self.ahead } else { 0.0 },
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
    fn begin(&mut self, stage: ScanStage) {
        self.stage = stage;
        self.leaves = match stage {
            ScanStage::Names => VecDeque::new(),
            ScanStage::Presence => self.scan.leaves(SeriesFunction::Present, false),
            ScanStage::Results => self.scan.leaves(self.scan.function, self.scan.hides_deltas()),
            ScanStage::WholeGroups => self.scan.leaves(self.scan.function, false),
        };
        self.parts = (self.leaves.len() > 1 || may_collide(&self.scan.sources)).then(VectorBuilder::default);
    }

    /// Returns what to ask of the driver, or `None` at the end.
    pub(super) fn request(&self) -> Option<RunRequest> {
        if self.stage != ScanStage::Names {
            return self.leaves.front().map(|(_, leaf)| RunRequest::Steps(Arc::clone(leaf)));
        }
        let plan = self.scan.remote_write().expect("only a scan of both kinds lists names").plan.clone();
        let of = NamesOf::Values(NAME_TAG.to_owned());
        Some(RunRequest::Names(vec![NamesLeaf { database: self.scan.database.clone(), of, plan, limit: None }]))
    }

    /// Takes the sorted list that was asked for.
    pub(super) fn names(&mut self, lists: &[Vec<String>]) {
        let mut of_fields = self.scan.sources.iter().filter_map(|source| source.name.as_ref());
        let is_shared = of_fields.any(|name| lists[0].binary_search(name).is_ok());
        self.begin(if is_shared { ScanStage::Presence } else { ScanStage::Results });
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
    pub(super) fn into_raw(mut self) -> Result<(SampleReader, RangeCall, Option<Reduction>)> {
        // The map of this router may be older than the first histogram.
        self.scan.sources.iter_mut().for_each(|source| source.has_histograms = source.name.is_none());
        self.scan.into_raw()
    }

    /// Ends the scan. Under `@`, the one value of each series is repeated for all `steps`.
    pub(super) fn finish(self, steps: usize, notes: &mut Annotations, budget: &mut Budget) -> Result<ScanOutcome> {
        let StepScan { database, sources, call, aggregation, .. } = &self.scan;
        let mut vector = match self.parts.map_or(Ok(self.vector), VectorBuilder::finish) {
            Ok(vector) => vector,
            Err(labels) if has_several_fields(sources, &labels) => return Err(collision(sources, &labels)),
            Err(_) => {
                let reader = SampleReader::new(database, sources.clone(), call.function.sees_stale_markers())?;
                return Ok(ScanOutcome::Overlap(reader, *call));
            }
        };
        if self.stage == ScanStage::Presence {
            return Ok(ScanOutcome::Next(self.scan.reader(ScanStage::Results)));
        }
        vector.iter().try_for_each(|series| call.check_deltas(series, notes))?;
        // The next instruction selects the series of `topk` and `bottomk` from the parts of a group.
        if self.scan.hides_deltas()
            && aggregation.as_ref().is_some_and(|(across, ..)| !across.gives_several())
            && vector.iter().any(|series| !series.labels.get(TEMPORALITY_TAG).is_empty())
        {
            vector.iter_mut().for_each(|series| series.labels = series.labels.with(TEMPORALITY_TAG, ""));
            if number_groups(vector.iter().map(VectorSeries::all_labels)).1 < vector.len() {
                return Ok(ScanOutcome::Next(self.scan.reader(ScanStage::WholeGroups)));
            }
        }
        vector.sort_by(|a, b| a.labels.cmp(&b.labels));
        if call.windows.ends.count() < steps {
            budget.hold(vector.len() * steps * size_of::<Point>())?;
            vector.iter_mut().for_each(|series| series.repeat(steps));
        }
        Ok(ScanOutcome::Vector(vector))
    }
}

/// True if a window with samples may give nothing, because the function needs two of them or ends at a stale marker.
fn may_have_no_result(function: SeriesFunction) -> bool {
    use SeriesFunction::{Delta, Increase, InstantDelta, InstantRate, Prediction, Rate, Slope};
    function.sees_stale_markers()
        || matches!(function, Rate | Increase | Delta | InstantRate | InstantDelta | Slope | Prediction)
}
