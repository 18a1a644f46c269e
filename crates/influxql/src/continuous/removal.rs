//! Plans the deletes that take stale values out of a rollup. A delete takes whole rows, so their other fields are
//! written again.

use std::collections::{BTreeMap, BTreeSet};

use meridian_language::{FoundRow, Name, OutputRow};
use meridian_query::{Matcher, Selection};
use meridian_types::{Code, Failure, TimeRange};

use super::ContinuousRun;
use crate::cover::{Cover, GroupTags, SeriesFilter, hull};
use crate::syntax::{MeasurementSource, Names, Select};
use crate::times::Times;

/// Limit on the series of one delete.
const SERIES_MAX: usize = 64;

/// The changes that take stale values out of a rollup.
#[derive(Default, Debug)]
pub struct Removal {
    /// The rows that have such values.
    pub deletes: Vec<Selection>,
    /// The other values of these rows.
    pub rewritten: Vec<OutputRow>,
}

/// Rows of a series with no other row between them.
struct Stretch<'a> {
    tags: &'a GroupTags,
    range: TimeRange,
}

impl ContinuousRun<'_> {
    /// Takes values of [`Refreshed::stale`](super::Refreshed::stale), and reads the rows that have them.
    pub async fn removal(self, stale: &[OutputRow]) -> Result<Removal, Failure> {
        let mut removal = Removal::default();
        for points in stale.chunk_by(|one, next| one.measurement == next.measurement) {
            let measurement = &points[0].measurement;
            let Some(range) = points.iter().filter_map(|point| instant(point.time)).reduce(hull) else { continue };
            let named = |target| MeasurementSource { name: Names::One(Name::clone(measurement)), ..target };
            let target = self.query.targets().into_iter().take(1).map(named).collect();
            let select = Select { limit: 0, ..self.query.edge_rows(target, false) };
            let cover = Cover::of(range, &SeriesFilter::of(points.iter().map(|point| &point.tags)));
            let rows = self.find(&select, cover, usize::MAX).await?;
            let stretches = stretches(&rows, points, &mut removal.rewritten);
            // Rows of the source must not be at risk between the delete and the write.
            if let Some(row) = removal.rewritten.iter().find(|row| self.query.reads_target(&row.measurement)) {
                let text = format!(
                    "the row of {:?} at {} ns has a value that the query no longer gives, beside fields that it reads: \
                     delete that row and write these again, or let the query write into another measurement",
                    row.measurement, row.time
                );
                return Err(Failure::new(Code::BadQuery, text));
            }
            let tags = rows.iter().flat_map(|row| &row.tags).map(|(tag, _)| tag).collect();
            removal.deletes.extend(selections(measurement, &stretches, &tags)?);
        }
        Ok(removal)
    }
}

/// Finds the points among the rows of their measurement, which come by series and time.
fn stretches<'a>(rows: &'a [FoundRow], points: &[OutputRow], rewritten: &mut Vec<OutputRow>) -> Vec<Stretch<'a>> {
    let points = BTreeMap::from_iter(points.iter().map(|point| ((&point.tags, point.time), point)));
    let point_of = |row: &FoundRow| points.get(&(&row.tags, row.time.nanos())).copied().cloned();
    let mut stretches = Vec::new();
    let mut open: Option<Stretch<'a>> = None;
    for row in rows {
        let found = point_of(row).zip(instant(row.time.nanos()));
        stretches.extend(open.take_if(|open| found.is_none() || *open.tags != row.tags));
        let Some((point, range)) = found else { continue };
        open = Some(Stretch { tags: &row.tags, range: open.map_or(range, |open| hull(open.range, range)) });
        let mut fields = row.fields.clone();
        fields.retain(|(name, _)| point.fields.iter().all(|(stale, _)| stale != name));
        rewritten.extend((!fields.is_empty()).then_some(OutputRow { fields, ..point }));
    }
    stretches.extend(open);
    stretches
}

/// Returns few selections for many stretches, since shards keep each for a while. A selection names all `tags`, so that
/// it covers no series with further ones.
fn selections(measurement: &str, stretches: &[Stretch<'_>], tags: &BTreeSet<&Name>) -> Result<Vec<Selection>, Failure> {
    fn value<'a>(stretch: &Stretch<'a>, name: &str) -> &'a str {
        stretch.tags.iter().find(|(tag, _)| &**tag == name).map_or("", |(_, value)| value)
    }
    let mut tags = Vec::from_iter(tags.iter().map(|tag| &***tag));
    tags.sort_by_cached_key(|tag| BTreeSet::from_iter(stretches.iter().map(|one| value(one, tag))).len());
    // Series that differ only in the tag with the most values share a selection.
    let listed = tags.pop();
    let mut alike = BTreeMap::<_, Vec<&Stretch<'_>>>::new();
    for stretch in stretches {
        let others = Vec::from_iter(tags.iter().map(|tag| value(stretch, tag)));
        alike.entry((stretch.range.start(), stretch.range.end(), others)).or_default().push(stretch);
    }
    let selection = |some: &[&Stretch<'_>]| {
        let list = listed.map(|tag| Matcher::among(tag, &Vec::from_iter(some.iter().map(|one| value(one, tag)))));
        let matchers = tags.iter().map(|tag| Matcher::among(tag, &[value(some[0], tag)])).chain(list);
        let matchers = matchers.collect::<Result<Vec<_>, _>>();
        let matchers = matchers.map_err(|error| Failure::new(error.code(), error.to_string()))?;
        let built = Selection::builder(some[0].range).measurement(Some(measurement.to_owned())).matchers(matchers);
        built.build().map_err(|error| Failure::new(error.code(), error.to_string()))
    };
    alike.values().flat_map(|all| all.chunks(SERIES_MAX)).map(selection).collect()
}

fn instant(nanos: i64) -> Option<TimeRange> {
    Times { start: Some(nanos), end: Some(nanos.saturating_add(1)) }.range().ok()
}
