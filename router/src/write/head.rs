//! The bytes that name a series, as the cache of series keeps them: the head of a line, or encoded labels. A large
//! cache packs these heads: pieces that many of them have, such as `,region=eu` or `,host=`, are stored once, in a
//! dictionary.
//!
//! Layout of a packed head, for each piece: its code. The code of no bytes is followed by `len:u16` and the piece.
//! Pieces mean nothing by themselves, so an escaped comma begins one as any other comma does.

use std::borrow::Cow;
use std::hash::BuildHasher;
use std::sync::Arc;

use meridian_dialect::{labels, line_protocol};
use meridian_types::{Dictionary, DictionaryCode, Map, MapHasher, SeriesKey};

/// A piece enters the dictionary when this many new heads have had it.
const COMMON_AFTER: u8 = 64;
/// Pieces that are counted. All counts begin anew when there are more.
const COUNTED_MAX: usize = 1 << 16;
/// Bytes of all pieces in the dictionary. It never forgets one, so later pieces stay in their heads.
const DICTIONARY_BYTES_MAX: usize = 4 << 20;

/// Measurement and tags as they are written in a line, or the labels of a sample. The first byte tells which.
#[derive(Clone, Copy, Debug)]
pub(super) struct Head<'a> {
    pub(super) bytes: &'a [u8],
    /// `None` if the bytes are the text itself, which is the fastest to compare.
    pub(super) dictionary: Option<&'a Dictionary>,
}

impl<'a> Head<'a> {
    /// True if this is its text.
    #[inline]
    pub(super) fn is(self, text: &[u8]) -> bool {
        let Some(dictionary) = self.dictionary else { return *self.bytes == *text };
        let rest = pieces(self.bytes, dictionary).try_fold(text, <[u8]>::strip_prefix);
        rest.is_some_and(<[u8]>::is_empty)
    }

    /// Returns its text.
    pub(super) fn text(self) -> Cow<'a, [u8]> {
        match self.dictionary {
            None => Cow::Borrowed(self.bytes),
            Some(dictionary) => Cow::Owned(pieces(self.bytes, dictionary).collect::<Vec<_>>().concat()),
        }
    }

    /// Parses the series key. Returns `None` if the head is invalid.
    pub(super) fn key(self) -> Option<SeriesKey> {
        match &*self.text() {
            text @ [labels::FIRST_BYTE, ..] => labels::series_key(text).ok(),
            text => Some(line_protocol::series(std::str::from_utf8(text).ok()?).ok()?.key),
        }
    }
}

/// Returns the pieces of a packed head.
fn pieces<'a>(mut packed: &'a [u8], dictionary: &'a Dictionary) -> impl Iterator<Item = &'a [u8]> {
    std::iter::from_fn(move || match dictionary.take(&mut packed)? {
        [] => {
            let (len, rest) = packed.split_first_chunk()?;
            let piece;
            (piece, packed) = rest.split_at(u16::from_le_bytes(*len).into());
            Some(piece)
        }
        entry => Some(entry),
    })
}

/// Packs heads, and learns from them which pieces are common.
#[derive(Debug)]
pub(super) struct HeadPacker {
    pub(super) dictionary: Arc<Dictionary>,
    seen: SeenPieces,
}

#[derive(Debug)]
struct SeenPieces {
    codes: Map<Box<[u8]>, DictionaryCode>,
    /// Bytes of the pieces in `codes`.
    bytes: usize,
    /// Number of heads with a piece that has no code, by the hash of the piece.
    counts: Map<u64, u8>,
}

impl HeadPacker {
    /// `hasher` must be seeded, because clients choose the pieces.
    pub(super) fn new(hasher: MapHasher) -> Self {
        let seen = SeenPieces { codes: Map::with_hasher(hasher), bytes: 0, counts: Map::with_hasher(hasher) };
        Self { dictionary: Arc::default(), seen }
    }

    /// Returns the bytes of a packed head.
    pub(super) fn pack(&mut self, text: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(text.len());
        if text.first() == Some(&labels::FIRST_BYTE) {
            labels::split(text).for_each(|(label, value_start)| self.put_tag(label, value_start, &mut bytes));
        } else {
            for tag in text.chunk_by(|_, next| *next != b',') {
                self.put_tag(tag, tag.iter().position(|byte| *byte == b'=').map_or(0, |sign| sign + 1), &mut bytes);
            }
        }
        bytes
    }

