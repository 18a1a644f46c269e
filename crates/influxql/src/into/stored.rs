//! Reads the target of a continuous query beside its answer. Both come by measurement, group and time, so one batch of
//! each is enough to compare them.

use std::cmp::Ordering;
use std::collections::VecDeque;
use std::sync::Arc;

use meridian_language::{FoundRow, Leaf, Name, Result};
use meridian_query::{Plan, RowBatch, Tags};
use meridian_types::Value;

use crate::held::HeldBytes;
use crate::rows::{GroupKey, ScannedBatch};
use crate::select::SelectPlan;
use crate::source::failed;
use crate::syntax::Comparison;

/// See the module.
#[derive(Debug)]
pub(super) struct ComparedTarget {
    plan: Arc<SelectPlan>,
    comparison: Comparison,
    database: String,
    /// `None` for that of each row.
    measurement: Option<Name>,
    /// The measurements of the sources whose turn has not come, in order.
    waiting: VecDeque<Name>,
    stored: Option<StoredRows>,
    /// The stored values that the answer lacks, or for a dry run the points where it has other ones.
    pub(super) found: Vec<FoundRow>,
    held: HeldBytes,
}

/// The place of a row in the answer.
#[derive(Clone, Copy)]
pub(super) struct RowPlace<'a> {
    pub(super) key: &'a GroupKey,
    pub(super) time: i64,
}

/// The rows of the target that come of one measurement.
#[derive(Debug)]
struct StoredRows {
    source: Name,
    /// `None` once the last batch has come.
    leaf: Option<Arc<Leaf>>,
    /// The columns of each batch.
    fields: Vec<Name>,
    batch: RowBatch,
    next_row: usize,
    /// True if that row is the one that was sought last.
    is_found: bool,
}

impl ComparedTarget {
    pub(super) fn new(
        plan: &Arc<SelectPlan>,
        comparison: Comparison,
        database: &str,
        measurement: Option<Name>,
        sources: impl IntoIterator<Item = Name>,
    ) -> Self {
        Self {
            plan: Arc::clone(plan),
            comparison,
            database: database.to_owned(),
            measurement,
            waiting: sources.into_iter().collect(),
            stored: None,
            found: Vec::new(),
            held: plan.context.held.sibling(),
        }
    }

    /// True if the window that begins at this time is to be written.
    pub(super) fn covers(&self, time: i64) -> bool {
        (self.comparison.range.start().nanos()..self.comparison.range.end().nanos()).contains(&time)
    }

    /// Goes on to the stored row at a place, or with `None` to the end. Returns the scan if that needs its next batch,
    /// with which this must be called again.
    pub(super) fn seek(
        &mut self,
        place: Option<RowPlace<'_>>,
        arrived: &mut Option<ScannedBatch>,
    ) -> Result<Option<Arc<Leaf>>> {
        loop {
            let Some(stored) = &mut self.stored else {
                let is_due = |source: &mut Name| place.is_none_or(|place| *source <= place.key.name);
                let Some(source) = self.waiting.pop_front_if(is_due) else { return Ok(None) };
                self.stored = self.open(source)?;
                continue;
            };
            if let Some(batch) = arrived.take_if(|batch| stored.leaf.iter().any(|leaf| Arc::ptr_eq(leaf, &batch.leaf)))
            {
                stored.leaf.take_if(|_| batch.is_last);
                (stored.batch, stored.next_row) = (batch.rows, 0);
            }
            let place = place.filter(|place| place.key.name == stored.source);
            if stored.next_row == stored.batch.len() {
                if stored.leaf.is_some() || place.is_some() {
                    return Ok(stored.leaf.clone());
                }
                self.stored = None;
                continue;
            }
            let order = place.map_or(Ordering::Less, |place| stored.order(&self.plan.dimensions, place));
            let is_own = stored.is_of_group(&self.plan);
            if order.is_gt() || order.is_eq() && is_own {
                stored.is_found = order.is_eq();
                return Ok(None);
            }
            let passed = (is_own && !self.comparison.is_dry_run).then(|| stored.row(&self.plan.dimensions));
            stored.next_row += 1;
            passed.map_or(Ok(()), |row| self.note(row))?;
        }
    }

