//! Tells the format of a file from its name and its first bytes.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::time::looks_like_time;

/// First bytes of an xls workbook, and of other files of old office suites.
pub(crate) const COMPOUND_FILE_MAGIC: [u8; 8] = *b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1";

const CONVERT: &str = "convert it to CSV or Parquet first";
/// Formats that are known and not read: their first bytes, their name and the remedy.
const FOREIGN_FORMATS: [(&[u8], &str, &str); 21] = [
    (b"\xfd7zXZ\0", "compressed with xz", "unpack it on the way: xz -dc FILE | meridian import - --measurement NAME …"),
    (b"BZh", "compressed with bzip2", "unpack it on the way: bzip2 -dc FILE | meridian import - --measurement NAME …"),
    (
        b"\x04\x22\x4d\x18",
        "compressed with lz4",
        "unpack it on the way: lz4 -dc FILE | meridian import - --measurement NAME …",
    ),
    (b"7z\xbc\xaf\x27\x1c", "a 7z archive", "unpack it, and import its files"),
    (b"Rar!\x1a\x07", "a RAR archive", "unpack it, and import its files"),
    (b"ARROW1\0", "an Arrow (Feather) file", CONVERT),
    (b"FEA1", "a Feather file", CONVERT),
    (b"\xff\xff\xff\xff", "an Arrow stream", CONVERT),
    (b"Obj\x01", "an Avro file", CONVERT),
    (b"ORC\x0a", "an ORC file", CONVERT),
    (b"\x89HDF\r\n", "an HDF5 or NetCDF-4 file", CONVERT),
    (b"CDF\x01", "a NetCDF file", CONVERT),
    (b"CDF\x02", "a NetCDF file", CONVERT),
    (b"SQLite format 3\0", "an SQLite database", "export a table first: sqlite3 -csv -header FILE 'SELECT * FROM …'"),
    (b"\x93NUMPY", "a NumPy array", CONVERT),
    (b"MATLAB 5.0 MAT", "a MATLAB file", CONVERT),
    (b"TDSm", "a TDMS file", CONVERT),
    (b"\x16\xd1\x16\xd1", "a TSM file of InfluxDB", "export it with influx_inspect export, or use --from-influxdb"),
    (b"%PDF-", "a PDF document", CONVERT),
    (b"\x89PNG\r\n", "a PNG image", "name a file of rows"),
    (b"\xff\xd8\xff", "a JPEG image", "name a file of rows"),
];

/// A format that `import` reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileFormat {
    /// InfluxDB's line protocol.
    LineProtocol,
    /// CSV with any delimiter, plain or as InfluxDB reads and writes it.
    Csv,
    /// JSON objects: one a line, in an array, or within a document.
    JsonLines,
    /// Apache Parquet.
    Parquet,
    /// A workbook in xlsx, xls or ods. [`FileFormat::detect`] takes each ZIP file for one.
    Workbook,
}

/// A format that `import` knows by its first bytes, and does not read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ForeignFormat {
    /// The end of a sentence that begins with "the file is".
    pub description: &'static str,
    /// The way to a file that can be read.
    pub remedy: &'static str,
}

impl ForeignFormat {
    /// Recognises the start of an unpacked file.
    pub fn detect(head: &[u8]) -> Option<Self> {
        let text = String::from_utf8_lossy(&head[..head.len().min(256)]).to_lowercase();
        let text = text.trim_start_matches('\u{feff}').trim_start();
        let is_binary = head.contains(&0) || str::from_utf8(head).is_err_and(|error| error.error_len().is_some());
        let (description, remedy) = match FOREIGN_FORMATS.iter().find(|format| is_binary && head.starts_with(format.0))
        {
            Some((_, description, remedy)) => (*description, *remedy),
            None if head.get(257..262) == Some(b"ustar") && head.contains(&0) => {
                ("a tar archive", "unpack it, and import its files")
            }
            None if ["<!doctype html", "<html", "<table"].iter().any(|start| text.starts_with(start)) => (
                "an HTML page",
                "download the data itself, or open the page in a spreadsheet and save it as xlsx or CSV",
            ),
            None if text.starts_with("<?xml") => ("XML", CONVERT),
            None => return None,
        };
        Some(Self { description, remedy })
    }
}

/// Returns a path without the extension of gzip or zstd.
pub fn without_packing(path: &Path) -> PathBuf {
    let is_packed =
        path.extension().is_some_and(|own| ["gz", "zst", "zstd"].iter().any(|known| own.eq_ignore_ascii_case(known)));
    if is_packed { path.with_extension("") } else { path.to_owned() }
}

