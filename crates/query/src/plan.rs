//! Plans: queries on one measurement. A plan is checked once, and code that gets a [`Plan`] may rely on everything that
//! [`PlanBuilder::build`] checks.

mod downgrade; // plans for older nodes

use std::sync::Arc;

use meridian_types::{Duration, FieldType, SeriesKey, TimeRange, Timestamp, limits, metrics, name_is_valid};

use crate::cell::ValueColumn;
use crate::{Aggregate, Condition, Matcher, PlanError, PlanHints, Predicate, StatisticsRule};

/// Limit on the matchers of one plan.
pub const MATCHERS_MAX: usize = 64;
/// Limit on the conditions on values of one plan.
pub const CONDITIONS_MAX: usize = 64;

/// A field of type boolean that is true in every row. A plan that has it keeps the rows and groups that lack its other
/// fields, and can count rows. No stored field can have this name. Since 0.4.
pub const ROW_FIELD: &str = "\0row";

/// Windows of equal length, aligned to 1970-01-01 plus an offset.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Window {
    /// Length of one window; above zero.
    pub every: Duration,
    /// Time by which all windows are moved towards later times.
    pub offset: Duration,
}

impl Window {
    /// Returns the half-open window around `time`, in nanoseconds, clamped to the range that can be stored.
    pub(crate) fn around(self, time: i64) -> (i64, i64) {
        let (every, offset) = (self.every.nanos(), self.offset.nanos());
        // A division of 128 bits takes several times as long, and only times near the ends of the range need it.
        let into = match time.checked_sub(offset) {
            Some(shifted) => shifted.rem_euclid(every).into(),
            None => (i128::from(time) - i128::from(offset)).rem_euclid(every.into()),
        };
        let (start, every) = (i128::from(time) - into, i128::from(every));
        let cut = |t: i128| t.clamp(Timestamp::MIN.nanos().into(), Timestamp::END.nanos().into()) as i64;
        (cut(start), cut(start + every))
    }
}

/// Windows of any length, one after the other: each begins at one of these times and ends at the next. The last time
/// only ends a window. Rows outside belong to the nearest window.
pub type Borders = Arc<[i64]>;

/// Limit on the borders of one plan.
pub const BORDERS_MAX: usize = 1 << 17;

/// Returns the half-open window between two borders that holds `time`.
pub(crate) fn between(borders: &[i64], time: i64) -> (i64, i64) {
    let at = borders.partition_point(|border| *border <= time).clamp(1, borders.len() - 1);
    (borders[at - 1], borders[at])
}

/// A query on one measurement. Made by [`Plan::builder`] or
/// [`Plan::decode`] only.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Plan {
    /// Name of the measurement.
    pub measurement: String,
    /// Fields asked for with their types: at least one, none twice.
    pub fields: Vec<(String, FieldType)>,
    /// Half-open range of data time.
    pub range: TimeRange,
    /// Conditions on tags; all must hold.
    pub matchers: Vec<Matcher>,
    /// Conditions on values, with their fields' types; all must hold.
    pub conditions: Vec<(Condition, FieldType)>,
    /// Conditions under `and`, `or` and `not`, which must hold as well.
    pub predicate: Option<Predicate>,
    /// Windows of the aggregates; `None` is one window over the whole range.
    pub window: Option<Window>,
    /// Windows of unequal length, in place of `window`. Empty if there are none.
    pub borders: Borders,
    /// Aggregates to compute for each field. None asks for raw rows.
    pub aggregates: Vec<Aggregate>,
    /// Aggregates of single fields, by the fields' numbers, in place of `aggregates`.
    pub picks: Vec<(usize, Aggregate)>,
    /// Tags by which rows are grouped.
    pub group_by: Vec<String>,
    /// True if rows are grouped by all tags but those in `group_by`.
    pub without: bool,
    /// True if time descends inside each group.
    pub descending: bool,
    /// Limit on the rows of each group, of which the first ones in the answer's order are taken.
    pub group_limit: Option<u64>,
    /// Limit on the rows of the whole answer.
    pub limit: Option<u64>,
    /// Rows that the caller does not need. Since 0.3.
    pub hints: PlanHints,
    /// True if the series of the metric that has the measurement's name are read as well. Since 0.3.
    pub includes_metric: bool,
    /// True if these series keep their tag `__name__` in the answer. Matchers never see it.
    pub keeps_name_tag: bool,
    /// True if the stale markers of metrics are values. Otherwise they are absent. Since 0.3.
    pub keeps_stale_markers: bool,
}

