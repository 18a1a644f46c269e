//! Finds rows of tables that overwrite earlier ones, however far apart they are. The usual cause is a column that
//! should be a tag. Pure.
//!
//! Memory is bounded by adaptive sampling: each time the table of points is full, half of the hashes of series and time
//! leave the sample. Rows that collide share that hash, so they stay or leave together. The count is exact until the
//! first halving, and an estimate after it. A collision that is reported is always real.

use meridian_client::{hash_series, row_points};
use meridian_proto::v1;
use meridian_types::Map;
use serde::Serialize;

use crate::terminal::output::grouped;
use crate::write::FileLine;

/// Most points in the sample.
const POINTS_MAX: usize = 100_000;

/// The remedy if no column suggests itself.
pub(super) const GENERAL_HELP: &str = "help: name the columns that tell such rows apart with --tags";

/// A sample of the points that were read.
#[derive(Default)]
pub(super) struct OverwriteDetector {
    /// The last value of each point, by the hash of its series and time, and the hash of its field's name.
    points: Map<(u64, u64), SampledPoint>,
    /// The sample has the hashes with at least this many leading zeros.
    halvings: u32,
    rows: u64,
    first: Option<RowCollision>,
}

#[derive(Clone, Copy)]
struct SampledPoint {
    position: usize,
    /// Hash of the value if that is text, or else zero.
    text: u64,
}

struct RowCollision {
    earlier: usize,
    later: usize,
    /// The tags of both rows and the text fields in which they differ. Empty if there is no such field.
    tags: Vec<String>,
}

/// The number of rows that overwrite others, with an example.
#[derive(Debug, Serialize)]
pub(super) struct OverwriteReport {
    rows: u64,
    is_estimate: bool,
    earlier: FileLine,
    later: FileLine,
    suggested_tags: Vec<String>,
}

impl OverwriteDetector {
    /// Adds the next row.
    pub(super) fn observe(&mut self, position: usize, row: &v1::Row) {
        let Some(time) = row.time else { return };
        let series = hash_series(&row.measurement, row.tags.iter().map(|tag| (&*tag.key, &*tag.value)));
        let (key, _) = row_points(series, time, []);
        if key.leading_zeros() < self.halvings {
            return;
        }
        let mut earlier = None;
        let mut tags = Vec::new();
        for field in &row.fields {
            let text = if let Some(v1::field::Value::Text(text)) = &field.value { hash(text) } else { 0 };
            if let Some(old) = self.points.insert((key, hash(&field.name)), SampledPoint { position, text }) {
                earlier = Some(old.position);
                tags.extend((old.text != text).then_some(&field.name));
            }
        }
        if let Some(earlier) = earlier {
            self.rows = self.rows.saturating_add(2_u64.saturating_pow(self.halvings));
            if self.first.as_ref().is_none_or(|first| first.tags.is_empty() && !tags.is_empty()) {
                let present = row.tags.iter().map(|tag| &tag.key).filter(|_| !tags.is_empty());
                let tags = present.chain(tags.iter().copied()).cloned().collect();
                self.first = Some(RowCollision { earlier, later: position, tags });
            }
        }
        while self.points.len() > POINTS_MAX {
            self.halvings += 1;
            // `retain` would leave tombstones, which make the table grow.
            let kept: Vec<_> =
                self.points.drain().filter(|((key, _), _)| key.leading_zeros() >= self.halvings).collect();
            self.points.extend(kept);
        }
    }

    /// True if rare collisions may have been missed.
    pub(super) fn is_sampled(&self) -> bool {
        self.halvings > 0
    }

    /// Returns the report, if a collision was found.
    pub(super) fn report(&self, files: &[String]) -> Option<OverwriteReport> {
        self.first.as_ref().map(|first| OverwriteReport {
            rows: self.rows,
            is_estimate: self.is_sampled(),
            earlier: FileLine::at(first.earlier, files),
            later: FileLine::at(first.later, files),
            suggested_tags: first.tags.clone(),
        })
    }
}

impl OverwriteReport {
    /// Renders the report and its remedy for stderr.
    pub(super) fn warning(&self) -> String {
        let Self { rows, earlier, later, .. } = self;
        let about = if self.is_estimate { "about " } else { "" };
        let verb = if *rows == 1 { "row overwrites" } else { "rows overwrite" };
        let example = match self.suggested_tags.join(",") {
            tags if tags.is_empty() => tags,
            tags if tags.chars().all(|c| c.is_alphanumeric() || "_,".contains(c)) => format!(", as in --tags {tags}"),
            tags => format!(", as in --tags '{}'", tags.replace('\'', r"'\''").replace(char::is_control, "?")),
        };
        format!(
            "warning: {about}{} {verb} an earlier row with the same tags and time: {later} overwrites {earlier}\n\
             {GENERAL_HELP}{example}",
            grouped(*rows)
        )
    }
}

fn hash(text: &str) -> u64 {
    hash_series(text, [])
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes a file in which each pair of a field and its text has the same `times` instants.
    fn observed(times: i64, values: &[(&str, &str)]) -> OverwriteDetector {
        let mut detector = OverwriteDetector::default();
        let rows = values.iter().flat_map(|value| (0..times).map(move |time| (value, time * 1_000_000_000)));
        for (line, ((name, text), time)) in (1..).zip(rows) {
            let field = v1::Field { name: (*name).into(), value: Some(v1::field::Value::Text((*text).into())) };
            detector.observe(line, &v1::Row { time: Some(time), fields: vec![field], ..Default::default() });
            assert!(detector.points.capacity() < 2 * POINTS_MAX);
        }
        detector
    }

    #[test]
    fn a_small_file_is_counted_exactly() {
        assert_eq!(
            observed(10, &[("device", "a"), ("device", "b"), ("device", "c")]).report(&[]).unwrap().warning(),
            "warning: 20 rows overwrite an earlier row with the same tags and time: line 11 overwrites line 1\n\
             help: name the columns that tell such rows apart with --tags, as in --tags device"
        );
    }

    #[test]
    fn rows_with_different_fields_overwrite_nothing() {
        let names = Vec::from_iter((0..300).map(|field| field.to_string()));
        assert!(observed(3, &Vec::from_iter(names.iter().map(|name| (&**name, "")))).report(&[]).is_none());
    }

    #[test]
    fn a_large_file_is_estimated_in_bounded_memory() {
        let report = observed(250_000, &[("device", "a"), ("device", "b")]).report(&[]).unwrap();
        assert!(report.is_estimate && report.rows.abs_diff(250_000) < 10_000, "{report:?}");
    }
}
