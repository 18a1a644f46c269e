//! Stored data in memory, which answers the scans of queries without a cluster.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use meridian_dialect::line_protocol::{Lines, NoHeadCache, Precision};
use meridian_language::{
    Catalogue, Change, DatabaseEntry, Fields, Leaf, NamesLeaf, NamesOf, OutputRow, QueryRun, RunRequest,
};
use meridian_query::{
    Column, ExecError, Merge, NeededRange, Plan, RowBatch, SeriesRows, StepBatch, StepExecution, StepMerge, StepPlan,
    StepQuery, StepSeries, execute,
};
use meridian_types::{Duration, Failure, FieldType, SeriesKey, Timestamp, Value, metrics};

type Values = BTreeMap<String, Value>;

/// The way in which a question is asked. None of it changes the answer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Way {
    /// Number of shards over which the rows are spread.
    pub(crate) shards: usize,
    /// Limit on the rows of a batch.
    pub(crate) batch_rows: usize,
    /// True if shards only return rows.
    pub(crate) is_plain: bool,
}

/// Rows of one database, whose name is `answers`.
#[derive(Clone, Default, Debug)]
pub(crate) struct World {
    rows: BTreeMap<String, BTreeMap<(SeriesKey, i64), Values>>,
    fields: BTreeMap<String, Fields>,
    /// Measurement and name of each tag that was ever written.
    tags: BTreeSet<(String, String)>,
}

impl World {
    /// Reads line protocol with times in seconds.
    pub(crate) fn load(text: &str) -> Self {
        let (mut world, mut lines) = (Self::default(), Lines::new(text.as_bytes(), Precision::Seconds));
        while let Some(line) = lines.next(&mut NoHeadCache) {
            let line = line.expect("a good line");
            let (measurement, key) = (line.series.measurement.clone(), line.series.key.clone());
            world.tags.extend(key.tags().map(|(name, _)| (measurement.clone(), name.to_owned())));
            let time = line.time.expect("a time").nanos();
            let row = world.rows.entry(measurement.clone()).or_default().entry((key, time)).or_default();
            let fields = Arc::make_mut(world.fields.entry(measurement).or_default());
            for (name, value) in line.fields.iter() {
                fields.insert(name.to_string(), value.field_type());
                row.insert(name.to_string(), value.to_value());
            }
        }
        world
    }

    /// Forgets the series that have a tag.
    #[allow(dead_code, reason = "the conformance tests share this file, and forget nothing")]
    pub(crate) fn without_series_of(mut self, tag: &str) -> Self {
        self.rows.values_mut().for_each(|rows| rows.retain(|(key, _), _| key.tag(tag).is_empty()));
        self
    }