impl Plan {
    /// Starts a plan that asks for all raw rows of a measurement in a range; fields must be named before it is built.
    pub fn builder(measurement: impl Into<String>, range: TimeRange) -> PlanBuilder {
        PlanBuilder(Self {
            measurement: measurement.into(),
            fields: Vec::new(),
            range,
            matchers: Vec::new(),
            conditions: Vec::new(),
            predicate: None,
            window: None,
            borders: Borders::default(),
            aggregates: Vec::new(),
            picks: Vec::new(),
            group_by: Vec::new(),
            without: false,
            descending: false,
            group_limit: None,
            limit: None,
            hints: PlanHints::default(),
            includes_metric: false,
            keeps_name_tag: false,
            keeps_stale_markers: false,
        })
    }

    /// True if the plan reads metrics, and not their stale markers.
    pub fn skips_stale_markers(&self) -> bool {
        !self.keeps_stale_markers && (self.includes_metric || self.measurement == metrics::MEASUREMENT)
    }

    /// True if a series fulfils all matchers.
    pub fn matches(&self, key: &SeriesKey) -> bool {
        self.matchers.iter().all(|m| m.matches(key))
    }

    /// True if rows of a series that fulfils all matchers may fulfil the other conditions.
    pub fn may_hold(&self, key: &SeriesKey) -> bool {
        self.predicate.as_ref().is_none_or(|predicate| predicate.may_hold(key))
    }

    /// True if conditions decide about single rows.
    pub(crate) fn tests_rows(&self) -> bool {
        !self.conditions.is_empty() || self.predicate.is_some()
    }

    /// True if the answer may have more than one group.
    pub fn is_grouped(&self) -> bool {
        self.without || !self.group_by.is_empty()
    }

    /// True if the answer depends on more of a series' tags than its group, once that has passed the matchers.
    pub fn needs_whole_keys(&self) -> bool {
        self.is_raw() || self.predicate.is_some() || self.value_columns().iter().any(ValueColumn::is_decided_by_keys)
    }

    /// Returns the test for rows whose statistics are enough, or `None` if this plan needs single rows.
    pub fn statistics_rule(&self) -> Option<StatisticsRule> {
        StatisticsRule::of(self)
    }

    /// Returns the fields to read: those asked for, then those that only conditions use, each once.
    pub fn read_fields(&self) -> impl Iterator<Item = (&str, FieldType)> {
        let mut fields: Vec<_> = self.fields.iter().map(|(name, field_type)| (name.as_str(), *field_type)).collect();
        let tested = self.conditions.iter().map(|(condition, field_type)| (condition.field.as_str(), *field_type));
        for (name, field_type) in tested.chain(self.predicate.iter().flat_map(Predicate::fields)) {
            if !fields[..].iter().any(|(known, _)| *known == name) {
                fields.push((name, field_type));
            }
        }
        fields.into_iter()
    }

    pub(crate) fn has_windows(&self) -> bool {
        self.window.is_some() || !self.borders.is_empty()
    }

    /// True if the plan asks for stored rows, and for no aggregate of them.
    pub fn is_raw(&self) -> bool {
        self.aggregates.is_empty() && self.picks.is_empty()
    }

    /// Returns the value columns of a row: each field, or each aggregate of each field.
    pub(crate) fn value_columns(&self) -> Vec<ValueColumn> {
        let fields = self.fields.iter().enumerate();
        let picked = |(field, aggregate): &(usize, Aggregate)| {
            let (_, field_type) = &self.fields[*field];
            ValueColumn { field: *field, field_type: *field_type, aggregate: Some(*aggregate) }
        };
        if !self.picks.is_empty() {
            return self.picks.iter().map(picked).collect();
        }
        if self.is_raw() {
            return fields
                .map(|(field, (_, field_type))| ValueColumn { field, field_type: *field_type, aggregate: None })
                .collect();
        }
        fields
            .flat_map(|(field, (_, field_type))| {
                self.aggregates.iter().map(move |a| ValueColumn { field, field_type: *field_type, aggregate: Some(*a) })
            })
            .collect()
    }

    /// Returns the label and the end of the window around `time`, in nanoseconds.
    pub(crate) fn window_around(&self, time: i64) -> (i64, i64) {
        match self.window {
            Some(window) => window.around(time),
            None if !self.borders.is_empty() => between(&self.borders, time),
            None => (self.range.start().nanos(), self.range.end().nanos()),
        }
    }

