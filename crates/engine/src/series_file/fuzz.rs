//! Reads any bytes as pages. It adds the checksums, which would keep random bytes away from the decoders.

use std::sync::Arc;

use bytes::BufMut;
use meridian_env::MemoryFile;
use meridian_types::SeriesNumber;

use super::pages::PageLocation;
use super::{KeyReader, SeriesFile};
use crate::block::put_checksum;
use crate::manifest::SeriesTableRecord;

/// Makes a file of the pages between the bytes 0xfe, with the last as the root of all tables, and looks series up in
/// every way. Returns the number of lookups that found no damage.
pub fn read_any(pages: &[u8]) -> usize {
    let mut bytes = Vec::new();
    let roots =
        pages.split(|byte| *byte == 0xfe).fold(Vec::new(), |_, page| append(page, &mut bytes).encode().repeat(3));
    append(&[&roots[..], &[0xff; 8]].concat(), &mut bytes);
    let record = SeriesTableRecord { file: 1, bytes: bytes.len() as u64, hash: 0, first: SeriesNumber(0) };
    let Ok(file) = SeriesFile::open(Arc::new(MemoryFile(bytes.into())), "memory".into(), &record) else { return 0 };
    let outcomes = [
        file.with_hash(0).is_ok(),
        file.with_values(record.first, "", &[String::new()], super::PageAccess::Disk).is_ok(),
        file.scan_values((record.first, ""), u64::MAX, |_| true, |_| {}).is_ok(),
        KeyReader::new(&[Arc::new(file)]).read(record.first).is_ok(),
    ];
    outcomes.into_iter().filter(|is_ok| *is_ok).count()
}

fn append(page: &[u8], file: &mut Vec<u8>) -> PageLocation {
    let start = file.len();
    file.put_slice(page);
    put_checksum(1, start as u64, file, start);
    PageLocation { offset: start as u64, bytes: (file.len() - start) as u32 }
}
