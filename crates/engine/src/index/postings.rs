//! Inverted index of one measurement: for each tag its distinct values, and for each value a posting list of the series
//! that have it. Matchers are answered by set operations on these lists, so series that a query does not ask for cost
//! nothing.
//!
//! Answers are the same as if each series key were tested by itself, and never show the order of a hash table. The text
//! of a value that only a few series have is not stored. A million series may have a million values of one tag, and
//! their keys have the texts already.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hash};

use hashbrown::HashTable;
use meridian_query::Matcher;
use meridian_types::{Dictionary, EncodedTag, MapHasher, SeriesKey, SeriesNumber};
use roaring::RoaringBitmap;

use crate::index::packed_key::{self, Coded};

/// Series in a posting list, at most. Longer lists become bitmaps. A bitmap takes less memory only if the series
/// numbers are close to each other.
const LIST_SERIES_MAX: usize = if cfg!(test) { 3 } else { 64 };

/// Memory of an entry of the dictionary besides its text.
const ENTRY_BYTES: usize = if cfg!(test) { 2 } else { 48 };

/// A hash that tables store beside each entry. A growing table then need not read all keys, which would delay the write
/// that made it grow.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct ShortHash(u32);

impl ShortHash {
    pub(crate) fn of(hasher: MapHasher, hashed: &(impl Hash + ?Sized)) -> Self {
        Self(hasher.hash_one(hashed) as u32) // the lower half
    }

    /// Returns a hash of 64 bits with the half in both places, because tables look at both ends.
    pub(crate) fn whole(self) -> u64 {
        u64::from(self.0) << 32 | u64::from(self.0)
    }
}

/// The inverted index of one measurement.
#[derive(Debug)]
pub(crate) struct Postings {
    hasher: MapHasher,
    all: RoaringBitmap,
    tags: BTreeMap<Box<str>, TagValues>,
}

/// The values of one tag.
#[derive(Debug, Default)]
struct TagValues {
    table: HashTable<TagValue>,
    lists: Vec<PostingList>,
    /// Code of the tag's name in the keys of later series, once it has many values.
    name: Option<Coded>,
}

/// One value of one tag, in eight bytes, because a tag may have a value for each series.
#[derive(Debug)]
struct TagValue {
    /// [`ShortHash`] of the text, without its lowest bit. That bit is set if the value has a posting list.
    hash: u32,
    /// The index of the posting list in `lists`. While only one series has the value, the number of that series.
    list_or_series: u32,
}

/// The series that have a value.
#[derive(Debug)]
struct PostingList {
    series: PostedSeries,
    /// Code of the tag in the keys of later series.
    code: Option<Coded>,
}

#[derive(Debug)]
enum PostedSeries {
    Numbers(Vec<u32>),
    Bitmap(Box<BitmapPostings>),
}

#[derive(Debug)]
struct BitmapPostings {
    /// The text of the value. Most new series have values that many others have, and these are found without reading a
    /// key.
    text: Box<str>,
    numbers: RoaringBitmap,
}

