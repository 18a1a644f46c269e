//! Series keys as the engine keeps them in memory. A tag that many series of a measurement share is stored once, in a
//! dictionary, and so is the name of a tag with many values. Files and frames always have whole keys.
//!
//! Layout, for each tag in the key's order: a code of the dictionary, then the rest of the tag as a `SeriesKey` has it.

use meridian_types::{Dictionary, DictionaryCode, EncodedTag};

/// The part of a tag that the dictionary has.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Coded {
    Nothing,
    Name(DictionaryCode),
    Whole(DictionaryCode),
}

impl Coded {
    /// Adds the name of a tag to a dictionary, unless that is full.
    pub(crate) fn name(tag: EncodedTag<'_>, dictionary: &Dictionary) -> Option<Self> {
        let code = dictionary.add(|| tag.parts()[0].into());
        (code != DictionaryCode::NONE).then_some(Self::Name(code))
    }

    /// Adds a tag to a dictionary, unless that is full.
    pub(crate) fn whole(tag: EncodedTag<'_>, dictionary: &Dictionary) -> Option<Self> {
        let code = dictionary.add(|| tag.parts().concat().into());
        (code != DictionaryCode::NONE).then_some(Self::Whole(code))
    }
}

/// Appends a tag to a packed key.
pub(crate) fn put(tag: EncodedTag<'_>, coded: Coded, key: &mut Vec<u8>) {
    let (code, parts) = match coded {
        Coded::Nothing => (DictionaryCode::NONE, 0),
        Coded::Name(code) => (code, 1),
        Coded::Whole(code) => (code, 2),
    };
    code.put(key);
    tag.parts()[parts..].iter().for_each(|part| key.extend_from_slice(part));
}

/// Returns the tags of a packed key in order. `dictionary` is the one that gave the codes.
pub(crate) fn tags<'a>(mut key: &'a [u8], dictionary: &'a Dictionary) -> impl Iterator<Item = EncodedTag<'a>> + Clone {
    std::iter::from_fn(move || EncodedTag::take_after(dictionary.take(&mut key)?, &mut key))
}

#[cfg(test)]
mod tests {
    use meridian_types::SeriesKey;

    use super::*;

    #[test]
    fn a_key_comes_back_whole_whatever_the_dictionary_has_of_it() {
        let (dictionary, mut packed) = (Dictionary::default(), Vec::new());
        let key =
            SeriesKey::from_tags(&mut [("도시", "서울"), ("host", "a7"), ("note", &"é".repeat(100))]).expect("valid");
        type Way = fn(EncodedTag<'_>, &Dictionary) -> Option<Coded>;
        let ways: [Way; 3] = [Coded::name, |_, _| None, Coded::whole];
        for (tag, way) in key.encoded_tags().zip(ways) {
            put(tag, way(tag, &dictionary).unwrap_or(Coded::Nothing), &mut packed);
        }
        assert_eq!(packed.len(), (1 + 2 + 2) + (1 + 4 + 4 + 200) + 1);
        assert_eq!(SeriesKey::from_encoded_tags(tags(&packed, &dictionary)), key);
        assert_eq!(tags(&[], &dictionary).count(), 0);
    }
}
