//! Tells the size of a frame from the headers of its tables, without checking it or decoding a value.

use crate::Frame;
use crate::check::FrameError;
use crate::reader::Reader;
use crate::size::HEADER_BYTES;
use crate::write::PRESENCE_BITMAP;

impl Frame {
    /// Returns rows times fields over all tables: the most points that a frame of these bytes can have. Returns `None`
    /// if the bytes are cut short.
    pub fn points_at_most(bytes: &[u8]) -> Option<u64> {
        let (mut reader, mut points) = (Reader::new(bytes.get(HEADER_BYTES..)?, HEADER_BYTES), 0_u64);
        while !reader.is_empty() {
            points = points.saturating_add(skip_table(&mut reader).ok()?);
        }
        Some(points)
    }
}

/// Passes over a table, and returns its rows times its fields.
fn skip_table(reader: &mut Reader<'_>) -> Result<u64, FrameError> {
    let _measurement = reader.name()?;
    let (rows, fields) = (reader.size()?, reader.u16()?);
    let (keys, numbers) = (reader.size()?, reader.size()?);
    for _ in 0..keys {
        let _key = reader.column()?;
    }
    if numbers > 0 {
        let (_numbers, _check) = (reader.column()?, reader.u32()?);
    }
    let (_run_lengths, _times) = (reader.column()?, reader.column()?);
    for _ in 0..fields {
        let (_name, _type) = (reader.name()?, reader.u8()?);
        if reader.u8()? == PRESENCE_BITMAP {
            let _bitmap = reader.take(rows.div_ceil(8))?;
        }
        let _values = reader.column()?;
    }
    Ok(rows as u64 * fields as u64)
}
