//! Chooses the blocks to compact next. Pure.
//!
//! Chosen blocks are always neighbours in log order. Of two values of the same time the later one in the log wins, and
//! only the order of the blocks tells which one that is.

use std::collections::{BTreeMap, BTreeSet};

use meridian_types::{DatabaseId, metrics};

use crate::manifest::{BlockRecord, Manifest};

/// Neighbours of about the same size are merged if there are at least this many.
const MERGE_BLOCKS_MIN: usize = 4;
/// Bytes of all inputs of a compaction, at most. A block of this size is never merged again.
const MERGE_BYTES_MAX: u64 = 512 << 20;
/// Inputs of a compaction, at most.
const MERGE_BLOCKS_MAX: usize = 64;
/// Blocks up to this size are in the smallest size class. Blocks of each further class are four times larger.
const SMALLEST_CLASS_BYTES: u64 = 256 << 10;
/// The newest blocks of a database, which keep the partition length that they were written with. Older blocks are
/// merged over longer partitions, so that a database of many years has few files.
const RECENT_BLOCKS: usize = if cfg!(test) { 5 } else { 32 };
/// A partition is sparse if another one of its database has this many times the rows for its length.
const SPARSE_SHARE: f64 = 8.0;
/// Fewer partitions stay apart, however sparse. A backfill goes on filling them, and a block across several would be
/// rewritten for each of its flushes.
const SPARSE_PARTITIONS_MIN: usize = 16;
/// Partitions of old blocks grow by this factor.
const PARTITION_GROWTH: i64 = 8;

/// A partition that is being filled has a block rewritten only for others that are as large together, unless all
/// take no more bytes than this.
const TINY_MERGE_BYTES: u64 = 4 << 10;
/// Bytes of all inputs up to which further merges share the commit of the first one.
const BATCH_BYTES_MAX: u64 = 16 << 20;

/// The last entry that was in files at the end of each of the last two rounds of [`crate::Engine::age_series`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FlushHistory {
    last_round: u64,
    round_before: u64,
}

impl FlushHistory {
    pub(crate) fn end_round(&mut self, flushed: u64) {
        self.round_before = std::mem::replace(&mut self.last_round, flushed);
    }

    /// True unless a whole round has passed since the flush of this entry.
    fn is_recent(self, entry: u64) -> bool {
        entry > self.round_before
    }
}

/// The inputs of a compaction.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct CompactionPlan {
    /// Indices of the blocks, in log order.
    pub(super) blocks: Vec<usize>,
    /// Partition length of the new block.
    pub(super) partition: i64,
}

/// Returns `first`, and the small merges that would follow it, as long as they need none of its results. A commit
/// rewrites the whole manifest, which may be larger than the blocks of one merge.
pub(super) fn batch(
    blocks: &[BlockRecord],
    first: CompactionPlan,
    room_bytes: u64,
    flushes: FlushHistory,
    partition_max: impl Fn(DatabaseId) -> i64,
) -> Vec<CompactionPlan> {
    let (mut batch, mut next, mut bytes) = (Vec::new(), Some(first), 0);
    // The blocks as they will be, and the index of each among those that there are.
    let (mut planned, mut indices) = (blocks.to_vec(), Vec::from_iter((0..blocks.len()).map(Some)));
    while let Some(CompactionPlan { blocks: run, partition }) = next {
        let merged = BlockRecord { partition, ..merged(&planned, &run) };
        bytes += merged.meta.bytes;
        let Some(inputs) = run.iter().map(|at| indices[*at]).collect() else { break };
        if !batch.is_empty() && (bytes > room_bytes.min(BATCH_BYTES_MAX) || batch.len() == MERGE_BLOCKS_MAX) {
            break;
        }
        batch.push(CompactionPlan { blocks: inputs, partition });
        let kept = planned.into_iter().zip(indices).enumerate().filter(|(at, _)| !run.contains(at));
        (planned, indices) = kept.map(|(_, block)| block).chain([(merged, None)]).unzip();
        next = plan(&planned, flushes, &partition_max);
    }
    batch
}

/// Returns the record that a merge of these blocks would have, if it saved nothing.
fn merged(blocks: &[BlockRecord], run: &[usize]) -> BlockRecord {
    let mut merged = blocks[run[0]].clone();
    for record in run[1..].iter().map(|at| &blocks[*at]) {
        (merged.first, merged.last) = (merged.first.min(record.first), merged.last.max(record.last));
        merged.meta.time_min = merged.meta.time_min.min(record.meta.time_min);
        merged.meta.time_max = merged.meta.time_max.max(record.meta.time_max);
        merged.meta.rows += record.meta.rows;
        merged.meta.bytes += record.meta.bytes;
    }
    merged
}

