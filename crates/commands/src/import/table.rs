//! Reads one table piece by piece: CSV, JSON, Parquet or a sheet. Calls block.

use std::sync::Arc;
use std::{io, panic, thread};

use meridian_client::{PackedRow, RowPacker};
use meridian_env::Disk;
use meridian_tabular::{
    BadCell, ColumnMapping, CsvSchema, FileFormat, FlagChoice, ImportOptions, ParquetReader, ReadAt, RowReader,
    RowVerdict, SCHEMA_FILE, SheetText, TableReadError, TableRow, TextReader,
};
use meridian_types::{Code, Failure};

use super::file::{InputFile, measurement_by_name, measurement_folder};
use crate::failure::CliError;
use crate::terminal::input::{self, FileRange, Meter, Source, unreadable};
use crate::terminal::output;
use crate::write::{BATCH_LINES_DEFAULT, PIECE_BYTES, Section};

/// Largest description of exported CSV files.
const SCHEMA_BYTES_MAX: u64 = 16 << 20;

/// Reader of one table.
pub(super) struct TableReader {
    name: String,
    rows: Box<dyn RowReader>,
    row: TableRow,
    packer: RowPacker,
    meter: Meter,
    is_parquet: bool,
    /// Set once the rows have ended. An error waits here until the rows before it are returned.
    end: Option<Result<(), TableReadError>>,
}

/// Consecutive lines of a table.
pub(super) struct TablePiece {
    pub(super) section: Section,
    /// The number of lines without values, which the section leaves out.
    pub(super) empty: u64,
    /// Each with its line, unless that is refused as a whole.
    pub(super) bad_cells: Vec<(Option<usize>, BadCell)>,
}

/// The refusal of a table, with the flags that could lift it.
pub(super) struct TableError {
    pub(super) error: CliError,
    pub(super) choices: Vec<FlagChoice>,
}

impl TableReader {
    /// Maps the columns of a file. That takes a whole pass over text.
    pub(super) fn open(disk: &dyn Disk, input: &InputFile, options: &ImportOptions) -> Result<Self, TableError> {
        let file = input.open(disk)?;
        let options = ImportOptions {
            default_measurement: measurement_by_name(&input.path),
            schema: exported_schema(disk, input)?,
            sheet: options.sheet.clone().filter(|_| !input.ignores_sheet),
            ..options.clone()
        };
        let meter = Meter::new(input.bytes);
        let metered = Arc::new(MeteredFile { file: file.clone(), meter: meter.clone() });
        let rows = match input.format {
            FileFormat::Parquet => {
                exit_on_panic(&input.name, || ParquetReader::open(metered, &input.path, &options)).map(boxed)
            }
            FileFormat::Workbook => exit_on_panic(&input.name, || SheetText::read(metered, &options))
                .and_then(|sheet| TextReader::open_sheet(&sheet, &options))
                .map(boxed),
            text => {
                let meter = meter.clone();
                TextReader::new(text, move || Ok(Box::new(Source::of_metered_file(file.clone(), &meter))), &options)
                    .map(boxed)
            }
        };
        Ok(Self {
            name: input.name.clone(),
            rows: rows.map_err(|error| about_file(&input.name, error))?,
            row: TableRow::default(),
            packer: RowPacker::default(),
            meter,
            is_parquet: input.format == FileFormat::Parquet,
            end: None,
        })
    }

    /// Returns the use of each column.
    pub(super) fn mapping(&self) -> &ColumnMapping {
        self.rows.mapping()
    }

    /// True if it is known that no two rows have the same series and time.
    pub(super) fn has_distinct_times(&self) -> bool {
        self.rows.has_distinct_times()
    }

    /// Returns the counter of the bytes read.
    pub(super) fn meter(&self) -> Meter {
        self.meter.clone()
    }

    /// Returns the next piece, or `None` at the end.
    pub(super) fn next_piece(&mut self) -> Result<Option<TablePiece>, CliError> {
        match self.end.take() {
            Some(end) => end.map(|()| None).map_err(|error| about_file(&self.name, error).error),
            None if self.is_parquet => Ok(Some(exit_on_panic(&self.name.clone(), || self.read_piece()))),
            None => Ok(Some(self.read_piece())),
        }
    }

