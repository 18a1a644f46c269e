//! Encodes a column chunk of strings as a dictionary page and one data page.
//!
//! The library's encoder takes a reference-counted string for each row, hashes it, and compares it for the statistics.
//! The rows of an answer share their tag sets, so here a row costs one copied index.
//!
//! ```text
//! dictionary page   for each string: length u32, bytes
//! data page         length of the levels u32, definition levels, bit width u8, indexes
//! ```
//!
//! Levels and indexes are one bit-packed run each. An index takes whole bytes, which lets Snappy find the
//! repetitions.

use std::sync::Arc;

use bytes::Bytes;
use meridian_types::Map;
use parquet::basic::{Compression, Encoding};
use parquet::column::page::{CompressedPage, Page, PageWriter as _};
use parquet::column::writer::ColumnCloseResult;
use parquet::data_type::ByteArray;
use parquet::errors::Result;
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::statistics::Statistics;
use parquet::file::writer::{SerializedPageWriter, TrackedWrite};
use parquet::schema::types::ColumnDescPtr;

/// Longest minimum or maximum in the footer, which stays in memory until the file ends.
const BOUND_BYTES_MAX: usize = 128;
/// A bit-packed run consists of groups of this many values.
const GROUP_VALUES: usize = 8;

/// The strings of one column in one row group, without the nulls.
#[derive(Debug, Default)]
pub(super) struct DictionaryChunk {
    index_of: Map<Box<str>, u32>,
    dictionary_page: Vec<u8>,
    indexes: Vec<u32>,
}

impl DictionaryChunk {
    pub(super) fn push(&mut self, text: &str) {
        let index = self.intern(text);
        self.indexes.push(index);
    }

    /// Adds the value at each position of `selection`. Values that are not selected stay out of the dictionary.
    pub(super) fn push_selected(&mut self, values: &[Option<&str>], selection: &[u32]) {
        let mut interned = vec![None; values.len()];
        for at in selection {
            if let Some(text) = values[*at as usize] {
                let index = *interned[*at as usize].get_or_insert_with(|| self.intern(text));
                self.indexes.push(index);
            }
        }
    }

    /// Estimates the memory in use. Each string is in the page and in the map.
    pub(super) fn bytes(&self) -> usize {
        let entries = self.index_of.len() * size_of::<(Box<str>, u32)>();
        2 * self.dictionary_page.len() + entries + size_of_val(&*self.indexes)
    }

    pub(super) fn clear(&mut self) {
        self.index_of.clear();
        self.dictionary_page.clear();
        self.indexes.clear();
    }

    /// Returns the pages, and their description for the footer. `levels` has a 1 for each string, a 0 for each null.
    pub(super) fn encode(&self, column: &ColumnDescPtr, levels: &[i16]) -> Result<(Bytes, ColumnCloseResult)> {
        let mut sink = TrackedWrite::new(Vec::new());
        let mut pages = SerializedPageWriter::new(&mut sink);
        let dictionary = pages.write_page(compress(&self.dictionary_page, |buf| Page::DictionaryPage {
            buf,
            num_values: self.index_of.len() as u32,
            encoding: Encoding::PLAIN,
            is_sorted: false,
        })?)?;
        let data = pages.write_page(compress(&self.data_page(levels), |buf| Page::DataPage {
            buf,
            num_values: levels.len() as u32,
            encoding: Encoding::RLE_DICTIONARY,
            def_level_encoding: Encoding::RLE,
            rep_level_encoding: Encoding::RLE,
            statistics: None,
        })?)?;
        let metadata = ColumnChunkMetaData::builder(Arc::clone(column))
            .set_compression(Compression::SNAPPY)
            .set_encodings(vec![Encoding::PLAIN, Encoding::RLE, Encoding::RLE_DICTIONARY])
            .set_num_values(levels.len() as i64)
            .set_dictionary_page_offset(Some(0))
            .set_data_page_offset(data.offset as i64)
            .set_total_compressed_size(sink.bytes_written() as i64)
            .set_total_uncompressed_size((dictionary.uncompressed_size + data.uncompressed_size) as i64)
            .set_statistics(self.statistics(levels.len()))
            .build()?;
        let summary = ColumnCloseResult {
            bytes_written: sink.bytes_written() as u64,
            rows_written: levels.len() as u64,
            metadata,
            bloom_filter: None,
            column_index: None,
            offset_index: None,
        };
        Ok((sink.into_inner()?.into(), summary))
    }

