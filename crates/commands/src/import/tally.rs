//! Counts what an import would store and lose, by converting all rows of its tables. Calls block.

use meridian_tabular::{AmbiguousTime, ImportOptions};
use serde::Serialize;

use super::check::{CheckedTables, ImportInputs, ImportRefusal};
use super::destination::{time_conflict, type_conflict};
use super::overwrites::OverwriteSearch;
use crate::terminal::output::{counted, grouped};

/// The result that an import would have in an empty measurement.
#[derive(Clone, Copy, Default, Debug, Serialize)]
pub(super) struct ImportTally {
    /// Distinct pairs of a series and a time.
    pub(super) rows: u64,
    pub(super) series: u64,
    /// Rows with a value that a later row changes.
    overwritten_rows: u64,
    /// Rows that are left out at a change of the clocks.
    skipped_rows: u64,
    rejected_rows: u64,
    /// Bad cells in rows that are stored.
    rejected_cells: u64,
    /// Series that other flags keep apart, and that overwrite each other here.
    pub(super) lost_series: u64,
    /// Rows that have a time and a value.
    #[serde(skip)]
    valid_rows: u64,
    /// Rows that have not, for another reason than a bad cell.
    #[serde(skip)]
    unreadable_rows: u64,
    /// True if a tag or a field holds what seems to be the time of day.
    #[serde(skip)]
    omits_time_of_day: bool,
}

impl ImportTally {
    /// Reads all rows of tables that have passed their check.
    pub(super) fn count(inputs: ImportInputs<'_>, mut checked: CheckedTables) -> Result<Self, ImportRefusal> {
        let options = checked.options.clone();
        let mut tally = Self::default();
        let mut search = OverwriteSearch::new(inputs.env);
        inputs.read_tables(&mut checked, |_, reader| {
            tally.omits_time_of_day |= reader.mapping().omits_time_of_day;
            while let Some(piece) = reader.next_piece()? {
                let in_good_rows = piece.bad_cells.iter().filter(|(line, _)| line.is_some()).count();
                let refused = piece.section.verdicts.iter().filter(|(_, row)| row.is_err()).count();
                tally.rejected_cells += in_good_rows as u64;
                tally.rejected_rows += refused as u64;
                tally.unreadable_rows += refused.saturating_sub(piece.bad_cells.len() - in_good_rows) as u64;
                for row in piece.section.verdicts.iter().filter_map(|(_, row)| row.as_ref().ok()) {
                    tally.valid_rows += 1;
                    match type_conflict(row, &options.stored).or_else(|| time_conflict(row, inputs.accepted_times)) {
                        Some(_) => tally.rejected_rows += 1,
                        None => search.observe(0, row)?,
                    }
                }
            }
            Ok(true)
        })?;
        let found = search.finish()?;
        if options.time.ambiguous == Some(AmbiguousTime::Skip) {
            tally.skipped_rows = rows_without_skipping(inputs, options)?.saturating_sub(tally.valid_rows);
        }
        Ok(Self { rows: found.distinct_rows, series: found.series, overwritten_rows: found.conflicts, ..tally })
    }

    /// True if a good part of the rows is refused, as with a wrong reading of their times.
    pub(super) fn refuses_many_rows(&self) -> bool {
        3 * self.unreadable_rows > self.valid_rows
    }

    /// Returns the number of rows that are not stored as the file has them.
    pub(super) fn lost_rows(&self) -> u64 {
        self.overwritten_rows + self.skipped_rows + self.rejected_rows
    }

    /// Words the counts, as in `stores 4 rows in 2 series, and loses nothing`.
    pub(super) fn describe(&self) -> String {
        let losses = [
            (self.overwritten_rows, "overwritten row"),
            (self.skipped_rows, "skipped row"),
            (self.rejected_rows, "rejected row"),
            (self.rejected_cells, "rejected cell"),
        ];
        let losses = losses.into_iter().filter(|loss| loss.0 > 0).map(|(count, noun)| counted(count, noun));
        let series = (self.lost_series > 0).then(|| format!("{} series", grouped(self.lost_series)));
        let lost = Vec::from_iter(series.into_iter().chain(losses)).join(" and ");
        let lost = if lost.is_empty() { "nothing" } else { &lost };
        let times = if self.omits_time_of_day { "gives each row only its date as time, " } else { "" };
        format!("{times}stores {} in {} series, and loses {lost}", counted(self.rows, "row"), grouped(self.series))
    }
}

/// Counts the valid rows, with those at a change of the clocks, which a reader that skips them does not show.
fn rows_without_skipping(inputs: ImportInputs<'_>, mut options: ImportOptions) -> Result<u64, ImportRefusal> {
    options.time.ambiguous = Some(AmbiguousTime::Later);
    let mut rows = 0;
    inputs.read_rows(&mut CheckedTables { options, ..CheckedTables::default() }, |_, _| {
        rows += 1;
        Ok(true)
    })?;
    Ok(rows)
}
