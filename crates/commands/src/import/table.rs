//! Reads one file of CSV, JSON Lines or Parquet piece by piece. Calls block.

use std::sync::Arc;
use std::{io, panic, thread};

use meridian_env::{Disk, File};
use meridian_tabular::{
    ColumnMapping, CsvSchema, FileFormat, ImportOptions, ParquetReader, ReadAt, RowReader, SCHEMA_FILE, TableReadError,
    TextReader,
};
use meridian_types::{Code, Failure};
use prost::Message as _;

use super::file::{InputFile, measurement_by_name, measurement_folder};
use crate::failure::CliError;
use crate::terminal::input::{self, Meter, Source, unreadable};
use crate::terminal::output;
use crate::write::{BATCH_LINES_DEFAULT, PIECE_BYTES, PieceReader, Section};

/// Largest description of exported CSV files.
const SCHEMA_BYTES_MAX: u64 = 16 << 20;

/// Reader of one table.
pub(super) struct TableReader {
    name: String,
    rows: Box<dyn RowReader>,
    meter: Meter,
    is_parquet: bool,
    /// Set once the rows have ended. An error waits here until the rows before it are returned.
    end: Option<Result<(), TableReadError>>,
}

impl TableReader {
    /// Maps the columns of a file. That takes a whole pass over text.
    pub(super) fn open(disk: &dyn Disk, input: &InputFile, options: &ImportOptions) -> Result<Self, CliError> {
        let file = input.open(disk)?;
        let options = ImportOptions {
            default_measurement: measurement_by_name(&input.path),
            schema: exported_schema(disk, input)?,
            ..options.clone()
        };
        let is_parquet = input.format == FileFormat::Parquet;
        let mut meter = Meter::new(input.bytes);
        let rows = if is_parquet {
            let file = Arc::new(MeteredFile { file, meter: meter.clone() });
            exit_on_panic(&input.name, || ParquetReader::open(file, &input.path, &options)).map(boxed)
        } else {
            let reopen = &mut || {
                let source = Source::of_file(Arc::clone(&file));
                meter = source.meter();
                Ok(Box::new(source) as Box<dyn io::Read + Send>)
            };
            TextReader::open(input.format, reopen, &options).map(boxed)
        };
        let rows = rows.map_err(|error| about_file(&input.name, error))?;
        Ok(Self { name: input.name.clone(), rows, meter, is_parquet, end: None })
    }

    /// Returns the use of each column.
    pub(super) fn mapping(&self) -> &ColumnMapping {
        self.rows.mapping()
    }

    /// Returns the counter of the bytes read.
    pub(super) fn meter(&self) -> Meter {
        self.meter.clone()
    }

    fn read_section(&mut self) -> Section {
        let mut verdicts = Vec::new();
        let mut bytes = 0;
        while self.end.is_none() && bytes < PIECE_BYTES && verdicts.len() < BATCH_LINES_DEFAULT as usize {
            match self.rows.next_row() {
                Ok(Some((line, row))) => {
                    bytes += row.as_ref().map_or_else(String::len, |row| row.encoded_len());
                    verdicts.push((line as usize, row));
                }
                end => self.end = Some(end.map(drop)),
            }
        }
        Section { database: None, verdicts }
    }
}

impl PieceReader for TableReader {
    fn next_piece(&mut self) -> Result<Option<Vec<Section>>, CliError> {
        match self.end.take() {
            Some(end) => end.map(|()| None).map_err(|error| about_file(&self.name, error)),
            None if self.is_parquet => Ok(Some(vec![exit_on_panic(&self.name.clone(), || self.read_section())])),
            None => Ok(Some(vec![self.read_section()])),
        }
    }
}

fn boxed(reader: impl RowReader + 'static) -> Box<dyn RowReader> {
    Box::new(reader)
}

/// Returns the description that an export has left for a CSV file.
fn exported_schema(disk: &dyn Disk, input: &InputFile) -> Result<Option<CsvSchema>, CliError> {
    let is_csv_file = input.format == FileFormat::Csv && !input::is_stream(&input.path);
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

fn about_file(name: &str, error: TableReadError) -> CliError {
    match error {
        TableReadError::Io(error) => unreadable(name, error),
        TableReadError::Refused { message, remedy } => refusal(name, &message, &remedy),
    }
}

fn refusal(name: &str, message: &str, remedy: &str) -> CliError {
    CliError::with_help(Failure::new(Code::BadRequest, format!("{name}: {message}")), remedy)
}

/// Runs a call of the `parquet` crate, whose decoders panic on some damaged pages. A panic is not our bug here,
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
        let message = format!("the file is damaged: {}", panic.payload_as_str().unwrap_or("a page cannot be decoded"));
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
    file: Arc<dyn File>,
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
