//! Measures the text of an xls workbook before the library reads it. Fourteen bytes can refer to a shared string of
//! 32,767 characters, and the library would hold a copy for each such cell. The records are those of MS-XLS.

use std::io::{Read, Seek};

use super::{HELD_BYTES_MAX, UNPACKED_BYTES_MAX, check_size};
use crate::TableReadError;

const SHARED_STRINGS: u16 = 0x00FC;
const SHARED_STRING_CELL: u16 = 0x00FD;
const CONTINUATION: u16 = 0x003C;

/// Flags of a string: its characters have two bytes; phonetic data follows them; formatting runs follow them.
const WIDE: u8 = 1;
const PHONETIC: u8 = 4;
const RICH: u8 = 8;

/// Refuses a workbook whose cells expand beyond the limit. Damage is left to the library, which names it.
pub(super) fn check(file: impl Read + Seek) -> Result<(), TableReadError> {
    let mut stream = Vec::new();
    let read = cfb::CompoundFile::open(file)
        .and_then(|mut file| file.open_stream("Workbook")?.take(HELD_BYTES_MAX).read_to_end(&mut stream));
    read.map_or(Ok(()), |_| check_size("the text of the sheets", text_bytes(&stream), UNPACKED_BYTES_MAX))
}

/// Returns the size of all cells that refer to a shared string, at one byte a character.
fn text_bytes(mut stream: &[u8]) -> u64 {
    let mut records = std::iter::from_fn(|| {
        let kind = u16::from_le_bytes(take(&mut stream)?);
        let length = u16::from_le_bytes(take(&mut stream)?);
        Some((kind, stream.split_off(..usize::from(length))?))
    })
    .peekable();
    let mut lengths = Vec::new();
    let mut total = 0;
    while let Some((kind, data)) = records.next() {
        match (kind, data) {
            (SHARED_STRINGS, _) => {
                let rest = std::iter::from_fn(|| Some(records.next_if(|(kind, _)| *kind == CONTINUATION)?.1));
                let mut table = StringTable { current: data.get(8..).unwrap_or_default(), rest };
                lengths = Vec::from_iter(std::iter::from_fn(|| table.skip_string()));
            }
            (SHARED_STRING_CELL, &[_, _, _, _, _, _, a, b, c, d, ..]) => {
                total += lengths.get(u32::from_le_bytes([a, b, c, d]) as usize).map_or(0, |length| u64::from(*length));
            }
            _ => {}
        }
    }
    total
}

fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    bytes.split_off(..N)?.try_into().ok()
}

/// The table of shared strings, which goes on in continuation records.
struct StringTable<'a, I> {
    current: &'a [u8],
    rest: I,
}

impl<'a, I: Iterator<Item = &'a [u8]>> StringTable<'a, I> {
    /// Passes over the next string, and returns the number of its characters.
    fn skip_string(&mut self) -> Option<u16> {
        while self.current.is_empty() {
            self.current = self.rest.next()?;
        }
        let length = u16::from_le_bytes(take(&mut self.current)?);
        let [mut flags] = take(&mut self.current)?;
        let runs = if flags & RICH == 0 { 0 } else { u16::from_le_bytes(take(&mut self.current)?) };
        let phonetic = if flags & PHONETIC == 0 { 0 } else { u32::from_le_bytes(take(&mut self.current)?) };
        let mut characters = usize::from(length);
        loop {
            let width = if flags & WIDE == 0 { 1 } else { 2 };
            let here = characters.min(self.current.len() / width);
            self.current = &self.current[here * width..];
            characters -= here;
            if characters == 0 {
                break;
            }
            // A record that continues the characters states their width anew.
            self.current = self.rest.next()?;
            [flags] = take(&mut self.current)?;
        }
        let mut trailing = (4 * usize::from(runs)).saturating_add(phonetic as usize);
        while trailing > self.current.len() {
            trailing -= self.current.len();
            self.current = self.rest.next()?;
        }
        self.current = &self.current[trailing..];
        Some(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(kind: u16, data: &[u8]) -> Vec<u8> {
        [&kind.to_le_bytes()[..], &(data.len() as u16).to_le_bytes(), data].concat()
    }

    #[test]
    fn strings_are_measured_across_records() {
        let cell = |index| record(SHARED_STRING_CELL, &[0, 0, 0, 0, 0, 0, index, 0, 0, 0]);
        // Three characters, of which the last is wide, with one formatting run. Then a string of two.
        let stream = [
            record(SHARED_STRINGS, &[0, 0, 0, 0, 0, 0, 0, 0, 3, 0, RICH, 1, 0, b'a', b'b']),
            record(CONTINUATION, &[WIDE, b'c', 0, 9, 9]),
            record(CONTINUATION, &[9, 9, 2, 0, 0, b'd', b'e']),
            cell(0),
            cell(0),
            cell(1),
            cell(7),
        ]
        .concat();
        assert_eq!(text_bytes(&stream), 8);
        assert!((0..stream.len()).all(|end| text_bytes(&stream[..end]) <= 8));
    }
}
