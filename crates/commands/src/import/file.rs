//! One input of an import: its format, and a way to read it again. Plain line protocol is streamed. Any other stream is
//! spooled to a temporary file, because it is read twice or from its end. Calls block.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use meridian_dialect::line_protocol::{Directive, Lines, NoHeadCache, Precision, raw_lines};
use meridian_env::{Disk, Env, File, Open, real};
use meridian_tabular::{FileFormat, SUCCESS_FILE};

use crate::failure::CliError;
use crate::terminal::input::{self, Source, unreadable};
use crate::write::PIECE_BYTES;

/// Bytes at the start of a file by which its format is recognised.
const HEAD_BYTES: usize = 64 << 10;
/// Most lines of those bytes that are tried as line protocol.
const HEAD_LINES: usize = 32;
/// Extensions of the files that are taken from a folder whatever their content.
const DATA_EXTENSIONS: [&str; 11] = ["", "lp", "line", "txt", "csv", "tsv", "json", "jsonl", "ndjson", "parquet", "pq"];

/// A file, a pipe or stdin. A file holds no descriptor until it is read.
pub(super) struct InputFile {
    pub(super) path: PathBuf,
    /// The name in messages.
    pub(super) name: String,
    pub(super) format: FileFormat,
    /// The size, unless the input is streamed.
    pub(super) bytes: Option<u64>,
    pub(super) is_empty: bool,
    /// True if the name, the content or `--format` says that the file has rows.
    pub(super) is_data: bool,
    /// True for line protocol that begins with statements or context lines.
    pub(super) has_directives: bool,
    /// True if a database has written the file, so that even times in 1970 are nanoseconds.
    pub(super) is_exported: bool,
    content: FileContent,
}

/// The place from which an input is read.
enum FileContent {
    AtPath,
    Spooled(Arc<dyn File>),
    Streamed(Box<Source>),
}

impl InputFile {
    /// Reads the start of an input, and finds its format unless that is given.
    pub(super) fn inspect(env: &Env, path: &Path, given: Option<FileFormat>) -> Result<Self, CliError> {
        let name = input::name_of(path);
        let mut source = Source::open(&*env.disk, path).map_err(|error| unreadable(&name, error))?;
        if given.is_none_or(|format| format == FileFormat::LineProtocol) {
            source.prompt_on_terminal();
        }
        let head = source.peek(HEAD_BYTES).map_err(|error| error.about(&name))?;
        let is_line_protocol = begins_as_line_protocol(&head);
        let format = match given {
            _ if head.is_empty() => FileFormat::LineProtocol,
            Some(format) => format,
            None if is_line_protocol => FileFormat::LineProtocol,
            None => FileFormat::detect(path, &head),
        };
        let has_directives = format == FileFormat::LineProtocol
            && raw_lines(&head).any(|line| line.directive().is_some_and(|found| found != Directive::Unsupported));
        let mut bytes = source.meter().total();
        let content = if bytes.is_none() && format == FileFormat::LineProtocol && !has_directives {
            FileContent::Streamed(Box::new(source))
        } else if bytes.is_none() || (format == FileFormat::Parquet && source.is_gzip()) {
            let file = spool(env, source, &name)?;
            bytes = file.len().ok();
            FileContent::Spooled(file)
        } else {
            FileContent::AtPath
        };
        let extension = without_gz(path).extension().unwrap_or_default().to_ascii_lowercase();
        let has_data_name = DATA_EXTENSIONS.iter().any(|known| extension == *known);
        Ok(Self {
            path: path.to_owned(),
            name,
            format,
            bytes,
            is_empty: head.is_empty(),
            is_data: given.is_some() || has_data_name || is_line_protocol || format == FileFormat::Parquet,
            has_directives,
            is_exported: head.starts_with(b"# INFLUXDB EXPORT")
                || measurement_folder(path).is_some_and(|at| env.disk.status(&at.with_file_name(SUCCESS_FILE)).is_ok()),
            content,
        })
    }

    /// Opens an input that is not streamed, for reads at any offset.
    pub(super) fn open(&self, disk: &dyn Disk) -> Result<Arc<dyn File>, CliError> {
        match &self.content {
            FileContent::Spooled(file) => Ok(Arc::clone(file)),
            _ => disk.open(&self.path, Open::Read).map(Arc::from).map_err(|error| unreadable(&self.name, error)),
        }
    }

    /// Opens the input for its last pass.
    pub(super) fn into_source(self, disk: &dyn Disk) -> Result<Source, CliError> {
        match self.content {
            FileContent::Streamed(source) => Ok(*source),
            _ => self.open(disk).map(Source::of_file),
        }
    }
}

