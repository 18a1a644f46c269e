//! Fast parser for common lines. In these, nothing is escaped outside of the head, nothing is wrong, and the field
//! names are mostly those of the line before.
//!
//! It either parses a line or gives up. It never reports an error: `careful` then reads the line again. It never looks
//! behind the first newline, so that giving up costs no more than the line.

use memchr::memchr3;
use meridian_types::{Timestamp, ValueRef, limits};

use super::full::duplicate;
use super::{Precision, head, number, value};

/// Reads the lines of one body one by one, and remembers the names of their fields.
#[derive(Debug)]
pub(super) struct FastParser<'a> {
    precision: Precision,
    /// Fields of the current line, with checked names. The next lines mostly have the same names and types.
    fields: Vec<(&'a str, ValueRef<'a>)>,
    /// The name of each field, as it is looked for in the next line.
    patterns: Vec<NamePattern>,
    shape: u64,
}

/// The first 16 bytes of `name=`, which are compared at once.
#[derive(Clone, Copy, Debug)]
struct NamePattern {
    bytes: u128,
    mask: u128,
}

/// A line that is valid if its head is.
#[derive(Debug)]
pub(super) struct FastLine<'a> {
    pub(super) head: &'a str,
    pub(super) time: Option<Timestamp>,
    /// Size of the line, with the newline that ends it.
    pub(super) bytes: usize,
}

impl<'a> FastParser<'a> {
    pub(super) fn new(precision: Precision) -> Self {
        Self { precision, fields: Vec::new(), patterns: Vec::new(), shape: 0 }
    }

    /// Returns the fields of the current line, and its shape.
    pub(super) fn fields(&self) -> (&[(&'a str, ValueRef<'a>)], u64) {
        (&self.fields, self.shape)
    }

    /// Parses the first line of `text`. Lines end at newlines and at the end of the text.
    pub(super) fn line(&mut self, text: &'a str) -> Option<FastLine<'a>> {
        let bytes = text.as_bytes();
        if matches!(bytes.first()?, b' ' | b'\t' | b'#') {
            return None;
        }
        let head = head::end(bytes)?;
        let mut at = self.read_known_fields(text, head + 1).or_else(|| self.read_new_fields(text, head + 1))?;
        let mut time = None;
        if bytes.get(at) == Some(&b' ') {
            let (found, length) = number::time(&bytes[at + 1..], self.precision)?;
            time = Some(found);
            at += 1 + length;
        }
        // In a longer line, the full parser checks the lengths of names and strings.
        if at > limits::NAME_BYTES_MAX.min(limits::STRING_VALUE_BYTES_MAX) {
            return None;
        }
        let end = match &bytes[at..] {
            [] => 0,
            [b'\n', ..] | [b'\r'] => 1,
            [b'\r', b'\n', ..] => 2,
            _ => return None,
        };
        Some(FastLine { head: &text[..head], time, bytes: at + end })
    }

    /// Parses the fields that begin at `at` if they have the names and types of the line before. Returns their end.
    #[inline]
    fn read_known_fields(&mut self, text: &'a str, mut at: usize) -> Option<usize> {
        let mut has_more = true;
        for ((name, value), pattern) in self.fields.iter_mut().zip(&self.patterns) {
            if !has_more || !pattern.is_at_start(name, &text.as_bytes()[at..]) {
                return None;
            }
            at += name.len() + 1;
            at += replace_value(value, text, at)?;
            has_more = text.as_bytes().get(at) == Some(&b',');
            at += 1;
        }
        (!has_more).then_some(at - 1)
    }

    /// Parses any fields that begin at `at`, which make a new shape. Returns their end.
    fn read_new_fields(&mut self, text: &'a str, mut at: usize) -> Option<usize> {
        self.fields.clear();
        self.patterns.clear();
        self.shape += 1;
        loop {
            let name = plain_name(&text[at..])?;
            at += name.len() + 1;
            let (value, length) = plain_value(text, at)?;
            self.fields.push((name, value));
            at += length;
            if text.as_bytes().get(at) != Some(&b',') {
                break;
            }
            at += 1;
        }
        let names = self.fields.iter().map(|(name, _)| *name);
        if names.len() > limits::FIELDS_MAX || duplicate(names.clone()).is_some() {
            return None;
        }
        self.patterns.extend(names.map(NamePattern::of));
        Some(at)
    }
}

impl NamePattern {
    const BYTES: usize = size_of::<u128>();

