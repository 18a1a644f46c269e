//! One input of an import: its format, and a way to read it again. Plain line protocol is streamed. Any other stream is
//! spooled to a temporary file, because it is read twice or from its end. So are the members of a ZIP file. Calls
//! block.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use meridian_dialect::line_protocol::{Directive, Lines, NoHeadCache, Precision, raw_lines};
use meridian_env::{Disk, Env, Open};
use meridian_tabular::{
    FileFormat, ForeignFormat, ImportOptions, ReadAt as _, SUCCESS_FILE, ZipReader, without_packing,
};
use meridian_types::{Code, Failure};

use super::spool::Spool;
use super::table::about_file;
use crate::failure::CliError;
use crate::terminal::input::{self, FileRange, Source, unreadable};
use crate::write::PIECE_BYTES;

/// Bytes at the start of a file by which its format is recognised.
const HEAD_BYTES: usize = 64 << 10;
/// Most lines of those bytes that are tried as line protocol.
const HEAD_LINES: usize = 32;
/// Extensions of the files that are taken from a folder whatever their content.
const DATA_EXTENSIONS: &str = " lp line txt csv tsv json jsonl ndjson parquet pq xlsx xlsm xls ods zip";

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
    /// True if `--sheet` is not for this file, but for the workbooks among the other inputs.
    pub(super) ignores_sheet: bool,
    /// The path within its ZIP file.
    pub(super) member: Option<String>,
    /// The format of a file that cannot be imported.
    foreign: Option<ForeignFormat>,
    is_zip: bool,
    content: FileContent,
}

/// The place from which an input is read.
enum FileContent {
    AtPath,
    Spooled(FileRange),
    Streamed(Box<Source>),
}

impl InputFile {
    /// Reads the start of an input, and finds its format unless that is given.
    pub(super) fn inspect(env: &Env, path: &Path, given: Option<FileFormat>) -> Result<Self, CliError> {
        let name = input::name_of(path);
        let source = Source::open(&*env.disk, path).map_err(|error| unreadable(&name, error))?;
        if given.is_none_or(|format| format == FileFormat::LineProtocol) {
            source.prompt_on_terminal();
        }
        Self::of_source(env, (path, name), source, FileContent::AtPath, given)
    }

    /// Inspects a file that was unpacked from `zip`.
    pub(super) fn of_member(
        env: &Env,
        zip: &Self,
        member: &str,
        content: FileRange,
        given: Option<FileFormat>,
    ) -> Result<Self, CliError> {
        let place =
            (&*zip.path.join(member.trim_start_matches('/')), format!("{}/{}", zip.name, member.escape_debug()));
        let file = Self::of_source(env, place, Source::of_file(content.clone()), FileContent::Spooled(content), given)?;
        // Loggers give their tables many extensions, and ZIP files have prose beside them.
        let (stem, extension) = member.rsplit('/').next().unwrap_or(member).split_once('.').unwrap_or((member, ""));
        let is_prose = ["readme", "license", "licence"].iter().any(|name| stem.eq_ignore_ascii_case(name));
        let is_table = file.format == FileFormat::Csv
            && ["dat", "tab", "asc"].iter().any(|known| extension.eq_ignore_ascii_case(known));
        Ok(Self {
            member: Some(member.to_owned()),
            is_data: (file.is_data || is_table) && !is_prose,
            is_exported: file.is_exported && file.has_directives,
            ..file
        })
    }

