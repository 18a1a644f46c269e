//! Appends the rows of a frame's table to their series.

use meridian_frame::{Field, Run, Table};
use meridian_types::{FieldType, Mutant, ValueRef};

use crate::memtable::SharedBuffers;
use crate::memtable::row_buffer::{COLUMNS_MAX, RowBuffer, RowList};
use crate::memtable::series::Series;
use crate::memtable::tail::number_cell;
use crate::rows::TableRows;
use crate::table_samples::TableSamples;

/// Tables with fewer rows are stored row by row, because laying them out by columns would cost more.
const TRANSPOSED_ROWS_MIN: usize = 4;

/// Writes the rows of a table to series whose measurements keep its fields in the same columns.
pub(crate) struct TableWriter<'t> {
    table: &'t Table,
    /// The fields by column number.
    columns: Vec<(u16, &'t Field)>,
    /// True if a row buffer can hold rows with these fields.
    fits_buffer: bool,
    /// All rows in the layout of a tail, with the words of their column masks.
    rows: Option<(TableRows<'t>, u8)>,
    /// `None` unless each row has one number, in the same column.
    samples: Option<TableSamples<'t>>,
}

impl<'t> TableWriter<'t> {
    /// Makes a writer that appends row by row. `numbers` are the columns of the table's fields. Fields without one are
    /// left out.
    pub(crate) fn new(table: &'t Table, numbers: impl Iterator<Item = Option<u16>>) -> Self {
        let mut columns = Vec::with_capacity(table.fields().len());
        columns.extend(numbers.zip(table.fields()).filter_map(|(number, field)| Some((number?, field))));
        columns.sort_unstable_by_key(|(number, _)| *number);
        let fits = |(number, field): &(u16, &Field)| *number < COLUMNS_MAX && field.field_type() != FieldType::Str;
        let fits_buffer = columns.iter().all(fits) && !Mutant::IgnoreLatePoint.is_planted();
        let samples = match columns[..] {
            [(number, field)] if !Mutant::IgnoreLatePoint.is_planted() => TableSamples::of(table, number, field),
            _ => None,
        };
        Self { table, columns, fits_buffer, rows: None, samples }
    }

    /// Lets the writer transpose the whole table, if it can. That pays if it writes most of its runs. `types` are the
    /// column types by column number.
    pub(crate) fn transpose(&mut self, types: &[FieldType]) {
        let has_stored_type = |(number, field): &(u16, &Field)| types[usize::from(*number)] == field.field_type();
        let is_for_streams = self.samples.is_some() && self.table.rows() <= 2 * self.table.runs().len();
        if self.table.rows() >= TRANSPOSED_ROWS_MIN
            && !is_for_streams
            && self.columns.iter().all(has_stored_type)
            && !Mutant::IgnoreLatePoint.is_planted()
        {
            let mask_words = mask_words(types);
            self.rows = TableRows::of(self.table, &self.columns, mask_words).map(|rows| (rows, mask_words));
        }
    }

    /// Returns the rows as samples, if streams can hold them. `types` are the column types of the measurement.
    pub(crate) fn samples(&self, types: &[FieldType], buffers: &SharedBuffers) -> Option<TableSamples<'t>> {
        let has_room = buffers.segments.has_room() && buffers.times.has_room();
        self.samples.filter(|samples| has_room && samples.has_stored_type(types))
    }

    /// Appends the rows of a run to a list in a row buffer, and returns the longer list. Returns `None` and writes
    /// nothing if they do not fit there. `types` are the column types of the measurement.
    pub(crate) fn write_to_buffer(
        &mut self,
        buffer: &mut RowBuffer,
        mut list: RowList,
        run: &Run,
        types: &[FieldType],
    ) -> Option<RowList> {
        // Rows leave the buffer with masks of one word.
        if !self.fits_buffer || mask_words(types) > 1 || !buffer.has_room(list, run.rows.len(), self.columns.len()) {
            return None;
        }
        for row in run.rows.clone() {
            if let Some((rows, 1)) = &mut self.rows {
                let words = rows.words(row..row + 1);
                buffer.push(&mut list, words[0].cast_signed(), words[1] as u32, &words[2..]); // see `fits_buffer`
                continue;
            }
            let (mut mask, mut cells, mut len) = (0, [0; COLUMNS_MAX as usize], 0);
            for (number, value) in self.values(row, types) {
                (mask, cells[len]) = (mask | 1 << number, number_cell(value));
                len += 1;
            }
            if len > 0 {
                buffer.push(&mut list, self.table.times()[row], mask, &cells[..len]);
            }
        }
        Some(list)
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
            series.push(times[row], self.values(row, types), types, rows_max);
        }
    }

    /// Returns the values of a row by column number, each in the type of its column.
    fn values(&self, row: usize, types: &[FieldType]) -> impl Iterator<Item = (u16, ValueRef<'t>)> {
        self.columns
            .iter()
            .filter_map(move |(number, field)| Some((*number, field.get(row)?.stored_as(types[usize::from(*number)]))))
    }
}

/// Returns the words of a mask with a bit for each column.
fn mask_words(types: &[FieldType]) -> u8 {
    (types.len().saturating_sub(1) / 64 + 1) as u8 // at most two columns for each of FIELDS_MAX fields
}
