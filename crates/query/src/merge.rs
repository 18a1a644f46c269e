//! Merges the ordered batches of several nodes into the rows of the answer. Holds only batches that are pushed and have
//! rows that are not yet certain. Never returns a row that a later batch could change.

mod raw_rows; // raw rows that are merged

use std::collections::binary_heap::PeekMut;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use meridian_types::{SeriesKey, Timestamp, Value};

use crate::batch::BatchReader;
use crate::cell::{Cell, ValueColumn};
use crate::gather::Pick;
use crate::limits::Limits;
use crate::place::{Cursor, Cursors, Head, OwnedPlace, Place};
use crate::plan::columns;
use crate::{ExecError, Plan, RowBatch};

pub use raw_rows::RawRows;

/// One row of the answer.
#[derive(Clone, PartialEq, Debug)]
pub struct Row {
    /// Time of a raw row. For aggregates, the start of the window, or of the range if there are no windows.
    pub time: Timestamp,
    /// Tags of the series or group.
    pub tags: Tags,
    /// One value for each of [`columns`]; `None` where there is no value.
    pub values: Vec<Option<Value>>,
}

/// Tags of a row. Rows of one series or group share their memory within a batch.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Tags {
    /// For raw rows: all tags of the series.
    Series(Arc<SeriesKey>),
    /// For aggregates: the values of `group_by` in its order, empty where the series lack the tag. Names and values if
    /// the plan groups by all tags but some.
    Group(Arc<[String]>),
}

impl Tags {
    /// Returns names and values, for an answer to `plan`.
    pub fn pairs<'a>(&'a self, plan: &'a Plan) -> Box<dyn Iterator<Item = (&'a str, &'a str)> + 'a> {
        match self {
            Self::Series(key) => Box::new(key.tags()),
            Self::Group(pairs) if plan.without => {
                Box::new(pairs.as_chunks().0.iter().map(|[name, value]| (name.as_str(), value.as_str())))
            }
            Self::Group(values) => Box::new(plan.group_by.iter().zip(&**values).map(|(k, v)| (k.as_str(), v.as_str()))),
        }
    }

    /// Returns an address that is the same for all tags that share their memory, as long as any of them lives.
    pub fn address(&self) -> usize {
        match self {
            Self::Series(key) => Arc::as_ptr(key).addr(),
            Self::Group(values) => Arc::as_ptr(values).addr(),
        }
    }
}

/// Merges the batches of several inputs (nodes, or shards), each of which comes in order.
///
/// ```text
/// while !merge.done() {
///     for each input of merge.wanted(): push its next batch, or finish_input(input)
///     send(merge.take()?);
/// }
/// ```
#[derive(Debug)]
pub struct Merge {
    plan: Arc<Plan>,
    kinds: Vec<ValueColumn>,
    inputs: Vec<Input>,
    /// The first batch of each input that has one.
    heads: Cursors<OpenBatch>,
    /// Inputs that have no batch and are not finished. As long as there are any, no row is certain.
    waiting: BTreeSet<usize>,
    limits: Limits,
    failed: Option<ExecError>,
}

#[derive(Clone, Default, Debug)]
struct Input {
    /// Batches behind the one that is open.
    queued: VecDeque<Bytes>,
    finished: bool,
    /// Position of the last row of the batch before.
    last: Option<OwnedPlace>,
}

#[derive(Debug)]
struct OpenBatch {
    reader: BatchReader,
    input: usize,
}

impl Cursor for OpenBatch {
    #[inline]
    fn place(&self) -> Place<'_> {
        self.reader.place()
    }
}

impl Merge {
    /// Starts a merge of `inputs` inputs, numbered from 0. Without inputs the answer is empty.
    pub fn new(plan: impl Into<Arc<Plan>>, inputs: usize) -> Self {
        let plan = plan.into();
        Self {
            kinds: plan.value_columns(),
            inputs: vec![Input::default(); inputs],
            heads: Cursors::new(),
            waiting: (0..inputs).collect(),
            limits: Limits::of(&plan),
            failed: None,
            plan,
        }
    }

