//! Keeps spreadsheets from running text as a formula, by an apostrophe in front of it.

use std::borrow::Cow;

/// A spreadsheet that expects another delimiter ignores the quotes behind a comma, and begins a cell after these.
const CELL_BREAKS: [char; 4] = [';', '\t', '\n', '\r'];

/// Puts an apostrophe wherever a spreadsheet could begin a formula, or where [`unescape_formulas`] would remove one.
pub fn escape_formulas(text: &str) -> Cow<'_, str> {
    let begins_with_control = text.starts_with(['\t', '\r', '\n']);
    if !begins_with_control && !text.split_inclusive(CELL_BREAKS).any(needs_apostrophe) {
        return text.into();
    }
    let cells = text.split_inclusive(CELL_BREAKS).enumerate();
    cells
        .flat_map(|(at, cell)| [if at == 0 && begins_with_control || needs_apostrophe(cell) { "'" } else { "" }, cell])
        .collect()
}

/// Reverses [`escape_formulas`].
pub fn unescape_formulas(text: &str) -> Cow<'_, str> {
    if !text.contains('\'') {
        return text.into();
    }
    text.split_inclusive(CELL_BREAKS).map(|cell| cell.strip_prefix('\'').unwrap_or(cell)).collect()
}

fn needs_apostrophe(cell: &str) -> bool {
    let visible = cell.trim_start_matches(|first: char| first.is_whitespace() || first.is_control() || first == '"');
    cell.starts_with('\'') || visible.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_formulas_change() {
        let texts = ["=1+1", " @a", "\tx", "a;-b", "'a", "a=b; it's\r\n\r\nc", ""];
        assert_eq!(texts.map(escape_formulas), ["'=1+1", "' @a", "'\tx", "a;'-b", "''a", texts[5], ""]);
    }

    proptest! {
        #[test]
        fn escaping_is_safe_and_reversible(text in "[-=+@'\"; \t\r\naé]{0,8}") {
            let escaped = escape_formulas(&text);
            prop_assert!(escaped.split(CELL_BREAKS).all(|cell| !cell.trim().starts_with(['=', '+', '-', '@'])));
            prop_assert_eq!(unescape_formulas(&escaped), &*text);
        }
    }
}
