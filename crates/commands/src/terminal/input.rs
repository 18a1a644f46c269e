//! Reads a file, a pipe or stdin piece by piece, plain, gzip or zstd. Every call may block on a disk or a person, so
//! all of them are made in jobs of `Work`. Buffers no more than the caller asked for.

use std::io::{self, BufRead as _, IsTerminal as _, Read};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use flate2::read::MultiGzDecoder;
use meridian_dialect::encoding;
use meridian_env::{Disk, File, Open};
use meridian_tabular::{ReadAt, check_unpacked_size};
use meridian_types::{Code, Failure};

use crate::failure::CliError;
use crate::terminal::output;

/// First bytes of gzip. No UTF-8 text begins with them, because there the second byte never follows the first.
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// First bytes of a frame of zstd, and of the one that `pzstd` puts in front of it.
const ZSTD_MAGICS: [[u8; 4]; 2] = [[0x28, 0xb5, 0x2f, 0xfd], [0x50, 0x2a, 0x4d, 0x18]];
/// Most bytes that one read of a pipe returns.
const PIPE_BYTES: usize = 64 << 10;

/// Reason why the input cannot be read on.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    /// The file or the pipe fails.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The input begins as gzip, but is damaged or cut off.
    #[error("the gzip file is truncated or corrupt: {0}")]
    Gzip(io::Error),
    /// The same for zstd.
    #[error("the zstd file is truncated or corrupt: {0}")]
    Zstd(io::Error),
    /// The input unpacks to more than its limit.
    #[error("{0}")]
    TooLarge(String),
}

impl ReadError {
    /// Makes the error of a command that cannot read the input `name`.
    pub(crate) fn about(self, name: &str) -> CliError {
        let message = format!("cannot read {name}: {self}");
        match self {
            Self::Io(_) => CliError::usage(message, "specify a readable file, or - for stdin"),
            Self::Gzip(_) => CliError::with_help(Failure::new(Code::BadRequest, message), format!("gzip -t {name}")),
            Self::Zstd(_) => CliError::with_help(Failure::new(Code::BadRequest, message), format!("zstd -t {name}")),
            Self::TooLarge(_) => {
                CliError::with_help(Failure::new(Code::OverLimit, message), "unpack it first with zstd -d")
            }
        }
    }
}

/// As [`ReadError::about`], for an error that may have passed through [`Read`].
pub(crate) fn unreadable(name: &str, error: io::Error) -> CliError {
    error.downcast().unwrap_or_else(ReadError::Io).about(name)
}

/// Returns the name of an input in messages.
pub(crate) fn name_of(path: &Path) -> String {
    if path == Path::new("-") { "the input".to_owned() } else { path.display().to_string() }
}

/// True for an input that can be read only once: stdin, a pipe or a device.
pub(crate) fn is_stream(path: &Path) -> bool {
    path == Path::new("-") || path.metadata().is_ok_and(|found| !found.is_file() && !found.is_dir())
}

/// Progress of a source, in bytes of the file before it is unpacked. Clones share the counter, and any thread can read
/// it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Meter {
    read: Arc<AtomicU64>,
    total: Option<u64>,
}

impl Meter {
    /// Makes a meter for an input of `total` bytes.
    pub(crate) fn new(total: Option<u64>) -> Self {
        Self { total, ..Self::default() }
    }

    /// Sets the bytes read so far.
    pub(crate) fn set(&self, read: u64) {
        self.read.store(read, Ordering::Relaxed);
    }

    /// Returns the bytes read so far.
    pub(crate) fn read(&self) -> u64 {
        self.read.load(Ordering::Relaxed)
    }

    /// Returns the size of the whole file, if it is known.
    pub(crate) fn total(&self) -> Option<u64> {
        self.total
    }
}

/// A part of an open file, or all of it. Reads go on from its start.
#[derive(Clone)]
pub(crate) struct FileRange {
    file: Arc<dyn File>,
    /// Ends at `u64::MAX` for a whole file, which may grow.
    range: Range<u64>,
}

