//! Mends headers that do not name each column once: those spread over several rows, and those that lack a cell.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::mapping::time_column::is_time_name;
use crate::text::record::{CellKind, Record, holds_times};
use crate::time::{is_clock, is_time_text, looks_like_time};

/// A header that differs from the line in the file.
pub(super) struct MendedHeader {
    pub(super) labels: Vec<String>,
    /// True if the first cell of each row is its name, and no data.
    pub(super) has_row_names: bool,
    pub(super) note: Option<&'static str>,
}

/// Returns the header at `at` if it needs mending. With `is_aligned`, spaces separate the cells.
pub(super) fn mend(records: &[Record], at: usize, usual_cells: usize, is_aligned: bool) -> Option<MendedHeader> {
    let (header, rows) = (&records[at], &records[at + 1..]);
    let mut labels = Vec::from_iter(header.texts().map(str::to_owned));
    if is_aligned && labels[0].starts_with(['#', '%']) {
        labels[0] = labels[0].trim_start_matches(['#', '%']).to_owned();
        labels.retain(|label| !label.is_empty());
    }
    let mut mended = MendedHeader { labels, has_row_names: false, note: None };
    // In a short file, the header may be as usual as its rows.
    let usual_cells = if let [only] = rows { only.cells.len() } else { usual_cells };
    let row = rows.iter().rfind(|row| row.cells.len() == usual_cells)?;
    let is_unclear = mended.labels.len() != usual_cells || BTreeSet::from_iter(&mended.labels).len() < usual_cells;
    let has_quotes = header.cells.iter().any(|cell| cell.kind == CellKind::Quoted);
    let lacks_one =
        usual_cells == mended.labels.len() + 1 && rows.iter().any(|row| !row.get(usual_cells - 1).is_empty());
    let clock = (1..usual_cells).find(|at| looks_like_time(row.get(at - 1)) && is_clock(row.get(*at)));
    let by_place = || labels_by_place(&records[..=at], row);
    if let Some(at) = clock.filter(|_| is_aligned && lacks_one) {
        mended.labels.insert(at, String::new());
    } else if let Some(labels) = (is_aligned && is_unclear && !has_quotes).then(by_place).flatten() {
        mended.labels = labels;
    } else if lacks_one {
        add_row_names(&mut mended, rows)?;
    } else if let Some(names) =
        names_above_units(&records[..at], header, row).or_else(|| names_from_above(&records[..at], header))
    {
        mended.labels = names;
        mended.note = Some("the names of the columns are taken from the lines above the header");
    }
    (!header.texts().eq(&mended.labels)).then_some(mended)
}

/// Gives each word of the header to the column of `row` that it stands above, and so those of the line above it.
/// Returns `None` if a word stands above no column.
fn labels_by_place(header_and_above: &[Record], row: &Record) -> Option<Vec<String>> {
    let place = |record: &Record, at: usize| {
        let range = &record.cells[at].range;
        let start = record.text.get(..range.start).map_or(0, |before| before.chars().count());
        start..start + record.get(at).chars().count()
    };
    let columns = Vec::from_iter((0..row.cells.len()).map(|at| place(row, at)));
    let words_of = |line: &Record| {
        let mut labels = vec![Vec::new(); columns.len()];
        for at in (0..line.cells.len()).filter(|at| line.get(*at) != "#") {
            // Numbers are aligned at their end, and may be much shorter than their label.
            let word = place(line, at);
            let column = columns.partition_point(|column| column.end + 1 < word.end).min(columns.len() - 1);
            let is_near = |at: &usize| columns[*at].start <= word.end + 1 && word.start <= columns[*at].end;
            labels[[column, column.saturating_sub(1)].into_iter().find(is_near)?].push(line.get(at).to_owned());
        }
        Some(labels)
    };
    let (header, above) = header_and_above.split_last()?;
    let own = words_of(header)?;
    let upper = above.last().filter(|above| above.line + 1 == header.line && 2 * above.cells.len() > columns.len());
    let upper = upper.and_then(words_of).unwrap_or_else(|| vec![Vec::new(); columns.len()]);
    Some(upper.into_iter().zip(own).map(|(upper, own)| [upper, own].concat().join(" ")).collect())
}

