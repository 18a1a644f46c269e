//! A window on the bytes of a text, with its line number and its encoding.
//!
//! Without `--encoding`, the first record that is not ASCII decides. If it is UTF-8, records that are not are bad rows.
//! Otherwise they are Windows-1252, unless they look like another script.

use std::borrow::Cow;
use std::io::{self, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use crate::reader::excerpt;
use crate::{FlagChoice, TableReadError};

const READ_BYTES: usize = 64 << 10;
/// Limit on the text of one row.
pub(super) const ROW_BYTES_MAX: usize = 16 << 20;
const ENCODING_REMEDY: &str = "name the encoding with --encoding, such as windows-1251, shift_jis, gbk or euc-kr";

pub(super) struct TextInput {
    source: Box<dyn Read + Send>,
    /// Converts to UTF-8 in front of the buffer.
    decoder: Option<Decoder>,
    encoding: Option<&'static Encoding>,
    buffer: Vec<u8>,
    start: usize,
    /// True if the window reaches the end of the text.
    pub(super) is_complete: bool,
    /// Number of the line at which the window begins.
    pub(super) line: u64,
    /// True if the line ends within a record are not counted, because its number is that of a row in a sheet.
    pub(super) counts_records: bool,
    pub(super) has_byte_order_mark: bool,
}

impl TextInput {
    pub(super) fn new(mut source: Box<dyn Read + Send>, label: Option<&str>) -> Result<Self, TableReadError> {
        let mut head = Vec::new();
        source.by_ref().take(READ_BYTES as u64).read_to_end(&mut head)?;
        if head.starts_with(b"PK\x03\x04") || head.starts_with(b"\xd0\xcf\x11\xe0") {
            return Err(TableReadError::refused("this is a workbook or a ZIP archive", "leave out --format"));
        }
        let has_byte_order_mark = head.starts_with(crate::BYTE_ORDER_MARK.as_bytes());
        let encoding = match (Encoding::for_bom(&head), label.map(find_encoding).transpose()?, &head[..]) {
            (Some((encoding, length)), ..) => {
                head.drain(..length);
                Some(encoding)
            }
            // The caller has converted UTF-16 that had a byte order mark.
            (_, Some(named), _) if [UTF_16LE, UTF_16BE].contains(&named) && !head.contains(&0) => Some(UTF_8),
            (_, None, [1..=255, 0, 1..=255, 0, ..]) => Some(UTF_16LE),
            (_, None, [0, 1..=255, 0, 1..=255, ..]) => Some(UTF_16BE),
            (_, named, _) => named,
        };
        let decoder = encoding.filter(|encoding| *encoding != UTF_8).map(Encoding::new_decoder_without_bom_handling);
        let source = Box::new(io::Cursor::new(head).chain(source));
        Ok(Self {
            source,
            decoder,
            encoding,
            buffer: Vec::new(),
            start: 0,
            is_complete: false,
            line: 1,
            counts_records: false,
            has_byte_order_mark,
        })
    }

    /// Returns an input of the first lines, and consumes nothing.
    pub(super) fn sample(&mut self) -> Result<Self, TableReadError> {
        while !self.is_complete && self.window().len() < 4 * READ_BYTES {
            self.extend()?;
        }
        let last_line_end = memchr::memrchr2(b'\n', b'\r', self.window()).filter(|_| !self.is_complete);
        let buffer = self.window()[..last_line_end.unwrap_or(self.window().len())].to_vec();
        Ok(Self { source: Box::new(io::empty()), decoder: None, buffer, start: 0, is_complete: true, ..*self })
    }

    pub(super) fn window(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    /// Doubles the window, so that scanning a long row again and again takes linear time.
    pub(super) fn extend(&mut self) -> Result<(), TableReadError> {
        self.buffer.drain(..std::mem::take(&mut self.start));
        if self.buffer.len() > ROW_BYTES_MAX {
            let message = format!("line {} is longer than the limit of {} MiB", self.line, ROW_BYTES_MAX >> 20);
            return Err(TableReadError::refused(message, "put each row on a line of its own"));
        }
        let kept = self.buffer.len();
        let wanted = kept.max(READ_BYTES).min(ROW_BYTES_MAX + 1 - kept);
        self.is_complete = self.source.by_ref().take(wanted as u64).read_to_end(&mut self.buffer)? < wanted;
        if let Some(decoder) = &mut self.decoder {
            let raw = self.buffer.split_off(kept);
            transcode(decoder, &raw, self.is_complete, &mut self.buffer);
        }
        Ok(())
    }

    /// Returns the length of the next line without its end, or `None` behind the last line.
    pub(super) fn peek_line(&mut self) -> Result<Option<usize>, TableReadError> {
        loop {
            let window = self.window();
            let length = line_length(window);
            if self.has_line_end(length) {
                return Ok((!window.is_empty()).then_some(length));
            }
            self.extend()?;
        }
    }

    /// True if the window shows all of the line end at this offset, which may be CRLF.
    pub(super) fn has_line_end(&self, at: usize) -> bool {
        self.is_complete || at + 1 < self.window().len()
    }

    /// Consumes so many bytes, and the line end behind them. Only a record with quotes may have line ends inside.
    pub(super) fn consume(&mut self, length: usize, may_span_lines: bool) {
        let window = self.window();
        let inside = &window[..if may_span_lines && !self.counts_records { length } else { 0 }];
        let breaks = memchr::memchr2_iter(b'\n', b'\r', inside);
        let lines = 1 + breaks.filter(|at| !window[*at..].starts_with(b"\r\n")).count();
        self.start += window.len().min(length + 1 + usize::from(window[length..].starts_with(b"\r\n")));
        self.line += lines as u64;
    }

    /// Consumes so many bytes, and counts no lines.
    pub(super) fn advance(&mut self, length: usize) {
        self.start += length;
    }

    /// Decodes the first bytes of the window. The inner error refuses only this row.
    pub(super) fn decode(&mut self, length: usize) -> Result<Result<Cow<'_, str>, String>, TableReadError> {
        let bytes = &self.buffer[self.start..self.start + length];
        if let Ok(text) = str::from_utf8(bytes) {
            if self.encoding.is_none() && !text.is_ascii() {
                self.encoding = Some(UTF_8);
            }
            return Ok(Ok(text.into()));
        }
        let encoding = *self.encoding.get_or_insert(WINDOWS_1252);
        if encoding != WINDOWS_1252 {
            return Ok(Err(format!("the text is not valid {}; --encoding names another encoding", encoding.name())));
        }
        if !is_western(bytes) {
            let message = format!("line {} is neither UTF-8 nor Western text in Windows-1252", self.line);
            return Err(TableReadError::ambiguous(message, ENCODING_REMEDY, likely_encodings(bytes)));
        }
        Ok(Ok(WINDOWS_1252.decode_without_bom_handling(bytes).0))
    }

    pub(super) fn note(&self) -> Option<String> {
        let is_guessed = self.decoder.is_none() && self.encoding == Some(WINDOWS_1252);
        is_guessed.then(|| "the text is read as Windows-1252; --encoding changes that".into())
    }
}

/// Returns the offset of the first line end, or else of the end.
pub(super) fn line_length(bytes: &[u8]) -> usize {
    memchr::memchr2(b'\n', b'\r', bytes).unwrap_or(bytes.len())
}

fn find_encoding(label: &str) -> Result<&'static Encoding, TableReadError> {
    let known = match &*label.to_ascii_lowercase() {
        "cp932" => Some(encoding_rs::SHIFT_JIS),
        "cp936" => Some(encoding_rs::GBK),
        "cp949" => Some(encoding_rs::EUC_KR),
        "latin-1" => Some(WINDOWS_1252),
        other => Encoding::for_label_no_replacement(other.as_bytes()),
    };
    known.ok_or_else(|| TableReadError::refused(format!("unknown encoding {}", excerpt(label)), ENCODING_REMEDY))
}

