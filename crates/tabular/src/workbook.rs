//! Reads one sheet of an xlsx, xls or ods workbook through `calamine`, and turns it into CSV for the text reader.
//! Unlike all other formats, a sheet is held in memory, so its size has limits.
//!
//! The library can panic on damage that it does not expect. A program that reads foreign files sets a panic hook that
//! names the file.

mod ods_size;
mod sheet_writer;
mod xls_size;

use std::fmt::Display;
use std::io::{self, BufReader};
use std::sync::Arc;

use bytes::Bytes;
use calamine::{Data, Ods, Reader as _, SheetType, SheetVisible, Sheets, Xls, XlsError, XlsOptions, Xlsx};

use self::sheet_writer::SheetWriter;
use crate::format::COMPOUND_FILE_MAGIC;
use crate::mapping::list;
use crate::reader::excerpt;
use crate::source::{FileCursor, ReadAt};
use crate::{ColumnMapping, ColumnRole, FlagChoice, ImportOptions, MappedColumn, TableReadError, ZipReader};

/// Limit on a workbook when it is unpacked, and on the text of its sheet.
const UNPACKED_BYTES_MAX: u64 = 512 << 20;
/// Limit on each part of it that the library holds in memory: all but the sheets of xlsx, and a whole xls file.
const HELD_BYTES_MAX: u64 = 64 << 20;
/// Limit on the cells in all sheets of xls and ods, with the empty ones between them.
const CELLS_MAX: u64 = 5_000_000;
const SPLIT_REMEDY: &str = "save the sheet as CSV, which has no such limit";

type Workbook = Sheets<BufReader<FileCursor>>;

/// One sheet as CSV, in which text has quotes and all else has none. Each row of the sheet is a record.
#[derive(Clone, Debug)]
pub struct SheetText {
    pub(crate) text: Bytes,
    name: String,
    /// The other sheets, unless the user has chosen this one.
    others: Vec<String>,
    /// The rows of the last cell that is merged over several of them, from 1.
    merged_rows: Option<(u32, u32)>,
}

impl SheetText {
    /// Reads the sheet of `--sheet`, or else the first visible one that has cells.
    pub fn read(file: Arc<dyn ReadAt>, options: &ImportOptions) -> Result<Self, TableReadError> {
        let mut workbook = open(file)?;
        let sheets = workbook.sheets_metadata().iter().filter(|sheet| sheet.typ == SheetType::WorkSheet);
        let all = Vec::from_iter(sheets.clone().map(|sheet| sheet.name.clone()));
        let visible = sheets.filter(|sheet| sheet.visible == SheetVisible::Visible);
        let mut candidates = Vec::from_iter(visible.map(|sheet| sheet.name.clone())).into_iter();
        if let Some(wanted) = &options.sheet {
            candidates = vec![find_sheet(&all, wanted)?].into_iter();
        }
        while let Some(name) = candidates.next() {
            let text = read_sheet(&mut workbook, &name)?;
            if !text.is_empty() || candidates.as_slice().is_empty() {
                let merged_rows = merged_rows(&mut workbook, &name);
                return Ok(Self { text: text.into(), merged_rows, name, others: candidates.collect() });
            }
        }
        Err(TableReadError::refused("the workbook has no visible sheet", "name a hidden one with --sheet"))
    }

    /// Returns the length of the text.
    pub fn bytes(&self) -> u64 {
        self.text.len() as u64
    }

    /// Returns notes on what a table of this sheet lacks.
    pub(crate) fn notes(&self, mapping: &ColumnMapping) -> Vec<String> {
        let others = list(&Vec::from_iter(self.others.iter().map(String::as_str)));
        let others = (!self.others.is_empty())
            .then(|| format!("sheet {} is read, and not {others}; --sheet changes that", excerpt(&self.name)));
        let merged = self
            .merged_rows
            .map(|(first, last)| format!("a merged cell, as in rows {first} to {last}, counts only for its first row"));
        let is_empty =
            |column: &&MappedColumn| column.role == ColumnRole::Field(None) && !column.label.starts_with("column_");
        let empty = Vec::from_iter(mapping.columns.iter().filter(is_empty).map(|column| &*column.label));
        let empty = (!empty.is_empty()).then(|| {
            format!("no values are in {}; a formula counts only once a spreadsheet has saved its result", list(&empty))
        });
        [others, merged, empty].into_iter().flatten().collect()
    }

    /// Returns the name, if the workbook has other sheets.
    pub(crate) fn name_among_others(&self) -> Option<String> {
        (!self.others.is_empty()).then(|| self.name.clone())
    }

    /// Adds the other sheets to the remedy of a refusal that has no better one.
    pub(crate) fn offer_others(&self, error: TableReadError) -> TableReadError {
        let (message, remedy, choices) = match error {
            TableReadError::Refused { message, remedy } if !self.others.is_empty() => (message, remedy, Vec::new()),
            TableReadError::Ambiguous { message, remedy, choices } if !self.others.is_empty() => {
                (message, remedy, choices)
            }
            other => return other,
        };
        let sheets = self.others.iter().cloned().map(FlagChoice::Sheet).filter(|_| choices.is_empty());
        let others = list(&Vec::from_iter(self.others.iter().map(String::as_str)));
        let remedy = format!("{remedy}; --sheet reads one of {others}");
        let choices = Vec::from_iter(choices.iter().cloned().chain(sheets));
        TableReadError::ambiguous(format!("sheet {}: {message}", excerpt(&self.name)), remedy, choices)
    }
}