/// A posting list to read from.
#[derive(Clone, Copy)]
enum PostingsRef<'p> {
    Numbers(&'p [u32]),
    Bitmap(&'p RoaringBitmap),
}

impl Postings {
    pub(crate) fn new(hasher: MapHasher) -> Self {
        Self { hasher, all: RoaringBitmap::new(), tags: BTreeMap::new() }
    }

    /// Adds a series. `value_of` gives the tags of the series added before. Returns its packed key, and about how many
    /// bytes the series takes here.
    pub(crate) fn insert<'k>(
        &mut self,
        (number, key): (SeriesNumber, &SeriesKey),
        dictionary: &Dictionary,
        value_of: &impl Fn(SeriesNumber, &str) -> &'k str,
    ) -> (Vec<u8>, usize) {
        self.all.insert(number.0);
        let (mut packed, mut bytes) = (Vec::with_capacity(64), 0);
        for ((tag, text), encoded) in key.tags().zip(key.encoded_tags()) {
            let values = match self.tags.get_mut(tag) {
                Some(values) => values,
                None => self.tags.entry(tag.into()).or_default(),
            };
            let text_of = |first| value_of(SeriesNumber(first), tag);
            let (list, more) = values.insert((ShortHash::of(self.hasher, text), text), number.0, text_of);
            let whole = list.and_then(|list| list.code(encoded, dictionary));
            let coded = whole.or_else(|| values.name_code(|| Coded::name(encoded, dictionary)));
            packed_key::put(encoded, coded.unwrap_or(Coded::Nothing), &mut packed);
            bytes += more;
        }
        (packed, bytes)
    }

    /// Removes a series from all answers. It stays in the posting lists, so `value_of` must still know it.
    pub(crate) fn remove(&mut self, number: SeriesNumber) {
        self.all.remove(number.0);
    }

    /// Returns the series of each value of a tag, in no order.
    pub(crate) fn series_by_value(
        &self,
        tag: &str,
    ) -> impl Iterator<Item = impl Iterator<Item = SeriesNumber> + Clone> {
        let values = self.tags.get(tag).into_iter();
        values.flat_map(|values| values.table.iter().map(|value| value.numbers(&values.lists))).map(|list| {
            let (listed, bitmap) = match list {
                PostingsRef::Numbers(numbers) => (numbers, None),
                PostingsRef::Bitmap(numbers) => (&[][..], Some(numbers)),
            };
            let numbers = listed.iter().copied().chain(bitmap.into_iter().flatten());
            numbers.filter(|number| self.all.contains(*number)).map(SeriesNumber)
        })
    }

    /// Returns the series that fulfil all matchers, by number.
    pub(crate) fn matching<'k>(
        &self,
        matchers: &[Matcher],
        value_of: &impl Fn(SeriesNumber, &str) -> &'k str,
    ) -> Vec<SeriesNumber> {
        let mut filters = self.filters(matchers, value_of);
        filters.sort_by_key(TagFilter::order);
        let mut found = Cow::Borrowed(&self.all);
        for filter in filters {
            found = Cow::Owned(filter.narrow(&found, value_of));
        }
        found.iter().map(SeriesNumber).collect()
    }

    /// True if [`Postings::matching`] looks at no more than `looks` texts, values and series.
    pub(crate) fn takes_at_most<'k>(
        &self,
        looks: usize,
        matchers: &[Matcher],
        value_of: &impl Fn(SeriesNumber, &str) -> &'k str,
    ) -> bool {
        let texts: usize = matchers.iter().filter_map(Matcher::texts).map(<[String]>::len).sum();
        if texts > looks {
            return false;
        }
        let filters = self.filters(matchers, value_of);
        let taken = filters.iter().filter(|filter| !filter.excludes && matches!(filter.lookup, Lookup::Found(_)));
        let found = taken.map(TagFilter::size).min().unwrap_or(self.all.len());
        let tested = filters
            .iter()
            .filter(|filter| matches!(filter.lookup, Lookup::Scan(_)))
            .map(|filter| filter.size().min(found));
        texts as u64 + found + tested.sum::<u64>() <= looks as u64
    }

    fn filters<'a, 'k>(
        &'a self,
        matchers: &'a [Matcher],
        value_of: &impl Fn(SeriesNumber, &str) -> &'k str,
    ) -> Vec<TagFilter<'a>> {
        let lookup = |matcher: &'a Matcher| {
            let Some(values) = self.tags.get(matcher.tag()) else { return Lookup::Found(Vec::new()) };
            match listed_values(matcher) {
                Some(texts) => {
                    let find = |text: &String| {
                        let text_of = |first| value_of(SeriesNumber(first), matcher.tag());
                        values.find(ShortHash::of(self.hasher, text.as_str()), text, text_of)
                    };
                    Lookup::Found(texts.iter().filter_map(find).collect())
                }
                None => Lookup::Scan(values),
            }
        };
        let filters = matchers.iter().map(|matcher| {
            let excludes = matcher.matches_value("");
            TagFilter { matcher, excludes, lookup: lookup(matcher) }
        });
        filters.collect()
    }
}

/// Returns the values that make a difference to a matcher, if they can be looked up instead of testing each.
pub(crate) fn listed_values(matcher: &Matcher) -> Option<&[String]> {
    if matcher.ignores_value() {
        return Some(&[]);
    }
    matcher.texts().filter(|texts| !texts.iter().any(String::is_empty))
}