/// Makes room for the names of the rows that R writes, if the time then stands under its label. Otherwise the rows have
/// a cell too many for another reason, such as a decimal comma.
fn add_row_names(header: &mut MendedHeader, rows: &[Record]) -> Option<()> {
    let is_dated = |at: usize, label: &str| holds_times(label, rows, at);
    let is_shifted = match header.labels.iter().position(|label| is_time_name(label)) {
        Some(at) => is_dated(at + 1, &header.labels[at]) && !is_dated(at, &header.labels[at]),
        None => BTreeSet::from_iter(rows.iter().map(|row| row.get(0))).len() == rows.len(),
    };
    is_shifted.then_some(())?;
    header.labels.insert(0, String::new());
    header.has_row_names = !is_dated(0, "");
    header.note =
        header.has_row_names.then_some("the first cell of each row has no column in the header, and is left out");
    Some(())
}

/// Returns the labels of a header that names only the time, below rows that name the other columns. That is how pandas
/// writes columns with several levels. Levels that do not tell the columns apart are left out.
fn names_from_above(above: &[Record], header: &Record) -> Option<Vec<String>> {
    let width = header.cells.len();
    let named = header.texts().take_while(|label| !label.is_empty()).count();
    let is_level =
        |record: &&Record| record.cells.len() == width && record.texts().skip(named).all(|name| !name.is_empty());
    let mut levels = Vec::from_iter(above.iter().rev().take_while(is_level));
    levels.reverse();
    if named == width || levels.is_empty() || header.texts().skip(named).any(|label| !label.is_empty()) {
        return None;
    }
    let varies = |level: &&Record| level.texts().skip(named).any(|name| name != level.get(named));
    levels.truncate(if levels.iter().any(varies) { levels.len() } else { 1 });
    if levels.len() > 1 {
        levels.retain(varies);
    }
    let name = |at: usize| Vec::from_iter(levels.iter().map(|level| level.get(at))).join("_");
    Some((0..width).map(|at| if at < named { header.get(at).to_owned() } else { name(at) }).collect())
}

/// Returns the labels of a header that has only units beside the time. Of the lines above it, the one with the most
/// distinct words names the columns.
fn names_above_units(above: &[Record], header: &Record, row: &Record) -> Option<Vec<String>> {
    const UNITS: &str = "W kW MW Wh kWh MWh V A Hz VA var % °C °F K Pa hPa bar m/s mm W/m2 W/m² s h";
    let width = header.cells.len();
    let (times, values): (Vec<_>, Vec<_>) = (0..width).partition(|at| is_time_text(row.get(*at)));
    let units = Vec::from_iter(values.iter().copied().filter(|at| !header.get(*at).is_empty()));
    let is_name = |cell: &str| cell.contains(char::is_alphabetic);
    let names_units = |line: &&Record| {
        // Without brackets, `V` may be a name, below details that have titles of their own.
        let has_title = times.iter().any(|at| !line.get(*at).is_empty());
        let is_unit = |label: &str| {
            label.starts_with(['[', '(']) && label.ends_with([']', ')'])
                || !has_title && UNITS.split(' ').any(|unit| unit == label)
        };
        !units.is_empty() && units.iter().all(|at| is_unit(header.get(*at)) && is_name(line.get(*at)))
    };
    let lines = above.iter().rev().take_while(|line| line.cells.len() == width).filter(names_units);
    let names = lines.min_by_key(|line| Reverse(BTreeSet::from_iter(values.iter().map(|at| line.get(*at))).len()))?;
    Some((0..width).map(|at| if times.contains(&at) { header } else { names }.get(at).to_owned()).collect())
}

/// Numbers the labels that an earlier column has too. Returns the first one that it has changed.
pub(super) fn number_repeated<'a>(labels: impl IntoIterator<Item = &'a mut String>) -> Option<String> {
    let mut labels = Vec::from_iter(labels);
    let mut taken = BTreeSet::from_iter(labels.iter().map(|label| (**label).clone()));
    let mut last_numbers = std::collections::BTreeMap::new();
    let mut first = None;
    for label in &mut labels {
        let number = last_numbers.entry((**label).clone()).and_modify(|number| *number += 1).or_insert(1_usize);
        if *number > 1 {
            while !taken.insert(format!("{label}_{number}")) {
                *number += 1;
            }
            **label = format!("{label}_{number}");
            first.get_or_insert_with(|| (**label).clone());
        }
    }
    first
}