    /// Adds the bytes of the next batch of an input. Batches of different inputs may come in any order, and before they
    /// are wanted. Batches that are malformed or out of order make [`Merge::take`] fail. Panics if the input is
    /// finished.
    pub fn push(&mut self, input: usize, batch: Bytes) {
        assert!(!self.inputs[input].finished, "input {input} has more batches after its end");
        self.inputs[input].queued.push_back(batch);
        if self.waiting.remove(&input)
            && let Err(error) = self.open_next(input)
        {
            self.failed = Some(error);
        }
    }

    /// Marks an input as finished: it has no more batches.
    pub fn finish_input(&mut self, input: usize) {
        self.inputs[input].finished = true;
        self.waiting.remove(&input);
    }

    /// Returns the inputs that must deliver a batch or finish before more rows are certain. There are none if
    /// [`Merge::take`] has rows or an error to return, or if all is done.
    pub fn wanted(&self) -> Vec<usize> {
        if self.failed.is_some() || self.done() { Vec::new() } else { self.waiting.iter().copied().collect() }
    }

    /// Returns about how many bytes of the open batches are not merged yet.
    pub fn bytes_left(&self) -> usize {
        self.heads.iter().map(|head| head.0.reader.bytes_left()).sum()
    }

    /// Returns all rows that are certain by now and were not taken before. After an error the whole answer has failed.
    pub fn take(&mut self) -> Result<Vec<Row>, ExecError> {
        let mut rows = Vec::new();
        self.take_each(|time, tags, values| {
            let values = std::mem::replace(values, Vec::with_capacity(values.len()));
            rows.push(Row { time, tags: tags.clone(), values });
        })?;
        Ok(rows)
    }

    /// Like [`Merge::take`], column by column.
    pub fn take_batch(&mut self) -> Result<RowBatch, ExecError> {
        RowBatch::take(self, &Arc::clone(&self.plan))
    }

    /// Like [`Merge::take`], without making a [`Row`] of each: calls `take` with its time, its tags and its values,
    /// which may be moved out.
    pub fn take_each(
        &mut self,
        mut take: impl FnMut(Timestamp, &Tags, &mut Vec<Option<Value>>),
    ) -> Result<(), ExecError> {
        let (mut cells, mut values) = (Vec::new(), Vec::new());
        if self.plan.is_raw() {
            let rows = self.take_raw()?;
            for row in 0..rows.len() {
                values.clear();
                values.extend(rows.values(row));
                let (time, tags) = rows.head(row);
                take(time, tags, &mut values);
            }
        }
        while self.has_certain_row() {
            values.clear();
            self.failed = self.take_window(&mut cells, &mut values, &mut take).err();
        }
        self.failed.clone().map_or(Ok(()), Err)
    }

    /// Like [`Merge::take`], and leaves the values in their columns. Returns no rows if the plan has aggregates.
    pub fn take_raw(&mut self) -> Result<RawRows, ExecError> {
        let mut rows = RawRows { plan: Arc::clone(&self.plan), batches: Vec::new(), picks: Vec::new() };
        let (mut sources, is_raw) = (vec![None; self.inputs.len()], self.plan.is_raw());
        while is_raw && self.has_certain_row() {
            self.failed = self.take_run(&mut rows, &mut sources).err();
        }
        self.failed.clone().map_or(Ok(rows), Err)
    }

    fn has_certain_row(&self) -> bool {
        self.failed.is_none() && self.waiting.is_empty() && !self.done()
    }

    /// True if all rows have been taken: the limit is reached, or all inputs are finished and empty. A failed merge is
    /// never done, so that the caller asks [`Merge::take`] and gets the error.
    pub fn done(&self) -> bool {
        self.failed.is_none() && (self.limits.is_reached() || self.waiting.is_empty() && self.heads.is_empty())
    }

