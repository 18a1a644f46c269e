//! Makes the series of a `SELECT` of the rows of its source, one group at a time, and applies the limits.

use std::sync::Arc;

use meridian_language::{Name, Result};

use super::SelectPlan;
use crate::math::is_nan;
use crate::rows::{GroupKey, Pulled, RowSource, ScannedBatch, SeriesPart};
use crate::series::SeriesBuilder;

/// A `SELECT` that is being answered.
#[derive(Debug)]
pub(crate) struct SelectStream {
    pub(crate) plan: Arc<SelectPlan>,
    source: Box<dyn RowSource>,
    /// True if the rows of each group come in the order of the answer.
    is_by_time: bool,
    /// The group of the last rows.
    key: Option<Arc<GroupKey>>,
    /// Series of the current group, unless it is complete or left out.
    series: Option<SeriesBuilder>,
    /// Number of the group among those of its name.
    number: usize,
    /// Rows of the series so far, with those before `OFFSET`.
    rows: usize,
    /// The outcome that has ended the group, and waits until its series is complete.
    behind: Option<Pulled>,
    /// A measurement of which no more is needed.
    skipped: Option<Name>,
}

impl SelectStream {
    pub(super) fn new(source: Box<dyn RowSource>, plan: Arc<SelectPlan>, is_by_time: bool) -> Self {
        Self { plan, source, is_by_time, key: None, series: None, number: 0, rows: 0, behind: None, skipped: None }
    }

    /// Returns the rows of the series that are certain, between `OFFSET` and `LIMIT`.
    fn take_rows(&mut self) -> Result<Option<SeriesPart>> {
        while let Some(series) = &mut self.series {
            let wanted = self.plan.rows.end - self.rows;
            let Some(mut part) = series.take(wanted)? else { break };
            let skipped = self.plan.rows.start.saturating_sub(self.rows);
            self.rows += part.len();
            part.trim(skipped, wanted);
            if self.rows >= self.plan.rows.end {
                self.series = None;
                if self.plan.dimensions.is_empty() || self.number + 1 == self.plan.series.end {
                    self.skip(&part.key.name);
                }
            }
            if !part.is_empty() {
                return Ok(Some(part));
            }
        }
        Ok(None)
    }

    /// Returns false if the answer leaves the group out.
    fn begin_group(&mut self, key: &Arc<GroupKey>) -> bool {
        let before = self.key.replace(Arc::clone(key));
        self.number = if before.is_some_and(|before| before.name == key.name) { self.number + 1 } else { 0 };
        self.rows = 0;
        if self.number >= self.plan.series.end {
            self.skip(&key.name);
            return false;
        }
        self.number >= self.plan.series.start && self.skipped.as_ref() != Some(&key.name)
    }

    /// True if the shards have computed the only row of a group just as the answer has it. With many series, most of
    /// the work would otherwise be to begin and end them.
    fn is_finished_row(&self, part: &SeriesPart) -> bool {
        part.is_folded
            && self.plan.frame.windows.is_none()
            && self.plan.rows.contains(&0)
            && self.plan.prepared.is_as_folded()
            && part.values.iter().all(|value| !value.is_null() && !is_nan(value))
    }
}

impl RowSource for SelectStream {
    fn pull(&mut self, arrived: &mut Option<ScannedBatch>) -> Result<Pulled> {
        loop {
            self.plan.context.budget.check()?;
            if let Some(part) = self.take_rows()? {
                return Ok(Pulled::Part(part));
            }
            let pulled = match self.behind.take() {
                Some(pulled) => {
                    self.series = None;
                    pulled
                }
                None => self.source.pull(arrived)?,
            };
            let part = match (pulled, &mut self.series) {
                (Pulled::Part(part), _) if self.key.as_ref() == Some(&part.key) => part,
                (pulled @ Pulled::Scan(_), _) | (pulled @ Pulled::End, None) => return Ok(pulled),
                (pulled, Some(series)) => {
                    series.finish()?;
                    self.behind = Some(pulled);
                    continue;
                }
                (Pulled::Part(part), None) => {
                    if !self.begin_group(&part.key) {
                        continue;
                    }
                    if self.is_finished_row(&part) {
                        return Ok(Pulled::Part(SeriesPart { is_folded: false, ..part }));
                    }
                    self.series = Some(SeriesBuilder::new(&self.plan, &part.key, self.is_by_time));
                    part
                }
            };
            if let Some(series) = &mut self.series {
                series.add(part)?;
            }
        }
    }

    fn skip(&mut self, name: &Name) {
        if self.key.as_ref().is_some_and(|key| key.name == *name) {
            self.series = None;
        }
        // Names ascend, and this query may be ahead of the one around it.
        self.skipped = self.skipped.take().max(Some(Arc::clone(name)));
        self.source.skip(name);
    }
}
