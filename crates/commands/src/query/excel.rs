//! Makes the CSV of Flux and InfluxQL safe for a spreadsheet, as it arrives. Holds one cell at a time.

use meridian_tabular::escape_formulas;

/// Escapes formulas in CSV. Its cells have no types, so every cell that is a negative number stays one.
#[derive(Default, Debug)]
pub(super) struct FormulaFilter {
    /// The unfinished cell, with its quotes.
    cell: Vec<u8>,
    is_in_quotes: bool,
}

impl FormulaFilter {
    /// Takes the next part, which may end anywhere, and returns the cells that are complete.
    pub(super) fn push(&mut self, part: &[u8], is_last: bool) -> Vec<u8> {
        let mut out = Vec::with_capacity(part.len());
        for &byte in part {
            self.is_in_quotes ^= byte == b'"';
            if self.is_in_quotes || !matches!(byte, b',' | b'\r' | b'\n') {
                self.cell.push(byte);
            } else {
                self.end_cell(&mut out);
                out.push(byte);
            }
        }
        if is_last {
            self.end_cell(&mut out);
        }
        out
    }

    fn end_cell(&mut self, out: &mut Vec<u8>) {
        let cell = String::from_utf8_lossy(&self.cell);
        let (quote, text) = cell.split_at(usize::from(cell.starts_with('"')));
        let is_number = text.starts_with('-') && text.parse().is_ok_and(f64::is_finite);
        let text = if is_number { text.into() } else { escape_formulas(text) };
        out.extend(quote.bytes().chain(text.bytes()));
        self.cell.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_may_end_anywhere() {
        let csv = ",=é,-1.5e3,-Inf\r\n\r\n\"@a,=\"\"b\",+49,-1+1".as_bytes();
        for cut in 0..=csv.len() {
            let mut filter = FormulaFilter::default();
            let safe = [filter.push(&csv[..cut], false), filter.push(&csv[cut..], true)].concat();
            assert_eq!(String::from_utf8(safe).unwrap(), ",'=é,-1.5e3,'-Inf\r\n\r\n\"'@a,=\"\"b\",'+49,'-1+1");
        }
    }
}