    /// Takes the first raw row, and those that follow it in its batch if they are likely many. `sources` has the index
    /// in `rows` of each input's open batch, once it is there.
    fn take_run(&mut self, rows: &mut RawRows, sources: &mut [Option<u32>]) -> Result<(), ExecError> {
        let Some(Head(first)) = self.heads.peek() else { return Ok(()) };
        let length = if self.heads.len() == 1 || first.reader.stays_in_series() {
            let others = self.heads.iter().filter(|other| other.0.input != first.input);
            first.reader.run_before(others.map(|other| other.0.place()).min())
        } else {
            1
        };
        let Some(mut head) = self.heads.peek_mut() else { return Ok(()) };
        let OpenBatch { reader, input } = &*head.0;
        if let Some((batch, row)) = reader.raw_row()
            && self.limits.admits(reader.place().group)
        {
            let taken = self.limits.room().min(length as u64);
            self.limits.count(taken);
            let source = *sources[*input].get_or_insert_with(|| {
                rows.batches.push(Arc::clone(batch));
                rows.batches.len() as u32 - 1
            });
            let picked = row as u32..row as u32 + taken as u32; // up to BATCH_ROWS_MAX
            rows.picks.extend(picked.map(|row| Pick { source, row }));
        }
        head.0.reader.skip(length - 1);
        let Some(ended) = advance(head)? else { return Ok(()) };
        sources[ended.input] = None;
        self.replace(&ended)
    }

    /// Takes the first window from all inputs that have it. An input has a window once, so inputs that wait for a batch
    /// meanwhile have no more of it.
    fn take_window(
        &mut self,
        cells: &mut Vec<Cell>,
        values: &mut Vec<Option<Value>>,
        take: &mut impl FnMut(Timestamp, &Tags, &mut Vec<Option<Value>>),
    ) -> Result<(), ExecError> {
        let Some(first) = self.heads.peek().map(|head| head.0.place().to_owned()) else { return Ok(()) };
        cells.clear();
        while self.heads.peek().is_some_and(|head| head.0.place().cmp(&first.as_place()).is_eq()) {
            let Some(mut head) = self.heads.peek_mut() else { break };
            head.0.reader.read_cells(&self.kinds, |number, cell| cell.merge_into(cells, number, &self.kinds))?;
            if let Some(batch) = advance(head)? {
                self.replace(&batch)?;
            }
        }
        if self.limits.admits(&first.group) {
            self.limits.count(1);
            for (index, (cell, kind)) in cells.drain(..).zip(&self.kinds).enumerate() {
                let overflow = |_| ExecError::SumOverflow { column: columns(&self.plan).swap_remove(index) };
                values.push(cell.finish(*kind).map_err(overflow)?);
            }
            take(time_of(&self.plan, first.order), &Tags::Group(first.group), values);
        }
        Ok(())
    }

    /// Replaces a batch that has ended by the next one of its input.
    fn replace(&mut self, ended: &OpenBatch) -> Result<(), ExecError> {
        self.inputs[ended.input].last = Some(ended.place().to_owned());
        self.open_next(ended.input)
    }

    /// Opens the next batch of an input that has none open, or waits for one.
    fn open_next(&mut self, input: usize) -> Result<(), ExecError> {
        let state = &mut self.inputs[input];
        while let Some(bytes) = state.queued.pop_front() {
            let Some(reader) = BatchReader::open(&self.plan, bytes)? else { continue };
            if state.last.as_ref().is_some_and(|last| !reader.place().follows(last.as_place())) {
                return Err(ExecError::OutOfOrder { input });
            }
            self.heads.push(Head(Box::new(OpenBatch { reader, input })));
            return Ok(());
        }
        if !state.finished {
            self.waiting.insert(input);
        }
        Ok(())
    }
}

/// Goes to the next row of the first batch. Removes the batch and returns it if there is none.
fn advance(mut head: PeekMut<'_, Head<OpenBatch>>) -> Result<Option<Box<OpenBatch>>, ExecError> {
    Ok(if head.0.reader.advance()? { None } else { Some(PeekMut::pop(head).0) })
}

/// Returns the time of a row. It comes from a peer, so it is clamped to the valid range instead of trusted.
fn time_of(plan: &Plan, order: i64) -> Timestamp {
    Timestamp::default().saturating_add(plan.flip(order))
}

#[cfg(test)]
mod tests;