    /// Returns the data as the shards show it to a plan: with the rows of a metric in the measurement of its name.
    fn seen_by(&self, plan: &Plan) -> Cow<'_, Self> {
        let Some(samples) = self.rows.get(metrics::MEASUREMENT).filter(|_| plan.includes_metric) else {
            return Cow::Borrowed(self);
        };
        let mut rows = self.rows.get(&plan.measurement).cloned().unwrap_or_default();
        for value in rows.values_mut().filter_map(|row| row.get_mut(metrics::VALUE_FIELD)) {
            if let Value::I64(whole) = *value {
                *value = Value::F64(whole as f64);
            }
        }
        for ((key, time), row) in samples.iter().filter(|((key, _), _)| key.tag(metrics::NAME_TAG) == plan.measurement)
        {
            let mut tags: Vec<_> = key.tags().filter(|(name, _)| *name != metrics::NAME_TAG).collect();
            rows.insert((SeriesKey::from_tags(&mut tags).expect("valid"), *time), row.clone());
        }
        Cow::Owned(Self { rows: [(plan.measurement.clone(), rows)].into(), ..Self::default() })
    }

    fn series(&self, plan: &Plan) -> Vec<&SeriesKey> {
        let rows = self.rows.get(&plan.measurement).into_iter().flatten();
        let inside = rows.filter(|((key, time), _)| {
            plan.range.contains(Timestamp::new(*time).expect("in range")) && plan.matches(key) && plan.may_hold(key)
        });
        inside.map(|((key, _), _)| key).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Returns the rows that the engine of one shard gives. Rows are dealt to the shards in turn.
    fn shard(&self, plan: &Plan, shard: usize, shards: usize) -> Vec<SeriesRows> {
        let of_series = |key: &SeriesKey| {
            let rows = self.rows[&plan.measurement].iter().enumerate().filter(|(number, ((other, time), _))| {
                let inside = plan.range.contains(Timestamp::new(*time).expect("in range"));
                other == key && inside && number % shards == shard
            });
            let rows: Vec<_> = rows.map(|(_, ((_, time), row))| (*time, row)).collect();
            let column = |(name, field_type): (&str, FieldType)| {
                let values: Vec<_> = rows.iter().map(|(_, row)| row.get(name)).collect();
                values.iter().any(Option::is_some).then(|| column(field_type, &values))
            };
            SeriesRows {
                key: key.clone(),
                times: rows.iter().map(|(time, _)| *time).collect(),
                columns: plan.read_fields().map(column).collect(),
                known: Vec::new(),
            }
        };
        self.series(plan).into_iter().map(of_series).collect()
    }

    fn scan(&self, leaf: &Leaf, Way { shards, batch_rows, .. }: Way) -> Result<VecDeque<RowBatch>, Failure> {
        let plan = Plan::decode(&leaf.plan.encode()).expect("what was encoded");
        let mut merge = Merge::new(plan.clone(), shards);
        for shard in 0..shards {
            let series = self.seen_by(&plan).shard(&plan, shard, shards).into_iter();
            for batch in execute(&plan, series, &NeededRange::of(&plan)).map_err(failed)? {
                merge.push(shard, batch.bytes);
            }
            merge.finish_input(shard);
        }
        let all = merge.take_batch().map_err(failed)?;
        let starts = (0..all.len()).step_by(batch_rows);
        let mut batches: VecDeque<_> =
            starts.map(|start| all.slice(start..all.len().min(start + batch_rows))).collect();
        // The end of a scan may come with its last rows, or after them.
        if all.len() % batch_rows == 0 {
            batches.push_back(all.slice(0..0));
        }
        Ok(batches)
    }

    /// Runs on one shard, because these plans need each series whole.
    fn steps(&self, query: &StepQuery) -> Result<Vec<StepSeries>, ExecError> {
        let plan = Arc::new(StepPlan::new(query.clone()).expect("a valid query"));
        let mut execution = StepExecution::new(Arc::clone(&plan));
        for (number, source) in plan.sources.iter().enumerate() {
            self.shard(source, 0, 1).into_iter().try_for_each(|rows| execution.push(number, rows))?;
        }
        let mut answer = execution.finish()?;
        let mut merge = StepMerge::new(Arc::clone(&plan), 1);
        while !answer.is_done() {
            merge.push(0, StepBatch::decode(&plan, &answer.next_batch()).expect("what was encoded"));
        }
        merge.finish_input(0);
        let mut series = Vec::new();
        while !merge.done() {
            series.extend(merge.take()?);
        }
        Ok(series)
    }

    pub(crate) fn names(&self, leaf: &NamesLeaf) -> Vec<String> {
        let seen = self.seen_by(&leaf.plan);
        let series = seen.series(&leaf.plan).into_iter();
        let names: BTreeSet<String> = match &leaf.of {
            NamesOf::Tags => series.flat_map(|key| key.tags().map(|(name, _)| name.to_owned())).collect(),
            NamesOf::PossibleTags => {
                let mut all = NamesLeaf { of: NamesOf::Tags, ..leaf.clone() };
                all.plan.range = meridian_types::TimeRange::ALL;
                return self.names(&all);
            }
            NamesOf::Values(tag) => series.map(|key| key.tag(tag).to_owned()).filter(|text| !text.is_empty()).collect(),
            NamesOf::AnySeries => series.map(|_| "any".to_owned()).collect(),
            NamesOf::KnownTags(names) => {
                let own = self.tags.iter().filter(|(measurement, _)| *measurement == leaf.plan.measurement);
                own.map(|(_, tag)| tag.clone()).filter(|tag| names.contains(tag)).collect()
            }
            NamesOf::Fields | NamesOf::FieldSeries => {
                let mut names = BTreeSet::new();
                for rows in self.shard(&leaf.plan, 0, 1) {
                    let tags = rows.key.tags().filter(|_| leaf.of == NamesOf::FieldSeries);
                    let tags: String = tags.flat_map(|(name, value)| ["\0", name, "\0", value]).collect();
                    let found = leaf.plan.fields.iter().zip(&rows.columns).filter(|(_, column)| column.is_some());
                    names.extend(found.map(|((field, _), _)| format!("{field}{tags}")));
                }
                names
            }
            NamesOf::Series => {
                let pairs = |key: &SeriesKey| key.tags().map(|(name, value)| format!(",{name}={value}")).collect();
                series.map(pairs).collect()
            }
        };
        names.into_iter().take(leaf.limit.unwrap_or(usize::MAX)).collect()
    }

    /// Returns the whole answer.
    pub(crate) fn answer(&self, run: Box<dyn QueryRun>, way: Way) -> Result<String, Failure> {
        let mut out = Vec::new();
        self.parts(run, way, &mut |part| out.extend(part))?;
        Ok(String::from_utf8(out).expect("text"))
    }

    /// Passes the parts of the answer to `take`. A change is not made, but described in a part: rows as lines.
    /// Returns the run that has ended.
    pub(crate) fn parts(
        &self,
        mut run: Box<dyn QueryRun>,
        way: Way,
        take: &mut dyn FnMut(Vec<u8>),
    ) -> Result<Box<dyn QueryRun>, Failure> {
        let mut scans: Vec<(Arc<Leaf>, VecDeque<RowBatch>)> = Vec::new();
        loop {
            match run.next()? {
                RunRequest::Rows(leaf) => {
                    scans.retain(|(open, _)| Arc::strong_count(open) > 1);
                    let batches = match scans.iter().position(|(open, _)| Arc::ptr_eq(open, &leaf)) {
                        Some(open) => Ok(scans.swap_remove(open).1),
                        None => self.scan(&leaf, way),
                    };
                    match batches {
                        Ok(mut batches) => {
                            let batch = batches.pop_front().expect("no request behind the end of a scan");
                            run.rows(batch, batches.is_empty())?;
                            scans.push((leaf, batches));
                        }
                        Err(failure) => run.failed(failure)?,
                    }
                }
                RunRequest::Names(leaves) => run.names(leaves.iter().map(|leaf| self.names(leaf)).collect())?,
                RunRequest::Change(Change::Write { rows, .. }) => rows.iter().for_each(|row| take(line(row))),
                RunRequest::Change(change) => take(format!("{change:?}").into_bytes()),
                RunRequest::Part(part) => take(part),
                RunRequest::Steps(leaf) => run.series(self.steps(&leaf.query).map_err(failed)?, true)?,
                RunRequest::End => return Ok(run),
            }
        }
    }
}

