//! Series key: the sorted tags of a series, in the one byte form that frames, logs, hashes and maps share.
//!
//! Layout: for each tag, sorted by name as bytes: `name_len:u16 name value_len:u16 value`, little-endian. Two series
//! of a measurement are the same if these bytes are equal. The hash only decides where a series is placed.

use std::ops::RangeInclusive;

use crate::limits;

/// Limit on the tags of a series that nodes before 0.4 can read.
pub const TAGS_OF_0_3_MAX: usize = 64;
/// Limit on a tag value that nodes before 0.4 can read.
pub const TAG_VALUE_BYTES_OF_0_3_MAX: usize = 4 << 10;

/// Reason why a set of tags is not a valid series key.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum KeyError {
    /// A tag without a name.
    #[error("a tag has an empty name")]
    EmptyName,
    /// A tag without a value.
    #[error("tag {0:?} has an empty value")]
    EmptyValue(String),
    /// The same tag name twice.
    #[error("tag {0:?} is given twice")]
    Duplicate(String),
    /// NUL in a name or a value.
    #[error("tag {0:?} has a NUL byte in its name or its value")]
    Nul(String),
    /// More tags than a series may have.
    #[error("{0} tags are over the limit of {max} per series", max = limits::TAGS_MAX)]
    TooMany(usize),
    /// A tag value over its limit.
    #[error("the value of tag {name:?} has {bytes} bytes, over the limit of {max}", max = limits::TAG_VALUE_BYTES_MAX)]
    ValueTooLong {
        /// Name of the tag.
        name: String,
        /// Size of the value.
        bytes: usize,
    },
    /// The whole key over its limit.
    #[error("the series key has {0} bytes, over the limit of {max}", max = limits::SERIES_KEY_BYTES_MAX)]
    KeyTooLong(usize),
    /// Stored bytes that are not a canonical key.
    #[error("the series key is malformed at byte {0}")]
    Malformed(usize),
}

/// The sorted tags of one series in canonical bytes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct SeriesKey(Box<[u8]>);

impl SeriesKey {
    /// Sorts `tags` in place and makes the key. Refuses empty names and values, duplicates, NUL, and anything over a
    /// limit.
    pub fn from_tags(tags: &mut [(&str, &str)]) -> Result<Self, KeyError> {
        if tags.len() > limits::TAGS_MAX {
            return Err(KeyError::TooMany(tags.len()));
        }
        tags.sort_unstable();
        let mut bytes = Vec::with_capacity(tags.iter().map(|(k, v)| k.len() + v.len() + 4).sum());
        for (i, (name, value)) in tags.iter().enumerate() {
            check_tag(name, value)?;
            if i > 0 && tags[i - 1].0 == *name {
                return Err(KeyError::Duplicate((*name).to_owned()));
            }
            push_part(&mut bytes, name)?;
            push_part(&mut bytes, value)?;
        }
        if bytes.len() > limits::SERIES_KEY_BYTES_MAX {
            return Err(KeyError::KeyTooLong(bytes.len()));
        }
        Ok(Self(bytes.into()))
    }

