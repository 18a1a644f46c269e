//! Reader for the bytes of a frame. Each step checks the remaining length first, and errors name the position.
//! Allocates nothing.

use crate::check::FrameError;

/// The part of a frame that is not read yet.
#[derive(Debug)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    at: usize,
}

impl<'a> Reader<'a> {
    /// Reads `bytes`, which begin at byte `at` of the frame.
    pub(crate) fn new(bytes: &'a [u8], at: usize) -> Self {
        Self { rest: bytes, at }
    }

    /// True if no bytes are left.
    pub(crate) fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Returns the number of bytes that are left.
    pub(crate) fn left(&self) -> usize {
        self.rest.len()
    }

    /// Returns the position of the next byte, counted from the start of the frame.
    pub(crate) fn at(&self) -> usize {
        self.at
    }

    /// Makes the error for something wrong before this position.
    pub(crate) fn malformed(&self, what: &'static str) -> FrameError {
        FrameError::Malformed { at: self.at, what }
    }

    /// The next `len` bytes.
    pub(crate) fn take(&mut self, len: usize) -> Result<&'a [u8], FrameError> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or_else(|| self.malformed("is truncated"))?;
        self.rest = rest;
        self.at += len;
        Ok(taken)
    }

    /// The next byte.
    pub(crate) fn u8(&mut self) -> Result<u8, FrameError> {
        self.array::<1>().map(|[byte]| byte)
    }

    /// The next two bytes, as a size.
    pub(crate) fn u16(&mut self) -> Result<usize, FrameError> {
        Ok(usize::from(u16::from_le_bytes(self.array()?)))
    }

    /// The next four bytes.
    pub(crate) fn u32(&mut self) -> Result<u32, FrameError> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    /// The next four bytes, as a size.
    pub(crate) fn size(&mut self) -> Result<usize, FrameError> {
        Ok(self.u32()? as usize)
    }

    /// The bytes of the next name.
    pub(crate) fn name(&mut self) -> Result<&'a [u8], FrameError> {
        let length = self.u16()?;
        self.take(length)
    }

    /// Passes over the next name if it is `name`, and returns true then.
    pub(crate) fn skip_name(&mut self, name: &str) -> bool {
        let Some((length, rest)) = self.rest.split_first_chunk() else { return false };
        let is_next = usize::from(u16::from_le_bytes(*length)) == name.len() && rest.starts_with(name.as_bytes());
        is_next && self.take(length.len() + name.len()).is_ok()
    }

    /// The bytes of the next column.
    pub(crate) fn column(&mut self) -> Result<&'a [u8], FrameError> {
        let length = self.size()?;
        self.take(length)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], FrameError> {
        let mut array = [0; N];
        array.copy_from_slice(self.take(N)?);
        Ok(array)
    }
}

/// Splits bytes into words of `N` bytes. The caller has checked the length.
pub(crate) fn words<const N: usize>(bytes: &[u8]) -> impl Iterator<Item = [u8; N]> + Clone {
    bytes.as_chunks::<N>().0.iter().copied()
}

/// Returns the first `count` bits, least significant first. The caller has checked the length.
pub(crate) fn bits(bytes: &[u8], count: usize) -> impl Iterator<Item = bool> {
    (0..count).map(|i| bytes[i / 8] & (1 << (i % 8)) != 0)
}

/// True if `bytes` are exactly `count` bits, with zeros in the spare bits of the last byte.
pub(crate) fn are_bits(bytes: &[u8], count: usize) -> bool {
    let no_spare_bit = |last: &u8| last.leading_zeros() as usize >= bytes.len() * 8 - count;
    bytes.len() == count.div_ceil(8) && bytes.last().is_none_or(no_spare_bit)
}
