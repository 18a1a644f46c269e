//! A dictionary of byte strings that many keys have in common, such as tags. A key stores a short code for each.
//!
//! Codes never leave the memory of a process. A code takes seven bits a byte, the least significant first, with 128
//! added to all bytes but the last. The code 0 stands for no bytes.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Entries of the first page. Each further page has twice as many as the one before.
const FIRST_PAGE_ENTRIES: usize = 16;
const PAGES: usize = 12;
/// Most entries of a dictionary.
const ENTRIES_MAX: usize = FIRST_PAGE_ENTRIES * ((1 << PAGES) - 1);

const _: () = assert!(ENTRIES_MAX <= u16::MAX as usize, "each entry has a code");

type Page = Box<[OnceLock<Box<[u8]>>]>;

/// Entries never move or change, so they are read without a lock while more are added.
#[doc(hidden)]
#[derive(Debug, Default)]
pub struct Dictionary {
    pages: [OnceLock<Page>; PAGES],
    len: AtomicUsize,
}

/// The number of an entry of a [`Dictionary`], from 1.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DictionaryCode(u16);

impl DictionaryCode {
    /// Stands for no bytes, in every dictionary.
    pub const NONE: Self = Self(0);

    /// Appends the code to a key. Earlier entries have shorter codes.
    pub fn put(self, key: &mut Vec<u8>) {
        let mut rest = self.0;
        while rest >= 0x80 {
            key.push(rest as u8 | 0x80); // the lowest seven bits
            rest >>= 7;
        }
        key.push(rest as u8);
    }
}

impl Dictionary {
    /// Adds an entry. Returns [`DictionaryCode::NONE`] if the dictionary is full.
    pub fn add(&self, entry: impl FnOnce() -> Box<[u8]>) -> DictionaryCode {
        let next = |len| (len < ENTRIES_MAX).then_some(len + 1);
        let Ok(index) = self.len.try_update(Ordering::Relaxed, Ordering::Relaxed, next) else {
            return DictionaryCode::NONE;
        };
        let (page, at) = position(index);
        let page = self.pages[page].get_or_init(|| vec![OnceLock::new(); FIRST_PAGE_ENTRIES << page].into());
        page[at].get_or_init(entry);
        DictionaryCode(index as u16 + 1)
    }

    /// True if half of all codes are given out.
    pub fn is_half_full(&self) -> bool {
        self.len.load(Ordering::Relaxed) >= ENTRIES_MAX / 2
    }

    /// Takes a code of this dictionary from the front of a key, and returns its entry. Returns `None` at the end of the
    /// key.
    #[inline]
    pub fn take(&self, key: &mut &[u8]) -> Option<&[u8]> {
        let (mut code, mut shift) = (0, 0);
        loop {
            let byte = *key.split_off_first()?;
            code |= usize::from(byte & 0x7f) << shift;
            shift += 7;
            if byte < 0x80 {
                break;
            }
        }
        let Some((page, at)) = code.checked_sub(1).map(position) else { return Some(&[]) };
        let entry = self.pages[page].get().and_then(|page| page[at].get());
        Some(entry.expect("an entry is added before a key has its code"))
    }
}

/// Returns the page of an entry, and its position in that page.
#[inline]
fn position(index: usize) -> (usize, usize) {
    let page = (index / FIRST_PAGE_ENTRIES + 1).ilog2() as usize;
    (page, index + FIRST_PAGE_ENTRIES - (FIRST_PAGE_ENTRIES << page))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_come_back_from_every_page_and_none_is_added_beyond_the_last() {
        let (dictionary, mut key) = (Dictionary::default(), Vec::new());
        let entry = |number: usize| number.to_string().into_bytes();
        (0..ENTRIES_MAX + 3).for_each(|number| dictionary.add(|| entry(number).into()).put(&mut key));
        assert_eq!(key[125..131], [126, 127, 0x80, 1, 0x81, 1], "the first 127 codes take one byte");
        let mut rest = &key[..];
        for number in 0..ENTRIES_MAX + 3 {
            let expected = if number < ENTRIES_MAX { entry(number) } else { Vec::new() };
            assert_eq!(dictionary.take(&mut rest), Some(&expected[..]));
        }
        assert_eq!(dictionary.take(&mut rest), None);
    }
}
