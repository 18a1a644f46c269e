//! Counts of what the readers of tables have left out or assumed, beside the lines that a ledger counts. Pure.

use std::collections::BTreeSet;

use meridian_tabular::{BadCell, ColumnMapping, ImportOptions};
use meridian_types::{Code, Failure};
use serde::Serialize;

use super::advice::quoted;
use super::destination::type_change_note;
use crate::failure::CliError;
use crate::terminal::output::counted;
use crate::write::{FileLine, REFUSED_NAMED_MAX, RefusedLine};

/// Most notes, and most measurements, that are shown for one import.
const SHOWN_MAX: usize = 20;
/// Most distinct texts of bad cells for which `--null` is suggested.
const NULL_WORDS_MAX: usize = 5;

/// Observations about the tables that were read.
#[derive(Default, Serialize)]
pub(super) struct TableFindings {
    /// The distinct assumptions of the readers.
    pub(super) notes: Vec<String>,
    /// The first measurements that files as a whole go to.
    measurements: Vec<String>,
    /// Lines without any value.
    pub(super) empty: u64,
    /// Bad cells in lines whose other cells are good.
    refused_cells: u64,
    first_refused_cells: Vec<RefusedLine>,
    /// The texts of bad cells, with one more than is shown if there are many.
    #[serde(skip)]
    bad_texts: BTreeSet<String>,
}

impl TableFindings {
    pub(super) fn note(&mut self, note: &str) {
        if self.notes.len() < SHOWN_MAX && self.notes.iter().all(|known| known != note) {
            self.notes.push(note.to_owned());
        }
    }

    pub(super) fn add_table(&mut self, mapping: &ColumnMapping, options: &ImportOptions) {
        type_change_note(mapping, options).iter().chain(&mapping.notes).for_each(|note| self.note(note));
        let is_new = |name: &String| self.measurements.len() <= SHOWN_MAX && !self.measurements.contains(name);
        let measurement = mapping.measurement.clone().filter(is_new);
        self.measurements.extend(measurement);
    }

    /// Counts a bad cell. `line` is `None` if its whole line is refused, and so is counted as a line.
    pub(super) fn add_bad_cell(&mut self, cell: BadCell, line: Option<FileLine>) {
        if self.bad_texts.len() <= NULL_WORDS_MAX {
            self.bad_texts.insert(cell.text);
        }
        self.refused_cells += u64::from(line.is_some());
        let line = line.filter(|_| self.first_refused_cells.len() < REFUSED_NAMED_MAX);
        self.first_refused_cells.extend(line.map(|line| RefusedLine { line, reason: cell.reason }));
    }

    /// Renders the counts that are not zero, and the measurements. `refused` is the verb for bad cells.
    pub(super) fn text(&self, refused: &str) -> String {
        let mut text = String::new();
        if self.refused_cells > 0 {
            text += &format!("{} {refused}\n", counted(self.refused_cells, "cell"));
            text.extend(
                self.first_refused_cells.iter().map(|RefusedLine { line, reason }| format!("  {line}: {reason}\n")),
            );
            let more = self.refused_cells - self.first_refused_cells.len() as u64;
            text.extend((more > 0).then(|| format!("  and {} more\n", counted(more, "cell"))));
        }
        text.extend((self.empty > 0).then(|| format!("{} without values\n", counted(self.empty, "line"))));
        let names = Vec::from_iter(self.measurements.iter().take(SHOWN_MAX).map(|name| format!("{name:?}"))).join(", ");
        match self.measurements.len() {
            0 => text,
            1 => text + &format!("measurement {names}\n"),
            count => {
                let more = if count > SHOWN_MAX { " and others" } else { "" };
                text + &format!("measurements {names}{more}; --measurement puts all files into one\n")
            }
        }
    }

    /// Adds the bad cells to the outcome of the lines. `refused` is the verb for them.
    pub(super) fn outcome(&self, of_lines: Result<(), CliError>, refused: &str) -> Result<(), CliError> {
        let failure = match of_lines {
            Ok(()) if self.refused_cells == 0 => return Ok(()),
            Ok(()) => Failure::new(
                Code::PartlyRefused,
                format!("{} {refused}, and no other value", counted(self.refused_cells, "cell")),
            ),
            Err(CliError::Failed { failure, .. })
                if failure.code == Code::PartlyRefused && !self.bad_texts.is_empty() =>
            {
                failure
            }
            Err(CliError::Failed { failure, help: None }) if failure.code == Code::PartlyRefused => {
                return Err(CliError::with_help(failure, "fix these lines and import the file again"));
            }
            Err(other) => return Err(other),
        };
        let are_few = self.bad_texts.len() <= NULL_WORDS_MAX
            && self.bad_texts.iter().all(|text| text.len() <= 32 && !text.contains(','));
        let words = Vec::from_iter(self.bad_texts.iter().map(String::as_str)).join(",");
        let flag = if are_few { format!("--null {}", quoted(&words)) } else { "--null and these words".to_owned() };
        Err(CliError::with_help(
            failure,
            format!("if such cells mean \"no value\", add {flag}; for text, add --types COLUMN=string; or fix them"),
        ))
    }
}
