//! Plans `DELETE` and `DROP SERIES`. Checks the condition against every measurement and resolves its patterns to tag
//! values, all before the first row is deleted. Shards get only texts to compare.

mod clauses; // the condition as alternatives
mod metric_group; // many metrics in one selection

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::tz::TimeZone;
use meridian_language::{Budget, Change, Fault, Name, NamesLeaf, NamesOf, Result};
use meridian_query::{MatchOp, Matcher, Selection};
use meridian_types::TimeRange;
use meridian_types::metrics::NAME_TAG;

use self::clauses::{Clause, TagTest, clauses};
use self::metric_group::MetricGroup;
use crate::condition::{self, MEASUREMENT_NAME};
use crate::continuous::{DeletedMeasurement, check_delete};
use crate::policies::{PolicyScope, measurements_in};
use crate::select::Context;
use crate::source::{Measurement, failed};
use crate::syntax::{ColumnKind, Expression, MeasurementSource};
use crate::times;

/// Bytes of the lists of values in one selection. More values are deleted by several.
const LISTS_BYTES_MAX: usize = meridian_query::SELECTION_BYTES_MAX / 2;
/// Room for one list, however many there are.
const LIST_BYTES_MIN: usize = 4 << 10;

/// A delete that is being planned.
#[derive(Debug)]
pub(super) struct DeletePlanner {
    clauses: Vec<Clause>,
    /// `None` if no time fulfils the condition.
    range: Option<TimeRange>,
    targets: Vec<DeleteTarget>,
    /// Names that the shards have yet to list, each for a target by its index.
    wanted: Vec<(usize, NamesOf)>,
    budget: Budget,
}

/// A measurement, and its stored names as far as the condition needs them.
#[derive(Debug)]
struct DeleteTarget {
    measurement: Measurement,
    /// False if the name is only that of a metric.
    is_stored: bool,
    tags: BTreeSet<String>,
    values: BTreeMap<String, Vec<String>>,
}

impl DeletePlanner {
    pub(super) fn new(context: &Context, sources: &[MeasurementSource], condition: Option<Expression>) -> Result<Self> {
        let mut budget = context.budget.clone();
        let measurements = measurements_in(context, None, sources, PolicyScope::Delete, &mut budget)?;
        check_rollups(context, sources)?;
        if condition.as_ref().is_some_and(times::is_under_or) {
            return Err(Fault::new("a delete takes no condition on time under OR: send one statement for each range"));
        }
        let (times, rest) = match condition {
            Some(condition) => times::split(condition, context.now, &TimeZone::UTC)?,
            None => Default::default(),
        };
        let mut wanted = Vec::new();
        if let Some(rest) = &rest {
            check_no_fields(rest, &measurements)?;
            wanted.extend((0..measurements.len()).map(|index| (index, NamesOf::Tags)));
        }
        let clauses = rest.as_ref().map_or_else(|| Ok(vec![Clause::new()]), clauses)?;
        if measurements.iter().any(|one| one.is_metric) && clauses.iter().flatten().any(|test| &*test.tag == NAME_TAG) {
            return Err(Fault::new("metrics have no tag __name__ here: name them after FROM, or use FROM __metrics__"));
        }
        let targets = measurements.into_iter().map(|measurement| DeleteTarget {
            is_stored: context.catalogue.fields(&measurement.database, &measurement.name).is_some(),
            measurement,
            tags: BTreeSet::new(),
            values: BTreeMap::new(),
        });
        Ok(Self { clauses, range: times.range().ok(), targets: targets.collect(), wanted, budget })
    }

    /// Returns the names that the shards must list next.
    pub(super) fn wanted(&self) -> Result<Vec<NamesLeaf>> {
        self.wanted.iter().map(|(index, of)| self.targets[*index].measurement.whole_leaf(of.clone())).collect()
    }

