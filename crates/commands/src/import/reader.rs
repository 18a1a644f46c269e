//! Reads the files of an import as one input, so that small files share requests. One file is open at a time.

use std::iter::Enumerate;
use std::sync::Arc;

use meridian_env::Env;
use meridian_tabular::{ColumnMapping, FileFormat};
use parking_lot::Mutex;

use super::file::InputFile;
use super::findings::TableFindings;
use super::plan::ImportPlan;
use super::table::TableReader;
use crate::failure::CliError;
use crate::terminal::input::Meter;
use crate::write::{FileLine, LineReader, PieceReader, Section, position};

/// Reader of all files. Its lines are numbered by [`position`].
pub(super) struct ImportReader {
    env: Env,
    plan: ImportPlan,
    waiting: Enumerate<std::vec::IntoIter<InputFile>>,
    current: Option<OpenInput>,
    /// Bytes of the files before the current one.
    bytes_done: u64,
    meter: Meter,
    findings: Arc<Mutex<TableFindings>>,
}

/// The file that is being read.
pub(super) struct OpenInput {
    pub(super) index: usize,
    pub(super) name: String,
    pub(super) format: FileFormat,
    reader: InputReader,
    meter: Meter,
}

enum InputReader {
    Lines(Box<LineReader>),
    Table(Box<TableReader>),
}

impl OpenInput {
    /// Returns the use of each column. Line protocol has none.
    pub(super) fn mapping(&self) -> Option<&ColumnMapping> {
        match &self.reader {
            InputReader::Lines(_) => None,
            InputReader::Table(reader) => Some(reader.mapping()),
        }
    }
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
    pub(super) fn findings(&self) -> Arc<Mutex<TableFindings>> {
        Arc::clone(&self.findings)
    }

    /// Returns the file of the last piece.
    pub(super) fn current(&self) -> Option<&OpenInput> {
        self.current.as_ref()
    }

    fn open(&mut self, index: usize, file: InputFile) -> Result<OpenInput, CliError> {
        let name = file.name.clone();
        let format = file.format;
        if format == FileFormat::LineProtocol {
            let now = (!file.is_exported).then(|| self.env.clock.wall());
            let routes = file.has_directives.then(|| Arc::clone(&self.plan.routing.routes));
            let source = file.into_source(&*self.env.disk)?;
            let meter = source.meter();
            let reader = LineReader::new(source, name.clone(), self.plan.precision, now).with_routes(routes);
            return Ok(OpenInput { index, name, format, meter, reader: InputReader::Lines(Box::new(reader)) });
        }
        let reader = match self.plan.tables.open.iter().position(|open| open.0 == index) {
            Some(at) => self.plan.tables.open.swap_remove(at).1,
            None => {
                TableReader::open(&*self.env.disk, &file, &self.plan.tables.options).map_err(|refusal| refusal.error)?
            }
        };
        self.findings.lock().add_table(reader.mapping(), &self.plan.tables.options);
        Ok(OpenInput { index, name, format, meter: reader.meter(), reader: InputReader::Table(Box::new(reader)) })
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
            let piece = match &mut file.reader {
                InputReader::Lines(reader) => reader.next_piece()?,
                InputReader::Table(reader) => reader.next_piece()?.map(|piece| {
                    let mut findings = self.findings.lock();
                    findings.empty += piece.empty;
                    for (line, cell) in piece.bad_cells {
                        findings.add_bad_cell(
                            cell,
                            line.map(|line| FileLine::at(position(file.index, line), &self.plan.names)),
                        );
                    }
                    vec![piece.section]
                }),
            };
            let Some(mut sections) = piece else {
                self.bytes_done += file.meter.total().unwrap_or(file.meter.read());
                self.current = None;
                continue;
            };
            self.meter.set(self.bytes_done + file.meter.read());
            for (line, _) in sections.iter_mut().flat_map(|section| &mut section.verdicts) {
                *line = position(file.index, *line);
            }
            return Ok(Some(sections));
        }
    }

    fn is_live(&self) -> bool {
        matches!(&self.current, Some(OpenInput { reader: InputReader::Lines(reader), .. }) if reader.is_live())
    }
}
