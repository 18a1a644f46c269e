//! Continuous queries, as the catalogue stores them. Only routers read the statement.

use serde::{Deserialize, Serialize};

use crate::TimeRange;
use crate::limits::PROTECTED_WINDOWS_BYTES_MAX;

/// A continuous query. Stored in the catalogue, where only the rename of a database changes it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ContinuousDefinition {
    /// Name of the database to which it belongs.
    pub database: String,
    /// Name, unique in that database.
    pub name: String,
    /// The whole `CREATE CONTINUOUS QUERY`, with the database and the retention policy of each measurement.
    pub statement: String,
}

impl std::fmt::Display for ContinuousDefinition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} on {:?}", self.name, self.database)
    }
}

/// Points of a continuous query's target that are not computed again, because some of their rows are gone. Stored.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProtectedRange {
    /// Selects their series, in the encoding of `crates/query`.
    pub series: Vec<u8>,
    /// Their windows.
    pub range: TimeRange,
}

/// All protected points of one continuous query, or an addition to them. Stored.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct ProtectedWindows {
    /// True if it has those that were in the target before the query's first run.
    pub has_existing: bool,
    /// The one that was added or renewed last comes last.
    pub ranges: Vec<ProtectedRange>,
}

impl ProtectedWindows {
    /// Adds ranges, in place of the oldest ones if there is no room. Only the first search for existing points counts,
    /// since a later one may have found those of the query itself.
    pub fn add(&mut self, added: &Self) {
        if self.has_existing && added.has_existing {
            return;
        }
        self.has_existing |= added.has_existing;
        for ProtectedRange { series, range } in &added.ranges {
            let merged = self.ranges.extract_if(.., |known| known.series == *series && known.range.overlaps(*range));
            let union = TimeRange::union(merged.map(|known| known.range).chain([*range]).collect());
            self.ranges.extend(union.into_iter().map(|range| ProtectedRange { series: series.clone(), range }));
        }
        let mut bytes = 0;
        let fits = |one: &&ProtectedRange| {
            bytes += one.series.len() + size_of::<TimeRange>();
            bytes <= PROTECTED_WINDOWS_BYTES_MAX
        };
        let kept = self.ranges.iter().rev().take_while(fits).count();
        self.ranges.drain(..self.ranges.len() - kept);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Timestamp;

    fn before(series: u8, end: i64, has_existing: bool) -> ProtectedWindows {
        let range = TimeRange::new(Timestamp::MIN, Timestamp::new(end).unwrap()).unwrap();
        ProtectedWindows { has_existing, ranges: vec![ProtectedRange { series: vec![series; 1_000], range }] }
    }

    #[test]
    fn a_repeated_delete_moves_its_border_and_outlasts_older_ones() {
        let mut all = before(0, 5, true);
        all.add(&before(1, 5, true));
        assert_eq!(all, before(0, 5, true));
        for series in 1..20 {
            all.add(&before(series, 9, false));
            all.add(&before(0, i64::from(20 - series), false));
        }
        let kept = Vec::from_iter(all.ranges.iter().map(|one| (one.series[0], one.range.end().nanos())));
        assert_eq!(kept, [(13, 9), (14, 9), (15, 9), (16, 9), (17, 9), (18, 9), (19, 9), (0, 19)]);
    }
}
