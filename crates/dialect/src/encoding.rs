//! Input that is not UTF-8 line protocol. UTF-16 is decoded, and files of other formats are recognised.

use std::io::{self, Read};

/// Bytes at the start of a body by which its format is recognised.
const START_BYTES: usize = 1 << 10;
/// Byte order marks of UTF-16. Windows PowerShell writes such files with `>`.
const LITTLE: [u8; 2] = [0xff, 0xfe];
const BIG: [u8; 2] = [0xfe, 0xff];

/// True if a body that starts with these bytes is UTF-16.
pub fn is_utf16(start: &[u8]) -> bool {
    start.starts_with(&LITTLE) || start.starts_with(&BIG)
}

/// Reads UTF-16 as UTF-8. Invalid units become U+FFFD. The input begins with a byte order mark.
#[derive(Debug)]
pub struct Utf16<R> {
    inner: R,
    is_big: Option<bool>,
    /// Bytes that are read but not decoded: half a unit, or half a pair of units.
    rest: Vec<u8>,
    /// Text that is decoded but not returned yet.
    ready: io::Cursor<Vec<u8>>,
}

impl<R: Read> Utf16<R> {
    /// Makes a reader for `inner`, without reading anything yet.
    pub fn new(inner: R) -> Self {
        Self { inner, is_big: None, rest: Vec::new(), ready: io::Cursor::default() }
    }

    /// Decodes the next piece. Returns false if there was none.
    fn step(&mut self) -> io::Result<bool> {
        let before = self.rest.len();
        let read = self.inner.by_ref().take(64 << 10).read_to_end(&mut self.rest)?;
        if before + read == 0 {
            return Ok(false);
        }
        let is_big = *self.is_big.get_or_insert_with(|| self.rest.starts_with(&BIG));
        let units = self.rest.as_chunks::<2>().0.iter().map(|unit| match is_big {
            true => u16::from_be_bytes([unit[0], unit[1]]),
            false => u16::from_le_bytes([unit[0], unit[1]]),
        });
        let mut units: Vec<u16> = units.collect();
        // The first half of a surrogate pair waits for the second, as long as more input comes.
        let waits = read > 0 && units.last().is_some_and(|last| (0xd800..0xdc00).contains(last));
        units.truncate(units.len() - usize::from(waits));
        let is_cut = read == 0 && self.rest.len() % 2 == 1;
        self.rest.drain(..if read == 0 { self.rest.len() } else { 2 * units.len() });
        let text = char::decode_utf16(units).map(|unit| unit.unwrap_or(char::REPLACEMENT_CHARACTER));
        let text: String = text.chain(is_cut.then_some(char::REPLACEMENT_CHARACTER)).collect();
        self.ready = io::Cursor::new(text.into_bytes());
        Ok(true)
    }
}

impl<R: Read> Read for Utf16<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            match self.ready.read(buffer)? {
                0 if !buffer.is_empty() && self.step()? => {}
                read => return Ok(read),
            }
        }
    }
}

/// Guesses the format of a body in which no line could be read, and returns advice for the user. `None` if the format
/// is not clear.
pub fn mistaken(body: &[u8]) -> Option<&'static str> {
    let start = &body[..body.len().min(START_BYTES)];
    const FORMS: [(&[u8], &str); 6] = [
        (b"\x28\xb5\x2f\xfd", "this is zstd: load it with `meridian import FILE --db NAME`"),
        (b"\xfd7zXZ\0", "this is xz: unpack it first, as in `xz -dc FILE | meridian import - --db DB`"),
        (b"BZh", "this is bzip2: unpack it first, as in `bzip2 -dc FILE | meridian import - --db DB`"),
        (b"PK\x03\x04", "this is a zip archive or a spreadsheet: load it with `meridian import FILE --db NAME`"),
        (b"PAR1", "this is Parquet: load it with `meridian import FILE --db NAME`"),
        (b"SQLite format 3\0", "this is a database of SQLite: turn its rows into line protocol first"),
    ];
    if let Some((_, help)) = FORMS.iter().find(|(magic, _)| start.starts_with(magic)) {
        return Some(help);
    }
    let text = String::from_utf8_lossy(start);
    let line = text.trim_start_matches('\u{feff}').trim_start().lines().next()?;
    if line.starts_with(['{', '[']) {
        return Some("this looks like JSON: load it with `meridian import FILE --db NAME --format jsonl`");
    }
    (line.contains([',', ';', '\t']) && !line.contains('='))
        .then_some("this looks like CSV: load it with `meridian import FILE --db NAME --format csv`")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(text: &str, to: fn(u16) -> [u8; 2]) -> Vec<u8> {
        std::iter::once(0xfeff).chain(text.encode_utf16()).flat_map(to).collect()
    }

    #[test]
    fn utf16_is_the_same_text() {
        // Longer than a piece, with characters of one, two, three and four bytes across its ends.
        let text: String = "cpu,host=날씨 v=1 é 😀\n".repeat(9_000);
        for bytes in [encoded(&text, u16::to_le_bytes), encoded(&text, u16::to_be_bytes)] {
            assert!(is_utf16(&bytes));
            let mut read = String::new();
            Utf16::new(&*bytes).read_to_string(&mut read).expect("text");
            assert!(read.strip_prefix('\u{feff}') == Some(&text), "{} of {} bytes", read.len(), text.len());
        }
    }

    #[test]
    fn what_is_cut_ends_with_a_mark() {
        for (bytes, expected) in
            [(&b"\xff\xfea\0b"[..], "\u{feff}a\u{fffd}"), (b"\xff\xfe\x3d\xd8", "\u{feff}\u{fffd}")]
        {
            let mut read = String::new();
            Utf16::new(bytes).read_to_string(&mut read).expect("text");
            assert_eq!(read, expected);
        }
    }

    #[test]
    fn what_is_no_line_protocol_is_named() {
        let named = |start: &[u8]| mistaken(start).map(|help| help.split(':').next().unwrap_or_default().to_owned());
        assert_eq!(named(b"\x28\xb5\x2f\xfd\x04").as_deref(), Some("this is zstd"));
        assert_eq!(named(b"time,host,usage\n1,a,2").as_deref(), Some("this looks like CSV"));
        assert_eq!(named("\u{feff}시간;값\r\n".as_bytes()).as_deref(), Some("this looks like CSV"));
        assert_eq!(named(b" [{\"time\": 1}]").as_deref(), Some("this looks like JSON"));
        assert_eq!(named(b"cpu,host=a usage=x"), None);
        assert_eq!(named(b""), None);
    }
}