/// Returns the folder `MEASUREMENT` of a file that lies in `MEASUREMENT/date=DAY`, as those of an export do.
pub(super) fn measurement_folder(path: &Path) -> Option<PathBuf> {
    let path = std::path::absolute(path).ok()?;
    let partition = path.parent()?;
    partition.file_name()?.to_str()?.strip_prefix("date=")?;
    partition.parent().map(Path::to_owned)
}

/// Returns the measurement that a path suggests: the name of the file, or of the data set that the file is a part of.
pub(super) fn measurement_by_name(path: &Path) -> Option<String> {
    if input::is_stream(path) {
        return None;
    }
    let path = without_gz(&std::path::absolute(path).ok()?);
    let stem = path.file_stem()?.to_str()?;
    let mut folders = path.ancestors().skip(1).filter_map(|folder| folder.file_name()?.to_str()).peekable();
    let is_part = matches!(stem.as_bytes().strip_prefix(b"part"), Some([b'-' | b'.', b'0'..=b'9', ..]))
        || folders.peek().is_some_and(|folder| folder.contains('='));
    let data_set = folders.find(|folder| is_part && !folder.contains('='));
    Some(data_set.map_or(stem, |name| name.trim_end_matches(".parquet").trim_end_matches(".csv")).to_owned())
}

fn without_gz(path: &Path) -> PathBuf {
    let is_gz = path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("gz"));
    if is_gz { path.with_extension("") } else { path.to_owned() }
}

/// True if a file begins with a directive, or if at least half of its first lines are rows. Text in a table can read as
/// a row, so lines do not count if they may be a part of a quoted cell, or have a delimiter in their measurement.
fn begins_as_line_protocol(head: &[u8]) -> bool {
    let mut good = 0;
    let mut bad = 0;
    let mut start = 0;
    for line in raw_lines(head) {
        let text = &head[std::mem::replace(&mut start, line.end)..line.end];
        if bad == 0 && line.directive().is_some_and(|found| found != Directive::Unsupported) {
            return true;
        }
        match Lines::new(text, Precision::Nanos).next(&mut NoHeadCache) {
            None => {}
            Some(Ok(row)) if bad == 0 || !row.series.measurement.contains([';', '\t', '|']) => good += 1,
            Some(_) if good == 0 && text.contains(&b'"') => return false,
            Some(_) => bad += 1,
        }
        if good + bad == HEAD_LINES {
            break;
        }
    }
    good >= bad.max(1)
}

/// Copies a source to a private temporary file. The file has no name, so it goes with the process.
fn spool(env: &Env, mut source: Source, name: &str) -> Result<Arc<dyn File>, CliError> {
    let path = std::env::temp_dir().join(format!("meridian-import-{:016x}", env.rng.u64()));
    real::replace_text(&path, "", 0o600).map_err(not_spooled)?;
    let opened = env.disk.open(&path, Open::Write);
    let file = env.disk.remove(&path).and(opened).map_err(not_spooled)?;
    let mut piece = Vec::new();
    let mut offset = 0;
    loop {
        let is_end = source.fill(&mut piece, PIECE_BYTES).map_err(|error| error.about(name))?;
        file.write_at(&piece, offset).map_err(not_spooled)?;
        if is_end {
            return Ok(file.into());
        }
        offset += piece.len() as u64;
        piece.clear();
    }
}

fn not_spooled(error: impl Display) -> CliError {
    let message = format!("cannot copy the input to a temporary file: {error}");
    CliError::usage(message, "name a file instead of a pipe, or set TMPDIR to a folder with room for the input")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_measurement_is_named_after_its_file_or_data_set() {
        for path in ["cpu.csv", "a/cpu.CSV.GZ", "cpu/year=2026/day=1/data_0.parquet", "cpu.parquet/part-0.parquet"] {
            assert_eq!(measurement_by_name(Path::new(path)).as_deref(), Some("cpu"), "{path}");
        }
        assert_eq!(measurement_by_name(Path::new("a/part-list.csv")).as_deref(), Some("part-list"));
        assert_eq!(measurement_by_name(Path::new("-")), None);
    }

    #[test]
    fn line_protocol_is_known_by_its_first_lines() {
        for text in ["# a,b\n\nm,a=b v=1", "{m} v=1", "PAR1 v=1", "m,a\nm v=1", "# DDL\nCREATE DATABASE a"] {
            assert!(begins_as_line_protocol(text.as_bytes()), "{text}");
        }
        for text in [
            "Sampling rate=10\ntime,v\n1,2",
            "time,s\n1,\"\nm v=1\nm v=2\nm v=3\n\"",
            "time;message\n1;exit code=5",
            "Drop test results\ntime,v",
            "a,b\n# CONTEXT-DATABASE:a",
        ] {
            assert!(!begins_as_line_protocol(text.as_bytes()), "{text}");
        }
    }
}
