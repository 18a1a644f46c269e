//! Consistent hashing: chooses the shard that owns each slot of a new epoch. Runs once, when an epoch is made: the
//! catalogue stores the result, and it is never computed again. Must give the same table for ever, with any compiler
//! and on any machine: a golden test checks it.

use std::hash::{Hash, Hasher};

use consistent_hash::{Node, RingHash, StaticHashRing};
use meridian_types::{SLOTS, ShardId, SlotTable};
use xxhash_rust::xxh3::xxh3_128;

/// Points of each shard on the ring. More points make the shares more even.
pub const VIRTUAL_NODES: usize = 1_024;

/// Returns the owners of all slots when `shards` share them. The order of `shards` does not matter. A shard that joins
/// takes slots from the others and moves none between them.
///
/// # Panics
/// Without shards, and with `s0`, which is the meta group: no command can ask for either.
pub fn slot_table(shards: &[ShardId]) -> SlotTable {
    let nodes = shards.iter().map(|shard| Node::new(shard.0).quantity(VIRTUAL_NODES));
    let ring = StaticHashRing::new(LittleEndianXxh3, nodes);
    // Every node does this. The ring of many shards is larger than a processor's cache, so it is searched in order.
    let mut slots: Vec<u16> = (0..=u16::MAX).collect();
    slots.sort_by_cached_key(|slot| LittleEndianXxh3.hash_item(slot));
    let mut owners = vec![ShardId(0); SLOTS];
    for slot in slots {
        let owner = ring.calc_candidates(&slot).next().expect("an epoch has at least one shard");
        owners[usize::from(slot)] = ShardId(owner.key);
    }
    SlotTable::new(owners).expect("one owner from s1 on for each slot")
}

/// Hash function of the ring: the top 64 bits of the 128-bit xxh3 over explicit bytes. A slot is `slot:u16`, a point of
/// a shard `shard:u32 | point:u64`. The ring's default would hash whatever bytes std feeds to a hasher.
#[derive(Debug)]
struct LittleEndianXxh3;

impl RingHash for LittleEndianXxh3 {
    fn hash_item<T: Hash>(&self, item: &T) -> u64 {
        let mut bytes = LittleEndian::default();
        item.hash(&mut bytes);
        bytes.finish()
    }

    fn hash_vnode<K: Hash>(&self, shard: &K, point: usize) -> u64 {
        let mut bytes = LittleEndian::default();
        shard.hash(&mut bytes);
        bytes.write_u64(point as u64);
        bytes.finish()
    }
}

/// Collects integers as little-endian bytes of their own size. There are never more than 12 bytes.
#[derive(Default)]
struct LittleEndian {
    bytes: [u8; 12],
    len: usize,
}

impl Hasher for LittleEndian {
    fn write(&mut self, bytes: &[u8]) {
        self.bytes[self.len..][..bytes.len()].copy_from_slice(bytes);
        self.len += bytes.len();
    }

    fn write_u8(&mut self, _: u8) {
        unreachable!("neither a slot nor a shard has a byte");
    }

    fn write_u16(&mut self, n: u16) {
        self.write(&n.to_le_bytes());
    }

    fn write_u32(&mut self, n: u32) {
        self.write(&n.to_le_bytes());
    }

    fn write_u64(&mut self, n: u64) {
        self.write(&n.to_le_bytes());
    }

    fn write_usize(&mut self, _: usize) {
        unreachable!("a usize has no size of its own: write it as u64");
    }

    fn finish(&self) -> u64 {
        (xxh3_128(&self.bytes[..self.len]) >> 64) as u64
    }
}

#[cfg(test)]
mod tests;
