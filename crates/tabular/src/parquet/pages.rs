//! Checks the counts and lengths that the library's decoders trust. They would panic on these, or allocate gigabytes.
//!
//! The checks cover plain and dictionary pages, which are what programs write by default. They do not look into the
//! values of other encodings.

use parquet::basic::{Encoding, Type as PhysicalType};
use parquet::column::page::{Page, PageMetadata, PageReader};
use parquet::errors::{ParquetError, Result};
use parquet::file::reader::RowGroupReader;
use parquet::schema::types::ColumnDescPtr;

/// Bytes of the length in front of a string, or of the levels of a page.
const LENGTH_BYTES: usize = size_of::<u32>();

/// The pages of one column chunk that is not nested.
pub(super) struct CheckedPages {
    pages: Box<dyn PageReader>,
    column: ColumnDescPtr,
}

impl CheckedPages {
    pub(super) fn open(group: &dyn RowGroupReader, leaf: usize) -> Result<Self> {
        let chunk = group.metadata().column(leaf);
        let column = chunk.column_descr_ptr();
        let offset = chunk.dictionary_page_offset().unwrap_or(chunk.data_page_offset());
        if offset < 0 || chunk.compressed_size() < 0 {
            return Err(ParquetError::General(format!("column {:?} has a negative offset or size", column.name())));
        }
        Ok(Self { pages: group.get_column_page_reader(leaf)?, column })
    }

    fn check(&self, mut page: Page) -> Result<Page> {
        let bytes = page.buffer().len() as u64;
        let values = u64::from(page.num_values());
        let is_sound = match &page {
            Page::DictionaryPage { .. } => values <= 8 * bytes,
            Page::DataPage { def_level_encoding, .. } => {
                self.column.max_def_level() == 0 || *def_level_encoding == Encoding::RLE || values <= 8 * bytes
            }
            Page::DataPageV2 { def_levels_byte_len, rep_levels_byte_len, .. } => {
                u64::from(*def_levels_byte_len) + u64::from(*rep_levels_byte_len) <= bytes
            }
        };
        if !is_sound {
            let name = self.column.name();
            return Err(ParquetError::General(format!("a page of column {name:?} is shorter than its header says")));
        }
        let is_plain = page.is_dictionary_page() || page.encoding() == Encoding::PLAIN;
        if is_plain && self.column.physical_type() == PhysicalType::BYTE_ARRAY {
            self.terminate_strings(&mut page)?;
        }
        Ok(page)
    }

    /// The decoder checks that a string is within the page, but not that its length is. So the last whole string gets
    /// a successor of impossible length, which the decoder refuses if the page promises more strings than it has.
    fn terminate_strings(&self, page: &mut Page) -> Result<()> {
        let (buf, start) = match page {
            Page::DataPage { buf, def_level_encoding, num_values, .. } if self.column.max_def_level() > 0 => {
                let levels_end = match def_level_encoding {
                    Encoding::RLE => skip_prefixed(buf, 0),
                    _ => Some(num_values.div_ceil(8) as usize),
                };
                (buf, levels_end)
            }
            Page::DataPageV2 { buf, def_levels_byte_len, rep_levels_byte_len, .. } => {
                (buf, Some(*def_levels_byte_len as usize + *rep_levels_byte_len as usize))
            }
            Page::DataPage { buf, .. } | Page::DictionaryPage { buf, .. } => (buf, Some(0)),
        };
        let Some(end) = std::iter::successors(start, |offset| skip_prefixed(buf, *offset)).last() else {
            return Err(ParquetError::General(format!("a page of column {:?} ends in its levels", self.column.name())));
        };
        let mut bytes = Vec::from(std::mem::take(buf));
        bytes.truncate(end);
        bytes.reserve_exact(LENGTH_BYTES);
        bytes.extend_from_slice(&i32::MAX.to_le_bytes());
        *buf = bytes.into();
        Ok(())
    }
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
