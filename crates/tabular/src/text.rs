//! Reads rows from CSV, JSON and the text of a sheet, in memory that does not grow with the rows.
//!
//! A source splits the text into records under headers. The first pass over them infers types and the spelling of
//! times. A further one follows only for changes of the clocks, or for a column of numbers and words. An ambiguous file
//! is refused before any row is out. The last pass converts. The files in `testdata` pin the rules case by case.

mod census;
mod csv;
mod fields;
mod input;
mod json;
mod margins;
mod mixed;
mod record;
mod table;
#[cfg(test)]
mod tests;
pub(crate) mod units;
mod wide;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, Read};

use self::csv::{CsvDialect, CsvSource};
use self::fields::FieldTable;
use self::input::TextInput;
use self::json::JsonSource;
use self::margins::TableMargins;
use self::record::{Record, RecordSource, SourceEvent, TableHeader};
use self::table::TablePlan;
use self::wide::{WideLayout, WideSource};
use crate::mapping::check_flags;
use crate::{ColumnMapping, FileFormat, ImportOptions, RowReader, RowVerdict, SheetText, TableReadError, TableRow};

/// Limit on the columns of one table.
const COLUMNS_MAX: usize = 4_096;
/// Limit on the columns of all distinct headers of a file, and on its distinct fields.
const FILE_COLUMNS_MAX: usize = 100_000;

/// Reader of CSV, JSON or a sheet.
pub struct TextReader {
    open: Box<dyn FnMut() -> Result<TextInput, TableReadError> + Send>,
    source: Box<dyn RecordSource>,
    record: Record,
    /// Index in `tables` of each distinct header. An answer of Flux repeats few headers many times.
    headers: BTreeMap<TableHeader, usize>,
    tables: Vec<TablePlan>,
    current: usize,
    fields: FieldTable,
    margins: TableMargins,
    mapping: ColumnMapping,
    has_distinct_times: bool,
}

/// Opens a text for one pass.
type PassOpener<'a> = dyn FnMut() -> Result<TextInput, TableReadError> + 'a;

impl TextReader {
    /// Reads the whole text to infer its mapping. Each call of `open` must give the same bytes from their start.
    pub fn new(
        format: FileFormat,
        mut open: impl FnMut() -> io::Result<Box<dyn Read + Send>> + Send + 'static,
        options: &ImportOptions,
    ) -> Result<Self, TableReadError> {
        let encoding = options.text.encoding.clone();
        let mut open = move || TextInput::new(open()?, encoding.as_deref());
        let mut reader = Self::infer_text(format, &mut open, options)?;
        reader.open = Box::new(open);
        Ok(reader)
    }

    /// As [`TextReader::new`], for a reader that is never rewound.
    pub fn open(
        format: FileFormat,
        open: &mut dyn FnMut() -> io::Result<Box<dyn Read + Send>>,
        options: &ImportOptions,
    ) -> Result<Self, TableReadError> {
        Self::infer_text(format, &mut || TextInput::new(open()?, options.text.encoding.as_deref()), options)
    }

    /// Reads the whole sheet to infer its mapping. The number of a row is the one that a spreadsheet shows.
    pub fn open_sheet(sheet: &SheetText, options: &ImportOptions) -> Result<Self, TableReadError> {
        if let Some(flag) = options.text.flags().find(|flag| matches!(*flag, "--delimiter" | "--encoding")) {
            return Err(TableReadError::refused(format!("{flag} does not apply to a workbook"), "leave it out"));
        }
        let text = sheet.text.clone();
        let mut open = move || {
            let mut input = TextInput::new(Box::new(io::Cursor::new(text.clone())), Some("utf-8"))?;
            input.counts_records = true;
            Ok(input)
        };
        let reader = open_csv(open()?, options).and_then(|source| Self::infer(source, &mut open, options));
        let mut reader = reader.map_err(|error| sheet.offer_others(error))?;
        let notes = sheet.notes(&reader.mapping);
        reader.mapping.notes.splice(..0, notes);
        reader.mapping.sheet = sheet.name_among_others();
        reader.open = Box::new(open);
        Ok(reader)
    }

    fn infer_text(
        format: FileFormat,
        open: &mut PassOpener<'_>,
        options: &ImportOptions,
    ) -> Result<Self, TableReadError> {
        let source = match format {
            FileFormat::Csv => open_csv(open()?, options)?,
            FileFormat::JsonLines => JsonSource::find_keys(open, options)?.restart(open()?),
            other => return Err(TableReadError::refused(format!("{other} is not a text table"), "check --format")),
        };
        Self::infer(source, open, options)
    }

    fn infer(
        source: Box<dyn RecordSource>,
        open: &mut PassOpener<'_>,
        options: &ImportOptions,
    ) -> Result<Self, TableReadError> {
        let mut reader = Self {
            open: Box::new(|| Err(io::Error::from(io::ErrorKind::NotSeekable).into())),
            source,
            record: Record::default(),
            headers: BTreeMap::new(),
            tables: Vec::new(),
            current: 0,
            fields: FieldTable::default(),
            margins: TableMargins::default(),
            mapping: ColumnMapping::default(),
            has_distinct_times: false,
        };
        reader.observe(options).map_err(|error| match (error, reader.source.further_tables()) {
            (TableReadError::Ambiguous { message, remedy, choices }, Some(advice)) => {
                TableReadError::ambiguous(message, format!("{remedy}; {advice}"), choices)
            }
            (error, _) => error,
        })?;
        let mut notes = reader.source.notes();
        notes.extend(reader.margins.notes(reader.source.header_remark()));
        if reader.choose_types(options)? {
            reader.source = reader.source.restart(open()?);
            reader.review()?;
        }
        reader.fields.settle(options, reader.source.usual_mark(), &mut notes)?;
        reader.merge_mappings(notes);
        reader.source = reader.source.restart(open()?);
        Ok(reader)
    }

