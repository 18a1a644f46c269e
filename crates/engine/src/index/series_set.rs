//! Sets of series numbers that views, jobs and manifests share with the engine.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use roaring::RoaringBitmap;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

/// A set that is copied when it changes while a clone lives. Stored in the portable format of Roaring.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct SeriesSet(Arc<RoaringBitmap>);

impl From<RoaringBitmap> for SeriesSet {
    fn from(mut numbers: RoaringBitmap) -> Self {
        numbers.optimize();
        Self(Arc::new(numbers))
    }
}

impl Deref for SeriesSet {
    type Target = RoaringBitmap;

    fn deref(&self) -> &RoaringBitmap {
        &self.0
    }
}

impl DerefMut for SeriesSet {
    fn deref_mut(&mut self) -> &mut RoaringBitmap {
        Arc::make_mut(&mut self.0)
    }
}

impl Serialize for SeriesSet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::with_capacity(self.serialized_size());
        self.serialize_into(&mut bytes).map_err(ser::Error::custom)?;
        serializer.serialize_bytes(&bytes)
    }
}

impl<'de> Deserialize<'de> for SeriesSet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let numbers = RoaringBitmap::deserialize_from(<&[u8]>::deserialize(deserializer)?);
        numbers.map(|numbers| Self(Arc::new(numbers))).map_err(de::Error::custom)
    }
}
