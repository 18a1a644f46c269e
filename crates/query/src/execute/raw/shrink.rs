//! Counts the memory of raw rows, and bounds it by dropping the last ones. Whole groups go first, because a cut in time
//! makes the next slice open the same series again.

use super::{KeptRows, SeriesCursor, Source};
use crate::place::{Group, group_bytes};
use crate::{Column, SliceBound};

/// Bytes of rows that each series of a group may hold, however little memory there is. With fewer, opening all series
/// for each slice would cost far more than their rows.
const SERIES_ROW_BYTES: usize = 512;
/// Limit on that for all series together.
const SERIES_ROW_BYTES_MAX: usize = 64 << 20;
/// Memory of a text besides its bytes and the eight of every value.
const TEXT_BYTES: usize = 24;

/// Memory of some raw rows.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct RawSize {
    /// Bytes that the series take however few rows they have.
    series: usize,
    rows: usize,
}

impl RawSize {
    /// Adds the rows of one series.
    pub(super) fn with(self, source: &Source) -> Self {
        let names = source.key.as_bytes().len() + group_bytes(&source.group);
        let series = size_of::<SeriesCursor>() + size_of_val(&*source.columns) + names;
        Self { series: self.series + series, rows: self.rows + source.row_bytes() }
    }

    fn total(self) -> usize {
        self.series + self.rows
    }
}

impl KeptRows {
    /// Returns about how much memory all rows take.
    pub(crate) fn bytes(&self) -> usize {
        self.size.total()
    }

    /// Returns the share of their room that the rows of a single group take.
    pub(crate) fn fill(&self, bytes_max: usize) -> f64 {
        self.size.rows as f64 / self.room_for_rows(bytes_max).max(1) as f64
    }

    /// Returns the bound right before the first row.
    pub(crate) fn start(&self) -> Option<SliceBound> {
        let (group, order) = self.sources.iter().map(|source| (&source.group, source.orders().0)).min()?;
        Some(SliceBound { group: Group::clone(group), order })
    }

    /// Drops rows down to about half of `bytes_max`, if they take more than all of it. Returns the bound before the
    /// dropped ones.
    pub(crate) fn shrink(&mut self, bytes_max: usize) -> Option<SliceBound> {
        // Rows that could not shrink are left alone until they have grown, which keeps the cost linear.
        if self.bytes() <= bytes_max.max(self.shrunk_bytes + self.shrunk_bytes / 4) {
            return None;
        }
        self.cut_again();
        let mut end = self.cut_groups(bytes_max / 2);
        while self.size.rows > self.room_for_rows(bytes_max)
            && let Some(earlier) = self.cut_times(self.room_for_rows(bytes_max) / 2)
        {
            end = Some(earlier);
        }
        self.shrunk_bytes = self.bytes();
        end
    }

    fn room_for_rows(&self, bytes_max: usize) -> usize {
        let least = self.sources.len() * SERIES_ROW_BYTES.min(bytes_max / 64);
        bytes_max.saturating_sub(self.size.series).max(least.min(SERIES_ROW_BYTES_MAX))
    }

    /// Keeps as many of the first groups as fit, but at least one.
    fn cut_groups(&mut self, bytes_max: usize) -> Option<SliceBound> {
        self.sources.sort_by(|a, b| a.group.cmp(&b.group));
        let mut size = RawSize::default();
        let mut kept = 0;
        for group in self.sources.chunk_by(|a, b| a.group == b.group) {
            size = group.iter().fold(size, RawSize::with);
            if kept > 0 && size.total() > bytes_max {
                break;
            }
            kept += group.len();
        }
        let group = self.sources.drain(kept..).next()?.group;
        self.recount();
        Some(SliceBound { group, order: i64::MIN })
    }

    /// Keeps about as many of the first times of the only group as fit, but at least one, and not all.
    fn cut_times(&mut self, bytes_max: usize) -> Option<SliceBound> {
        let mut end = self.start()?.advanced_by(1);
        let mut last = self.sources.iter().map(|source| source.orders().1).max().filter(|last| *last >= end.order)?;
        let widths: Vec<_> = self.sources.iter().map(|source| source.row_bytes() / source.times.len()).collect();
        while end.order < last {
            let middle = end.order.midpoint(last).max(end.order + 1);
            let sizes = self.sources.iter().zip(&widths).map(|(source, width)| source.before(middle).len() * width);
            if sizes.sum::<usize>() <= bytes_max {
                end.order = middle;
            } else {
                last = middle - 1;
            }
        }
        self.sources.iter_mut().for_each(|source| source.retain(source.before(end.order)));
        self.recount();
        Some(end)
    }
}

impl Source {
    fn row_bytes(&self) -> usize {
        let columns = self.columns.iter().flatten().map(|column| match column {
            Column::Str(texts) => texts.iter().map(|text| text.len()).sum::<usize>() + (8 + TEXT_BYTES) * texts.len(),
            _ => 8 * column.len(),
        });
        8 * self.times.len() + columns.sum::<usize>()
    }

    /// Returns the least and the greatest sort time. There must be a row.
    fn orders(&self) -> (i64, i64) {
        let oldest = self.place(0).order;
        let newest = self.place(self.times.len() - 1).order;
        (oldest.min(newest), oldest.max(newest))
    }

    /// Returns the rows whose sort time is below `order`.
    fn before(&self, order: i64) -> std::ops::Range<usize> {
        if self.descending {
            self.times.partition_point(|time| !*time >= order)..self.times.len()
        } else {
            0..self.times.partition_point(|time| *time < order)
        }
    }
}
