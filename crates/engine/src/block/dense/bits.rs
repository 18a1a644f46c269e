//! A stream of bits, the least significant first.

/// Bits that are written or read in one step, at most.
pub(super) const STEP_BITS_MAX: u32 = 56;

/// Appends bits to a buffer. They are complete after [`BitWriter::finish`].
pub(super) struct BitWriter<'o> {
    out: &'o mut Vec<u8>,
    /// The bits that do not fill a word yet, and their number.
    pending: u64,
    count: u32,
}

impl<'o> BitWriter<'o> {
    pub(super) fn new(out: &'o mut Vec<u8>) -> Self {
        Self { out, pending: 0, count: 0 }
    }

    /// Appends `bits`, which has no more than `width` of them. That is below 64.
    #[inline(always)]
    pub(super) fn put(&mut self, bits: u64, width: u32) {
        self.pending |= bits << self.count;
        self.count += width;
        if self.count >= u64::BITS {
            self.out.extend_from_slice(&self.pending.to_le_bytes());
            self.count -= u64::BITS;
            self.pending = bits >> (width - self.count);
        }
    }

    /// Fills the last byte with zeros.
    pub(super) fn finish(self) {
        self.out.extend_from_slice(&self.pending.to_le_bytes()[..self.count.div_ceil(8) as usize]);
    }
}

/// Reads bits. Behind the end they are zeros, so that only [`BitReader::rest`] can fail.
pub(super) struct BitReader<'b> {
    bytes: &'b [u8],
    position: usize,
}

impl<'b> BitReader<'b> {
    pub(super) fn new(bytes: &'b [u8]) -> Self {
        Self { bytes, position: 0 }
    }

    /// Reads up to [`STEP_BITS_MAX`] bits.
    #[inline(always)]
    pub(super) fn take(&mut self, width: u32) -> u64 {
        let bits = self.peek() & mask(width);
        self.skip(width);
        bits
    }

    /// Reads up to 63 bits.
    #[inline(always)]
    pub(super) fn take_wide(&mut self, width: u32) -> u64 {
        if width <= STEP_BITS_MAX { self.take(width) } else { self.take(32) | self.take(width - 32) << 32 }
    }

    /// Returns the next [`STEP_BITS_MAX`] bits, and perhaps more.
    #[inline(always)]
    pub(super) fn peek(&self) -> u64 {
        let rest = self.bytes.get(self.position / 8..).unwrap_or_default();
        rest.first_chunk().map_or_else(|| last_word(rest), |word| u64::from_le_bytes(*word)) >> (self.position % 8)
    }

    #[inline(always)]
    pub(super) fn skip(&mut self, width: u32) {
        self.position += width as usize;
    }

    /// Returns the bytes behind the last one that was read, or `None` if more bits were read than there are.
    pub(super) fn rest(self) -> Option<&'b [u8]> {
        self.bytes.get(self.position.div_ceil(8)..)
    }
}

#[cold]
fn last_word(bytes: &[u8]) -> u64 {
    bytes.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte))
}

/// Returns a word whose lowest `width` bits are set. That is below 64.
#[inline(always)]
pub(super) fn mask(width: u32) -> u64 {
    (1 << width) - 1
}

#[inline(always)]
pub(super) fn bit_length(word: u64) -> u32 {
    u64::BITS - word.leading_zeros()
}
