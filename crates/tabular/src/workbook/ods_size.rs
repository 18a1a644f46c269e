//! Counts the cells of an OpenDocument spreadsheet before the library reads it. A few bytes can repeat a cell a million
//! times, and the library would hold each copy.

use std::io::BufRead;

use quick_xml::events::{BytesStart, Event};

use super::{CELLS_MAX, UNPACKED_BYTES_MAX, check_size, too_many_cells, unreadable};
use crate::TableReadError;

/// The extent of the sheet that is being read.
#[derive(Default)]
struct SheetExtent {
    /// Rows so far, with the current one and its repetitions.
    rows: u64,
    row_repeats: u64,
    /// Columns so far in the current row.
    columns: u64,
    column_repeats: u64,
    /// Rows and columns up to the last cell with a value.
    used: (u64, u64),
}

/// Refuses a `content.xml` whose sheets expand beyond the limits.
pub(super) fn check(content: impl BufRead) -> Result<(), TableReadError> {
    let mut reader = quick_xml::Reader::from_reader(content);
    let mut buffer = Vec::new();
    let mut sheet = SheetExtent::default();
    let (mut earlier_cells, mut text_bytes) = (0_u64, 0_u64);
    loop {
        buffer.clear();
        let bytes = match reader.read_event_into(&mut buffer).map_err(unreadable)? {
            Event::Eof => return Ok(()),
            Event::Start(element) | Event::Empty(element) => match element.name().0 {
                "table:table" => {
                    earlier_cells += std::mem::take(&mut sheet).cells();
                    0
                }
                "table:table-row" => sheet.begin_row(number(&element, "table:number-rows-repeated")),
                "table:table-cell" | "table:covered-table-cell" => sheet.begin_cell(&element),
                "text:s" => number(&element, "text:c"),
                _ => 1,
            },
            Event::Text(text) => text.len() as u64,
            _ => 1,
        };
        let copies = sheet.row_repeats.saturating_mul(sheet.column_repeats);
        // Empty cells are repeated up to the end of the sheet, and cost nothing.
        if sheet.used.0 == sheet.rows && sheet.used.1 >= sheet.columns {
            text_bytes = text_bytes.saturating_add(bytes.saturating_mul(copies));
        }
        check_size("the text of the sheets", text_bytes, UNPACKED_BYTES_MAX)?;
        if earlier_cells.saturating_add(sheet.cells()) > CELLS_MAX {
            return Err(too_many_cells());
        }
    }
}

impl SheetExtent {
    fn cells(&self) -> u64 {
        self.used.0.saturating_mul(self.used.1)
    }

    /// Returns the bytes of text that a row has of its own, which are none.
    fn begin_row(&mut self, repeats: u64) -> u64 {
        (self.rows, self.row_repeats, self.columns) = (self.rows.saturating_add(repeats), repeats, 0);
        0
    }

    /// Returns the bytes of text that a cell may have in its attributes.
    fn begin_cell(&mut self, cell: &BytesStart<'_>) -> u64 {
        self.column_repeats = number(cell, "table:number-columns-repeated");
        self.columns = self.columns.saturating_add(self.column_repeats);
        let is_content = |name: &str| name.starts_with("office:") || name == "table:formula";
        let content = cell.attributes().flatten().filter(|attribute| is_content(attribute.key.0)).collect::<Vec<_>>();
        if !content.is_empty() {
            self.used = (self.rows, self.used.1.max(self.columns));
        }
        content.iter().map(|attribute| attribute.value.len() as u64).sum()
    }
}

/// Returns a count that is 1 unless it is given. One that cannot be read here counts as endless.
fn number(element: &BytesStart<'_>, name: &str) -> u64 {
    match element.try_get_attribute(name) {
        Ok(None) => 1,
        Ok(Some(attribute)) => attribute.value.parse().unwrap_or(u64::MAX),
        Err(_) => u64::MAX,
    }
}
