//! Checks the counts and lengths that the library's decoders trust. They would panic on these, or allocate gigabytes.
//!
//! The checks cover plain and dictionary pages, which are what programs write by default. Of other encodings they
//! see only the counts that are allocated.

use std::sync::Arc;

use parquet::basic::{Encoding, Type as PhysicalType};
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::errors::{ParquetError, Result};
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::serialized_reader::SerializedPageReader;
use parquet::schema::types::ColumnDescPtr;

use super::source::ParquetFile;

/// Bytes of the length in front of a string, or of the levels of a page.
const LENGTH_BYTES: usize = size_of::<u32>();

/// The pages of one column chunk that is not nested.
pub(super) struct CheckedPages {
    pages: Box<dyn PageReader>,
    column: ColumnDescPtr,
}

impl CheckedPages {
    pub(super) fn open(file: &ParquetFile, group: &RowGroupMetaData, leaf: usize) -> Result<Self> {
        let chunk = group.column(leaf);
        let column = chunk.column_descr_ptr();
        // Some writers say 0 for a dictionary that does not exist.
        let dictionary = chunk.dictionary_page_offset().filter(|offset| *offset != 0);
        let chunk = chunk.clone().into_builder().set_dictionary_page_offset(dictionary).build()?;
        let offset = dictionary.unwrap_or(chunk.data_page_offset());
        if offset < 0 || chunk.compressed_size() < 0 {
            return Err(ParquetError::General(format!("column {:?} has a negative offset or size", column.name())));
        }
        let pages = SerializedPageReader::new(Arc::clone(&file.bytes), &chunk, group.num_rows().try_into()?, None)?;
        Ok(Self { pages: Box::new(pages), column })
    }

    fn check(&self, mut page: Page) -> Result<Page> {
        let Some(start) = self.values_start(&page).filter(|start| has_sound_counts(&page, *start)) else {
            let name = self.column.name();
            return Err(ParquetError::General(format!("a page of column {name:?} does not fit its header")));
        };
        let is_plain = page.is_dictionary_page() || page.encoding() == Encoding::PLAIN;
        if is_plain && self.column.physical_type() == PhysicalType::BYTE_ARRAY {
            terminate_strings(&mut page, start);
        }
        Ok(page)
    }

    /// Returns the offset behind the levels.
    fn values_start(&self, page: &Page) -> Option<usize> {
        match page {
            Page::DictionaryPage { .. } => Some(0),
            Page::DataPage { .. } if self.column.max_def_level() == 0 => Some(0),
            Page::DataPage { buf, def_level_encoding: Encoding::RLE, .. } => skip_prefixed(buf, 0),
            Page::DataPage { num_values, .. } => Some(num_values.div_ceil(8) as usize),
            Page::DataPageV2 { def_levels_byte_len, rep_levels_byte_len, .. } => {
                Some(def_levels_byte_len.checked_add(*rep_levels_byte_len)? as usize)
            }
        }
    }
}

/// True if the values begin within the page, and the count that their decoder allocates is possible.
fn has_sound_counts(page: &Page, start: usize) -> bool {
    let Some(values) = page.buffer().get(start..) else { return false };
    let rows = page.num_values() as usize;
    match page.encoding() {
        _ if page.is_dictionary_page() => rows.div_ceil(8) <= values.len(),
        _ if values.is_empty() => true,
        Encoding::DELTA_LENGTH_BYTE_ARRAY => skip_deltas(values, rows).is_some(),
        Encoding::DELTA_BYTE_ARRAY => skip_deltas(values, rows).and_then(|rest| skip_deltas(rest, rows)).is_some(),
        _ => true,
    }
}

/// Returns the bytes behind a delta-encoded list, if that is whole and has at most `count_max` numbers.
fn skip_deltas(mut bytes: &[u8], count_max: usize) -> Option<&[u8]> {
    let block_values = take_varint(&mut bytes)?;
    let miniblocks = take_varint(&mut bytes)?;
    let miniblock_values = block_values.checked_div(miniblocks).filter(|values| *values > 0)?;
    let mut left = take_varint(&mut bytes).filter(|count| *count <= count_max)?.saturating_sub(1);
    take_varint(&mut bytes)?; // the first number
    while left > 0 {
        take_varint(&mut bytes)?; // the smallest delta of the block
        for width in bytes.split_off(..miniblocks)?.iter().take(left.div_ceil(miniblock_values)) {
            bytes = bytes.get(miniblock_values.checked_mul(usize::from(*width))? / 8..)?;
            left = left.saturating_sub(miniblock_values);
        }
    }
    Some(bytes)
}

fn take_varint(bytes: &mut &[u8]) -> Option<usize> {
    let last = bytes.iter().position(|byte| *byte < 0x80)?;
    let digits = bytes.split_off(..=last)?.iter();
    Some(digits.rfold(0usize, |number, byte| number.saturating_mul(0x80) | usize::from(byte & 0x7f)))
}

/// The decoder checks that a string is within the page, but not that its length is. So the last whole string gets a
/// successor of impossible length, which the decoder refuses if the page promises more strings than it has.
fn terminate_strings(page: &mut Page, start: usize) {
    let (Page::DataPage { buf, .. } | Page::DataPageV2 { buf, .. } | Page::DictionaryPage { buf, .. }) = page;
    let end = std::iter::successors(Some(start), |offset| skip_prefixed(buf, *offset)).last().unwrap_or(start);
    let mut bytes = Vec::from(std::mem::take(buf));
    bytes.truncate(end);
    bytes.reserve_exact(LENGTH_BYTES);
    bytes.extend_from_slice(&i32::MAX.to_le_bytes());
    *buf = bytes.into();
}

/// Returns the end of the length-prefixed bytes at `offset`, if they are within the page.
fn skip_prefixed(page: &[u8], offset: usize) -> Option<usize> {
    let (length, rest) = page.get(offset..)?.split_first_chunk()?;
    Some(offset + LENGTH_BYTES + rest.get(..u32::from_le_bytes(*length) as usize)?.len())
}

impl PageReader for CheckedPages {
    fn get_next_page(&mut self) -> Result<Option<Page>> {
        self.pages.get_next_page()?.map(|page| self.check(page)).transpose()
    }

    fn peek_next_page(&mut self) -> Result<Option<PageMetadata>> {
        self.pages.peek_next_page()
    }

    fn skip_next_page(&mut self) -> Result<()> {
        self.pages.skip_next_page()
    }
}

impl Iterator for CheckedPages {
    type Item = Result<Page>;

    fn next(&mut self) -> Option<Self::Item> {
        self.get_next_page().transpose()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_deltas_is_whole_and_no_longer_than_its_page() {
        let list = [0x80, 1, 4, 3, 0, 0, 1, 9, 9, 9, 2, 0, 0, 0, b'a'];
        assert_eq!(skip_deltas(&list, 3), Some(&b"a"[..]));
        assert_eq!(skip_deltas(&list, 2), None);
        assert_eq!(skip_deltas(&list[..13], 3), None);
    }
}
