//! Decides if a row has the cells of its header. One with more or fewer may have its values in the wrong columns, so it
//! passes only where the first rows show that cells at its end come and go.

use crate::text::record::Record;
use crate::value::is_missing;

/// So many rows of one width are a habit of the writer, and no accident.
const HABIT_ROWS: usize = 3;

/// The widths that the rows of a file may have.
#[derive(Clone, Default, Debug)]
pub(super) struct WidthRule {
    /// The number of cells of most records.
    usual: usize,
    /// The number of cells of the header that the other fields describe.
    header: usize,
    /// A row may lack the cells from this one on.
    optional_from: usize,
    /// True if the last column always has a value, so that an empty cell behind it is a mere delimiter.
    ends_with_value: bool,
    /// True if a word behind the last column is a remark. Only for aligned numbers, which no space can shift.
    pub(super) takes_remark: bool,
}

impl WidthRule {
    /// Makes the rule for a file of which only the usual width is known.
    pub(super) fn new(usual: usize) -> Self {
        Self { usual, ..Self::default() }
    }

    /// Learns from the first `rows` below a header of so many cells.
    pub(super) fn learn(&mut self, header: usize, rows: &[Record], is_aligned: bool) {
        let whole = Vec::from_iter(rows.iter().filter(|row| row.cells.len() == header));
        let is_unused = |at: &usize| whole.iter().all(|row| row.get(*at).is_empty());
        let unused = if whole.len() < HABIT_ROWS { 0 } else { (1..header).rev().take_while(is_unused).count() };
        let is_habit = !is_aligned && rows.iter().filter(|row| row.cells.len() == self.usual).count() >= HABIT_ROWS;
        let is_plain = |cell: &str| is_missing(cell) || !cell.contains(char::is_alphabetic);
        self.header = header;
        self.optional_from = (header - unused).min(if is_habit { self.usual } else { header });
        self.ends_with_value = whole.len() >= HABIT_ROWS && whole.iter().all(|row| !row.get(header - 1).is_empty());
        self.takes_remark =
            is_aligned && whole.len() >= HABIT_ROWS && whole.iter().all(|row| row.texts().all(is_plain));
    }

    /// Checks a row under a header with these labels.
    pub(super) fn check(&self, labels: &[String], row: &Record) -> Result<(), String> {
        let (cells, columns) = (row.cells.len(), labels.len());
        let is_learned = columns == self.header;
        let hint = match labels.get(cells..) {
            Some(lacking) if lacking.iter().all(String::is_empty) || is_learned && cells >= self.optional_from => {
                return Ok(());
            }
            Some(_) => "",
            None if (cells == self.usual || is_learned && self.ends_with_value)
                && row.texts().skip(columns).all(str::is_empty) =>
            {
                return Ok(());
            }
            None if self.takes_remark && cells == columns + 1 && row.get(columns).starts_with(char::is_alphabetic) => {
                return Ok(());
            }
            None => "; a cell that contains the delimiter needs quotes",
        };
        Err(format!("the header has {columns} cells, but this row has {cells}{hint}"))
    }
}
