//! Samples in memory, which answer scans as shards do: by encoded plans and batches, which are merged.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use meridian_language::{Catalogue, DatabaseEntry, Fields, NamesLeaf, NamesOf, QueryHandle, RunRequest};
use meridian_promql::{PromqlQuery, PromqlTimes};
use meridian_query::{
    Column, ExecError, Merge, NeededRange, Plan, RowBatch, SeriesRows, SparseSeries, StepBatch, StepExecution,
    StepMerge, StepPlan, StepQuery, Values, execute,
};
use meridian_types::metrics::{HISTOGRAM_FIELD, HISTOGRAM_MARKER, MEASUREMENT, VALUE_FIELD, is_marker};
use meridian_types::{Duration, Failure, FieldType, SeriesKey, Timestamp};
use serde_json::Value as Json;

use crate::script::{LabelMap, ScriptSeries, ScriptValue};

const SECOND: i64 = 1_000_000_000;
/// Tells the servers apart in a store [of a pair](MetricStore::of_pair).
pub(crate) const PAIR_LABEL: &str = "server_of_pair";
/// Rows or series in a batch.
const BATCH: usize = 7;

/// Where samples lie, and where they are computed. None of it changes an answer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShardLayout {
    shards: usize,
    /// At each of these times, all series move to the next shard.
    epochs: &'static [i64],
    is_plain: bool,
}

pub(crate) const LAYOUTS: [ShardLayout; 4] = [
    ShardLayout { shards: 1, epochs: &[], is_plain: false },
    ShardLayout { shards: 5, epochs: &[], is_plain: false },
    ShardLayout { shards: 5, epochs: &[45 * SECOND, 600 * SECOND, 2_890 * SECOND], is_plain: false },
    ShardLayout { shards: 2, epochs: &[60 * SECOND], is_plain: true },
];

/// By time: the value, and the text of a histogram.
type StoredSamples = BTreeMap<i64, (f64, Option<String>)>;

#[derive(Default)]
pub(crate) struct MetricStore {
    /// By measurement, field and tags.
    series: BTreeMap<(String, String, SeriesKey), StoredSamples>,
    catalogue: FieldCatalogue,
    /// Number of rows and series that scans have returned.
    pub(crate) returned: Cell<usize>,
}

#[derive(Clone, Default, Debug)]
struct FieldCatalogue {
    measurements: BTreeMap<String, Fields>,
    pair_labels: Vec<String>,
}

impl MetricStore {
    /// A series with the labels `__measurement__` and `__field__` is stored as line protocol would store it.
    pub(crate) fn load(&mut self, step_ms: i64, all: &[ScriptSeries]) {
        for ScriptSeries { labels, values } in all {
            let samples = (0..).zip(values).filter_map(|(step, value)| {
                let stored = match value.clone()? {
                    ScriptValue::Float(value) => (value, None),
                    ScriptValue::Histogram(histogram) => {
                        (HISTOGRAM_MARKER, Some(histogram.to_stored().expect("valid")))
                    }
                };
                Some((step * step_ms * 1_000_000, stored))
            });
            self.samples_of(labels.clone()).extend(samples);
            if values.iter().any(|value| matches!(value, Some(ScriptValue::Histogram(_)))) {
                let fields = self.catalogue.measurements.get_mut(MEASUREMENT).expect("histograms are metrics");
                Arc::make_mut(fields).insert(HISTOGRAM_FIELD.into(), FieldType::Str);
            }
        }
    }

    pub(crate) fn insert(&mut self, labels: LabelMap, time_ms: i64, value: f64) {
        self.samples_of(labels).insert(time_ms * 1_000_000, (value, None));
    }

    pub(crate) fn of_pair(mut self) -> Self {
        self.catalogue.pair_labels = vec![PAIR_LABEL.into()];
        self
    }

    /// Returns a store to which two servers have sent each of these samples.
    pub(crate) fn doubled(&self) -> Self {
        let mut series = BTreeMap::new();
        for ((measurement, field, key), samples) in &self.series {
            for server in if measurement == MEASUREMENT { &[Some("a"), Some("b")][..] } else { &[None] } {
                let mut tags = Vec::from_iter(key.tags().chain(server.map(|server| (PAIR_LABEL, server))));
                let key = SeriesKey::from_tags(&mut tags).expect("valid");
                series.insert((measurement.clone(), field.clone(), key), samples.clone());
            }
        }
        Self { series, catalogue: self.catalogue.clone(), ..Self::default() }.of_pair()
    }

    fn samples_of(&mut self, mut labels: LabelMap) -> &mut StoredSamples {
        let measurement = labels.remove("__measurement__").unwrap_or(MEASUREMENT.into());
        let field = if measurement == MEASUREMENT { None } else { labels.remove("__field__") };
        let field = field.unwrap_or(VALUE_FIELD.into());
        Arc::make_mut(self.catalogue.measurements.entry(measurement.clone()).or_default())
            .insert(field.clone(), FieldType::F64);
        let mut tags: Vec<_> = labels.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        self.series.entry((measurement, field, SeriesKey::from_tags(&mut tags).expect("valid"))).or_default()
    }