    /// Makes a key from stored or received bytes, after checking everything that [`SeriesKey::from_tags`] guarantees.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, KeyError> {
        Self::check_bytes(bytes)?;
        Ok(Self(bytes.into()))
    }

    /// Puts a key together again from all its [`SeriesKey::encoded_tags`], in their order.
    #[doc(hidden)]
    pub fn from_encoded_tags<'a>(tags: impl Iterator<Item = EncodedTag<'a>> + Clone) -> Self {
        let mut bytes = Vec::with_capacity(tags.clone().map(|tag| tag.name.len() + tag.value.len()).sum());
        tags.flat_map(EncodedTag::parts).for_each(|part| bytes.extend_from_slice(part));
        debug_assert_eq!(Self::check_bytes(&bytes), Ok(()));
        Self(bytes.into())
    }

    /// Checks that `bytes` are a canonical key. Allocates only to report an error.
    pub fn check_bytes(bytes: &[u8]) -> Result<(), KeyError> {
        if bytes.len() > limits::SERIES_KEY_BYTES_MAX {
            return Err(KeyError::KeyTooLong(bytes.len()));
        }
        let mut texts = Texts::of(bytes);
        let mut previous: Option<&str> = None;
        let mut count = 0;
        while texts.at < bytes.len() {
            let at = texts.at;
            let (name, value) = texts.next().zip(texts.next()).ok_or(KeyError::Malformed(at))?;
            check_tag(name, value)?;
            if previous.is_some_and(|p| p >= name) {
                return Err(KeyError::Malformed(at));
            }
            previous = Some(name);
            count += 1;
        }
        if count > limits::TAGS_MAX { Err(KeyError::TooMany(count)) } else { Ok(()) }
    }

    /// True if nodes before 0.4 cannot read the key: it has too many tags for them, or a value that is too long.
    pub fn is_wide(&self) -> bool {
        self.0.len() > TAGS_OF_0_3_MAX * "..n..v".len()
            && self.encoded_tags().enumerate().any(|(number, tag)| {
                number == TAGS_OF_0_3_MAX || tag.value.len() > size_of::<u16>() + TAG_VALUE_BYTES_OF_0_3_MAX
            })
    }

    /// The canonical bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The tags in name order.
    pub fn tags(&self) -> impl Iterator<Item = (&str, &str)> {
        let mut texts = Texts::of(&self.0);
        std::iter::from_fn(move || texts.next().zip(texts.next()))
    }

    /// The tags in name order, as they are encoded.
    #[doc(hidden)]
    pub fn encoded_tags(&self) -> impl Iterator<Item = EncodedTag<'_>> {
        let mut rest = &*self.0;
        std::iter::from_fn(move || EncodedTag::take_after(&[], &mut rest))
    }

    /// Returns the value of a tag. A missing tag counts as the empty string, as in matchers.
    pub fn tag(&self, name: &str) -> &str {
        self.encoded_tags().find(|tag| tag.is_named(name)).map_or("", EncodedTag::value)
    }
}

/// One tag of a key, in the bytes that the key has for it. Texts are checked as UTF-8 only when they are asked for.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct EncodedTag<'a> {
    /// With its length in front, as is `value`.
    name: &'a [u8],
    value: &'a [u8],
}

impl<'a> EncodedTag<'a> {
    /// Completes a tag from the front of `rest`. `start` is empty, or the first of its [`EncodedTag::parts`], or both.
    #[inline]
    pub fn take_after(mut start: &'a [u8], rest: &mut &'a [u8]) -> Option<Self> {
        let mut part = || {
            let bytes = if start.is_empty() { &mut *rest } else { &mut start };
            let all = *bytes;
            take_bytes(bytes).map(|text| &all[..2 + text.len()])
        };
        Some(Self { name: part()?, value: part()? })
    }

    /// Returns the bytes of its name and those of its value.
    #[inline]
    pub fn parts(self) -> [&'a [u8]; 2] {
        [self.name, self.value]
    }

    /// True if the tag has this name.
    #[inline]
    pub fn is_named(self, name: &str) -> bool {
        self.name[2..] == *name.as_bytes()
    }

    /// Returns its name.
    pub fn name(self) -> &'a str {
        std::str::from_utf8(&self.name[2..]).unwrap_or_default()
    }

    /// Returns its value.
    pub fn value(self) -> &'a str {
        std::str::from_utf8(&self.value[2..]).unwrap_or_default()
    }
}

/// Names and values in the bytes of a key, in turn. Ends at the first one that is malformed.
struct Texts<'a> {
    bytes: &'a [u8],
    /// The same bytes, if they are UTF-8 as a whole, lengths included. Most keys are, and one check of all is much
    /// faster than one of each text.
    whole: Option<&'a str>,
    at: usize,
}

impl<'a> Texts<'a> {
    fn of(bytes: &'a [u8]) -> Self {
        Self { bytes, whole: std::str::from_utf8(bytes).ok(), at: 0 }
    }
}

impl<'a> Iterator for Texts<'a> {
    type Item = &'a str;

    #[inline]
    fn next(&mut self) -> Option<&'a str> {
        let part = take_bytes(&mut &self.bytes[self.at..])?;
        let range = self.at + 2..self.at + 2 + part.len();
        self.at = range.end;
        self.whole.and_then(|whole| whole.get(range)).or_else(|| std::str::from_utf8(part).ok())
    }
}

