//! The manifest: the list of a shard's files, and the replicated state as of the last entry that they hold. Replacing
//! the manifest is the only commit point. Files that it does not name do not exist. Layout:
//! docs/internals/formats/manifest.md.
//!
//! Never changed in place, and never used before its checksum was compared.

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::{DatabaseId, FieldType, SeriesNumber, Thinning};
use serde::{Deserialize, Serialize};

use crate::block::BlockMeta;
use crate::error::FileError;
use crate::index::forget::SeriesMark;
use crate::index::series_set::SeriesSet;
use crate::tags::SeriesCounts;
use crate::tier::file::TierRecord;
use crate::tombstone::Tombstone;

const MAGIC: [u8; 4] = *b"MMAN";
/// The newest version, which only shards with a cold tier write. Version 3 is for those with thinning, and version 1
/// has no [`SeriesState`].
const VERSION: u32 = 4;
const HEADER_BYTES: usize = 16;
/// A larger file is no manifest.
pub(crate) const BYTES_MAX: u64 = 1 << 30;

/// The list of files and the replicated state.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The owner of the files. Others must not use them.
    pub(crate) owner: String,
    /// The last entry whose effect is in the files and in this state.
    pub(crate) applied: u64,
    /// Data of the engine's owner, opaque.
    pub(crate) mark: Vec<u8>,
    pub(crate) state: Vec<u8>,
    pub(crate) databases: BTreeMap<DatabaseId, DatabaseState>,
    pub(crate) dropped: BTreeSet<DatabaseId>,
    /// The number that the next series gets.
    pub(crate) next_series: u32,
    pub(crate) tombstones: Vec<TombstoneState>,
    /// The files of the series table, in order of series numbers.
    pub(crate) series_tables: Vec<SeriesTableRecord>,
    /// In order of `first`, then of the file's number.
    pub(crate) blocks: Vec<BlockRecord>,
    /// The number that the next file gets.
    pub(crate) next_file: u64,
    /// Stored behind all the rest. With it, the files of the series table have version 2.
    #[serde(skip)]
    pub(crate) series: Option<SeriesState>,
    /// Stored at the end of version 4.
    #[serde(skip)]
    pub(crate) tier: Option<TierRecord>,
}

/// All that a start needs to know of the series, without reading their keys.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct SeriesState {
    pub(crate) hash_seed: u64,
    /// The series that exist. Files may still have others.
    pub(crate) live: SeriesSet,
    pub(crate) mark: SeriesMark,
    /// By the number of the measurement.
    pub(crate) measurements: BTreeMap<SeriesNumber, (DatabaseId, Box<str>, SeriesCounts)>,
    /// The series of each tombstone, in their order.
    pub(crate) deleted: Vec<SeriesSet>,
    /// Files of the series table below this number are older than a drop, and must lose all series that are gone.
    pub(crate) purge_before: u64,
}

/// The state of one database.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DatabaseState {
    /// Rows before this time are expired, in nanoseconds.
    pub(crate) cutoff: Option<i64>,
    /// The columns of each measurement, by number.
    pub(crate) measurements: BTreeMap<String, Vec<(String, FieldType)>>,
    /// Stored at the end of version 3.
    #[serde(skip)]
    pub(crate) thinning: Thinning,
}

/// A delete that still hides rows of some block.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct TombstoneState {
    pub(crate) database: DatabaseId,
    pub(crate) index: u64,
    /// In the encoding of crates/query.
    pub(crate) selection: Vec<u8>,
}

/// A file of the series table.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct SeriesTableRecord {
    pub(crate) file: u64,
    pub(crate) bytes: u64,
    /// xxh3-128 of the file.
    pub(crate) hash: u128,
    pub(crate) first: SeriesNumber,
}

