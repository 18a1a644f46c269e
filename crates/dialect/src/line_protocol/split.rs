//! Splits a body into lines. This is the only module that knows that strings may contain newlines, and how an open
//! string affects the lines behind it. It checks nothing else: a line that it returns may still be refused.

use memchr::{memchr, memchr_iter, memchr2, memrchr};

/// Returns the position of the newline behind the last line that no further input can change, or 0 if there is none. A
/// string that is still open holds its line back, until `margin` bytes show that it would be too long anyway.
pub fn settled_bytes(body: &[u8], margin: usize) -> usize {
    if memchr(b'"', body).is_none() {
        return memrchr(b'\n', body).unwrap_or(0);
    }
    let mut settled = 0;
    let mut rest = body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body);
    loop {
        let (end, is_open) = line_end(rest);
        if end == rest.len() || is_open && rest.len() < margin {
            return settled;
        }
        rest = &rest[end + 1..];
        settled = body.len() - rest.len() - 1;
    }
}

/// Splits the first line off `body`, which is not empty. Returns the line without its newline and `\r`, the number of
/// newlines passed, and the rest of the body.
pub(super) fn first_line(body: &[u8]) -> (&[u8], usize, &[u8]) {
    let (end, _) = line_end(body);
    let line = &body[..end];
    let newlines = 1 + memchr_iter(b'\n', line).count();
    (line.strip_suffix(b"\r").unwrap_or(line), newlines, body.get(end + 1..).unwrap_or_default())
}

/// Removes spaces and tabs at both ends of a line.
pub(super) fn without_blanks(line: &[u8]) -> &[u8] {
    let line = without_leading_blanks(line);
    &line[..line.len() - line.iter().rev().take_while(|b| is_blank(**b)).count()]
}

/// Returns the position of the newline that ends the first line, or the end of `body`. Over all lines of a body, each
/// byte is looked at a bounded number of times: the search for a closing quote stops at the next `="`, where the next
/// search can begin. Also returns true if the line has a string that the body ends in.
fn line_end(body: &[u8]) -> (usize, bool) {
    let newline_after = |at: usize| memchr(b'\n', &body[at..]).map_or(body.len(), |i| at + i);
    let mut end = newline_after(0);
    if memchr(b'"', &body[..end]).is_none() {
        return (end, false);
    }
    let start = end - without_leading_blanks(&body[..end]).len();
    if body[start] == b'#' {
        return (end, false);
    }
    // Only the value of a field can be a string: quotes before the first space belong to names.
    let Some(fields) = memchr_iter(b' ', &body[start..end]).map(|i| start + i).find(|&i| !is_escaped(body, i)) else {
        return (end, false);
    };
    let mut at = fields + 1;
    while let Some(quote) = memchr(b'"', &body[at..end]).map(|i| at + i) {
        at = quote + 1;
        if body[quote - 1] != b'=' || is_escaped(body, quote - 1) {
            continue;
        }
        match closing_quote(body, at) {
            Some(close) if close < end => at = close + 1,
            Some(close) if may_follow_string(&body[close + 1..]) => {
                at = close + 1;
                end = newline_after(at);
            }
            // This string is never closed: the line ends at its first newline.
            close => return (end, close.is_none()),
        }
    }
    (end, false)
}

fn without_leading_blanks(line: &[u8]) -> &[u8] {
    &line[line.iter().take_while(|b| is_blank(**b)).count()..]
}

fn is_blank(byte: u8) -> bool {
    matches!(byte, b' ' | b'\t')
}

fn is_escaped(body: &[u8], at: usize) -> bool {
    at > 0 && body[at - 1] == b'\\'
}

/// Returns the position of the quote that ends the string whose text begins at `at`.
pub(super) fn closing_quote(body: &[u8], mut at: usize) -> Option<usize> {
    loop {
        at += memchr2(b'"', b'\\', body.get(at..)?)?;
        if body[at] == b'"' {
            return Some(at);
        }
        at += if matches!(body.get(at + 1), Some(b'"' | b'\\')) { 2 } else { 1 };
    }
}

/// True if a quote before these bytes can end a string: another field, a timestamp or the end of the line follows.
fn may_follow_string(behind: &[u8]) -> bool {
    match without_leading_blanks(behind).first() {
        None | Some(b'\n' | b'\r') => true,
        Some(b',') => behind[0] == b',',
        Some(b'-' | b'0'..=b'9') => behind[0] == b' ',
        Some(_) => false,
    }
}
