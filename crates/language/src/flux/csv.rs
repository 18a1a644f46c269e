//! Annotated CSV, in which InfluxDB 2 answers. Tables of the same columns share a header.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::answer::PART_BYTES_MAX;
use crate::scalar::Kind;
use crate::table::{Column, Name, Table};

/// Form of the CSV that a client asks for.
#[derive(Clone, Debug)]
pub struct Dialect {
    /// True if names of columns are written.
    pub header: bool,
    /// Character between two values.
    pub delimiter: char,
    /// Rows above the header: `datatype`, `group` and `default`, in this order.
    pub annotations: Vec<String>,
}

impl Default for Dialect {
    fn default() -> Self {
        Self { header: true, delimiter: ',', annotations: Vec::new() }
    }
}

impl Dialect {
    /// Returns the table that ends an answer which has broken off. Clients know it by its header.
    pub fn error_table(&self, message: &str) -> Vec<u8> {
        let mut writer = Writer::new(self.clone());
        writer.out.extend_from_slice(b"\r\n");
        for annotation in &self.annotations {
            let value = match &**annotation {
                "datatype" => "string",
                "group" => "true",
                _ => "",
            };
            writer.row(&format!("#{annotation}"), std::iter::repeat_n(value.to_owned(), 2));
        }
        for row in [["error", "reference"], [message, ""]] {
            writer.row("", row.into_iter().map(str::to_owned));
        }
        writer.finish();
        writer.out
    }
}

/// Name of a result, and the columns of its tables: name, type, and whether it is part of the group key.
type Header = (String, Vec<(String, Kind, bool)>);

/// Writes tables, in parts of a bounded size.
#[derive(Debug)]
pub(crate) struct Writer {
    dialect: Dialect,
    pub(crate) out: Vec<u8>,
    /// The header under which the next rows belong.
    header: Option<Header>,
    is_empty: bool,
    /// Name of the last result, and the number of tables in it.
    result: (String, usize),
    /// Tables that are not written whole, with the names of their results.
    waiting: VecDeque<(Name, Arc<Table>)>,
    /// Number of rows of the first of them that are written.
    written: usize,
}

impl Writer {
    pub(crate) fn new(dialect: Dialect) -> Self {
        let (out, result, waiting) = (Vec::new(), (String::new(), 0), VecDeque::new());
        Self { dialect, out, header: None, is_empty: true, result, waiting, written: 0 }
    }

    /// Adds a table of a result to those that wait.
    pub(crate) fn push(&mut self, result: &Name, table: &Arc<Table>) {
        self.waiting.push_back((Arc::clone(result), Arc::clone(table)));
    }

    /// Writes the tables that wait. Returns false if the part is complete, whether or not some are left.
    pub(crate) fn write_waiting(&mut self) -> bool {
        while self.out.len() < PART_BYTES_MAX {
            let Some((result, table)) = self.waiting.pop_front() else { return true };
            let columns: Vec<_> = table.columns.iter().filter(|column| !column.name.starts_with('\0')).collect();
            if self.written == 0 {
                self.begin_table(&result, &columns, table.rows == 0);
            }
            self.write_rows(&result, &columns, table.rows);
            match self.written < table.rows {
                true => self.waiting.push_front((result, table)),
                false => self.written = 0,
            }
        }
        false
    }

    fn begin_table(&mut self, result: &str, columns: &[&Column], is_empty: bool) {
        if self.result.0 != result {
            self.result = (result.to_owned(), 0);
        }
        let number = self.result.1;
        self.result.1 += 1;
        let kinds = columns.iter().map(|column| (column.name.to_string(), column.kind, column.is_key)).collect();
        let header = Some((result.to_owned(), kinds));
        if self.header != header || is_empty {
            self.write_header(result, columns, is_empty.then_some(number));
            self.header = header.filter(|_| !is_empty);
        }
    }

    /// Writes at least one of the rows that are left, and more until the part is complete.
    fn write_rows(&mut self, result: &str, columns: &[&Column], rows: usize) {
        let has_default = self.dialect.annotations.iter().any(|name| name == "default");
        let (result, number) = (if has_default { "" } else { result }, self.result.1 - 1);
        for row in self.written..rows {
            let values = columns.iter().map(|column| column.get(row).to_string());
            self.row("", [result.to_owned(), number.to_string()].into_iter().chain(values));
            self.written += 1;
            if self.out.len() >= PART_BYTES_MAX {
                break;
            }
        }
    }

    fn write_header(&mut self, result: &str, columns: &[&Column], empty: Option<usize>) {
        if !std::mem::take(&mut self.is_empty) {
            self.out.extend_from_slice(b"\r\n");
        }
        for annotation in self.dialect.annotations.clone() {
            let (first, values): ([String; 2], Vec<String>) = match &*annotation {
                "datatype" => (
                    ["string".to_owned(), "long".to_owned()],
                    columns.iter().map(|column| datatype(column.kind).to_owned()).collect(),
                ),
                "group" => (
                    ["false".to_owned(), "false".to_owned()],
                    columns.iter().map(|column| column.is_key.to_string()).collect(),
                ),
                "default" => {
                    // The key of a table without rows stands here.
                    let key = |column: &&Column| match &column.cells {
                        crate::table::Cells::Same(value) if empty.is_some() && column.is_key => value.to_string(),
                        _ => String::new(),
                    };
                    let number = empty.map(|number| number.to_string()).unwrap_or_default();
                    ([result.to_owned(), number], columns.iter().map(key).collect())
                }
                _ => continue,
            };
            self.row(&format!("#{annotation}"), first.into_iter().chain(values));
        }
        if self.dialect.header {
            let names = columns.iter().map(|column| column.name.to_string());
            self.row("", ["result".to_owned(), "table".to_owned()].into_iter().chain(names));
        }
    }

    fn row(&mut self, first: &str, values: impl Iterator<Item = String>) {
        self.out.extend_from_slice(first.as_bytes());
        let mut delimiter = [0; 4];
        let delimiter = self.dialect.delimiter.encode_utf8(&mut delimiter).as_bytes();
        for value in values {
            self.out.extend_from_slice(delimiter);
            let starts_blank = value.starts_with(char::is_whitespace);
            if starts_blank || value.contains(['"', '\r', '\n', self.dialect.delimiter]) {
                self.out.extend_from_slice(format!("\"{}\"", value.replace('"', "\"\"")).as_bytes());
            } else {
                self.out.extend_from_slice(value.as_bytes());
            }
        }
        self.out.extend_from_slice(b"\r\n");
    }

    /// Ends the answer.
    pub(crate) fn finish(&mut self) {
        self.out.extend_from_slice(b"\r\n");
    }
}

fn datatype(kind: Kind) -> &'static str {
    match kind {
        Kind::Bool => "boolean",
        Kind::Int => "long",
        Kind::UInt => "unsignedLong",
        Kind::Float => "double",
        Kind::Time => "dateTime:RFC3339",
        Kind::Span => "duration",
        Kind::Text | Kind::Null => "string",
    }
}
