//! Series keys as the engine keeps them in memory. A tag that many series of a measurement share is stored once, in a
//! dictionary, and takes two bytes in each of their keys. Files and frames always have whole keys.
//!
//! Layout, for each tag in the key's order: `code:u16`. The code 0 is followed by the tag as a `SeriesKey` has it.

use std::num::NonZeroU16;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use meridian_types::EncodedTag;

/// Entries of the first page of a dictionary. Each further page has twice as many as the one before.
const FIRST_PAGE_ENTRIES: usize = 16;
const PAGES: usize = 12;
/// Most tags in a dictionary. Further ones stay in their keys.
const ENTRIES_MAX: usize = FIRST_PAGE_ENTRIES * ((1 << PAGES) - 1);

const _: () = assert!(ENTRIES_MAX <= u16::MAX as usize, "each entry has a code");

/// Number of a tag in a dictionary, from 1.
pub(crate) type TagCode = NonZeroU16;

type Page = Box<[OnceLock<Box<[u8]>>]>;

/// The common tags of one measurement. Entries never move or change, so views read them without a lock while writes add
/// more.
#[derive(Debug, Default)]
pub(crate) struct TagDictionary {
    pages: [OnceLock<Page>; PAGES],
    len: AtomicUsize,
}

impl TagDictionary {
    /// Adds a tag, unless the dictionary is full.
    pub(crate) fn add(&self, tag: EncodedTag<'_>) -> Option<TagCode> {
        let next = |len| (len < ENTRIES_MAX).then_some(len + 1);
        let index = self.len.fetch_update(Ordering::Relaxed, Ordering::Relaxed, next).ok()?;
        let (page, entry) = position(index);
        let page = self.pages[page].get_or_init(|| vec![OnceLock::new(); FIRST_PAGE_ENTRIES << page].into());
        page[entry].get_or_init(|| tag.as_bytes().into());
        TagCode::new(index as u16 + 1)
    }

    fn get(&self, code: TagCode) -> Option<EncodedTag<'_>> {
        let (page, entry) = position(usize::from(code.get() - 1));
        EncodedTag::take(&mut &**self.pages.get(page)?.get()?[entry].get()?)
    }
}

/// Returns the page of an entry, and its position in that page.
fn position(index: usize) -> (usize, usize) {
    let page = (index / FIRST_PAGE_ENTRIES + 1).ilog2() as usize;
    (page, index + FIRST_PAGE_ENTRIES - (FIRST_PAGE_ENTRIES << page))
}

/// Packs tags in the order of their key, each with its code if it has one.
pub(crate) fn pack(tags: &[(EncodedTag<'_>, Option<TagCode>)]) -> Vec<u8> {
    let whole = tags.iter().filter(|(_, code)| code.is_none()).map(|(tag, _)| tag.as_bytes().len());
    let mut bytes = Vec::with_capacity(2 * tags.len() + whole.sum::<usize>());
    for (tag, code) in tags {
        bytes.extend_from_slice(&code.map_or(0, TagCode::get).to_le_bytes());
        if code.is_none() {
            bytes.extend_from_slice(tag.as_bytes());
        }
    }
    bytes
}

/// Returns the tags of a packed key in order. `dictionary` is the one that gave the codes.
pub(crate) fn tags<'a>(
    mut key: &'a [u8],
    dictionary: &'a TagDictionary,
) -> impl Iterator<Item = EncodedTag<'a>> + Clone {
    std::iter::from_fn(move || {
        let code;
        (code, key) = key.split_first_chunk()?;
        match TagCode::new(u16::from_le_bytes(*code)) {
            Some(code) => Some(dictionary.get(code).expect("a tag has its entry before a key has its code")),
            None => EncodedTag::take(&mut key),
        }
    })
}

#[cfg(test)]
mod tests {
    use meridian_types::SeriesKey;

    use super::*;

    #[test]
    fn keys_come_back_whole_from_every_page_and_beyond_the_last() {
        let dictionary = TagDictionary::default();
        let key = |number: usize| {
            SeriesKey::from_tags(&mut [("도시", &number.to_string()), ("note", &"é".repeat(100))]).expect("valid")
        };
        let packed = |number| {
            let key = key(number);
            let tags = key.encoded_tags().enumerate();
            let tags: Vec<_> = tags.map(|(at, tag)| (tag, (at == 1).then(|| dictionary.add(tag)).flatten())).collect();
            assert_eq!(tags[1].1.is_some(), number < ENTRIES_MAX);
            pack(&tags)
        };
        let packed: Vec<Vec<u8>> = (0..ENTRIES_MAX + 3).map(packed).collect();
        for (number, packed) in packed.iter().enumerate() {
            assert_eq!(SeriesKey::from_encoded_tags(tags(packed, &dictionary)), key(number));
        }
        assert_eq!(packed[0].len(), 2 + (4 + 4 + 200) + 2);
        assert_eq!(tags(&pack(&[]), &dictionary).count(), 0);
    }
}