/// Returns the usual encodings in which the bytes are valid text, the most likely first.
fn likely_encodings(bytes: &[u8]) -> impl Iterator<Item = FlagChoice> {
    let count = |least: u8| bytes.iter().filter(|byte| **byte >= least).count();
    // Most letters of a text are small ones, which Windows-1251 has at its end.
    let is_cyrillic = 3 * count(0xe0) >= 2 * count(0x80);
    let fits = move |label: &&str| {
        let encoding = Encoding::for_label(label.as_bytes());
        let text = encoding.and_then(|known| known.decode_without_bom_handling_and_without_replacement(bytes));
        // Other encodings often read as letters that are rare in real files: half-width kana, or hanja.
        let rare = if *label == "euc-kr" { '\u{4e00}'..='\u{faff}' } else { '\u{ff61}'..='\u{ff9f}' };
        let is_hangul = |letter| ('\u{ac00}'..='\u{d7a3}').contains(&letter);
        text.is_some_and(|text| !text.contains(|letter| rare.contains(&letter) && !is_hangul(letter)))
    };
    let mut labels = ["shift_jis", "euc-kr", "gbk", "windows-1251"];
    labels.rotate_right(usize::from(is_cyrillic));
    labels.into_iter().filter(fits).map(FlagChoice::Encoding)
}

/// Appends `raw` as UTF-8. A malformed sequence becomes a byte that UTF-8 lacks, so that its row is refused.
fn transcode(decoder: &mut Decoder, mut raw: &[u8], is_last: bool, out: &mut Vec<u8>) {
    let mut piece = [0; 4_096];
    loop {
        let (result, read, written) = decoder.decode_to_utf8_without_replacement(raw, &mut piece, is_last);
        out.extend_from_slice(&piece[..written]);
        raw = &raw[read..];
        match result {
            DecoderResult::InputEmpty => return,
            DecoderResult::OutputFull => {}
            DecoderResult::Malformed(..) => out.push(0xff),
        }
    }
}

/// False for four accented characters in a row, and for bytes that Windows-1252 leaves undefined.
fn is_western(bytes: &[u8]) -> bool {
    bytes.split(u8::is_ascii).all(|run| run.len() < 4)
        && !bytes.iter().any(|byte| matches!(byte, 0x81 | 0x8d | 0x8f | 0x90 | 0x9d))
}