/// A matcher, and the tag values that make a difference to it: with them, a series is answered otherwise than without
/// the tag.
struct TagFilter<'a> {
    matcher: &'a Matcher,
    /// True if a series without the tag fulfils the matcher. Then series with one of the values do not. Otherwise only
    /// they do.
    excludes: bool,
    lookup: Lookup<'a>,
}

enum Lookup<'a> {
    /// Exactly these values.
    Found(Vec<PostingsRef<'a>>),
    /// Some of these values, so each must be tested.
    Scan(&'a TagValues),
}

impl TagFilter<'_> {
    fn size(&self) -> u64 {
        match &self.lookup {
            Lookup::Found(values) => values.iter().map(|numbers| numbers.len()).sum(),
            Lookup::Scan(values) => values.table.len() as u64,
        }
    }

    /// Returns the sort key of a matcher. Matchers that leave the fewest series for the least work come first.
    fn order(&self) -> (bool, bool, u64) {
        (self.excludes, matches!(self.lookup, Lookup::Scan(_)), self.size())
    }

    /// Returns those of the series that fulfil the matcher.
    fn narrow<'k>(&self, series: &RoaringBitmap, value_of: &impl Fn(SeriesNumber, &str) -> &'k str) -> RoaringBitmap {
        let sought = match &self.lookup {
            Lookup::Found(values) => common(series, values.iter().copied()),
            // There are no more series left than values, so the series are tested instead, in the order in which they
            // are in memory.
            Lookup::Scan(values) if series.len() <= values.table.len() as u64 => {
                let value = |number: &u32| value_of(SeriesNumber(*number), self.matcher.tag());
                return series.iter().filter(|number| self.matcher.matches_value(value(number))).collect();
            }
            Lookup::Scan(values) => {
                let text_of = |first| value_of(SeriesNumber(first), self.matcher.tag());
                let is_sought =
                    |value: &&TagValue| self.matcher.matches_value(value.text(&values.lists, text_of)) != self.excludes;
                common(series, values.table.iter().filter(is_sought).map(|value| value.numbers(&values.lists)))
            }
        };
        if self.excludes { series - &sought } else { sought }
    }
}

/// Returns those of the series that are in at least one of the lists. The lists may come in any order.
fn common<'p>(series: &RoaringBitmap, sets: impl Iterator<Item = PostingsRef<'p>>) -> RoaringBitmap {
    let (mut listed, mut common) = (Vec::new(), RoaringBitmap::new());
    for numbers in sets {
        match numbers {
            PostingsRef::Numbers(numbers) => {
                listed.extend(numbers.iter().copied().filter(|number| series.contains(*number)))
            }
            PostingsRef::Bitmap(numbers) => common |= series & numbers,
        }
    }
    listed.sort_unstable();
    common.extend(listed);
    common
}

impl TagValues {
    /// Adds a series with this value. `text_of` gives the value of a series added before. Returns the posting list
    /// of the value if it has one, and about how many bytes the series takes.
    fn insert<'k>(
        &mut self,
        (hash, text): (ShortHash, &str),
        number: u32,
        text_of: impl Fn(u32) -> &'k str + Copy,
    ) -> (Option<&mut PostingList>, usize) {
        let Self { table, lists, .. } = self;
        let hash = TagValue::hash_of(hash.0);
        let is_it = |value: &TagValue| value.is(hash, text, lists, text_of);
        let Some(value) = table.find_mut(hash, is_it) else {
            let value = TagValue { hash: (hash >> 32) as u32, list_or_series: number };
            table.insert_unique(hash, value, |value| TagValue::hash_of(value.hash));
            return (None, 2 * size_of::<TagValue>()); // tables are half full, or a little more
        };
        match value.list_index() {
            Some(index) => {
                lists[index].push(number, text);
                (Some(&mut lists[index]), size_of::<u32>())
            }
            None => {
                lists.push(PostingList {
                    series: PostedSeries::Numbers(vec![value.list_or_series, number]),
                    code: None,
                });
                // There are no more lists than series.
                *value = TagValue { hash: value.hash | 1, list_or_series: (lists.len() - 1) as u32 };
                (lists.last_mut(), 2 * size_of::<PostingList>()) // the list, and its allocation
            }
        }
    }

    /// Returns the code of the name of a tag that has many values. `add` gives it one.
    fn name_code(&mut self, add: impl FnOnce() -> Option<Coded>) -> Option<Coded> {
        if self.table.len() > LIST_SERIES_MAX {
            self.name = self.name.or_else(add);
        }
        self.name
    }

    fn find<'k>(
        &self,
        hash: ShortHash,
        text: &str,
        text_of: impl Fn(u32) -> &'k str + Copy,
    ) -> Option<PostingsRef<'_>> {
        let hash = TagValue::hash_of(hash.0);
        Some(self.table.find(hash, |value| value.is(hash, text, &self.lists, text_of))?.numbers(&self.lists))
    }
}

