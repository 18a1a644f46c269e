//! Index pages and directories of version 3. Each entry is written as its difference from the one before, so a series
//! that was scraped together with its neighbour takes six bytes.

use meridian_types::SeriesNumber;

use crate::block::layout::{IndexEntry, Slot};
use crate::block::varint;

/// Entries of an index page. A lookup parses a whole page, so they are fewer than in version 2.
pub(in crate::block) const PAGE_ENTRIES: usize = 64;

/// Appends a page. The first series is in the page table.
pub(in crate::block) fn put_page(entries: &[IndexEntry], out: &mut Vec<u8>) {
    varint::put(entries[0].offset, out);
    let (mut next, mut rows, mut span) = (entries[0].number.0, 0, (0, 0));
    for entry in entries {
        varint::put((entry.number.0 - next).into(), out);
        // Only a shared chunk has further series, and only a single series further chunks.
        let further = if entry.is_shared() { entry.last.0 - entry.number.0 } else { entry.chunks - 1 };
        varint::put(u64::from(further) << 1 | u64::from(entry.is_shared()), out);
        varint::put(entry.bytes, out);
        if entry.chunks > 1 {
            varint::put(entry.directory_bytes, out);
        }
        varint::put_signed(entry.rows.wrapping_sub(rows).cast_signed(), out);
        varint::put_round(entry.time_min.wrapping_sub(span.0), out);
        varint::put_round(entry.time_max.wrapping_sub(span.1), out);
        (next, rows, span) = (entry.last.0.wrapping_add(1), entry.rows, (entry.time_min, entry.time_max));
    }
}

/// Reads a page that begins with this series.
pub(in crate::block) fn take_page(first: SeriesNumber, mut bytes: &[u8]) -> Option<Vec<IndexEntry>> {
    let bytes = &mut bytes;
    let mut entries = Vec::with_capacity(PAGE_ENTRIES);
    let (mut offset, mut next, mut rows, mut span) = (varint::take(bytes)?, first.0, 0_u64, (0_i64, 0_i64));
    while !bytes.is_empty() && entries.len() < PAGE_ENTRIES {
        let number = next.checked_add(varint::take_as(bytes)?)?;
        let shape = varint::take(bytes)?;
        let further = u32::try_from(shape >> 1).ok()?;
        let (last, chunks) =
            if shape & 1 == 1 { (number.checked_add(further)?, 1) } else { (number, further.checked_add(1)?) };
        let size = varint::take(bytes)?;
        let directory_bytes = if chunks > 1 { varint::take(bytes)? } else { 0 };
        rows = rows.wrapping_add_signed(varint::take_signed(bytes)?);
        span = (span.0.wrapping_add(varint::take_round(bytes)?), span.1.wrapping_add(varint::take_round(bytes)?));
        let (number, last, (time_min, time_max)) = (SeriesNumber(number), SeriesNumber(last), span);
        entries.push(IndexEntry {
            number,
            last,
            chunks,
            offset,
            bytes: size,
            directory_bytes,
            rows,
            time_min,
            time_max,
        });
        (offset, next) = (offset.checked_add(size)?, last.0.wrapping_add(1));
    }
    bytes.is_empty().then_some(entries)
}

/// Appends the directory of an entry with several chunks.
pub(in crate::block) fn put_directory(slots: &[Slot], out: &mut Vec<u8>) {
    let mut end = slots[0].time_min;
    for slot in slots {
        varint::put_round(slot.time_min.wrapping_sub(end), out);
        varint::put_round(slot.time_max.wrapping_sub(slot.time_min), out);
        varint::put(slot.bytes.into(), out);
        varint::put(slot.rows.into(), out);
        end = slot.time_max;
    }
}

/// Reads the directory of an entry with several chunks.
pub(in crate::block) fn take_directory(entry: &IndexEntry, mut fields: &[u8]) -> Option<Vec<Slot>> {
    let (fields, mut slots, mut end) = (&mut fields, Vec::new(), entry.time_min);
    while !fields.is_empty() {
        let time_min = end.wrapping_add(varint::take_round(fields)?);
        end = time_min.wrapping_add(varint::take_round(fields)?);
        let (bytes, rows) = (varint::take_as(fields)?, varint::take_as(fields)?);
        slots.push(Slot { time_min, time_max: end, bytes, rows, columns: 0 });
    }
    Some(slots)
}

/// Returns the slot of an entry with one chunk, which has no directory.
pub(in crate::block) fn only_slot(entry: &IndexEntry) -> Option<Slot> {
    let (bytes, rows) = (entry.bytes.try_into().ok()?, entry.rows.try_into().ok()?);
    Some(Slot { time_min: entry.time_min, time_max: entry.time_max, bytes, rows, columns: 0 })
}
