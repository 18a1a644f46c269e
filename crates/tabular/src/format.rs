//! Tells the format of a file from its name and its first bytes.

use std::fmt;
use std::path::Path;

/// A format that `import` reads.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FileFormat {
    /// InfluxDB's line protocol.
    LineProtocol,
    /// CSV with any delimiter, plain or as InfluxDB reads and writes it.
    Csv,
    /// One JSON object a line.
    JsonLines,
    /// Apache Parquet.
    Parquet,
}

impl FileFormat {
    /// Returns the format that the extension names, or else the one that `head`, the start of the unpacked file, looks
    /// like. In doubt that is line protocol.
    pub fn detect(path: &Path, head: &[u8]) -> Self {
        let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        match name.trim_end_matches(".gz").rsplit_once('.').map(|(_, extension)| extension) {
            _ if head.starts_with(b"PAR1\x15") => Self::Parquet,
            Some("parquet") => Self::Parquet,
            Some("csv" | "tsv") => Self::Csv,
            Some("jsonl" | "ndjson" | "json") => Self::JsonLines,
            Some("lp") => Self::LineProtocol,
            _ => Self::of_text(String::from_utf8_lossy(head).trim_start_matches('\u{feff}').trim_start()),
        }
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
        })
    }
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
            ("-", "sep=;\ntime;v", Csv),
            ("-", "\u{feff}{ \"time\":1}", JsonLines),
        ] {
            assert_eq!(FileFormat::detect(Path::new(name), head.as_bytes()), format, "{head}");
        }
    }
}
