//! Tells a reader when it has enough of a series. Limits, `first` and `last` need only one end of each.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::condition::Filter;
use crate::plan::between;
use crate::{Aggregate, Borders, CandidateRule, Column, Plan, SeriesRows, Window};

/// The part of one series that an answer still lacks.
#[derive(Clone, Debug)]
pub struct SeriesQuota {
    /// True if the series must be read from its newest row on, false if from its oldest.
    pub newest_first: bool,
    missing: Missing,
    /// `None` if all rows count.
    filter: Option<Arc<Filter>>,
}

#[derive(Clone, Debug)]
enum Missing {
    Rows(u64),
    /// The numbers of the fields of which no value was found yet.
    Values(Vec<usize>),
    /// Windows are complete once a row of a further one is found.
    Windows {
        count: u64,
        labels: BTreeSet<i64>,
        window: Option<Window>,
        borders: Borders,
    },
}

impl SeriesQuota {
    /// Returns the quota of a series of which nothing is read yet, or `None` if the plan may need all rows. `is_stored`
    /// tells by its number whether a field can have values.
    pub fn of(plan: &Plan, is_stored: impl Fn(usize) -> bool) -> Option<Self> {
        let limit = plan.limit.into_iter().chain(plan.group_limit).min();
        let (newest_first, missing) = if plan.has_windows() {
            let count = limit?;
            let borders = Borders::clone(&plan.borders);
            (plan.descending, Missing::Windows { count, labels: BTreeSet::new(), window: plan.window, borders })
        } else if plan.is_raw() && plan.hints.candidates.is_empty() {
            (plan.descending, Missing::Rows(limit?))
        } else {
            let ends = selected_ends(plan)?;
            let (_, newest_first) = *ends.first().filter(|first| ends.iter().all(|end| end.1 == first.1))?;
            let fields = ends.into_iter().map(|(field, _)| field).filter(|field| is_stored(*field));
            (newest_first, Missing::Values(fields.collect()))
        };
        Some(Self { newest_first, missing, filter: plan.tests_rows().then(|| Arc::new(Filter::new(plan))) })
    }

    /// Returns the number of stored rows that are most likely enough, if that can be told.
    pub fn rows(&self) -> Option<u64> {
        match self.missing {
            _ if self.filter.is_some() => None,
            Missing::Rows(rows) => Some(rows),
            Missing::Values(_) => Some(1),
            Missing::Windows { .. } => None,
        }
    }

    /// Subtracts the next rows of the series. Returns true if nothing is missing any more.
    pub fn subtract(&mut self, rows: &SeriesRows) -> bool {
        let filtered = self.filter.as_ref().map(|filter| filter.apply(rows.clone()));
        let rows = filtered.as_ref().unwrap_or(rows);
        let times = (0..rows.times.len()).filter(|row| rows.has_value(*row..row + 1)).map(|row| rows.times[row]);
        match &mut self.missing {
            Missing::Rows(count) => {
                *count -= times.zip(0..*count).count() as u64;
                *count == 0
            }
            Missing::Values(fields) => {
                fields.retain(|field| !rows.columns[*field].as_ref().is_some_and(Column::has_numbers));
                fields.retain(|field| rows.known.iter().all(|known| known.columns[*field].is_none()));
                fields.is_empty()
            }
            Missing::Windows { count, labels, window, borders } => {
                let mut last = (0, 0);
                for time in times.chain(rows.known.iter().map(|known| known.first)) {
                    if !(last.0..last.1).contains(&time) {
                        last = window.map_or_else(|| between(borders, time), |window| window.around(time));
                        labels.insert(last.0);
                    }
                }
                let open = if self.newest_first { labels.pop_first() } else { labels.pop_last() };
                *count = count.saturating_sub(labels.len() as u64);
                *labels = open.into_iter().collect();
                *count == 0
            }
        }
    }
}

/// Returns the fields whose first or last value a plan without windows selects, each with true for the last. Returns
/// `None` if the plan needs other values as well.
fn selected_ends(plan: &Plan) -> Option<Vec<(usize, bool)>> {
    if !plan.is_raw() {
        let ends = plan.value_columns().into_iter().map(|kind| match kind.aggregate? {
            Aggregate::First | Aggregate::FirstTime | Aggregate::FirstGreatest => Some((kind.field, false)),
            Aggregate::Last | Aggregate::LastTime | Aggregate::LastGreatest => Some((kind.field, true)),
            _ => None,
        });
        return ends.collect();
    }
    let ends = plan.hints.candidates.iter().map(|(field, rule)| match rule {
        _ if plan.hints.window.is_some() || !plan.hints.borders.is_empty() => None,
        CandidateRule::First => Some((*field, false)),
        CandidateRule::Last => Some((*field, true)),
        _ => None,
    });
    ends.collect()
}
