//! Plans the scan of a measurement. Shards compute the functions if they know all of them. Otherwise they return rows,
//! if possible only those that a selector could take.

use std::sync::Arc;

use meridian_language::{Kind, Leaf, Name, Result, Scalar};
use meridian_query::{Aggregate, BORDERS_MAX, Borders, CandidateRule, Plan, PlanHints, Predicate, Window};
use meridian_types::{Duration, FieldType};

use crate::condition::Conditions;
use crate::cover::Segment;
use crate::frame::nominal_nanos;
use crate::functions::Function;
use crate::math::is_number;
use crate::node::ColumnName;
use crate::row_test::RowFilter;
use crate::select::SelectPlan;
use crate::source::{Measurement, failed, split};
use crate::syntax::ColumnKind;
use crate::times::Times;

/// Origin of a value in a batch.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum BatchColumn {
    Value(usize),
    /// A column whose numbers become those of another type.
    Converted(usize, Kind),
    /// One of [`ScanLayout::tags`].
    Tag(usize),
    /// A count, of which 0 is no value.
    Count(usize),
    /// A maximum, with the minimum in the next column.
    Spread(usize),
    Missing,
}

/// The way from the batches of a scan to rows.
#[derive(Debug)]
pub(super) struct ScanLayout {
    /// One for each input, or for each call if the shards have computed these.
    pub(super) columns: Vec<BatchColumn>,
    pub(super) is_folded: bool,
    /// Column with the time of the row that a selector has taken.
    pub(super) time_column: Option<usize>,
    /// Tags, each with the value for series that lack it.
    pub(super) tags: Vec<(Name, Scalar)>,
    /// Fields of which a row must have one. `None` if all rows do.
    pub(super) driving: Option<Vec<usize>>,
    pub(super) filter: RowFilter,
    /// One for each column of the filter.
    pub(super) tested: Vec<BatchColumn>,
    fields: Vec<(String, FieldType)>,
}

/// Returns `None` if the measurement can have no rows for the query. `is_alone` is true if no other source can add rows
/// to its series. Only the calls that look so many windows `ahead` get values.
pub(super) fn plan_scan(
    select: &SelectPlan,
    measurement: &Measurement,
    segment: Option<&Segment>,
    is_alone: bool,
    ahead: usize,
) -> Result<Option<(ScanLayout, Leaf)>> {
    let SelectPlan { prepared, frame, .. } = select;
    let bounds = select.bounds.within(segment.map(|segment| Times::from(segment.range)).unwrap_or_default());
    let Ok(range) = frame.with_ahead(ahead).within(bounds).range() else { return Ok(None) };
    let mut conditions = Conditions::of(select.condition.as_deref(), &measurement.fields)?;
    conditions.pushed.extend(segment.iter().flat_map(|segment| segment.series.matchers()).map(Predicate::Tag));
    let Some(mut layout) = ScanLayout::new(select, measurement, RowFilter::new(&conditions.rest)?)? else {
        return Ok(None);
    };
    let (matchers, predicate) = split(conditions.pushed);
    let mut builder = Plan::builder(&*measurement.name, range)
        .include_metric(measurement.is_metric)
        .fields(layout.fields.iter().cloned())
        .matchers(matchers)
        .predicate(predicate)
        .group_by(select.dimensions.iter().map(ToString::to_string))
        .descending(frame.descending);
    if !select.context.is_plain && conditions.rest.is_empty() {
        let groups_max = limit_at(select.series.end).filter(|_| layout.driving.is_none());
        let mut hints = PlanHints { groups_max, ..PlanHints::default() };
        if prepared.is_raw() {
            builder = builder.group_limit(limit_at(select.rows.end));
        } else if let Some((window, borders)) = shard_windows(select) {
            if is_alone && let Some(picks) = layout.fold_on_shards(select) {
                // A transformation may take any number of windows for one row.
                let is_row_a_window = frame.windows.is_some() && prepared.transformations.is_empty();
                let windows_max = limit_at(select.rows.end).filter(|_| is_row_a_window);
                builder = builder.picks(picks).window(window).borders(borders).group_limit(windows_max);
            } else if let Some(candidates) = layout.candidates(select) {
                hints = PlanHints { candidates, window, borders, groups_max };
            }
        }
        builder = builder.hints(hints);
    }
    for (number, call) in prepared.calls.iter().enumerate().filter(|(_, call)| call.ahead != ahead) {
        layout.columns[if layout.is_folded { number } else { call.input }] = BatchColumn::Missing;
    }
    Ok(Some((layout, Leaf { database: measurement.database.to_string(), plan: builder.build().map_err(failed)? })))
}