    /// Takes the lists that were asked for. Last of all, asks if the tags that no series has were ever written.
    pub(super) fn names(&mut self, lists: Vec<Vec<String>>) -> Result<()> {
        let asked = std::mem::take(&mut self.wanted);
        if let Some((_, NamesOf::KnownTags(missing))) = asked.first() {
            return self.check_were_tags(missing, &lists.concat());
        }
        asked.into_iter().zip(lists).try_for_each(|((index, of), names)| self.take_list(index, of, names))?;
        let missing = self.missing_tags();
        if self.wanted.is_empty() && !missing.is_empty() {
            self.wanted.extend((0..self.targets.len()).map(|index| (index, NamesOf::KnownTags(Arc::clone(&missing)))));
        }
        Ok(())
    }

    fn take_list(&mut self, index: usize, of: NamesOf, names: Vec<String>) -> Result<()> {
        self.budget.hold(names.iter().map(|name| size_of::<String>() + name.len()).sum())?;
        let target = &mut self.targets[index];
        if let NamesOf::Values(tag) = of {
            target.values.insert(tag, names);
            return Ok(());
        }
        target.tags = names.into_iter().collect();
        let tests = self.clauses.iter().flatten().filter(|test| test.needs_values());
        let tags: BTreeSet<&String> = tests.filter_map(|test| target.tags.get(&*test.tag)).collect();
        self.wanted.extend(tags.into_iter().map(|tag| (index, NamesOf::Values(tag.clone()))));
        Ok(())
    }

    /// Returns all that the statement deletes, once no names are wanted.
    pub(super) fn finish(&mut self) -> Result<Change> {
        let mut selections = Vec::new();
        let Some(range) = self.range else { return Ok(Change::Delete(selections)) };
        let groups = MetricGroup::extract(&mut self.targets);
        for target in &self.targets {
            for clause in &self.clauses {
                selections.extend(target.selections(clause, range, &mut self.budget)?);
            }
        }
        for group in groups {
            for clause in self.clauses.iter().map(|clause| group.stored_clause(clause)) {
                selections.extend(group.target.selections(&clause, range, &mut self.budget)?);
            }
        }
        Ok(Change::Delete(selections))
    }

    /// Returns the tags of the condition that no series has. Over several measurements, a test that then holds for no
    /// row is no mistake, and is left out.
    fn missing_tags(&self) -> Arc<[String]> {
        let is_single = self.only_measurement().is_some();
        let tags: BTreeSet<&str> = self.targets.iter().flat_map(|target| &target.tags).map(String::as_str).collect();
        let tested = self.clauses.iter().flatten().filter(|test| is_single || test.holds("")).map(|test| &*test.tag);
        let missing: BTreeSet<&str> = tested.filter(|tag| *tag != MEASUREMENT_NAME && !tags.contains(tag)).collect();
        missing.into_iter().map(str::to_owned).collect()
    }

    /// Refuses a tag that no measurement ever had. It counts as empty, so `hots != 'a'` would hold for every row.
    fn check_were_tags(&self, missing: &[String], former: &[String]) -> Result<()> {
        let Some(tag) = missing.iter().find(|tag| !former.contains(tag)) else { return Ok(()) };
        let owner = self.only_measurement().map_or("any of these measurements".to_owned(), |name| format!("{name:?}"));
        Err(Fault::new(format!("{tag:?} is not a tag of {owner}, so nothing was deleted: see SHOW TAG KEYS")))
    }

    /// Returns the name of all targets, if they differ only in their retention policy.
    fn only_measurement(&self) -> Option<&Name> {
        let mut names = self.targets.iter().map(|target| &target.measurement.name);
        names.next().filter(|first| names.all(|name| name == *first))
    }
}

impl DeleteTarget {
    /// Returns the selections that together cover a clause, each with its database.
    fn selections(&self, clause: &Clause, range: TimeRange, budget: &mut Budget) -> Result<Vec<(String, Selection)>> {
        let Measurement { database, name, is_metric, .. } = &self.measurement;
        let all = Selection::builder(range).measurement(Some(name.to_string())).include_metric(*is_metric);
        let selections = self.matchers(clause, budget)?.into_iter().map(|matchers| {
            let built = all.clone().matchers(matchers).build();
            Ok((database.to_string(), built.map_err(|error| Fault::with_code(error.code(), &error))?))
        });
        selections.collect()
    }

