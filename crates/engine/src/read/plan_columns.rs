//! Binds the fields of a plan to the columns of one stored measurement.

use meridian_query::{Column, Plan, ROW_FIELD, RowStatistics, SeriesQuota, SeriesRows, Values};
use meridian_types::{FieldType, SeriesKey, TimeRange, metrics};

use crate::field_column::FieldColumn;
use crate::identity::SeriesIdentity;
use crate::index::scope::SeriesScope;
use crate::merge::{MergedRows, VisibleChunk};
use crate::read::conditions::Conditions;
use crate::read::pushdown::Pushdown;

/// The columns that a plan reads of a measurement.
#[derive(Debug)]
pub(super) struct PlanColumns {
    /// One for each field that the plan reads; `None` if the measurement has no such field of that type.
    pub(super) fields: Vec<Option<FieldColumn>>,
    /// The numbers of the columns of these fields, in order.
    pub(super) numbers: Vec<u16>,
    /// Those of them that have text.
    pub(super) texts: Vec<u16>,
    /// Has only conditions on columns that exist. The query tests the others.
    pub(super) pushdown: Pushdown,
    /// The end of each series that is enough, if one is.
    pub(super) quota: Option<SeriesQuota>,
    pub(super) newest_first: bool,
    hides_name_tag: bool,
}

impl PlanColumns {
    /// Returns `None` if the measurement has none of the fields.
    pub(super) fn bind(plan: &Plan, scope: &SeriesScope<'_>) -> Option<Self> {
        let fields: Vec<_> = plan.read_fields().map(|(name, kind)| column_of(scope, name, kind)).collect();
        let columns = fields.iter().flatten().flat_map(|column| column.columns());
        let mut numbers: Vec<u16> = columns.map(|(number, _)| number).collect();
        let row_field = plan.read_fields().position(|field| field == (ROW_FIELD, FieldType::Bool));
        if numbers.is_empty() && row_field.is_none() {
            return None;
        }
        numbers.sort_unstable();
        let texts = fields.iter().flatten().filter(|column| column.field_type == FieldType::Str);
        let conditions = plan
            .conditions
            .iter()
            .filter_map(|(condition, kind)| Some((column_of(scope, &condition.field, *kind)?, condition.clone())))
            .filter(|(column, _)| column.integers.is_none());
        let are_in_one = fields.iter().flatten().all(|column| column.integers.is_none());
        let quota = SeriesQuota::of(plan, |field| fields[field].is_some() || row_field == Some(field));
        Some(Self {
            numbers,
            texts: texts.map(|column| column.number).collect(),
            pushdown: Pushdown {
                conditions: Conditions::new(conditions.collect()),
                rule: plan.statistics_rule().filter(|_| are_in_one).map(|rule| (rule, fields.clone())),
                row_field,
                skips_stale_markers: plan.skips_stale_markers() && (scope.is_metric || !plan.includes_metric),
            },
            newest_first: quota.as_ref().map_or(plan.descending, |quota| quota.newest_first),
            quota,
            hides_name_tag: scope.is_metric && !plan.keeps_name_tag,
            fields,
        })
    }

    /// Chooses the columns of a series among those of all scopes of its plan.
    pub(super) fn of_series<'c>(all: &'c [Self], series: SeriesIdentity<'_>) -> &'c Self {
        match all {
            [_, metric] if series.is_of_metric() => metric,
            _ => &all[0],
        }
    }

    /// Merges the chunks of a series.
    pub(super) fn merge(&self, parts: Vec<VisibleChunk>, range: TimeRange) -> MergedRows {
        // Only the value of a metric tells a sample from a stale marker.
        match self.pushdown.row_field.is_some() && !self.pushdown.skips_stale_markers {
            true => MergedRows::all(parts, range),
            false => MergedRows::new(parts, range, &self.numbers),
        }
    }

    /// Unpacks the key of a series as the plan sees it.
    pub(super) fn key_of(&self, series: SeriesIdentity<'_>) -> SeriesKey {
        if self.hides_name_tag { series.key_without_name() } else { series.key() }
    }

    /// Returns the rows as the plan sees them, if there are any. Stale markers go only after the merge, because each
    /// overwrites an earlier value of its time.
    pub(super) fn rows(
        &self,
        key: impl FnOnce() -> SeriesKey,
        merged: &MergedRows,
        known: Vec<RowStatistics>,
    ) -> Option<SeriesRows> {
        let times = merged.times();
        if times.is_empty() && known.is_empty() {
            return None;
        }
        let columns = self.fields.iter().map(|field| field.and_then(|column| merged.values(column))).collect();
        let mut rows = SeriesRows { key: key(), times, columns, known };
        if self.pushdown.skips_stale_markers {
            rows.drop_stale_markers();
        }
        if let Some(field) = self.pushdown.row_field.filter(|_| !rows.times.is_empty()) {
            rows.columns[field] = Some(Column::Bool(Values::dense(vec![true; rows.times.len()])));
        }
        (!rows.times.is_empty() || !rows.known.is_empty()).then_some(rows)
    }
}

fn column_of(scope: &SeriesScope<'_>, field: &str, field_type: FieldType) -> Option<FieldColumn> {
    scope.measurement.column(field).filter(|_| !scope.is_metric || field == metrics::VALUE_FIELD)?.read_as(field_type)
}