fn limit_at(end: usize) -> Option<u64> {
    (end < usize::MAX).then_some(end as u64)
}

/// Returns the windows as a plan has them, unless they follow a calendar and are too many to list.
fn shard_windows(select: &SelectPlan) -> Option<(Option<Window>, Borders)> {
    let frame = &select.frame;
    let Some(windows) = &frame.windows else { return Some(Default::default()) };
    if let Some((every, offset)) = windows.fixed() {
        let window = Window { every: Duration::from_nanos(every)?, offset: Duration::from_nanos(offset)? };
        return Some((Some(window), Borders::default()));
    }
    // By the widest range, so that either all scans of a measurement fold or none does.
    let covered = frame.cover.as_ref().map(|cover| Times::from(cover.range())).unwrap_or_default();
    let range = frame.with_ahead(*select.prepared.aheads.last()?).within(covered).range().ok()?;
    let count = range.end().nanos().checked_sub(frame.times.within(covered).start?)? / nominal_nanos(windows.every);
    if count >= BORDERS_MAX as i64 {
        return None;
    }
    Some((None, windows.borders(range.start().nanos(), range.end().nanos(), BORDERS_MAX - 1).ok()?.into()))
}

impl ScanLayout {
    /// Returns `None` if the measurement has none of the fields.
    fn new(select: &SelectPlan, measurement: &Measurement, filter: RowFilter) -> Result<Option<Self>> {
        let prepared = &select.prepared;
        let tested = filter.columns.clone();
        let mut layout = Self {
            columns: Vec::new(),
            is_folded: false,
            time_column: None,
            tags: Vec::new(),
            driving: None,
            filter,
            tested: Vec::new(),
            fields: Vec::new(),
        };
        layout.columns = prepared.inputs.iter().map(|input| layout.bind(measurement, input, Scalar::Null)).collect();
        let mut driving: Vec<usize> = (0..layout.fields.len()).filter(|_| prepared.is_raw()).collect();
        for call in &prepared.calls {
            match layout.columns[call.input] {
                BatchColumn::Value(field) | BatchColumn::Converted(field, _) => {
                    let (name, field_type) = &layout.fields[field];
                    call.function.check_type(name, (*field_type).into())?;
                    driving.push(field);
                }
                // A function over a name that is no field has no values.
                _ => layout.columns[call.input] = BatchColumn::Missing,
            }
        }
        driving.sort_unstable();
        driving.dedup();
        if driving.is_empty() {
            return Ok(None);
        }
        layout.tested = tested.iter().map(|column| layout.bind(measurement, column, Scalar::text(""))).collect();
        layout.driving = (driving.len() < layout.fields.len()).then_some(driving);
        Ok(Some(layout))
    }

    fn bind(&mut self, measurement: &Measurement, (name, only): &ColumnName, missing_tag: Scalar) -> BatchColumn {
        match (measurement.fields.get(&**name).copied(), *only) {
            (None, None) | (_, Some(ColumnKind::Tags)) => {
                self.tags.push((Arc::clone(name), missing_tag));
                BatchColumn::Tag(self.tags.len() - 1)
            }
            (None, Some(_)) => BatchColumn::Missing,
            (Some(field_type), Some(ColumnKind::Type(kind))) if kind != field_type.into() => {
                if is_number(kind) && is_number(field_type.into()) {
                    BatchColumn::Converted(self.field(name, field_type), kind)
                } else {
                    BatchColumn::Missing
                }
            }
            (Some(field_type), _) => BatchColumn::Value(self.field(name, field_type)),
        }
    }