    fn of(name: &str) -> Self {
        let mut bytes = [b'='; Self::BYTES];
        bytes.iter_mut().zip(name.as_bytes()).for_each(|(to, byte)| *to = *byte);
        Self { bytes: u128::from_le_bytes(bytes), mask: u128::MAX >> (8 * Self::BYTES.saturating_sub(name.len() + 1)) }
    }

    /// True if `bytes` begin with `name=`, of which this is the pattern.
    #[inline]
    fn is_at_start(&self, name: &str, bytes: &[u8]) -> bool {
        match bytes.first_chunk().filter(|_| name.len() < Self::BYTES) {
            Some(first) => (u128::from_le_bytes(*first) ^ self.bytes) & self.mask == 0,
            None => matches!(bytes.strip_prefix(name.as_bytes()), Some([b'=', ..])),
        }
    }
}

/// Returns the name before the first `=` of `text`, if it has no special characters.
fn plain_name(text: &str) -> Option<&str> {
    let is_special = |b: &u8| matches!(b, b'=' | b',' | b' ' | b'\\' | b'\n' | 0);
    let end = text.bytes().position(|b| is_special(&b))?;
    (end > 0 && text.as_bytes()[end] == b'=').then(|| &text[..end])
}

/// Replaces a value by the one that begins at `at`, if that has the same type. Returns its length as written. Numbers
/// are stored by themselves, because the processor stalls when it copies an enum that was just written in parts.
#[inline(always)]
fn replace_value<'a>(value: &mut ValueRef<'a>, text: &'a str, at: usize) -> Option<usize> {
    let number = number::value(text, at).filter(|(_, end)| ends_value(&text.as_bytes()[at..], *end));
    match (value, number) {
        (ValueRef::F64(old), Some((ValueRef::F64(new), _))) => *old = new,
        (ValueRef::I64(old), Some((ValueRef::I64(new), _))) => *old = new,
        (ValueRef::U64(old), Some((ValueRef::U64(new), _))) => *old = new,
        (old, _) => {
            let (new, length) = other_value(&text[at..]).filter(|(new, _)| new.field_type() == old.field_type())?;
            *old = new;
            return Some(length);
        }
    }
    number.map(|(_, length)| length)
}

/// Returns the value that begins at `at`, and its length as written.
#[inline]
fn plain_value(text: &str, at: usize) -> Option<(ValueRef<'_>, usize)> {
    let bytes = &text.as_bytes()[at..];
    match number::value(text, at) {
        Some((value, end)) if ends_value(bytes, end) => Some((value, end)),
        _ => other_value(&text[at..]),
    }
}

/// Reads a value that is not a plain number.
fn other_value(text: &str) -> Option<(ValueRef<'_>, usize)> {
    let bytes = text.as_bytes();
    if bytes.first() == Some(&b'"') {
        let close = 1 + memchr3(b'"', b'\\', b'\n', &bytes[1..])?;
        return (bytes[close] == b'"' && ends_value(bytes, close + 1))
            .then(|| (ValueRef::Str(&text[1..close]), close + 1));
    }
    let end = bytes.iter().position(|b| matches!(b, b',' | b' ' | b'\\' | b'\r' | b'\n')).unwrap_or(bytes.len());
    let value = value::unquoted(&text[..end]).ok()?;
    ends_value(bytes, end).then_some((value, end))
}

/// True if a value may end before position `at`.
#[inline]
fn ends_value(bytes: &[u8], at: usize) -> bool {
    matches!(bytes.get(at), None | Some(b',' | b' ' | b'\r' | b'\n'))
}