/// A block file.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(crate) struct BlockRecord {
    pub(crate) meta: BlockMeta,
    /// The first and the last entry whose rows are in the block.
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// Deletes up to this entry are carried out in the block.
    pub(crate) clean: u64,
    /// Length of the block's time partition, in nanoseconds.
    pub(crate) partition: i64,
    /// Shortest interval to which its metrics were thinned, in nanoseconds, or 0. Stored at the end of version 3.
    #[serde(skip)]
    pub(crate) thinned: i64,
}

impl BlockRecord {
    /// Returns the entry after which deletes can hide rows of the block.
    pub(crate) fn deletes_after(&self) -> u64 {
        self.last.max(self.clean)
    }

    /// True if both blocks may have rows of the same time.
    pub(crate) fn overlaps(&self, other: &Self) -> bool {
        self.meta.database == other.meta.database
            && self.meta.time_min <= other.meta.time_max
            && other.meta.time_min <= self.meta.time_max
    }
}

impl Manifest {
    /// Keeps those of the tombstones that may still hide rows of some block.
    pub(crate) fn set_tombstones(&mut self, tombstones: &[Tombstone]) {
        let applied = tombstones.iter().filter(|tombstone| tombstone.index <= self.applied);
        let needed: Vec<_> = applied.filter(|one| self.blocks.iter().any(|block| one.concerns(block))).collect();
        let states = needed.iter().map(|one| TombstoneState {
            database: one.database,
            index: one.index,
            selection: one.selection.encode(),
        });
        self.tombstones = states.collect();
        if let Some(series) = &mut self.series {
            series.deleted = needed.iter().map(|one| one.series.clone()).collect();
        }
    }

    /// Returns the time of the newest row in the blocks and objects of each database.
    pub(crate) fn newest_rows(&self) -> BTreeMap<DatabaseId, i64> {
        let totals = self.tier.iter().flat_map(|tier| &tier.totals);
        let mut newest: BTreeMap<_, _> = totals.map(|(database, totals)| (*database, totals.time_max)).collect();
        for BlockRecord { meta, .. } in &self.blocks {
            let time = newest.entry(meta.database).or_insert(meta.time_max);
            *time = meta.time_max.max(*time);
        }
        newest
    }