    fn field(&mut self, name: &str, field_type: FieldType) -> usize {
        self.fields.iter().position(|(known, _)| known == name).unwrap_or_else(|| {
            self.fields.push((name.to_owned(), field_type));
            self.fields.len() - 1
        })
    }

    /// Returns the aggregates that give all calls, if shards have them. The layout is then that of their results.
    fn fold_on_shards(&mut self, select: &SelectPlan) -> Option<Vec<(usize, Aggregate)>> {
        if select.prepared.has_companions() {
            return None;
        }
        let keeps_time = select.prepared.is_one_selector() && select.frame.windows.is_none();
        let mut picks = Vec::new();
        let mut columns = Vec::new();
        for call in &select.prepared.calls {
            let field = match self.columns[call.input] {
                BatchColumn::Value(field) => field,
                BatchColumn::Missing if call.function != Function::Values => {
                    columns.push(BatchColumn::Missing);
                    continue;
                }
                _ => return None,
            };
            let (first, second) = match call.function {
                Function::Count => (Aggregate::Count, None),
                Function::Sum => (Aggregate::Sum, None),
                Function::Mean => (Aggregate::Mean, None),
                Function::Deviation if select.context.catalogue.has_deviations() => (Aggregate::SampleDeviation, None),
                Function::Min => (Aggregate::Min, keeps_time.then_some(Aggregate::MinTime)),
                Function::Max => (Aggregate::Max, keeps_time.then_some(Aggregate::MaxTime)),
                Function::First => (Aggregate::FirstGreatest, keeps_time.then_some(Aggregate::FirstTime)),
                Function::Last => (Aggregate::LastGreatest, keeps_time.then_some(Aggregate::LastTime)),
                Function::Spread => (Aggregate::Max, Some(Aggregate::Min)),
                _ => return None,
            };
            if !first.supports(self.fields[field].1) {
                return None;
            }
            columns.push(match call.function {
                Function::Count => BatchColumn::Count(picks.len()),
                Function::Spread => BatchColumn::Spread(picks.len()),
                _ => BatchColumn::Value(picks.len()),
            });
            picks.extend(std::iter::once(first).chain(second).map(|aggregate| (field, aggregate)));
        }
        self.columns = columns;
        self.is_folded = true;
        self.time_column = keeps_time.then_some(1);
        Some(picks)
    }

    /// Returns the rules for the rows that the calls could take, if all have one.
    fn candidates(&self, select: &SelectPlan) -> Option<Vec<(usize, CandidateRule)>> {
        let mut rules = Vec::new();
        for call in select.prepared.calls.iter().filter(|call| self.columns[call.input] != BatchColumn::Missing) {
            let BatchColumn::Value(field) = self.columns[call.input] else { return None };
            let is_by_tags = call.tags.iter().all(|input| matches!(self.columns[*input], BatchColumn::Tag(_)));
            let rule = match call.function {
                Function::First => CandidateRule::First,
                Function::Last => CandidateRule::Last,
                Function::Distinct | Function::CountDistinct => CandidateRule::Distinct,
                // Without companions these tell -0.0 from 0.0, which the rules do not.
                Function::Max if select.prepared.has_companions() => CandidateRule::Greatest(1),
                Function::Min if select.prepared.has_companions() => CandidateRule::Least(1),
                Function::Top(count) if call.tags.is_empty() => CandidateRule::Greatest(count.try_into().ok()?),
                Function::Bottom(count) if call.tags.is_empty() => CandidateRule::Least(count.try_into().ok()?),
                Function::Top(_) if is_by_tags => CandidateRule::Greatest(1),
                Function::Bottom(_) if is_by_tags => CandidateRule::Least(1),
                _ => return None,
            };
            if !rules.contains(&(field, rule)) {
                rules.push((field, rule));
            }
        }
        Some(rules)
    }
}
