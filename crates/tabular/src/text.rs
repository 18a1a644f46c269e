//! Reads rows from CSV and JSON Lines, in memory that does not grow with the rows.
//!
//! A source splits the text into records under headers. The first pass over them infers types and the spelling of
//! times, and refuses an ambiguous file before any row is out. The second pass converts. The files in `testdata` pin
//! the rules case by case.

mod census;
mod csv;
mod fields;
mod input;
mod json;
mod record;
mod table;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, Read};

use self::csv::{CsvDialect, CsvSource};
use self::fields::FieldTable;
use self::input::TextInput;
use self::json::JsonSource;
use self::record::{Record, RecordSource, SourceEvent, TableHeader};
use self::table::TablePlan;
use crate::mapping::check_flags;
use crate::{ColumnMapping, FileFormat, ImportOptions, NumberedRow, RowReader, TableReadError};

/// Limit on the columns of one table.
const COLUMNS_MAX: usize = 4_096;
/// Limit on the columns of all distinct headers of a file, and on its distinct fields.
const FILE_COLUMNS_MAX: usize = 100_000;

/// Reader of CSV or JSON Lines.
pub struct TextReader {
    source: Box<dyn RecordSource>,
    record: Record,
    /// Index in `tables` of each distinct header. An answer of Flux repeats few headers many times.
    headers: BTreeMap<TableHeader, usize>,
    tables: Vec<TablePlan>,
    current: usize,
    fields: FieldTable,
    mapping: ColumnMapping,
}

impl TextReader {
    /// Reads the whole text to infer its mapping. Each call of `open` must give the same bytes from their start.
    pub fn open(
        format: FileFormat,
        open: &mut dyn FnMut() -> io::Result<Box<dyn Read + Send>>,
        options: &ImportOptions,
    ) -> Result<Self, TableReadError> {
        let encoding = options.text.encoding.as_deref();
        let mut input = TextInput::new(open()?, encoding)?;
        let source: Box<dyn RecordSource> = match format {
            FileFormat::Csv => Box::new(CsvSource::new(CsvDialect::sniff(&mut input, options)?, input)),
            FileFormat::JsonLines => JsonSource::find_keys(input, options)?.restart(TextInput::new(open()?, encoding)?),
            other => return Err(TableReadError::refused(format!("{other} is no text table"), "check --format")),
        };
        let mut reader = Self {
            source,
            record: Record::default(),
            headers: BTreeMap::new(),
            tables: Vec::new(),
            current: 0,
            fields: FieldTable::default(),
            mapping: ColumnMapping::default(),
        };
        reader.observe(options)?;
        reader.settle(options)?;
        reader.source = reader.source.restart(TextInput::new(open()?, encoding)?);
        Ok(reader)
    }

    fn observe(&mut self, options: &ImportOptions) -> Result<(), TableReadError> {
        let mut columns = 0;
        while let Some(event) = self.source.next(&mut self.record)? {
            match event {
                SourceEvent::Header(header) => {
                    self.current = self.headers.get(&header).copied().unwrap_or(self.tables.len());
                    if self.current == self.tables.len() {
                        columns += header.columns.len();
                        check_count("columns in one table", header.columns.len(), COLUMNS_MAX)?;
                        check_count("columns in all tables", columns, FILE_COLUMNS_MAX)?;
                        self.tables.push(TablePlan::new(&header, options)?);
                        self.headers.insert(header, self.current);
                    }
                }
                SourceEvent::Row => self.tables[self.current].observe(&self.record, &mut self.fields)?,
                SourceEvent::BadRow(_) => {}
            }
        }
        Ok(())
    }

    /// Ends the inference, and merges the mappings of all tables into one for the user.
    fn settle(&mut self, options: &ImportOptions) -> Result<(), TableReadError> {
        if !self.tables.is_empty() {
            let labels = self.headers.keys().flat_map(|header| &header.columns).map(|column| &*column.label);
            let fields = self.fields.names().filter(|name| options.types.iter().any(|typed| typed.0 == *name));
            check_flags(&Vec::from_iter(BTreeSet::from_iter(labels.chain(fields))), options)?;
        }
        let mut notes = self.source.notes();
        self.fields.settle(options, self.source.usual_mark(), &mut notes)?;
        let mut columns = Vec::new();
        for (at, table) in self.tables.iter_mut().enumerate() {
            let mapping = table.settle(&self.fields)?;
            let is_shared = at == 0 || self.mapping.measurement == mapping.measurement;
            self.mapping.measurement = mapping.measurement.filter(|_| is_shared);
            if at == 0 {
                self.mapping.time_columns = mapping.time_columns;
            }
            columns.extend(mapping.columns);
            notes.extend(mapping.notes);
        }
        self.mapping.columns = distinct(columns);
        self.mapping.notes = distinct(notes);
        Ok(())
    }
}

impl RowReader for TextReader {
    fn mapping(&self) -> &ColumnMapping {
        &self.mapping
    }

    fn next_row(&mut self) -> Result<Option<NumberedRow>, TableReadError> {
        while let Some(event) = self.source.next(&mut self.record)? {
            let row = match event {
                SourceEvent::Header(header) => {
                    let known = self.headers.get(&header);
                    self.current = *known.ok_or_else(|| TableReadError::refused(CHANGED, "import it again"))?;
                    continue;
                }
                SourceEvent::Row => self.tables[self.current].convert(&self.record, &self.fields),
                SourceEvent::BadRow(reason) => Err(reason),
            };
            return Ok(Some((self.record.line, row)));
        }
        Ok(None)
    }
}

impl fmt::Debug for TextReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TextReader").field("mapping", &self.mapping).finish_non_exhaustive()
    }
}

/// Message for a column that the first pass has not seen.
const CHANGED: &str = "the file has changed while it was read";

fn check_count(things: &str, count: usize, limit: usize) -> Result<(), TableReadError> {
    if count <= limit {
        return Ok(());
    }
    Err(TableReadError::refused(format!("found {count} {things}, and the limit is {limit}"), "split the file"))
}

/// Keeps the first of equal items.
fn distinct<T: Ord + Clone>(mut items: Vec<T>) -> Vec<T> {
    let mut seen = BTreeSet::new();
    items.retain(|item| seen.insert(item.clone()));
    items
}
