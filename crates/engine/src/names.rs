//! Lists names of the stored data: tags, values of a tag, or series. Reads no rows.

use std::collections::BTreeSet;

use meridian_query::Plan;
use meridian_types::{DatabaseId, EncodedTag};

use crate::Engine;
use crate::identity::SeriesIdentity;

/// Kind of names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NamesOf<'a> {
    /// Names of the tags.
    Tags,
    /// Values of this tag.
    Values(&'a str),
    /// Series, each as its tags in line protocol: `,host=a,region=b`.
    Series,
}

impl Engine {
    /// Returns the names that the series of a plan have, in order. A series counts if it may have rows in the plan's
    /// range.
    pub fn names(&self, database: DatabaseId, plan: &Plan, of: NamesOf<'_>) -> Vec<String> {
        let measurement = self.databases.get(&database).and_then(|db| db.measurements.get(&plan.measurement));
        let Some(measurement) = measurement else { return Vec::new() };
        let is_all = plan.matchers.is_empty() && plan.predicate.is_none();
        let range = self.visible_range(database, plan.range);
        if let (NamesOf::Values(tag), true, Some(range)) = (of, is_all, range)
            && !self.sources(database, range).is_empty()
        {
            // Files may have rows of every series, so the index alone answers.
            let mut texts = measurement.postings().values(tag, self.series.tag_values());
            texts.sort_unstable();
            return texts.into_iter().map(str::to_owned).collect();
        }
        if of == NamesOf::Tags && is_all {
            return measurement.postings().tags().map(str::to_owned).collect();
        }
        let view = self.view(database, plan);
        let series = view.identities();
        match of {
            NamesOf::Tags => sorted(series.flat_map(|series| series.tags().map(EncodedTag::name))),
            NamesOf::Values(tag) => sorted(series.map(|series| series.tag(tag)).filter(|text| !text.is_empty())),
            NamesOf::Series => {
                let mut texts: Vec<_> = series.map(in_line_protocol).collect();
                texts.sort_unstable();
                texts
            }
        }
    }
}

fn sorted<'k>(names: impl Iterator<Item = &'k str>) -> Vec<String> {
    names.collect::<BTreeSet<_>>().into_iter().map(str::to_owned).collect()
}

fn in_line_protocol(series: SeriesIdentity<'_>) -> String {
    let mut text = String::new();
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