    fn intern(&mut self, text: &str) -> u32 {
        if let Some(index) = self.index_of.get(text) {
            return *index;
        }
        let index = self.index_of.len() as u32;
        self.index_of.insert(text.into(), index);
        self.dictionary_page.extend_from_slice(&(text.len() as u32).to_le_bytes());
        self.dictionary_page.extend_from_slice(text.as_bytes());
        index
    }

    fn data_page(&self, levels: &[i16]) -> Vec<u8> {
        let mut run = Vec::new();
        put_run_header(&mut run, levels.len());
        run.extend(levels.chunks(GROUP_VALUES).map(|group| group.iter().rfold(0, |byte, bit| byte << 1 | *bit as u8)));
        let mut page = (run.len() as u32).to_le_bytes().to_vec();
        page.append(&mut run);
        match self.index_of.len() {
            0..=0x100 => put_indexes::<1>(&mut page, &self.indexes),
            0x101..=0x1_0000 => put_indexes::<2>(&mut page, &self.indexes),
            _ => put_indexes::<3>(&mut page, &self.indexes),
        }
        page
    }

    fn statistics(&self, rows: usize) -> Statistics {
        let bounds = self.index_of.keys().min().zip(self.index_of.keys().max());
        let short = bounds.filter(|(min, max)| min.len().max(max.len()) <= BOUND_BYTES_MAX);
        let (min, max) = short.map(|(min, max)| (ByteArray::from(&**min), ByteArray::from(&**max))).unzip();
        Statistics::byte_array(min, max, None, Some((rows - self.indexes.len()) as u64), false)
    }
}

fn compress(body: &[u8], page: impl FnOnce(Bytes) -> Page) -> Result<CompressedPage> {
    Ok(CompressedPage::new(page(snap::raw::Encoder::new().compress_vec(body)?.into()), body.len()))
}

fn put_indexes<const BYTES: usize>(page: &mut Vec<u8>, indexes: &[u32]) {
    page.push(8 * BYTES as u8);
    if indexes.is_empty() {
        return;
    }
    put_run_header(page, indexes.len());
    let start = page.len();
    page.resize(start + BYTES * indexes.len().next_multiple_of(GROUP_VALUES), 0);
    for (slot, index) in page[start..].as_chunks_mut::<BYTES>().0.iter_mut().zip(indexes) {
        slot.copy_from_slice(&index.to_le_bytes()[..BYTES]);
    }
}

/// Appends the varint that begins a bit-packed run: the number of groups, and a set bit below it.
fn put_run_header(page: &mut Vec<u8>, values: usize) {
    let mut header = values.div_ceil(GROUP_VALUES) << 1 | 1;
    while header >= 0x80 {
        page.push(header as u8 | 0x80);
        header >>= 7;
    }
    page.push(header as u8);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden() {
        let mut chunk = DictionaryChunk::default();
        chunk.push_selected(&[Some("unused"), Some("b"), None, Some("a")], &[1, 2, 3, 1]);
        assert_eq!(chunk.dictionary_page, b"\x01\0\0\0b\x01\0\0\0a");
        assert_eq!(chunk.data_page(&[1, 0, 1, 1]), [2, 0, 0, 0, 3, 0b1101, 8, 3, 0, 1, 0, 0, 0, 0, 0, 0]);
        let expected = Statistics::byte_array(Some("a".into()), Some("b".into()), None, Some(1), false);
        assert_eq!(chunk.statistics(4), expected);
    }
}