    /// Encodes as `"MMAN" version:u32 length:u32 crc:u32 | postcard`.
    pub(crate) fn encode(&self) -> Result<Vec<u8>, FileError> {
        let thinnings = Vec::from_iter(self.databases.values().map(|state| &state.thinning));
        let thinned = || Vec::from_iter(self.blocks.iter().map(|block| block.thinned));
        let (version, body) = match &self.series {
            series if let Some(tier) = &self.tier => {
                (VERSION, postcard::to_vec(&((self, series, thinnings, thinned()), tier)))
            }
            series if thinnings.iter().any(|thinning| !thinning.is_empty()) => {
                (3, postcard::to_vec(&(self, series, thinnings, thinned())))
            }
            None => (1, postcard::to_vec(self)),
            Some(series) => (2, postcard::to_vec(&(self, series))),
        };
        let body = body.map_err(|e| FileError::Io(format!("encoding a manifest: {e}")))?;
        let length = u32::try_from(body.len()).ok().filter(|_| body.len() as u64 <= BYTES_MAX - HEADER_BYTES as u64);
        let length = length.ok_or_else(|| FileError::Io(format!("a manifest of {} bytes is too large", body.len())))?;
        let mut bytes = Vec::with_capacity(HEADER_BYTES + body.len());
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&version.to_le_bytes());
        bytes.extend_from_slice(&length.to_le_bytes());
        bytes.extend_from_slice(&crc32c::crc32c_append(crc32c::crc32c(&bytes), &body).to_le_bytes());
        bytes.extend_from_slice(&body);
        Ok(bytes)
    }

    /// Decodes the bytes of [`Manifest::encode`].
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, FileError> {
        let damaged = |what: &str| FileError::Damaged(format!("the manifest {what}"));
        let (header, body) = bytes.split_at_checked(HEADER_BYTES).ok_or_else(|| damaged("is truncated"))?;
        if header[..4] != MAGIC {
            return Err(damaged("does not begin like one"));
        }
        let number = |at: usize| u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
        if crc32c::crc32c_append(crc32c::crc32c(&header[..12]), body) != number(12) || number(8) as usize != body.len()
        {
            return Err(damaged("has another checksum or length than it says"));
        }
        // Checked after the checksum, so that a flipped bit in the version is damage and not another version.
        if !(1..=VERSION).contains(&number(4)) {
            let found = number(4);
            return Err(FileError::Io(format!(
                "the manifest has format version {found}, this binary reads versions 1 to {VERSION}: run the version \
                 that wrote it"
            )));
        }
        let manifest = match number(4) {
            1 => postcard::from_bytes(body),
            2 => postcard::from_bytes(body).map(|(rest, series)| Self { series: Some(series), ..rest }),
            3 => postcard::from_bytes(body).and_then(Self::with_thinning),
            _ => postcard::from_bytes(body)
                .and_then(|(rest, tier)| Self::with_thinning(rest).map(|rest| Self { tier: Some(tier), ..rest })),
        };
        let manifest = manifest.map_err(|e| damaged(&format!("cannot be read: {e}")))?;
        manifest.check().map_err(damaged)?;
        Ok(manifest)
    }

    /// Joins the parts of version 3.
    fn with_thinning<E: serde::de::Error>(
        parts: (Self, Option<SeriesState>, Vec<Thinning>, Vec<i64>),
    ) -> Result<Self, E> {
        let (mut manifest, series, thinnings, thinned) = parts;
        if thinnings.len() != manifest.databases.len() || thinned.len() != manifest.blocks.len() {
            return Err(E::custom("the thinnings do not match the databases and blocks"));
        }
        manifest.databases.values_mut().zip(thinnings).for_each(|(state, thinning)| state.thinning = thinning);
        manifest.blocks.iter_mut().zip(thinned).for_each(|(block, thinned)| block.thinned = thinned);
        Ok(Self { series, ..manifest })
    }

    /// Panics unless this manifest may replace `before`. The next start would refuse a wrong one as damaged, and by
    /// then the files of the right one would be gone.
    pub(crate) fn assert_replaces(&self, before: &Self) {
        assert_eq!(self.check(), Ok(()), "the manifest of {} at entry {}", self.owner, self.applied);
        let (next, used) = (self.next_file, before.next_file);
        assert!(next >= used, "{} would reuse the file numbers from {next} to {used}", self.owner);
    }

    /// Checks what the engine relies on.
    fn check(&self) -> Result<(), &'static str> {
        let numbers = self.blocks.iter().map(|b| b.meta.number).chain(self.series_tables.iter().map(|n| n.file));
        if numbers.chain(self.tier.iter().map(|tier| tier.file)).any(|number| number >= self.next_file) {
            return Err("names a file of a later number than the next one");
        }
        let log_is_behind =
            self.blocks.iter().all(|b| b.first <= b.last && b.last <= self.applied && b.clean <= self.applied);
        if !log_is_behind || self.blocks.iter().any(|b| b.partition <= 0 || b.meta.time_min > b.meta.time_max) {
            return Err("has a block whose log interval or time range cannot be");
        }
        if !self.series_tables.is_sorted_by(|a, b| a.first < b.first) {
            return Err("has files of the series table out of order");
        }
        if let Some(series) = &self.series {
            let counted: u64 = series.measurements.values().map(|(.., counts)| u64::from(counts.series)).sum();
            let is_numbered = series.live.max().is_none_or(|last| last < self.next_series);
            if !is_numbered || counted != series.live.len() || series.deleted.len() != self.tombstones.len() {
                return Err("contradicts itself about its series");
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> Manifest {
        let columns = vec![("usage".to_owned(), FieldType::F64), ("count".to_owned(), FieldType::I64)];
        let database =
            DatabaseState { cutoff: Some(-5), measurements: [("cpu".to_owned(), columns)].into(), ..<_>::default() };
        let meta = BlockMeta {
            number: 3,
            database: DatabaseId(1),
            bytes: 4_096,
            hash: 0x1234_5678_9abc_def0_1122_3344_5566_7788,
            series: 2,
            rows: 10,
            points: 20,
            time_min: -5,
            time_max: 99,
        };
        Manifest {
            owner: "s1/1/r7".into(),
            applied: 42,
            mark: vec![1, 2, 3],
            state: vec![9],
            databases: [(DatabaseId(1), database)].into(),
            dropped: [DatabaseId(2)].into(),
            next_series: 2,
            tombstones: vec![TombstoneState { database: DatabaseId(1), index: 41, selection: vec![7] }],
            series_tables: vec![SeriesTableRecord { file: 1, bytes: 80, hash: 5, first: SeriesNumber(0) }],
            blocks: vec![BlockRecord { meta, first: 1, last: 40, clean: 0, partition: 86_400_000_000_000, thinned: 0 }],
            next_file: 4,
            series: None,
            tier: None,
        }
    }

    fn example_with_series() -> Manifest {
        let live = SeriesSet::from(roaring::RoaringBitmap::from([1]));
        let mut counts = SeriesCounts::default();
        counts.add(&meridian_types::SeriesKey::from_tags(&mut [("host", "a")]).expect("valid"));
        let measurements = [(SeriesNumber(0), (DatabaseId(1), "cpu".into(), counts))].into();
        let deleted = vec![live.clone()];
        let series =
            SeriesState { hash_seed: 7, live, mark: SeriesMark::default(), measurements, deleted, purge_before: 2 };
        Manifest { series: Some(series), ..example() }
    }

    fn example_with_thinning() -> Manifest {
        let mut manifest = example_with_series();
        manifest.databases.get_mut(&DatabaseId(1)).unwrap().thinning = vec![(60, 30), (120, 5)].try_into().unwrap();
        manifest.blocks[0].thinned = 5;
        manifest
    }

    fn example_with_tier() -> Manifest {
        use crate::tier::file::{ObjectTotals, TierRecord};
        let totals = [(DatabaseId(1), ObjectTotals { bytes: 900, points: 80, time_min: -5, time_max: 7 })].into();
        let tier = TierRecord { file: 2, bytes: 120, hash: 0x0102, changes: 6, generation: 2, totals };
        Manifest { tier: Some(tier), ..example_with_thinning() }
    }

    #[test]
    fn golden() {
        let goldens = [
            include_str!("../testdata/manifest_v1.txt"),
            include_str!("../testdata/manifest_v2.txt"),
            include_str!("../testdata/manifest_v3.txt"),
            include_str!("../testdata/manifest_v4.txt"),
        ];
        let examples = [example(), example_with_series(), example_with_thinning(), example_with_tier()];
        for (manifest, golden) in examples.into_iter().zip(goldens) {
            let hex: String = golden.lines().filter(|line| !line.starts_with('#')).collect();
            let bytes = manifest.encode().expect("encodes");
            let found: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            assert_eq!(found, hex);
            assert_eq!(Manifest::decode(&bytes).expect("decodes"), manifest);
        }
    }

    #[test]
    fn every_flipped_byte_and_every_cut_is_noticed() {
        let bytes = example().encode().expect("encodes");
        for at in 0..bytes.len() {
            for bit in 0..8 {
                let mut flipped = bytes.clone();
                flipped[at] ^= 1 << bit;
                assert!(matches!(Manifest::decode(&flipped), Err(FileError::Damaged(_))), "bit {bit} of byte {at}");
            }
            assert!(Manifest::decode(&bytes[..at]).is_err(), "cut at {at}");
        }
    }
}
