//! Mends a footer that the library refuses and other readers take.
//!
//! Some writers gave field 15 of a column's metadata a meaning of their own, before Parquet made it a number. Thrift
//! asks readers to skip a field of an unexpected type. This gives it an id that nobody knows, so that the library does.

const STOP: u8 = 0;
const I32: u8 = 5;
const LIST: u8 = 9;
const STRUCT: u8 = 12;
/// The ids that lead from the file to the metadata of a column: row groups, column chunks, metadata.
const COLUMN_METADATA: [u64; 3] = [4, 1, 3];
const DISPUTED_FIELD: u64 = 15;
const DEPTH_MAX: usize = 16;

/// A walk over Thrift's compact encoding.
struct FooterWalk<'a> {
    bytes: &'a mut [u8],
    at: usize,
    /// The ids of the fields around the current value.
    path: Vec<u64>,
    has_changed: bool,
}

/// Returns true if the footer is well-formed and was changed.
pub(super) fn mend(footer: &mut [u8]) -> bool {
    let mut walk = FooterWalk { bytes: footer, at: 0, path: Vec::new(), has_changed: false };
    walk.skip(STRUCT, 0).is_some() && walk.has_changed
}

impl FooterWalk<'_> {
    fn skip(&mut self, kind: u8, depth: usize) -> Option<()> {
        match kind {
            _ if depth > DEPTH_MAX => return None,
            1..=3 => _ = self.byte()?,
            4..=6 => _ = self.varint()?,
            7 => self.at += size_of::<f64>(),
            8 => {
                self.at =
                    usize::try_from(self.varint()?).ok()?.checked_add(self.at).filter(|end| *end <= self.bytes.len())?
            }
            LIST => {
                let header = self.byte()?;
                let count = if header >> 4 == 0xf { self.varint()? } else { (header >> 4).into() };
                (0..count.min(self.bytes.len() as u64)).try_for_each(|_| self.skip(header & 0xf, depth + 1))?;
            }
            STRUCT => self.skip_fields(depth)?,
            _ => return None,
        }
        (self.at <= self.bytes.len()).then_some(())
    }

    fn skip_fields(&mut self, depth: usize) -> Option<()> {
        let mut id = 0_u64;
        loop {
            let header = self.byte()?;
            let (delta, kind) = (header >> 4, header & 0xf);
            if kind == STOP {
                return Some(());
            }
            id = if delta == 0 { self.varint()? / 2 } else { id.checked_add(delta.into())? };
            if id == DISPUTED_FIELD && kind != I32 && delta > 0 && self.path == COLUMN_METADATA {
                self.bytes[self.at - 1] |= 0xf0;
                self.has_changed = true;
            }
            self.path.push(id);
            // The value of a boolean field is in its header.
            if kind > 2 {
                self.skip(kind, depth + 1)?;
            }
            self.path.pop();
        }
    }

    fn byte(&mut self) -> Option<u8> {
        self.at += 1;
        self.bytes.get(self.at - 1).copied()
    }

    fn varint(&mut self) -> Option<u64> {
        let length = 1 + self.bytes.get(self.at..)?.iter().take(10).position(|byte| *byte < 0x80)?;
        self.at += length;
        Some(self.bytes[self.at - length..self.at].iter().rfold(0, |number, byte| number << 7 | u64::from(byte & 0x7f)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_disputed_field_of_another_type_is_renumbered() {
        let footer = |field: &[u8]| [&[0x49, 0x1c, 0x19, 0x1c, 0x3c, 0xd5, 2], field, &[0; 4]].concat();
        assert!(!mend(&mut footer(&[0x25, 2])));
        let mut with_list = footer(&[0x29, 0x15, 2]);
        assert!(mend(&mut with_list));
        assert_eq!(with_list, footer(&[0xf9, 0x15, 2]));
    }

    proptest! {
        #[test]
        fn any_bytes_end_the_walk(mut bytes: Vec<u8>) {
            let before = bytes.clone();
            prop_assert!(!mend(&mut bytes) || bytes != before);
        }
    }
}
