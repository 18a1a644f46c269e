//! The order of the rows of a grouped query, by which a repeated query continues behind the last exported row. Pure.
//! All rows have passed `TableSchema::check`.

use meridian_proto::v1;
use meridian_types::SeriesKey;

/// Sort key of a row. Unlike its number, it does not change when other rows are written or deleted.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct RowPosition {
    group: Vec<String>,
    time: i64,
    series: SeriesKey,
}

impl RowPosition {
    pub(super) fn of(rows: &v1::ResultRows, row: usize, group_by: &[String]) -> Self {
        let set = &rows.tag_sets[rows.tags[row] as usize];
        let mut tags: Vec<_> = set.tags.iter().map(|tag| (&*tag.key, &*tag.value)).collect();
        let group = group_by.iter().map(|name| tags.iter().find(|tag| tag.0 == name).map_or("", |tag| tag.1));
        let group = group.map(str::to_owned).collect();
        Self { group, time: rows.times[row], series: SeriesKey::from_tags(&mut tags).unwrap_or_default() }
    }

    /// Removes the rows up to and including this position.
    pub(super) fn skip(&self, rows: &mut v1::ResultRows, group_by: &[String]) {
        if rows.times.is_empty() || Self::of(rows, 0, group_by) > *self {
            return;
        }
        let numbers = Vec::from_iter(0..rows.times.len());
        let first = numbers.partition_point(|row| Self::of(rows, *row, group_by) <= *self);
        retain_rows(rows, &Vec::from_iter(numbers.iter().map(|row| *row >= first)));
    }
}

/// Keeps the rows whose flag is true.
pub(super) fn retain_rows(rows: &mut v1::ResultRows, flags: &[bool]) {
    retain(&mut rows.times, flags);
    retain(&mut rows.tags, flags);
    for column in &mut rows.columns {
        let mut is_present = vec![true; flags.len()];
        column.absent.iter().for_each(|row| is_present[*row as usize] = false);
        let mut value_flags = flags.to_vec();
        retain(&mut value_flags, &is_present);
        retain(&mut column.f64, &value_flags);
        retain(&mut column.i64, &value_flags);
        retain(&mut column.u64, &value_flags);
        retain(&mut column.boolean, &value_flags);
        retain(&mut column.text, &value_flags);
        retain(&mut is_present, flags);
        column.absent = (0..).zip(is_present).filter(|(_, is_present)| !is_present).map(|(row, _)| row).collect();
    }
}

fn retain<T>(items: &mut Vec<T>, flags: &[bool]) {
    let mut flags = flags.iter();
    items.retain(|_| flags.next() == Some(&true));
}