impl FileFormat {
    /// Returns the format that the extension names, or else the one that `head`, the start of the unpacked file, looks
    /// like. In doubt that is line protocol.
    pub fn detect(path: &Path, head: &[u8]) -> Self {
        match without_packing(path).extension().unwrap_or_default().to_ascii_lowercase().to_str() {
            _ if head.starts_with(b"PAR1\x15") => Self::Parquet,
            _ if Self::is_zip(head) || head.starts_with(&COMPOUND_FILE_MAGIC) => Self::Workbook,
            Some("parquet") => Self::Parquet,
            Some("csv" | "tsv") => Self::Csv,
            Some("jsonl" | "ndjson" | "json") => Self::JsonLines,
            Some("lp") => Self::LineProtocol,
            _ => Self::of_text(String::from_utf8_lossy(head).trim_start_matches('\u{feff}').trim_start()),
        }
    }

    /// True for the start of a ZIP file.
    pub fn is_zip(head: &[u8]) -> bool {
        head.starts_with(b"PK\x03\x04") || head.starts_with(b"PK\x05\x06")
    }

    fn of_text(text: &str) -> Self {
        let in_array = text.strip_prefix('[').unwrap_or(text).trim_start();
        if in_array.strip_prefix('{').is_some_and(|members| members.trim_start().starts_with('"')) {
            return Self::JsonLines;
        }
        if ["sep=", "#datatype", "#group,", "#constant"].iter().any(|start| text.starts_with(start)) {
            return Self::Csv;
        }
        // Each line of line protocol has an equals sign, and a header hardly ever has one.
        let lines = text.split(['\n', '\r']).map(str::trim).filter(|line| !line.starts_with('#'));
        if lines.clone().find(|line| line.contains('=')).is_some_and(looks_like_point) {
            return Self::LineProtocol;
        }
        // Details such as `Model=7` may stand above the rows of a table.
        let is_dated = |line: &str| !line.contains('=') && line.split([',', ';', '\t', '|', ' ']).any(looks_like_time);
        if has_aligned_columns(lines.clone()) || lines.clone().any(is_dated) {
            return Self::Csv;
        }
        let mut above = lines.take_while(|line| !line.contains('='));
        if above.any(|line| line.contains([',', ';', '\t', '|']) && !line.starts_with("CREATE DATABASE ")) {
            return Self::Csv;
        }
        Self::LineProtocol
    }
}

impl fmt::Display for FileFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::LineProtocol => "line protocol",
            Self::Csv => "CSV",
            Self::JsonLines => "JSON Lines",
            Self::Parquet => "Parquet",
            Self::Workbook => "workbook",
        })
    }
}

/// True if most lines have several cells, a number or a date among them, and no equals sign.
fn has_aligned_columns<'a>(lines: impl Iterator<Item = &'a str> + Clone) -> bool {
    let lines = lines.filter(|line| !line.is_empty());
    let is_number = |cell: &str| cell.starts_with(|first: char| first.is_ascii_digit() || first == '"');
    let is_row = |line: &&str| {
        let mut cells = line.split([' ', '\t', ',', ';']).filter(|cell| !cell.is_empty());
        !line.contains('=') && cells.clone().nth(1).is_some() && cells.any(is_number)
    };
    let (rows, all) = (lines.clone().filter(is_row).count(), lines.count());
    all > 1 && 2 * rows >= all
}

/// True for a name with tags, a space, and a field.
fn looks_like_point(line: &str) -> bool {
    let Some((series, fields)) = line.split_once(' ') else { return false };
    !series.contains([';', '\t'])
        && series.split(',').skip(1).all(|tag| tag.contains('='))
        && fields.split([' ', ',', ';', '\t']).next().is_some_and(|field| field.contains('='))
}

#[cfg(test)]
mod tests {
    use super::FileFormat::*;
    use super::*;

    #[test]
    fn name_decides_before_content() {
        for (name, head, format) in [
            ("a.CSV.gz", "m v=1", Csv),
            ("a.lp", "time,v", LineProtocol),
            ("a", "PAR1\x15", Parquet),
            ("-", "PAR1 v=1", LineProtocol),
            ("-", "", LineProtocol),
            ("-", "cut,off\nm v=1", LineProtocol),
            ("-", "# a, b\nCREATE DATABASE \"a,b\"\nm,a=b v=1\nx,y", LineProtocol),
            ("-", "Title\n\ntime;v\n1;a=b", Csv),
            ("a.zst", "date  v\n2026-03-04  1", Csv),
            ("a.txt", "Model=X\nSerial=1\nUnit=C\n\nDate,v\n2026-03-04 10:00,1", Csv),
            ("a.csv", "PK\x03\x04", Workbook),
            ("-", "sep=;\ntime;v", Csv),
            ("-", "\u{feff}{ \"time\":1}", JsonLines),
        ] {
            assert_eq!(FileFormat::detect(Path::new(name), head.as_bytes()), format, "{head}");
        }
    }
}