impl FileRange {
    pub(crate) fn new(file: Arc<dyn File>, range: Range<u64>) -> Self {
        Self { file, range }
    }

    pub(crate) fn whole(file: Arc<dyn File>) -> Self {
        Self::new(file, 0..u64::MAX)
    }
}

impl Read for FileRange {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = (self.range.end - self.range.start).min(buffer.len() as u64) as usize;
        self.file.read_at(&mut buffer[..count], self.range.start).inspect(|read| self.range.start += *read as u64)
    }
}

impl ReadAt for FileRange {
    fn size(&self) -> u64 {
        if self.range.end == u64::MAX { self.file.len().unwrap_or_default() } else { self.range.end - self.range.start }
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buffer, self.range.start.saturating_add(offset))
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Packing {
    Gzip,
    Zstd,
}

/// The bytes of an input, before they are unpacked or decoded.
struct Raw {
    bytes: Box<dyn Read + Send>,
    meter: Meter,
}

impl Read for Raw {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let n = self.bytes.read(buffer)?;
        self.meter.read.fetch_add(n as u64, Ordering::Relaxed);
        Ok(n)
    }
}

/// An input file or stdin. Gzip and zstd are unpacked and UTF-16 decoded on the way. All are recognised by the first
/// bytes, not by the name of the file.
pub(crate) struct Source {
    meter: Meter,
    is_stdin: bool,
    packing: Option<Packing>,
    unpacked_bytes: u64,
    /// Set until the first bytes have been looked at.
    raw: Option<Raw>,
    unpacked: Box<dyn Read + Send>,
}

impl Source {
    /// Opens the file at `path`, or stdin if that is `-`. Reads nothing yet.
    pub(crate) fn open(disk: &dyn Disk, path: &Path) -> io::Result<Self> {
        if path == Path::new("-") {
            return Ok(Self { is_stdin: true, ..Self::of_stream(io::stdin()) });
        }
        if is_stream(path) {
            #[expect(clippy::disallowed_methods, reason = "Disk reads at offsets, which a pipe does not have")]
            return std::fs::File::open(path).map(Self::of_stream);
        }
        Ok(Self::of_file(FileRange::whole(disk.open(path, Open::Read)?.into())))
    }

    /// Reads an open file from its start.
    pub(crate) fn of_file(file: FileRange) -> Self {
        Self::new(Meter::new(Some(file.size())), Box::new(file))
    }

    /// As [`Source::of_file`], and counts the bytes from zero on `meter`.
    pub(crate) fn of_metered_file(file: FileRange, meter: &Meter) -> Self {
        meter.set(0);
        Self::new(meter.clone(), Box::new(file))
    }

    #[cfg(test)]
    pub(crate) fn of_bytes(bytes: Vec<u8>) -> Self {
        Self::new(Meter::new(Some(bytes.len() as u64)), Box::new(io::Cursor::new(bytes)))
    }

    /// Reads a stream of unknown size.
    pub(crate) fn of_stream(stream: impl Read + Send + 'static) -> Self {
        Self::new(Meter::new(None), Box::new(stream))
    }

    fn new(meter: Meter, bytes: Box<dyn Read + Send>) -> Self {
        let raw = Some(Raw { bytes, meter: meter.clone() });
        Self { meter, is_stdin: false, packing: None, unpacked_bytes: 0, raw, unpacked: Box::new(io::empty()) }
    }

    /// Tells a person at a terminal that the command waits for input.
    pub(crate) fn prompt_on_terminal(&self) {
        if self.is_stdin && io::stdin().is_terminal() {
            output::say("Enter line protocol, and end with Ctrl-D.");
        }
    }

    /// True if the bytes read so far were gzip or zstd.
    pub(crate) fn is_packed(&self) -> bool {
        self.packing.is_some()
    }

    /// True if another program may still be writing the input.
    pub(crate) fn is_live(&self) -> bool {
        self.meter.total().is_none()
    }

    /// Returns the counter of bytes read.
    pub(crate) fn meter(&self) -> Meter {
        self.meter.clone()
    }

