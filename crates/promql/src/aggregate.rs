//! Aggregations over the series of a group, where shards have not computed them.

use meridian_language_core::{Budget, Fault, Result, format_float};
use meridian_query::Across;
use meridian_types::metrics::NAME_TAG;

use crate::labels::Grouping;
use crate::series::{VectorBuilder, VectorSeries, groups, sort_by_value, value_order};

/// Makes one series of each group, by the aggregate that `across` gives for each step.
pub(super) fn reduce(
    vector: Vec<VectorSeries>,
    grouping: &Grouping,
    across: impl Fn(usize) -> Across,
    budget: &Budget,
) -> Result<Vec<VectorSeries>> {
    let mut column = Vec::new();
    let reduced = sorted_groups(vector, grouping).into_iter().map(|group| {
        budget.check()?;
        let values = (0..group[0].values.len()).map(|step| {
            column.clear();
            column.extend(group.iter().filter_map(|series| series.values[step]));
            (!column.is_empty()).then(|| across(step).evaluate(&mut column))
        });
        Ok(VectorSeries {
            labels: group[0].labels.filter(|name| grouping.includes(name)),
            drops_name: grouping.includes(NAME_TAG) && group.iter().any(|series| series.drops_name),
            values: values.collect(),
        })
    });
    reduced.collect()
}

/// Keeps the first values of each group and step, as `topk` and `bottomk` do. Of equal ones, the earlier series wins.
pub(super) fn select(
    vector: Vec<VectorSeries>,
    grouping: &Grouping,
    counts: &[f64],
    descending: bool,
    budget: &Budget,
) -> Result<Vec<VectorSeries>> {
    if let Some(count) = counts.iter().find(|count| count.is_nan() || **count >= i64::MAX as f64) {
        let count = format_float(*count);
        return Err(Fault::new(format!("Parameter value is {count}, but topk and bottomk need a number of series")));
    }
    let mut selected = Vec::new();
    let mut column = Vec::new();
    for mut group in sorted_groups(vector, grouping) {
        budget.check()?;
        for (step, count) in counts.iter().map(|count| *count as usize).enumerate() {
            column.clear();
            column.extend(group.iter().zip(0..).filter_map(|(series, member)| Some((series.values[step]?, member))));
            if count < column.len() {
                column.select_nth_unstable_by(count, |a, b| {
                    value_order(a.0, b.0, descending).then(usize::cmp(&a.1, &b.1))
                });
                column[count..].iter().for_each(|(_, member)| group[*member].values[step] = None);
            }
        }
        if counts.len() == 1 {
            sort_by_value(&mut group, descending);
        }
        selected.append(&mut group);
    }
    Ok(selected)
}

/// Counts the series of each group by their value, which becomes a label.
pub(super) fn count_values(
    vector: &[VectorSeries],
    grouping: &Grouping,
    label: &str,
    budget: &mut Budget,
) -> Result<Vec<VectorSeries>> {
    let mut counted = VectorBuilder::new(vector.first().map_or(0, |series| series.values.len()));
    let shows_value = !grouping.without || grouping.includes(label);
    for series in vector {
        budget.check()?;
        let shared = series.labels.filter(|name| grouping.includes(name));
        let present: Vec<_> = series.present().collect();
        for run in present.chunk_by(|a, b| a.1.to_bits() == b.1.to_bits()) {
            let labels = if shows_value { shared.with(label, &format_float(run[0].1)) } else { shared.clone() };
            let drops_name = series.drops_name && grouping.includes(NAME_TAG) && label != NAME_TAG;
            let counts = counted.values(labels, drops_name, budget)?;
            run.iter().for_each(|(step, _)| *counts[*step].get_or_insert(0.0) += 1.0);
        }
    }
    Ok(counted.finish())
}

/// Orders groups by their labels, as shards do, so that push-down does not change which series wins a later tie.
fn sorted_groups(vector: Vec<VectorSeries>, grouping: &Grouping) -> Vec<Vec<VectorSeries>> {
    let mut groups = groups(vector, |series| grouping.shared(&series.labels));
    groups.sort_by_cached_key(|group| group[0].labels.filter(|name| grouping.includes(name)));
    groups
}