    fn observe(&mut self, options: &ImportOptions) -> Result<(), TableReadError> {
        let mut columns = 0;
        while let Some(event) = self.source.next(&mut self.record)? {
            match event {
                SourceEvent::Header(header) => {
                    self.margins.observe_header();
                    self.current = self.headers.get(&header).copied().unwrap_or(self.tables.len());
                    if self.current == self.tables.len() {
                        columns += header.columns.len();
                        check_count("columns in one table", header.columns.len(), COLUMNS_MAX)?;
                        check_count("columns in all tables", columns, FILE_COLUMNS_MAX)?;
                        self.tables.push(TablePlan::new(&header, options)?);
                        self.headers.insert(header, self.current);
                    }
                }
                SourceEvent::Row => {
                    let table = &mut self.tables[self.current];
                    if table.observe(&self.record, &mut self.fields)? {
                        self.margins.observe_row(self.record.line)?;
                    } else if table.has_margins {
                        let has_numbers = self.fields.fields.iter().any(|field| field.census.numbers > 0);
                        self.margins.observe_names(&self.record, table.time_column(), has_numbers);
                        self.margins.observe_other(&self.record, Some(table.time_column()));
                    }
                }
                SourceEvent::WrongWidth(_) if self.tables[self.current].has_margins => {
                    self.margins.observe_other(&self.record, None);
                }
                SourceEvent::WrongWidth(_) | SourceEvent::BadRow(_) => {}
            }
        }
        Ok(())
    }

    /// Decides the types and the spelling of times. Returns true if a table needs a review.
    fn choose_types(&mut self, options: &ImportOptions) -> Result<bool, TableReadError> {
        if !self.tables.is_empty() {
            let labels = self.headers.keys().flat_map(|header| &header.columns).map(|column| &*column.label);
            let fields = self.fields.names().filter(|name| options.types.iter().any(|typed| typed.0 == *name));
            check_flags(&Vec::from_iter(BTreeSet::from_iter(labels.chain(fields))), options)?;
        }
        self.fields.choose_types(options, self.source.has_integers());
        self.tables.iter_mut().try_fold(false, |is_due, table| Ok(table.settle_times(&self.fields)? || is_due))
    }

    fn review(&mut self) -> Result<(), TableReadError> {
        while let Some(event) = self.next_record()? {
            if let SourceEvent::Row = event {
                self.tables[self.current].review(&self.record);
            }
        }
        self.tables.iter_mut().try_for_each(|table| table.settle_review(&mut self.fields))
    }

    /// Merges the mappings of all tables into one for the user.
    fn merge_mappings(&mut self, mut notes: Vec<String>) {
        let mut columns = Vec::new();
        for (at, table) in self.tables.iter_mut().enumerate() {
            let mapping = table.mapping(&self.fields);
            let is_shared = at == 0 || self.mapping.measurement == mapping.measurement;
            self.mapping.measurement = mapping.measurement.filter(|_| is_shared);
            self.has_distinct_times = table.take_proof() && at == 0;
            if at == 0 {
                self.mapping.time_columns = mapping.time_columns;
                self.mapping.time_choices = mapping.time_choices;
                self.mapping.has_only_dates = mapping.has_only_dates;
                self.mapping.omits_time_of_day = mapping.omits_time_of_day;
            }
            columns.extend(mapping.columns);
            notes.extend(mapping.notes);
        }
        self.mapping.columns = distinct(columns);
        self.mapping.notes = distinct(notes);
    }

    /// Reads the next record that is no header, in a pass after the first.
    fn next_record(&mut self) -> Result<Option<SourceEvent>, TableReadError> {
        loop {
            match self.source.next(&mut self.record)? {
                Some(SourceEvent::Header(header)) => {
                    let known = self.headers.get(&header);
                    self.current = *known.ok_or_else(|| TableReadError::refused(CHANGED, "import it again"))?;
                }
                other => return Ok(other),
            }
        }
    }
}

impl RowReader for TextReader {
    fn mapping(&self) -> &ColumnMapping {
        &self.mapping
    }

    fn read_row(&mut self, row: &mut TableRow) -> Result<Option<RowVerdict>, TableReadError> {
        while let Some(event) = self.next_record()? {
            row.begin(self.record.line);
            let (verdict, has_width) = match event {
                SourceEvent::BadRow(reason) => return Ok(Some(RowVerdict::Bad(reason))),
                SourceEvent::WrongWidth(reason) => (Some(RowVerdict::Bad(reason)), false),
                _ => (self.tables[self.current].convert(&self.record, &self.fields, row), true),
            };
            let table = &self.tables[self.current];
            let is_margin =
                || table.has_margins && self.margins.skips(&self.record, has_width.then(|| table.time_column()));
            if verdict == Some(RowVerdict::Good) || verdict.is_some() && !is_margin() {
                return Ok(verdict);
            }
        }
        Ok(None)
    }

    fn rewind(&mut self) -> Result<(), TableReadError> {
        self.source = self.source.restart((self.open)()?);
        self.tables.iter_mut().for_each(TablePlan::rewind);
        Ok(())
    }

    fn has_distinct_times(&self) -> bool {
        self.has_distinct_times
    }
}

fn open_csv(mut input: TextInput, options: &ImportOptions) -> Result<Box<dyn RecordSource>, TableReadError> {
    let mut dialect = CsvDialect::sniff(&mut input, options)?;
    let layout = WideLayout::find(&dialect.columns, options, &mut dialect.notes);
    let source = Box::new(CsvSource::new(dialect, input));
    Ok(match layout {
        Some(layout) => Box::new(WideSource::new(source, layout)),
        None => source,
    })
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
