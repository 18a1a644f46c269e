//! Appends the rows of a frame's table to their series.

use meridian_frame::{Field, Run, Table};
use meridian_types::{FieldType, Mutant};

use crate::rows::TableRows;
use crate::series::Series;

/// Tables with fewer rows are stored row by row, because laying them out by columns would cost more.
const TRANSPOSED_ROWS_MIN: usize = 4;

/// Writes the rows of a table to series whose measurements keep its fields in the same columns.
pub(crate) struct TableWriter<'t> {
    table: &'t Table,
    /// The fields by column number.
    columns: Vec<(u16, &'t Field)>,
    /// All rows in the layout of a tail, with the words of their column masks.
    rows: Option<(TableRows<'t>, u8)>,
}

impl<'t> TableWriter<'t> {
    /// Makes a writer that appends row by row. `numbers` are the columns of the table's fields. Fields without one are
    /// left out.
    pub(crate) fn new(table: &'t Table, numbers: impl Iterator<Item = Option<u16>>) -> Self {
        let mut columns = Vec::with_capacity(table.fields().len());
        columns.extend(numbers.zip(table.fields()).filter_map(|(number, field)| Some((number?, field))));
        columns.sort_unstable_by_key(|(number, _)| *number);
        Self { table, columns, rows: None }
    }

    /// Lets the writer transpose the whole table, if it can. That pays if it writes most of its runs. `types` are the
    /// column types by column number.
    pub(crate) fn transpose(&mut self, types: &[FieldType]) {
        let has_stored_type = |(number, field): &(u16, &Field)| types[usize::from(*number)] == field.field_type();
        if self.table.rows() >= TRANSPOSED_ROWS_MIN
            && self.columns.iter().all(has_stored_type)
            && !Mutant::IgnoreLatePoint.is_planted()
        {
            let mask_words = mask_words(types);
            self.rows = TableRows::of(self.table, &self.columns, mask_words).map(|rows| (rows, mask_words));
        }
    }

    /// Appends the rows of a run. `types` are the column types of the measurement of `series`.
    #[inline]
    pub(crate) fn write(&mut self, series: &mut Series, run: &Run, types: &[FieldType], rows_max: usize) {
        let mask_words = mask_words(types);
        series.widen(mask_words);
        match &mut self.rows {
            // A frame that was accepted later may have given more columns to one measurement of a shared table.
            Some((rows, words)) if *words == mask_words => series.extend(rows, run.rows.clone(), types, rows_max),
            _ => self.append(series, run, types, rows_max),
        }
    }

    fn append(&self, series: &mut Series, run: &Run, types: &[FieldType], rows_max: usize) {
        let times = self.table.times();
        for row in run.rows.clone() {
            if Mutant::IgnoreLatePoint.is_planted() && series.span().is_some_and(|(_, last)| times[row] < last) {
                continue;
            }
            let cells = self.columns.iter().filter_map(|(number, field)| {
                let field_type = types[usize::from(*number)];
                Some((*number, field.get(row)?.stored_as(field_type)))
            });
            series.push(times[row], cells, types, rows_max);
        }
    }
}

/// Returns the words of a mask with a bit for each column.
fn mask_words(types: &[FieldType]) -> u8 {
    (types.len().saturating_sub(1) / 64 + 1) as u8 // at most two columns for each of FIELDS_MAX fields
}