    pub(crate) fn ask(&self, text: &str, times: PromqlTimes, layout: ShardLayout) -> Result<Json, Failure> {
        let query = PromqlQuery {
            text: text.into(),
            database: "d".into(),
            times,
            is_plain: layout.is_plain,
            ..Default::default()
        };
        let mut run = query.start(Arc::new(self.catalogue.clone()), Timestamp::default(), QueryHandle::default())?;
        let mut out = Vec::new();
        let mut batches = VecDeque::new();
        let mut series = VecDeque::new();
        loop {
            match run.next()? {
                RunRequest::Rows(leaf) => {
                    if batches.is_empty() {
                        batches = self.rows(&leaf.plan, layout).map_err(failure)?;
                    }
                    run.rows(batches.pop_front().expect("a scan has a batch"), batches.is_empty())?;
                }
                RunRequest::Steps(leaf) => {
                    if series.is_empty() {
                        let Some(found) = self.steps(&leaf.query, layout).map_err(failure)? else {
                            run.histograms_found()?;
                            continue;
                        };
                        series = found;
                    }
                    run.sparse_series(series.drain(..BATCH.min(series.len())).collect(), series.is_empty())?;
                }
                RunRequest::Names(leaves) => run.names(leaves.iter().map(|leaf| self.names(leaf)).collect())?,
                RunRequest::Change(change) => panic!("PromQL changes nothing: {change:?}"),
                RunRequest::Part(part) => out.extend(part),
                RunRequest::End => return Ok(serde_json::from_slice(&out).expect("JSON")),
            }
        }
    }

    fn names(&self, leaf: &NamesLeaf) -> Vec<String> {
        let names = self.shard(&leaf.plan, 0, LAYOUTS[0]).into_iter().map(|rows| match &leaf.of {
            NamesOf::AnySeries => "any".to_owned(),
            NamesOf::Values(tag) => rows.key.tag(tag).to_owned(),
            other => panic!("a query does not list {other:?}"),
        });
        Vec::from_iter(BTreeSet::from_iter(names))
    }

    fn rows(&self, plan: &Plan, layout: ShardLayout) -> Result<VecDeque<RowBatch>, ExecError> {
        let plan = Plan::decode(&plan.encode()).expect("what was encoded");
        let mut merge = Merge::new(plan.clone(), layout.shards);
        for shard in 0..layout.shards {
            for batch in execute(&plan, self.shard(&plan, shard, layout).into_iter(), &NeededRange::of(&plan))? {
                merge.push(shard, batch.bytes);
            }
            merge.finish_input(shard);
        }
        let mut batches = VecDeque::new();
        while batches.is_empty() || !merge.done() {
            let all = merge.take_batch()?;
            self.returned.update(|rows| rows + all.len());
            batches.extend((0..=all.len()).step_by(BATCH).map(|start| all.slice(start..all.len().min(start + BATCH))));
        }
        Ok(batches)
    }

    /// Returns `None` if it comes upon histograms.
    fn steps(&self, query: &StepQuery, layout: ShardLayout) -> Result<Option<VecDeque<SparseSeries>>, ExecError> {
        let plan = StepPlan::new(StepQuery { epochs: layout.epochs.into(), ..query.clone() }).expect("a valid query");
        let plan = Arc::new(StepPlan::decode(&plan.encode()).expect("what was encoded"));
        let mut merge = StepMerge::new(Arc::clone(&plan), layout.shards);
        for shard in 0..layout.shards {
            let mut execution = StepExecution::new(Arc::clone(&plan));
            for (number, source) in plan.sources.iter().enumerate() {
                self.shard(source, shard, layout).into_iter().try_for_each(|rows| execution.push(number, rows))?;
            }
            let mut answer = execution.finish()?;
            while !answer.is_done() {
                merge.push(shard, StepBatch::decode(&plan, &answer.next_batch()).expect("what was encoded"));
            }
            merge.finish_input(shard);
        }
        let mut series = VecDeque::new();
        while !merge.done() {
            series.extend(merge.take_sparse()?);
        }
        self.returned.update(|rows| rows + series.len());
        Ok((!merge.has_histograms()).then_some(series))
    }

    /// Returns the rows that the engine of one shard gives.
    fn shard(&self, plan: &Plan, shard: usize, layout: ShardLayout) -> Vec<SeriesRows> {
        let matching = self.series.iter().enumerate().filter(|(_, ((measurement, field, key), _))| {
            *measurement == plan.measurement && *field == plan.fields[0].0 && plan.matches(key)
        });
        let rows = matching.map(|(number, ((_, _, key), samples))| {
            let (times, (values, texts)): (_, (_, Vec<_>)) = samples
                .range(plan.range.start().nanos()..plan.range.end().nanos())
                .filter(|(time, _)| {
                    (number + layout.epochs.partition_point(|start| start <= time)) % layout.shards == shard
                })
                .filter(|(_, (value, _))| !(plan.skips_stale_markers() && is_marker(*value)))
                .map(|(time, stored)| (*time, stored.clone()))
                .unzip();
            let texts = texts
                .iter()
                .any(Option::is_some)
                .then(|| Column::Str(texts.into_iter().map(|text| text.map(Into::into)).collect()));
            let columns = [Some(Column::F64(Values::dense(values))), texts].into_iter().take(plan.fields.len());
            SeriesRows { key: key.clone(), times, columns: columns.collect(), known: Vec::new() }
        });
        rows.filter(|rows| !rows.times.is_empty()).collect()
    }
}

impl Catalogue for FieldCatalogue {
    fn databases(&self) -> Vec<DatabaseEntry> {
        vec![DatabaseEntry { name: "d".into(), id: 1, retention: Duration::default() }]
    }

    fn measurements(&self, _database: &str) -> Option<Vec<(String, Fields)>> {
        Some(self.measurements.clone().into_iter().collect())
    }

    fn pair_labels(&self, _database: &str) -> Vec<String> {
        self.pair_labels.clone()
    }
}

fn failure(error: ExecError) -> Failure {
    Failure::new(error.code(), error.to_string())
}