/// Chooses the next blocks to merge. `partition_max` gives the longest partition that old rows of a database may have.
pub(super) fn plan(
    blocks: &[BlockRecord],
    flushes: FlushHistory,
    partition_max: impl Fn(DatabaseId) -> i64,
) -> Option<CompactionPlan> {
    let mut order: Vec<usize> = (0..blocks.len()).collect();
    order.sort_by_key(|at| (blocks[*at].meta.database, blocks[*at].meta.time_min));
    let mut databases = order.chunk_by(|a, b| blocks[*a].meta.database == blocks[*b].meta.database);
    let in_partition = databases.clone().filter_map(|all| plan_in_partition(blocks, all, flushes)).min();
    let mut plan = match in_partition {
        Some((_, run)) => CompactionPlan { partition: blocks[run[0]].partition, blocks: run },
        None => databases.find_map(|all| {
            let longest = partition_max(blocks[all[0]].meta.database);
            plan_sparse_blocks(blocks, all, longest)
                .or_else(|| plan_mixed_lengths(blocks, all))
                .or_else(|| plan_old_blocks(blocks, all, longest))
        })?,
    };
    plan.blocks.sort_by_key(|at| blocks[*at].first);
    Some(plan)
}

/// Chooses the smallest block that has become due for a longer interval. A recent one waits, since a merge may come.
pub(super) fn plan_thinning(manifest: &Manifest, flushes: FlushHistory) -> Option<CompactionPlan> {
    let is_due = |BlockRecord { meta, last, thinned, .. }: &BlockRecord| {
        manifest.databases.get(&meta.database).is_some_and(|state| {
            state.thinning.lengths(meta.time_min, meta.time_max).all(|length| length > *thinned)
                && state.measurements.contains_key(metrics::MEASUREMENT)
                && !flushes.is_recent(*last)
        })
    };
    let due = manifest.blocks.iter().enumerate().filter(|(_, record)| is_due(record));
    let (index, record) = due.min_by_key(|(_, record)| record.meta.bytes)?;
    Some(CompactionPlan { blocks: vec![index], partition: record.partition })
}

/// Chooses blocks of the same partition, and returns them with their size class. Here and below, `all` are the blocks
/// of one database in order of time.
///
/// Two small blocks are enough, unless the partition is being filled: the last flush is recent and has written to it.
/// So late rows add one block to a partition, and its large ones are not rewritten for them.
fn plan_in_partition(blocks: &[BlockRecord], all: &[usize], flushes: FlushHistory) -> Option<(u32, Vec<usize>)> {
    let last_flush = last_entry(blocks, all);
    let mut order = all.to_vec();
    order.sort_by_key(|at| (partition(&blocks[*at]), blocks[*at].first));
    let groups = order.chunk_by(|a, b| partition(&blocks[*a]) == partition(&blocks[*b]));
    let runs = groups.filter_map(|group| {
        let is_current = last_entry(blocks, group) == last_flush && flushes.is_recent(last_flush);
        smallest_run(blocks, group, |class, run| match class == 0 && !is_current {
            true => true,
            false => run.len() >= MERGE_BLOCKS_MIN && (class > 0 || is_balanced(blocks, run)),
        })
    });
    runs.min()
}

/// Returns the newest log entry that one of these blocks has rows of.
fn last_entry(blocks: &[BlockRecord], some: &[usize]) -> u64 {
    some.iter().map(|at| blocks[*at].last).max().unwrap_or(0)
}

/// True unless a merge would mostly rewrite one block. The smallest size class has blocks of very different sizes.
fn is_balanced(blocks: &[BlockRecord], run: &[usize]) -> bool {
    let sizes = run.iter().map(|at| blocks[*at].meta.bytes);
    let (largest, sum) = (sizes.clone().max().unwrap_or(0), sizes.sum::<u64>());
    sum <= TINY_MERGE_BYTES || 2 * largest <= sum
}