impl TagValue {
    /// Returns the hash for a table, which looks at both of its ends. The lowest of these bits makes no difference.
    fn hash_of(bits: u32) -> u64 {
        u64::from(bits & !1) << 32 | u64::from(bits >> 1)
    }

    /// True if this is the value with this hash and text.
    fn is<'k>(&self, hash: u64, text: &str, lists: &[PostingList], text_of: impl Fn(u32) -> &'k str) -> bool {
        Self::hash_of(self.hash) == hash && self.text(lists, text_of) == text
    }

    fn list_index(&self) -> Option<usize> {
        (self.hash & 1 == 1).then_some(self.list_or_series as usize)
    }

    fn text<'t, 'k: 't>(&self, lists: &'t [PostingList], text_of: impl Fn(u32) -> &'k str) -> &'t str {
        match self.list_index().map(|index| &lists[index].series) {
            None => text_of(self.list_or_series),
            Some(PostedSeries::Numbers(numbers)) => text_of(numbers[0]),
            Some(PostedSeries::Bitmap(bitmap)) => &bitmap.text,
        }
    }

    fn numbers<'p>(&'p self, lists: &'p [PostingList]) -> PostingsRef<'p> {
        match self.list_index().map(|index| &lists[index].series) {
            None => PostingsRef::Numbers(std::slice::from_ref(&self.list_or_series)),
            Some(PostedSeries::Numbers(numbers)) => PostingsRef::Numbers(numbers),
            Some(PostedSeries::Bitmap(bitmap)) => PostingsRef::Bitmap(&bitmap.numbers),
        }
    }
}

impl PostingList {
    fn push(&mut self, number: u32, text: &str) {
        match &mut self.series {
            PostedSeries::Numbers(numbers) if numbers.len() < LIST_SERIES_MAX => numbers.push(number),
            PostedSeries::Numbers(numbers) => {
                let numbers = numbers.iter().copied().chain([number]).collect();
                self.series = PostedSeries::Bitmap(Box::new(BitmapPostings { text: text.into(), numbers }));
            }
            PostedSeries::Bitmap(bitmap) => {
                bitmap.numbers.insert(number);
            }
        }
    }

    /// Returns the code of a tag. It gets one once earlier keys have spent as much on its value as an entry takes, so a
    /// long value gets it sooner. Half of the dictionary is kept for tags that are common enough for a bitmap.
    fn code(&mut self, tag: EncodedTag<'_>, dictionary: &Dictionary) -> Option<Coded> {
        let pays = || match &self.series {
            PostedSeries::Numbers(numbers) => {
                let [name, value] = tag.parts().map(<[u8]>::len);
                (numbers.len() - 1) * value >= ENTRY_BYTES + name + value && !dictionary.is_half_full()
            }
            PostedSeries::Bitmap(_) => true,
        };
        if self.code.is_none() && pays() {
            self.code = Coded::whole(tag, dictionary);
        }
        self.code
    }
}

impl PostingsRef<'_> {
    fn len(self) -> u64 {
        match self {
            Self::Numbers(numbers) => numbers.len() as u64,
            Self::Bitmap(numbers) => numbers.len(),
        }
    }
}

#[cfg(test)]
mod tests;