    /// Takes the values of the answer at the place that was sought last, and leaves those that are to be written.
    pub(super) fn keep_differing(&mut self, fields: &mut Vec<(Name, Value)>) -> Result<()> {
        let is_dry_run = self.comparison.is_dry_run;
        let Some(stored) = self.stored.as_mut().filter(|stored| stored.is_found) else {
            fields.retain(|_| !is_dry_run);
            return Ok(());
        };
        let mut row = stored.row(&self.plan.dimensions);
        stored.is_found = false;
        stored.next_row += 1;
        let is_kept = self.is_kept(&row);
        let mut differs = false;
        fields.retain(|(name, value)| {
            let Some(at) = row.fields.iter().position(|(known, _)| known == name) else { return !is_dry_run };
            let (_, known) = row.fields.swap_remove(at);
            let is_other = value.as_ref().stored_as(known.field_type()).to_value() != known;
            differs |= is_other;
            is_other && !is_kept && !is_dry_run
        });
        if differs && is_dry_run || !row.fields.is_empty() { self.note(row) } else { Ok(()) }
    }

    fn is_kept(&self, row: &FoundRow) -> bool {
        let kept = &self.comparison.kept_before;
        !kept.is_empty()
            && kept.get(&(Name::clone(&row.measurement), row.tags.clone())).is_some_and(|end| row.time < *end)
    }

    fn note(&mut self, row: FoundRow) -> Result<()> {
        if !self.is_kept(&row) {
            let bytes = size_of::<FoundRow>() + size_of_val(&row.tags[..]) + size_of_val(&row.fields[..]);
            self.held.add(bytes, "comparing the rollup")?;
            self.found.push(row);
        }
        Ok(())
    }

    /// Returns `None` if the target has none of the fields that the query writes.
    fn open(&self, source: Name) -> Result<Option<StoredRows>> {
        let SelectPlan { context, prepared, dimensions, .. } = &*self.plan;
        let measurement = self.measurement.as_ref().unwrap_or(&source);
        let known = context.catalogue.fields(&self.database, measurement).unwrap_or_default();
        let mut fields = Vec::from_iter(prepared.names.iter().filter_map(|name| known.get_key_value(&**name)));
        fields.sort_by_key(|(name, _)| *name);
        fields.dedup();
        if fields.is_empty() {
            return Ok(None);
        }
        // A condition on a name that is not a tag of the groups tests a field.
        let own = self.comparison.conditions.iter().filter(|one| dimensions.iter().any(|tag| &**tag == one.tag()));
        let plan = Plan::builder(&**measurement, self.comparison.range)
            .fields(fields.iter().map(|(name, field_type)| ((*name).clone(), **field_type)))
            .matchers(own.cloned())
            .group_by(dimensions.iter().map(ToString::to_string));
        Ok(Some(StoredRows {
            leaf: Some(Arc::new(Leaf { database: self.database.clone(), plan: plan.build().map_err(failed)? })),
            source,
            fields: fields.into_iter().map(|(name, _)| name.as_str().into()).collect(),
            batch: RowBatch::default(),
            next_row: 0,
            is_found: false,
        }))
    }
}

impl StoredRows {
    /// Compares the place of the next row with one of the answer.
    fn order(&self, dimensions: &[Name], RowPlace { key, time }: RowPlace<'_>) -> Ordering {
        let Tags::Series(series) = self.batch.tags_of(self.next_row) else { return Ordering::Less };
        let group = dimensions.iter().map(|name| series.tag(name));
        group.cmp(key.tags.iter().map(|tag| &**tag)).then(self.batch.times[self.next_row].cmp(&time))
    }

    /// True if the query could have written the next row: it begins a window, and has just the tags of a group.
    fn is_of_group(&self, plan: &SelectPlan) -> bool {
        let Tags::Series(series) = self.batch.tags_of(self.next_row) else { return false };
        let time = self.batch.times[self.next_row];
        plan.frame.label(time) == time && series.tags().all(|(tag, _)| plan.dimensions.iter().any(|own| &**own == tag))
    }

    /// Returns the next row, under the name of its source.
    fn row(&self, dimensions: &[Name]) -> FoundRow {
        let tags = match self.batch.tags_of(self.next_row) {
            Tags::Series(series) => dimensions.iter().map(|tag| (Name::clone(tag), series.tag(tag).into())).collect(),
            Tags::Group(_) => Vec::new(),
        };
        let values = self.fields.iter().zip(&self.batch.columns);
        let fields = values.filter_map(|(name, column)| Some((Name::clone(name), column.value(self.next_row)?)));
        FoundRow { fields: fields.collect(), ..FoundRow::new(&self.source, tags, self.batch.times[self.next_row]) }
    }
}
