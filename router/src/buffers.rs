//! Buffers for large request bodies, which are used again. The allocator gives such memory back to the kernel, and
//! getting fresh pages costs three times as much as filling them.

use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;

/// Smaller buffers are left to the allocator.
const POOLED_BYTES_MIN: usize = 512 << 10;
/// Capacity of each buffer in the pool. Only the pages that were written take memory.
const BUFFER_BYTES: usize = 4 << 20;
/// Most buffers that wait for a body.
const IDLE_MAX: usize = 8;

/// Empty buffers. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct BufferPool(Arc<Mutex<Vec<Vec<u8>>>>);

/// A buffer that goes back to its pool when it is dropped.
struct Pooled {
    buffer: Vec<u8>,
    pool: BufferPool,
}

impl BufferPool {
    /// Returns an empty buffer with room for `bytes`, or for [`BUFFER_BYTES`] if that is less.
    pub(crate) fn take(&self, bytes: usize) -> Vec<u8> {
        if bytes < POOLED_BYTES_MIN {
            return Vec::with_capacity(bytes);
        }
        self.0.lock().pop().unwrap_or_else(|| Vec::with_capacity(BUFFER_BYTES))
    }

    /// Returns the content of a buffer. Once nobody holds that, the buffer is kept if it has the size of the pool.
    pub(crate) fn freeze(&self, buffer: Vec<u8>) -> Bytes {
        match buffer.capacity() {
            BUFFER_BYTES => Bytes::from_owner(Pooled { buffer, pool: self.clone() }),
            _ => buffer.into(),
        }
    }
}

impl AsRef<[u8]> for Pooled {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}

impl Drop for Pooled {
    fn drop(&mut self) {
        let mut idle = self.pool.0.lock();
        if idle.len() < IDLE_MAX {
            self.buffer.clear();
            idle.push(std::mem::take(&mut self.buffer));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_buffers_come_back_empty_and_few_are_kept() {
        let pool = BufferPool::default();
        let body = |announced, bytes| {
            let mut buffer = pool.take(announced);
            assert!(buffer.is_empty(), "no request sees the body of another");
            buffer.resize(bytes, b'x');
            pool.freeze(buffer)
        };
        let idle = || pool.0.lock().len();
        drop([body(100, 100), body(usize::MAX, BUFFER_BYTES + 1)]);
        assert_eq!(idle(), 0);
        let part = body(1 << 20, 5).slice(1..3);
        assert_eq!((&*part, idle()), (&b"xx"[..], 0));
        drop(part);
        assert_eq!(idle(), 1);
        let many: Vec<Bytes> = (0..2 * IDLE_MAX).map(|_| body(1 << 20, 5)).collect();
        assert_eq!(idle(), 0);
        drop(many);
        assert_eq!(idle(), IDLE_MAX);
    }
}