    /// Returns the matchers of the selections that together cover a clause.
    fn matchers(&self, clause: &Clause, budget: &mut Budget) -> Result<Vec<Vec<Matcher>>> {
        let list_bytes_max = (LISTS_BYTES_MAX / clause.len().max(1)).max(LIST_BYTES_MIN);
        let mut selections = vec![Vec::new()];
        for test in clause {
            // A test that holds for a missing tag still goes to the shards, which may get series with it meanwhile.
            if !self.tags.contains(&*test.tag) && (&*test.tag == MEASUREMENT_NAME || !test.holds("")) {
                let value = if &*test.tag == MEASUREMENT_NAME { &*self.measurement.name } else { "" };
                selections.retain(|_| test.holds(value));
                continue;
            }
            let mut longer = Vec::new();
            for alternative in self.alternatives(test, list_bytes_max)? {
                for matchers in &selections {
                    let matchers = [&matchers[..], std::slice::from_ref(&alternative)].concat();
                    let texts = matchers.iter().filter_map(Matcher::texts).flatten();
                    budget.hold(size_of_val(&matchers[..]) + texts.map(|text| text_bytes(text)).sum::<usize>())?;
                    longer.push(matchers);
                }
            }
            selections = longer;
        }
        Ok(selections)
    }

    /// Returns matchers of which one holds for each stored value that passes a test.
    fn alternatives(&self, test: &TagTest, list_bytes_max: usize) -> Result<Vec<Matcher>> {
        if let Some(text) = test.only_exception() {
            return Ok(vec![Matcher::new(&*test.tag, MatchOp::NotEq, text).map_err(failed)?]);
        }
        let values: Vec<&str> = if test.needs_values() {
            let stored = self.values.get(&*test.tag).into_iter().flatten();
            stored.map(String::as_str).chain([""]).filter(|value| test.holds(value)).collect()
        } else {
            test.texts().collect()
        };
        let mut bytes = 0;
        let lists = values.chunk_by(|_, next| {
            bytes += text_bytes(next);
            let has_room = bytes <= list_bytes_max;
            if !has_room {
                bytes = 0;
            }
            has_room
        });
        lists.map(|list| Matcher::among(&test.tag, list).map_err(failed)).collect()
    }
}

/// Refuses a delete whose sources without a policy cover both the source of a continuous query and its rollup.
pub(super) fn check_rollups(context: &Context, sources: &[MeasurementSource]) -> Result<()> {
    let queries = context.catalogue.continuous_queries();
    let lacks_policy = |source: &&MeasurementSource| {
        source.policy.is_none()
            && (context.policy.is_empty() || source.database.iter().any(|name| *name != context.database))
    };
    let open = Vec::from_iter(sources.iter().filter(lacks_policy).cloned());
    if queries.is_empty() || open.is_empty() && (!sources.is_empty() || !context.policy.is_empty()) {
        return Ok(());
    }
    let covered = measurements_in(context, None, &open, PolicyScope::Delete, &mut context.budget.clone())?;
    let deleted = covered.iter().map(|one| DeletedMeasurement { stored_as: &one.database, name: &one.name });
    check_delete(&queries, &context.catalogue.policies(), &Vec::from_iter(deleted))
        .map_err(|failure| Fault::with_code(failure.code, &failure.message))
}

fn text_bytes(text: &str) -> usize {
    size_of::<String>() + text.len()
}

/// Refuses a condition on a name that is a field of any of the measurements.
fn check_no_fields(condition: &Expression, measurements: &[Measurement]) -> Result<()> {
    let mut columns = Vec::new();
    condition::columns(condition, &mut columns);
    let may_be_fields = columns.into_iter().filter(|(_, kind)| *kind != Some(ColumnKind::Tags));
    let names: BTreeSet<Name> = may_be_fields.map(|(name, _)| Arc::clone(name)).collect();
    for measurement in measurements {
        if let Some(field) = measurement.fields.keys().find(|field| names.contains(field.as_str())) {
            return Err(Fault::new(format!(
                "fields not supported in WHERE clause during deletion: {field:?} is a field of {:?}, so nothing was \
                 deleted: use tags and time, and {field:?}::tag for a tag of this name",
                measurement.name
            )));
        }
    }
    Ok(())
}
