//! Identities of measurements and series: given once, and never changed.

use meridian_query::Plan;
use meridian_types::{DatabaseId, Dictionary, EncodedTag, SeriesKey, SeriesNumber, metrics};

use crate::index::packed_key;

/// The identity of a measurement.
#[derive(Debug)]
pub(crate) struct MeasurementIdentity {
    pub(crate) database: DatabaseId,
    pub(crate) name: Box<str>,
    /// The number of the measurement's first series, which may be gone. No other measurement of this engine has it.
    pub(crate) number: SeriesNumber,
    /// Tags and names of tags that many of its series have.
    pub(crate) dictionary: Dictionary,
}

impl MeasurementIdentity {
    pub(crate) fn new(database: DatabaseId, name: &str, number: SeriesNumber) -> Self {
        Self { database, name: name.into(), number, dictionary: Dictionary::default() }
    }

    /// Returns the same measurement with an empty dictionary.
    pub(crate) fn renewed(&self) -> Self {
        Self::new(self.database, &self.name, self.number)
    }
}

/// The identity of a series, borrowed from the page that has its key.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SeriesIdentity<'k> {
    pub(crate) number: SeriesNumber,
    pub(crate) measurement: &'k MeasurementIdentity,
    /// Packed with the dictionary of the measurement.
    pub(crate) packed_key: &'k [u8],
}

impl<'k> SeriesIdentity<'k> {
    /// Returns the tags in the order of their names.
    pub(crate) fn tags(self) -> impl Iterator<Item = EncodedTag<'k>> + Clone {
        packed_key::tags(self.packed_key, &self.measurement.dictionary)
    }

    /// Returns the value of a tag. A missing tag counts as the empty string.
    pub(crate) fn tag(self, name: &str) -> &'k str {
        self.tags().find(|tag| tag.is_named(name)).map_or("", EncodedTag::value)
    }

    /// Unpacks the key.
    pub(crate) fn key(self) -> SeriesKey {
        SeriesKey::from_encoded_tags(self.tags())
    }

    /// True if the series is in the measurement of all metrics.
    pub(crate) fn is_of_metric(self) -> bool {
        &*self.measurement.name == metrics::MEASUREMENT
    }

    /// Returns the tags as a plan sees them.
    pub(crate) fn tags_for(self, plan: &Plan) -> impl Iterator<Item = EncodedTag<'k>> + Clone + use<'k> {
        let hides_name = self.hides_name(plan);
        self.tags().filter(move |tag| !(hides_name && tag.is_named(metrics::NAME_TAG)))
    }

    /// Unpacks the key as a plan sees it.
    pub(crate) fn key_for(self, plan: &Plan) -> SeriesKey {
        if self.hides_name(plan) { self.key_without_name() } else { self.key() }
    }

    /// Unpacks enough of the key to tell its group in a plan.
    pub(crate) fn group_key_for(self, plan: &Plan) -> SeriesKey {
        if plan.without {
            return self.key_for(plan);
        }
        let grouped = self.tags_for(plan).filter(|tag| plan.group_by.iter().any(|name| tag.is_named(name)));
        SeriesKey::from_encoded_tags(grouped.take(plan.group_by.len()))
    }

    /// Unpacks the key without the tag `__name__`.
    pub(crate) fn key_without_name(self) -> SeriesKey {
        SeriesKey::from_encoded_tags(self.tags().filter(|tag| !tag.is_named(metrics::NAME_TAG)))
    }

    fn hides_name(self, plan: &Plan) -> bool {
        plan.includes_metric && !plan.keeps_name_tag && self.is_of_metric()
    }

    /// True if this is the key of the series.
    pub(crate) fn has_key(self, key: &SeriesKey) -> bool {
        let rest = self.tags().flat_map(EncodedTag::parts).try_fold(key.as_bytes(), <[u8]>::strip_prefix);
        rest.is_some_and(<[u8]>::is_empty)
    }
}