/// Chooses small blocks of partitions that are nearly empty, with no other block between them in time. Late rows and
/// wrong clocks would otherwise leave a file in each partition that they hit.
fn plan_sparse_blocks(blocks: &[BlockRecord], all: &[usize], longest: i64) -> Option<CompactionPlan> {
    let mut densities: BTreeMap<(i64, i64), f64> = BTreeMap::new();
    for record in all.iter().map(|at| &blocks[*at]) {
        *densities.entry(partition(record)).or_default() += record.meta.rows as f64 / record.partition as f64;
    }
    if densities.len() < SPARSE_PARTITIONS_MIN {
        return None;
    }
    let highest = densities.values().copied().fold(0.0, f64::max);
    densities.retain(|_, density| *density * SPARSE_SHARE > highest);
    // The partition behind a dense one may have just begun.
    let stretches = all.split(|at| {
        let (length, number) = partition(&blocks[*at]);
        size_class(blocks[*at].meta.bytes) > 0
            || densities.range((length, number.saturating_sub(1))..=(length, number)).next().is_some()
    });
    tails(blocks, stretches).find_map(|run| {
        let start = blocks[run[0]].meta.time_min;
        let spans = run.iter().map(|at| blocks[*at].meta.time_max.saturating_sub(start));
        let fitting = spans.clone().take_while(|span| *span < longest).count();
        let len = [fitting, 2].into_iter().find(|len| fitting >= 2 && is_span_free(blocks, &run[..*len]))?;
        let partition = spans.take(len).fold(blocks[run[0]].partition, i64::max);
        Some(CompactionPlan { blocks: run[..len].to_vec(), partition })
    })
}

/// Chooses blocks of a long partition together with the shorter ones that separate them in the log.
fn plan_mixed_lengths(blocks: &[BlockRecord], all: &[usize]) -> Option<CompactionPlan> {
    let lengths: BTreeSet<i64> = all.iter().map(|at| blocks[*at].partition).collect();
    lengths.into_iter().skip(1).find_map(|length| {
        let mut groups: BTreeMap<i64, Vec<usize>> = BTreeMap::new();
        for at in all.iter().filter(|at| blocks[**at].partition <= length) {
            groups.entry(blocks[*at].meta.time_min.div_euclid(length)).or_default().push(*at);
        }
        groups.into_values().filter(|group| is_mixed(blocks, group, length)).find_map(|mut group| {
            group.sort_by_key(|at| blocks[*at].first);
            let is_current = last_entry(blocks, &group) == last_entry(blocks, all);
            let is_worth =
                |_, run: &[usize]| is_mixed(blocks, run, length) && (!is_current || is_balanced(blocks, run));
            let (_, run) = smallest_run(blocks, &group, is_worth)?;
            Some(CompactionPlan { blocks: run, partition: length })
        })
    })
}

/// True for enough blocks, of which several have this length. A single long block takes in no others.
fn is_mixed(blocks: &[BlockRecord], run: &[usize], length: i64) -> bool {
    run.len() >= MERGE_BLOCKS_MIN && run.iter().filter(|at| blocks[**at].partition == length).count() > 1
}

/// Chooses old blocks of one database that are all in the same longer partition.
fn plan_old_blocks(blocks: &[BlockRecord], all: &[usize], longest: i64) -> Option<CompactionPlan> {
    let (old, recent) = all.split_at(all.len().saturating_sub(RECENT_BLOCKS));
    let shortest = old.iter().map(|at| blocks[*at].partition).min()?;
    let edge = blocks[*recent.first()?].meta.time_min;
    let lengths =
        std::iter::successors(shortest.checked_mul(PARTITION_GROWTH), |length| length.checked_mul(PARTITION_GROWTH));
    lengths.take_while(|length| *length <= longest).find_map(|length| {
        let start = |time: i64| time.div_euclid(length);
        let fits = |at: &usize| {
            let BlockRecord { meta, partition, .. } = &blocks[*at];
            *partition < length && start(meta.time_min) == start(meta.time_max) && start(meta.time_max) < start(edge)
        };
        let of_one = old.chunk_by(|a, b| start(blocks[*a].meta.time_min) == start(blocks[*b].meta.time_min));
        let mut runs = of_one.map(|one| one.iter().copied().filter(fits).collect::<Vec<_>>());
        let run = runs.find(|run| {
            run.len() >= MERGE_BLOCKS_MIN
                && within_limits(blocks, run) == run
                && (last_entry(blocks, run) < last_entry(blocks, all) || is_balanced(blocks, run))
                && is_span_free(blocks, run)
        })?;
        Some(CompactionPlan { blocks: run, partition: length })
    })
}

/// True if no other block is between these in the log and has a time between their first and their last time.
fn is_span_free(blocks: &[BlockRecord], run: &[usize]) -> bool {
    let merged = merged(blocks, run);
    let between = blocks.iter().filter(|other| other.last >= merged.first && other.first <= merged.last);
    between.filter(|other| other.overlaps(&merged)).nth(run.len()).is_none()
}

