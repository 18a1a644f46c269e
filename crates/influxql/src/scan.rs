//! Reads a measurement for a `SELECT`. Holds one batch of the shards, and passes it on group by group.

mod push_down; // the plan for the shards
mod window_limit; // scans that end at the windows that LIMIT takes

use std::sync::Arc;

use meridian_language::{Leaf, Name, Result, Scalar};
use meridian_query::{Column, RowBatch, Tags};
use meridian_types::Timestamp;

use self::push_down::{BatchColumn, ScanLayout};
use self::window_limit::WindowLimit;
use crate::cover::Segment;
use crate::math::{cast, difference};
use crate::rows::{GroupKey, Pulled, RowSource, ScannedBatch, SeriesPart};
use crate::select::SelectPlan;
use crate::source::Measurement;

/// Limit on the tag values that are kept ready. Rows come in the order of time, so their series take turns.
const TAG_VALUES_MAX: usize = 1 << 16;

/// A measurement as a source. It is planned when it is first asked for rows.
#[derive(Debug)]
pub(super) struct MeasurementScan {
    plan: Arc<SelectPlan>,
    measurement: Measurement,
    /// The only rows that it reads, if there are such.
    segment: Option<Segment>,
    /// True if no other source can add rows to its series.
    is_alone: bool,
    /// Only the calls that look so many windows ahead get values.
    ahead: usize,
    stage: ScanStage,
}

#[derive(Debug)]
enum ScanStage {
    Unplanned,
    Reading(Box<BatchReader>),
    Ended,
}

#[derive(Debug)]
struct BatchReader {
    layout: ScanLayout,
    /// `None` once the last batch has come.
    leaf: Option<Arc<Leaf>>,
    limit: WindowLimit,
    batch: RowBatch,
    next_row: usize,
    /// For each series of the batch that has been seen, the start of its values in `tag_values`.
    seen: Vec<Option<usize>>,
    tag_values: Vec<Scalar>,
}

impl MeasurementScan {
    pub(super) fn new(
        plan: &Arc<SelectPlan>,
        measurement: Measurement,
        segment: Option<Segment>,
        is_alone: bool,
        ahead: usize,
    ) -> Self {
        Self { plan: Arc::clone(plan), measurement, segment, is_alone, ahead, stage: ScanStage::Unplanned }
    }
}

impl RowSource for MeasurementScan {
    fn pull(&mut self, arrived: &mut Option<ScannedBatch>) -> Result<Pulled> {
        if let ScanStage::Unplanned = self.stage {
            self.plan.context.budget.check()?;
            let segment = self.segment.as_ref();
            self.stage = match push_down::plan_scan(&self.plan, &self.measurement, segment, self.is_alone, self.ahead)?
            {
                Some((layout, leaf)) => ScanStage::Reading(Box::new(BatchReader::new(layout, leaf))),
                None => ScanStage::Ended,
            };
        }
        let ScanStage::Reading(reader) = &mut self.stage else { return Ok(Pulled::End) };
        if let Some(batch) = arrived.take_if(|batch| reader.leaf.iter().any(|leaf| Arc::ptr_eq(leaf, &batch.leaf))) {
            reader.leaf.take_if(|_| batch.is_last);
            reader.batch = batch.rows;
            reader.next_row = 0;
            reader.forget_series();
        }
        while reader.next_row < reader.batch.len() {
            self.plan.context.budget.check()?;
            let part = reader.read(&self.plan, &self.measurement.name);
            if !part.is_empty() {
                return Ok(Pulled::Part(part));
            }
        }
        reader.batch = RowBatch::default();
        Ok(reader.leaf.clone().map_or(Pulled::End, Pulled::Scan))
    }

    fn skip(&mut self, name: &Name) {
        if self.measurement.name == *name {
            self.stage = ScanStage::Ended;
        }
    }
}

impl BatchReader {
    fn new(layout: ScanLayout, leaf: Leaf) -> Self {
        Self {
            layout,
            limit: WindowLimit::of(&leaf),
            leaf: Some(Arc::new(leaf)),
            batch: RowBatch::default(),
            next_row: 0,
            seen: Vec::new(),
            tag_values: Vec::new(),
        }
    }

    fn forget_series(&mut self) {
        self.seen.clear();
        self.seen.resize(self.batch.tags.len(), None);
        self.tag_values.clear();
    }

