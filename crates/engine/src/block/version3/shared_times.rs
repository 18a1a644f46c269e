//! Times that several series have, as all series of one scrape do. The first chunk that has them in a block stores
//! them, and later ones refer to those bytes. They are encoded once, and a reader decodes them once.
//!
//! Both sides remember a bounded number of columns. A writer that has forgotten one stores it again.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::{Buf, BufMut};

use super::body::{self, EncodedValues};
use crate::block::body::Corruption;
use crate::block::{layout, varint};

/// Stands in place of the encoding of times if a reference follows.
const REFERENCE: u8 = 0xff;
/// Times that take no more bytes than this, as regular ones do, are not worth another read.
const INLINE_BYTES_MAX: usize = 32;
/// Columns of times that are kept decoded, by a writer or a reader. Each takes up to 8 KiB.
const DECODED_MAX: usize = 128;
/// Bytes of encoded times that a writer remembers.
const WRITTEN_BYTES_MAX: usize = 4 << 20;

/// The place of encoded times in an earlier chunk. That chunk is not read whole, so they have a checksum of their own.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(in crate::block) struct TimesReference {
    pub(in crate::block) offset: u64,
    pub(in crate::block) bytes: u32,
    checksum: u32,
}

impl TimesReference {
    /// Reads the reference with which the body of a chunk begins, if there is one.
    pub(in crate::block) fn take(body: &mut &[u8]) -> Option<Self> {
        let mut rest = body.strip_prefix(&[REFERENCE])?;
        let (offset, bytes) = (varint::take(&mut rest)?, varint::take_as(&mut rest)?);
        let checksum = rest.try_get_u32_le().ok()?;
        *body = rest;
        Some(Self { offset, bytes, checksum })
    }

    fn put(self, out: &mut Vec<u8>) {
        out.push(REFERENCE);
        varint::put(self.offset, out);
        varint::put(self.bytes.into(), out);
        out.put_u32_le(self.checksum);
    }
}

/// Times that a chunk refers to, after their checksum was compared.
#[derive(Debug)]
pub(in crate::block) struct SharedTimes {
    /// With their encoding and length.
    encoded: Box<[u8]>,
    rows: usize,
    decoded: OnceLock<Result<Box<[i64]>, Corruption>>,
}

impl SharedTimes {
    pub(in crate::block) fn encoded(&self) -> &[u8] {
        &self.encoded
    }

    pub(in crate::block) fn decode(&self) -> Result<Box<[i64]>, Corruption> {
        let decode = || EncodedValues::take(&mut &*self.encoded)?.decode_times(self.rows);
        self.decoded.get_or_init(decode).clone()
    }
}

/// The times that a reader of one block has met last.
#[derive(Debug, Default)]
pub(in crate::block) struct TimesCache(BTreeMap<(TimesReference, usize), Arc<SharedTimes>>);

impl TimesCache {
    pub(in crate::block) fn get(&self, reference: TimesReference, rows: usize) -> Option<Arc<SharedTimes>> {
        self.0.get(&(reference, rows)).cloned()
    }

    /// Keeps the bytes that a chunk of block `number` refers to. Returns `None` if their checksum differs.
    pub(in crate::block) fn add(
        &mut self,
        number: u64,
        reference: TimesReference,
        rows: usize,
        encoded: &[u8],
    ) -> Option<Arc<SharedTimes>> {
        (layout::checksum(number, reference.offset, encoded) == reference.checksum).then_some(())?;
        if self.0.len() >= DECODED_MAX {
            self.0.clear();
        }
        let times = Arc::new(SharedTimes { encoded: encoded.into(), rows, decoded: OnceLock::new() });
        self.0.insert((reference, rows), Arc::clone(&times));
        Some(times)
    }
}

#[derive(Debug)]
struct EncodedTimes {
    times: Box<[i64]>,
    bytes: Arc<[u8]>,
}

/// Writes the times of the chunks of one block.
#[derive(Debug, Default)]
pub(in crate::block) struct TimesWriter {
    /// The times that were encoded last, by the first and the last one.
    encoded: BTreeMap<(i64, i64), EncodedTimes>,
    written: BTreeMap<Box<[u8]>, TimesReference>,
    written_bytes: usize,
}

impl TimesWriter {
    /// Encodes the times of a chunk, which has at least one.
    pub(in crate::block) fn encode(&mut self, times: &[i64]) -> Arc<[u8]> {
        let span = (times[0], times[times.len() - 1]);
        if let Some(known) = self.encoded.get(&span).filter(|known| *known.times == *times) {
            return Arc::clone(&known.bytes);
        }
        let mut encoded = Vec::new();
        body::put_integers(times, &mut encoded);
        let encoded: Arc<[u8]> = encoded.into();
        if self.encoded.len() >= DECODED_MAX {
            self.encoded.clear();
        }
        self.encoded.insert(span, EncodedTimes { times: times.into(), bytes: Arc::clone(&encoded) });
        encoded
    }

    /// Appends encoded times, or a reference to the same bytes. `offset` is their place in block `number`.
    pub(in crate::block) fn put(&mut self, (number, offset): (u64, u64), encoded: &[u8], out: &mut Vec<u8>) {
        if encoded.len() > INLINE_BYTES_MAX {
            if let Some(reference) = self.written.get(encoded) {
                return reference.put(out);
            }
            if self.written_bytes >= WRITTEN_BYTES_MAX {
                (self.written, self.written_bytes) = (BTreeMap::new(), 0);
            }
            let bytes = encoded.len() as u32; // the times of one chunk
            let checksum = layout::checksum(number, offset, encoded);
            self.written.insert(encoded.into(), TimesReference { offset, bytes, checksum });
            self.written_bytes += encoded.len();
        }
        out.put_slice(encoded);
    }
}