    /// Appends `more` bytes to `body`, fewer only at the end of the input. Returns true at the end.
    pub(crate) fn fill(&mut self, body: &mut Vec<u8>, more: usize) -> Result<bool, ReadError> {
        let read = self.by_ref().take(more as u64).read_to_end(body);
        Ok(read.map_err(|error| error.downcast().unwrap_or_else(ReadError::Io))? < more)
    }

    /// As [`Source::fill`], but returns as soon as a pipe has given any bytes.
    pub(crate) fn fill_some(&mut self, body: &mut Vec<u8>, more: usize) -> Result<bool, ReadError> {
        if !self.is_live() {
            return self.fill(body, more);
        }
        let before = body.len();
        body.resize(before + more.min(PIPE_BYTES), 0);
        let read = loop {
            match self.read(&mut body[before..]) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => break read,
            }
        };
        body.truncate(before + read.as_ref().map_or(0, |read| *read));
        Ok(read.map_err(|error| error.downcast().unwrap_or_else(ReadError::Io))? == 0)
    }

    /// Returns the next `bytes` bytes without consuming them. They are fewer at the end of the input, or if a pipe
    /// pauses after a start that `is_enough`.
    pub(crate) fn peek(&mut self, bytes: usize, is_enough: impl Fn(&[u8]) -> bool) -> Result<Vec<u8>, ReadError> {
        let mut head = Vec::new();
        let mut is_end = false;
        while !is_end && head.len() < bytes && !is_enough(&head) {
            let more = bytes - head.len();
            is_end = self.fill_some(&mut head, more)?;
        }
        let rest = std::mem::replace(&mut self.unpacked, Box::new(io::empty()));
        // A terminal reports its end only once.
        self.unpacked = Box::new(io::Cursor::new(head.clone()).chain(rest.take(if is_end { 0 } else { u64::MAX })));
        Ok(head)
    }

    fn failed(&self, error: io::Error) -> io::Error {
        match self.packing {
            Some(Packing::Gzip) if is_damage(error.kind()) => io::Error::other(ReadError::Gzip(error)),
            Some(Packing::Zstd) if error.raw_os_error().is_none() => io::Error::other(ReadError::Zstd(error)),
            _ => error,
        }
    }

    fn look(&mut self, mut raw: Raw) -> io::Result<()> {
        let mut head = Vec::new();
        raw.by_ref().take(ZSTD_MAGICS[0].len() as u64).read_to_end(&mut head)?;
        let is_zstd = ZSTD_MAGICS.iter().any(|magic| head == magic);
        self.packing = head.starts_with(&GZIP_MAGIC).then_some(Packing::Gzip).or(is_zstd.then_some(Packing::Zstd));
        // A terminal reports its end only once.
        let rest = raw.take(if head.len() < ZSTD_MAGICS[0].len() { 0 } else { u64::MAX });
        let whole = io::Cursor::new(head).chain(rest);
        let mut unpacked: Box<dyn Read + Send> = match self.packing {
            Some(Packing::Gzip) => Box::new(MultiGzDecoder::new(whole)),
            Some(Packing::Zstd) => Box::new(zstd::Decoder::new(whole)?),
            None => Box::new(whole),
        };
        let mut head = Vec::new();
        let read = unpacked.by_ref().take(2).read_to_end(&mut head);
        let is_utf16 = encoding::is_utf16(&head);
        let whole = io::Cursor::new(head).chain(unpacked);
        self.unpacked = if is_utf16 { Box::new(encoding::Utf16::new(whole)) } else { Box::new(whole) };
        read.map(drop)
    }
}

impl Read for Source {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(raw) = self.raw.take() {
            self.look(raw).map_err(|error| self.failed(error))?;
        }
        let read = self.unpacked.read(buffer).map_err(|error| self.failed(error))?;
        // Gzip cannot pack much tighter than the limit.
        if self.packing == Some(Packing::Zstd) {
            self.unpacked_bytes += read as u64;
            let packed_bytes = self.meter.total().unwrap_or(self.meter.read());
            check_unpacked_size(packed_bytes, self.unpacked_bytes)
                .map_err(|fault| io::Error::other(ReadError::TooLarge(fault)))?;
        }
        Ok(read)
    }
}

