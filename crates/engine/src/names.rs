//! Lists names of the stored data: tags, values of a tag, or series. Reads no rows. The engine is needed only to find
//! the series, and their names are made afterwards, step by step.

use meridian_query::Plan;
use meridian_types::DatabaseId;

use crate::Engine;
use crate::identity::SeriesIdentity;
use crate::index::series_list::ViewedSeries;

/// Series that one step looks at.
const STEP_SERIES: usize = 256;

/// Kind of names.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum NamesOf {
    /// Names of the tags.
    Tags,
    /// Values of this tag.
    Values(String),
    /// Series, each as its tags in line protocol: `,host=a,region=b`.
    Series,
}

/// The names of one moment that are not listed yet.
#[derive(Default, Debug)]
pub struct PendingNames {
    /// Names that the index had ready.
    known: Vec<String>,
    series: std::vec::IntoIter<ViewedSeries>,
}

impl Engine {
    /// Begins to list the names that the series of a plan have. A series counts if it may have rows in the plan's
    /// range.
    pub fn names(&self, database: DatabaseId, plan: &Plan, of: &NamesOf) -> PendingNames {
        let measurement = self.databases.get(&database).and_then(|db| db.measurements.get(&plan.measurement));
        let Some(postings) = measurement.map(|one| one.postings()) else { return PendingNames::default() };
        let is_all = plan.matchers.is_empty() && plan.predicate.is_none();
        let range = self.visible_range(database, plan.range);
        let series = match of {
            NamesOf::Tags if is_all => {
                return PendingNames { known: postings.tags().map(str::to_owned).collect(), ..Default::default() };
            }
            // Files may have rows of every series, so the index alone answers.
            NamesOf::Values(tag) if is_all && range.is_some_and(|range| !self.sources(database, range).is_empty()) => {
                postings.one_series_per_value(tag).into_iter().map(|number| self.series.view(number)).collect()
            }
            _ => self.view_by_matchers(database, plan).series,
        };
        PendingNames { known: Vec::new(), series: series.into_iter() }
    }
}

impl PendingNames {
    /// True if all names are listed.
    pub fn is_done(&self) -> bool {
        self.known.is_empty() && self.series.as_slice().is_empty()
    }

    /// Passes some names to `take`, in no order and perhaps repeatedly. `plan` and `of` are those of the beginning.
    pub fn step(&mut self, plan: &Plan, of: &NamesOf, mut take: impl FnMut(&str)) {
        self.known.drain(..).for_each(|name| take(&name));
        let mut text = String::new();
        for series in self.series.by_ref().take(STEP_SERIES) {
            let series = series.identity();
            match of {
                _ if plan.predicate.is_some() && !plan.may_hold(&series.key()) => {}
                NamesOf::Tags => series.tags().for_each(|tag| take(tag.name())),
                NamesOf::Values(name) => {
                    series.tags().filter(|tag| tag.is_named(name)).for_each(|tag| take(tag.value()))
                }
                NamesOf::Series => take(in_line_protocol(series, &mut text)),
            }
        }
    }
}

fn in_line_protocol<'t>(series: SeriesIdentity<'_>, text: &'t mut String) -> &'t str {
    text.clear();
    for tag in series.tags() {
        for (sign, part) in [(',', tag.name()), ('=', tag.value())] {
            text.push(sign);
            for character in part.chars() {
                if matches!(character, ',' | '=' | ' ') {
                    text.push('\\');
                }
                text.push(character);
            }
        }
    }
    text
}
