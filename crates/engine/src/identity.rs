//! Identities of measurements and series: given once, never changed, and shared with views and background jobs.

use std::sync::Arc;

use meridian_types::{DatabaseId, EncodedTag, SeriesKey, SeriesNumber};

use crate::packed_key::{PackedKey, TagDictionary};

/// The identity of a measurement.
#[derive(Debug)]
pub(crate) struct MeasurementIdentity {
    pub(crate) database: DatabaseId,
    pub(crate) name: Box<str>,
    /// The number of the measurement's first series. No other measurement of this engine ever has it.
    pub(crate) number: SeriesNumber,
    /// Tags that many of its series have.
    pub(crate) dictionary: TagDictionary,
}

/// The identity of a series.
#[derive(Debug)]
pub(crate) struct SeriesIdentity {
    pub(crate) number: SeriesNumber,
    /// Packed with the dictionary of the measurement.
    pub(crate) packed_key: PackedKey,
    pub(crate) measurement: Arc<MeasurementIdentity>,
}

impl SeriesIdentity {
    /// Returns the numbers of the measurement and of the series.
    pub(crate) fn numbers(&self) -> (SeriesNumber, SeriesNumber) {
        (self.measurement.number, self.number)
    }

    /// Returns the tags in the order of their names.
    pub(crate) fn tags(&self) -> impl Iterator<Item = EncodedTag<'_>> + Clone {
        self.packed_key.tags(&self.measurement.dictionary)
    }

    /// Returns the value of a tag. A missing tag counts as the empty string.
    pub(crate) fn tag(&self, name: &str) -> &str {
        self.tags().find(|tag| tag.is_named(name)).map_or("", EncodedTag::value)
    }

    /// Unpacks the key.
    pub(crate) fn key(&self) -> SeriesKey {
        SeriesKey::from_encoded_tags(self.tags())
    }

    /// True if this is the key of the series.
    pub(crate) fn has_key(&self, key: &SeriesKey) -> bool {
        let rest = self.tags().try_fold(key.as_bytes(), |rest, tag| rest.strip_prefix(tag.as_bytes()));
        rest.is_some_and(<[u8]>::is_empty)
    }
}