/// Returns the length and the number of a block's partition.
fn partition(record: &BlockRecord) -> (i64, i64) {
    (record.partition, record.meta.time_min.div_euclid(record.partition))
}

/// Returns the size class of a block. Each class is four times as large as the one before.
fn size_class(bytes: u64) -> u32 {
    (bytes.max(SMALLEST_CLASS_BYTES) / SMALLEST_CLASS_BYTES).ilog(4)
}

/// Returns the first run of neighbours of the smallest possible size class that `is_worth` a merge, and that class.
fn smallest_run(
    blocks: &[BlockRecord],
    group: &[usize],
    is_worth: impl Fn(u32, &[usize]) -> bool,
) -> Option<(u32, Vec<usize>)> {
    let classes: BTreeSet<u32> = group.iter().map(|at| size_class(blocks[*at].meta.bytes)).collect();
    classes.into_iter().find_map(|class| {
        let stretches = group.split(|at| size_class(blocks[*at].meta.bytes) > class);
        let mut runs = tails(blocks, stretches).flat_map(|run| (2..=run.len()).rev().map(|len| &run[..len]));
        Some((class, runs.find(|run| is_worth(class, run) && is_span_free(blocks, run))?.to_vec()))
    })
}

/// Returns the longest run that begins at each block of some stretches.
fn tails<'a>(
    blocks: &'a [BlockRecord],
    stretches: impl Iterator<Item = &'a [usize]>,
) -> impl Iterator<Item = &'a [usize]> {
    stretches.flat_map(move |stretch| (0..stretch.len()).map(move |from| within_limits(blocks, &stretch[from..])))
}

/// Returns the first blocks of a run that are within the limits of one compaction.
fn within_limits<'a>(blocks: &[BlockRecord], run: &'a [usize]) -> &'a [usize] {
    let mut bytes = 0;
    let fits = run.iter().take(MERGE_BLOCKS_MAX).take_while(|at| {
        bytes += blocks[**at].meta.bytes;
        bytes <= MERGE_BYTES_MAX
    });
    &run[..fits.count()]
}

#[cfg(test)]
mod tests {
    use meridian_types::DatabaseId;
    use proptest::prelude::*;

    use super::*;
    use crate::block::BlockMeta;

    fn block(number: u64, interval: (u64, u64), time: (i64, i64), bytes: u64, partition: i64) -> BlockRecord {
        let (time_min, time_max) = time;
        let meta = BlockMeta {
            number,
            database: DatabaseId(1),
            bytes,
            hash: 0,
            series: 1,
            rows: 1,
            points: 1,
            time_min,
            time_max,
        };
        BlockRecord { meta, first: interval.0, last: interval.1, clean: 0, partition, thinned: 0 }
    }

    #[test]
    fn four_small_neighbours_of_one_partition_are_merged() {
        let mut blocks: Vec<_> = (0..3).map(|n| block(n, (10 * n + 1, 10 * n + 10), (0, 9), 1_000, 100)).collect();
        assert_eq!(chosen(&blocks), None, "three are not worth it");
        blocks.push(block(3, (31, 40), (200, 209), 1_000, 100));
        assert_eq!(chosen(&blocks), Some(vec![0, 1, 2]), "their partition is complete");
        blocks.push(block(4, (31, 40), (5, 99), 1_000, 100));
        assert_eq!(chosen(&blocks), Some(vec![0, 1, 2, 4]));
    }

    #[test]
    fn a_large_block_between_small_ones_separates_them() {
        let sizes = [1, 1, 1 << 30, 1, 1, 1, 1];
        let blocks: Vec<_> =
            sizes.iter().zip(0..).map(|(bytes, n)| block(n, (n + 1, n + 1), (0, 9), *bytes, 100)).collect();
        assert_eq!(chosen(&blocks), Some(vec![3, 4, 5, 6]));
    }

    #[test]
    fn a_block_of_another_partition_length_leaves_what_is_behind_it() {
        let mut blocks = vec![block(0, (1, 1), (0, 9), 1, 100), block(1, (2, 2), (0, 9), 1, 100)];
        blocks.push(block(2, (3, 3), (5, 150), 1, 200));
        blocks.extend((4..9).map(|n| block(n, (n, n), (0, 9), 1, 100)));
        assert_eq!(chosen(&blocks), Some(vec![3, 4, 5, 6, 7]));
    }

