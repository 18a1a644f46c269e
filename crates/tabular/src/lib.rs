//! Reads and writes rows as files: CSV, annotated CSV, JSON Lines and Parquet. Also reads the JSON messages of
//! pipelines. Opens no file and knows no cluster: the caller hands in the bytes.

mod format;
mod json_message; // rows of one message of a broker
mod layout; // the folders and columns of an export
mod mapping; // the role of each column of an import
mod options;
mod parquet;
mod reader;
mod text; // reads CSV and JSON Lines
mod text_writer;
mod time;
mod value;

pub use self::parquet::{ParquetReader, ParquetWriter, ReadAt};
pub use format::FileFormat;
pub use json_message::{DecodedElement, JsonDecoder, JsonMapping, JsonPath, MessageRow};
pub use layout::{
    CsvSchema, FolderNames, INCOMPLETE_FILE, SCHEMA_FILE, SUCCESS_FILE, TIME_LABEL, TableSchema, TableWriteError,
    TableWriter, partition_name,
};
pub use mapping::{ColumnMapping, ColumnRole, MappedColumn};
pub use options::{AmbiguousTime, DateOrder, DecimalMark, ImportOptions, TextOptions, TimeOptions};
pub use reader::{NumberedRow, RowReader, TableReadError};
pub use text::TextReader;
pub use text_writer::{BYTE_ORDER_MARK, CsvWriter, LineProtocolWriter, escape_formulas, unescape_formulas};