    /// Reads at least one row, and stops at the end of its group. Returns those that the query takes.
    fn read(&mut self, plan: &SelectPlan, name: &Name) -> SeriesPart {
        let tags = group_of(self.batch.tags_of(self.next_row), &plan.dimensions).map(Name::from).collect();
        let key = Arc::new(GroupKey { name: Arc::clone(name), tags });
        let mut part = SeriesPart::new(&key, self.layout.columns.len());
        part.is_folded = self.layout.is_folded;
        for row in self.next_row..self.batch.len().min(self.next_row + plan.prepared.part_rows()) {
            // Groups come in one piece, so a series that has been seen is of this one.
            let series = self.batch.series[row] as usize;
            let Some(tags) = self.seen[series].or_else(|| self.admit(series, &key, plan)) else { break };
            self.next_row = row + 1;
            let ScanLayout { columns, filter, tested, driving, .. } = &self.layout;
            let place = plan.frame.flip(self.batch.times[row]);
            if driving.as_ref().is_none_or(|fields| fields.iter().any(|at| !self.cell(*at, row).is_null()))
                && filter.holds(&|column| self.value(&tested[column], row, tags))
                && !self.limit.is_repeated(&key, place)
            {
                part.push(self.time(row, plan), columns.iter().map(|column| self.value(column, row, tags)));
            }
            if let WindowLimit::Checked(_) = self.limit {
                let mut results = columns.iter().filter(|column| **column != BatchColumn::Missing);
                let lacks_result = results.any(|column| self.value(column, row, tags).is_null());
                if let Some(whole) = self.limit.count(&key, place, lacks_result) {
                    self.leaf = Some(Arc::new(whole));
                    self.next_row = self.batch.len();
                    break;
                }
            }
        }
        part
    }

    /// Makes the tag values of a series ready, unless it is of another group.
    fn admit(&mut self, series: usize, key: &GroupKey, plan: &SelectPlan) -> Option<usize> {
        if !group_of(&self.batch.tags[series], &plan.dimensions).eq(key.tags.iter().map(|tag| &**tag)) {
            return None;
        }
        if self.tag_values.len() > TAG_VALUES_MAX {
            self.forget_series();
        }
        self.seen[series] = Some(self.tag_values.len());
        for (name, missing) in &self.layout.tags {
            let text = if let Tags::Series(key) = &self.batch.tags[series] { key.tag(name) } else { "" };
            self.tag_values.push(if text.is_empty() { missing.clone() } else { Scalar::text(text) });
        }
        self.seen[series]
    }

    fn time(&self, row: usize, plan: &SelectPlan) -> i64 {
        let time = self.batch.times[row];
        if !self.layout.is_folded {
            return time;
        }
        match self.layout.time_column.map(|at| self.cell(at, row)) {
            Some(Scalar::Int(selected)) => selected,
            // Shards label no window before the earliest time that can be stored.
            _ if plan.frame.windows.is_none() || time == Timestamp::MIN.nanos() => plan.frame.label(time),
            _ => time,
        }
    }

    #[inline]
    fn value(&self, column: &BatchColumn, row: usize, tags: usize) -> Scalar {
        match *column {
            BatchColumn::Value(at) => self.cell(at, row),
            BatchColumn::Converted(at, kind) => cast(&self.cell(at, row), kind),
            BatchColumn::Tag(at) => self.tag_values[tags + at].clone(),
            BatchColumn::Count(at) => match self.cell(at, row) {
                Scalar::UInt(count @ 1..) => Scalar::Int(count.cast_signed()),
                _ => Scalar::Null,
            },
            BatchColumn::Spread(at) => difference(&self.cell(at, row), &self.cell(at + 1, row)),
            BatchColumn::Missing => Scalar::Null,
        }
    }

    #[inline]
    fn cell(&self, column: usize, row: usize) -> Scalar {
        let value = match &self.batch.columns[column] {
            Column::F64(values) => values.get(row).copied().map(Scalar::Float),
            Column::I64(values) => values.get(row).copied().map(Scalar::Int),
            Column::U64(values) => values.get(row).copied().map(Scalar::UInt),
            Column::Bool(values) => values.get(row).copied().map(Scalar::Bool),
            Column::Str(values) => values.get(row).cloned().map(Scalar::Text),
        };
        value.unwrap_or(Scalar::Null)
    }
}

/// Returns the values of the tags by which rows are grouped.
fn group_of<'a>(tags: &'a Tags, dimensions: &'a [Name]) -> impl Iterator<Item = &'a str> {
    dimensions.iter().enumerate().map(move |(at, name)| match tags {
        Tags::Series(key) => key.tag(name),
        Tags::Group(values) => values.get(at).map_or("", String::as_str),
    })
}