    /// Converts a time to the answer's order, in which smaller comes first. Applied twice, it gives the time back.
    pub(crate) fn flip(&self, time: i64) -> i64 {
        if self.descending { !time } else { time }
    }
}

/// Returns the names of a row's value columns: raw `usage`; aggregated `mean(usage)`, all aggregates of a field side by
/// side.
pub fn columns(plan: &Plan) -> Vec<String> {
    let name = |kind: &ValueColumn| {
        let field = Some(&*plan.fields[kind.field].0).filter(|name| *name != ROW_FIELD).unwrap_or("*");
        kind.aggregate.map_or_else(|| field.to_owned(), |a| format!("{a}({field})"))
    };
    plan.value_columns().iter().map(name).collect()
}

/// A plan under construction. See [`Plan`] for the meaning of its parts.
#[derive(Clone, Debug)]
pub struct PlanBuilder(Plan);

impl PlanBuilder {
    /// Adds fields with the types that the catalogue gives them.
    #[must_use]
    pub fn fields(mut self, fields: impl IntoIterator<Item = (String, FieldType)>) -> Self {
        self.0.fields.extend(fields);
        self
    }

    /// Adds conditions on tags.
    #[must_use]
    pub fn matchers(mut self, matchers: impl IntoIterator<Item = Matcher>) -> Self {
        self.0.matchers.extend(matchers);
        self
    }

    /// Adds conditions on values, with the types that the catalogue gives their fields.
    #[must_use]
    pub fn conditions(mut self, conditions: impl IntoIterator<Item = (Condition, FieldType)>) -> Self {
        self.0.conditions.extend(conditions);
        self
    }

    /// Sets a tree of further conditions.
    #[must_use]
    pub fn predicate(mut self, predicate: Option<Predicate>) -> Self {
        self.0.predicate = predicate;
        self
    }

    /// Sets windows of unequal length.
    #[must_use]
    pub fn borders(mut self, borders: Borders) -> Self {
        self.0.borders = borders;
        self
    }

    /// Adds aggregates of single fields, by the fields' numbers.
    #[must_use]
    pub fn picks(mut self, picks: impl IntoIterator<Item = (usize, Aggregate)>) -> Self {
        self.0.picks.extend(picks);
        self
    }

    /// Groups by all tags but those that are named: without names, each series is a group.
    #[must_use]
    pub fn without(mut self, without: bool) -> Self {
        self.0.without = without;
        self
    }

    /// Sets the windows.
    #[must_use]
    pub fn window(mut self, window: Option<Window>) -> Self {
        self.0.window = window;
        self
    }

    /// Adds aggregates.
    #[must_use]
    pub fn aggregates(mut self, aggregates: impl IntoIterator<Item = Aggregate>) -> Self {
        self.0.aggregates.extend(aggregates);
        self
    }

    /// Adds tags to group by.
    #[must_use]
    pub fn group_by(mut self, tags: impl IntoIterator<Item = String>) -> Self {
        self.0.group_by.extend(tags);
        self
    }

    /// Sets the order of time: true for descending.
    #[must_use]
    pub fn descending(mut self, descending: bool) -> Self {
        self.0.descending = descending;
        self
    }

    /// Sets the limit on the rows of each group; zero asks for none.
    #[must_use]
    pub fn group_limit(mut self, limit: Option<u64>) -> Self {
        self.0.group_limit = limit;
        self
    }

    /// Sets the limit on the rows of the whole answer; zero asks for none.
    #[must_use]
    pub fn limit(mut self, limit: Option<u64>) -> Self {
        self.0.limit = limit;
        self
    }

    /// Sets the hints.
    #[must_use]
    pub fn hints(mut self, hints: PlanHints) -> Self {
        self.0.hints = hints;
        self
    }

    /// Also reads the metric that has the measurement's name, if `includes_metric` is set.
    #[must_use]
    pub fn include_metric(mut self, includes_metric: bool) -> Self {
        self.0.includes_metric = includes_metric;
        self
    }

    /// Leaves the tag `__name__` on the series of that metric, if `keeps_name_tag` is set.
    #[must_use]
    pub fn keep_name_tag(mut self, keeps_name_tag: bool) -> Self {
        self.0.keeps_name_tag = keeps_name_tag;
        self
    }

    /// Returns stale markers like any other value.
    #[must_use]
    pub fn keep_stale_markers(mut self) -> Self {
        self.0.keeps_stale_markers = true;
        self
    }