/// True if an error of unpacking means damaged bytes, and not a failed read.
fn is_damage(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::InvalidInput | io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof)
}

/// Reads one line from stdin, and returns it without its newline.
pub(crate) fn line() -> io::Result<String> {
    let mut line = String::new();
    io::stdin().lock().read_line(&mut line)?;
    Ok(line.trim_end_matches(['\n', '\r']).to_owned())
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::Compression;
    use flate2::write::GzEncoder;
    use meridian_env::Rng;
    use meridian_env::sim::SimHost;

    use super::*;

    const PATH: &str = "points.txt";

    fn source(bytes: &[u8]) -> Source {
        let disk = SimHost::new("cli", &Rng::from_seed(1)).env_inline().disk;
        let path = Path::new(PATH);
        disk.open(path, Open::Create).and_then(|file| file.write_at(bytes, 0)).expect("written");
        assert!(Source::open(&*disk, Path::new("absent.txt")).is_err());
        Source::open(&*disk, path).expect("opened")
    }

    fn gzip(text: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(text).expect("a Vec takes everything");
        encoder.finish().expect("a Vec takes everything")
    }

    /// Reads the whole source in pieces of `piece` bytes.
    fn all(mut source: Source, piece: usize) -> Result<Vec<u8>, ReadError> {
        let mut body = Vec::new();
        while !source.fill(&mut body, piece)? {}
        Ok(body)
    }

    #[test]
    fn a_file_comes_in_pieces_and_its_end_is_told() {
        let mut source = source(b"abcdefg");
        let meter = source.meter();
        assert_eq!((meter.read(), meter.total()), (0, Some(7)));
        let mut body = b"<".to_vec();
        assert!(!source.fill(&mut body, 4).expect("read"));
        assert_eq!((&*body, meter.read()), (&b"<abcd"[..], 4));
        assert!(source.fill(&mut body, 4).expect("read"));
        assert_eq!((&*body, meter.read()), (&b"<abcdefg"[..], 7));
    }

    #[test]
    fn gzip_is_known_by_its_bytes_and_may_have_several_members() {
        for piece in [1, 7, 1 << 20] {
            assert_eq!(all(source(b""), piece).expect("nothing"), b"");
            assert_eq!(all(source(b"\x1f"), piece).expect("as it is"), b"\x1f");
            assert_eq!(all(source(&gzip(b"m f=1\n")), piece).expect("whole"), b"m f=1\n");
            let two = [gzip(b"m f=1\n"), gzip(b"m f=2\n")].concat();
            assert_eq!(all(source(&two), piece).expect("whole"), b"m f=1\nm f=2\n");
        }
    }

    #[test]
    fn zstd_is_unpacked_and_never_cut_off_silently() {
        let whole = zstd::encode_all(&b"m f=1\n"[..], 1).unwrap();
        assert_eq!(all(source(&whole.repeat(2)), 5).unwrap(), b"m f=1\nm f=1\n");
        for len in 4..whole.len() {
            assert!(matches!(all(source(&whole[..len]), 64), Err(ReadError::Zstd(_))), "cut at {len}");
        }
    }

    #[test]
    fn damaged_gzip_is_no_end() {
        let whole = gzip(&b"m f=1\n".repeat(100));
        for len in 2..whole.len() {
            assert!(matches!(all(source(&whole[..len]), 64), Err(ReadError::Gzip(_))), "cut at {len}");
        }
        let mut wrong = whole.clone();
        let crc = wrong.len() - 6;
        wrong[crc] ^= 1;
        assert!(matches!(all(source(&wrong), 64), Err(ReadError::Gzip(_))));
        assert!(matches!(all(source(&[whole, b"more".to_vec()].concat()), 64), Err(ReadError::Gzip(_))));
    }
}