    /// Shows each good row to `visit`, with its line. Returns false as soon as that does.
    pub(super) fn visit_rows(
        &mut self,
        mut visit: impl FnMut(usize, &PackedRow) -> Result<bool, CliError>,
    ) -> Result<bool, CliError> {
        while let Some(piece) = self.next_piece()? {
            for (line, row) in piece.section.verdicts.iter().filter_map(|(line, row)| Some((*line, row.as_ref().ok()?)))
            {
                if !visit(line, row)? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Goes back in front of the first row.
    pub(super) fn rewind(&mut self) -> Result<(), CliError> {
        self.end = None;
        self.meter.set(0);
        self.rows.rewind().map_err(|error| about_file(&self.name, error).error)
    }

    fn read_piece(&mut self) -> TablePiece {
        let (mut verdicts, mut bad_cells) = (Vec::new(), Vec::new());
        let (mut bytes, mut empty) = (0, 0);
        while self.end.is_none() && bytes < PIECE_BYTES && verdicts.len() < BATCH_LINES_DEFAULT as usize {
            let verdict = match self.rows.read_row(&mut self.row) {
                Ok(Some(RowVerdict::Good)) => Ok(self.packer.pack(&self.row.row)),
                Ok(Some(RowVerdict::Bad(reason))) => Err(reason),
                Ok(Some(RowVerdict::Empty)) => {
                    empty += 1;
                    continue;
                }
                end => {
                    self.end = Some(end.map(drop));
                    break;
                }
            };
            let line = self.row.line as usize;
            bytes += verdict.as_ref().map_or_else(String::len, PackedRow::bytes);
            bytes += self.row.bad_cells.iter().map(|cell| cell.text.len() + cell.reason.len()).sum::<usize>();
            bad_cells.extend(self.row.bad_cells.drain(..).map(|cell| (verdict.is_ok().then_some(line), cell)));
            verdicts.push((line, verdict));
        }
        TablePiece { section: Section { database: None, verdicts }, empty, bad_cells }
    }
}

impl From<CliError> for TableError {
    fn from(error: CliError) -> Self {
        Self { error, choices: Vec::new() }
    }
}

fn boxed(reader: impl RowReader + 'static) -> Box<dyn RowReader> {
    Box::new(reader)
}

/// Returns the description that an export has left for a CSV file.
fn exported_schema(disk: &dyn Disk, input: &InputFile) -> Result<Option<CsvSchema>, CliError> {
    let is_csv_file = input.format == FileFormat::Csv && input.member.is_none() && !input::is_stream(&input.path);
    let Some(folder) = measurement_folder(&input.path).filter(|_| is_csv_file) else { return Ok(None) };
    let path = folder.join(SCHEMA_FILE);
    match disk.read(&path, SCHEMA_BYTES_MAX) {
        Ok(json) => serde_json::from_slice(&json).map(Some).map_err(|error| {
            refusal(&input::name_of(&path), &error.to_string(), "export again, or remove it to have the types inferred")
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(unreadable(&input::name_of(&path), error)),
    }
}

pub(super) fn about_file(name: &str, error: TableReadError) -> TableError {
    match error {
        TableReadError::Io(error) => unreadable(name, error).into(),
        TableReadError::Refused { message, remedy } => refusal(name, &message, &remedy).into(),
        TableReadError::Ambiguous { message, remedy, choices } => {
            TableError { error: refusal(name, &message, &remedy), choices }
        }
    }
}

fn refusal(name: &str, message: &str, remedy: &str) -> CliError {
    CliError::with_help(Failure::new(Code::BadRequest, format!("{name}: {message}")), remedy)
}

/// Runs a call of `parquet` or `calamine`, whose decoders panic on some damaged files. A panic is not our bug here,
/// so a hook reports the file as bad input and ends the process.
fn exit_on_panic<T>(name: &str, decode: impl FnOnce() -> T) -> T {
    let name = name.to_owned();
    let decoder = thread::current().id();
    let previous = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        if thread::current().id() != decoder {
            output::say(&panic.to_string());
            meridian_env::real::abort();
        }
        let message = format!("the file is corrupt: {}", panic.payload_as_str().unwrap_or("a page cannot be decoded"));
        let error = refusal(&name, &message, "write or copy it again; rows before the damage may be stored");
        output::say(&error.render());
        std::process::exit(error.exit_code().into());
    }));
    let decoded = decode();
    panic::set_hook(previous);
    decoded
}

/// A file that counts the bytes that are read from it.
struct MeteredFile {
    file: FileRange,
    meter: Meter,
}

impl ReadAt for MeteredFile {
    fn size(&self) -> u64 {
        self.meter.total().unwrap_or_default()
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.meter.set(self.size().min(self.meter.read() + buffer.len() as u64));
        self.file.read_exact_at(buffer, offset)
    }
}