    /// Returns the plan if it can be answered, otherwise the first error in it.
    pub fn build(self) -> Result<Plan, PlanError> {
        let plan = self.0;
        check_name("measurements", &plan.measurement)?;
        if plan.fields.is_empty() {
            return Err(PlanError::NoFields);
        }
        check_list("fields", plan.fields.iter().map(|(name, _)| name.as_str()), limits::FIELDS_MAX)?;
        check_list("tags to group by", plan.group_by.iter().map(String::as_str), limits::TAGS_MAX)?;
        check_list("aggregates", plan.aggregates.iter().map(|a| a.name()), Aggregate::ALL.len())?;
        if plan.matchers.len() > MATCHERS_MAX {
            return Err(PlanError::TooMany { what: "matchers", count: plan.matchers.len(), limit: MATCHERS_MAX });
        }
        check_conditions(&plan)?;
        check_picks(&plan)?;
        if !plan.hints.suit(&plan) || plan.includes_metric && plan.measurement == metrics::MEASUREMENT {
            return Err(PlanError::Contradiction);
        }
        if plan.has_windows() && plan.is_raw() {
            return Err(PlanError::WindowWithoutAggregate);
        }
        if plan.window.is_some_and(|w| w.every.nanos() == 0) {
            return Err(PlanError::EmptyWindow);
        }
        for kind in plan.value_columns() {
            if let Some(aggregate) = kind.aggregate.filter(|a| !a.supports(kind.field_type)) {
                let field = plan.fields[kind.field].0.clone();
                return Err(PlanError::Unsupported { aggregate, field, field_type: kind.field_type });
            }
        }
        Ok(plan)
    }
}

fn check_name(what: &'static str, name: &str) -> Result<(), PlanError> {
    let is_valid = name_is_valid(name) || (what, name) == ("fields", ROW_FIELD);
    if is_valid { Ok(()) } else { Err(PlanError::BadName { what, name: name.to_owned() }) }
}

fn check_list<'a>(
    what: &'static str,
    names: impl ExactSizeIterator<Item = &'a str>,
    limit: usize,
) -> Result<(), PlanError> {
    let count = names.len();
    if count > limit {
        return Err(PlanError::TooMany { what, count, limit });
    }
    let mut seen = std::collections::BTreeSet::new();
    for name in names {
        check_name(what, name)?;
        if !seen.insert(name) {
            return Err(PlanError::Twice { what, name: name.to_owned() });
        }
    }
    Ok(())
}

fn check_picks(plan: &Plan) -> Result<(), PlanError> {
    for (what, count, limit) in [
        ("columns", plan.picks.len(), limits::FIELDS_MAX * Aggregate::STORED.len()),
        ("windows", plan.borders.len(), BORDERS_MAX),
    ] {
        if count > limit {
            return Err(PlanError::TooMany { what, count, limit });
        }
    }
    let are_borders = plan.borders.is_empty() || plan.borders.len() > 1 && plan.borders.is_sorted_by(|a, b| a < b);
    let are_fields = plan.picks.iter().all(|(field, _)| *field < plan.fields.len());
    let is_one_kind = plan.window.is_none() || plan.borders.is_empty();
    if are_borders && are_fields && is_one_kind && (plan.picks.is_empty() || plan.aggregates.is_empty()) {
        Ok(())
    } else {
        Err(PlanError::Contradiction)
    }
}

fn check_conditions(plan: &Plan) -> Result<(), PlanError> {
    let count = plan.conditions.len();
    if count > CONDITIONS_MAX {
        return Err(PlanError::TooMany { what: "conditions on fields", count, limit: CONDITIONS_MAX });
    }
    for (condition, field_type) in &plan.conditions {
        check_name("fields", &condition.field)?;
        if !condition.suits(*field_type) {
            return Err(PlanError::NotComparable { condition: condition.clone(), field_type: *field_type });
        }
    }
    if let Some(predicate) = &plan.predicate {
        predicate.check()?;
    }
    // Each field is read once, so it can have only one type.
    let asked = plan.fields.iter().map(|(name, field_type)| (name.as_str(), *field_type));
    let tested = plan.conditions.iter().map(|(other, field_type)| (other.field.as_str(), *field_type));
    let mut types = std::collections::BTreeMap::new();
    for (field, field_type) in asked.chain(tested).chain(plan.predicate.iter().flat_map(Predicate::fields)) {
        check_name("fields", field)?;
        let known = *types.entry(field).or_insert(field_type);
        if known != field_type {
            return Err(PlanError::TwoTypes { field: field.to_owned(), types: [known, field_type] });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
