//! Reads the files of an import as one input, so that small files share requests. One file is open at a time.

use std::iter::Enumerate;
use std::sync::Arc;

use meridian_env::Env;
use meridian_tabular::{ColumnMapping, FileFormat};
use parking_lot::Mutex;

use super::file::InputFile;
use super::overwrites::OverwriteDetector;
use super::plan::ImportPlan;
use super::table::TableReader;
use crate::failure::CliError;
use crate::terminal::input::Meter;
use crate::write::{LineReader, PieceReader, Section, position};

/// Most notes of one import.
const NOTES_MAX: usize = 20;

/// Reader of all files. Its lines are numbered by [`position`].
pub(super) struct ImportReader {
    env: Env,
    plan: ImportPlan,
    waiting: Enumerate<std::vec::IntoIter<InputFile>>,
    current: Option<OpenInput>,
    /// Bytes of the files before the current one.
    bytes_done: u64,
    meter: Meter,
    findings: Arc<Mutex<ImportFindings>>,
}

/// The file that is being read.
pub(super) struct OpenInput {
    pub(super) index: usize,
    pub(super) name: String,
    pub(super) format: FileFormat,
    /// The use of each column. Line protocol has none.
    pub(super) mapping: Option<ColumnMapping>,
    reader: Box<dyn PieceReader>,
    meter: Meter,
}

/// Observations about the tables that were read.
#[derive(Default)]
pub(super) struct ImportFindings {
    /// The distinct assumptions of the readers.
    pub(super) notes: Vec<String>,
    pub(super) overwrites: OverwriteDetector,
}

impl ImportReader {
    /// Makes the reader of a plan. Opens nothing yet.
    pub(super) fn new(env: &Env, mut plan: ImportPlan) -> Self {
        let meter = Meter::new(plan.files.iter().map(|file| file.bytes).sum());
        let waiting = std::mem::take(&mut plan.files).into_iter().enumerate();
        Self { env: env.clone(), plan, waiting, current: None, bytes_done: 0, meter, findings: Arc::default() }
    }

    /// Returns the counter of the bytes read from all files.
    pub(super) fn meter(&self) -> Meter {
        self.meter.clone()
    }

    /// Returns the findings, which grow as the files are read.
    pub(super) fn findings(&self) -> Arc<Mutex<ImportFindings>> {
        Arc::clone(&self.findings)
    }

    /// Returns the file of the last piece.
    pub(super) fn current(&self) -> Option<&OpenInput> {
        self.current.as_ref()
    }

    fn open(&self, index: usize, file: InputFile) -> Result<OpenInput, CliError> {
        let name = file.name.clone();
        let format = file.format;
        if format == FileFormat::LineProtocol {
            let now = (!file.is_exported).then(|| self.env.clock.wall());
            let routes = file.has_directives.then(|| Arc::clone(&self.plan.routing.routes));
            let source = file.into_source(&*self.env.disk)?;
            let meter = source.meter();
            let reader = LineReader::new(source, name.clone(), self.plan.precision, now).with_routes(routes);
            return Ok(OpenInput { index, name, format, mapping: None, meter, reader: Box::new(reader) });
        }
        let reader = TableReader::open(&*self.env.disk, &file, &self.plan.options)?;
        let mapping = reader.mapping().clone();
        let notes = &mut self.findings.lock().notes;
        for note in &mapping.notes {
            if notes.len() < NOTES_MAX && !notes.contains(note) {
                notes.push(note.clone());
            }
        }
        Ok(OpenInput { index, name, format, mapping: Some(mapping), meter: reader.meter(), reader: Box::new(reader) })
    }
}

impl PieceReader for ImportReader {
    fn next_piece(&mut self) -> Result<Option<Vec<Section>>, CliError> {
        loop {
            let Some(file) = &mut self.current else {
                let Some((index, file)) = self.waiting.next() else { return Ok(None) };
                self.current = Some(self.open(index, file)?);
                continue;
            };
            let Some(mut sections) = file.reader.next_piece()? else {
                self.bytes_done += file.meter.total().unwrap_or(file.meter.read());
                self.current = None;
                continue;
            };
            self.meter.set(self.bytes_done + file.meter.read());
            let overwrites = &mut self.findings.lock().overwrites;
            for (line, row) in sections.iter_mut().flat_map(|section| &mut section.verdicts) {
                *line = position(file.index, *line);
                if let (Ok(row), Some(_)) = (row, &file.mapping) {
                    overwrites.observe(*line, row);
                }
            }
            return Ok(Some(sections));
        }
    }
}