impl std::fmt::Debug for SeriesKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_map().entries(self.tags()).finish()
    }
}

fn check_tag(name: &str, value: &str) -> Result<(), KeyError> {
    if name.is_empty() {
        return Err(KeyError::EmptyName);
    }
    if value.is_empty() {
        return Err(KeyError::EmptyValue(name.to_owned()));
    }
    // Texts are short, and a search by a function of the library would take longer to begin than this.
    let has_nul = |text: &str| text.bytes().fold(false, |found, byte| found | (byte == 0));
    if has_nul(name) || has_nul(value) {
        return Err(KeyError::Nul(name.to_owned()));
    }
    if value.len() > limits::TAG_VALUE_BYTES_MAX {
        return Err(KeyError::ValueTooLong { name: name.to_owned(), bytes: value.len() });
    }
    Ok(())
}

fn push_part(bytes: &mut Vec<u8>, part: &str) -> Result<(), KeyError> {
    let len = u16::try_from(part.len()).map_err(|_| KeyError::KeyTooLong(part.len()))?;
    bytes.extend_from_slice(&len.to_le_bytes());
    bytes.extend_from_slice(part.as_bytes());
    Ok(())
}

#[inline]
fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, tail) = rest.split_first_chunk::<2>()?;
    let (part, tail) = tail.split_at_checked(usize::from(u16::from_le_bytes(*len)))?;
    *rest = tail;
    Some(part)
}

/// Describes valid database names, for messages.
pub const DATABASE_NAMES: &str =
    "a letter of any script, a digit or _, then also inner spaces and . - + : @ # & ( ) (64 characters at most)";
/// Describes valid identifiers, for messages.
pub const IDENTIFIERS: &str = "a letter of any script or _, then letters, digits, _ . - (64 characters at most)";

/// Returns the name of the database that holds a retention policy of its own, as InfluxDB 1 has them: `metrics.week`.
/// `None` for the policy that every database has.
pub fn policy_database(database: &str, policy: &str) -> Option<String> {
    (!matches!(policy, "" | "autogen" | "default")).then(|| format!("{database}.{policy}"))
}

/// True if a database may have this name: see [`DATABASE_NAMES`].
pub fn database_name_is_valid(name: &str) -> bool {
    name.starts_with(|c: char| is_letter(c) || c.is_ascii_digit())
        && !name.ends_with(' ')
        && name.chars().count() <= 64
        && name.chars().all(|c| is_letter(c) || c.is_ascii_digit() || " .-+:@#&()".contains(c))
}

/// True for the name of a placement, and of a database before cluster version 0.3: see [`IDENTIFIERS`].
pub fn identifier_is_valid(name: &str) -> bool {
    name.starts_with(is_letter)
        && name.chars().count() <= 64
        && name.chars().all(|c| is_letter(c) || c.is_ascii_digit() || matches!(c, '.' | '-'))
}

/// All replicas must decide alike, so the result must never depend on a version of Unicode's tables. Every character
/// beyond ASCII counts as a letter, except for signs, blanks and invisible characters. Combining accents and single
/// parts of syllables are excluded too, because one name could then be spelled in two ways.
fn is_letter(c: char) -> bool {
    match c {
        '_' => true,
        c if c.is_ascii() => c.is_ascii_alphabetic(),
        c => !NO_LETTERS.iter().any(|range| range.contains(&c)),
    }
}

/// Ranges of characters beyond ASCII that are not allowed in database names.
const NO_LETTERS: [RangeInclusive<char>; 14] = [
    '\u{80}'..='\u{a9}',
    '\u{ab}'..='\u{b4}',
    '\u{b6}'..='\u{b9}',
    '\u{bb}'..='\u{bf}',
    '\u{300}'..='\u{36f}',
    '\u{1100}'..='\u{11ff}',
    '\u{1680}'..='\u{1680}',
    '\u{2000}'..='\u{2bff}',
    '\u{3000}'..='\u{3004}',
    '\u{3008}'..='\u{3020}',
    '\u{d7b0}'..='\u{f8ff}',
    '\u{fe00}'..='\u{fe6f}',
    '\u{feff}'..='\u{ff0f}',
    '\u{fff0}'..='\u{10ffff}',
];