    /// Appends a tag with a code for all of it, or for the part before its value, or without one.
    fn put_tag(&mut self, mut tag: &[u8], value_start: usize, bytes: &mut Vec<u8>) {
        for end in [tag.len(), value_start].into_iter().filter(|end| *end > 0) {
            if let Some(code) = self.seen.code(&tag[..end], &self.dictionary) {
                code.put(bytes);
                tag = &tag[end..];
                break;
            }
        }
        for piece in tag.chunks(u16::MAX.into()) {
            DictionaryCode::NONE.put(bytes);
            bytes.extend_from_slice(&(piece.len() as u16).to_le_bytes());
            bytes.extend_from_slice(piece);
        }
    }
}

impl SeenPieces {
    /// Counts a piece, and returns its code if it is common.
    fn code(&mut self, piece: &[u8], dictionary: &Dictionary) -> Option<DictionaryCode> {
        if let Some(code) = self.codes.get(piece) {
            return Some(*code);
        }
        if self.counts.len() >= COUNTED_MAX {
            self.counts.clear();
        }
        let count = self.counts.entry(self.codes.hasher().hash_one(piece)).or_default();
        *count = count.saturating_add(1);
        if *count < COMMON_AFTER || self.bytes + piece.len() > DICTIONARY_BYTES_MAX {
            return None;
        }
        let code = Some(dictionary.add(|| piece.into())).filter(|code| *code != DictionaryCode::NONE)?;
        self.codes.insert(piece.into(), code);
        self.bytes += piece.len();
        Some(code)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn head<'a>(packer: &'a HeadPacker, bytes: &'a [u8]) -> Head<'a> {
        Head { bytes, dictionary: Some(&packer.dictionary) }
    }

    proptest! {
        #[test]
        fn a_packed_head_is_its_text_and_no_other(texts in prop::collection::vec("[aé,=\\\\]{0,5}", 1..400)) {
            let mut packer = HeadPacker::new(MapHasher::seeded(7));
            let packed = Vec::from_iter(texts.iter().map(|text| packer.pack(text.as_bytes())));
            for (index, (bytes, text)) in packed.iter().zip(&texts).enumerate() {
                let head = head(&packer, bytes);
                prop_assert_eq!(head.text(), text.as_bytes());
                for other in &texts[index.saturating_sub(20)..=index] {
                    prop_assert_eq!(head.is(other.as_bytes()), other == text);
                }
            }
        }
    }

    #[test]
    fn only_what_few_heads_have_stays_in_them() {
        let mut packer = HeadPacker::new(MapHasher::seeded(7));
        let text = |host: u32| format!("cpu,host=h{host},region=지역{},os=Debian GNU/Linux", host % 3).into_bytes();
        let last = (0..1_000).map(|host| packer.pack(&text(host))).fold(None, |_, head| Some(head)).expect("heads");
        assert_eq!((last.len(), head(&packer, &last).text()), (1 + (1 + 3 + 4) + 1 + 1, text(999).into()));
    }

    #[test]
    fn labels_are_packed_as_tightly_as_tags() {
        let mut packer = HeadPacker::new(MapHasher::seeded(7));
        for host in 100..300 {
            let mut text = Vec::new();
            let instance = format!("h{host}");
            let mut pairs = [("__name__", "up"), ("instance", &instance), ("path", &",=\n".repeat(50))];
            pairs.iter().for_each(|(name, value)| labels::put(name.as_bytes(), value.as_bytes(), &mut text));
            let bytes = packer.pack(&text);
            let head = head(&packer, &bytes);
            assert!(head.is(&text) && head.key() == SeriesKey::from_tags(&mut pairs).ok());
            assert!(host < 200 || bytes.len() == 1 + (1 + 3 + 4) + 1, "{head:?}");
        }
    }

    #[test]
    fn the_dictionary_is_bounded_and_long_pieces_come_back() {
        let mut packer = HeadPacker::new(MapHasher::seeded(7));
        for number in 0..70 {
            let text = format!("{number}{}", "é".repeat(40_000)).into_bytes();
            for _ in 0..=COMMON_AFTER {
                let bytes = packer.pack(&text);
                assert!(head(&packer, &bytes).is(&text));
            }
        }
        let bytes = packer.seen.bytes;
        assert!((DICTIONARY_BYTES_MAX - 81_000..=DICTIONARY_BYTES_MAX).contains(&bytes), "{bytes}");
    }
}