fn open(file: Arc<dyn ReadAt>) -> Result<Workbook, TableReadError> {
    let cursor = BufReader::new(FileCursor::new(Arc::clone(&file)));
    let mut magic = [0; COMPOUND_FILE_MAGIC.len()];
    if file.read_exact_at(&mut magic, 0).is_ok() && magic == COMPOUND_FILE_MAGIC {
        check_size("the file", file.size(), HELD_BYTES_MAX)?;
        xls_size::check(BufReader::new(FileCursor::new(file)))?;
        let mut options = XlsOptions::default();
        options.max_cells = CELLS_MAX as usize;
        return Xls::new_with_options(cursor, options).map(Sheets::Xls).map_err(|error| match error {
            XlsError::CellLimitExceeded { .. } => too_many_cells(),
            other => unreadable(other),
        });
    }
    let mut zip = ZipReader::open(file)?;
    let members = zip.members().to_vec();
    check_size("the unpacked workbook", members.iter().map(|member| member.bytes).sum(), UNPACKED_BYTES_MAX)?;
    for member in &members {
        let name = member.name.to_lowercase();
        if name.ends_with(".xml") && !name.starts_with("xl/worksheets/") || name.ends_with(".rels") {
            check_size(&excerpt(&member.name), member.bytes, HELD_BYTES_MAX)?;
        }
    }
    // The library trusts the declared sizes.
    members.iter().try_for_each(|member| zip.unpack(member, &mut io::sink()))?;
    if let Some(content) = members.iter().find(|member| member.name == "content.xml") {
        ods_size::check(BufReader::new(zip.content(content)?))?;
        Ods::new(cursor).map(Sheets::Ods).map_err(unreadable)
    } else if zip.has("xl/workbook.bin") {
        Err(TableReadError::refused("this is a binary workbook (xlsb)", "save it as xlsx or CSV"))
    } else if zip.has("word/document.xml") || zip.has("ppt/presentation.xml") {
        Err(TableReadError::refused("this is a document or a presentation", "copy its table into a workbook or CSV"))
    } else {
        Xlsx::new(cursor).map(Sheets::Xlsx).map_err(unreadable)
    }
}

/// Finds a sheet by its name in any letter case, or else by its number.
fn find_sheet(names: &[String], wanted: &str) -> Result<String, TableReadError> {
    let exact = names.iter().find(|name| *name == wanted);
    let folded = || names.iter().find(|name| name.trim().to_lowercase() == wanted.trim().to_lowercase());
    let numbered = || names.get(wanted.parse::<usize>().ok()?.checked_sub(1)?);
    exact.or_else(folded).or_else(numbered).cloned().ok_or_else(|| {
        let names = list(&Vec::from_iter(names.iter().map(String::as_str)));
        TableReadError::refused(format!("there is no sheet {}", excerpt(wanted)), format!("the sheets are {names}"))
    })
}

fn read_sheet(workbook: &mut Workbook, name: &str) -> Result<Vec<u8>, TableReadError> {
    let mut writer = SheetWriter::default();
    // The range of a sheet has room for each cell between its corners, so xlsx is read cell by cell.
    if let Sheets::Xlsx(xlsx) = workbook {
        let mut cells = xlsx.worksheet_cells_reader(name).map_err(unreadable)?;
        while let Some(cell) = cells.next_cell().map_err(unreadable)? {
            writer.push(cell.get_position(), &Data::from(cell.get_value().clone()))?;
        }
    } else {
        let range = workbook.worksheet_range(name).map_err(unreadable)?;
        let (top, left) = range.start().unwrap_or_default();
        for (row, column, value) in range.used_cells() {
            writer.push((top.saturating_add(row as u32), left.saturating_add(column as u32)), value)?;
        }
    }
    writer.finish()
}

fn merged_rows(workbook: &mut Workbook, name: &str) -> Option<(u32, u32)> {
    let merged = match workbook {
        Sheets::Xlsx(xlsx) => xlsx.merge_cells_by_sheet_name(name).ok()?,
        Sheets::Xls(xls) => xls.merge_cells_by_sheet_name(name).ok()?,
        _ => return None,
    };
    let rows = merged.iter().map(|cells| (cells.start.0.saturating_add(1), cells.end.0.saturating_add(1)));
    rows.filter(|(first, last)| first < last).max()
}

fn check_size(part: &str, bytes: u64, limit: u64) -> Result<(), TableReadError> {
    if bytes <= limit {
        return Ok(());
    }
    Err(TableReadError::refused(
        format!("{part} has {bytes} bytes, and the limit is {} MiB", limit >> 20),
        SPLIT_REMEDY,
    ))
}

fn too_many_cells() -> TableReadError {
    TableReadError::refused(format!("the sheets span more than the limit of {CELLS_MAX} cells"), SPLIT_REMEDY)
}

fn unreadable(error: impl Display) -> TableReadError {
    let remedy = "open it in a spreadsheet, and save it as xlsx without a password, or as CSV";
    TableReadError::refused(format!("the workbook cannot be read: {error}"), remedy)
}