/// True if a measurement or a field may have this name: any UTF-8 of 1 to 65,535 bytes without NUL.
pub fn name_is_valid(name: &str) -> bool {
    !name.is_empty() && name.len() <= limits::NAME_BYTES_MAX && !name.contains('\0')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_are_sorted_and_read_back() {
        let key = SeriesKey::from_tags(&mut [("region", "eu"), ("host", "a")]).expect("valid");
        assert_eq!(key.tags().collect::<Vec<_>>(), [("host", "a"), ("region", "eu")]);
        assert_eq!(key.tag("host"), "a");
        assert_eq!(key.tag("absent"), "");
        assert_eq!(SeriesKey::from_bytes(key.as_bytes()), Ok(key));
    }

    #[test]
    fn texts_of_any_length_and_script_are_read_back() {
        // From 128 bytes on, a length is no UTF-8.
        for value in ["a".to_owned(), "서울".repeat(3), "é".repeat(64), "x".repeat(300)] {
            let mut tags = [("a", "1"), ("도시", &*value)];
            let key = SeriesKey::from_tags(&mut tags).expect("valid");
            assert_eq!(key.tags().collect::<Vec<_>>(), tags);
            assert_eq!(key.encoded_tags().map(|tag| (tag.name(), tag.value())).collect::<Vec<_>>(), tags);
            assert_eq!(SeriesKey::from_encoded_tags(key.encoded_tags().collect::<Vec<_>>().into_iter()), key);
            assert_eq!(SeriesKey::from_bytes(key.as_bytes()), Ok(key));
        }
    }

    #[test]
    fn a_character_does_not_reach_into_a_length() {
        // The name ends with the first byte of é, and the length behind it is the second.
        let bytes = [&b"\x02\0a\xc3\xa9\0"[..], &[b'x'; 0xa9]].concat();
        assert!(std::str::from_utf8(&bytes).is_ok());
        assert_eq!(SeriesKey::from_bytes(&bytes), Err(KeyError::Malformed(0)));
    }

    #[test]
    fn what_is_no_key_is_refused() {
        assert_eq!(SeriesKey::from_tags(&mut [("", "a")]), Err(KeyError::EmptyName));
        assert_eq!(SeriesKey::from_tags(&mut [("a", "")]), Err(KeyError::EmptyValue("a".into())));
        assert_eq!(SeriesKey::from_tags(&mut [("a", "1"), ("a", "2")]), Err(KeyError::Duplicate("a".into())));
        assert_eq!(SeriesKey::from_tags(&mut [("a", "\0")]), Err(KeyError::Nul("a".into())));
        let unsorted = b"\x01\0b\x01\x001\x01\0a\x01\x001";
        assert_eq!(SeriesKey::from_bytes(unsorted), Err(KeyError::Malformed(6)));
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_are_a_key_or_an_error(bytes: Vec<u8>) {
            if let Ok(key) = SeriesKey::from_bytes(&bytes) {
                let mut tags: Vec<_> = key.tags().collect();
                proptest::prop_assert_eq!(SeriesKey::from_tags(&mut tags).expect("canonical"), key.clone());
            }
        }
    }

    #[test]
    fn databases_have_names_in_any_script() {
        for name in [
            "metrics",
            "_a.b-1",
            "날씨",
            "mété",
            "météo",
            "データ",
            "Μέτρα",
            "температура",
            "البيانات",
            "x".repeat(64).as_str(),
        ] {
            assert!(database_name_is_valid(name), "{name:?}");
        }
        let bad = [
            "",
            " a",
            "a ",
            "-a",
            "a/b",
            "a\0",
            "a\u{a0}b",
            "a\u{200b}",
            "me\u{301}te",
            "\u{1102}\u{1161}",
            "\u{feff}a",
            "a“b”",
        ];
        for name in bad {
            assert!(!database_name_is_valid(name), "{name:?}");
        }
        for name in ["Home Assistant", "15m", "3dprinter", "R&D (old)"] {
            assert!(database_name_is_valid(name) && !identifier_is_valid(name), "{name:?}");
        }
        assert!(!database_name_is_valid(&"날".repeat(65)));
    }
}
