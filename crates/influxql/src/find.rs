//! Collects the rows of a `SELECT` that a continuous query asks for itself.

use std::sync::Arc;

use meridian_language::{FoundRow, Kind, Result};

use crate::held::HeldBytes;
use crate::into::field_value;
use crate::rows::{GroupKey, SeriesPart};
use crate::select::SelectStream;
use crate::syntax::WantedValues;

/// See the module.
#[derive(Debug)]
pub(super) struct FindRun {
    pub(super) select: SelectStream,
    wanted: WantedValues,
    key: Option<Arc<GroupKey>>,
    /// The values of each column that the series of `key` has had.
    counts: Vec<usize>,
    held: HeldBytes,
}

impl FindRun {
    pub(super) fn new(select: SelectStream, wanted: WantedValues) -> Self {
        Self { held: select.plan.context.held.sibling(), select, wanted, key: None, counts: Vec::new() }
    }

    /// Adds the rows of a part that have a value to keep.
    pub(super) fn take(&mut self, part: &SeriesPart, found: &mut Vec<FoundRow>) -> Result<()> {
        let plan = &self.select.plan;
        if self.key.replace(Arc::clone(&part.key)).is_none_or(|before| before != part.key) {
            self.counts = vec![0; part.width];
        }
        let times = self.wanted.range.map_or(i64::MIN..i64::MAX, |range| range.start().nanos()..range.end().nanos());
        for (row, time) in part.times.iter().enumerate().filter(|(_, time)| times.contains(time)) {
            let mut fields = Vec::new();
            for ((name, value), count) in plan.prepared.names.iter().zip(part.row(row)).zip(&mut self.counts) {
                if *count < self.wanted.count_max
                    && let Some(value) = field_value(value, Kind::Null)
                {
                    *count += 1;
                    fields.push((Arc::clone(name), value));
                }
            }
            if !fields.is_empty() {
                let tags = Vec::from_iter(plan.dimensions.iter().cloned().zip(part.key.tags.iter().cloned()));
                let bytes = size_of::<FoundRow>() + size_of_val(&tags[..]) + size_of_val(&fields[..]);
                self.held.add(bytes, "looking for the rows around a window")?;
                found.push(FoundRow { fields, ..FoundRow::new(&part.key.name, tags, *time) });
            }
        }
        Ok(())
    }
}
