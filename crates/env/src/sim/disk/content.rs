//! The bytes of one simulated file: the durable content, and the writes since the last sync, in order.

use meridian_types::Timestamp;

use crate::Rng;

/// Sector size in bytes. As on a real disk, each sector of a torn write survives or is lost as a whole.
pub(super) const SECTOR: u64 = 512;

/// Probabilities for the unsynced changes in one crash. Drawn anew for each crash, so that crashes that lose everything
/// and crashes that keep everything are as common as mixed ones.
#[derive(Clone, Copy, Debug)]
pub(super) struct CrashOdds {
    /// Probability that a write, or a change of a name, is kept.
    pub(super) keep: f64,
    /// Probability that a write that is not kept is torn. Otherwise it is lost.
    pub(super) tear: f64,
}

impl CrashOdds {
    pub(super) fn draw(rng: &Rng) -> Self {
        let (keep, tear) = [(0.0, 0.0), (0.0, 0.7), (0.5, 0.5), (0.9, 0.5), (1.0, 0.0)][rng.below(5) as usize];
        Self { keep, tear }
    }

    /// Draws the probabilities for a crash in the middle of a sync, when part of the data has mostly reached the disk.
    pub(super) fn draw_in_sync(rng: &Rng) -> Self {
        let (keep, tear) = [(0.0, 1.0), (0.0, 1.0), (0.3, 1.0), (1.0, 0.0)][rng.below(4) as usize];
        Self { keep, tear }
    }
}

#[derive(Debug)]
struct Write {
    offset: u64,
    bytes: Vec<u8>,
    /// True if a sync of this write has failed. It can still be read from the page cache, but no later sync writes it.
    doomed: bool,
}

impl Write {
    fn end(&self) -> u64 {
        self.offset + self.bytes.len() as u64
    }
}

/// The content of one file.
#[derive(Debug, Default)]
pub(super) struct Content {
    durable: Vec<u8>,
    pending: Vec<Write>,
    pub(super) modified: Timestamp,
}

impl Content {
    /// Makes a file with this durable content.
    pub(super) fn of(durable: Vec<u8>) -> Self {
        Self { durable, ..Self::default() }
    }

    pub(super) fn durable(&self) -> &[u8] {
        &self.durable
    }

    pub(super) fn durable_capacity(&self) -> u64 {
        self.durable.capacity() as u64
    }

    pub(super) fn len(&self) -> u64 {
        self.pending.iter().map(Write::end).fold(self.durable.len() as u64, u64::max)
    }

    /// Reads the latest written bytes, synced or not. Holes are zeros.
    pub(super) fn read_at(&self, buffer: &mut [u8], offset: u64) -> usize {
        let n = self.len().saturating_sub(offset).min(buffer.len() as u64) as usize;
        let buffer = &mut buffer[..n];
        buffer.fill(0);
        overlay(buffer, offset, &self.durable, 0);
        for write in &self.pending {
            overlay(buffer, offset, &write.bytes, write.offset);
        }
        n
    }

    pub(super) fn write_at(&mut self, bytes: Vec<u8>, offset: u64) {
        if !bytes.is_empty() {
            self.pending.push(Write { offset, bytes, doomed: false });
        }
    }

    pub(super) fn sync(&mut self) {
        for write in std::mem::take(&mut self.pending) {
            if write.doomed {
                self.pending.push(write);
                continue;
            }
            self.persist(write.offset, &write.bytes);
            for earlier in &mut self.pending {
                overlay(&mut earlier.bytes, earlier.offset, &write.bytes, write.offset);
            }
        }
    }

    /// Drops the writes whose sync has failed from the page cache. As in XFS, the length that they gave the file stays
    /// until a crash.
    pub(super) fn evict(&mut self) {
        let (len, durable) = (self.len(), self.durable.len() as u64);
        self.pending.retain(|write| !write.doomed);
        if len > durable {
            self.pending.insert(0, Write { offset: durable, bytes: vec![0; (len - durable) as usize], doomed: true });
        }
    }

    /// Fails a sync. As in Linux, the kernel then takes the pages for clean, so no later sync writes them.
    pub(super) fn fail_sync(&mut self) {
        for write in &mut self.pending {
            write.doomed = true;
        }
    }

    /// Decides a crash: keeps, tears or loses every write since the last sync.
    pub(super) fn settle(&mut self, odds: CrashOdds, rng: &Rng) {
        for write in std::mem::take(&mut self.pending) {
            if rng.chance(odds.keep) {
                self.persist(write.offset, &write.bytes);
            } else if rng.chance(odds.tear) {
                self.tear(&write, rng);
            }
        }
    }

    /// Applies a part of a torn write: in half of the cases a prefix, otherwise any subset of its sectors.
    fn tear(&mut self, write: &Write, rng: &Rng) {
        let prefix = rng.chance(0.5).then(|| rng.below(write.end().div_ceil(SECTOR) - write.offset / SECTOR + 1));
        let (mut at, mut number) = (write.offset, 0);
        while at < write.end() {
            let end = ((at / SECTOR + 1) * SECTOR).min(write.end());
            let survives = prefix.map_or_else(|| rng.chance(0.5), |prefix| number < prefix);
            if survives {
                self.persist(at, &write.bytes[(at - write.offset) as usize..(end - write.offset) as usize]);
            }
            (at, number) = (end, number + 1);
        }
    }

    fn persist(&mut self, offset: u64, bytes: &[u8]) {
        let (start, end) = (offset as usize, offset as usize + bytes.len());
        if self.durable.len() < end {
            self.durable.resize(end, 0);
        }
        self.durable[start..end].copy_from_slice(bytes);
    }

    /// Flips one bit in the durable bytes and in all pending writes that cover it. Returns false if the file is
    /// shorter.
    pub(super) fn flip_bit(&mut self, bit: u64) -> bool {
        let (at, mask) = (bit / 8, 1 << (bit % 8));
        let mut found = false;
        let pending = self.pending.iter_mut().map(|write| (write.offset, &mut write.bytes));
        for (offset, bytes) in std::iter::once((0, &mut self.durable)).chain(pending) {
            if let Some(byte) = at.checked_sub(offset).and_then(|at| bytes.get_mut(at as usize)) {
                *byte ^= mask;
                found = true;
            }
        }
        found
    }
}

/// Copies the overlapping part of `bytes` into `buffer`. The buffer shows the file from `at` on; `bytes` lie at
/// `offset`.
fn overlay(buffer: &mut [u8], at: u64, bytes: &[u8], offset: u64) {
    let start = at.max(offset);
    let end = (at + buffer.len() as u64).min(offset + bytes.len() as u64);
    if start < end {
        let from = &bytes[(start - offset) as usize..(end - offset) as usize];
        buffer[(start - at) as usize..(end - at) as usize].copy_from_slice(from);
    }
}