impl Catalogue for World {
    fn databases(&self) -> Vec<DatabaseEntry> {
        vec![DatabaseEntry { name: "answers".into(), id: 1, retention: Duration::default() }]
    }

    fn measurements(&self, database: &str) -> Option<Vec<(String, Fields)>> {
        let all = self.fields.iter().map(|(name, fields)| (name.clone(), Arc::clone(fields)));
        (database == "answers").then(|| all.collect())
    }
}

/// Returns line protocol with times in seconds, for numbers and plain names.
fn line(OutputRow { measurement, tags, time, fields }: &OutputRow) -> Vec<u8> {
    let tags: String = tags.iter().flat_map(|(name, value)| [",", name, "=", value]).collect();
    let fields = fields.iter().map(|(name, value)| match value {
        Value::F64(number) => format!("{name}={number}"),
        Value::I64(number) => format!("{name}={number}i"),
        other => format!("{name}={other:?}"),
    });
    format!("{measurement}{tags} {} {}\n", Vec::from_iter(fields).join(","), time / 1_000_000_000).into_bytes()
}

fn failed(error: ExecError) -> Failure {
    Failure::new(error.code(), error.to_string())
}

fn column(field_type: FieldType, values: &[Option<&Value>]) -> Column {
    macro_rules! pick {
        ($variant:ident, $value:ident => $it:expr) => {{
            let pick = |v: &Option<&Value>| if let Some(Value::$variant($value)) = v { Some($it) } else { None };
            Column::$variant(values.iter().map(pick).collect())
        }};
    }
    match field_type {
        FieldType::F64 => pick!(F64, v => *v),
        FieldType::I64 => pick!(I64, v => *v),
        FieldType::U64 => pick!(U64, v => *v),
        FieldType::Bool => pick!(Bool, v => *v),
        FieldType::Str => pick!(Str, v => Arc::from(v.as_str())),
    }
}