    fn of_source(
        env: &Env,
        (path, name): (&Path, String),
        mut source: Source,
        content: FileContent,
        given: Option<FileFormat>,
    ) -> Result<Self, CliError> {
        let is_line_protocol = |head: &[u8]| {
            given.is_none_or(|format| format == FileFormat::LineProtocol) && begins_as_line_protocol(head)
        };
        let whole_lines = |head: &[u8]| memchr::memrchr(b'\n', head).unwrap_or(0);
        let head = source
            .peek(HEAD_BYTES, |head| is_line_protocol(&head[..whole_lines(head)]))
            .map_err(|error| error.about(&name))?;
        let is_line_protocol = is_line_protocol(&head) || is_line_protocol(&head[..whole_lines(&head)]);
        let format = match given {
            _ if head.is_empty() => FileFormat::LineProtocol,
            _ if FileFormat::is_zip(&head) => FileFormat::Workbook,
            Some(format) => format,
            None if is_line_protocol => FileFormat::LineProtocol,
            None => FileFormat::detect(path, &head),
        };
        let foreign = ForeignFormat::detect(&head).filter(|_| !is_line_protocol);
        let has_directives = format == FileFormat::LineProtocol
            && raw_lines(&head).any(|line| line.directive().is_some_and(|found| found != Directive::Unsupported));
        let mut bytes = source.meter().total();
        let is_indexed = matches!(format, FileFormat::Parquet | FileFormat::Workbook);
        let content = if foreign.is_some() || bytes.is_none() && format == FileFormat::LineProtocol && !has_directives {
            if bytes.is_none() { FileContent::Streamed(Box::new(source)) } else { content }
        } else if bytes.is_none() || is_indexed && source.is_packed() {
            let file = spool(env, source, &name)?;
            bytes = Some(file.size());
            FileContent::Spooled(file)
        } else {
            content
        };
        let extension = without_packing(path).extension().unwrap_or_default().to_ascii_lowercase();
        let has_data_name = DATA_EXTENSIONS.split(' ').any(|known| extension == *known);
        Ok(Self {
            path: path.to_owned(),
            name,
            format,
            bytes,
            is_empty: head.is_empty(),
            is_data: given.is_some() || has_data_name || is_line_protocol || format == FileFormat::Parquet,
            has_directives,
            ignores_sheet: false,
            is_exported: head.starts_with(b"# INFLUXDB EXPORT")
                || measurement_folder(path).is_some_and(|at| env.disk.status(&at.with_file_name(SUCCESS_FILE)).is_ok()),
            member: None,
            foreign,
            is_zip: FileFormat::is_zip(&head),
            content,
        })
    }

    /// Refuses a file of a format that is known and not read.
    pub(super) fn check_format(&self) -> Result<(), CliError> {
        let Some(ForeignFormat { description, remedy }) = self.foreign else { return Ok(()) };
        let message = format!("{} is {description}, which cannot be imported", self.name);
        Err(CliError::with_help(Failure::new(Code::BadRequest, message), remedy))
    }

    /// Opens a ZIP file. Returns `None` for a workbook, and for all other files.
    pub(super) fn open_zip(&self, disk: &dyn Disk) -> Result<Option<ZipReader>, CliError> {
        if !self.is_zip {
            return Ok(None);
        }
        let zip = ZipReader::open(Arc::new(self.open(disk)?)).map_err(|error| about_file(&self.name, error).error)?;
        Ok(Some(zip).filter(|zip| !zip.is_workbook()))
    }

    /// False for a member of a ZIP file that `--member` does not name.
    pub(super) fn is_selected(&self, options: &ImportOptions) -> bool {
        self.member.as_ref().is_none_or(|member| is_wanted(member, options))
    }

    /// True if both are members of one ZIP file.
    pub(super) fn is_beside(&self, other: &Self) -> bool {
        let zip =
            |file: &Self| Some(file.path.ancestors().nth(Path::new(file.member.as_ref()?).iter().count())?.to_owned());
        zip(self).is_some() && zip(self) == zip(other)
    }

    /// Opens an input that is not streamed, for reads at any offset.
    pub(super) fn open(&self, disk: &dyn Disk) -> Result<FileRange, CliError> {
        match &self.content {
            FileContent::Spooled(file) => Ok(file.clone()),
            _ => disk
                .open(&self.path, Open::Read)
                .map(|file| FileRange::whole(file.into()))
                .map_err(|error| unreadable(&self.name, error)),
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

/// True if `--member` is not given, or is the path or the name of this member of a ZIP file.
pub(super) fn is_wanted(member: &str, options: &ImportOptions) -> bool {
    options.member.as_ref().is_none_or(|wanted| Path::new(member).ends_with(wanted))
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
    let path = without_packing(&std::path::absolute(path).ok()?);
    let stem = path.file_stem()?.to_str()?;
    let mut folders = path.ancestors().skip(1).filter_map(|folder| folder.file_name()?.to_str()).peekable();
    let is_part = matches!(stem.as_bytes().strip_prefix(b"part"), Some([b'-' | b'.', b'0'..=b'9', ..]))
        || folders.peek().is_some_and(|folder| folder.contains('='));
    let data_set = folders.find(|folder| is_part && !folder.contains('='));
    Some(data_set.map_or(stem, |name| name.trim_end_matches(".parquet").trim_end_matches(".csv")).to_owned())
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

/// Copies a source to a temporary file.
fn spool(env: &Env, mut source: Source, name: &str) -> Result<FileRange, CliError> {
    let mut spool = Spool::create(env)?;
    let mut piece = Vec::new();
    loop {
        let is_end = source.fill(&mut piece, PIECE_BYTES).map_err(|error| error.about(name))?;
        spool.append(&piece)?;
        if is_end {
            return Ok(spool.since(0));
        }
        piece.clear();
    }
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
