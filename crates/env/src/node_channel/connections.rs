//! Spreads one kind of traffic to one node over several connections. A connection is served by one task at each end,
//! so it cannot use more than one core.

/// Limit on the connections, because each takes a file descriptor and buffers for every node.
const COUNT_MAX: usize = 16;
/// 2^32 divided by the golden ratio, for Fibonacci hashing.
const GOLDEN: u32 = 0x9E37_79B9;

/// Number of parallel connections to one node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ConnectionCount(usize);

impl ConnectionCount {
    /// Returns one for two threads. With more, fewer messages would share a write to their socket.
    pub fn for_threads(threads: usize) -> Self {
        Self((threads / 2).clamp(1, COUNT_MAX))
    }

    /// Returns the number.
    pub fn get(self) -> usize {
        self.0
    }

    /// Returns the connection for a key, such as a shard. The key is hashed, because a node often leads every n-th one.
    pub fn index_of(self, key: u32) -> usize {
        ((u64::from(key.wrapping_mul(GOLDEN)) * self.0 as u64) >> 32) as usize
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn used(threads: usize, nodes: usize) -> usize {
        let count = ConnectionCount::for_threads(threads);
        (1..=64).step_by(nodes).map(|shard| count.index_of(shard)).collect::<BTreeSet<_>>().len()
    }

    #[test]
    fn the_shards_of_a_node_spread_over_connections_that_follow_the_threads() {
        assert_eq!([1, 2, 4, 16, 1_000].map(|threads| used(threads, 1)), [1, 1, 2, 8, COUNT_MAX]);
        assert_eq!([2, 3, 4].map(|nodes| used(16, nodes)), [8; 3]);
    }
}
