//! Samples in memory, which answer scans as shards do: by encoded plans and batches, which are merged.

use std::cell::Cell;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use meridian_influxql::RunRequest;
use meridian_language_core::{Catalogue, DatabaseEntry, Fields, QueryHandle};
use meridian_promql::{PromqlQuery, PromqlTimes};
use meridian_query::{
    Column, ExecError, Merge, NeededRange, Plan, RowBatch, SeriesRows, StepBatch, StepExecution, StepMerge, StepPlan,
    StepQuery, StepSeries, Values, execute,
};
use meridian_types::metrics::{MEASUREMENT, NAME_TAG, STALE_MARKER, VALUE_FIELD, is_stale};
use meridian_types::{Duration, Failure, FieldType, SeriesKey, Timestamp};
use serde_json::Value as Json;

use crate::script::{LabelMap, NATIVE, ScriptSeries};

const SECOND: i64 = 1_000_000_000;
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

#[derive(Default)]
pub(crate) struct MetricStore {
    /// By measurement, field and tags.
    series: BTreeMap<(String, String, SeriesKey), BTreeMap<i64, f64>>,
    catalogue: FieldCatalogue,
    /// Set when a scan comes upon a native histogram, which it takes for a stale marker.
    pub(crate) has_read_native: Cell<bool>,
    /// Number of rows and series that scans have returned.
    pub(crate) returned: Cell<usize>,
}

#[derive(Clone, Default, Debug)]
struct FieldCatalogue(BTreeMap<String, Fields>);

impl MetricStore {
    /// A series with the labels `__measurement__` and `__field__` is stored as line protocol would store it.
    pub(crate) fn load(&mut self, step_ms: i64, all: &[ScriptSeries], adds_native: bool) {
        for ScriptSeries { labels, values } in all {
            let samples = (0..).zip(values).filter_map(|(step, value)| Some((step * step_ms * 1_000_000, (*value)?)));
            self.samples_of(labels.clone()).extend(samples.clone());
            if adds_native && let Some(name) = labels[NAME_TAG].strip_suffix("_bucket") {
                let mut labels = labels.clone();
                labels.remove("le");
                labels.insert(NAME_TAG.into(), name.into());
                self.samples_of(labels).extend(samples.map(|(time, _)| (time, NATIVE)));
            }
        }
    }

    fn samples_of(&mut self, mut labels: LabelMap) -> &mut BTreeMap<i64, f64> {
        let measurement = labels.remove("__measurement__").unwrap_or(MEASUREMENT.into());
        let field = labels.remove("__field__").unwrap_or(VALUE_FIELD.into());
        Arc::make_mut(self.catalogue.0.entry(measurement.clone()).or_default()).insert(field.clone(), FieldType::F64);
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
                        series = self.steps(&leaf.query, layout).map_err(failure)?;
                    }
                    run.series(series.drain(..BATCH.min(series.len())).collect(), series.is_empty())?;
                }
                RunRequest::Names(leaves) => {
                    let counts = leaves.iter().map(|leaf| self.shard(&leaf.plan, 0, LAYOUTS[0]).len());
                    run.names(counts.map(|count| vec!["any".into(); count.min(1)]).collect())?;
                }
                RunRequest::Change(change) => panic!("PromQL changes nothing: {change:?}"),
                RunRequest::Part(part) => out.extend(part),
                RunRequest::End => return Ok(serde_json::from_slice(&out).expect("JSON")),
            }
        }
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

    fn steps(&self, query: &StepQuery, layout: ShardLayout) -> Result<VecDeque<StepSeries>, ExecError> {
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
            series.extend(merge.take()?);
        }
        self.returned.update(|rows| rows + series.len());
        Ok(series)
    }

    /// Returns the rows that the engine of one shard gives.
    fn shard(&self, plan: &Plan, shard: usize, layout: ShardLayout) -> Vec<SeriesRows> {
        let matching = self.series.iter().enumerate().filter(|(_, ((measurement, field, key), _))| {
            *measurement == plan.measurement && *field == plan.fields[0].0 && plan.matches(key)
        });
        let rows = matching.map(|(number, ((_, _, key), samples))| {
            let (times, values) = samples
                .range(plan.range.start().nanos()..plan.range.end().nanos())
                .filter(|(time, _)| {
                    (number + layout.epochs.partition_point(|start| start <= time)) % layout.shards == shard
                })
                .map(|(time, value)| (*time, self.as_float(*value)))
                .filter(|(_, value)| !(plan.skips_stale_markers() && is_stale(*value)))
                .unzip();
            SeriesRows {
                key: key.clone(),
                times,
                columns: vec![Some(Column::F64(Values::dense(values)))],
                known: Vec::new(),
            }
        });
        rows.filter(|rows| !rows.times.is_empty()).collect()
    }

    fn as_float(&self, value: f64) -> f64 {
        if value.to_bits() != NATIVE.to_bits() {
            return value;
        }
        self.has_read_native.set(true);
        STALE_MARKER
    }
}

impl Catalogue for FieldCatalogue {
    fn databases(&self) -> Vec<DatabaseEntry> {
        vec![DatabaseEntry { name: "d".into(), id: 1, retention: Duration::default() }]
    }

    fn measurements(&self, _database: &str) -> Option<Vec<(String, Fields)>> {
        Some(self.0.clone().into_iter().collect())
    }
}

fn failure(error: ExecError) -> Failure {
    Failure::new(error.code(), error.to_string())
}