    #[test]
    fn blocks_of_mixed_lengths_are_merged() {
        let mut blocks: Vec<_> =
            (0..300).map(|n| block(n, (n, n), (0, 9), 1, if n % 3 == 0 { 800 } else { 100 })).collect();
        compact_all(&mut blocks, 100);
        assert!(blocks.len() < MERGE_BLOCKS_MIN, "{} blocks", blocks.len());
    }

    fn chosen(blocks: &[BlockRecord]) -> Option<Vec<usize>> {
        plan(blocks, FlushHistory::default(), |_| i64::MAX).map(|plan| plan.blocks)
    }

    /// Compacts until there is nothing left to merge. Returns the number of blocks that were read.
    fn compact_all(blocks: &mut Vec<BlockRecord>, partition_max: i64) -> u64 {
        let mut read = 0;
        while let Some(CompactionPlan { blocks: run, partition }) =
            plan(blocks, FlushHistory::default(), |_| partition_max)
        {
            let mut merged = BlockRecord { partition, ..merged(blocks, &run) };
            merged.meta.number = blocks.iter().map(|block| block.meta.number).max().unwrap_or(0) + 1;
            read += run.len() as u64;
            let taken: Vec<u64> = run.iter().map(|at| blocks[*at].meta.number).collect();
            blocks.retain(|block| !taken.contains(&block.meta.number));
            blocks.push(merged);
        }
        read
    }

    #[test]
    fn ten_years_are_few_blocks() {
        const DAY: i64 = 86_400;
        let days = |partition_max: i64, bytes: u64| {
            let (mut blocks, mut read) = (Vec::new(), 0);
            for day in 0..3_650_i64 {
                let at = day.cast_unsigned() + 1;
                blocks.push(block(at + 1_000_000 * at, (at, at), (day * DAY, day * DAY + DAY - 1), bytes, DAY));
                read += compact_all(&mut blocks, partition_max);
            }
            (blocks.len(), read)
        };
        let (blocks, read) = days(i64::MAX, 1_000);
        assert!(blocks < 40 && read < 4 * 3_650, "{blocks} blocks, {read} read");
        assert_eq!(days(7 * DAY, 1_000), (3_650, 0), "a short retention takes single days");
        let (blocks, _) = days(i64::MAX, 100 << 20);
        assert!(blocks > 700, "{blocks} large blocks");
    }

    #[test]
    fn old_blocks_wait_for_one_that_overlaps_them_and_the_log_has_between_them() {
        let mut blocks: Vec<_> =
            (0..14).map(|n| block(n, (n + 1, n + 1), (n as i64 * 10, n as i64 * 10 + 9), 1, 10)).collect();
        let chosen = plan(&blocks, FlushHistory::default(), |_| 80);
        assert_eq!(chosen, Some(CompactionPlan { blocks: (0..8).collect(), partition: 80 }));
        blocks.push(block(20, (3, 3), (75, 95), 1, 100));
        assert_eq!(plan(&blocks, FlushHistory::default(), |_| 80), None);
        assert_eq!(plan(&blocks, FlushHistory::default(), |_| 79), None);
    }

    proptest! {
        /// No merge changes the order of two blocks that overlap in time.
        #[test]
        fn merges_keep_the_log_order(
            given in proptest::collection::vec((0_i64..40, 1_i64..30, 0_usize..3, 0_u64..4), 1..30)
        ) {
            let partition = [10, 20, 40];
            let blocks: Vec<_> = given.iter().zip(1..).map(|((start, len, size, bytes), n)| {
                let partition = partition[*size];
                let end = (start + len - 1).min(start - start % partition + partition - 1);
                block(n, (n, n), (*start, end), bytes << 18, partition)
            }).collect();
            let Some(run) = chosen(&blocks) else { return Ok(()) };
            prop_assert!(run.is_sorted_by(|a, b| blocks[*a].last < blocks[*b].first));
            let (from, to) = (blocks[run[0]].first, blocks[run[run.len() - 1]].last);
            let min = run.iter().map(|at| blocks[*at].meta.time_min).min().unwrap_or(0);
            let max = run.iter().map(|at| blocks[*at].meta.time_max).max().unwrap_or(0);
            let merged = block(0, (from, to), (min, max), 1, 1);
            for (at, other) in blocks.iter().enumerate().filter(|(at, _)| !run.contains(at)) {
                let ordered = other.last < from || other.first > to;
                prop_assert!(ordered || !merged.overlaps(other), "{at} {merged:?}");
            }
        }
    }
}
