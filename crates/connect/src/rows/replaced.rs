//! Finds the rows of a batch that overwrite values of earlier ones.

use std::collections::BTreeSet;

use super::Row;

/// Returns the rows that have the series, the time and a field of an earlier one. Rows with other fields only merge.
pub(crate) fn replacing_rows(rows: &[Row]) -> Vec<&Row> {
    let mut order: Vec<_> = rows.iter().map(|row| (row.time, row)).collect();
    // Series are compared only within one time. The sort is stable, and fast for the runs that partitions give.
    order.sort_by(|one, two| one.0.cmp(&two.0).then_with(|| series(one.1).cmp(&series(two.1))));
    let mut replacing = Vec::new();
    let points = order.chunk_by(|one, two| one.0 == two.0 && series(one.1) == series(two.1));
    for point in points.filter(|point| point.len() > 1) {
        let mut names = BTreeSet::new();
        for (_, row) in point {
            let expected = names.len() + row.fields.len();
            names.extend(row.fields.iter().map(|field| &*field.0));
            replacing.extend((names.len() < expected).then_some(*row));
        }
    }
    replacing
}

fn series(row: &Row) -> (&[u8], &str) {
    (row.key.as_bytes(), &row.measurement)
}
