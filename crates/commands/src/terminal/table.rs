//! Tables for people: plain columns without lines or colours, so that grep and awk read them too. Pure.

use comfy_table::{CellAlignment, Table, presets};

/// One column: its heading, and true if it holds numbers. Numbers are aligned to the right.
#[derive(Clone, Copy, Debug)]
pub struct Heading<'a> {
    /// Text above the column.
    pub(crate) name: &'a str,
    /// True if its cells are numbers.
    pub(crate) is_number: bool,
}

/// A column of text.
pub fn text(name: &str) -> Heading<'_> {
    Heading { name, is_number: false }
}

/// A column of numbers.
pub fn number(name: &str) -> Heading<'_> {
    Heading { name, is_number: true }
}

/// Renders rows without headings, such as names with their values. Ends with a newline.
pub fn rows(rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    for row in rows {
        table.add_row(row.iter().map(|cell| visible(cell)));
    }
    for column in table.column_iter_mut() {
        column.set_padding((0, 2));
    }
    table.trim_fmt() + "\n"
}

/// Renders the table. Ends with a newline. Control characters are escaped, because they could move a terminal's cursor.
pub fn render(headings: &[Heading<'_>], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.set_header(headings.iter().map(|heading| visible(heading.name)));
    for row in rows {
        table.add_row(row.iter().map(|cell| visible(cell)));
    }
    for (i, heading) in headings.iter().enumerate() {
        if let Some(column) = table.column_mut(i) {
            column.set_padding((0, 2));
            if heading.is_number {
                column.set_cell_alignment(CellAlignment::Right);
            }
        }
    }
    table.trim_fmt() + "\n"
}

/// Renders each row as a block, with a line for each column.
pub(crate) fn render_expanded(headings: &[Heading<'_>], all: Vec<Vec<String>>) -> String {
    let block = |(number, row): (usize, Vec<String>)| {
        let lines = headings.iter().zip(row).map(|(heading, cell)| vec![heading.name.to_owned(), cell]);
        format!("-[ row {number} ]\n{}", rows(lines))
    };
    if all.is_empty() { "(no rows)\n".to_owned() } else { (1..).zip(all).map(block).collect() }
}

/// Escapes control characters.
pub(crate) fn visible(text: &str) -> String {
    text.chars()
        .flat_map(|c| {
            let (escaped, plain) = if c.is_control() { (Some(c.escape_default()), None) } else { (None, Some(c)) };
            escaped.into_iter().flatten().chain(plain)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_stay_in_their_line() {
        let rows = [vec!["a\nb\u{1b}[31m".to_owned(), "1".to_owned()], vec!["ü".to_owned(), "100".to_owned()]];
        let found = render(&[text("name"), number("n")], rows);
        assert_eq!(found, "name              n\na\\nb\\u{1b}[31m    1\nü               100\n");
    }
}
